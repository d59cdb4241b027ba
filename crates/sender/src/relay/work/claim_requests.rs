//! Decides how much the next step may claim for each target.

use std::time::Duration;

use super::restore_watch::RestoreWatch;
use super::state::LoopState;
use crate::outbox::step::ClaimRequest;
use crate::relay::Relay;
use crate::relay::attempt::FinishedAttempt;

impl Relay {
    /// Returns a request for each target that is not paused, and has room. The same step settles `finished`.
    pub(super) fn claim_requests(
        &self,
        state: &LoopState,
        finished: &[FinishedAttempt],
        now: Duration,
    ) -> Vec<ClaimRequest<'_>> {
        let bytes_per_target = self.bytes / u64::try_from(self.transports.len().max(1)).unwrap_or(1);
        self.transports
            .iter()
            .filter_map(|(target, transport)| {
                let traffic = state.traffic.get(target)?;
                let awaits_resend = state
                    .restores
                    .get(target)
                    .is_some_and(RestoreWatch::holds_messages);
                if awaits_resend || traffic.state().pause.paused_until(now).is_some() {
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
                Some(ClaimRequest {
                    target,
                    max_messages: concurrency.saturating_sub(in_flight),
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
