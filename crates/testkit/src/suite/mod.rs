//! The conformance suites: what the ports promise, one module a port, one function a behaviour.
//!
//! An engine's tests make a [`Factory`] and call [`exercise_all`]; every behaviour then runs on a fresh, empty engine,
//! with a clock that only the behaviour moves. Where engines really differ, the factory says what it lacks
//! ([`Ability`]), and what needs it is listed as skipped, never left out in silence. To add a behaviour, write the
//! function and name it in its module's list; a test holds the two equal.
#![expect(
    clippy::unwrap_used,
    reason = "a suite stops at the first surprise, as a test does"
)]

pub mod activity;
pub mod archive;
pub mod audit;
pub mod connections;
pub mod dead_letters;
mod engine;
pub mod jobs;
pub mod ledger;
pub mod memos;
pub mod queue_control;
pub mod queues;
pub mod sample;
pub mod stories;
pub mod topic;
pub mod workspaces;
pub(crate) mod world;

use std::fmt;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use async_trait::async_trait;
use futures::FutureExt;
use futures::future::BoxFuture;

pub use engine::{Ability, Engine, Factory, Stores, ports};
pub use world::World;

use crate::clock::FakeClock;
use crate::memory::Memory;

/// One thing that a port promises.
#[derive(Clone, Copy)]
pub struct Behaviour {
    /// `<module>::<function>`.
    pub name: &'static str,
    /// What the engine must be able to do.
    pub needs: &'static [Ability],
    /// Panics when the engine does not keep the promise.
    pub run: for<'w> fn(&'w mut World) -> BoxFuture<'w, ()>,
}

/// Lists a module's behaviours, each with what it needs.
macro_rules! behaviours {
    ($($name:ident $(needs $($need:ident)+)?),* $(,)?) => {
        /// Every behaviour of this port.
        pub const ALL: &[$crate::suite::Behaviour] = &[$($crate::suite::Behaviour {
            name: concat!(module_path!(), "::", stringify!($name)),
            needs: &[$($($crate::suite::Ability::$need),+)?],
            run: |world| Box::pin($name(world)),
        }),*];
    };
}
pub(crate) use behaviours;

/// Lists a module's behaviours twice: as they are, and in a world that compacts whatever was published.
macro_rules! behaviours_both_ways {
    ($($name:ident $(needs $($need:ident)+)?),* $(,)?) => {
        $crate::suite::behaviours![$($name $(needs $($need)+)?),*];

        /// The same behaviours, over an engine that has compacted what it stored.
        pub const COMPACTED: &[$crate::suite::Behaviour] = &[$($crate::suite::Behaviour {
            name: concat!(module_path!(), "::compacted::", stringify!($name)),
            needs: &[$crate::suite::Ability::Compaction $($(, $crate::suite::Ability::$need)+)?],
            run: |world| {
                world.set_compacting();
                Box::pin($name(world))
            },
        }),*];
    };
}
pub(crate) use behaviours_both_ways;

/// The suites: one a port, or several where a port has much to promise.
pub const SUITES: &[&[Behaviour]] = &[
    ledger::records::ALL,
    ledger::stories::ALL,
    ledger::claims::ALL,
    ledger::supersessions::ALL,
    ledger::removals::ALL,
    topic::ALL,
    queues::receive::ALL,
    queues::visibility::ALL,
    queues::release::ALL,
    queues::dead_letters::ALL,
    queues::attempts::ALL,
    queues::waiting::ALL,
    queues::keeping::ALL,
    workspaces::ALL,
    connections::entries::ALL,
    connections::system_ids::ALL,
    connections::roles::ALL,
    connections::operators::ALL,
    connections::consumers::ALL,
    audit::ALL,
    memos::ALL,
    dead_letters::by_cause::ALL,
    archive::lists::ALL,
    archive::lists::COMPACTED,
    dead_letters::list::ALL,
    dead_letters::take::ALL,
    dead_letters::keeping::ALL,
    queue_control::redeliver::ALL,
    queue_control::repeated::ALL,
    queue_control::purge::ALL,
    queue_control::trace::ALL,
    jobs::ALL,
    stories::ALL,
    activity::ALL,
    archive::order::ALL,
    archive::parts::ALL,
    archive::selection::ALL,
    archive::heads::ALL,
    archive::keeping::ALL,
    archive::many::ALL,
    archive::order::COMPACTED,
    archive::parts::COMPACTED,
    archive::selection::COMPACTED,
    archive::heads::COMPACTED,
    archive::keeping::COMPACTED,
    archive::many::COMPACTED,
];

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

/// Runs every behaviour of every port, each on an engine of its own, and says what ran.
///
/// # Panics
///
/// After all of them ran, if one was broken; the message lists the broken ones.
pub async fn exercise_all(factory: &dyn Factory) -> Report {
    exercise(factory, |_| true).await
}

/// The same for the behaviours whose name is chosen.
///
/// # Panics
///
/// As [`exercise_all`].
pub async fn exercise(factory: &dyn Factory, chosen: impl Fn(&str) -> bool) -> Report {
    let mut report = Report::default();
    for behaviour in SUITES.iter().copied().flatten().filter(|b| chosen(b.name)) {
        if let Some(ability) = behaviour.needs.iter().find(|need| factory.lacks().contains(need)) {
            report.skipped.push((behaviour.name, *ability));
            continue;
        }
        let clock = FakeClock::at(factory.begins());
        let mut world = World::new(factory.engine(clock.clone()).await, clock);
        world.many = factory.many();
        let run = AssertUnwindSafe((behaviour.run)(&mut world));
        match run.catch_unwind().await {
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
    fn stores(&self) -> Stores {
        Stores::of(&self.memory)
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
