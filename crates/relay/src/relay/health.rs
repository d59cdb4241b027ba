//! Whether a relay can do its work: the database answers, the spool takes files, every partner is usable, and none refuses the sender itself.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use serde::Serialize;
use storybus_sender::answer::{About, Answer, Outcome, Retry};
use storybus_sender::ports::{Clock, SystemClock};

use super::BUS;
use super::availability::Availability;

/// A relay takes a step every half second, and one step ends within a minute: after this it is stuck.
const STUCK: Duration = Duration::from_secs(90);
/// A share or a lock may be away for a moment, and the spool loses nothing meanwhile.
const SPOOL_FAILING: Duration = Duration::from_mins(1);
/// A file call on a share whose server is away may neither fail nor return.
const SPOOL_HANGING: Duration = Duration::from_secs(90);

/// The health of a relay.
#[derive(Debug)]
pub(super) struct Health {
    clock: SystemClock,
    pub(super) availability: Availability,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    /// When the last step went well, or the relay started.
    well_at: Duration,
    /// Whether any has.
    started: bool,
    trouble: Option<(String, Duration)>,
    /// By their targets.
    spools: BTreeMap<String, SpoolHealth>,
    /// Which targets refuse the sender.
    refused: BTreeMap<String, Refusal>,
    /// Which targets have taken a message.
    accepted: BTreeSet<String>,
    /// The partners whose settings cannot be used, and when they were read.
    unusable: (Vec<String>, Duration),
    /// Why the database may hide messages, and since when.
    hidden_rows: Option<(String, Duration)>,
}

impl State {
    fn spool(&mut self, target: &str) -> &mut SpoolHealth {
        self.spools.entry(target.to_owned()).or_default()
    }
}

#[derive(Debug, Default)]
struct SpoolHealth {
    /// When its thread last got on with its work.
    alive_at: Option<Duration>,
    /// Why it takes no files, and since when.
    trouble: Option<(String, Duration)>,
}

impl SpoolHealth {
    /// A fault that has lasted long enough, and its beginning.
    fn fault(&self, now: Duration) -> Option<(&str, Duration)> {
        match (self.alive_at, &self.trouble) {
            (Some(at), _) if now.saturating_sub(at) >= SPOOL_HANGING => Some((
                "the spool's directory does not answer; check its disk or share",
                at,
            )),
            (_, Some((detail, since))) if now.saturating_sub(*since) >= SPOOL_FAILING => {
                Some((detail, *since))
            }
            _ => None,
        }
    }
}

#[derive(Debug)]
struct Refusal {
    why: String,
    since: Duration,
    last_at: Duration,
    /// Whether each answer since then may have meant only its message.
    is_ambiguous: bool,
}

/// Why a relay is not well.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(super) struct Reason {
    /// `outbox`, `row_security`, `spool`, `sender_refused`, `partner_unusable`, `starting` or `stuck`.
    pub(super) reason: &'static str,
    /// The partner that it is about.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) target: Option<String>,
    /// For people.
    pub(super) detail: String,
    /// For how long.
    pub(super) seconds: u64,
}

