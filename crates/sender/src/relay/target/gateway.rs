//! Tells an outage behind a gateway from a few bad messages, for a partner that deduplicates. Pure.
//!
//! Both give the same answers, so a probe decides. But some healthy partners fail every probe. So a
//! message is tried now and then, and more rarely the longer the outage lasts: each may be parked in the end.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::outbox::{GATEWAY_FAILURES_TO_PROBE, MESSAGES_OF_CERTAIN_OUTAGE};

/// The time between two messages is the outage's duration divided by this, within these limits.
const TRIALS_IN_DURATION: u32 = 16;
const SHORTEST_TRIAL_INTERVAL: Duration = Duration::from_secs(2);
const LONGEST_TRIAL_INTERVAL: Duration = Duration::from_mins(1);
/// A trial each minute would put a whole backlog in doubt over a weekend.
const LONGEST_TRIAL_INTERVAL_IF_CERTAIN: Duration = Duration::from_mins(15);

/// The failures at a gateway since the partner itself last answered.
#[derive(Debug)]
pub(in crate::relay) enum GatewayFailures {
    /// Of these messages.
    Few(BTreeSet<i64>),
    Outage {
        noticed_at: Duration,
        /// How long it had lasted when this relay noticed it.
        earlier: Duration,
        /// The first of the messages that have failed.
        messages: BTreeSet<i64>,
    },
}

impl Default for GatewayFailures {
    fn default() -> Self {
        Self::Few(BTreeSet::new())
    }
}

impl GatewayFailures {
    pub(in crate::relay) fn note(&mut self, id: i64, now: Duration) {
        let (Self::Few(messages) | Self::Outage { messages, .. }) = self;
        if messages.len() < MESSAGES_OF_CERTAIN_OUTAGE {
            messages.insert(id);
        }
        if let Self::Few(messages) = self
            && messages.len() >= GATEWAY_FAILURES_TO_PROBE
        {
            *self = Self::Outage {
                noticed_at: now,
                earlier: Duration::ZERO,
                messages: std::mem::take(messages),
            };
        }
    }

    pub(in crate::relay) fn is_outage(&self) -> bool {
        matches!(self, Self::Outage { .. })
    }

    /// How long only probes are sent, from a failure at this time on. `None`: there is no outage.
    pub(in crate::relay) fn trial_interval(&self, now: Duration) -> Option<Duration> {
        let Self::Outage {
            noticed_at,
            earlier,
            messages,
        } = self
        else {
            return None;
        };
        let duration = *earlier + now.saturating_sub(*noticed_at);
        let longest = match messages.len() >= MESSAGES_OF_CERTAIN_OUTAGE {
            true => LONGEST_TRIAL_INTERVAL_IF_CERTAIN,
            false => LONGEST_TRIAL_INTERVAL,
        };
        Some((duration / TRIALS_IN_DURATION).clamp(SHORTEST_TRIAL_INTERVAL, longest))
    }
}
