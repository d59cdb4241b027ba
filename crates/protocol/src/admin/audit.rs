//! The audit.

use serde::{Deserialize, Serialize};

use crate::time::{Millis, rfc3339};

/// A change, a sign-in or a download.
///
/// `D` is the type that the details are read as, such as `serde_json::Value`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct AuditEntry<D> {
    /// When.
    #[serde(with = "rfc3339")]
    #[cfg_attr(feature = "schema", schemars(with = "Millis"))]
    pub at: Millis,
    /// A client's id, `sso:SUBJECT` for a user of single sign-on, or `storybus`.
    pub actor: String,
    /// The name of the person who used the console.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub person: Option<String>,
    /// `console`, if the write came from there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub via: Option<String>,
    /// What was done, such as `consumer.update`.
    pub action: String,
    /// The ids of what was written, outermost first.
    pub subject: Vec<String>,
    /// What was given, without secrets.
    pub details: D,
    /// The earlier values of the settings that a change replaced, or a deletion removed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub previous: Option<D>,
}
