//! Runs the real `Bus::publish` through every small schedule of retries, faults and pauses, and checks the guarantees.
//!
//! Nothing may be lost, doubled or out of order, whatever happens at any instant: a lost answer, a stopped process, a node
//! that paused for an hour, three clients that retry at once. So the ports stop before every call, and a scheduler decides
//! there which attempt goes on, what fails and how much time passes. [`Choices`] turns one scheduler into all its schedules,
//! or into some that a seed draws.
//!
//! - [`sequence`] makes attempts one after the other, each with its faults.
//! - [`interleave`] lets attempts overlap, call by call.
//! - [`jobs`] does the same with the steps of replays and redrives.
//! - [`last_phase`] checks that those jobs leave no story outdated.
//! - [`present`] publishes between the calls of a replay of the last snapshots, and of an erasure.
//!
//! After each schedule `invariants` compares what the clients were told with what the consumer received. If a guarantee is
//! broken, the shortest schedule that breaks it is reported, step by step.

mod breakpoint;
mod choices;
mod fixture;
mod interleave;
mod invariants;
pub mod jobs;
pub mod last_phase;
mod message;
pub mod present;
mod reopened;
mod sequence;
mod state;
mod stepped;
pub mod takedowns;

use std::fmt;

pub use crate::length::by_length;
pub use choices::Choices;
pub use fixture::Fixture;
pub use interleave::{Limits, interleave, wander};
pub use invariants::{Promise, Reply};
pub use message::Message;
pub use reopened::{Prologue, sequence_over, wander_over};
pub use sequence::{Depth, sequence};

/// A promise that a schedule broke.
#[derive(Debug, Clone)]
pub struct Broken {
    /// Which.
    pub promise: Promise,
    /// What was seen.
    pub seen: String,
    /// How it came to that, step by step.
    pub schedule: Vec<String>,
}

impl fmt::Display for Broken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}: {}", self.promise, self.seen)?;
        self.schedule
            .iter()
            .try_for_each(|step| writeln!(f, "    {step}"))
    }
}

/// What an exploration came to.
#[derive(Debug, Clone, Default)]
pub struct Explored {
    /// How many schedules were run.
    pub schedules: usize,
    /// How many attempts to publish they held.
    pub attempts: usize,
    /// How many different states they ended in.
    pub states: usize,
    /// What was broken, shortest schedule first, at most a handful of each promise.
    pub broken: Vec<Broken>,
    breaches: usize,
}

/// How many broken schedules of one promise are kept.
const KEPT: usize = 3;
/// After how many broken schedules an exploration gives up.
const HOPELESS: usize = 100;

impl Explored {
    fn broke(&mut self, broken: Broken) {
        self.breaches += 1;
        self.broken.push(broken);
        self.broken.sort_by_key(|b| (b.promise, b.schedule.len()));
        let mut kept = Vec::new();
        for broken in std::mem::take(&mut self.broken) {
            if kept
                .iter()
                .filter(|b: &&Broken| b.promise == broken.promise)
                .count()
                < KEPT
            {
                kept.push(broken);
            }
        }
        self.broken = kept;
    }

    fn is_hopeless(&self) -> bool {
        self.breaches >= HOPELESS
    }

    /// Adds what another exploration came to.
    pub fn add(&mut self, other: Self) {
        self.schedules += other.schedules;
        self.attempts += other.attempts;
        self.states += other.states;
        other.broken.into_iter().for_each(|broken| self.broke(broken));
    }

    /// Stops the test if a promise was broken.
    ///
    /// # Panics
    ///
    /// With the shortest schedules that broke each promise.
    pub fn assert_kept(&self) {
        let texts: Vec<String> = self.broken.iter().map(ToString::to_string).collect();
        assert!(self.broken.is_empty(), "broken promises:\n{}", texts.join("\n"));
    }
}

impl fmt::Display for Explored {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            schedules,
            attempts,
            states,
            ..
        } = self;
        write!(f, "{schedules} schedules, {attempts} attempts, {states} states")
    }
}
