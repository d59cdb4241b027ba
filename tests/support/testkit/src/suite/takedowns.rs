//! The list of open takedowns.

use storybus_core::domain::open_takedown::{Lacking, OpenTakedown, Stage, Unexamined};
use storybus_core::domain::record::{StoryKey, story_digest};
use storybus_core::domain::time::Millis;
use storybus_core::ops::Caller;
use storybus_core::ops::publish::PublishRequest;
use storybus_core::ports::ledger::Written;
use storybus_core::ports::takedowns::TakedownQuery;
use storybus_core::{Bus, Settings};
use storybus_protocol::id::WorkspaceId;

use super::sample;
use super::world::World;

super::behaviours![
    takedowns:
    a_takedown_opens_an_entry_and_other_snapshots_do_not,
    a_write_is_lost_after_another_snapshot_which_keeps_the_progress,
    entries_are_listed_by_workspace_and_in_pages,
    several_entries_are_read_and_written_at_once,
];

/// Publishes the snapshot with this place in the story `s<story>`.
async fn publish(
    world: &World,
    workspace: &WorkspaceId,
    (story, number): (u64, u64),
    story_type: &str,
) -> StoryKey {
    let envelope = serde_json::json!({
        "som_version": "1.0.0",
        "message_id": sample::message_id(story * 10 + number),
        "correlation_id": sample::correlation_id(story),
        "message_type": "story.context",
        "timestamp": "2026-09-11T16:41:00Z",
        "originating_system": {"system_id": "ncs", "system_type": "ncs"},
        "topic": "som.x",
        "payload": {
            "story_id": format!("s{story}"),
            "slug": "S",
            "headline": "h",
            "story_type": story_type,
            "sequence_number": number,
            "updated_at": "2026-09-11T16:41:00Z",
        },
    });
    let request = PublishRequest {
        body: bytes::Bytes::from(envelope.to_string()).into(),
        idempotency_key: None,
        trace: None,
        known_restore: None,
        story_epochs: Vec::new(),
        deadline: Millis(i64::MAX),
    };
    let producer = sample::producer("p1", workspace, &["ncs"], world.now());
    let caller = Caller::new(sample::workspace(workspace.as_str(), world.now()), producer);
    // Each bus forks the world's randomness, and must not repeat the tokens of the last.
    (0..8).for_each(|_| _ = world.token());
    let bus = Bus::new(world.ports(), Settings::default());
    bus.publish(&caller, &request).await.unwrap();
    StoryKey {
        workspace: workspace.clone(),
        digest: story_digest(&format!("s{story}")),
    }
}

async fn entry(world: &World, story: &StoryKey) -> OpenTakedown {
    let mut found = world
        .ports()
        .takedowns
        .get(std::slice::from_ref(story))
        .await
        .unwrap();
    found.pop().unwrap()
}

async fn write(world: &World, entry: &OpenTakedown) -> Written {
    let entries = std::slice::from_ref(entry);
    world
        .ports()
        .takedowns
        .write(entries, world.token())
        .await
        .unwrap()[0]
}

/// The entry as a round leaves it while one consumer lacks the takedown.
fn examined(mut entry: OpenTakedown) -> OpenTakedown {
    let lacking = Lacking {
        since: Millis(7),
        stage: Stage::NeedsBlank { job: None },
        reported: None,
    };
    entry.unexamined = None;
    entry.progress.lacking.insert("c1".parse().unwrap(), lacking);
    entry
}

async fn a_takedown_opens_an_entry_and_other_snapshots_do_not(world: &mut World) {
    let workspace = world.workspace("w1").await;
    let killed = publish(world, &workspace, (1, 1), "PLANNED").await;
    assert_eq!(entry(world, &killed).await, OpenTakedown::absent(killed.clone()));
    let archived = publish(world, &workspace, (2, 1), "ARCHIVED").await;
    assert_eq!(entry(world, &archived).await.version, None);

    publish(world, &workspace, (1, 2), "SPIKED").await;
    publish(world, &workspace, (1, 3), "ARCHIVED").await;
    let mut open = entry(world, &killed).await;
    assert_eq!(open.unexamined, Some(Unexamined::Takedown));
    open.unexamined = None;
    assert_eq!(write(world, &open).await, Written::Done);
    assert_eq!(entry(world, &killed).await.version, None);

    publish(world, &workspace, (1, 4), "ARCHIVED").await;
    assert_eq!(
        entry(world, &killed).await.unexamined,
        Some(Unexamined::Archiving)
    );
}

async fn a_write_is_lost_after_another_snapshot_which_keeps_the_progress(world: &mut World) {
    let workspace = world.workspace("w1").await;
    let story = publish(world, &workspace, (1, 1), "KILLED").await;
    assert_eq!(
        write(world, &examined(OpenTakedown::absent(story.clone()))).await,
        Written::Lost
    );
    assert_eq!(
        write(world, &examined(entry(world, &story).await)).await,
        Written::Done
    );

    let mut read = entry(world, &story).await;
    publish(world, &workspace, (1, 2), "ARCHIVED").await;
    let progress = std::mem::take(&mut read.progress);
    assert_eq!(write(world, &read).await, Written::Lost);
    let stored = entry(world, &story).await;
    assert_eq!(
        (stored.unexamined, stored.progress),
        (Some(Unexamined::Archiving), progress)
    );
}

async fn entries_are_listed_by_workspace_and_in_pages(world: &mut World) {
    let workspaces = [world.workspace("w1").await, world.workspace("w10").await];
    for workspace in &workspaces {
        for story in 0..5 {
            let key = publish(world, workspace, (story, 1), "KILLED").await;
            if story < 3 {
                write(world, &examined(entry(world, &key).await)).await;
            }
        }
    }
    let [first, second] = workspaces.map(Some);
    for (workspace, only_unexamined, count) in [
        (None, false, 10),
        (None, true, 4),
        (first, false, 5),
        (second, true, 2),
    ] {
        let mut query = TakedownQuery {
            workspace,
            only_unexamined,
            after: None,
            limit: 3,
        };
        let mut stories = std::collections::BTreeSet::new();
        loop {
            let page = world.ports().takedowns.list(&query).await.unwrap();
            for entry in &page {
                assert!(
                    query
                        .workspace
                        .as_ref()
                        .is_none_or(|it| *it == entry.story.workspace)
                );
                assert!(stories.insert(entry.story.clone()));
            }
            query.after = page.get(2).map(|entry| entry.story.clone());
            if query.after.is_none() {
                break;
            }
        }
        assert_eq!(stories.len(), count, "{query:?}");
    }
}

async fn several_entries_are_read_and_written_at_once(world: &mut World) {
    let workspace = world.workspace("w1").await;
    let (mut stories, mut expected) = (Vec::new(), Vec::new());
    for (story, story_type) in (1..).zip(["KILLED", "PLANNED", "SPIKED", "KILLED"]) {
        let key = publish(world, &workspace, (story, 1), story_type).await;
        expected.push(entry(world, &key).await);
        stories.push(key);
    }
    let takedowns = world.ports().takedowns.clone();
    let mut entries = takedowns.get(&stories).await.unwrap();
    assert_eq!(entries, expected);

    entries.retain_mut(|entry| entry.unexamined.take().is_some());
    let written = takedowns.write(&entries, world.token()).await.unwrap();
    assert_eq!(written, [Written::Done; 3]);
    let absent = Vec::from_iter(stories.iter().cloned().map(OpenTakedown::absent));
    assert_eq!(takedowns.get(&stories).await.unwrap(), absent);
}
