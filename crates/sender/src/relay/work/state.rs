//! The loop's state between its steps, and how a finished request changes it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::restore_watch::{FinishedRestoreCheck, RestoreWatch};
use crate::outbox::{Own, State};
use crate::ports::fraction;
use crate::relay::Relay;
use crate::relay::attempt::{Made, Standing, millis};
use crate::relay::goal::Goal;
use crate::relay::probe::FinishedProbe;
use crate::relay::target::{TargetFailure, TargetFailureKind};
use crate::relay::traffic::Traffic;

/// What the loop holds.
#[derive(Default)]
pub(super) struct Work {
    pub(super) session: Option<Own>,
    pub(super) traffic: BTreeMap<String, Traffic>,
    /// What came back and is not settled.
    pub(super) back: Vec<Made>,
    /// The probes that have ended since the last step began.
    pub(super) probed: Vec<FinishedProbe>,
    /// For each target that is a bus.
    pub(super) restores: BTreeMap<String, RestoreWatch>,
    /// The checks that have ended since the last step began.
    pub(super) restore_checks: Vec<FinishedRestoreCheck>,
    /// The ids of what is claimed and not settled.
    pub(super) busy: BTreeSet<i64>,
    /// Probes, checks for restores, and attempts to targets with their own schedule, which may take minutes.
    pub(super) slow: usize,
    pub(super) failures: u32,
    pub(super) failing_since: Option<Duration>,
    /// Each row for itself, since a step failed for what was written.
    pub(super) singly: bool,
    /// The ids of what cannot be written, as far as it was told.
    pub(super) stuck: BTreeSet<i64>,
}

/// A request to a partner that has ended.
pub(super) enum FinishedRequest {
    Attempt(Box<Made>),
    Probe(FinishedProbe),
    RestoreCheck(FinishedRestoreCheck),
}

impl Work {
    pub(super) fn came_back(&mut self, relay: &Relay, goal: &mut Goal, request: FinishedRequest) {
        let mut made = match request {
            FinishedRequest::Attempt(made) => *made,
            FinishedRequest::Probe(probe) => {
                self.slow = self.slow.saturating_sub(1);
                self.probed.push(probe);
                return;
            }
            FinishedRequest::RestoreCheck(check) => {
                self.slow = self.slow.saturating_sub(1);
                self.restore_checks.push(check);
                return;
            }
        };
        if let Some(watch) = self.restores.get_mut(&made.target) {
            watch.note_attempt(&made, relay.clock.elapsed().saturating_add(relay.restore_check));
        }
        self.slow = self.slow.saturating_sub(usize::from(made.schedule.is_some()));
        if let Some(traffic) = self.traffic.get_mut(&made.target) {
            let id = made.settling.image.id;
            if let Some(attempt) = &made.answered {
                let changes =
                    traffic
                        .state()
                        .answered(&made.key, attempt, relay.clock.elapsed(), relay.wall_time());
                changes.for_each(|change| relay.observer.target_changed(&made.target, &change));
            }
            match made.sender {
                Some(Standing::Good) => traffic.delivered(),
                Some(Standing::Bad(failure)) => {
                    let failure = failure_for_goal(failure, goal, id);
                    let now = relay.clock.elapsed();
                    // People and programs need the whole answer that has parked a message or left it in doubt.
                    let is_doubt = matches!(
                        failure.kind,
                        TargetFailureKind::Doubt | TargetFailureKind::GatewayDoubt
                    );
                    if !is_doubt
                        && made.settling.image.state == State::Pending
                        && let Some(answer) = &mut made.settling.evidence
                    {
                        traffic.pages.omit_repeated(answer, &made.key, now);
                    }
                    match (traffic.failed(id, &failure, now, fraction(&*relay.random)), goal) {
                        (Some(pause), _) => relay.observer.paused(&made.target, pause),
                        // Only this message pauses. A program that sends and ends leaves it due for its next run.
                        (None, Goal::Everything) if made.kept => {
                            made.settling.pause = failure.requested.map_or(0, millis)
                        }
                        (None, Goal::These(these)) if made.kept => these.give_up(id),
                        (None, _) => {}
                    }
                }
                None => {}
            }
        }
        self.back.push(made);
    }

    /// How long until a target that pauses may be sent to again, or probed.
    pub(super) fn pause_ends_in(&self, now: Duration) -> Option<Duration> {
        let changes = self
            .traffic
            .values()
            .map(|traffic| traffic.state().pause.next_change_in(now));
        changes.flatten().min()
    }
}

/// What the failure of the message `id` means to a relay that may end with its given messages.
fn failure_for_goal(failure: TargetFailure, goal: &Goal, id: i64) -> TargetFailure {
    let kind = match (goal, failure.kind) {
        // The rounds of the messages end an outage.
        (Goal::These(_), TargetFailureKind::Outage { .. } | TargetFailureKind::GatewayFailed) => {
            TargetFailureKind::MessageFailed
        }
        (Goal::These(_), TargetFailureKind::GatewayThrottled) => TargetFailureKind::Throttled,
        // Given messages wait behind this one, so it would be claimed again at once.
        (Goal::These(_), TargetFailureKind::AmbiguouslyRefused | TargetFailureKind::Doubt)
            if !goal.wants(id) && failure.requested.is_some() =>
        {
            TargetFailureKind::Refused
        }
        (_, kind) => kind,
    };
    TargetFailure { kind, ..failure }
}
