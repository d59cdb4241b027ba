//! Every behaviour of every port, over the engine in memory, bare and in ports that could fail.

use std::sync::Arc;

use async_trait::async_trait;
use storybus_testkit::FakeClock;
use storybus_testkit::executor::run_alone;
use storybus_testkit::faulty::{self, Plan};
use storybus_testkit::suite::{Engine, Factory, MemoryFactory, SUITES, Stores, exercise_all};

fn behaviours() -> usize {
    SUITES.iter().map(|suite| suite.len()).sum()
}

#[test]
fn memory_keeps_every_promise() {
    let report = run_alone(exercise_all(&MemoryFactory));
    println!("memory: {report}");
    assert_eq!(report.held.len(), behaviours());
}

/// Makes engines in memory whose ports meet no fault, though they could.
struct WrappedFactory;

struct Wrapped(Box<dyn Engine>);

#[async_trait]
impl Engine for Wrapped {
    fn stores(&self) -> Stores {
        faulty::stores(&self.0.stores(), &(Arc::new(Plan::new()) as _))
    }

    async fn reopen(&mut self) {
        self.0.reopen().await;
    }
}

#[async_trait]
impl Factory for WrappedFactory {
    async fn engine(&self, clock: FakeClock) -> Box<dyn Engine> {
        Box::new(Wrapped(MemoryFactory.engine(clock).await))
    }
}

/// A wrapped port passes on what it is given, and gives back what comes.
#[test]
fn ports_that_could_fail_keep_every_promise() {
    let report = run_alone(exercise_all(&WrappedFactory));
    println!("wrapped: {report}");
    assert_eq!(report.held.len(), behaviours());
}

#[test]
fn every_behaviour_is_listed() {
    let sources = [
        include_str!("../../src/suite/ledger/records.rs"),
        include_str!("../../src/suite/ledger/stories.rs"),
        include_str!("../../src/suite/ledger/claims.rs"),
        include_str!("../../src/suite/ledger/supersessions.rs"),
        include_str!("../../src/suite/ledger/removals.rs"),
        include_str!("../../src/suite/topic.rs"),
        include_str!("../../src/suite/queues/receive.rs"),
        include_str!("../../src/suite/queues/visibility.rs"),
        include_str!("../../src/suite/queues/release.rs"),
        include_str!("../../src/suite/queues/dead_letters.rs"),
        include_str!("../../src/suite/queues/attempts.rs"),
        include_str!("../../src/suite/queues/waiting.rs"),
        include_str!("../../src/suite/queues/keeping.rs"),
        include_str!("../../src/suite/workspaces.rs"),
        include_str!("../../src/suite/connections/entries.rs"),
        include_str!("../../src/suite/connections/system_ids.rs"),
        include_str!("../../src/suite/connections/roles.rs"),
        include_str!("../../src/suite/connections/operators.rs"),
        include_str!("../../src/suite/connections/consumers.rs"),
        include_str!("../../src/suite/audit.rs"),
        include_str!("../../src/suite/memos.rs"),
        include_str!("../../src/suite/dead_letters/by_cause.rs"),
        include_str!("../../src/suite/archive/lists.rs"),
        include_str!("../../src/suite/archive/lists.rs"),
        include_str!("../../src/suite/dead_letters/list.rs"),
        include_str!("../../src/suite/dead_letters/take.rs"),
        include_str!("../../src/suite/dead_letters/keeping.rs"),
        include_str!("../../src/suite/queue_control/redeliver.rs"),
        include_str!("../../src/suite/queue_control/repeated.rs"),
        include_str!("../../src/suite/queue_control/purge.rs"),
        include_str!("../../src/suite/queue_control/trace.rs"),
        include_str!("../../src/suite/jobs.rs"),
        include_str!("../../src/suite/stories.rs"),
        include_str!("../../src/suite/activity.rs"),
        include_str!("../../src/suite/archive/order.rs"),
        include_str!("../../src/suite/archive/parts.rs"),
        include_str!("../../src/suite/archive/selection.rs"),
        include_str!("../../src/suite/archive/heads.rs"),
        include_str!("../../src/suite/archive/keeping.rs"),
        include_str!("../../src/suite/archive/many.rs"),
        include_str!("../../src/suite/archive/order.rs"),
        include_str!("../../src/suite/archive/parts.rs"),
        include_str!("../../src/suite/archive/selection.rs"),
        include_str!("../../src/suite/archive/heads.rs"),
        include_str!("../../src/suite/archive/keeping.rs"),
        include_str!("../../src/suite/archive/many.rs"),
    ];
    assert_eq!(sources.len(), SUITES.len());
    for (source, suite) in sources.iter().zip(SUITES) {
        let written: Vec<&str> = source
            .lines()
            .filter_map(|line| line.strip_prefix("pub async fn "))
            .filter_map(|rest| rest.split('(').next())
            .collect();
        let listed: Vec<&str> = suite.iter().filter_map(|b| b.name.rsplit("::").next()).collect();
        for name in &written {
            assert!(listed.contains(name), "{name} is not in its list");
        }
        assert_eq!(written.len(), listed.len());
    }
}
