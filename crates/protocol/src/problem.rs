//! The problems of consumers and producers, which health and findings share.

use serde::{Deserialize, Serialize};

use crate::time::{Millis, rfc3339};

/// Why a consumer needs attention, the most urgent reason first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Problem {
    /// An operator has blocked its access.
    Disabled,
    /// An operator has paused it.
    Paused,
    /// It has no secret, so it cannot log in.
    NoSecret,
    /// Messages wait, and it does not receive them.
    NotReading,
    /// It receives messages and does not acknowledge them.
    NotAcknowledging,
    /// Its push endpoint answered 410, so nothing is sent to it.
    PushGone,
    /// Messages wait for its push endpoint, which fails or is slow.
    PushStalled,
    /// It has dead letters.
    DeadLetters,
}

/// Refusals without an accepted message between them. Those that ask for a retry do not count, and
/// neither do snapshots that a newer one has replaced.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct RefusalStreak {
    /// How many publishes were refused.
    pub count: u64,
    /// The time of the first.
    #[serde(with = "rfc3339")]
    #[cfg_attr(feature = "schema", schemars(with = "Millis"))]
    pub first_at: Millis,
    /// The time of the last.
    #[serde(with = "rfc3339")]
    #[cfg_attr(feature = "schema", schemars(with = "Millis"))]
    pub last_at: Millis,
    /// The first rule that the last one broke.
    pub rule: String,
}

impl RefusalStreak {
    /// One refusal.
    #[must_use]
    pub fn new(at: Millis, rule: String) -> Self {
        Self {
            count: 1,
            first_at: at,
            last_at: at,
            rule,
        }
    }
}
