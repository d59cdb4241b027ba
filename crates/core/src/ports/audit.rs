//! The audit of changes, sign-ins and downloads.

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::StoreError;
use crate::domain::time::Millis;

/// One change, sign-in or download. Never has a secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditEntry {
    /// When.
    pub at: Millis,
    /// An operator's id, or `storybus` for writes of the bus itself.
    pub actor: String,
    /// The name of the person who used the console.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub person: Option<String>,
    /// `console`, if the write came from there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub via: Option<String>,
    /// What was done, such as `consumer.create`.
    pub action: String,
    /// The ids of what was written, outermost first, such as `["w1", "c2"]`.
    pub subject: Vec<String>,
    /// The members of the request with their values, without secrets.
    pub details: serde_json::Value,
    /// The earlier values of the settings that were changed or deleted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous: Option<serde_json::Value>,
}

impl AuditEntry {
    /// The earlier values and the given ones, each member as a line for people.
    #[must_use]
    pub fn lines(&self) -> [Vec<String>; 2] {
        let line = |(name, value): (&String, &Value)| {
            let text = value.to_string();
            match text.char_indices().nth(300) {
                Some((end, _)) => format!("{name}: {}…", &text[..end]),
                None => format!("{name}: {text}"),
            }
        };
        [self.previous.as_ref(), Some(&self.details)].map(|values| {
            let members = values.and_then(Value::as_object).into_iter().flatten();
            members.map(line).collect()
        })
    }
}

/// The end of a page of the audit. It gets the next page.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AuditCursor(pub String);

/// The audit, newest first.
#[async_trait]
pub trait AuditLog: Send + Sync {
    /// Adds an entry that belongs to no other write. Other ports write theirs with the change.
    async fn append(&self, entry: &AuditEntry) -> Result<(), StoreError>;

    /// Lists up to `limit` entries before `before`, and the cursor of the last one if there may be
    /// more. Returns `None` if the cursor is invalid.
    async fn list(
        &self,
        before: Option<&AuditCursor>,
        limit: usize,
    ) -> Result<Option<(Vec<AuditEntry>, Option<AuditCursor>)>, StoreError>;
}
