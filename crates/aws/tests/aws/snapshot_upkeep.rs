//! Tests that the sweep backfills the last snapshots of stories from an earlier release, and
//! applies a changed retention to stored snapshots.

use std::collections::HashMap;
use std::sync::Arc;

use aws_sdk_dynamodb::types::AttributeValue;
use serde_json::json;
use storybus_aws::Aws;
use storybus_core::domain::record::{StoryKey, story_digest};
use storybus_core::domain::time::Millis;
use storybus_core::ports::ledger::StoryMove;
use storybus_testkit::FakeClock;
use storybus_testkit::suite::sample::{self, Letter};
use storybus_testkit::suite::{Factory as _, World};

use crate::engine::{self, AwsEngine, AwsFactory};

/// More stories than the backfill processes in one page, which is 50.
const STORIES: u64 = 53;

/// Reads the items that hold each story's last snapshot.
async fn stored(aws: &Aws) -> Vec<HashMap<String, AttributeValue>> {
    let scan = aws_sdk_dynamodb::Client::new(&engine::shared()).scan();
    let found = scan.table_name(&aws.config().archive_table).send().await.unwrap();
    let mut items = found.items.unwrap();
    items.retain(|item| item["pk"].as_s().unwrap().contains("#snapshots#"));
    items.sort_by_key(|item| item["sk"].as_s().unwrap().clone());
    items
}

fn expiry(item: &HashMap<String, AttributeValue>) -> u64 {
    item["expires_at"].as_n().unwrap().parse().unwrap()
}

#[tokio::test]
async fn the_upkeep_fills_and_renews_page_by_page() {
    let (aws, clock) = (engine::deployment().await, FakeClock::new());
    let world = World::new(
        Box::new(AwsEngine::on(aws.clone(), clock.clone()).await),
        clock.clone(),
    );
    let id = world.workspace("w1").await;
    let key = |n: u64| StoryKey {
        workspace: id.clone(),
        digest: story_digest(&format!("s{n}")),
    };
    let letter = |n: u64| Letter::new(n, n).snapshot(&format!("s{n}"), 1);
    for n in 0..STORIES {
        let mut new = world.record_of(&id, &letter(n));
        new.record.story = Some(key(n).digest);
        new.story = Some(StoryMove {
            key: key(n),
            story_id: format!("s{n}"),
            read: None,
            state: sample::story_state(1),
            version: world.token(),
        });
        world.ledger().record(&new).await.unwrap();
        world
            .publish(&world.publication(&id, &letter(n), new.record.attempt))
            .await
            .unwrap();
    }
    world.file().await;
    let by_the_archiver = stored(&aws).await;
    assert_eq!(by_the_archiver.len() as u64, STORIES);
    // Delete the items, to simulate a table from a release that did not write them.
    for item in &by_the_archiver {
        let delete = aws_sdk_dynamodb::Client::new(&engine::shared()).delete_item();
        let delete = delete.key("pk", item["pk"].clone()).key("sk", item["sk"].clone());
        delete
            .table_name(&aws.config().archive_table)
            .send()
            .await
            .unwrap();
    }
    let meanwhile = world.ports().snapshots.get(&key(7)).await.unwrap();
    assert_eq!(meanwhile.unwrap().body, letter(7).body);

    let archive = aws.archive(Arc::new(clock));
    let mut workspace = world.workspaces().get(&id).await.unwrap().unwrap();
    archive.keep_up_snapshots(&workspace, Millis(0)).await.unwrap();
    assert_eq!(stored(&aws).await.len(), 50, "its time was over after one page");
    archive.keep_up_snapshots(&workspace, Millis(0)).await.unwrap();
    assert_eq!(stored(&aws).await, by_the_archiver);

    workspace.snapshot_days = Some(100);
    archive.keep_up_snapshots(&workspace, Millis(0)).await.unwrap();
    let longer = 100 * 86_400 - aws.config().archive_retention.as_secs();
    let renewed = Vec::from_iter(stored(&aws).await.iter().map(|item| expiry(item) - longer));
    assert_eq!(renewed, Vec::from_iter(by_the_archiver.iter().map(expiry)));
}

#[tokio::test]
async fn a_planned_story_is_kept_for_400_days_unless_the_workspace_has_its_own_time() {
    let (aws, clock) = (engine::deployment().await, FakeClock::at(AwsFactory.begins()));
    let engine = AwsEngine::on(aws.clone(), clock.clone()).await;
    let world = World::new(Box::new(engine), clock.clone());
    let id = world.workspace("w1").await;
    let save = async |n: u64, story: &str, story_type: &str| {
        let payload = json!({"story_id": story, "sequence_number": n, "story_type": story_type});
        let letter = Letter::new(n, n).snapshot(story, n);
        let letter = letter.saying(json!({"payload": payload}).to_string());
        world.send(&id, &letter).await;
        world.file().await;
    };
    let days_left = async || {
        let now = u64::try_from(clock.now().0 / 1000).unwrap();
        let mut days = Vec::from_iter(stored(&aws).await.iter().map(|it| (expiry(it) - now) / 86_400));
        days.sort_unstable();
        days
    };
    save(1, "planned", "PLANNED").await;
    save(2, "begun", "PLANNED").await;
    save(3, "begun", "ACTIVE").await;
    assert_eq!(days_left().await, [30, 400]);

    let archive = aws.archive(Arc::new(clock.clone()));
    let mut workspace = world.workspaces().get(&id).await.unwrap().unwrap();
    workspace.snapshot_days = Some(30);
    archive.keep_up_snapshots(&workspace, Millis(0)).await.unwrap();
    assert_eq!(days_left().await, [30, 30]);

    // Release 0.14 has left the same items, and a marker without the time of planned stories.
    let dynamodb = aws_sdk_dynamodb::Client::new(&engine::shared());
    let table = &aws.config().archive_table;
    let items = dynamodb.scan().table_name(table).send().await.unwrap().items;
    let mut marker = items
        .unwrap()
        .into_iter()
        .find(|it| it.contains_key("planned_seconds"));
    marker.as_mut().unwrap().remove("planned_seconds");
    let put = dynamodb.put_item().table_name(table).set_item(marker);
    put.send().await.unwrap();
    workspace.snapshot_days = None;
    archive.keep_up_snapshots(&workspace, Millis(0)).await.unwrap();
    assert_eq!(days_left().await, [30, 400]);
}
