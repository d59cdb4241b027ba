//! There is no room: nothing half done, said as such, and it goes on when there is room again.

use crate::engine;
use std::fs;
use std::io::Write as _;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use crate::engine::{database, open, options, world};
use storybus_core::domain::delivery::{QueueKey, Settled};
use storybus_core::domain::filter::Filter;
use storybus_core::ports::archive::HeadQuery;
use storybus_core::ports::ledger::Recorded;
use storybus_core::ports::topic::PublishError;
use storybus_core::ports::{Ledger as _, StoreError};
use storybus_sqlite::{OpenError, Store};
use storybus_testkit::FakeClock;
use storybus_testkit::executor::run;
use storybus_testkit::suite::World;
use storybus_testkit::suite::sample::{self, Letter};
use tempfile::TempDir;

fn letter(n: u64) -> Letter {
    Letter {
        body: vec![b'x'; 20_000].into(),
        ..Letter::new(n, n % 4)
    }
}

/// Sends until there is no room; how many were published.
async fn fill(world: &World, queue: &QueueKey, first: u64) -> u64 {
    for n in first.. {
        let letter = letter(n);
        let new = world.record_of(&queue.workspace, &letter);
        match world.ledger().record(&new).await {
            Ok(recorded) => assert_eq!(recorded, Recorded::Done),
            Err(StoreError::Unavailable { .. }) => return n,
            Err(other) => panic!("{other}"),
        }
        match world
            .publish(&world.publication(&queue.workspace, &letter, new.record.attempt))
            .await
        {
            Ok(()) => {}
            Err(PublishError::Refused { retryable: true, .. }) => return n,
            Err(other) => panic!("{other}"),
        }
    }
    unreachable!()
}

/// What is in the database agrees with itself, and with what was answered.
async fn check(directory: &Path, world: &World, queue: &QueueKey, published: u64) {
    // A read waits until the database has everything.
    let archived = world
        .archive()
        .heads(&queue.workspace, HeadQuery::Newest(None), usize::MAX)
        .await
        .unwrap();
    assert_eq!(u64::try_from(archived.len()).unwrap(), published);
    let database = database(directory);
    let count = |sql: &str| {
        database
            .query_row(sql, [], |row| row.get::<_, i64>(0))
            .unwrap()
            .cast_unsigned()
    };
    assert_eq!(count("SELECT count(*) FROM queue_message"), published);
    assert_eq!(
        count("SELECT count(*) FROM record WHERE topic_at IS NOT NULL"),
        published
    );
    let check: String = database
        .query_row("PRAGMA integrity_check", [], |row| row.get(0))
        .unwrap();
    assert_eq!(check, "ok");
    if let Ok(counts) = world.queues().counts(queue).await {
        assert_eq!(counts.visible, published);
    }
}

#[test]
fn a_database_that_may_not_grow_is_unavailable() {
    run(async {
        let (clock, directory) = (FakeClock::new(), TempDir::new().unwrap());
        let mut options = options(&clock);
        options.max_pages = Some(200);
        let store = Store::open(directory.path(), options).unwrap();
        let queue = world(&store, &clock).queue().await;
        let published = fill(&world(&store, &clock), &queue, 0).await;
        assert!(published > 10);
        check(directory.path(), &world(&store, &clock), &queue, published).await;
        // a small command has room where a large one of the same batch has not
        let world_of_it = world(&store, &clock);
        let small = world_of_it.record_of(&queue.workspace, &Letter::new(9_000, 1));
        let large = letter(9_001);
        let large = world_of_it.publication(&queue.workspace, &large, world_of_it.token());
        let (small, _) = futures::join!(world_of_it.ledger().record(&small), world_of_it.publish(&large));
        assert!(
            matches!(small, Ok(Recorded::Done) | Err(StoreError::Unavailable { .. })),
            "{small:?}"
        );
        store.close().await;

        let store = open(directory.path(), &clock);
        let world = world(&store, &clock);
        world.send(&queue.workspace, &letter(9_002)).await;
        let received = world.drain(&queue).await.len();
        assert_eq!(u64::try_from(received).unwrap(), published + 1);
        store.close().await;
    });
}

/// Whoever makes room can: consumers drain their queues, operators purge them. Then messages are taken again.
#[test]
fn consumers_go_on_without_room() {
    run(async {
        let (clock, directory) = (FakeClock::new(), TempDir::new().unwrap());
        let mut options = options(&clock);
        options.max_pages = Some(1000);
        let store = Store::open(directory.path(), options).unwrap();
        let world = world(&store, &clock);
        let queue = world.queue().await;
        let other = world.consumer("c2", &queue.workspace, Filter::default()).await;
        let published = fill(&world, &queue, 0).await;
        assert!(published > 50);
        assert!(store.try_write().await.is_err(), "the bus is not healthy");
        assert_eq!(u64::try_from(world.drain(&queue).await.len()).unwrap(), published);
        let held = world.receive(&other, 1).await;
        assert_eq!(world.reject(&other, &held, "bad").await, [Settled::Done]);
        let audit = sample::audit("consumer.purge", &["w1", "c2"], world.now());
        let purged = world.queue_control().purge(&other, &audit).await.unwrap();
        assert_eq!(purged, Some(published - 1));
        let refused = world
            .ledger()
            .record(&world.record_of(&queue.workspace, &letter(5000)))
            .await;
        assert!(
            matches!(refused, Err(StoreError::Unavailable { .. })),
            "{refused:?}"
        );

        // the archive compresses what it has, and so there is room
        store.compact().await.unwrap();
        clock.advance(Duration::from_secs(2));
        store.sweep().await.unwrap();
        world.send(&queue.workspace, &letter(5001)).await;
        assert_eq!(world.drain(&queue).await.len(), 1);
        store.try_write().await.unwrap();
        assert_eq!(storybus_sqlite::check(directory.path()).unwrap().findings, []);
        store.close().await;
    });
}

