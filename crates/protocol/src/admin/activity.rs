//! Accepted and rejected publishes.

use serde::{Deserialize, Serialize};

use crate::id::ConnectionId;
#[cfg(feature = "schema")]
use crate::schema::ProducerId;
use crate::time::{Millis, rfc3339};

/// A publish that was accepted or rejected. Never its payload.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Activity {
    /// When.
    #[serde(with = "rfc3339")]
    #[cfg_attr(feature = "schema", schemars(with = "Millis"))]
    pub time: Millis,
    /// 202 if the message was published, else the status of the rejection.
    pub status: u16,
    /// The producer.
    #[cfg_attr(feature = "schema", schemars(with = "ProducerId"))]
    pub producer_id: ConnectionId,
    /// The message's id, as sent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message_id: Option<String>,
    /// The message's type.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message_type: Option<String>,
    /// The story that it is about.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub story_id: Option<String>,
    /// Its correlation id.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub correlation_id: Option<String>,
    /// The system that it came from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub system_id: Option<String>,
    /// The first rule that it broke.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rule: Option<String>,
    /// All of them, if there are more.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(length(max = 20)))]
    pub rules: Option<Vec<String>>,
    /// Where in the message the first five violations are.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub paths: Vec<RulePath>,
}

/// The place in a message that broke a rule.
///
/// The engines store it in this form, too.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct RulePath {
    /// The rule id.
    pub rule: String,
    /// A JSON Pointer.
    pub path: String,
}

/// The latest rejections, by rule.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct RuleCounts {
    /// The most frequent rule first.
    pub rules: Vec<RuleCount>,
    /// Whether all rejections that the bus keeps were counted.
    pub complete: bool,
}

/// The rejections by one rule.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct RuleCount {
    /// The rule id.
    pub rule: String,
    /// How many publishes it rejected.
    pub count: u64,
    /// The time of the first.
    #[serde(with = "rfc3339")]
    #[cfg_attr(feature = "schema", schemars(with = "Millis"))]
    pub first_at: Millis,
    /// The time of the last.
    #[serde(with = "rfc3339")]
    #[cfg_attr(feature = "schema", schemars(with = "Millis"))]
    pub last_at: Millis,
    /// The producers that sent them.
    pub producers: Vec<ConnectionId>,
}
