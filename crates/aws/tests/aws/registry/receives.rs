//! Tests the redrive policy of a consumer's queue: after how many receives SQS moves a message to
//! the dead-letter queue.

use std::sync::Arc;

use aws_sdk_sqs::types::QueueAttributeName::RedrivePolicy;
use serde_json::{Value, json};
use storybus_core::{Bus, Settings};
use storybus_protocol::rights::ControlQueue;
use storybus_testkit::PlainHasher;

use super::{World, engine};

/// With a redrive policy, SQS would also count the receives during an outage of the endpoint, and
/// turn good messages into dead letters.
#[tokio::test]
async fn the_queue_of_a_push_consumer_has_no_limit_of_receives() {
    let world = World::new().await;
    world.make_workspace(&world.aws, "1").await.unwrap();
    world.make_consumer(&world.aws, "1").await.unwrap();
    world.publish("1", 1).await.unwrap();
    let (clock, hasher) = (Arc::new(world.clock.clone()), Arc::new(PlainHasher));
    let bus = Bus::new(
        world.aws.ports(clock, world.random.clone(), hasher),
        Settings::default(),
    );
    let (config, sqs) = (world.aws.config(), aws_sdk_sqs::Client::new(&engine::shared()));
    let url = config.queue_url(&config.queue_name(&world.consumer("1").id));
    // The function `push` does not run in this test, so the URL is never called.
    for (change, limit) in [
        (json!({"max_receives": 7}), Some(7)),
        (json!({"push_url": "https://cms.example/"}), None),
        // The policy stays off after the endpoint is removed, because the backlog still has the
        // receive counts from pushing.
        (json!({"push_url": null}), None),
    ] {
        let members = serde_json::from_value(change).unwrap();
        bus.as_host()
            .queue("w1", "c1", ControlQueue)
            .await
            .unwrap()
            .consumer_update(&members)
            .await
            .unwrap();
        let get = sqs
            .get_queue_attributes()
            .queue_url(&url)
            .attribute_names(RedrivePolicy);
        let attributes = get.send().await.unwrap().attributes.unwrap_or_default();
        let policy = attributes.get(&RedrivePolicy).filter(|text| !text.is_empty());
        let policy = policy.map(|text| serde_json::from_str::<Value>(text).unwrap());
        assert_eq!(policy.map(|it| it["maxReceiveCount"].as_u64().unwrap()), limit);
    }
}
