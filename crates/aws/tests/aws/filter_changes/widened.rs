//! Tests the archiver's copies for a consumer whose filter is new or widened.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use storybus_aws::{Archiver, Arrived, Aws};
use storybus_core::domain::message::Publication;
use storybus_core::domain::record::{StoryKey, story_digest};
use storybus_core::ports::Topic;
use storybus_core::ports::eraser::ErasureScope;
use storybus_core::ports::topic::PublishError;
use storybus_testaws::Proxy;

use super::{Newsroom, number_of, queue};
use crate::engine;
use crate::registry::gate::Gate;

impl Newsroom {
    /// The consumer `c1` has just been given the desk `world`, and SNS does not know that yet.
    async fn widened() -> Self {
        let newsroom = Self::new().await;
        newsroom.add_consumer("c1", &["sport"]).await;
        newsroom.set_desks("c1", &["sport", "world"]).await;
        newsroom.delay_filters(1).await;
        newsroom
    }

    fn archiver_behind(&self, address: &str) -> Archiver {
        Aws::for_slow_calls(&engine::shared_at(address), self.aws.config().clone()).archiver()
    }
}

#[tokio::test]
async fn a_copy_is_what_sns_would_have_delivered() {
    let newsroom = Newsroom::widened().await;
    newsroom.add_consumer("c2", &["world"]).await;
    newsroom.set_desks("c2", &["world", "arts"]).await;
    // The first snapshot is withheld, and then copied from the archive's table.
    newsroom.save(1, "world.\"asia\"", "PLANNED").await;
    newsroom.save(1, "legal", "PLANNED").await;
    newsroom.note(1, "world").await;
    newsroom.archive_all(1).await;
    let visible = |all: Vec<Arrived>| {
        let parts = |it: Arrived| (it.group, it.deduplication_id, it.body, it.attributes);
        Vec::from_iter(all.into_iter().map(parts))
    };
    let from_sns = visible(newsroom.read_whole("c2").await);
    assert_eq!(from_sns.len(), 2);
    assert_eq!(visible(newsroom.read_whole("c1").await), from_sns);
}

#[tokio::test]
async fn a_burst_comes_once_and_in_order_while_sns_is_prompt() {
    let newsroom = Newsroom::widened().await;
    newsroom.delay_filters(0).await;
    let mut published = Vec::new();
    for story_type in ["PLANNED", "PLANNED", "PLANNED", "KILLED", "ARCHIVED"] {
        published.push(newsroom.save(1, "world", story_type).await);
        published.push(newsroom.note(1, "world").await);
    }
    let mut got = newsroom.read("c1").await;
    newsroom.archive_all(3).await;
    got.extend(newsroom.read("c1").await);
    assert_eq!(got, published);
}

#[tokio::test]
async fn what_was_published_before_the_change_is_not_copied() {
    let newsroom = Newsroom::new().await;
    newsroom.add_consumer("c1", &["sport"]).await;
    newsroom.save(1, "world", "PLANNED").await;
    newsroom.note(1, "world").await;
    newsroom.set_desks("c1", &["world"]).await;
    newsroom.add_consumer("c2", &["world"]).await;
    newsroom.archive_all(10).await;
    assert_eq!(
        [newsroom.read("c1").await, newsroom.read("c2").await],
        [[0; 0]; 2]
    );
}

#[tokio::test]
async fn no_copy_follows_a_kill_that_sns_has_delivered() {
    let newsroom = Newsroom::widened().await;
    newsroom.save(1, "world", "PLANNED").await;
    newsroom.delay_filters(0).await;
    let kill = newsroom.save(1, "world", "KILLED").await;
    // The story's newest snapshot does not match, so the ledger alone cannot show the danger.
    newsroom.save(1, "legal", "ARCHIVED").await;
    newsroom.archive_all(1).await;
    assert_eq!(newsroom.read("c1").await, [kill]);
}

#[tokio::test]
async fn a_kill_is_copied_although_its_story_is_archived() {
    let newsroom = Newsroom::widened().await;
    let kill = newsroom.save(1, "world", "KILLED").await;
    newsroom.delay_filters(0).await;
    let archived = newsroom.save(1, "world", "ARCHIVED").await;
    newsroom.archive_all(1).await;
    assert_eq!(newsroom.read("c1").await, [archived, kill, archived]);
}

#[tokio::test]
async fn a_kill_that_overtakes_a_copy_comes_again_behind_it() {
    for is_sns_late in [true, false] {
        let newsroom = Newsroom::widened().await;
        newsroom.delay_filters(u64::from(is_sns_late)).await;
        let live = newsroom.save(1, "world", "PLANNED").await;
        newsroom.delay_filters(0).await;
        let gate = Gate::holding(engine::address(), "SendMessage").await;
        let (archiver, batch) = (
            newsroom.archiver_behind(gate.address()),
            newsroom.next_batch(1).await,
        );
        let killing = gate.during(newsroom.save(1, "world", "KILLED"));
        let (failed, kill) = futures::join!(archiver.archive(&batch), killing);
        assert_eq!(failed, [""; 0]);
        newsroom.archive_all(1).await;
        let expected = if is_sns_late {
            vec![kill, live, kill]
        } else {
            vec![live, kill]
        };
        assert_eq!(newsroom.read("c1").await, expected);
    }
}

/// SNS may be about to deliver the first snapshot, which must not land behind the second.
#[tokio::test]
async fn sns_gets_a_second_to_deliver_a_snapshot_that_is_not_copied() {
    let newsroom = Newsroom::widened().await;
    newsroom.save(1, "world", "PLANNED").await;
    newsroom.save(1, "world", "KILLED").await;
    let batch = newsroom.next_batch(10).await;
    assert_eq!(newsroom.archiver.archive(&batch).await, [""; 0]);
    let copies = newsroom.read_whole("c1").await;
    assert_eq!(copies.len(), 1);
    assert!(copies[0].sent_at >= batch[0].sent_at.plus(Duration::from_secs(1)));
}

