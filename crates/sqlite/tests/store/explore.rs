//! The publish protocol and the steps of jobs over SQLite: a selection of the schedules that the test kit runs over its engine in memory. Each
//! on a database of its own, which is closed and opened again before all is retried.

use std::time::Duration;

use async_trait::async_trait;
use storybus_testkit::FakeClock;
use storybus_testkit::executor::run;
use storybus_testkit::faulty::Call;
use storybus_testkit::simulation::jobs::{self, Ask, Budget, Scenario};
use storybus_testkit::simulation::{
    Explored, Limits, Message, Prologue, by_length, last_phase, sequence_over, takedowns, wander_over,
};
use storybus_testkit::suite::{Engine, Factory};

use crate::conformance::SqliteFactory;

/// The same engine, used as a running bus uses it.
struct OneTransaction;

#[async_trait]
impl Factory for OneTransaction {
    async fn engine(&self, clock: FakeClock) -> Box<dyn Engine> {
        SqliteFactory.engine(clock).await
    }

    fn in_one_transaction(&self) -> bool {
        true
    }
}

fn prologue(attempts: &[(Message, Option<Call>)], age: u64) -> Prologue {
    Prologue {
        attempts: attempts.to_vec(),
        age: Duration::from_secs(age),
    }
}

/// Whatever one call of an attempt meets, and whoever comes next, at whatever time.
#[test]
#[ignore = "long: just test-long"]
fn one_attempt_after_the_other() {
    let snapshots = [Message::snapshot(2), Message::snapshot(3)];
    let published = prologue(&[(Message::snapshot(1), None)], 0);
    // Every message is retried at the end, so one attempt already meets a second.
    let attempts = by_length(1, 2, 2);
    let mut all = sequence_over(&SqliteFactory, &published, &snapshots, attempts);
    all.add(sequence_over(
        &SqliteFactory,
        &prologue(&[], 0),
        &[Message::event()],
        attempts,
    ));
    all.add(sequence_over(&OneTransaction, &published, &snapshots, attempts));
    all.add(sequence_over(
        &OneTransaction,
        &published,
        &[Message::event()],
        attempts,
    ));
    println!("sqlite, one after the other: {all}");
    all.assert_kept();
    assert!(all.schedules >= by_length(50, 500, 500), "{all}");
}

/// Attempts that run into each other, with faults and pauses, as seeds have it.
#[test]
fn many_attempts_at_random() {
    let first = (Message::snapshot(1), None);
    let limits = Limits {
        faults: 2,
        jumps: 1,
        naps: 2,
        holds: 1,
        kinds: &[],
    };
    let scenarios = [
        prologue(std::slice::from_ref(&first), 0),
        prologue(&[first.clone(), (Message::snapshot(2), Some(Call::Record))], 30),
        prologue(&[first, (Message::snapshot(2), Some(Call::Publish))], 301),
        prologue(&[(Message::snapshot(1), Some(Call::Record))], 30),
    ];
    let seeds = by_length(2, 15, 1000);
    let cast = [2, 3, 2, 1].map(|n| (Message::snapshot(n), 0));
    let mut all = Explored::default();
    for scenario in &scenarios {
        for factory in [&SqliteFactory as &dyn Factory, &OneTransaction] {
            all.add(wander_over(factory, scenario, &cast[..2], limits, 0..seeds));
            all.add(wander_over(factory, scenario, &cast, limits, 0..seeds));
        }
    }
    println!("sqlite, many at random: {all}");
    all.assert_kept();
    assert!(all.schedules >= by_length(32, 240, 240), "{all}");
}

/// Replays and redrives end with the newest snapshots, also of more stories than a job can list.
#[test]
fn jobs_leave_no_story_outdated() {
    for (stories, seeds) in [(3, by_length(40, 1000, 20_000)), (500, by_length(2, 20, 200))] {
        let schedule = |seed| {
            run(async {
                let clock = FakeClock::automatic();
                let engine = SqliteFactory.engine(clock.clone()).await;
                last_phase::check(engine.stores(), clock, stories, seed, async || ()).await
            })
        };
        assert!(
            (0..seeds).map(schedule).sum::<u64>() > 0,
            "no job has left a story outdated"
        );
    }
}

#[test]
fn a_takedown_arrives_or_is_reported() {
    for schedule in [takedowns::Schedule::Events, takedowns::Schedule::UnsavedStep] {
        let met = Vec::from_iter((0..by_length(30, 1000, 10_000)).map(|seed| {
            run(async {
                let clock = FakeClock::automatic();
                let engine = SqliteFactory.engine(clock.clone()).await;
                let settle = async || engine.settle().await;
                takedowns::check(engine.stores(), clock, true, (schedule, seed), settle).await
            })
        }));
        assert!(met.iter().any(|it| it.blanks > 0) && met.iter().any(|it| it.reports > 0));
    }
}

/// A redrive of all, one of chosen messages, a replay.
fn scenarios() -> [Scenario; 3] {
    let replay = Ask::Replay {
        from: 1,
        to: 4,
        even: false,
    };
    [
        Scenario::of_dead(3, &[Ask::All]),
        Scenario::of_dead(3, &[Ask::Chosen(vec![1, 3, 9])]),
        Scenario::of_archived(3, &[replay]),
    ]
}

/// What one call of a job's step meets, the end of the process too, or what happens beside, as seeds have it.
#[test]
#[ignore = "long: just test-long"]
fn jobs_that_fail_anywhere() {
    let faults = Budget {
        faults: 1,
        restarts: true,
        ..Budget::default()
    };
    let events = Budget {
        events: 1,
        deletes: true,
        ..Budget::default()
    };
    let mut all = Explored::default();
    for scenario in scenarios() {
        all.add(jobs::some(
            &SqliteFactory,
            &scenario,
            faults,
            0..by_length(6, 30, 30),
        ));
        all.add(jobs::some(
            &SqliteFactory,
            &scenario,
            events,
            0..by_length(2, 10, 10),
        ));
    }
    println!("sqlite, jobs: {all}");
    all.assert_kept();
    assert_eq!(all.schedules, by_length(24, 120, 120), "{all}");
}

/// Runners and jobs that run into each other, with faults, restarts and events, as seeds have it.
#[test]
#[ignore = "long: just test-long"]
fn many_runners_at_random() {
    let budget = Budget {
        faults: 2,
        events: 3,
        switches: 5,
        deletes: false,
        restarts: true,
    };
    let pair = Scenario::of_dead(4, &[Ask::All, Ask::Chosen(vec![1, 2])]);
    let mut all = Explored::default();
    for scenario in scenarios().iter().chain([&pair]) {
        all.add(jobs::some(
            &SqliteFactory,
            scenario,
            budget,
            0..by_length(4, 20, 20),
        ));
    }
    println!("sqlite, many runners: {all}");
    all.assert_kept();
    assert_eq!(all.schedules, by_length(16, 80, 80), "{all}");
}
