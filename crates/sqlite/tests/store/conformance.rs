//! Every behaviour of every port, over SQLite.

use async_trait::async_trait;
use storybus_testkit::FakeClock;
use storybus_testkit::executor::run;
use storybus_testkit::suite::{Engine, Factory, SUITES, exercise};

use crate::engine::SqliteEngine;

pub(crate) struct SqliteFactory;

#[async_trait]
impl Factory for SqliteFactory {
    async fn engine(&self, clock: FakeClock) -> Box<dyn Engine> {
        Box::new(SqliteEngine::new(&clock))
    }
}

/// Runs the behaviours of the archive, which take half of the time, or all others.
fn keeps_promises(of_the_archive: bool) {
    let chosen = |name: &str| name.contains("suite::archive::") == of_the_archive;
    let report = run(exercise(&SqliteFactory, chosen));
    let all = SUITES.iter().copied().flatten().filter(|it| chosen(it.name));
    assert!(!report.held.is_empty());
    assert_eq!(report.held.len(), all.count(), "{report}");
}

#[test]
fn the_archive_keeps_every_promise() {
    keeps_promises(true);
}

#[test]
fn the_other_ports_keep_every_promise() {
    keeps_promises(false);
}
