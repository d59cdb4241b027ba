//! Decides how much the next step may claim for each target.

use std::time::Duration;

use super::state::LoopState;
use crate::outbox::step::ClaimRequest;
use crate::relay::Relay;
use crate::relay::attempt::FinishedAttempt;

/// The most messages that a step claims ahead. It holds the relays' lock meanwhile.
const MAX_AHEAD_IN_A_STEP: usize = 2_000;
/// The most runs with followers that a bus has at a time. Each is a request, and a new AWS account has ten Lambda instances.
const MAX_RUNS: usize = 4;
/// A bus on AWS publishes a run's messages one after another, within the time limit of one request.
const MAX_FOLLOWERS: usize = 49;

impl Relay {
    /// Returns a request for each target that is not paused, and has room. The same step settles `finished`.
    pub(super) fn claim_requests(
        &self,
        state: &LoopState,
        finished: &[FinishedAttempt],
        now: Duration,
    ) -> Vec<ClaimRequest<'_>> {
        let bytes_per_target = self.bytes / u64::try_from(self.transports.len().max(1)).unwrap_or(1);
        // On SQLite, each step holds up the application's writes. So steps stay small, and leave it the bus's time.
        let holds_up_application = self.outbox.file().is_some() && !self.is_application_elsewhere;
        let max_runs = if holds_up_application { 1 } else { MAX_RUNS };
        self.transports
            .iter()
            .filter_map(|(target, transport)| {
                let traffic = state.traffic.get(target)?;
                if !state.takes_messages(target, now) {
                    return None;
                }
                let schedule = transport.schedule();
                let concurrency = traffic
                    .window()
                    .min(schedule.map_or(usize::MAX, |own| own.concurrency))
                    .min(transport.max_concurrency().unwrap_or(usize::MAX));
                // The attempts that the step settles leave their room to its claims.
                let settled = finished.iter().filter(|attempt| attempt.target == **target);
                let (count, bytes) = settled.fold((0, 0), |(count, bytes), it| (count + 1, bytes + it.bytes));
                let in_flight = traffic.under_way.saturating_sub(count);
                let taken = traffic.sending + traffic.waiting;
                let free_slots = concurrency.saturating_sub(taken);
                // A claim is a doubt after a crash. Only a bus is sure to recognise the retry, and to keep a run in order.
                let (ahead, max_followers) = match transport.bus() {
                    Some(_) if holds_up_application => (0, traffic.share_of(MAX_FOLLOWERS)),
                    Some(_) => (
                        traffic.claims_ahead(now, state.last_step),
                        traffic.share_of(MAX_FOLLOWERS),
                    ),
                    None => (0, 0),
                };
                Some(ClaimRequest {
                    target,
                    max_messages: (concurrency + ahead)
                        .saturating_sub(taken)
                        .min(free_slots + MAX_AHEAD_IN_A_STEP),
                    free_slots,
                    is_busy: count > 0,
                    max_runs: if max_followers > 0 {
                        max_runs.saturating_sub(traffic.runs)
                    } else {
                        0
                    },
                    max_followers,
                    max_bytes: if in_flight == 0 {
                        bytes_per_target.max(1)
                    } else {
                        bytes_per_target.saturating_sub(traffic.bytes.saturating_sub(bytes))
                    },
                    memory: transport.memory().saturating_sub(self.timeout(&**transport)),
                    lease: self.lease_of_a_claim(&**transport),
                    horizon: self.horizon(&**transport),
                    max_abandoned_attempts: i64::from(self.limits.max_attempts) * 2,
                    patience: schedule
                        .and_then(|own| own.patience)
                        .unwrap_or(self.policy.span()),
                    parked_position: self.policy.parked_position(),
                    prefers_newest: traffic.prefers_newest(),
                    has_recovery: transport.attempt_recovery().is_some(),
                })
            })
            .filter(|request| request.max_messages > 0 && request.max_bytes > 0)
            .collect()
    }
}