/// Without a reserve, the disk is full only after the answer: the log has messages that the database cannot take.
#[test]
fn what_the_database_cannot_take_stays_in_the_log() {
    run(async {
        let (clock, directory) = (FakeClock::new(), TempDir::new().unwrap());
        let mut tight = options(&clock);
        (tight.max_pages, tight.reserve) = (Some(200), 0);
        let store = Store::open(directory.path(), tight.clone()).unwrap();
        let world = world(&store, &clock);
        let queue = world.queue().await;
        let published = fill(&world, &queue, 0).await;
        assert!(matches!(
            store.applied().await,
            Err(StoreError::Unavailable { .. })
        ));
        assert_eq!(world.counts(&queue).await.visible, published);
        let received = world.receive(&queue, 3).await;
        assert_eq!(world.acknowledge(&queue, &received).await, [Settled::Done; 3]);
        let copy = TempDir::new().unwrap();
        storybus_sqlite::backup(directory.path(), &copy.path().join("b"), &[], crate::COPIED_AT).unwrap();
        assert_eq!(
            storybus_sqlite::check(&copy.path().join("b")).unwrap().queued,
            published - 3
        );
        store.close().await;

        assert!(matches!(
            Store::open(directory.path(), tight),
            Err(OpenError::NoRoom)
        ));
        let store = open(directory.path(), &clock);
        let left = engine::world(&store, &clock).drain(&queue).await;
        assert_eq!(u64::try_from(left.len()).unwrap(), published - 3);
        store.close().await;
    });
}

/// A small file system of its own.
struct Mount(TempDir);

impl Mount {
    fn new(size: &str) -> Self {
        let directory = TempDir::new().unwrap();
        let options = format!("size={size}");
        let mounted = Command::new("mount")
            .args(["-t", "tmpfs", "-o", &options, "none"])
            .arg(directory.path())
            .output()
            .unwrap();
        assert!(
            mounted.status.success(),
            "cannot mount a tmpfs: {}",
            String::from_utf8_lossy(&mounted.stderr)
        );
        Self(directory)
    }

    fn resize(&self, size: &str) {
        let options = format!("remount,size={size}");
        assert!(
            Command::new("mount")
                .args(["-o", &options])
                .arg(self.0.path())
                .status()
                .unwrap()
                .success()
        );
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        Command::new("umount")
            .arg("--lazy")
            .arg(self.0.path())
            .status()
            .ok();
    }
}

#[test]
#[ignore = "needs the right to mount a file system: .ci/run full_disk"]
fn a_full_file_system_is_unavailable_until_there_is_room() {
    let mount = Mount::new("8m");
    run(async {
        let clock = FakeClock::new();
        let directory = mount.0.path();
        let store = open(directory, &clock);
        let world = world(&store, &clock);
        let queue = world.queue().await;
        let mut published = fill(&world, &queue, 0).await;
        assert!(published > 10);
        check(directory, &world, &queue, published).await;
        for round in 1..3 {
            // still none
            let again = world.record_of(&queue.workspace, &Letter::new(50_000 + round, 1));
            let refused = world.ledger().record(&again).await;
            assert!(
                matches!(refused, Ok(Recorded::Done) | Err(StoreError::Unavailable { .. })),
                "{refused:?}"
            );
            mount.resize(&format!("{}m", 8 + 6 * round));
            published += fill(&world, &queue, 2_000 * round).await - 2_000 * round;
            check(directory, &world, &queue, published).await;
        }
        mount.resize("100m");
        assert_eq!(u64::try_from(world.drain(&queue).await.len()).unwrap(), published);
        store.close().await;
        let store = open(directory, &clock);
        let key = storybus_core::domain::record::RecordKey {
            workspace: queue.workspace.clone(),
            message_id: sample::message_id(0),
        };
        assert!(
            store
                .ledger()
                .read(&key, None, clock_now(&clock))
                .await
                .unwrap()
                .record
                .is_some()
        );
        store.close().await;
        fs::metadata(directory.join("bus.db")).unwrap();
    });
}

/// The same when something else has taken the whole disk.
#[test]
#[ignore = "needs the right to mount a file system: .ci/run full_disk"]
fn consumers_go_on_when_another_program_fills_the_disk() {
    let mount = Mount::new("64m");
    run(async {
        let clock = FakeClock::new();
        let directory = mount.0.path().join("data");
        let store = open(&directory, &clock);
        let world = world(&store, &clock);
        let queue = world.queue().await;
        for n in 0..200 {
            world.send_to(&queue, n, n % 9).await;
        }
        let other = mount.0.path().join("other");
        let mut file = fs::File::create(&other).unwrap();
        while file.write_all(&[7; 4096]).is_ok() {}
        drop(file);
        let published = 200 + fill(&world, &queue, 1000).await - 1000;
        assert_eq!(u64::try_from(world.drain(&queue).await.len()).unwrap(), published);
        // also after a start
        store.close().await;
        let store = open(&directory, &clock);
        let world = engine::world(&store, &clock);
        assert!(world.receive(&queue, 1).await.is_empty());
        fs::remove_file(other).unwrap();
        clock.advance(Duration::from_secs(2));
        world.send(&queue.workspace, &letter(5000)).await;
        assert_eq!(world.drain(&queue).await.len(), 1);
        assert_eq!(storybus_sqlite::check(&directory).unwrap().findings, []);
        store.close().await;
    });
}

fn clock_now(clock: &FakeClock) -> storybus_core::domain::time::Millis {
    storybus_core::ports::Clock::now(clock)
}