/// A topic that never answers, and publishes nothing.
struct Silent;

#[async_trait]
impl Topic for Silent {
    async fn publish(&self, _: &Publication, _: Duration) -> Result<(), PublishError> {
        std::future::pending().await
    }
}

#[tokio::test]
async fn an_interrupted_publish_withholds_no_snapshot() {
    let newsroom = Newsroom::widened().await;
    let published = newsroom.save(1, "world", "PLANNED").await;
    let bus = newsroom.bus.with_ports(|ports| ports.topic = Arc::new(Silent));
    let story = story_key(1);
    let is_recorded = async {
        let head = async || bus.ports().stories.get(&story).await.unwrap().unwrap().story.head;
        while number_of(head().await) == published {}
    };
    tokio::select! {
        _ = newsroom.publish_on(&bus, 1, "world", Some("PLANNED")) => unreachable!("the topic is silent"),
        () = is_recorded => {}
    }
    newsroom.archive_all(1).await;
    assert_eq!(newsroom.read("c1").await, [published]);
}

pub(super) fn story_key(story: u64) -> StoryKey {
    StoryKey {
        workspace: queue("c1").workspace,
        digest: story_digest(&format!("s{story}")),
    }
}

#[tokio::test]
async fn an_event_of_an_erased_story_is_not_copied() {
    let newsroom = Newsroom::widened().await;
    newsroom.note(1, "world").await;
    let other = newsroom.note(2, "world").await;
    let scope = ErasureScope {
        story: story_key(1),
        correlations: Vec::new(),
    };
    newsroom.bus.ports().eraser.erase(&scope, None).await.unwrap();
    newsroom.archive_all(10).await;
    assert_eq!(newsroom.read("c1").await, [other]);
}

#[tokio::test]
async fn a_broken_queue_stops_neither_the_archive_nor_other_copies() {
    let newsroom = Newsroom::new().await;
    newsroom.add_consumer("c1", &["world"]).await;
    newsroom.add_consumer("c2", &["world"]).await;
    newsroom.delay_filters(1).await;
    let (config, broken) = (newsroom.aws.config(), queue("c1").consumer);
    let delete = newsroom.sqs.delete_queue();
    let delete = delete.queue_url(config.queue_url(&config.queue_name(&broken)));
    delete.send().await.unwrap();
    let published = [
        newsroom.note(1, "world").await,
        newsroom.save(1, "world", "KILLED").await,
    ];
    newsroom.archive_all(10).await;
    assert_eq!(newsroom.read("c2").await, published);
    // This queue fires the consumer's alarm.
    assert_eq!(
        newsroom.take(&config.undelivered_name(&broken), 10).await.len(),
        1
    );
}

#[tokio::test]
async fn a_message_comes_again_if_the_archiver_cannot_tell_who_needs_a_copy() {
    let newsroom = Newsroom::widened().await;
    let event = newsroom.note(1, "world").await;
    let gate = Gate::refusing(engine::address(), "SETTLING").await;
    let (archiver, batch) = (
        newsroom.archiver_behind(gate.address()),
        newsroom.next_batch(1).await,
    );
    assert_eq!(archiver.archive(&batch).await, [batch[0].sqs_message_id.clone()]);
    assert_eq!(archiver.archive(&batch).await, [""; 0]);
    assert_eq!(newsroom.read("c1").await, [event]);
}

/// The page on costs has these numbers.
#[tokio::test]
async fn the_calls_for_a_batch_of_five_snapshots_and_five_events() {
    const HOUR: Duration = Duration::from_secs(3600);
    for (since_change, expected) in [
        (25 * HOUR, "15 PutItem, 6 Query"),
        (HOUR, "5 GetItem, 15 PutItem, 6 Query"),
        (
            Duration::ZERO,
            "1 BatchGetItem, 15 GetItem, 15 PutItem, 7 Query, 10 SendMessage",
        ),
    ] {
        let newsroom = Newsroom::new().await;
        newsroom.add_consumer("c1", &["world"]).await;
        let proxy = Proxy::start(engine::address());
        let aws = Aws::for_slow_calls(&engine::shared_at(proxy.address()), newsroom.aws.config().clone());
        let archiver = aws.with_cache_time(Duration::from_secs(60)).archiver();
        let (mut calls, mut hours) = (String::new(), Vec::new());
        // The first batch of an hour fills the archiver's caches, and the last one also looks into the next hour.
        while hours.len() < 4 || hours[hours.len() - 4..].windows(2).any(|it| it[0] != it[1]) {
            hours.push(engine::wall::now().0 / 3_600_000);
            for story in 1..=5 {
                newsroom.note(story, "world").await;
                newsroom.save(story, "world", "PLANNED").await;
            }
            let mut batch = newsroom.next_batch(10).await;
            for message in &mut batch {
                message.sent_at = message.sent_at.plus(since_change);
            }
            proxy.seen();
            assert_eq!(archiver.archive(&batch).await, [""; 0]);
            calls = counted(proxy.seen());
            hours.push(engine::wall::now().plus(Duration::from_secs(3)).0 / 3_600_000);
        }
        assert_eq!(calls, expected, "{since_change:?}");
    }
}

fn counted(mut names: Vec<String>) -> String {
    names.sort();
    let counts = names.chunk_by(|one, other| one == other);
    Vec::from_iter(counts.map(|same| format!("{} {}", same.len(), same[0]))).join(", ")
}
