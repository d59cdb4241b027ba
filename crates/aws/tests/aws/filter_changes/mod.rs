//! Tests what consumers get while SNS applies their former filters.

mod narrowed;
mod out_of_order;
mod purged;
mod seeded;
mod widened;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use aws_sdk_sqs::types::MessageSystemAttributeName as System;
use serde_json::json;
use storybus_aws::{Archiver, Arrived, Aws};
use storybus_core::domain::delivery::QueueKey;
use storybus_core::domain::filter::Filter;
use storybus_core::domain::message::Body;
use storybus_core::ops::Caller;
use storybus_core::ops::admin::ConsumerMembers;
use storybus_core::ops::publish::PublishRequest;
use storybus_core::ports::Queues;
use storybus_core::ports::queues::Receive;
use storybus_core::{Bus, Settings};
use storybus_protocol::id::MessageId;
use storybus_protocol::rights::ControlQueue;
use storybus_testkit::suite::sample;
use storybus_testkit::{FakeClock, PlainHasher};

use crate::engine::{self, wall};

const READER: &str = "arn:aws:iam::000000000000:role/reader";

/// A bus in real time with the workspace `w1` and one producer. The test runs the archiver.
struct Newsroom {
    aws: Aws,
    bus: Bus,
    /// Moves the bus ahead of the real time.
    clock: FakeClock,
    producer: Caller,
    archiver: Archiver,
    sqs: aws_sdk_sqs::Client,
    /// The number of the last message. It is also a snapshot's sequence number.
    published: AtomicU64,
}

fn number_of(id: MessageId) -> u64 {
    u64::from_be_bytes(id.as_bytes()[8..].try_into().unwrap())
}

fn prefixes(desks: &[&str]) -> Vec<String> {
    desks.iter().map(|desk| format!("som.{desk}")).collect()
}

fn queue(consumer: &str) -> QueueKey {
    QueueKey {
        workspace: "w1".parse().unwrap(),
        consumer: consumer.parse().unwrap(),
    }
}

impl Newsroom {
    async fn new() -> Self {
        // A publish pauses before it repeats a call that was slow.
        let (aws, clock) = (engine::deployment().await, FakeClock::automatic());
        clock.set(wall::now());
        let time = Arc::new(wall::Wall(clock.clone()));
        let mut ports = aws.ports(time, engine::random(), Arc::new(PlainHasher));
        ports.capabilities.purge_lasts = purged::PURGE_LASTS;
        let workspace = sample::workspace("w1", clock.now());
        let connection = sample::producer("p1", &workspace.id, &["ncs"], clock.now());
        let audit = sample::audit("create", &[], clock.now());
        ports.workspaces.create(&workspace, &audit).await.unwrap();
        ports.connections.create(&connection, &audit).await.unwrap();
        Self {
            bus: Bus::new(ports, Settings::default()),
            producer: Caller {
                workspace: workspace.into(),
                connection: connection.into(),
            },
            archiver: aws.archiver(),
            sqs: aws_sdk_sqs::Client::new(&engine::shared()),
            published: AtomicU64::new(0),
            aws,
            clock,
        }
    }

    async fn add_consumer(&self, id: &str, desks: &[&str]) {
        let filter = Filter {
            topic_prefixes: prefixes(desks),
            ..Filter::default()
        };
        let consumer = sample::consumer(id, &self.producer.workspace.id, filter, wall::now());
        let audit = sample::audit("consumer.create", &[id], wall::now());
        let connections = &self.bus.ports().connections;
        connections.create(&consumer, &audit).await.unwrap();
    }

    /// Adds a consumer with a role that reads its queue.
    async fn add_reader(&self, id: &str, desks: &[&str]) {
        self.add_consumer(id, desks).await;
        let members = ConsumerMembers {
            reader_role_arn: Some(Some(READER.to_owned())),
            ..ConsumerMembers::default()
        };
        let operator = self.bus.as_host();
        operator
            .queue("w1", id, ControlQueue)
            .await
            .unwrap()
            .consumer_update(&members)
            .await
            .unwrap();
    }

    async fn set_desks(&self, id: &str, desks: &[&str]) {
        let members = ConsumerMembers {
            topic_prefixes: Some(prefixes(desks)),
            ..ConsumerMembers::default()
        };
        let operator = self.bus.as_host();
        operator
            .queue("w1", id, ControlQueue)
            .await
            .unwrap()
            .consumer_update(&members)
            .await
            .unwrap();
    }

    /// Makes SNS apply the filters that the consumers had this many changes ago.
    async fn delay_filters(&self, changes: u64) {
        let sns = aws_sdk_sns::Client::new(&engine::shared());
        let set = sns.set_topic_attributes();
        set.topic_arn(self.aws.config().topic_arn(&self.producer.workspace.id))
            .attribute_name("EmulatorFilterChangesBehind")
            .attribute_value(changes.to_string())
            .send()
            .await
            .unwrap();
    }

