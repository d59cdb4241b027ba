//! Tests what the bus records about messages that are received repeatedly, and that this adds no
//! request to a first delivery.

use std::sync::Arc;
use std::time::Duration;

use aws_sdk_cloudwatch::types::{Dimension, MetricDatum};
use storybus_aws::Aws;
use storybus_core::domain::delivery::{Delivery, QueueKey};
use storybus_core::domain::flow::RedeliveryTimes;
use storybus_testaws::Proxy;
use storybus_testkit::PlainHasher;
use storybus_testkit::suite::World;
use storybus_testkit::suite::sample::{self, correlation_id, message_id};

use crate::engine::{self, Deployed, random};

#[tokio::test]
async fn a_first_delivery_reads_no_orders_and_writes_no_notes() {
    let deployed = Deployed::new().await;
    let world = deployed.instance().await;
    let queue = world.queue().await;
    let receive = world.limited(&queue, 5).await;
    let proxy = Proxy::start(engine::address());
    let aws = Aws::for_command(&engine::shared_at(proxy.address()), deployed.aws.config().clone());
    let ports = aws.ports(Arc::new(deployed.clock.clone()), random(), Arc::new(PlainHasher));
    let mut requests = Vec::new();
    // Check only the second round, because the first also reads the key that signs receipt handles.
    for n in [1, 2] {
        world.send_to(&queue, n, 1).await;
        let received = ports.queues.receive(&queue, &receive).await.unwrap();
        let handles = [received[0].receipt_handle.clone()];
        ports.queues.acknowledge(&queue, &handles).await.unwrap();
        requests = proxy.seen();
    }
    // `GetItem` reads the consumer, and `Query` the recent erasures. A deployed function caches
    // both; this test does not.
    assert_eq!(
        requests,
        ["GetItem", "ReceiveMessage", "Query", "DeleteMessageBatch"]
    );
}

#[tokio::test]
async fn the_list_of_failing_messages_has_the_first_and_the_last_two_redeliveries() {
    let deployed = Deployed::new().await;
    let world = deployed.instance().await;
    let (queue, control) = (world.queue().await, world.queue_control());
    world.send_to(&queue, 1, 1).await;
    let (mut times, mut held) = (Vec::new(), Vec::new());
    for _ in 0..5 {
        if !held.is_empty() {
            world.release(&queue, &held, Duration::ZERO).await;
        }
        deployed.clock.advance(Duration::from_secs(5));
        held = world.receive(&queue, 1).await;
        times.push(world.now());
    }
    let expected = RedeliveryTimes {
        first: times[1],
        previous: Some(times[3]),
        last: times[4],
    };
    let redelivered = async || control.events(&queue).await.unwrap().redelivered;
    assert_eq!(redelivered().await, [(message_id(1), expected)]);
    world.acknowledge(&queue, &held).await;
    assert_eq!(redelivered().await, []);
}

#[tokio::test]
async fn a_message_that_keeps_failing_is_named_until_it_has_left_the_queue() {
    for end in ["acknowledge", "reject", "purge"] {
        let deployed = Deployed::new().await;
        let (world, admin) = (deployed.instance().await, deployed.instance().await);
        let queue = world.queue().await;
        let control = admin.queue_control();
        let first = async |group| {
            control
                .first_of_group(&queue, correlation_id(group))
                .await
                .unwrap()
        };
        world.send_to(&queue, 1, 1).await;
        let held = world.receive(&queue, 1).await;
        world.release(&queue, &held, Duration::ZERO).await;
        assert_eq!(first(1).await, None);

        let held = world.receive(&queue, 1).await;
        assert_eq!((first(1).await, first(2).await), (Some(message_id(1)), None));
        world.release(&queue, &held, Duration::ZERO).await;
        let held = world.receive(&queue, 1).await;
        assert_eq!(control.oldest(&queue).await.unwrap(), None);
        deployed.clock.advance(Duration::from_secs(300));
        let oldest = control.oldest(&queue).await.unwrap().unwrap();
        assert_eq!((oldest.message_id, oldest.receive_count), (message_id(1), 3));
        assert_eq!(
            oldest.received_at,
            Some(world.now().minus(Duration::from_secs(300)))
        );

        match end {
            "acknowledge" => drop(world.acknowledge(&queue, &held).await),
            "reject" => drop(world.reject(&queue, &held, "no").await),
            _ => {
                let audit = sample::audit("queue.purge", &[], world.now());
                control.purge(&queue, &audit).await.unwrap();
            }
        }
        assert_eq!(
            (first(1).await, control.oldest(&queue).await.unwrap()),
            (None, None),
            "{end}"
        );
    }
}

