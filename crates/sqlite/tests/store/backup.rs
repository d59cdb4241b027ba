//! A backup of a bus at work is a bus of its own; what is not whole is refused.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use storybus_core::domain::delivery::{Delivery, QueueKey};
use storybus_sqlite::{BackupError, OpenError, Store, StoreOptions, backup, check, restore};
use storybus_testkit::FakeClock;
use storybus_testkit::executor::run;
use storybus_testkit::suite::{World, sample};
use tempfile::TempDir;

use crate::engine::{open, world};

const BESIDE: &[&str] = &["keys.json", "credentials.json"];

struct Place {
    clock: FakeClock,
    folder: TempDir,
    store: Store,
}

impl Place {
    fn new() -> Self {
        let (clock, folder) = (FakeClock::new(), TempDir::new().unwrap());
        let store = open(&folder.path().join("data"), &clock);
        Self { clock, folder, store }
    }

    fn path(&self, name: &str) -> std::path::PathBuf {
        self.folder.path().join(name)
    }

    fn world(&self) -> World {
        world(&self.store, &self.clock)
    }

    fn backup(&self, name: &str) {
        backup(&self.path("data"), &self.path(name), BESIDE, crate::COPIED_AT).unwrap();
    }
}

fn number(delivery: &Delivery) -> u64 {
    let mut bytes = [0; 8];
    bytes.copy_from_slice(&delivery.message_id.as_bytes()[8..]);
    u64::from_be_bytes(bytes)
}

fn mode(path: &Path) -> u32 {
    fs::metadata(path).unwrap().permissions().mode() & 0o777
}

/// What is in a restored bus: everything answered before the backup, in order, and nothing that was acknowledged before.
async fn goes_on(
    data: &Path,
    clock: &FakeClock,
    queue: &QueueKey,
    acknowledged: &BTreeSet<u64>,
    answered: u64,
) {
    let store = open(data, clock);
    let world = world(&store, clock);
    let mut last: BTreeMap<u64, u64> = BTreeMap::new();
    let mut came = BTreeSet::new();
    clock.advance(storybus_core::ports::queues::MAX_VISIBILITY);
    for delivery in world.drain(queue).await {
        let n = number(&delivery);
        assert!(came.insert(n), "message {n} is there twice");
        let before = last.insert(n % 7, n);
        assert!(before < Some(n), "message {n} is behind {before:?}");
    }
    assert!(came.is_disjoint(acknowledged));
    for n in (0..answered).filter(|n| !acknowledged.contains(n)) {
        assert!(came.contains(&n), "message {n} was answered before the backup");
    }
    // and it is a bus
    world.send_to(queue, 1_000_000, 1).await;
    assert_eq!(world.drain(queue).await.len(), 1);
    store.close().await;
}

#[test]
fn a_backup_of_a_bus_at_work_is_a_bus() {
    let place = Place::new();
    let queue = run(async { place.world().queue().await });
    let (answered, stop) = (AtomicU64::new(0), AtomicBool::new(false));
    let mut taken = Vec::new();
    let mut acknowledged = BTreeSet::new();
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let world = place.world();
            for n in 0.. {
                if stop.load(Ordering::Acquire) {
                    break;
                }
                run(world.send_to(&queue, n, n % 7));
                answered.store(n + 1, Ordering::Release);
            }
        });
        for n in 0..4 {
            // somebody takes, and dies with some of it in hand
            run(async {
                let received = place.world().receive(&queue, 10).await;
                place
                    .world()
                    .acknowledge(&queue, &received[..received.len() / 2])
                    .await;
                acknowledged.extend(received[..received.len() / 2].iter().map(number));
            });
            while answered.load(Ordering::Acquire) < (n + 1) * 150 {
                std::thread::yield_now();
            }
            let before = answered.load(Ordering::Acquire);
            let name = format!("backup-{n}");
            place.backup(&name);
            taken.push((name, before, acknowledged.clone()));
        }
        stop.store(true, Ordering::Release);
    });
    for (name, before, acknowledged) in taken {
        assert_eq!(check(&place.path(&name)).unwrap().findings, []);
        let data = place.path(&format!("restored-{name}"));
        restore(
            &place.path(&name),
            &data,
            BESIDE,
            crate::COPIED_AT,
            storybus_sqlite::RestoredBus::Held,
        )
        .unwrap();
        assert_eq!(check(&data).unwrap().findings, []);
        run(goes_on(&data, &FakeClock::new(), &queue, &acknowledged, before));
    }
    assert_eq!(check(&place.path("data")).unwrap().findings, []);
    run(place.store.close());
}