    /// Publishes a snapshot, and returns its number.
    async fn save(&self, story: u64, desk: &str, story_type: &str) -> u64 {
        self.publish_on(&self.bus, story, desk, Some(story_type))
            .await
            .unwrap()
    }

    /// Publishes an event, and returns its number.
    async fn note(&self, story: u64, desk: &str) -> u64 {
        self.publish_on(&self.bus, story, desk, None).await.unwrap()
    }

    async fn publish_on(
        &self,
        bus: &Bus,
        story: u64,
        desk: &str,
        story_type: Option<&str>,
    ) -> Result<u64, storybus_core::domain::refusal::Refusal> {
        let number = self.published.fetch_add(1, Ordering::Relaxed) + 1;
        let mut payload = json!({"story_id": format!("s{story}")});
        if let Some(story_type) = story_type {
            payload = json!({
                "story_id": format!("s{story}"), "slug": "S", "headline": "h", "story_type": story_type,
                "sequence_number": number, "updated_at": "2026-09-11T16:41:00Z",
            });
        }
        let message = json!({
            "som_version": "1.0.0",
            "message_id": sample::message_id(number),
            "correlation_id": sample::correlation_id(story),
            "message_type": story_type.map_or("desk.note", |_| "story.context"),
            "timestamp": "2026-09-11T16:41:00Z",
            "originating_system": {"system_id": "ncs", "system_type": "ncs"},
            "topic": format!("som.{desk}"),
            "payload": payload,
        });
        let request = PublishRequest {
            body: Body::Complete(message.to_string().into()),
            idempotency_key: None,
            trace: None,
            known_restore: None,
            story_epochs: Vec::new(),
            deadline: bus.ports().clock.now().plus(Duration::from_secs(60)),
        };
        bus.publish(&self.producer, &request).await.map(|_| number)
    }

    /// Takes up to `most` messages out of an SQS queue.
    async fn take(&self, name: &str, most: i32) -> Vec<Arrived> {
        let url = self.aws.config().queue_url(name);
        let receive = self.sqs.receive_message().queue_url(&url);
        let receive = receive
            .max_number_of_messages(most)
            .message_system_attribute_names(System::All)
            .message_attribute_names("All");
        let mut batch = Vec::new();
        for message in receive.send().await.unwrap().messages.unwrap_or_default() {
            let delete = self.sqs.delete_message().queue_url(&url);
            let delete = delete.receipt_handle(message.receipt_handle().unwrap());
            delete.send().await.unwrap();
            batch.push(Arrived::try_from(message).unwrap());
        }
        batch
    }

    async fn next_batch(&self, most: i32) -> Vec<Arrived> {
        self.take(&self.aws.config().archive_queue_name(), most).await
    }

    /// Archives one batch of up to `most` messages. Returns `false` if none was waiting.
    async fn archive(&self, most: i32) -> bool {
        let batch = self.next_batch(most).await;
        assert_eq!(self.archiver.archive(&batch).await, [""; 0]);
        !batch.is_empty()
    }

    async fn archive_all(&self, batch_size: i32) {
        while self.archive(batch_size).await {}
    }

    /// Empties a consumer's queue, as a role that reads SQS does.
    async fn read_whole(&self, consumer: &str) -> Vec<Arrived> {
        let (name, mut all) = (
            self.aws.config().queue_name(&queue(consumer).consumer),
            Vec::new(),
        );
        loop {
            let batch = self.take(&name, 10).await;
            if batch.is_empty() {
                return all;
            }
            all.extend(batch);
        }
    }

    /// The same, with only the numbers of the messages.
    async fn read(&self, consumer: &str) -> Vec<u64> {
        let all = self.read_whole(consumer).await;
        all.iter().map(|it| number_of(it.message_id().unwrap())).collect()
    }

    /// Empties a consumer's queue through the bus.
    async fn pull(&self, consumer: &str) -> Vec<u64> {
        pull_from(&*self.bus.ports().queues, consumer).await
    }
}

async fn pull_from(queues: &dyn Queues, consumer: &str) -> Vec<u64> {
    let receive = Receive {
        max: 10,
        wait: Duration::ZERO,
        visibility: Duration::from_secs(600),
        max_receives: 5,
        attempt: None,
    };
    let (queue, mut all) = (queue(consumer), Vec::new());
    loop {
        let received = queues.receive(&queue, &receive).await.unwrap();
        if received.is_empty() {
            return all;
        }
        all.extend(received.iter().map(|it| number_of(it.message_id)));
        let handles = Vec::from_iter(received.into_iter().map(|it| it.receipt_handle));
        queues.acknowledge(&queue, &handles).await.unwrap();
    }
}
