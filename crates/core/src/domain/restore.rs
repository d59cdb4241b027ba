//! The record of one restore.

use serde::{Deserialize, Serialize};

use super::time::Millis;
use crate::ports::audit::AuditEntry;

/// One restore from a backup, or one repair with losses.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreRecord {
    /// When it happened.
    pub restored_at: Millis,
    /// The bus has every message up to this time. `None`: any message may be lost.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backed_up_at: Option<Millis>,
    /// Whether an operator has said that nothing is left to do.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_closed: bool,
    /// Whether the bus serves only operators, until one resumes it. Only a workspace's last record counts.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_held: bool,
}

impl RestoreRecord {
    /// A restore that has just happened.
    #[must_use]
    pub fn new(restored_at: Millis, backed_up_at: Option<Millis>) -> Self {
        Self {
            restored_at,
            backed_up_at,
            is_closed: false,
            is_held: false,
        }
    }

    /// The same restore, after which the bus is held or not.
    #[must_use]
    pub fn held(self, is_held: bool) -> Self {
        Self { is_held, ..self }
    }

    /// The number by which producers know this restore.
    #[must_use]
    pub fn id(&self) -> u64 {
        self.restored_at.0.try_into().unwrap_or_default()
    }

    /// Its row in the audit. `by` says what has restored the bus, such as `repair`.
    #[must_use]
    pub fn audit_entry(&self, by: &str) -> AuditEntry {
        let backed_up_at = self.backed_up_at.map(Millis::to_rfc3339);
        AuditEntry {
            at: self.restored_at,
            actor: "storybus".to_owned(),
            person: None,
            via: None,
            action: "bus.restore".to_owned(),
            subject: Vec::new(),
            details: serde_json::json!({"by": by, "backed_up_at": backed_up_at}),
            previous: None,
        }
    }
}
