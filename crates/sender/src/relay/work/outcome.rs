//! Applies the outcome of a step to the loop's state and its selection, and tells the observer.

use super::state::LoopState;
use crate::outbox::step::{ClaimedRun, StepOutcome};
use crate::outbox::{OutboxError, State};
use crate::relay::Relay;
use crate::relay::attempt::FinishedAttempt;
use crate::relay::observer::Ended;
use crate::relay::scope::Scope;
use crate::relay::traffic::Traffic;

impl Relay {
    /// Returns the step's claims. `selected` and `finished` are what the step was given.
    pub(super) fn apply_outcome(
        &self,
        state: &mut LoopState,
        scope: &mut Scope,
        selected: Option<&[i64]>,
        finished: &[FinishedAttempt],
        mut outcome: StepOutcome,
    ) -> Vec<ClaimedRun> {
        for attempt in finished {
            let update = &attempt.result.update;
            state.claimed.remove(&update.id);
            if let Some(traffic) = state.traffic.get_mut(&attempt.target) {
                traffic.under_way = traffic.under_way.saturating_sub(1);
                traffic.bytes = traffic.bytes.saturating_sub(attempt.bytes);
            }
            if let Some(row) = outcome.unwritable.get_mut(&update.id) {
                row.name = Some((attempt.target.clone(), attempt.key.clone()));
            } else if !outcome.settled.contains(&update.id) {
                // A receipt often overtakes the answer to its request, and ends the claim.
                if !attempt.awaits_receipt() && !attempt.is_given_back {
                    self.observer.taken_over(&attempt.target, &attempt.key);
                }
            } else if update.state != State::Pending {
                self.observer.ended(&Ended {
                    id: update.id,
                    target: &attempt.target,
                    key: &attempt.key,
                    state: update.state,
                    attempts: u64::try_from(update.attempts).unwrap_or(0),
                    rule: update.last.rule.as_deref(),
                    detail: update.last.detail.as_deref(),
                });
            }
        }
        for parked in &outcome.parked {
            self.observer.ended(&Ended {
                id: parked.id,
                target: &parked.target,
                key: &parked.key,
                state: State::Parked,
                attempts: u64::try_from(parked.attempts).unwrap_or(0),
                rule: parked.last.rule.as_deref(),
                detail: parked.last.detail.as_deref(),
            });
        }
        self.report_unwritable(state, scope, &outcome);
        for claim in outcome.runs.iter().flat_map(ClaimedRun::claims) {
            state.claimed.insert(claim.id);
            if let Some(traffic) = state.traffic.get_mut(&claim.target) {
                traffic.under_way += 1;
                traffic.bytes += claim.body.len() as u64;
            }
        }
        let idle = state
            .traffic
            .values_mut()
            .filter(|traffic| traffic.under_way == 0);
        idle.for_each(Traffic::rests);
        if let (Scope::Selection(selection), Some(selected)) = (scope, selected) {
            for attempt in finished.iter().filter(|attempt| attempt.is_kept) {
                selection.give_up(attempt.result.update.id);
            }
            for update in finished.iter().map(|attempt| &attempt.result.update) {
                if update.state == State::Delivered && outcome.settled.contains(&update.id) {
                    selection.note_delivered(update.id);
                }
            }
            let now = self.clock.elapsed();
            let patience = self.policy.patience(&self.limits);
            let given_up = state
                .traffic
                .iter()
                .filter(|(_, traffic)| traffic.state().pause.is_given_up(now, patience))
                .map(|(target, _)| target.clone())
                .collect();
            let waits = (self.limits.max_delay, patience);
            selection.note_progress(selected, &outcome.progress, &state.claimed, &given_up, waits);
        }
        outcome.runs
    }

    /// Reports each unwritable row once. A later step tries it again, but a selection does not wait for that.
    fn report_unwritable(&self, state: &mut LoopState, scope: &mut Scope, outcome: &StepOutcome) {
        if outcome.unwritable.is_empty() {
            state.reported_unwritable.clear();
        }
        for (id, row) in &outcome.unwritable {
            if let Scope::Selection(selection) = scope {
                selection.give_up(*id);
            }
            let Some((target, key)) = row.name.clone() else {
                continue;
            };
            if state.reported_unwritable.insert(*id) {
                let trouble = row.trouble.clone();
                self.observer
                    .troubled(&OutboxError::Stuck { target, key, trouble });
            }
        }
    }
}