impl Health {
    pub(super) fn new(clock: SystemClock, availability: Availability) -> Self {
        Self {
            clock,
            availability,
            state: Mutex::new(State {
                well_at: clock.elapsed(),
                started: false,
                trouble: None,
                spools: BTreeMap::new(),
                refused: BTreeMap::new(),
                accepted: BTreeSet::new(),
                unusable: Default::default(),
                hidden_rows: None,
            }),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes the partners whose settings cannot be used now.
    pub(super) fn set_unusable(&self, partners: &[String]) {
        self.state().unusable = (partners.to_vec(), self.clock.elapsed());
    }

    /// Notes why the database may hide messages, if it does. Returns whether it hid none before.
    pub(super) fn set_hidden_rows(&self, fault: Option<&str>) -> bool {
        let hidden = &mut self.state().hidden_rows;
        let since = hidden.take().map(|(_, since)| since);
        *hidden = fault.map(|fault| (fault.to_owned(), since.unwrap_or(self.clock.elapsed())));
        since.is_none()
    }

    /// Forgets all targets but these.
    pub(super) fn serve(&self, targets: &[String]) {
        self.state().refused.retain(|target, _| targets.contains(target));
        self.availability.serve(targets);
    }

    /// A step went well. Whether one before it had not.
    pub(super) fn stepped(&self) -> bool {
        let now = self.clock.elapsed();
        let mut state = self.state();
        state.well_at = now;
        state.started = true;
        state.trouble.take().is_some()
    }

    /// A step failed. Whether it is the first in a row.
    pub(super) fn troubled(&self, error: &str) -> bool {
        let now = self.clock.elapsed();
        let mut state = self.state();
        let since = state.trouble.as_ref().map(|(_, since)| *since);
        state.trouble = Some((error.to_owned(), since.unwrap_or(now)));
        since.is_none()
    }

    /// The spool of this target does not hang in a file call.
    pub(super) fn spool_is_alive(&self, target: &str) {
        let now = self.clock.elapsed();
        self.state().spool(target).alive_at = Some(now);
    }

    /// The spool has taken the files that were there, if any.
    pub(super) fn spool_worked(&self, target: &str) {
        self.state().spool(target).trouble = None;
    }

    /// The spool has failed to take files, in a try that began at this time.
    pub(super) fn spool_failed(&self, target: &str, error: &str, began: Duration) {
        let mut state = self.state();
        let trouble = &mut state.spool(target).trouble;
        let since = trouble.as_ref().map_or(began, |(_, since)| *since);
        *trouble = Some((error.to_owned(), since));
    }

    pub(super) fn has_accepted(&self, target: &str) -> bool {
        self.state().accepted.contains(target)
    }

    /// A partner answered. Returns its new status, if that has changed. `delay` is the time until the next attempt.
    pub(super) fn answered(
        &self,
        target: &str,
        answer: &Answer,
        delay: Option<Duration>,
    ) -> Option<SenderStatus> {
        let welcome = match (answer.about, answer.outcome) {
            (_, Outcome::Accepted | Outcome::Duplicate) | (About::Message, Outcome::Refused) => true,
            // After refused credentials, new ones are made and tried at once.
            (About::Sender, _) if answer.retry == Retry::NewToken && delay == Some(Duration::ZERO) => {
                return None;
            }
            (About::Sender, _) if answer.retry != Retry::Backoff => false,
            _ => return None,
        };
        let now = self.clock.elapsed();
        let mut state = self.state();
        if welcome {
            if !state.accepted.contains(target) {
                state.accepted.insert(target.to_owned());
            }
            return state.refused.remove(target).map(|_| SenderStatus::Accepted);
        }
        let earlier = state.refused.get(target);
        let why = [answer.rule.clone(), answer.detail.clone()];
        let why: Vec<String> = why.into_iter().flatten().collect();
        let refusal = Refusal {
            why: why.join(": "),
            since: earlier.map_or(now, |it| it.since),
            last_at: now,
            is_ambiguous: answer.is_ambiguous() && earlier.is_none_or(|it| it.is_ambiguous),
        };
        let earlier = state.refused.insert(target.to_owned(), refusal);
        earlier.is_none().then_some(SenderStatus::Refused)
    }

    /// The targets with a failure that a single message may have caused.
    pub(super) fn suspected_targets(&self) -> BTreeSet<String> {
        let mut targets = BTreeSet::from_iter(self.availability.failing());
        let state = self.state();
        let ambiguous = state.refused.iter().filter(|(_, refusal)| refusal.is_ambiguous);
        targets.extend(ambiguous.map(|(target, _)| target.clone()));
        targets
    }

    /// Forgets such failures from before a time at which the target had no unfinished message.
    /// Returns whether that has ended a refusal.
    pub(super) fn target_was_idle(&self, target: &str, at: Duration) -> bool {
        self.availability.forget(target, at);
        let refused = &mut self.state().refused;
        let is_over = refused
            .get(target)
            .is_some_and(|it| it.is_ambiguous && it.last_at < at);
        is_over && refused.remove(target).is_some()
    }

    /// Why it is not well; empty when it is.
    pub(super) fn reasons(&self) -> Vec<Reason> {
        self.reasons_at(self.clock.elapsed())
    }

    fn reasons_at(&self, now: Duration) -> Vec<Reason> {
        let state = self.state();
        let seconds = |since: Duration| now.saturating_sub(since).as_secs();
        let mut reasons = Vec::new();
        if let Some((detail, since)) = &state.trouble {
            reasons.push(Reason {
                reason: "outbox",
                target: None,
                detail: detail.clone(),
                seconds: seconds(*since),
            });
        } else if !state.started || now.saturating_sub(state.well_at) > STUCK {
            let (reason, detail) = if state.started {
                ("stuck", "the relay has not looked into the outbox for too long")
            } else {
                ("starting", "the relay has not looked into the outbox yet")
            };
            reasons.push(Reason {
                reason,
                target: None,
                detail: detail.to_owned(),
                seconds: seconds(state.well_at),
            });
        }
        reasons.extend(state.hidden_rows.iter().map(|(detail, since)| Reason {
            reason: "row_security",
            target: None,
            detail: detail.clone(),
            seconds: seconds(*since),
        }));
        reasons.extend(state.spools.iter().filter_map(|(target, spool)| {
            let (detail, since) = spool.fault(now)?;
            Some(Reason {
                reason: "spool",
                target: (target != BUS).then(|| target.clone()),
                detail: detail.to_owned(),
                seconds: seconds(since),
            })
        }));
        reasons.extend(state.refused.iter().map(|(target, refusal)| Reason {
            reason: "sender_refused",
            target: Some(target.clone()),
            detail: refusal.why.clone(),
            seconds: seconds(refusal.since),
        }));
        let (unusable, since) = &state.unusable;
        reasons.extend(unusable.iter().map(|target| Reason {
            reason: "partner_unusable",
            target: Some(target.clone()),
            detail:
                "its messages wait: correct what `storybus partners check` names, and send SIGHUP".to_owned(),
            seconds: seconds(*since),
        }));
        reasons
    }
}

/// Whether a partner accepts the sender.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SenderStatus {
    /// It takes messages again.
    Accepted,
    /// It refuses the sender itself, and so every message.
    Refused,
}

#[cfg(test)]
mod tests {
    use super::*;
    use storybus_sender::answer::Left;

