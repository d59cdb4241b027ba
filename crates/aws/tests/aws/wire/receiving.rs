//! Tests receives and redeliveries that the conformance suite skips on AWS, because its fake clock
//! has no effect on SQS.

use std::time::Duration;

use storybus_core::domain::connection::Role;
use storybus_testaws::{Fault, Plan, Where};
use storybus_testkit::suite::sample::{self, Letter};

use super::proxied::{Proxied, RECEIVE, redelivery};

#[tokio::test]
async fn a_receive_whose_answer_was_lost_gets_the_same_messages() {
    let bus = Proxied::new().await;
    bus.world.send_to(&bus.queue, 1, 1).await;
    bus.proxy
        .plan(Plan::at(Where::Named("ReceiveMessage"), Fault::AnswerLost));
    let received = bus.ports().queues.receive(&bus.queue, &RECEIVE).await.unwrap();
    assert_eq!(Vec::from_iter(received.iter().map(|it| it.receive_count)), [1]);
}

#[tokio::test]
async fn a_receive_that_waited_through_a_pause_a_disabling_or_a_secrets_deletion_returns_its_messages() {
    for change in ["pause", "disable", "delete the secret"] {
        let bus = Proxied::new().await;
        let world = &bus.world;
        let mut receive = RECEIVE;
        receive.wait = Duration::from_secs(20);
        bus.proxy.plan(Plan::at(
            Where::Named("ReceiveMessage"),
            Fault::LateRequest(Duration::ZERO),
        ));
        let switch_off = async {
            bus.proxy.struck().wait_for(|struck| *struck).await.unwrap();
            let mut client = world
                .connections()
                .get(&bus.queue.consumer)
                .await
                .unwrap()
                .unwrap();
            if let Role::Consumer(consumer) = &mut client.role {
                consumer.paused = change == "pause";
            }
            client.disabled = change == "disable";
            if change == "delete the secret" {
                client.secrets.clear();
            }
            client.version += 1;
            let audit = sample::audit("consumer.update", &[], world.now());
            world.connections().update(&client, &audit).await.unwrap();
            world.send_to(&bus.queue, 1, 1).await;
        };
        let ports = bus.ports();
        let (received, ()) = tokio::join!(ports.queues.receive(&bus.queue, &receive), switch_off);
        assert_eq!(received.unwrap(), [], "{change}");
        assert_eq!(world.counts(&bus.queue).await.visible, 1);
    }
}

/// SQS refuses to hide a message for more than twelve hours after its receive. A receive with an
/// attempt id may repeat one that is five minutes old, so its limit ends five minutes earlier.
#[tokio::test]
async fn a_delay_ends_twelve_hours_after_the_earliest_possible_receive() {
    for (attempt, minutes) in [(None, 720), (Some("a"), 715)] {
        let bus = Proxied::new().await;
        let world = &bus.world;
        world.send_to(&bus.queue, 1, 1).await;
        let mut receive = RECEIVE;
        receive.attempt = attempt.map(str::to_owned);
        let held = world.receive_as(&bus.queue, &receive).await;
        for (minutes, visible) in [(minutes - 1, 0), (1, 1)] {
            world.clock.advance(Duration::from_mins(minutes));
            world.release(&bus.queue, &held, Duration::from_hours(1)).await;
            assert_eq!(world.counts(&bus.queue).await.visible, visible, "{attempt:?}");
        }
    }
}

#[tokio::test]
async fn only_the_same_position_of_the_same_job_is_a_repeated_redelivery() {
    let bus = Proxied::new().await;
    for job in ["j1", "j2"] {
        let mut turn = bus.world.job(&bus.queue, job).await;
        for (position, delivered) in [(1, 1), (1, 0), (2, 1)] {
            let messages = [redelivery(position, Letter::new(1, 1))];
            let mark = format!("replay:{job}");
            let control = bus.world.queue_control();
            control
                .redeliver(&bus.queue, &turn, &mark, &messages)
                .await
                .unwrap();
            assert_eq!(
                bus.world.drain(&bus.queue).await.len(),
                delivered,
                "{job} {position}"
            );
            turn = bus.world.next_turn(&turn.job).await;
        }
    }
}

/// `SendMessageBatch` accepts at most 10 messages, and 1 MiB including their attributes.
#[tokio::test]
async fn many_and_large_messages_of_different_stories_are_redelivered() {
    let bus = Proxied::new().await;
    let turn = bus.world.job(&bus.queue, "j1").await;
    let messages = Vec::from_iter((0..16).map(|n| {
        let mut letter = Letter::new(n, n);
        if n < 5 {
            letter = letter.of_size(190_000);
            letter.attributes.topic = "t".repeat(20_000);
        }
        redelivery(n, letter)
    }));
    let control = bus.world.queue_control();
    control
        .redeliver(&bus.queue, &turn, "replay:j1", &messages)
        .await
        .unwrap();
    assert_eq!(bus.world.counts(&bus.queue).await.visible, 16);
}
