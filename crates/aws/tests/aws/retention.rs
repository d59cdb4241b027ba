//! Tests what stays in the tables after a workspace is deleted, or a retention period is changed.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use storybus_aws::{Aws, Config};
use storybus_core::{Bus, Settings};
use storybus_protocol::admin::{OpenItemsGap, ReplayMembers};
use storybus_protocol::rights::{Redeliver, ViewWorkspace};
use storybus_testkit::simulation::Message;
use storybus_testkit::suite::sample::{self, Letter};

use crate::engine::{self, Deployed};
use crate::wire::Wire;

const DAY: Duration = Duration::from_secs(86_400);

/// The values of `attribute` in those items of the archive table whose partition key begins with
/// `partition`.
async fn stored(aws: &Aws, partition: &str, attribute: &str) -> BTreeSet<String> {
    let scan = aws_sdk_dynamodb::Client::new(&engine::shared())
        .scan()
        .table_name(&aws.config().archive_table);
    let items = scan.send().await.unwrap().items.unwrap_or_default().into_iter();
    let items = items.filter(|item| item["pk"].as_s().unwrap().starts_with(partition));
    items
        .map(|item| item[attribute].as_s().or(item[attribute].as_n()).unwrap().clone())
        .collect()
}

#[tokio::test]
async fn a_deleted_workspace_leaves_the_archive_with_what_arrives_late() {
    let deployed = Deployed::new().await;
    let world = deployed.instance().await;
    let (deleted, kept) = (world.workspace("w1").await, world.workspace("w10").await);
    world.send(&kept, &Letter::new(0, 1).snapshot("s", 1)).await;
    for n in 0..110 {
        world
            .publish(&world.publication(&deleted, &Letter::new(n, 1), world.token()))
            .await
            .unwrap();
    }
    world.file().await;
    world
        .send(&deleted, &Letter::new(200, 1).snapshot("late", 1))
        .await;
    world.sweep().await;
    let before = stored(&deployed.aws, "w10#", "sk").await;

    let audit = sample::audit("tenant.delete", &["w1"], world.now());
    world.workspaces().delete(&deleted, &audit).await.unwrap();
    world.sweep().await;
    assert_eq!(
        stored(&deployed.aws, "w1#", "pk").await,
        ["w1#buckets".to_owned()].into()
    );
    world.file().await;
    world.clock.advance(DAY);
    world.sweep().await;
    assert_eq!(stored(&deployed.aws, "w1#", "pk").await, BTreeSet::new());
    assert_eq!(stored(&deployed.aws, "w10#", "sk").await, before);
}

#[tokio::test]
async fn replays_and_stories_know_where_a_shorter_retention_has_removed_messages() {
    let mut deployed = Deployed::new().await;
    let clock = Arc::new(deployed.clock.clone());
    deployed
        .aws
        .archive(clock.clone())
        .record_retention()
        .await
        .unwrap();
    let raised = Config {
        archive_retention: 90 * DAY,
        ..deployed.aws.config().clone()
    };
    deployed.aws = Aws::for_slow_calls(&engine::shared(), raised);
    let world = deployed.instance().await;
    world.queue().await;
    let bus = Bus::new(world.ports(), Settings::default());
    let reaches = async |days: u32| {
        let range = serde_json::json!({"from": world.now().minus(days * DAY).to_rfc3339(), "to": world.now().to_rfc3339()});
        let members: ReplayMembers = serde_json::from_value(range).unwrap();
        bus.as_host()
            .queue("w1", "c1", Redeliver)
            .await
            .unwrap()
            .replay_start(&members)
            .await
            .is_ok()
    };
    assert_eq!((reaches(29).await, reaches(31).await), (true, false));
    let gap = async |story| {
        storybus_inspect::Inspector::new(bus.as_host().workspace("w1", ViewWorkspace).await.unwrap())
            .story_status(story)
            .await
            .unwrap()
            .gap
    };
    Message::snapshot_of(1, 1).publish_on(&bus).await.unwrap();
    deployed.aws.archive(clock).record_retention().await.unwrap();
    world.clock.advance(DAY);
    Message::snapshot_of(2, 2).publish_on(&bus).await.unwrap();
    assert_eq!(gap("s1").await, None);
    world.clock.advance(49 * DAY);
    assert_eq!(
        (gap("s1").await, gap("s2").await),
        (Some(OpenItemsGap::Expired), None)
    );
    assert_eq!((reaches(49).await, reaches(51).await), (true, false));
    world.clock.advance(50 * DAY);
    assert!(reaches(89).await);
}

#[tokio::test]
async fn the_archiver_caches_the_retention_and_the_sweep_corrects_what_it_stored_meanwhile() {
    let wire = Wire::new().await;
    let deployed = Deployed {
        aws: wire.aws.clone().with_cache_time(Duration::from_secs(60)),
        ..Deployed::new().await
    };
    let world = deployed.instance().await;
    let id = world.workspace("w1").await;
    world.send(&id, &Letter::new(1, 1).snapshot("a", 1)).await;
    world.file().await;
    let mut workspace = world.workspaces().get(&id).await.unwrap().unwrap();
    (workspace.snapshot_days, workspace.version) = (Some(365), workspace.version + 1);
    let audit = sample::audit("tenant.update", &["w1"], world.now());
    world.workspaces().update(&workspace, &audit).await.unwrap();
    world.sweep().await;
    // An archiver can use the old retention for up to two minutes: one from its cache, and one more
    // while it processes a batch.
    world.clock.advance(Duration::from_secs(119));
    world.sweep().await;

    world.send(&id, &Letter::new(2, 1).snapshot("b", 1)).await;
    wire.proxy.seen();
    world.file().await;
    assert!(!wire.proxy.seen().contains(&"GetItem".to_owned()));

    world.clock.advance(Duration::from_secs(1));
    world.sweep().await;
    let earliest = stored(&deployed.aws, "w1#snapshots#", "expires_at")
        .await
        .pop_first()
        .unwrap();
    assert!(earliest.parse::<i64>().unwrap() > world.now().plus(364 * DAY).0 / 1000);
}
