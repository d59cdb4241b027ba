//! Tests dead letters that SQS has moved to the dead-letter queue. They reach the table later than
//! rejected messages, which are written to it directly.

use std::sync::Arc;
use std::time::Duration;

use aws_sdk_sqs::types::MessageSystemAttributeName as System;
use storybus_aws::{Arrived, Moved};
use storybus_core::domain::delivery::QueueKey;
use storybus_core::domain::record::{StoryKey, story_digest};
use storybus_core::domain::time::Millis;
use storybus_core::ports::Eraser as _;
use storybus_core::ports::dead_letters::{DeadLetterLimits, Wanted};
use storybus_core::ports::eraser::ErasureScope;
use storybus_testkit::suite::sample::{Letter, message_id};

use crate::engine::{self, Deployed};

const SECOND: Duration = Duration::from_secs(1);

/// The sequence number that SQS would assign at this time, extrapolated from one recorded on AWS.
fn number_at(time: Millis) -> u128 {
    const RECORDED: (i128, i128) = (1_789_217_243_933, 18_904_783_688_156_399_616);
    (RECORDED.1 + (i128::from(time.0) - RECORDED.0) * 256_000).unsigned_abs()
}

/// Simulates SQS moving the next message to the dead-letter queue: deletes it from the consumer's
/// queue, and returns it as the function `dead-letters` would get it.
async fn move_next(deployed: &Deployed, queue: &QueueKey, sent_at: Millis, number: u128) -> Arrived {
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
        sent_at,
        sequence_number: number.to_string(),
        source_queue: Some(config.queue_arn(&name)),
        ..Arrived::try_from(message).unwrap()
    }
}

#[tokio::test]
async fn a_redrive_keeps_the_order_in_which_messages_left_the_queue() {
    // Each case has the messages that SQS moves, and an offset: some real sequence numbers are
    // higher by 2^64.
    let cases: [(&[_], u128); 5] = [
        (&[1], 0),
        (&[1], 1 << 64),
        (&[2], 1 << 64),
        (&[3], 0),
        (&[1, 3], 0),
    ];
    for (moved_ones, offset) in cases {
        let deployed = Deployed::new().await;
        let world = deployed.instance().await;
        let queue = world.queue().await;
        let mut moved = Vec::new();
        let sent_at = world.now().minus(SECOND);
        for n in 1..=3 {
            world.send_to(&queue, n, 1).await;
            if moved_ones.contains(&n) {
                moved.push(move_next(&deployed, &queue, sent_at, number_at(world.now()) + offset).await);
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
            let newest = world.letters().last_times(&queue, 1).await.unwrap().pop();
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

/// Lambda may deliver the same batch twice.
#[tokio::test]
async fn the_largest_message_becomes_one_dead_letter_however_often_it_is_moved() {
    let deployed = Deployed::new().await;
    let world = deployed.instance().await;
    let queue = world.queue().await;
    let mut letter = Letter::new(1, 1).of_size(240_000);
    let sizes = letter
        .attributes
        .pairs()
        .map(|(name, value)| name.len() + "String".len() + value.len());
    let room = 262_144 - 240_000 - sizes.sum::<usize>();
    letter.attributes.topic += &"t".repeat(room);
    world.send(&queue.workspace, &letter).await;
    let moved = [move_next(&deployed, &queue, world.now(), number_at(world.now())).await];
    let mover = deployed.aws.mover(
        world.ports().connections.clone(),
        Arc::new(deployed.clock.clone()),
    );
    for count in [1, 0] {
        assert_eq!(mover.accept(&moved).await, Moved::default());
        let letters = world.dead_letters(&queue).await;
        assert_eq!(letters.len(), count);
        let positions = Vec::from_iter(letters.into_iter().map(|it| it.position));
        world.letters().delete(&queue, &positions, None).await.unwrap();
        deployed.clock.advance(SECOND);
    }
}

#[tokio::test]
async fn a_message_that_was_published_after_an_erasure_becomes_a_dead_letter() {
    let deployed = Deployed::new().await;
    let world = deployed.instance().await;
    let queue = world.queue().await;
    let clock = Arc::new(deployed.clock.clone());
    let scope = ErasureScope {
        story: StoryKey {
            workspace: queue.workspace.clone(),
            digest: story_digest("s"),
        },
        correlations: Vec::new(),
    };
    let mut moved = Vec::new();
    for n in 1..=3 {
        world.send(&queue.workspace, &Letter::new(n, 1).about("s")).await;
        if n < 3 {
            deployed
                .aws
                .archive(clock.clone())
                .erase(&scope, None)
                .await
                .unwrap();
        }
        deployed.clock.advance(Duration::from_millis(1));
        moved.push(move_next(&deployed, &queue, world.now(), number_at(world.now())).await);
    }
    let mover = deployed.aws.mover(world.ports().connections.clone(), clock);
    assert_eq!(mover.accept(&moved).await, Moved::default());
    let letters = world.dead_letters(&queue).await;
    assert_eq!(
        Vec::from_iter(letters.iter().map(|it| it.message_id)),
        [message_id(3)]
    );
}

#[tokio::test]
async fn a_sequence_number_of_another_form_puts_no_letter_before_an_earlier_one() {
    let deployed = Deployed::new().await;
    let world = deployed.instance().await;
    let queue = world.queue().await;
    let mover = deployed.aws.mover(
        world.ports().connections.clone(),
        Arc::new(deployed.clock.clone()),
    );
    let sent_at = world.now();
    deployed.clock.advance(SECOND);
    world.send_to(&queue, 1, 1).await;
    world.reject(&queue, &world.receive(&queue, 1).await, "no").await;
    let too_early = number_at(sent_at.minus(SECOND));
    let too_late = number_at(sent_at.plus(3600 * SECOND));
    for (n, number) in (2..).zip([too_early, too_late, u128::MAX, 7]) {
        deployed.clock.advance(SECOND);
        world.send_to(&queue, n, 1).await;
        let moved = move_next(&deployed, &queue, sent_at, number).await;
        assert!(mover.accept(&[moved]).await.again.is_empty());
        let newest = world.letters().last_times(&queue, 1).await.unwrap().pop();
        assert_eq!(newest, Some(world.now()), "{number} is new for the alarm");
    }
    let letters = world.dead_letters(&queue).await;
    assert!(letters.iter().map(|it| it.message_id).eq((1..=5).map(message_id)));
    assert!(letters[1..].iter().all(|it| it.enqueued_at == sent_at));
}