    fn answer(outcome: Outcome, about: About, retry: Retry) -> Answer {
        Answer {
            outcome,
            status: Some(401),
            rule: Some("producer.unauthenticated".to_owned()),
            detail: Some("log in again".to_owned()),
            retry,
            retry_after: None,
            about,
            left: Left::Nothing,
        }
    }

    #[test]
    fn a_relay_is_well_once_it_has_looked() {
        let health = Health::new(SystemClock, Availability::new(&[]));
        assert_eq!(health.reasons()[0].reason, "starting");
        assert!(!health.stepped());
        assert!(health.reasons().is_empty());
        assert!(health.troubled("gone") && !health.troubled("still gone"));
        let reasons = health.reasons();
        assert_eq!(
            (reasons[0].reason, reasons[0].detail.as_str()),
            ("outbox", "still gone")
        );
        assert!(health.stepped() && health.reasons().is_empty());
    }

    #[test]
    fn a_spool_makes_it_unwell_after_a_minute_without_a_success() {
        let health = Health::new(SystemClock, Availability::new(&[]));
        health.stepped();
        let start = SystemClock.elapsed();
        let at = |seconds| start + Duration::from_secs(seconds);
        health.spool_failed(BUS, "one bad moment", at(0));
        health.spool_worked(BUS);
        health.spool_failed(BUS, "gone", at(10));
        health.spool_failed(BUS, "still gone", at(40));
        assert!(health.reasons_at(at(69)).is_empty());
        let reasons = health.reasons_at(at(70));
        assert_eq!(
            (reasons[0].reason, reasons[0].detail.as_str(), reasons[0].seconds),
            ("spool", "still gone", 60)
        );
        health.spool_worked(BUS);
        assert!(health.reasons_at(at(70)).is_empty());
    }

