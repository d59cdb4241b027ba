//! The kills and spikes that have not reached a consumer.

use serde::{Deserialize, Serialize};

use super::Takedown;
use crate::id::ConnectionId;
use crate::newer::{StandIn, or_stand_in};
use crate::time::{Millis, rfc3339};

/// Why a consumer lacks a takedown.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum MissingReason {
    /// It waits for the consumer's acknowledgment.
    Waiting,
    /// It is a dead letter.
    DeadLetter,
    /// It was a dead letter, which was deleted or has expired.
    Deleted,
    /// The consumer's queue was purged.
    Purged,
    /// It has expired in the consumer's queue.
    Expired,
}

impl MissingReason {
    /// The end of a sentence that begins with "the kill".
    #[must_use]
    pub fn in_words(self) -> &'static str {
        match self {
            Self::Waiting => "is not acknowledged yet",
            Self::DeadLetter => "is a dead letter",
            Self::Deleted => "was a dead letter, which is gone",
            Self::Purged => "was purged",
            Self::Expired => "has expired in the queue",
        }
    }
}

impl StandIn for MissingReason {
    const FOR_UNKNOWN: Self = Self::Waiting;
}

/// A story that a consumer may still show, although it was taken down.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct MissingTakedown {
    /// The story.
    pub story_id: String,
    /// The consumer.
    pub client_id: ConnectionId,
    /// Whether it was killed or spiked.
    pub takedown: Takedown,
    /// Why the consumer lacks the takedown.
    ///
    /// One that only a newer bus knows is read as `Waiting`.
    #[serde(deserialize_with = "or_stand_in")]
    pub reason: MissingReason,
    /// Since when it lacks it.
    #[serde(with = "rfc3339")]
    #[cfg_attr(feature = "schema", schemars(with = "Millis"))]
    pub since: Millis,
}

impl MissingTakedown {
    /// For example, "the kill was purged".
    #[must_use]
    pub fn in_words(&self) -> String {
        format!("the {} {}", self.takedown.name(), self.reason.in_words())
    }
}

/// Which of a consumer's missing takedowns an operator dismisses.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct TakedownDismissalMembers {
    /// Only those of these stories, at most 100. Without it, all that are reported now.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(length(min = 1, max = 100)))]
    pub story_ids: Option<Vec<String>>,
}

/// The result of a dismissal.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct TakedownsDismissed {
    /// How many takedowns the bus no longer follows for this consumer.
    pub dismissed: u64,
}

/// What the console and the command line say before a dismissal.
pub const TAKEDOWN_DISMISSAL_NOTE: &str = "The consumer goes on showing these stories, unless they were taken down \
    there by hand. The bus no longer follows their takedowns, and no alert names them again.";
