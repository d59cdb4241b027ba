//! Queues and their dead letters.

use super::Takedown;
use serde::{Deserialize, Serialize};

use crate::id::{ConnectionId, JobId, MessageId};
use crate::newer::{StandIn, or_stand_in};
#[cfg(feature = "schema")]
use crate::schema::{ProducerId, RedeliveryMark};
use crate::time::{Millis, rfc3339};

/// How full a consumer's queue is: exact on one machine, approximate on AWS.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Queue {
    /// Messages that can be received.
    pub visible: u64,
    /// Messages that were received and are not settled.
    pub in_flight: u64,
    /// Dead letters.
    pub dead_lettered: u64,
    /// Whether there may be more dead letters. On AWS the count stops after two seconds.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub more_dead_letters: bool,
    /// Dead letters that have expired. The count ends a day after the last one; only on one machine.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expired_dead_letters: Option<u64>,
    /// The age of the oldest message. On AWS it is some minutes late, and can be missing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub oldest_age_seconds: Option<u64>,
    /// The address of the queue on AWS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub queue_url: Option<String>,
    /// Whether its messages keep the archive above `--archive-bytes`; only on one machine.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub holds_archive: bool,
}

impl Queue {
    /// The words before its number of dead letters: `at least ` or none.
    #[must_use]
    pub fn dead_letter_bound(&self) -> &'static str {
        if self.more_dead_letters { "at least " } else { "" }
    }
}

/// The answer to a purge.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Purged {
    /// How many messages were removed.
    pub purged: u64,
}

/// A message that the consumer could not process.
///
/// `E` is the type that envelopes are read as.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct DeadLetter<E> {
    /// Its id.
    pub message_id: MessageId,
    /// Its type.
    pub message_type: String,
    /// Its order group.
    #[cfg_attr(feature = "schema", schemars(extend("format" = "uuid")))]
    pub correlation_id: String,
    /// Its topic.
    pub topic: String,
    /// Who published it.
    #[cfg_attr(feature = "schema", schemars(with = "ProducerId"))]
    pub producer_id: ConnectionId,
    /// How often it was received.
    pub receive_count: u32,
    /// When it came into the queue.
    #[serde(with = "rfc3339")]
    #[cfg_attr(feature = "schema", schemars(with = "Millis"))]
    pub enqueued_at: Millis,
    /// When it became a dead letter.
    #[serde(with = "rfc3339")]
    #[cfg_attr(feature = "schema", schemars(with = "Millis"))]
    pub dead_lettered_at: Millis,
    /// Why it became a dead letter.
    ///
    /// One that only a newer bus knows is read as `Rejected`.
    #[serde(deserialize_with = "or_stand_in")]
    pub cause: Cause,
    /// Why, for people. The consumer's own reason, if it rejected the message.
    pub reason: String,
    /// `replay:<job>` or `redrive:<job>`, if a job delivered it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<RedeliveryMark>"))]
    pub redelivery: Option<String>,
    /// The redrive that is moving it now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub job_id: Option<JobId>,
    /// Whether it is a snapshot, and its story has accepted another one since.
    #[serde(default)]
    pub outdated: bool,
    /// The producer's bytes.
    ///
    /// The last member, so that the bus can append them without parsing them.
    pub envelope: E,
}

/// Why a message became a dead letter.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Cause {
    /// It was received as often as the consumer allows, and never acknowledged.
    MaxReceives,
    /// The consumer rejected it.
    Rejected,
}

/// The dead letters that have one cause.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct DeadLetterGroup {
    /// Why they became dead letters.
    ///
    /// One that only a newer bus knows is read as `Rejected`.
    #[serde(deserialize_with = "or_stand_in")]
    pub cause: Cause,
    /// The consumer's reason, if it rejected them.
    pub reason: Option<String>,
    /// How many there are.
    pub count: u64,
    /// When the first became a dead letter.
    #[serde(with = "rfc3339")]
    #[cfg_attr(feature = "schema", schemars(with = "Millis"))]
    pub first_at: Millis,
    /// When the last became a dead letter.
    #[serde(with = "rfc3339")]
    #[cfg_attr(feature = "schema", schemars(with = "Millis"))]
    pub last_at: Millis,
}

/// The answer to a deletion of dead letters.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct DeadLettersDeleted {
    /// How many this request has deleted.
    pub deleted: u64,
    /// Where the next request continues, if this one ran out of time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// The answer to a request that makes one message a dead letter.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct DeadLetterOrder {
    /// Whether it is a dead letter now. If not, it becomes one when the queue next hands it out again.
    pub done: bool,
    /// Present if the message kills or spikes its story.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub takedown: Option<Takedown>,
}

impl StandIn for Cause {
    const FOR_UNKNOWN: Self = Self::Rejected;
}