    #[test]
    fn a_spool_that_hangs_makes_it_unwell_and_is_named() {
        let health = Health::new(SystemClock, Availability::new(&[]));
        let before = SystemClock.elapsed();
        health.spool_is_alive("acme");
        let hanging = |at| {
            let reasons = health
                .reasons_at(at)
                .into_iter()
                .filter(|it| it.reason == "spool");
            reasons.map(|it| it.target).collect::<Vec<_>>()
        };
        assert_eq!(hanging(before + Duration::from_secs(89)), []);
        let late = SystemClock.elapsed() + SPOOL_HANGING;
        assert_eq!(hanging(late), [Some("acme".to_owned())]);
    }

    #[test]
    fn only_an_ambiguous_refusal_ends_with_the_last_message() {
        let clear = answer(Outcome::Refused, About::Sender, Retry::No);
        let ambiguous = Answer {
            status: Some(404),
            rule: Some("http.404".to_owned()),
            ..clear.clone()
        };
        for (answers, ends) in [
            ([&ambiguous, &ambiguous], true),
            ([&ambiguous, &clear], false),
            ([&clear, &ambiguous], false),
        ] {
            let health = Health::new(SystemClock, Availability::new(&[]));
            health.stepped();
            let before = SystemClock.elapsed();
            for answer in answers {
                health.answered("acme", answer, None);
            }
            assert!(!health.target_was_idle("acme", before), "the count is older");
            assert_eq!(health.suspected_targets().contains("acme"), ends);
            health.target_was_idle("acme", SystemClock.elapsed() + Duration::from_secs(1));
            assert_eq!(health.reasons().is_empty(), ends);
        }
    }

    #[test]
    fn an_unusable_partner_makes_it_unwell_until_a_reload_mends_it() {
        let health = Health::new(SystemClock, Availability::new(&[]));
        health.stepped();
        health.set_unusable(&["acme".to_owned()]);
        let reasons = health.reasons();
        assert_eq!(
            (reasons[0].reason, reasons[0].target.as_deref()),
            ("partner_unusable", Some("acme"))
        );
        health.set_unusable(&[]);
        assert!(health.reasons().is_empty());
    }

    #[test]
    fn a_partner_that_refuses_the_sender_makes_it_unwell_until_it_takes_something() {
        let health = Health::new(SystemClock, Availability::new(&[]));
        health.stepped();
        let refused = answer(Outcome::Refused, About::Sender, Retry::No);
        let again = answer(Outcome::Refused, About::Sender, Retry::NewToken);
        let at_once = Some(Duration::ZERO);
        assert_eq!(
            health.answered("bus", &again, at_once),
            None,
            "a new token may be taken"
        );
        assert_eq!(health.answered("bus", &again, None), Some(SenderStatus::Refused));
        assert_eq!(health.answered("bus", &refused, None), None, "that is known");
        let reasons = health.reasons();
        assert_eq!(reasons.len(), 1);
        assert_eq!(reasons[0].target.as_deref(), Some("bus"));
        assert_eq!(reasons[0].detail, "producer.unauthenticated: log in again");
        let down = answer(Outcome::NetworkError, About::Moment, Retry::Backoff);
        assert_eq!(health.answered("bus", &down, None), None);
        assert_eq!(health.reasons().len(), 1);
        let other = answer(Outcome::Accepted, About::Message, Retry::No);
        assert_eq!(health.answered("acme", &other, None), None);
        assert_eq!(health.answered("bus", &other, None), Some(SenderStatus::Accepted));
        assert!(health.reasons().is_empty());
    }
}
