//! A circuit breaker that tells a bad message from a receiver that is down. No input, no output.
//!
//! 1. When five messages fail in a row, the receiver is paused until it takes one. Meanwhile a message
//!    that has failed is tried only as a probe.
//! 2. During a pause, a failure counts against its message only if the receiver has taken another
//!    message since the previous failure. An outage cancels what was counted before it.
//! 3. A receiver that takes a message after *n* rejections rejects good messages. For 15 minutes every
//!    message gets 2 × *n* more attempts.
//!
//! Push and `storybus listen` use it. `scenarios.json` has examples.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::time::Millis;

/// So many messages must fail in a row before the receiver is paused.
const FAILURES_TO_PAUSE: u32 = 5;
/// So often a message from an outage must fail between deliveries of others before it is a suspect.
const EVIDENCE_AFTER_OUTAGE: u32 = 5;
/// How long the rejections of a good message are remembered.
const TOLERANCE_KEPT: Duration = Duration::from_secs(900);
/// The time between two probes grows from the first to the second.
const PROBE_INTERVALS: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(10));

/// What a failure can mean for its message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum FailureKind {
    /// It can make a dead letter: HTTP 422, for example.
    Rejected,
    /// It never does: HTTP 503, or no answer.
    Unavailable,
}

/// What to do with a message when its back-off is over.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum NextAttempt {
    /// Try it.
    Try,
    /// Try it only as a probe: see [`CircuitBreaker::probe_interval`].
    Probe,
    /// It is bad. Move it to the dead letters.
    GiveUp,
}

/// The failures of one message. The default has none.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FailureRecord {
    /// When the last one ended.
    failed_at: Option<Millis>,
    rejections: u32,
    /// The rejections that count against the message.
    strikes: u32,
    /// How often the receiver took another message between two failures of this one.
    evidence: u32,
    in_outage: bool,
    /// The last streak that it has lengthened.
    streak: Option<u64>,
}

impl FailureRecord {
    /// How often the receiver took another message between two failures of this one, since the last
    /// outage.
    #[must_use]
    pub fn evidence(&self) -> u32 {
        self.evidence
    }

    fn is_suspect(&self) -> bool {
        self.evidence >= if self.in_outage { EVIDENCE_AFTER_OUTAGE } else { 1 }
    }
}

/// What is known of one receiver.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CircuitBreaker {
    /// When the latest attempt began that delivered a message.
    delivered_at: Option<Millis>,
    /// The number of the present streak of failures, and how many messages it has.
    streak: u64,
    failed_messages: u32,
    paused_since: Option<Millis>,
    recovered_at: Option<Millis>,
    /// When a message from an outage was last delivered. Until then, a pause may have been bad messages.
    confirmed_at: Option<Millis>,
    /// The most rejections of a message that was delivered in the end, and until when that matters.
    tolerance: u32,
    tolerance_until: Option<Millis>,
}

impl CircuitBreaker {
    /// Notes that the receiver has taken a message, in an attempt from `began` to `now`.
    pub fn delivered(&mut self, message: &FailureRecord, began: Millis, now: Millis) {
        if self.is_from_outage(message) {
            self.confirmed_at = Some(now);
        }
        // Small glitches must not keep the tolerance of a long outage alive.
        if message.rejections > 0 && message.rejections >= self.tolerance(now) / 2 {
            self.tolerance = self.tolerance(now).max(message.rejections);
            self.tolerance_until = Some(now.plus(TOLERANCE_KEPT));
        }
        self.delivered_at = self.delivered_at.max(Some(began));
        // A slow attempt from before the pause says nothing about the present.
        if self.failed_messages > 0 && self.paused_since <= Some(began) {
            (self.streak, self.failed_messages) = (self.streak + 1, 0);
            if self.paused_since.take().is_some() {
                self.recovered_at = Some(now);
            }
        }
    }

