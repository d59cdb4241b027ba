//! One message becomes a dead letter without its handle, and what an operator sees before.

use std::time::Duration;

use storybus_core::domain::dead_letter::Cause;
use storybus_core::domain::delivery::QueueKey;
use storybus_core::ports::queue_control::{DeadLettering, MOVED_BY_HAND};

use super::{redeliver, replayed};
use crate::suite::behaviours;
use crate::suite::sample::{self, Letter};
use crate::suite::world::{World, numbers};

behaviours![
    queue_control_dead_letter:
    the_group_goes_on_at_the_next_receive,
    another_queue_keeps_the_message,
    a_later_copy_is_delivered,
    messages_that_were_hidden_with_it_come_at_once needs Traces,
    it_clears_only_the_messages_that_have_failed_with_it needs Traces,
    only_a_message_that_was_received_is_taken needs Traces,
    the_front_of_a_queue_is_seen needs Time,
    the_oldest_message_has_the_time_of_the_receive_that_holds_it needs Time,
];

async fn give_up(world: &World, queue: &QueueKey, n: u64) -> DeadLettering {
    let audit = sample::audit("message.dead_letter", &[], world.now());
    let made = world
        .queue_control()
        .dead_letter(queue, sample::message_id(n), &audit);
    made.await.unwrap()
}

/// Receives the first message and returns it.
async fn fail_once(world: &World, queue: &QueueKey) -> Vec<u64> {
    let held = world.receive(queue, 1).await;
    world.release(queue, &held, Duration::ZERO).await;
    numbers(&held)
}

async fn the_group_goes_on_at_the_next_receive(world: &mut World) {
    let queue = world.queue().await;
    for n in [1, 2] {
        world.send_to(&queue, n, 1).await;
    }
    assert_eq!(fail_once(world, &queue).await, [1]);
    assert_eq!(world.letters().last_times(&queue, 1).await.unwrap().pop(), None);
    give_up(world, &queue, 1).await;
    assert_eq!(numbers(&world.receive(&queue, 1).await), [2]);
    let letters = world.dead_letters(&queue).await;
    assert_eq!(letters.len(), 1);
    let letter = &letters[0];
    assert_eq!(letter.body, Letter::new(1, 1).body);
    assert_eq!(letter.cause, Cause::Rejected(MOVED_BY_HAND.to_owned()));
    assert_eq!(letter.receive_count, 1);
    assert_eq!(
        world.letters().last_times(&queue, 1).await.unwrap().pop(),
        Some(letter.dead_at)
    );
    let (entries, _) = world.audit().list(None, 100).await.unwrap().unwrap();
    assert!(entries.iter().any(|entry| entry.action == "message.dead_letter"));
}

async fn another_queue_keeps_the_message(world: &mut World) {
    let queue = world.queue().await;
    let other = world.consumer("c2", &queue.workspace, Default::default()).await;
    world.send_to(&queue, 1, 1).await;
    for queue in [&queue, &other] {
        fail_once(world, queue).await;
    }
    give_up(world, &queue, 1).await;
    assert_eq!(numbers(&world.drain(&other).await), [1]);
}

async fn a_later_copy_is_delivered(world: &mut World) {
    let queue = world.queue().await;
    world.send_to(&queue, 1, 1).await;
    fail_once(world, &queue).await;
    give_up(world, &queue, 1).await;
    assert!(world.receive(&queue, 1).await.is_empty());
    let again = replayed(world, &queue.workspace).await;
    redeliver(world, &queue, &world.job(&queue, "j1").await, &again).await;
    for _ in 0..2 {
        assert_eq!(fail_once(world, &queue).await, [1]);
    }
}

async fn messages_that_were_hidden_with_it_come_at_once(world: &mut World) {
    let queue = world.queue().await;
    for (n, group) in [(1, 1), (2, 1), (3, 2)] {
        world.send_to(&queue, n, group).await;
    }
    let held = world.receive(&queue, 10).await;
    world.release(&queue, &held, Duration::from_secs(300)).await;
    assert_eq!(give_up(world, &queue, 1).await, DeadLettering::Done);
    let counts = world.counts(&queue).await;
    assert_eq!(
        (counts.visible, counts.in_flight, counts.dead_lettered),
        (1, 1, 1)
    );
    assert_eq!(numbers(&world.receive(&queue, 10).await), [2]);
}

/// Messages 1 and 2 fail together, and message 3 stays hidden during their last two failures.
async fn it_clears_only_the_messages_that_have_failed_with_it(world: &mut World) {
    let (queue, pause) = (world.queue().await, Duration::from_mins(2));
    for n in 1..=3 {
        world.send_to(&queue, n, n).await;
    }
    for round in 1..=5 {
        let held = world.receive(&queue, 10).await;
        world.release(&queue, &held[..2], pause).await;
        let hidden_for = if round < 3 { pause } else { pause * 10 };
        world.release(&queue, &held[2..], hidden_for).await;
        world.clock.advance(pause);
    }
    give_up(world, &queue, 1).await;
    let events = world.queue_control().events(&queue).await.unwrap();
    let spans = (events.redelivered.iter()).map(|(id, times)| (*id, times.first.until(times.last)));
    assert_eq!(
        Vec::from_iter(spans),
        [
            (sample::message_id(2), Duration::ZERO),
            (sample::message_id(3), pause)
        ]
    );
}

async fn only_a_message_that_was_received_is_taken(world: &mut World) {
    let queue = world.queue().await;
    for n in [1, 2] {
        world.send_to(&queue, n, 1).await;
    }
    let held = world.receive(&queue, 1).await;
    assert_eq!(give_up(world, &queue, 2).await, DeadLettering::NotReceived);
    world.acknowledge(&queue, &held).await;
    for n in [1, 3] {
        assert_eq!(give_up(world, &queue, n).await, DeadLettering::NotInQueue);
    }
    assert_eq!(numbers(&world.drain(&queue).await), [2]);
}

async fn the_front_of_a_queue_is_seen(world: &mut World) {
    let queue = world.queue().await;
    world.send_to(&queue, 1, 1).await;
    let held = world.receive(&queue, 1).await;
    let control = world.queue_control();
    assert_eq!(control.waiting_since(&queue).await.unwrap(), None);
    world.clock.advance(Duration::from_secs(1));
    world.send_to(&queue, 2, 1).await;
    assert_eq!(control.waiting_since(&queue).await.unwrap(), Some(world.now()));
    let first = |group| control.first_of_group(&queue, sample::correlation_id(group));
    assert_eq!(first(1).await.unwrap(), Some(sample::message_id(1)));
    assert_eq!(first(2).await.unwrap(), None);
    world.acknowledge(&queue, &held).await;
    assert_eq!(first(1).await.unwrap(), Some(sample::message_id(2)));
}

async fn the_oldest_message_has_the_time_of_the_receive_that_holds_it(world: &mut World) {
    let queue = world.queue().await;
    let (second, enqueued_at) = (Duration::from_secs(1), world.now());
    world.send_to(&queue, 1, 1).await;
    let control = world.queue_control();
    let times = async || {
        let oldest = control.oldest(&queue).await.unwrap().unwrap();
        (oldest.enqueued_at, oldest.received_at)
    };
    assert_eq!(times().await, (enqueued_at, None));
    world.clock.advance(second);
    let (held, received_at) = (world.receive(&queue, 1).await, world.now());
    world.clock.advance(second);
    world.release(&queue, &held, second * 100).await;
    assert_eq!(times().await, (enqueued_at, Some(received_at)));
    world.clock.advance(second * 100);
    assert_eq!(times().await, (enqueued_at, None));
}
