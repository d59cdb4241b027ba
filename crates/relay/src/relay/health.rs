//! Whether a relay can do its work: the database answers, the spool takes files, every partner is usable, and none refuses the sender itself.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use serde::Serialize;
use storybus_sender::ports::{Clock, SystemClock};
use storybus_sender::relay::Targets;

use super::BUS;
use super::saves::SaveReport;
use super::table::TableReport;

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
    pub(super) targets: Targets,
    pub(super) table: TableReport,
    pub(super) saves: SaveReport,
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

/// Why a relay is not well.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(super) struct Reason {
    /// `outbox`, `row_security`, `saves`, `spool`, `table`, `table_row_locked`, `sender_refused`, `partner_unusable`, `starting` or `stuck`.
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
    pub(super) fn new(clock: SystemClock) -> Self {
        Self {
            clock,
            targets: Targets::default(),
            table: TableReport::default(),
            saves: SaveReport::default(),
            state: Mutex::new(State {
                well_at: clock.elapsed(),
                started: false,
                trouble: None,
                spools: BTreeMap::new(),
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

    /// Why it is not well; empty when it is.
    pub(super) fn reasons(&self) -> Vec<Reason> {
        self.reasons_at(self.clock.elapsed())
    }

    fn reasons_at(&self, now: Duration) -> Vec<Reason> {
        let state = self.state();
        let seconds = |since: Duration| now.saturating_sub(since).as_secs();
        let mut reasons = Vec::from_iter(self.table.fault(now).map(|(reason, detail, since)| Reason {
            reason,
            target: None,
            detail,
            seconds: seconds(since),
        }));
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
        // An outbox that fails is the cause of both.
        let saves = self.saves.fault(now).filter(|_| state.trouble.is_none());
        reasons.extend(saves.map(|(detail, since)| Reason {
            reason: "saves",
            target: None,
            detail,
            seconds: seconds(since),
        }));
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
        reasons.extend(
            self.targets
                .conditions()
                .into_iter()
                .filter_map(|(target, condition)| {
                    let refusal = condition.refusal?;
                    Some(Reason {
                        reason: "sender_refused",
                        target: Some(target),
                        detail: refusal.detail,
                        seconds: seconds(refusal.since),
                    })
                }),
        );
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_relay_is_well_once_it_has_looked() {
        let health = Health::new(SystemClock);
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
        let health = Health::new(SystemClock);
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
        let health = Health::new(SystemClock);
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
    fn an_unusable_partner_makes_it_unwell_until_a_reload_mends_it() {
        let health = Health::new(SystemClock);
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
}
