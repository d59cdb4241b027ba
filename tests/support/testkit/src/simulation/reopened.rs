//! The same schedules over engines that cannot be copied: each from the beginning, on an engine of its own, which is
//! closed and opened again before all is retried.

use std::ops::Range;
use std::time::Duration;

use super::fixture::Fixture;
use super::interleave::{Limits, play};
use super::invariants::Breach;
use super::message::Message;
use super::sequence::{attempt, pauses};
use super::{Choices, Explored};
use crate::clock::FakeClock;
use crate::executor::run;
use crate::faulty::Call;
use crate::memory::Claims;
use crate::suite::{Ability, Engine, Factory};

/// What has happened before a schedule begins.
#[derive(Debug, Clone, Default)]
pub struct Prologue {
    /// Attempts, each stopped after its first such call, or run to its end.
    pub attempts: Vec<(Message, Option<Call>)>,
    /// How long ago.
    pub age: Duration,
}

impl Prologue {
    /// An engine in memory on which that has happened.
    #[must_use]
    pub fn in_memory(&self, claims: Claims) -> Fixture {
        let mut fixture = Fixture::in_memory(claims).after(&self.attempts);
        fixture.advance(self.age);
        fixture
    }
}

/// Some schedules of these attempts that run into each other, one a seed.
#[must_use]
pub fn wander_over(
    factory: &dyn Factory,
    prologue: &Prologue,
    cast: &[(Message, i64)],
    limits: Limits,
    seeds: Range<u64>,
) -> Explored {
    let mut explored = Explored::default();
    for seed in seeds {
        if explored.is_hopeless() {
            break;
        }
        let mut choices = Choices::drawn(seed);
        on_fresh(factory, prologue, &mut explored, |fixture, _| {
            play(fixture, cast, limits, &mut choices)
        });
    }
    explored
}

/// Every sequence of `attempts` attempts to publish these messages, of which the first meets one fault at most.
#[must_use]
pub fn sequence_over(
    factory: &dyn Factory,
    prologue: &Prologue,
    messages: &[Message],
    attempts: usize,
) -> Explored {
    let mut explored = Explored::default();
    let mut choices = Choices::all();
    loop {
        on_fresh(factory, prologue, &mut explored, |fixture, engine| {
            for number in 0..attempts {
                if number > 0 {
                    let pauses = pauses(fixture);
                    fixture.advance(pauses[choices.pick(pauses.len())]);
                    // Otherwise a sweeper could delete a record between an attempt and its dry run.
                    run(engine.expire());
                }
                let message = &messages[choices.pick(messages.len())];
                attempt(fixture, message, usize::from(number == 0), &mut choices)?;
                fixture.check()?;
            }
            Ok(())
        });
        if explored.is_hopeless() || !choices.next_way() {
            return explored;
        }
    }
}

fn on_fresh(
    factory: &dyn Factory,
    prologue: &Prologue,
    explored: &mut Explored,
    schedule: impl FnOnce(&mut Fixture, &dyn Engine) -> Result<(), Breach>,
) {
    let lacks = |ability| factory.lacks().contains(&ability);
    let claims = if lacks(Ability::Claims) {
        Claims::Trusted
    } else {
        Claims::Checked
    };
    let clock = FakeClock::new();
    let mut engine = run(factory.engine(clock.clone()));
    let mut fixture = run(Fixture::over(engine.stores(), clock, claims)).after(&prologue.attempts);
    if factory.in_one_transaction() {
        fixture = fixture.in_one_transaction();
    }
    fixture.advance(prologue.age);
    explored.schedules += 1;
    let result = schedule(&mut fixture, &*engine)
        .and_then(|()| fixture.check())
        .and_then(|()| {
            if !lacks(Ability::Reopen) {
                fixture.restock(None);
                run(engine.reopen());
                fixture.restock(Some(engine.stores()));
                fixture.trace.push("closed and opened again".to_owned());
            }
            fixture.heal()
        });
    explored.attempts += fixture.attempts;
    if let Err(breach) = result {
        explored.broke(fixture.broken(breach));
    }
}
