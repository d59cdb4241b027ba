//! Every behaviour of every port, over SQLite.

use async_trait::async_trait;
use storybus_testkit::FakeClock;
use storybus_testkit::executor::run;
use storybus_testkit::suite::{Behaviour, Engine, Factory, check};

use crate::engine::SqliteEngine;

pub(crate) struct SqliteFactory;

#[async_trait]
impl Factory for SqliteFactory {
    async fn engine(&self, clock: FakeClock) -> Box<dyn Engine> {
        Box::new(SqliteEngine::new(&clock))
    }

    fn many(&self) -> u64 {
        storybus_testkit::simulation::by_length(1500, 2500, 2500)
    }
}

fn on_sqlite(behaviour: &Behaviour) {
    run(check(&SqliteFactory, behaviour));
}

storybus_testkit::conformance_tests!(on_sqlite);
