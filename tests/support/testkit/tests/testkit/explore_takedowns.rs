//! A takedown reaches every consumer that has the story, or it is reported.

use std::sync::Arc;

use storybus_core::ports::EngineStores;
use storybus_testkit::executor::run;
use storybus_testkit::simulation::by_length;
use storybus_testkit::simulation::last_phase::lagging_engine;
use storybus_testkit::simulation::takedowns::{Schedule, check};
use storybus_testkit::{FakeClock, Memory};

/// Rare schedules: a blank takedown after an erasure, a replay during a kill's publish, two jobs in step,
/// and a replay of the latest a month after a kill that was never published.
const RARE_SEEDS: [u64; 4] = [1724, 3323, 7249, 9725];

/// A step that is not saved, and then a cancellation, a new filter, an archiving or an erasure.
const RARE_UNSAVED_STEPS: [u64; 14] = [
    185, 1486, 3333, 6113, 6759, 7326, 7429, 7953, 8607, 12020, 12609, 17695, 19764, 21038,
];

fn plain_engine(clock: &FakeClock) -> EngineStores {
    Arc::new(Memory::new(Arc::new(clock.clone()))).stores()
}

fn explore(engine: fn(&FakeClock) -> EngineStores, schedule: Schedule, seeds: impl Iterator<Item = u64>) {
    let met = Vec::from_iter(seeds.map(|seed| {
        let clock = FakeClock::automatic();
        run(check(engine(&clock), clock, true, (schedule, seed), async || ()))
    }));
    assert!(met.iter().any(|it| it.blanks > 0) && met.iter().any(|it| it.reports > 0));
}

fn seeds_of_events() -> impl Iterator<Item = u64> {
    RARE_SEEDS.into_iter().chain(0..by_length(300, 10_000, 200_000))
}

fn seeds_of_unsaved_steps() -> impl Iterator<Item = u64> {
    RARE_UNSAVED_STEPS
        .into_iter()
        .chain(0..by_length(100, 10_000, 80_000))
}

#[test]
fn a_takedown_arrives_or_is_reported() {
    explore(plain_engine, Schedule::Events, seeds_of_events());
}

#[test]
fn the_same_where_publishes_are_interrupted_and_the_archive_lags() {
    explore(lagging_engine, Schedule::Events, seeds_of_events());
}

#[test]
fn a_step_that_is_not_saved_leaves_no_killed_story_on_air() {
    explore(plain_engine, Schedule::UnsavedStep, seeds_of_unsaved_steps());
}

#[test]
fn nor_does_such_a_step_where_the_archive_lags() {
    explore(lagging_engine, Schedule::UnsavedStep, seeds_of_unsaved_steps());
}