    /// Notes an attempt that has failed just now.
    pub fn failed(&mut self, message: &mut FailureRecord, kind: FailureKind, now: Millis) {
        let took_another = self.has_delivered_since(message);
        if self.is_cancelled(message) {
            (message.in_outage, message.strikes, message.evidence) = (true, 0, 0);
        }
        message.evidence = message.evidence.saturating_add(took_another.into());
        // A message that always got a 500 is not to blame when a firewall begins to answer 403.
        if kind == FailureKind::Rejected && message.rejections == 0 {
            message.evidence = 0;
        }
        // A suspect's failure says nothing about a receiver that has been reliable.
        if message.streak != Some(self.streak) && (!message.is_suspect() || self.tolerance(now) > 0) {
            message.streak = Some(self.streak);
            self.failed_messages = self.failed_messages.saturating_add(1);
            if self.failed_messages >= FAILURES_TO_PAUSE {
                self.paused_since.get_or_insert(now);
            }
        }
        if kind == FailureKind::Rejected {
            let counts = took_another || self.paused_since.is_none();
            message.rejections = message.rejections.saturating_add(1);
            message.strikes = message.strikes.saturating_add(counts.into());
        }
        message.failed_at = Some(now);
    }

    /// What to do with a message that may be rejected `max_rejections` times. Ask a moment after its
    /// failure, when the attempts that ran with it have ended.
    #[must_use]
    pub fn next_attempt(&self, message: &FailureRecord, max_rejections: u32, now: Millis) -> NextAttempt {
        if message.failed_at.is_none() {
            return NextAttempt::Try;
        }
        let (is_paused, took_another) = (self.paused_since.is_some(), self.has_delivered_since(message));
        let is_used_up = message.strikes >= max_rejections
            && message.rejections >= max_rejections.saturating_add(self.tolerance(now).saturating_mul(2));
        // The first to fail after each delivery is not one of few: the others have not had their turn.
        let is_one_of_few =
            !is_paused && message.streak == Some(self.streak) && message.strikes > message.evidence;
        let is_to_blame = message.is_suspect() || is_one_of_few || (took_another && !message.in_outage);
        if is_used_up && is_to_blame && !self.is_cancelled(message) {
            NextAttempt::GiveUp
        } else if is_paused && !took_another {
            NextAttempt::Probe
        } else {
            NextAttempt::Try
        }
    }

    /// The time from one probe to the next. `None` unless the receiver is paused.
    #[must_use]
    pub fn probe_interval(&self, now: Millis) -> Option<Duration> {
        Some((self.paused_since?.until(now) / 30).clamp(PROBE_INTERVALS.0, PROBE_INTERVALS.1))
    }

    /// Since when the receiver is paused.
    #[must_use]
    pub fn paused_since(&self) -> Option<Millis> {
        self.paused_since
    }

    /// When the latest attempt began that delivered a message.
    #[must_use]
    pub fn delivered_at(&self) -> Option<Millis> {
        self.delivered_at
    }

    /// When the last pause ended.
    #[must_use]
    pub fn recovered_at(&self) -> Option<Millis> {
        self.recovered_at
    }

    /// Whether the receiver has been paused at some time since the message first failed.
    #[must_use]
    pub fn is_from_outage(&self, message: &FailureRecord) -> bool {
        message.failed_at.is_some()
            && (message.in_outage || self.paused_since.is_some() || self.recovered_at >= message.failed_at)
    }

    /// Whether the receiver has taken a message since this one failed. Attempts that overlap prove
    /// nothing: a rate limit takes some of them.
    #[must_use]
    pub fn has_delivered_since(&self, message: &FailureRecord) -> bool {
        message.failed_at.is_some() && self.delivered_at > message.failed_at
    }

    /// Takes over a later delivery from another copy of this breaker.
    pub fn merge_deliveries(&mut self, other: &Self) {
        self.delivered_at = self.delivered_at.max(other.delivered_at);
    }

    /// Whether an outage has cancelled the message's count. Only its first pause does so unconfirmed:
    /// otherwise five bad messages would excuse each other for ever.
    fn is_cancelled(&self, message: &FailureRecord) -> bool {
        self.is_from_outage(message) && (!message.in_outage || self.confirmed_at >= message.failed_at)
    }

    fn tolerance(&self, now: Millis) -> u32 {
        if Some(now) < self.tolerance_until {
            self.tolerance
        } else {
            0
        }
    }
}

#[cfg(test)]
mod tests;
