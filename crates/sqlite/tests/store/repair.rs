//! Each page of a directory is damaged in turn. The result is everything, or a loss that the repair names.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::Duration;

use storybus_core::domain::delivery::QueueKey;
use storybus_core::ports::Queues as _;
use storybus_core::ports::queues::{MAX_VISIBILITY, Receive};
use storybus_sqlite::{BackupError, Store, backup, check, open_database, repair};
use storybus_testkit::FakeClock;
use storybus_testkit::executor::run;
use storybus_testkit::suite::sample::{self, Letter};
use tempfile::TempDir;

use crate::archive::place::{number, small};
use crate::engine::{self, failing, open, open_with, options, world};

const PAGE: usize = 4096;
/// Message 0 is acknowledged, message 1 is a dead letter, and the last five are only in the commit log.
const ALL: u64 = 90;

type Files = BTreeMap<&'static str, Vec<u8>>;

fn letter(n: u64) -> Letter {
    let text = "x".repeat(if n == 80 { 9000 } else { 20 });
    Letter::new(n, 0).saying(format!(r#"{{"n":{n},"text":"{text}"}}"#))
}

/// The files of a store that has crashed. With `in_wal`, its messages are in the write-ahead log.
async fn crashed(in_wal: bool) -> (Files, QueueKey) {
    let (clock, directory) = (FakeClock::new(), TempDir::new().unwrap());
    let (mut options, fails) = failing(&clock);
    options.archive = small();
    let mut store = open_with(directory.path(), &options);
    let first = world(&store, &clock);
    let queue = first.queue().await;
    first.job(&queue, "j1").await;
    for n in 0..ALL - 5 {
        first.send(&queue.workspace, &letter(n)).await;
        if n == 50 {
            store.compact().await.unwrap();
        }
    }
    let taken = first.receive(&queue, 2).await;
    first.acknowledge(&queue, &taken[..1]).await;
    first.reject(&queue, &taken[1..], "no").await;
    store.applied().await.unwrap();
    if !in_wal {
        store.close().await;
        store = open_with(directory.path(), &options);
    }
    let read = |name| (name, fs::read(directory.path().join(name)).unwrap());
    let mut files = Files::from(["bus.db", "bus.db-wal"].map(read));
    for n in ALL - 5..ALL {
        engine::publish(&store, &world(&store, &clock), &queue.workspace, &letter(n))
            .await
            .unwrap();
    }
    fails.store(true, Ordering::Release);
    store.try_write().await.unwrap_err();
    store.close().await;
    files.extend(["bus.db-commits", "bus.db-synced"].map(read));
    files.retain(|name, _| in_wal || *name != "bus.db-wal");
    (files, queue)
}

fn written(files: &Files) -> TempDir {
    let directory = TempDir::new().unwrap();
    for (name, bytes) in files {
        fs::write(directory.path().join(name), bytes).unwrap();
    }
    directory
}

/// What a consumer gets from the directory as it is. `None` if the store refuses or reports something.
async fn delivered_in_silence(directory: &Path, queue: &QueueKey) -> Option<Vec<u64>> {
    let clock = FakeClock::new();
    let store = Store::open(directory, options(&clock))
        .inspect_err(|error| assert!(error.to_string().contains("storybus repair"), "{error}"))
        .ok()?;
    let receive = Receive {
        max: 10,
        wait: Duration::ZERO,
        visibility: MAX_VISIBILITY,
        max_receives: 5,
        attempt: None,
    };
    let mut got = Vec::new();
    while let Ok(some) = store.queues().receive(queue, &receive).await
        && !some.is_empty()
    {
        assert!(
            some.iter()
                .all(|it| it.body == letter(number(it.message_id)).body)
        );
        got.extend(some.iter().map(|it| number(it.message_id)));
        let handles = Vec::from_iter(some.into_iter().map(|it| it.receipt_handle));
        store.queues().acknowledge(queue, &handles).await.ok();
    }
    store.close().await;
    (store.health().bad_pages == 0).then_some(got)
}

/// Repairs, and compares the losses that it names with the real ones.
async fn repaired(files: &Files, queue: &QueueKey, case: &str) -> String {
    let (old, new, clock) = (written(files), TempDir::new().unwrap(), FakeClock::new());
    let losses = repair(old.path(), new.path(), &[], crate::COPIED_AT)
        .unwrap()
        .damaged
        .join("\n");
    let case = format!("{case}: {losses}");
    assert!(
        files
            .iter()
            .all(|(name, bytes)| fs::read(old.path().join(name)).unwrap() == *bytes),
        "{case}"
    );
    assert_eq!(check(new.path()).unwrap().findings, [], "{case}");
    let database = engine::database(new.path());
    let rows = |sql: &str| {
        database
            .query_row(&format!("SELECT {sql}"), [], |row| row.get::<_, u32>(0))
            .unwrap()
    };
    for (count, all, named) in [
        ("count(*) FROM dead_letter", 1, "dead letter"),
        ("count(*) FROM job", 1, "job"),
        ("count(*) FROM audit WHERE action <> 'bus.restore'", 3, "audit"),
        ("count(*) FROM record", 90, "commit log"),
        (
            "count(*) + (SELECT coalesce(sum(count), 0) FROM archive_block) FROM message",
            90,
            "essages",
        ),
    ] {
        assert!(
            rows(count) == all || losses.contains(named) || losses.contains("bus.db-wal"),
            "{count}, {case}"
        );
    }
    // The start on a backup counts as a restore too.
    let is_backup = rows("count(*) FROM meta WHERE name = 'backed_up_at'") == 1;
    drop(database);
    let store = open(new.path(), &clock);
    let world = world(&store, &clock);
    if let Some(workspace) = world.workspaces().get(&queue.workspace).await.unwrap() {
        let restores = usize::from(!losses.is_empty()) + usize::from(is_backup);
        assert_eq!(workspace.restore_records.len(), restores, "{case}");
        assert_eq!(workspace.restores.len(), restores, "{case}");
    }
    if let Some(mut consumer) = world.connections().get(&queue.consumer).await.unwrap() {
        assert_eq!(consumer.disabled, losses.contains("is disabled"), "{case}");
        (consumer.disabled, consumer.version) = (false, consumer.version + 1);
        world
            .connections()
            .update(&consumer, &sample::audit("consumer.update", &[], world.now()))
            .await
            .unwrap();
        clock.advance(MAX_VISIBILITY);
        world.send(&queue.workspace, &letter(ALL)).await;
        let got = Vec::from_iter(world.drain(queue).await.iter().map(|it| number(it.message_id)));
        assert!(
            got.is_sorted_by(|a, b| a < b) && got[0] >= 2 && got.last() == Some(&ALL),
            "{got:?}, {case}"
        );
        let unnamed = (2..ALL)
            .filter(|n| !got.contains(n) && !losses.contains(&sample::message_id(*n).to_string()))
            .count();
        assert!(
            unnamed == 0 || losses.contains(&format!("lost {unnamed} of")) || losses.contains("commit log"),
            "{got:?}, {case}"
        );
    } else {
        assert!(losses.contains("bus.db-wal"), "{case}");
    }
    store.close().await;
    losses
}

/// The table or index of each page in use, and whether it holds rows of a table.
fn owners(files: &Files) -> BTreeMap<usize, (String, bool)> {
    let directory = written(files);
    let database = open_database(&directory.path().join("bus.db")).unwrap();
    let sql = "SELECT pageno, name, name IN (SELECT name FROM sqlite_schema WHERE type = 'table') AND payload > 0 FROM dbstat";
    let mut select = database.prepare(sql).unwrap();
    let rows = select.query_map([], |row| {
        Ok((row.get::<_, u32>(0)? as usize - 1, (row.get(1)?, row.get(2)?)))
    });
    rows.unwrap().map(Result::unwrap).collect()
}

#[test]
#[ignore = "long: just test-long"]
fn each_damaged_page_costs_nothing_or_a_named_loss() {
    run(async {
        let (sound, queue) = crashed(false).await;
        let owners = owners(&sound);
        let mut seed: usize = std::env::var("PROPTEST_RNG_SEED").map_or(1, |seed| seed.parse().unwrap());
        let mut lossy = 0;
        for page in 0..sound["bus.db"].len() / PAGE {
            seed = (seed * 1_103_515_245 + 12_345) % (1 << 31);
            let mut files = sound.clone();
            let bytes = &mut files.get_mut("bus.db").unwrap()[page * PAGE..][..PAGE];
            match (seed >> 16) % 4 {
                0 => bytes.fill(0),
                1 => bytes[seed % 8 * 512..][..512].fill(0xa5),
                2 => bytes[seed % PAGE] ^= 0x11,
                // A write that went to the wrong place.
                _ => bytes.copy_from_slice(&sound["bus.db"][if page == 5 { 6 } else { 5 } * PAGE..][..PAGE]),
            }
            let (directory, owner) = (written(&files), owners.get(&page));
            let case = format!("page {} of {owner:?}", page + 1);
            let is_sound = check(directory.path()).is_ok_and(|it| it.findings.is_empty());
            assert!(!is_sound || owner.is_none(), "{case}");
            let delivered = delivered_in_silence(directory.path(), &queue).await;
            assert!(
                delivered.is_none_or(|got| got == Vec::from_iter(2..ALL)),
                "{case}"
            );
            let losses = repaired(&files, &queue, &case).await;
            assert!(
                losses.is_empty() || owner.is_some_and(|(_, has_rows)| *has_rows),
                "{case}: {losses}"
            );
            lossy += usize::from(!losses.is_empty());
        }
        assert!(lossy > 5, "only {lossy} pages mattered");
    });
}

#[test]
fn one_wrong_bit_in_every_page_costs_nothing() {
    run(async {
        let (mut files, queue) = crashed(false).await;
        for (n, page) in files.get_mut("bus.db").unwrap().chunks_mut(PAGE).enumerate() {
            page[PAGE - 1 - n * n * 7 % PAGE] ^= 1 << (n % 8);
        }
        let (directory, clock) = (written(&files), FakeClock::new());
        assert!(
            check(directory.path()).unwrap().findings[0]
                .what
                .contains("one wrong bit")
        );
        let store = open(directory.path(), &clock);
        let got = world(&store, &clock).drain(&queue).await;
        assert!(
            got.into_iter()
                .map(|it| it.body)
                .eq((2..ALL).map(|n| letter(n).body))
        );
        assert!(store.health().bad_pages > 0);
        let refused = repair(
            directory.path(),
            &directory.path().join("new"),
            &[],
            crate::COPIED_AT,
        );
        assert!(
            matches!(refused, Err(BackupError::Unreadable { .. })),
            "it is in use"
        );
        store.close().await;
        assert_eq!(repaired(&files, &queue, "bits").await, "");
    });
}

#[test]
fn damaged_logs_are_no_dead_end() {
    run(async {
        for (in_wal, file, range, named) in [
            (true, "bus.db-wal", 0..0, ""),
            (true, "bus.db-wal", 40..80, "bus.db-wal has lost"),
            (false, "bus.db-commits", 0..100, "end of the commit log"),
            (false, "bus.db-commits", 2 * PAGE..3 * PAGE, "commit log has lost"),
            (false, "bus.db-commits", 0..2 << 20, "end of the commit log"),
            (
                false,
                "bus.db-commits",
                3 * PAGE..2 << 20,
                "end of the commit log",
            ),
        ] {
            let (mut files, queue) = crashed(in_wal).await;
            files.get_mut(file).unwrap()[range.clone()].fill(7);
            assert_eq!(
                check(written(&files).path()).unwrap().findings.is_empty(),
                named.is_empty()
            );
            let losses = repaired(&files, &queue, file).await;
            assert!(
                losses.contains(named) && losses.is_empty() == named.is_empty(),
                "{file} {range:?}: {losses}"
            );
        }
    });
}

#[test]
fn a_backup_without_a_page_of_its_schema_is_repaired() {
    run(async {
        let (files, queue) = crashed(false).await;
        let directory = written(&files);
        backup(
            directory.path(),
            &directory.path().join("copy"),
            &[],
            crate::COPIED_AT,
        )
        .unwrap();
        let sound = Files::from([("bus.db", fs::read(directory.path().join("copy/bus.db")).unwrap())]);
        for (page, _) in owners(&sound)
            .into_iter()
            .filter(|(_, (name, _))| name == "sqlite_schema")
        {
            let mut files = sound.clone();
            files.get_mut("bus.db").unwrap()[page * PAGE..][..PAGE].fill(0);
            assert_eq!(repaired(&files, &queue, "schema").await, "");
        }
    });
}

#[test]
fn a_refused_start_changes_no_file() {
    run(async {
        let (sound, queue) = crashed(true).await;
        type Harm = fn(&mut Vec<u8>);
        let cases: [(&str, &str, Harm); 5] = [
            ("a blank first sector", "bus.db", |file| file[..512].fill(0)),
            ("no page size", "bus.db", |file| file[16] = 0),
            ("a cut commit log", "bus.db-commits", |file| file.truncate(1000)),
            ("a blank commit log", "bus.db-commits", |file| file.fill(0)),
            ("a damaged write-ahead log", "bus.db-wal", |file| {
                file[32 + 3 * (PAGE + 24)..][..24].fill(0)
            }),
        ];
        for (case, name, harm) in cases {
            let mut files = sound.clone();
            harm(files.get_mut(name).unwrap());
            let directory = written(&files);
            Store::open(directory.path(), options(&FakeClock::new())).expect_err(case);
            for (name, bytes) in &files {
                assert!(
                    fs::read(directory.path().join(name)).is_ok_and(|it| it == *bytes),
                    "{case}: {name}"
                );
            }
            if name == "bus.db" {
                assert_eq!(repaired(&files, &queue, case).await, "");
            }
        }
    });
}

/// The shell knows nothing of checksums. When it closes, it copies the write-ahead log into the database.
#[test]
fn a_visit_of_the_sqlite_shell_loses_nothing() {
    run(async {
        let (mut files, queue) = crashed(true).await;
        let directory = written(&files);
        let file = directory.path().join("bus.db");
        let visit = |sql| {
            rusqlite::Connection::open(&file)
                .unwrap()
                .execute_batch(sql)
                .unwrap()
        };
        visit("SELECT 1 FROM meta WHERE false");
        assert!(!directory.path().join("bus.db-wal").exists());
        let checked = check(directory.path()).unwrap();
        assert_eq!((checked.findings, checked.queued), (Vec::new(), ALL - 2));
        // As in a database of 0.4.0, which lets the shell write.
        let mut unguarded = fs::read(&file).unwrap();
        unguarded[18] = unguarded[19];
        fs::write(&file, unguarded).unwrap();
        visit("VACUUM");
        files.remove("bus.db-wal");
        files.insert("bus.db", fs::read(&file).unwrap());
        assert_eq!(repaired(&files, &queue, "VACUUM").await, "");
    });
}

/// A table and its index are neighbours in the file, so one bad stretch of the disk takes both.
#[test]
fn messages_outlive_the_tables_of_their_owners() {
    run(async {
        let (sound, _) = crashed(false).await;
        let tables = ["workspace", "connection", "system_id", "queue"];
        for count in 1..=tables.len() {
            let mut files = sound.clone();
            for (page, (name, _)) in owners(&sound) {
                if name != "queue_message" && tables[..count].iter().any(|table| name.contains(table)) {
                    files.get_mut("bus.db").unwrap()[page * PAGE..][..PAGE].fill(0);
                }
            }
            let (old, new) = (written(&files), TempDir::new().unwrap());
            let losses = repair(old.path(), new.path(), &[], crate::COPIED_AT)
                .unwrap()
                .damaged;
            assert!(
                losses.iter().any(|loss| loss.starts_with("workspace w")),
                "{losses:?}"
            );
            let checked = check(new.path()).unwrap();
            assert_eq!(
                (checked.findings, checked.queued, checked.dead_letters),
                (Vec::new(), ALL - 2, 1),
                "{losses:?}"
            );
        }
    });
}
