//! The bodies of answers.

use serde::{Deserialize, Serialize};

use crate::Violation;
use crate::id::MessageId;
use crate::time::{Millis, rfc3339};

/// `202`: the message was accepted and published.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Accepted {
    /// Always `true`.
    pub accepted: bool,
    /// As sent.
    pub message_id: String,
    /// As sent.
    pub message_type: String,
    /// The schema that the payload was checked against; `null` for a type without one.
    pub family: Option<String>,
    /// What the bus let pass.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tolerated: Vec<Violation>,
    /// `true` on a dry run: nothing was written.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
    /// The epoch of a snapshot, if it has one. Only for a publish with the header
    /// [`KNOWN_RESTORE`](crate::restore::KNOWN_RESTORE).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub story_epoch: Option<u64>,
}

/// `200`: the message was published before, with the same content.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Duplicate {
    /// Always `true`.
    pub accepted: bool,
    /// Always `true`.
    pub duplicate: bool,
    /// As sent.
    pub message_id: String,
    /// As [`Accepted::story_epoch`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub story_epoch: Option<u64>,
}

/// Every refusal but those of `/oauth/token`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Refused {
    /// Always `false`.
    pub accepted: bool,
    /// All found at the stage that refused, at least one.
    pub violations: Vec<Violation>,
}

/// What became of a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum MessageState {
    /// Recorded, and not known to be published.
    InFlight,
    /// Published.
    Published,
    /// It will not be published any more.
    Superseded,
}

/// What a producer learns about one of its messages.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MessageStatus {
    /// Its id.
    pub message_id: MessageId,
    /// What became of it.
    pub state: MessageState,
    /// When it was recorded, or last claimed.
    #[serde(with = "rfc3339")]
    pub recorded_at: Millis,
    /// When it was published.
    #[serde(default, with = "rfc3339::option", skip_serializing_if = "Option::is_none")]
    pub published_at: Option<Millis>,
    /// Present if the state is `in_flight`, but the attempt has ended. The producer must send it again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub interrupted: bool,
}

impl MessageStatus {
    /// The status without a time of publication.
    #[must_use]
    pub fn new(message_id: MessageId, state: MessageState, recorded_at: Millis) -> Self {
        Self {
            message_id,
            state,
            recorded_at,
            published_at: None,
            interrupted: false,
        }
    }
}
