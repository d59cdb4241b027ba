//! The loop's state between its steps, and how a finished request changes it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::restore_watch::{FinishedRestoreCheck, RestoreWatch};
use crate::outbox::{OwnedConnection, State};
use crate::ports::fraction;
use crate::relay::Relay;
use crate::relay::attempt::{FinishedAttempt, TargetSignal};
use crate::relay::probe::FinishedProbe;
use crate::relay::scope::Scope;
use crate::relay::target::{TargetFailure, TargetFailureKind};
use crate::relay::traffic::Traffic;

/// What the loop keeps between its steps.
#[derive(Default)]
pub(super) struct LoopState {
    /// The connection of the last step, unless that has failed.
    pub(super) connection: Option<OwnedConnection>,
    /// Each target's messages in flight, its limit for them, and its pauses.
    pub(super) traffic: BTreeMap<String, Traffic>,
    /// The attempts that have ended, and that the next step settles.
    pub(super) finished: Vec<FinishedAttempt>,
    /// The probes that have ended since the last step began.
    pub(super) finished_probes: Vec<FinishedProbe>,
    /// The restore checks of each target that is a bus.
    pub(super) restores: BTreeMap<String, RestoreWatch>,
    /// The checks that have ended since the last step began.
    pub(super) restore_checks: Vec<FinishedRestoreCheck>,
    /// The ids of the messages that this relay has claimed and not settled.
    pub(super) claimed: BTreeSet<i64>,
    /// How many running requests may take minutes: probes, restore checks, and attempts to targets with their own
    /// schedule. The results of quick attempts do not wait for these.
    pub(super) slow_requests: usize,
    /// How long the last step took.
    pub(super) last_step: Duration,
    /// How many steps in a row have failed.
    pub(super) failed_steps: u32,
    /// When the first of those steps failed.
    pub(super) failing_since: Option<Duration>,
    /// Whether the next step goes row by row, because the database has refused a row.
    pub(super) is_row_by_row: bool,
    /// The ids of the unwritable rows that the observer knows of.
    pub(super) reported_unwritable: BTreeSet<i64>,
}

/// A request to a partner that has ended.
pub(super) enum FinishedRequest {
    /// The results for the claims of one run.
    Attempts(Vec<FinishedAttempt>),
    Probe(FinishedProbe),
    RestoreCheck(FinishedRestoreCheck),
}

impl LoopState {
    /// Keeps a finished request for the next step.
    pub(super) fn note_finished(&mut self, relay: &Relay, scope: &mut Scope, request: FinishedRequest) {
        match request {
            FinishedRequest::Attempts(attempts) => {
                if let Some(traffic) = attempts.first().and_then(|it| self.traffic.get_mut(&it.target)) {
                    traffic.sending -= 1;
                    traffic.runs -= usize::from(attempts.len() > 1);
                }
                for attempt in attempts {
                    self.note_attempt(relay, scope, attempt);
                }
            }
            FinishedRequest::Probe(probe) => {
                self.slow_requests = self.slow_requests.saturating_sub(1);
                self.finished_probes.push(probe);
            }
            FinishedRequest::RestoreCheck(check) => {
                self.slow_requests = self.slow_requests.saturating_sub(1);
                self.restore_checks.push(check);
            }
        }
    }

    /// An attempt's answer changes its target's pause and limit at once.
    fn note_attempt(&mut self, relay: &Relay, scope: &mut Scope, mut attempt: FinishedAttempt) {
        if let Some(watch) = self.restores.get_mut(&attempt.target) {
            watch.note_attempt(
                &attempt,
                relay.clock.elapsed().saturating_add(relay.restore_check),
            );
        }
        self.slow_requests = self
            .slow_requests
            .saturating_sub(usize::from(attempt.schedule.is_some()));
        if let Some(traffic) = self.traffic.get_mut(&attempt.target) {
            let id = attempt.result.update.id;
            if let Some(answered) = &attempt.answered {
                let changes = traffic.state().answered(
                    &attempt.key,
                    answered,
                    relay.clock.elapsed(),
                    relay.wall_time(),
                );
                changes.for_each(|change| relay.observer.target_changed(&attempt.target, &change));
            }
            match attempt.signal {
                Some(TargetSignal::Working) => {
                    traffic.delivered();
                    traffic.pace.note_taken(relay.clock.elapsed());
                }
                Some(TargetSignal::Failing(failure)) => {
                    let failure = failure_for_scope(failure, scope, id);
                    let now = relay.clock.elapsed();
                    // People and programs need the whole answer that has parked a message or left it in doubt.
                    let is_doubt = matches!(
                        failure.kind,
                        TargetFailureKind::Doubt | TargetFailureKind::GatewayDoubt
                    );
                    if !is_doubt
                        && attempt.result.update.state == State::Pending
                        && let Some(answer) = &mut attempt.result.evidence
                    {
                        traffic.pages.omit_repeated(answer, &attempt.key, now);
                    }
                    match (traffic.failed(id, &failure, now, fraction(&*relay.random)), scope) {
                        (Some(pause), _) => relay.observer.paused(&attempt.target, pause),
                        // Only this message pauses. A program that sends and ends leaves it due for its next run.
                        (None, Scope::Everything) if attempt.is_kept => {
                            attempt.result.delay = failure.requested.unwrap_or_default()
                        }
                        (None, Scope::Selection(selection)) if attempt.is_kept => selection.give_up(id),
                        (None, _) => {}
                    }
                }
                None => {}
            }
        }
        self.finished.push(attempt);
    }

    /// Whether a target neither pauses nor awaits the resend after a restore.
    pub(super) fn takes_messages(&self, target: &str, now: Duration) -> bool {
        let is_paused = |it: &Traffic| it.state().pause.paused_until(now).is_some();
        !self
            .restores
            .get(target)
            .is_some_and(RestoreWatch::holds_messages)
            && !self.traffic.get(target).is_none_or(is_paused)
    }

    /// Whether the target of each finished attempt has more claims that wait than there are results to settle.
    pub(super) fn has_work_left(&self) -> bool {
        let has_enough = |it: &Traffic| it.waiting > self.finished.len();
        (self.finished.iter()).all(|attempt| self.traffic.get(&attempt.target).is_some_and(has_enough))
    }

    /// The time until the relay may send to a paused target again, or probe one.
    pub(super) fn pause_ends_in(&self, now: Duration) -> Option<Duration> {
        let changes = self
            .traffic
            .values()
            .map(|traffic| traffic.state().pause.next_change_in(now));
        changes.flatten().min()
    }
}

/// Adapts the failure of the message `id` for a run with a selection, which must end even if its target stays down.
fn failure_for_scope(failure: TargetFailure, scope: &Scope, id: i64) -> TargetFailure {
    let kind = match (scope, failure.kind) {
        // The target does not pause, so each message uses up its rounds and is parked.
        (Scope::Selection(_), TargetFailureKind::Outage { .. } | TargetFailureKind::GatewayFailed) => {
            TargetFailureKind::MessageFailed
        }
        (Scope::Selection(_), TargetFailureKind::GatewayThrottled) => TargetFailureKind::Throttled,
        // Selected messages wait behind this one, so without a pause of the target it would be claimed again at once.
        (Scope::Selection(_), TargetFailureKind::AmbiguouslyRefused | TargetFailureKind::Doubt)
            if !scope.includes(id) && failure.requested.is_some() =>
        {
            TargetFailureKind::Refused
        }
        (_, kind) => kind,
    };
    TargetFailure { kind, ..failure }
}
