//! The last snapshots: from the archive of an earlier release, and beyond the archive's time.

use std::time::Duration;

use bytes::Bytes;
use storybus_core::domain::record::{StoryKey, story_digest};
use storybus_core::domain::time::Millis;
use storybus_core::ports::Snapshots as _;
use storybus_core::ports::snapshots::SnapshotQuery;
use storybus_protocol::id::WorkspaceId;
use storybus_sqlite::check;
use storybus_testkit::executor::run;
use storybus_testkit::suite::sample::{self, Letter};

use crate::archive::place::{Place, everything, number};

const DAY: Duration = Duration::from_secs(24 * 3600);

/// Takes back what later versions have added.
const TO_VERSION_7: &str = "DROP TABLE takedown; DROP TABLE damaged_message; ALTER TABLE message DROP COLUMN checksum;
    CREATE INDEX queue_group ON queue_message (queue); CREATE INDEX queue_ready ON queue_message (queue);
    DELETE FROM meta WHERE name NOT IN ('positions', 'last_time'); DROP TABLE snapshot; DROP TABLE snapshot_copy; DROP TABLE erased_message;
    ALTER TABLE workspace_number DROP COLUMN trimmed_seq; ALTER TABLE workspace_number DROP COLUMN trimmed_at;
    ALTER TABLE story DROP COLUMN erased; PRAGMA user_version = 7";

async fn last(place: &Place, workspace: &WorkspaceId, story_id: &str) -> Option<Bytes> {
    let key = StoryKey {
        workspace: workspace.clone(),
        digest: story_digest(story_id),
    };
    Some(place.store.snapshots().get(&key).await.unwrap()?.body)
}

fn snapshot(n: u64) -> Letter {
    Letter::new(n, n % 5).snapshot(&format!("s{}", n % 5), n)
}

#[test]
fn the_stories_of_version_7_get_their_snapshots_from_blocks_and_rows() {
    run(async {
        let mut place = Place::new();
        let world = place.world();
        let (workspace, other) = (world.workspace("w1").await, world.workspace("w2").await);
        // More blocks than one transaction of the migration reads.
        world.send(&other, &snapshot(0)).await;
        for n in 1..1100 {
            world.send(&workspace, &snapshot(n)).await;
        }
        world.send(&workspace, &Letter::new(2000, 1).about("s1")).await;
        world
            .send(&workspace, &Letter::new(2001, 9).about("no snapshot"))
            .await;
        place.store.compact().await.unwrap();
        world.send(&workspace, &snapshot(1100)).await;
        place
            .between(|database| database.execute_batch(TO_VERSION_7).unwrap())
            .await;

        for n in 1096..=1100 {
            assert_eq!(
                last(&place, &workspace, &format!("s{}", n % 5)).await,
                Some(snapshot(n).body)
            );
        }
        assert_eq!(last(&place, &other, "s0").await, Some(snapshot(0).body));
        assert_eq!(last(&place, &workspace, "no snapshot").await, None);
        let query = SnapshotQuery {
            stories: Vec::new(),
            after: None,
            begun_by: Millis(i64::MAX),
            limit: 10,
            bytes: 1 << 20,
        };
        let part = place.store.snapshots().read(&workspace, &query).await.unwrap();
        let walked = Vec::from_iter(part.snapshots.iter().map(|it| number(it.head.message_id)));
        assert_eq!(walked, [1096, 1097, 1098, 1099, 1100]);
        assert_eq!(check(place.directory.path()).unwrap().findings, []);
        place.store.close().await;
    });
}

#[test]
fn a_snapshot_is_kept_for_its_workspaces_time() {
    run(async {
        let place = Place::with(|options| options.archive_retention = Some(DAY * 20));
        let world = place.world();
        let (usual, longer) = (world.workspace("w1").await, world.workspace("w2").await);
        let mut entry = world.workspaces().get(&longer).await.unwrap().unwrap();
        (entry.snapshot_days, entry.version) = (Some(50), entry.version + 1);
        let audit = sample::audit("tenant.update", &["w2"], world.now());
        world.workspaces().update(&entry, &audit).await.unwrap();
        for n in 0..10 {
            world
                .send(if n < 5 { &usual } else { &longer }, &snapshot(n))
                .await;
        }
        place.store.compact().await.unwrap();

        place.clock.advance(DAY * 49);
        place.store.sweep().await.unwrap();
        assert_eq!(everything(&place.store, &longer).await, []);
        assert_eq!(place.number("SELECT count(*) FROM archive_block"), 0);
        assert_eq!(last(&place, &usual, "s1").await, None);
        assert_eq!(last(&place, &longer, "s1").await, Some(snapshot(6).body));

        place.clock.advance(DAY * 2);
        place.store.sweep().await.unwrap();
        assert_eq!(
            place.number("SELECT (SELECT count(*) FROM snapshot) + count(*) FROM snapshot_copy"),
            0
        );
        place.store.close().await;
    });
}
