//! Tests messages that reach the archiver late, because an operator has moved them back from the
//! queue of failed ones. SQS then gives them the present time and another deduplication id.

use aws_sdk_dynamodb::types::AttributeValue;
use storybus_aws::Arrived;
use storybus_core::ports::eraser::ErasureScope;
use storybus_testkit::suite::sample;

use super::widened::story_key;
use super::{Newsroom, engine, number_of, queue};

impl Newsroom {
    async fn set_aside(&self) -> Arrived {
        self.next_batch(1).await.remove(0)
    }

    /// Archives a message as SQS's own redrive hands it over.
    async fn move_back(&self, message: &Arrived) {
        let now = engine::wall::now();
        let moved = Arrived {
            deduplication_id: message.sqs_message_id.clone(),
            sequence_number: now.0.to_string(),
            sent_at: now,
            ..message.clone()
        };
        assert_eq!(self.archiver.archive(&[moved]).await, [""; 0]);
    }

    async fn last_snapshot(&self) -> Option<u64> {
        let snapshot = self.bus.ports().snapshots.get(&story_key(1)).await.unwrap();
        snapshot.map(|it| number_of(it.head.message_id))
    }

    /// Makes the stored snapshots look like those of release 0.14.0.
    async fn remove_stored_numbers(&self) {
        let (dynamodb, table) = (
            aws_sdk_dynamodb::Client::new(&engine::shared()),
            &self.aws.config().archive_table,
        );
        let scan = dynamodb.scan().table_name(table).consistent_read(true);
        let items: Vec<_> = scan.into_paginator().items().send().try_collect().await.unwrap();
        let mut removed = 0;
        for mut item in items {
            if let Some(AttributeValue::N(_)) = item.remove("n") {
                let put = dynamodb.put_item().table_name(table).set_item(Some(item));
                put.send().await.unwrap();
                removed += 1;
            }
        }
        assert_eq!(removed, 1);
    }
}

/// The message with another sequence number and epoch.
fn ranked(message: &Arrived, epoch: Option<u64>, number: &str) -> Arrived {
    let own = format!(
        r#""sequence_number":{}"#,
        number_of(message.message_id().unwrap())
    );
    let mut message = message.clone();
    assert!(message.body.contains(&own));
    message.body = message
        .body
        .replace(&own, &format!(r#""sequence_number":{number}"#));
    message
        .attributes
        .extend(epoch.map(|it| ("story_epoch".to_owned(), it.to_string())));
    message
}

#[tokio::test]
async fn a_late_snapshot_does_not_revive_a_killed_story() {
    for is_from_earlier_release in [false, true] {
        let newsroom = Newsroom::new().await;
        newsroom.add_consumer("c1", &["world"]).await;
        let live = newsroom.save(1, "world", "PLANNED").await;
        let failed = newsroom.set_aside().await;
        let kill = newsroom.save(1, "world", "KILLED").await;
        newsroom.archive_all(10).await;
        if is_from_earlier_release {
            newsroom.remove_stored_numbers().await;
        }
        newsroom.move_back(&failed).await;
        assert_eq!(newsroom.last_snapshot().await, Some(kill));
        assert_eq!(newsroom.read("c1").await, [live, kill]);
        let archive = &newsroom.bus.ports().archive;
        let found = archive
            .find(&queue("c1").workspace, sample::message_id(live))
            .await;
        assert_eq!(found.unwrap().len(), 1);

        let archived = newsroom.save(1, "world", "ARCHIVED").await;
        newsroom.archive_all(10).await;
        assert_eq!(newsroom.last_snapshot().await, Some(archived));
    }
}

#[tokio::test]
async fn epochs_and_numbers_of_any_size_decide_in_either_order() {
    let long = "9".repeat(45);
    let longer = format!("1{}", "0".repeat(45));
    for (older, newer) in [
        ((None, "9"), (None, "10")),
        ((None, "9"), (None, "1e400")),
        ((None, long.as_str()), (None, longer.as_str())),
        ((None, "9"), (Some(5), "1")),
        ((Some(5), "9"), (Some(5), "10")),
        ((Some(5), "9"), (Some(10), "1")),
    ] {
        for is_newer_first in [false, true] {
            let newsroom = Newsroom::new().await;
            newsroom.save(1, "world", "PLANNED").await;
            let older = ranked(&newsroom.set_aside().await, older.0, older.1);
            let expected = newsroom.save(1, "world", "KILLED").await;
            let newer = ranked(&newsroom.set_aside().await, newer.0, newer.1);
            for message in if is_newer_first {
                [&newer, &older]
            } else {
                [&older, &newer]
            } {
                newsroom.move_back(message).await;
            }
            assert_eq!(newsroom.last_snapshot().await, Some(expected), "{}", newer.body);
        }
    }
}

/// After a restore of the main table, the archive can have a higher number than the ledger.
#[tokio::test]
async fn the_head_of_a_story_replaces_a_snapshot_that_the_ledger_has_lost() {
    let newsroom = Newsroom::new().await;
    newsroom.save(1, "world", "PLANNED").await;
    newsroom
        .move_back(&ranked(&newsroom.set_aside().await, None, "90"))
        .await;
    let kill = newsroom.save(1, "world", "KILLED").await;
    newsroom.archive_all(10).await;
    assert_eq!(newsroom.last_snapshot().await, Some(kill));
}

#[tokio::test]
async fn a_late_message_of_an_erased_story_is_not_archived() {
    let newsroom = Newsroom::new().await;
    let mut failed = Vec::new();
    for story in [1, 2] {
        newsroom.save(story, "world", "PLANNED").await;
        failed.push(newsroom.set_aside().await);
        newsroom.note(story, "world").await;
        failed.push(newsroom.set_aside().await);
    }
    let scope = ErasureScope {
        story: story_key(1),
        correlations: Vec::new(),
    };
    newsroom.bus.ports().eraser.erase(&scope, None).await.unwrap();
    let (archive, workspace, mut counts) = (&newsroom.bus.ports().archive, queue("c1").workspace, Vec::new());
    for message in &failed {
        newsroom.move_back(message).await;
        counts.push(
            archive
                .find(&workspace, message.message_id().unwrap())
                .await
                .unwrap()
                .len(),
        );
    }
    assert_eq!((counts, newsroom.last_snapshot().await), (vec![0, 0, 1, 1], None));
}
