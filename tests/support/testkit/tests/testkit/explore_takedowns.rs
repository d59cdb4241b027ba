//! A takedown reaches every consumer that has the story, or it is reported.

use std::sync::Arc;

use storybus_core::ports::EngineStores;
use storybus_testkit::executor::run;
use storybus_testkit::simulation::by_length;
use storybus_testkit::simulation::last_phase::lagging_engine;
use storybus_testkit::simulation::takedowns::check;
use storybus_testkit::{FakeClock, Memory};

/// Rare schedules: a blank takedown after an erasure, a replay during a kill's publish, two jobs in step,
/// and a replay of the latest a month after a kill that was never published.
const RARE_SEEDS: [u64; 4] = [1724, 3323, 7249, 9725];

fn explore(engine: fn(&FakeClock) -> EngineStores) {
    let schedule = |seed| {
        let clock = FakeClock::automatic();
        run(check(engine(&clock), clock, true, seed, async || ()))
    };
    let seeds = RARE_SEEDS.into_iter().chain(0..by_length(300, 10_000, 200_000));
    let met = Vec::from_iter(seeds.map(schedule));
    assert!(met.iter().any(|it| it.blanks > 0) && met.iter().any(|it| it.reports > 0));
}

#[test]
fn a_takedown_arrives_or_is_reported() {
    explore(|clock| Arc::new(Memory::new(Arc::new(clock.clone()))).stores());
}

#[test]
fn the_same_where_publishes_are_interrupted_and_the_archive_lags() {
    explore(lagging_engine);
}