#[test]
fn a_backup_is_for_its_owner_and_never_half_there() {
    let place = Place::new();
    for name in BESIDE {
        fs::write(place.path("data").join(name), "secret").unwrap();
        fs::set_permissions(place.path("data").join(name), fs::Permissions::from_mode(0o644)).unwrap();
    }
    let copied = backup(&place.path("data"), &place.path("b"), BESIDE, crate::COPIED_AT).unwrap();
    assert_eq!(copied.files, ["bus.db", "keys.json", "credentials.json"]);
    assert_eq!(mode(&place.path("b")), 0o700);
    for file in &copied.files {
        assert_eq!(mode(&place.path("b").join(file)), 0o600, "{file}");
    }
    let again = backup(&place.path("data"), &place.path("b"), BESIDE, crate::COPIED_AT);
    assert!(matches!(again, Err(BackupError::Exists(_))), "{again:?}");
    let nothing = backup(&place.path("none"), &place.path("c"), BESIDE, crate::COPIED_AT);
    let no_database = matches!(
        &nothing,
        Err(BackupError::Unreadable {
            error: OpenError::NoDatabase,
            ..
        })
    );
    assert!(no_database, "{nothing:?}");
    let nowhere = backup(
        &place.path("data"),
        &place.path("none/c"),
        BESIDE,
        crate::COPIED_AT,
    );
    assert!(matches!(nowhere, Err(BackupError::Io { .. })), "{nowhere:?}");
    let left: BTreeSet<_> = fs::read_dir(place.folder.path())
        .unwrap()
        .map(|entry| entry.unwrap().file_name())
        .collect();
    assert_eq!(left, ["b", "data"].map(Into::into).into());
    run(place.store.close());
}

#[test]
fn only_a_whole_backup_is_restored_and_only_into_an_empty_place() {
    let place = Place::new();
    run(async {
        let queue = place.world().queue().await;
        for n in 0..200 {
            place.world().send_to(&queue, n, n % 7).await;
        }
    });
    place.backup("b");
    let raw = restore(
        &place.path("data"),
        &place.path("r"),
        BESIDE,
        crate::COPIED_AT,
        storybus_sqlite::RestoredBus::Held,
    );
    assert!(matches!(raw, Err(BackupError::NotABackup(_))), "{raw:?}");
    fs::create_dir(place.path("full")).unwrap();
    fs::write(place.path("full/file"), "x").unwrap();
    let full = restore(
        &place.path("b"),
        &place.path("full"),
        BESIDE,
        crate::COPIED_AT,
        storybus_sqlite::RestoredBus::Held,
    );
    assert!(matches!(full, Err(BackupError::NotEmpty(_))), "{full:?}");
    // a page is overwritten in the middle
    let file = place.path("b/bus.db");
    let whole = fs::read(&file).unwrap();
    let mut broken = whole.clone();
    let middle = whole.len() / 2 / 4096 * 4096;
    broken[middle..middle + 4096].fill(0xa5);
    fs::write(&file, broken).unwrap();
    let damaged = restore(
        &place.path("b"),
        &place.path("r"),
        BESIDE,
        crate::COPIED_AT,
        storybus_sqlite::RestoredBus::Held,
    );
    assert!(damaged.is_err(), "{damaged:?}");
    assert!(!place.path("r").exists());
    fs::write(&file, whole).unwrap();
    fs::create_dir_all(place.path("r/lost+found")).unwrap();
    restore(
        &place.path("b"),
        &place.path("r"),
        BESIDE,
        crate::COPIED_AT,
        storybus_sqlite::RestoredBus::Held,
    )
    .unwrap();
    // what a restore that was killed leaves
    fs::create_dir(place.path("part")).unwrap();
    fs::copy(&file, place.path("part/bus.db.part")).unwrap();
    let options = StoreOptions::new(std::sync::Arc::new(place.clock.clone()));
    let begun = Store::open(&place.path("part"), options);
    assert!(matches!(begun, Err(OpenError::DatabaseGone { .. })), "{begun:?}");
    run(place.store.close());
}

/// Release 0.6 left the time of a backup in a database that was copied into place and then used.
#[test]
fn only_the_copy_of_an_unused_backup_keeps_that_ones_time() {
    let place = Place::new();
    run(place.world().queue());
    let first = place.clock.now();
    let later = first.plus(Duration::from_hours(48));
    let time_of_copy = |name: &str| {
        backup(&place.path("first"), &place.path(name), BESIDE, later).unwrap();
        let restored = restore(
            &place.path(name),
            &place.path(&format!("{name}-data")),
            BESIDE,
            later,
            storybus_sqlite::RestoredBus::Held,
        );
        restored.unwrap().backed_up_at
    };
    backup(&place.path("data"), &place.path("first"), BESIDE, first).unwrap();
    assert_eq!(time_of_copy("unused"), Some(first));

    let database = storybus_sqlite::open_database(&place.path("first/bus.db")).unwrap();
    let sql = "INSERT OR REPLACE INTO meta (name, value) VALUES ('last_time', ?1)";
    database.execute(sql, [later.0 - 1]).unwrap();
    drop(database);
    assert_eq!(time_of_copy("used"), Some(later.minus(Duration::from_millis(1))));
    run(place.store.close());
}

