//! How much a step claims for each target.

use std::time::Duration;

use super::restore_watch::RestoreWatch;
use super::state::Work;
use crate::outbox::step::Want;
use crate::relay::Relay;
use crate::relay::attempt::{Made, millis};

impl Relay {
    /// What is to be claimed of each target.
    pub(super) fn wants(&self, work: &Work, settling: &[Made], now: Duration, over: bool) -> Vec<Want<'_>> {
        let share = self.bytes / u64::try_from(self.transports.len().max(1)).unwrap_or(1);
        self.transports
            .iter()
            .filter(|_| !over)
            .filter_map(|(target, transport)| {
                let traffic = work.traffic.get(target)?;
                let awaits_resend = work
                    .restores
                    .get(target)
                    .is_some_and(RestoreWatch::holds_messages);
                if awaits_resend || traffic.state().pause.paused_until(now).is_some() {
                    return None;
                }
                let schedule = transport.schedule();
                let most = traffic
                    .window()
                    .min(schedule.map_or(usize::MAX, |own| own.concurrency))
                    .min(transport.max_concurrency().unwrap_or(usize::MAX));
                // What the same step settles leaves its slot to what it claims.
                let settled = settling.iter().filter(|made| made.target == **target);
                let (count, bytes) =
                    settled.fold((0, 0), |(count, bytes), made| (count + 1, bytes + made.bytes));
                let under_way = traffic.under_way.saturating_sub(count);
                Some(Want {
                    target,
                    slots: most.saturating_sub(under_way),
                    bytes: if under_way == 0 {
                        share.max(1)
                    } else {
                        share.saturating_sub(traffic.bytes.saturating_sub(bytes))
                    },
                    memory: millis(transport.memory().saturating_sub(self.timeout(&**transport))),
                    lease: millis(self.lease_of_a_claim(&**transport)),
                    far: millis(self.far(&**transport)),
                    deserted_after: i64::from(self.limits.max_attempts) * 2,
                    given_up_after: millis(
                        schedule
                            .and_then(|own| own.patience)
                            .unwrap_or(self.policy.span()),
                    ),
                    parked_turn: self.policy.parked_turn(),
                    prefers_newest: traffic.prefers_newest(),
                    has_recovery: transport.attempt_recovery().is_some(),
                })
            })
            .filter(|want| want.slots > 0 && want.bytes > 0)
            .collect()
    }
}
