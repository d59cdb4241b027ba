//! Replays and redrives in every small schedule, over the real core and the engine in memory.
//!
//! By default it takes seconds; `just explore` and `just explore-deep` go further.

use storybus_testkit::simulation::jobs::{Ask, Budget, Scenario, every, some};
use storybus_testkit::simulation::{Explored, by_length};
use storybus_testkit::suite::MemoryFactory;

/// Picks `deep` if `STORYBUS_EXPLORE` is `deep`, and `shallow` otherwise.
fn deep<T: Copy>(shallow: T, deep: T) -> T {
    by_length(shallow, shallow, deep)
}

fn replay(from: u64, to: u64, even: bool) -> Ask {
    Ask::Replay { from, to, even }
}

/// A redrive of everything; of chosen messages, some of which wait, some of which are none; a replay of everything, and of
/// some.
fn scenarios(messages: u64) -> Vec<Scenario> {
    let mut mixed = Scenario::of_dead(messages + 1, &[Ask::Chosen(vec![1, 2, messages + 1, 99])]);
    mixed.dead.retain(|n| *n != 2);
    mixed.waiting = vec![2];
    vec![
        Scenario::of_dead(messages, &[Ask::All]),
        mixed,
        Scenario::of_archived(messages, &[replay(1, messages + 1, false)]),
        Scenario::of_archived(messages + 1, &[replay(2, messages + 1, true)]),
    ]
}

/// Two jobs at once that want the same, or much of it.
fn pairs(messages: u64) -> Vec<Scenario> {
    let chosen = Ask::Chosen(vec![1, 3]);
    let mut both = Scenario::of_dead(messages, &[replay(1, messages + 1, false), Ask::All]);
    both.dead.retain(|n| n % 2 == 1);
    vec![
        Scenario::of_dead(messages, &[Ask::All, Ask::All]),
        Scenario::of_dead(messages, &[chosen.clone(), Ask::All]),
        Scenario::of_dead(messages, &[Ask::All, chosen]),
        both,
    ]
}

/// One in two by default: whoever goes deep takes all.
fn some_of(scenarios: &[Scenario]) -> Vec<Scenario> {
    scenarios.iter().step_by(deep(2, 1)).cloned().collect()
}

fn explored(name: &str, scenarios: &[Scenario], budget: Budget) -> Explored {
    let mut all = Explored::default();
    for scenario in scenarios {
        // A short run tries each fault or event alone, but only a sample of their combinations.
        let combines = budget.faults + budget.events + budget.switches > 1;
        all.add(if by_length(combines, false, false) {
            some(&MemoryFactory, scenario, budget, 0..50)
        } else {
            every(&MemoryFactory, scenario, budget)
        });
    }
    println!("{name}: {all}");
    all.assert_kept();
    all
}

const NOTHING: Budget = Budget {
    faults: 0,
    events: 0,
    switches: 0,
    deletes: false,
    restarts: false,
};

/// Whatever a call meets, and another.
#[test]
fn faults() {
    let one = Budget {
        faults: 1,
        restarts: true,
        ..NOTHING
    };
    let two = Budget { faults: 2, ..NOTHING };
    let mut all = explored("one fault", &scenarios(5), one);
    all.add(explored("two faults", &some_of(&scenarios(deep(2, 3))), two));
    assert!(all.schedules >= by_length(300, 5_000, 5_000), "{all}");
}

/// Whatever happens beside, wherever, and a call fails as well.
#[test]
fn faults_and_events() {
    let alone = Budget {
        events: deep(1, 2),
        deletes: true,
        ..NOTHING
    };
    let both = Budget {
        faults: 1,
        events: 1,
        ..NOTHING
    };
    let mut all = explored("events", &scenarios(5), alone);
    all.add(explored("faults and events", &scenarios(deep(2, 3)), both));
    assert!(all.schedules >= by_length(300, 10_000, 10_000), "{all}");
}

/// Two runners of one job, or of two, that sleep and wake at any call.
#[test]
fn switches() {
    let alone = Budget {
        switches: deep(2, 3),
        ..NOTHING
    };
    let events = Budget {
        switches: deep(1, 2),
        events: 1,
        ..NOTHING
    };
    let faults = Budget {
        switches: 1,
        faults: 1,
        ..NOTHING
    };
    let mut all = explored("switches", &scenarios(3), alone);
    all.add(explored("switches and events", &scenarios(3), events));
    all.add(explored(
        "switches and faults",
        &some_of(&scenarios(deep(2, 3))),
        faults,
    ));
    all.add(explored("two jobs", &some_of(&pairs(3)), alone));
    let one = Budget {
        switches: 1,
        ..events
    };
    all.add(explored("two jobs and events", &some_of(&pairs(2)), one));
    assert!(all.schedules >= by_length(300, 10_000, 10_000), "{all}");
}

/// More of everything, as seeds have it.
#[test]
fn much_at_random() {
    let budget = Budget {
        faults: 3,
        events: 4,
        switches: 6,
        restarts: true,
        ..NOTHING
    };
    let mut all = Explored::default();
    for scenario in scenarios(5).iter().chain(&pairs(5)) {
        all.add(some(
            &MemoryFactory,
            scenario,
            budget,
            0..by_length(20, 100, 100_000),
        ));
        let deletes = Budget {
            deletes: true,
            ..budget
        };
        all.add(some(
            &MemoryFactory,
            scenario,
            deletes,
            0..by_length(5, 25, 10_000),
        ));
    }
    println!("much at random: {all}");
    all.assert_kept();
}
