//! Another SQLite program may read the database and run a checkpoint. It cannot write.

use std::path::Path;
use std::time::Duration;

use rusqlite::{Connection, ErrorCode};
use storybus_sqlite::{backup, check};
use storybus_testkit::executor::run;
use tempfile::TempDir;

use crate::archive::place::{Place, letter, open};
use crate::engine::{applied, until};

fn visit(directory: &Path, sql: &str) -> rusqlite::Result<()> {
    Connection::open(directory.join("bus.db"))?.execute_batch(sql)
}

fn assert_read_only(directory: &Path) {
    visit(directory, "SELECT count(*) FROM record").unwrap();
    for sql in [
        "ANALYZE",
        "VACUUM",
        "REINDEX",
        "CREATE TABLE _replica (position)",
        "DELETE FROM record",
        "PRAGMA user_version = 1",
    ] {
        assert_eq!(
            visit(directory, sql).unwrap_err().sqlite_error_code(),
            Some(ErrorCode::ReadOnly),
            "{sql}"
        );
    }
}

#[test]
fn another_program_cannot_write_to_a_running_or_stopped_store_or_a_backup() {
    run(async {
        let mut place = Place::new();
        let queue = place.world().queue().await;
        for n in 0..50 {
            place.world().send(&queue.workspace, &letter(n, n)).await;
        }
        applied(&place.store);
        assert_read_only(place.directory.path());
        let copies = TempDir::new().unwrap();
        backup(
            place.directory.path(),
            &copies.path().join("copy"),
            &[],
            crate::COPIED_AT,
        )
        .unwrap();
        assert_read_only(&copies.path().join("copy"));
        place.store.close().await;
        assert_read_only(place.directory.path());
        visit(place.directory.path(), "PRAGMA journal_mode = DELETE").unwrap_err();
        for directory in [place.directory.path(), &copies.path().join("copy")] {
            assert_eq!(check(directory).unwrap().findings, []);
        }
        place.store = open(place.directory.path(), &place.clock, |_| {});
        assert_eq!(place.world().drain(&queue).await.len(), 50);
        place.store.close().await;
    });
}

#[test]
fn a_checkpoint_that_cuts_both_files_is_no_lost_file() {
    run(async {
        let place = Place::new();
        let world = place.world();
        let workspace = world.workspace("w1").await;
        let length = |name| place.directory.path().join(name).metadata().unwrap().len();
        let checkpoint = async || {
            applied(&place.store);
            visit(place.directory.path(), "PRAGMA wal_checkpoint(TRUNCATE)").unwrap();
            let inspected = place.clock.now().plus(Duration::from_secs(3));
            until(&place.store, &place.clock, "an inspection", || {
                place.clock.now() > inspected
            })
            .await;
            assert!(!place.store.health().has_lost_file);
        };
        for n in 0..60 {
            world.send(&workspace, &letter(n, n).of_size(200_000)).await;
        }
        checkpoint().await;
        let before = length("bus.db");
        place.clock.advance(Duration::from_secs(31 * 86_400));
        place.store.sweep().await.unwrap();
        checkpoint().await;
        assert!(length("bus.db") < before);
        world.send(&workspace, &letter(60, 60)).await;
        place.store.close().await;
        assert_eq!(check(place.directory.path()).unwrap().findings, []);
    });
}

#[test]
fn a_write_ahead_log_that_is_cut_by_hand_is_lost_even_if_more_frames_follow() {
    for keeps in [0, 32] {
        run(async {
            let place = Place::new();
            let world = place.world();
            let workspace = world.workspace("w1").await;
            let wal = place.directory.path().join("bus.db-wal");
            world.send(&workspace, &letter(0, 0).of_size(200_000)).await;
            applied(&place.store);
            // The file stays long, and its next frames are at the front.
            visit(place.directory.path(), "PRAGMA wal_checkpoint(RESTART)").unwrap();
            world.workspace("w2").await;
            let inspected = place.clock.now().plus(Duration::from_secs(3));
            until(&place.store, &place.clock, "an inspection", || {
                place.clock.now() > inspected
            })
            .await;
            let file = std::fs::File::options().write(true).open(&wal).unwrap();
            let length = file.metadata().unwrap().len();
            file.set_len(keeps).unwrap();
            file.set_len(length / 2).unwrap();
            until(&place.store, &place.clock, "the loss is noticed", || {
                place.store.health().has_lost_file
            })
            .await;
            place.store.close().await;
        });
    }
}