/// Receives the visible messages `times` times, and returns them to the queue in between. After the
/// last receive they stay in flight.
async fn receive_times(world: &World, queue: &QueueKey, times: u32) -> Vec<Delivery> {
    let mut held = Vec::new();
    for _ in 0..times {
        world.release(queue, &held, Duration::ZERO).await;
        held = world.receive(queue, 10).await;
    }
    held
}

#[tokio::test]
async fn other_stories_that_recover_do_not_hide_a_message_that_keeps_failing() {
    for (receives, end) in [(2, "acknowledge"), (3, "acknowledge"), (3, "reject")] {
        let deployed = Deployed::new().await;
        let world = deployed.instance().await;
        let queue = world.queue().await;
        world.send_to(&queue, 1, 1).await;
        receive_times(&world, &queue, 4).await;
        world.send_to(&queue, 2, 2).await;
        // Make all messages five minutes old, as they would be after a backlog.
        deployed.clock.advance(Duration::from_secs(300));
        let other = receive_times(&world, &queue, receives).await;
        match end {
            "acknowledge" => world.acknowledge(&queue, &other).await,
            _ => world.reject(&queue, &other, "no").await,
        };
        let oldest = world.queue_control().oldest(&queue).await.unwrap();
        assert_eq!(
            oldest.map(|it| (it.message_id, it.receive_count)),
            Some((message_id(1), 4)),
            "{receives} receives, {end}"
        );
    }
}

#[tokio::test]
async fn when_the_oldest_failing_message_recovers_the_next_one_is_named() {
    let deployed = Deployed::new().await;
    let world = deployed.instance().await;
    let queue = world.queue().await;
    for n in [1, 2] {
        world.send_to(&queue, n, n).await;
    }
    let mut held = receive_times(&world, &queue, 3).await;
    held.sort_by_key(|delivery| delivery.enqueued_at);
    deployed.clock.advance(Duration::from_secs(300));
    let named = async || {
        let oldest = world.queue_control().oldest(&queue).await.unwrap();
        oldest.map(|it| it.message_id)
    };
    for delivery in held {
        assert_eq!(named().await, Some(delivery.message_id));
        world.acknowledge(&queue, &[delivery]).await;
    }
    assert_eq!(named().await, None);
}

#[tokio::test]
async fn the_traffic_of_a_queue_ends_with_the_last_minute_that_both_metrics_have() {
    let deployed = Deployed::new().await;
    let world = deployed.instance().await;
    let (queue, now) = (world.queue().await, world.now());
    let name = deployed.aws.config().queue_name(&queue.consumer);
    let (sent, deleted) = ("NumberOfMessagesSent", "NumberOfMessagesDeleted");
    let points = [
        (sent, 5, 120.0),
        (deleted, 5, 80.0),
        (deleted, 3, 7.0),
        (sent, 2, 9.0),
    ];
    let data = points.map(|(metric, minutes_ago, count)| {
        let at = now.minus(Duration::from_mins(minutes_ago));
        MetricDatum::builder()
            .metric_name(metric)
            .dimensions(Dimension::builder().name("QueueName").value(&name).build())
            .timestamp(aws_smithy_types::DateTime::from_secs(at.0 / 60_000 * 60))
            .value(count)
            .build()
    });
    let cloudwatch = aws_sdk_cloudwatch::Client::new(&engine::shared());
    let request = cloudwatch.put_metric_data().namespace("AWS/SQS");
    request.set_metric_data(Some(data.into())).send().await.unwrap();
    // The port waits only a second, which a busy emulator can exceed.
    let mut flow = None;
    for _ in 0..60 {
        flow = world.queue_control().flow(&queue, now).await;
        if flow.is_some() {
            break;
        }
    }
    let slots = Vec::from_iter(flow.unwrap().slots.iter().map(|it| (it.arrived, it.succeeded)));
    assert_eq!(slots, [(120, 80), (0, 0), (0, 7)]);
}
