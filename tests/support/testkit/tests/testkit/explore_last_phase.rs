//! Replays and redrives end with the newest snapshots, whatever happens between their calls.

use std::sync::Arc;

use storybus_core::ports::EngineStores;
use storybus_testkit::executor::run;
use storybus_testkit::simulation::by_length;
use storybus_testkit::simulation::last_phase::{check, lagging_engine};
use storybus_testkit::{FakeClock, Memory};

fn prompt_engine(clock: &FakeClock) -> EngineStores {
    Arc::new(Memory::new(Arc::new(clock.clone()))).stores()
}

fn explore(engine: fn(&FakeClock) -> EngineStores, stories: u64, seeds: impl Iterator<Item = u64>) {
    let schedule = |seed| {
        let clock = FakeClock::automatic();
        run(check(engine(&clock), clock, stories, seed, async || ()))
    };
    assert!(
        seeds.map(schedule).sum::<u64>() > 0,
        "no job has left a story outdated"
    );
}

#[test]
fn a_consumer_ends_with_the_newest_snapshots() {
    explore(prompt_engine, 3, 0..by_length(300, 10_000, 300_000));
}

#[test]
fn the_same_where_the_archive_lags() {
    // This replay of the latest is cancelled after a step that was not saved.
    let seeds = [717].into_iter().chain(0..by_length(300, 10_000, 300_000));
    explore(lagging_engine, 3, seeds);
}

#[test]
fn the_same_with_more_stories_than_a_job_can_list() {
    explore(prompt_engine, 500, 0..by_length(4, 60, 2000));
}

#[test]
fn the_same_with_that_many_stories_where_the_archive_lags() {
    // This redrive fills its list of stories while the archive is behind, which no preview can foresee.
    let seeds = [18].into_iter().chain(0..by_length(4, 60, 2000));
    explore(lagging_engine, 500, seeds);
}
