//! The conformance suites: what the ports promise, one module a port, one function a behaviour.
//!
//! An engine's tests make a [`Factory`] and call [`conformance_tests!`](crate::conformance_tests), which
//! makes one `#[test]` of each behaviour. A behaviour runs on a fresh, empty engine, with a clock that
//! only it moves. Where engines really differ, the factory says what it lacks ([`Ability`]), and a test
//! that needs it is ignored with the reason. To add a behaviour, write the function and name it in its
//! module's list; the compiler reports one that is not listed.

pub mod activity;
pub mod archive;
pub mod audit;
pub mod connections;
pub mod dead_letters;
mod engine;
pub mod eraser;
pub mod jobs;
pub mod ledger;
mod list;
pub mod memos;
mod promised;
pub mod queue_control;
pub mod queues;
pub mod sample;
pub mod snapshots;
pub mod stories;
pub mod takedowns;
pub mod topic;
pub mod workspaces;
pub(crate) mod world;

use std::fmt;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use async_trait::async_trait;
use futures::FutureExt;

pub use engine::{Ability, Engine, Factory, ports};
pub use list::{Behaviour, SUITES, find};
pub(crate) use list::{behaviours, behaviours_both_ways};
pub use storybus_core::ports::EngineStores;
pub use world::World;

use crate::clock::FakeClock;
use crate::memory::Memory;

/// What an exercise came to.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Report {
    /// What ran and held.
    pub held: Vec<&'static str>,
    /// What did not hold; its panic stands in the test's output.
    pub broken: Vec<&'static str>,
    /// What the engine cannot be asked, with the ability it lacks.
    pub skipped: Vec<(&'static str, Ability)>,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            held,
            broken,
            skipped,
        } = self;
        write!(
            f,
            "{} behaviours held, {} broken, {} skipped",
            held.len(),
            broken.len(),
            skipped.len()
        )?;
        broken
            .iter()
            .try_for_each(|name| write!(f, "\n  broken: {name}"))?;
        skipped
            .iter()
            .try_for_each(|(name, ability)| write!(f, "\n  skipped: {name} (needs {ability:?})"))
    }
}

/// Runs one behaviour on an engine of its own.
///
/// # Panics
///
/// If the engine does not keep the promise.
pub async fn check(factory: &dyn Factory, behaviour: &Behaviour) {
    let clock = FakeClock::at(factory.begins());
    let mut world = World::new(factory.engine(clock.clone()).await, clock);
    world.many = factory.many();
    (behaviour.run)(&mut world).await;
}

/// Runs the behaviours whose name is chosen, and says what ran.
///
/// # Panics
///
/// After all of them ran, if one was broken; the message lists the broken ones.
pub async fn exercise(factory: &dyn Factory, chosen: impl Fn(&str) -> bool) -> Report {
    let mut report = Report::default();
    for behaviour in SUITES.iter().copied().flatten().filter(|b| chosen(b.name)) {
        if let Some(ability) = behaviour.needs.iter().find(|need| factory.lacks().contains(need)) {
            report.skipped.push((behaviour.name, *ability));
            continue;
        }
        match AssertUnwindSafe(check(factory, behaviour)).catch_unwind().await {
            Ok(()) => report.held.push(behaviour.name),
            Err(_) => report.broken.push(behaviour.name),
        }
    }
    assert!(report.broken.is_empty(), "{report}");
    report
}

/// The reference: the engine in memory.
#[derive(Debug, Clone, Copy, Default)]
pub struct MemoryFactory;

struct MemoryEngine {
    memory: Arc<Memory>,
    clock: FakeClock,
}

#[async_trait]
impl Engine for MemoryEngine {
    fn stores(&self) -> EngineStores {
        self.memory.stores()
    }

    async fn reopen(&mut self) {
        self.memory = Arc::new(self.memory.fork(Arc::new(self.clock.clone())));
    }
}

#[async_trait]
impl Factory for MemoryFactory {
    async fn engine(&self, clock: FakeClock) -> Box<dyn Engine> {
        let memory = Arc::new(Memory::new(Arc::new(clock.clone())));
        Box::new(MemoryEngine { memory, clock })
    }
}
