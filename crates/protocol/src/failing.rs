//! A message that holds back its story at a consumer, and what to do about it.

use crate::next_step::NextStep;
use crate::time::{Millis, rfc3339};
use serde::{Deserialize, Serialize};

use crate::id::{ConnectionId, MessageId};
use crate::newer::{StandIn, or_stand_in};

/// A message that has failed at a consumer, or that the consumer has held for long.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct FailingMessage {
    /// The consumer.
    #[cfg_attr(feature = "schema", schemars(with = "crate::schema::ConsumerId"))]
    pub client_id: ConnectionId,
    /// The message.
    pub message_id: MessageId,
    /// How many times the consumer has received it, or its push has failed. Probes of an endpoint that is
    /// down do not count.
    pub attempts: u32,
    /// What the consumer's other messages say about it.
    ///
    /// One that only a newer bus knows is read as `AwaitsRetry`.
    #[serde(deserialize_with = "or_stand_in")]
    pub pattern: FailurePattern,
    /// With the pattern `retry_after`: when the bus sends it again.
    #[serde(default, with = "rfc3339::option", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<Millis>"))]
    pub retry_at: Option<Millis>,
}

impl FailingMessage {
    /// Whether an attempt has failed. A message that is held may still succeed at its first.
    #[must_use]
    pub fn has_failed(&self) -> bool {
        self.pattern != FailurePattern::Held
    }

    /// What its pattern calls for.
    #[must_use]
    pub fn next_step(&self) -> NextStep {
        match self.pattern {
            FailurePattern::AmongSuccesses => NextStep::GiveUp {
                message_id: self.message_id,
            },
            FailurePattern::Held => NextStep::RestartHandler,
            FailurePattern::NothingSucceeds => NextStep::ReadLog,
            FailurePattern::AwaitsRetry => NextStep::AwaitRetry,
            FailurePattern::RetryAfter => NextStep::SendWaiting,
        }
    }
}

/// Whether a message or its consumer is at fault, as far as the bus can tell.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum FailurePattern {
    /// It keeps failing while others succeed. Only this is a reason to make it a dead letter.
    AmongSuccesses,
    /// Its first receive has lasted for two visibility timeouts, and at least a minute.
    Held,
    /// Several messages have failed since the last success, so the consumer may have an outage.
    NothingSucceeds,
    /// It has failed, and the evidence does not show whether it or its consumer is at fault.
    AwaitsRetry,
    /// The endpoint takes messages again, and this one still waits for the `Retry-After` of its last answer.
    RetryAfter,
}

impl StandIn for FailurePattern {
    const FOR_UNKNOWN: Self = Self::AwaitsRetry;
}
