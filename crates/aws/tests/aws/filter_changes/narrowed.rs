//! Tests that a pull and a push drop what SNS delivers by a former, wider filter, and nothing else.

use std::sync::Arc;
use std::time::Duration;

use storybus_aws::{Aws, CachedConnections, SqsQueues};
use storybus_core::domain::archived::Position;
use storybus_core::domain::job::Turn;
use storybus_core::domain::kill_notice::KillNotice;
use storybus_core::domain::record::RecordKey;
use storybus_core::ports::Connections;
use storybus_core::ports::queue_control::Redelivery;
use storybus_testaws::Proxy;
use storybus_testkit::suite::sample;

use super::{Newsroom, number_of, pull_from, queue};
use crate::engine;

impl Newsroom {
    /// The consumer `c1` has just lost the desk `legal`, and SNS does not know that yet.
    async fn narrowed() -> Self {
        let newsroom = Self::new().await;
        newsroom.add_consumer("c1", &["sport", "legal"]).await;
        newsroom.set_desks("c1", &["sport"]).await;
        newsroom.delay_filters(1).await;
        newsroom
    }

    /// The queues of a function that has cached `c1` as it is now. That cache never expires.
    async fn cached_queues(&self, aws: &Aws) -> SqsQueues {
        let (clock, connections) = (Arc::new(self.clock.clone()), self.bus.ports().connections.clone());
        let cached = CachedConnections::new(connections, clock.clone(), Duration::from_secs(60));
        cached.get(&queue("c1").consumer).await.unwrap();
        let archive = Arc::new(aws.archive(clock.clone()));
        aws.queues(Arc::new(cached), archive, clock, engine::random())
    }
}

#[tokio::test]
async fn a_pull_drops_only_what_was_published_after_the_change() {
    let newsroom = Newsroom::new().await;
    newsroom.add_consumer("c1", &["sport", "legal"]).await;
    let waiting = newsroom.note(1, "legal").await;
    newsroom.set_desks("c1", &["sport"]).await;
    newsroom.delay_filters(1).await;
    newsroom.note(1, "legal").await;
    let own = newsroom.note(1, "sport").await;
    assert_eq!(newsroom.pull("c1").await, [waiting, own]);
    let counts = newsroom.bus.ports().queues.counts(&queue("c1")).await.unwrap();
    assert_eq!(
        (counts.visible, counts.in_flight, counts.dead_lettered),
        (0, 0, 0)
    );
}

#[tokio::test]
async fn a_push_drops_a_barred_message() {
    let newsroom = Newsroom::narrowed().await;
    newsroom.note(1, "legal").await;
    let own = newsroom.note(1, "sport").await;
    let config = newsroom.aws.config();
    let mut batch = newsroom.read_whole("c1").await;
    assert_eq!(batch.len(), 2);
    for message in &mut batch {
        message.event_source = Some(config.queue_arn(&config.queue_name(&queue("c1").consumer)));
    }
    let queues = newsroom.cached_queues(&newsroom.aws).await;
    let (_, handed) = queues.handed(batch).await.unwrap();
    assert_eq!(
        Vec::from_iter(handed.iter().map(|(_, it)| number_of(it.message_id))),
        [own]
    );
}

#[tokio::test]
async fn a_cached_filter_drops_nothing_of_a_desk_that_was_given_back() {
    let newsroom = Newsroom::narrowed().await;
    let queues = newsroom.cached_queues(&newsroom.aws).await;
    newsroom.note(1, "legal").await;
    newsroom.set_desks("c1", &["sport", "legal"]).await;
    newsroom.delay_filters(0).await;
    let wanted = newsroom.note(1, "legal").await;
    assert_eq!(pull_from(&queues, "c1").await, [wanted]);
}

#[tokio::test]
async fn a_copy_that_arrives_after_the_change_counts_as_of_its_publication() {
    let newsroom = Newsroom::new().await;
    newsroom.add_consumer("c1", &["legal"]).await;
    newsroom.delay_filters(1).await;
    let wanted = newsroom.note(1, "legal").await;
    newsroom.set_desks("c1", &["sport"]).await;
    newsroom.archive_all(10).await;
    assert_eq!(newsroom.pull("c1").await, [wanted]);
}

/// A restore of the main table loses the later records together with the later filters.
#[tokio::test]
async fn a_message_without_a_record_passes() {
    let newsroom = Newsroom::narrowed().await;
    let lost = newsroom.note(1, "legal").await;
    let key = RecordKey {
        workspace: queue("c1").workspace,
        message_id: sample::message_id(lost),
    };
    let text = |text: String| aws_sdk_dynamodb::types::AttributeValue::S(text);
    aws_sdk_dynamodb::Client::new(&engine::shared())
        .delete_item()
        .table_name(&newsroom.aws.config().table)
        .key("pk", text(format!("REC#{}#{}", key.workspace, key.message_id)))
        .key("sk", text("-".to_owned()))
        .send()
        .await
        .unwrap();
    assert_eq!(newsroom.pull("c1").await, [lost]);
}

#[tokio::test]
async fn a_job_and_a_kill_notice_pass_whatever_the_filter_is() {
    let newsroom = Newsroom::narrowed().await;
    let replayed = newsroom.note(1, "legal").await;
    let message = newsroom.read_whole("c1").await.remove(0);
    let redelivery = Redelivery {
        position: Position("1".to_owned()),
        message_id: message.message_id().unwrap(),
        correlation_id: message.correlation_id().unwrap(),
        attributes: message.message_attributes().unwrap(),
        body: message.body.into(),
    };
    let turn: Turn = sample::job("j1", &queue("c1"), engine::wall::now()).turn();
    let control = &newsroom.bus.ports().queue_control;
    let sent = control
        .redeliver(&queue("c1"), &turn, "replay:j1", &[redelivery])
        .await;
    sent.unwrap();
    assert_eq!(newsroom.pull("c1").await, [replayed]);

    let mut notice = KillNotice::new([7; 16], sample::correlation_id(1), "1", engine::wall::now());
    notice.topic = Some("som.legal".to_owned());
    let (body, attributes) = notice.message("s1").unwrap();
    let letter = sample::Letter {
        message_id: notice.message_id,
        correlation_id: notice.correlation_id,
        about: Default::default(),
        body,
        attributes,
    };
    let clock = storybus_testkit::FakeClock::at(engine::wall::now());
    let engine = engine::AwsEngine::on(newsroom.aws.clone(), clock.clone()).await;
    let world = storybus_testkit::suite::World::new(Box::new(engine), clock);
    world.send(&queue("c1").workspace, &letter).await;
    let received = world.receive(&queue("c1"), 10).await;
    assert_eq!(
        Vec::from_iter(received.iter().map(|it| it.message_id)),
        [notice.message_id]
    );
}

#[tokio::test]
async fn a_message_that_matches_costs_no_read() {
    let newsroom = Newsroom::narrowed().await;
    let proxy = Proxy::start(engine::address());
    let aws = Aws::for_slow_calls(&engine::shared_at(proxy.address()), newsroom.aws.config().clone());
    let queues = newsroom.cached_queues(&aws).await;
    pull_from(&queues, "c1").await;
    let own = newsroom.note(1, "sport").await;
    proxy.seen();
    assert_eq!(pull_from(&queues, "c1").await, [own]);
    assert!(!proxy.seen().contains(&"GetItem".to_owned()));
}