#[test]
fn a_snapshot_of_the_disk_has_the_time_of_its_last_change() {
    let place = Place::new();
    let queue = run(place.world().queue());
    place.clock.advance(Duration::from_hours(1));
    for n in 0..20 {
        run(place.world().send_to(&queue, n, n % 7));
    }
    let last_change = place.clock.now();
    // Nothing writes after this, so the files are copied as they were at one moment.
    run(place.store.close());
    let store = open(&place.path("data"), &place.clock);
    let copy_files = |name: &str| {
        fs::create_dir(place.path(name)).unwrap();
        for file in ["bus.db", "bus.db-wal", "bus.db-commits", "bus.db-synced"] {
            fs::copy(place.path("data").join(file), place.path(name).join(file)).unwrap();
        }
    };
    copy_files("image");
    let later = last_change.plus(Duration::from_hours(2));
    backup(&place.path("image"), &place.path("of-image"), BESIDE, later).unwrap();
    backup(&place.path("data"), &place.path("of-running"), BESIDE, later).unwrap();
    run(store.close());
    backup(&place.path("data"), &place.path("of-stopped"), BESIDE, later).unwrap();

    for (source, time) in [
        ("image", last_change),
        ("of-image", last_change),
        ("of-stopped", last_change),
        ("of-running", later),
    ] {
        let data = place.path(&format!("{source}-data"));
        let restored = restore(
            &place.path(source),
            &data,
            BESIDE,
            later,
            storybus_sqlite::RestoredBus::Held,
        )
        .unwrap();
        assert_eq!(restored.backed_up_at, Some(time), "{source}");
        assert_eq!(check(&data).unwrap().queued, 20, "{source}");
    }
}

/// Each fault is made in a copy, and found.
#[test]
fn a_check_finds_what_does_not_fit() {
    let place = Place::new();
    let queue = run(async {
        let world = place.world();
        let queue = world.queue().await;
        for n in 0..20 {
            world.send_to(&queue, n, n % 2).await;
        }
        let received = world.receive(&queue, 2).await;
        world.reject(&queue, &received, "bad").await;
        world.receive(&queue, 1).await;
        let audit = sample::audit("job.create", &[], place.clock.now());
        let job = sample::job("j1", &queue, place.clock.now());
        world.jobs().create(&job, &audit).await.unwrap();
        queue
    });
    place.backup("sound");
    let sound = check(&place.path("sound")).unwrap();
    assert_eq!(sound.findings, []);
    assert_eq!((sound.queued, sound.dead_letters, sound.jobs), (18, 2, 1));
    let consumer = queue.consumer.as_str();
    for (n, (sql, words)) in [
        (
            "DELETE FROM message WHERE seq = (SELECT max(message) FROM queue_message)",
            "has no message",
        ),
        (
            "DELETE FROM message WHERE seq = (SELECT min(message) FROM dead_letter)",
            "a dead letter",
        ),
        ("UPDATE queue SET visible = visible + 1", consumer),
        (
            "UPDATE queue SET dead_lettered = 0",
            "`dead_lettered` is 0, and 2 are there",
        ),
        ("UPDATE job SET entry = '{}'", "job j1 cannot be read"),
        ("UPDATE job SET version = 7", "job j1 does not agree"),
        (
            "UPDATE dead_letter SET job = 'j9'",
            "job j9 is over and still holds 2",
        ),
        (
            "UPDATE meta SET value = 3 WHERE name = 'positions'",
            "has position",
        ),
        ("UPDATE connection SET entry = 'x'", "workspaces and connections"),
        ("UPDATE message SET topic = 'som.other'", "its checksum is wrong"),
    ]
    .into_iter()
    .enumerate()
    {
        let copy = place.path(&format!("broken-{n}"));
        restore(
            &place.path("sound"),
            &copy,
            BESIDE,
            crate::COPIED_AT,
            storybus_sqlite::RestoredBus::Held,
        )
        .unwrap();
        let database = storybus_sqlite::open_database(&copy.join("bus.db")).unwrap();
        assert!(database.execute_batch(sql).is_ok(), "{sql}");
        drop(database);
        let found = check(&copy).unwrap().findings;
        assert!(found.iter().any(|f| f.what.contains(words)), "{sql}: {found:?}");
    }
    run(place.store.close());
}
