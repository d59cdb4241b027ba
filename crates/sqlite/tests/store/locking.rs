//! Another process on the same directory.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use crate::engine::{open, world};
use storybus_sqlite::{OpenError, Store, StoreOptions};
use storybus_testkit::FakeClock;
use storybus_testkit::executor::run;
use tempfile::TempDir;

/// Names the directory to the second process.
const DIRECTORY: &str = "STORYBUS_OPENED_IN";
#[test]
#[ignore = "the child process of another test in this file"]
fn a_second_process() {
    let directory = std::env::var(DIRECTORY).unwrap();
    let options = StoreOptions::new(Arc::new(FakeClock::new()));
    let refused = Store::open(Path::new(&directory), options).unwrap_err();
    assert!(matches!(refused, OpenError::Locked { .. }), "{refused:?}");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "only Linux locks the database too")]
fn a_lock_that_was_removed_is_missed_by_nobody() {
    let directory = TempDir::new().unwrap();
    let clock = FakeClock::new();
    let store = open(directory.path(), &clock);
    fs::remove_file(directory.path().join("lock")).unwrap();
    for _ in 0..2 {
        let second = Command::new(std::env::current_exe().unwrap())
            .args(["--exact", "locking::a_second_process", "--ignored"])
            .env(DIRECTORY, directory.path())
            .output()
            .unwrap();
        let passed = String::from_utf8_lossy(&second.stdout).contains("1 passed");
        assert!(passed, "{second:?}");
    }
    let queue = run(world(&store, &clock).queue());
    run(store.close());
    let store = open(directory.path(), &clock);
    assert!(run(world(&store, &clock).receive(&queue, 1)).is_empty());
    run(store.close());
}
