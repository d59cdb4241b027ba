//! The last snapshots and erasures, with publishes and faults between the calls of their jobs.

use storybus_testkit::executor::run;
use storybus_testkit::simulation::by_length;
use storybus_testkit::simulation::present::{Storage, erase, erase_before_a_late_snapshot, replay_latest};

fn seeds() -> std::ops::Range<u64> {
    0..by_length(100, 3_000, 1_000_000)
}

/// How many snapshots arrived behind a newer one, in all schedules.
fn overtaken(storage: Storage) -> usize {
    let all: Vec<_> = seeds().map(|seed| run(replay_latest(storage, seed))).collect();
    assert!(
        all.iter().map(|counts| counts.published).sum::<usize>() > all.len() / 2,
        "too few publishes during the jobs"
    );
    all.iter().map(|counts| counts.overtaken).sum()
}

#[test]
fn on_one_database_no_snapshot_arrives_behind_a_newer_one() {
    assert_eq!(overtaken(Storage::AtOnce), 0);
}

#[test]
fn where_snapshots_lag_the_job_repairs_what_it_delivered_too_late() {
    assert!(overtaken(Storage::Lagging) > 0, "no schedule met the race");
}

#[test]
fn an_erased_story_stays_erased_whatever_fails_and_is_sent_again() {
    for seed in seeds().take_while(|seed| *seed < seeds().end / 5) {
        run(erase(Storage::AtOnce, seed));
        run(erase(Storage::Lagging, seed));
    }
}

#[test]
fn a_kill_that_a_late_snapshot_has_replaced_is_published_again() {
    let seeds = 0..seeds().end / 5;
    let after_the_kill = seeds.filter(|seed| run(erase_before_a_late_snapshot(*seed)));
    assert!(after_the_kill.count() > 0, "no snapshot followed the kill");
}
