//! Reads from the order of a consumer's successes and failures whether a message is at fault, or the consumer.
//! No input, no output.
//!
//! No rule can always tell: on a quiet night one bad message looks like an outage. A wrong dead letter can lose a
//! kill, while a missing one only delays a story. So in doubt neither is blamed.

use std::time::Duration;

use storybus_core::domain::flow::RedeliveryTimes;
use storybus_core::domain::time::Millis;
use storybus_core::ops::calls::CALL_RESOLUTION;
use storybus_protocol::health::FailurePattern;
use storybus_protocol::id::MessageId;

/// So many messages that fail without a success between them may be an outage.
pub(super) const FAILURES_OF_OUTAGE: usize = 3;
/// They are one when the last success is this old.
const SHORTEST_OUTAGE: Duration = Duration::from_mins(1);
/// An attempt that began within this time may be about to succeed.
const ATTEMPT_UNDER_WAY: Duration = Duration::from_secs(20);

/// A consumer's recent successes and failures.
#[derive(Default)]
pub(super) struct DeliveryOutcomes {
    /// The times of some successes, in any order.
    pub(super) successes: Vec<Millis>,
    /// Since when the last success is known exactly. Without it, each recorded success may hide others of the next
    /// minute.
    pub(super) exact_since: Option<Millis>,
    /// For each message that has failed, when that first showed.
    pub(super) failures: Vec<Millis>,
    /// The pulled messages that were received again and are still in the queue.
    pub(super) redelivered: Vec<(MessageId, RedeliveryTimes)>,
}

impl DeliveryOutcomes {
    pub(super) fn last_success(&self) -> Option<Millis> {
        self.successes.iter().copied().max()
    }

    fn may_be_outage(&self) -> bool {
        let last_success = self.last_success().max(self.exact_since);
        let later = self.failures.iter().filter(|at| Some(**at) >= last_success);
        later.count() >= FAILURES_OF_OUTAGE
    }

    pub(super) fn nothing_succeeds(&self, now: Millis) -> bool {
        let quiet_since = match self.exact_since {
            Some(since) => self.last_success().max(Some(since)),
            None => self.last_success().map(|at| at.plus(CALL_RESOLUTION)),
        };
        self.may_be_outage() && quiet_since.is_none_or(|at| at.until(now) >= SHORTEST_OUTAGE)
    }

    /// Whether another message has succeeded between two redeliveries of this one, and the later one has failed too.
    pub(super) fn has_failed_among_successes(&self, message: MessageId, now: Millis) -> bool {
        let Some((_, times)) = self.redelivered.iter().find(|(id, _)| *id == message) else {
            return false;
        };
        let last_failed = match times.last.until(now) >= ATTEMPT_UNDER_WAY {
            true => Some(times.last),
            false => times.previous,
        };
        (self.successes.iter()).any(|at| times.first < *at && Some(*at) < last_failed)
    }

    /// The pattern of a message that has failed.
    pub(super) fn pattern(&self, has_failed_among_successes: bool, now: Millis) -> FailurePattern {
        if self.nothing_succeeds(now) {
            FailurePattern::NothingSucceeds
        } else if has_failed_among_successes && !self.may_be_outage() {
            FailurePattern::AmongSuccesses
        } else {
            FailurePattern::AwaitsRetry
        }
    }
}
