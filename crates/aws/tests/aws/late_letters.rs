//! A message that SQS has moved becomes a dead letter later than one that is rejected.

use std::sync::Arc;
use std::time::Duration;

use aws_sdk_sqs::types::MessageSystemAttributeName as System;
use storybus_aws::Arrived;
use storybus_core::domain::delivery::QueueKey;
use storybus_core::ports::dead_letters::{DeadLetterLimits, Wanted};
use storybus_testkit::suite::World;
use storybus_testkit::suite::sample::message_id;

use crate::engine::{self, Deployed};

const SECOND: Duration = Duration::from_secs(1);

/// Takes the next message out of the queue, as SQS does when it moves one now.
async fn move_next(deployed: &Deployed, world: &World, queue: &QueueKey) -> Arrived {
    let config = deployed.aws.config();
    let name = config.queue_name(&queue.consumer);
    let sqs = aws_sdk_sqs::Client::new(&engine::shared());
    let receive = sqs.receive_message().queue_url(config.queue_url(&name));
    let receive = receive
        .message_system_attribute_names(System::All)
        .message_attribute_names("All");
    let message = receive.send().await.unwrap().messages.unwrap().remove(0);
    let delete = sqs.delete_message().queue_url(config.queue_url(&name));
    delete
        .set_receipt_handle(message.receipt_handle.clone())
        .send()
        .await
        .unwrap();
    Arrived {
        sent_at: world.now(),
        source_queue: Some(config.queue_arn(&name)),
        ..Arrived::try_from(message).unwrap()
    }
}

#[tokio::test]
async fn a_redrive_keeps_the_order_in_which_messages_left_the_queue() {
    for moved_ones in [&[1][..], &[2], &[3], &[1, 3]] {
        let deployed = Deployed::new().await;
        let world = deployed.instance().await;
        let queue = world.queue().await;
        let mut moved = Vec::new();
        for n in 1..=3 {
            world.send_to(&queue, n, 1).await;
            if moved_ones.contains(&n) {
                moved.push(move_next(&deployed, &world, &queue).await);
            } else {
                world.reject(&queue, &world.receive(&queue, 1).await, "no").await;
            }
            deployed.clock.advance(SECOND);
        }
        let listed_at = world.now();
        deployed.clock.advance(900 * SECOND);
        let mover = deployed.aws.mover(
            world.ports().connections.clone(),
            Arc::new(deployed.clock.clone()),
        );
        assert!(mover.accept(&moved).await.again.is_empty());
        if moved_ones.contains(&3) {
            let newest = world.letters().newest_at(&queue).await.unwrap();
            assert_eq!(newest, Some(world.now()), "it is new for the alarm");
        }

        let turn = world.job(&queue, "j1").await;
        let take = async |until| {
            let limits = DeadLetterLimits {
                letters: 10,
                bytes: 1 << 20,
            };
            let taken = world
                .letters()
                .take(&queue, &turn, Wanted::All { until }, None, limits);
            let ids = Vec::from_iter(taken.await.unwrap().unwrap().iter().map(|it| it.message_id));
            world.letters().release(&queue, &turn.job).await.unwrap();
            ids
        };
        let seen = (1..=3).filter(|n| !moved_ones.contains(n));
        assert_eq!(take(listed_at).await, Vec::from_iter(seen.map(message_id)));
        assert_eq!(
            take(world.now()).await,
            [1, 2, 3].map(message_id),
            "{moved_ones:?}"
        );
    }
}
