//! The restores of a workspace, and what each has lost.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use storybus_protocol::restore::RESEND_REACH;

use super::connection::Workspace;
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
}

impl RestoreRecord {
    /// A restore that has just happened.
    #[must_use]
    pub fn new(restored_at: Millis, backed_up_at: Option<Millis>) -> Self {
        Self {
            restored_at,
            backed_up_at,
            is_closed: false,
        }
    }

    /// What producers know it by.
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

impl Workspace {
    /// Adds a restore.
    pub fn note_restore(&mut self, restore: RestoreRecord) {
        self.restores.push(restore.restored_at);
        self.restore_records.push(restore);
    }

    /// The id of its newest restore, or 0.
    pub(crate) fn newest_restore(&self) -> u64 {
        self.restore_records.last().map_or(0, RestoreRecord::id)
    }

    /// The restores that no operator has closed, as one: the time of the last, and the oldest backup.
    #[must_use]
    pub fn open_restore(&self) -> Option<RestoreRecord> {
        let open = self.restore_records.iter().filter(|restore| !restore.is_closed);
        open.copied().reduce(|earlier, later| RestoreRecord {
            backed_up_at: earlier.backed_up_at.min(later.backed_up_at),
            ..later
        })
    }

    /// How far back a producer must resend that has done so after the restore `known`.
    ///
    /// A later restore can have lost the record of that one. Then all restores count.
    pub(crate) fn lost_period(&self, known: u64, now: Millis) -> Option<Duration> {
        let newest_first = self.restore_records.iter().rev();
        newest_first
            .take_while(|restore| restore.id() != known)
            .filter(|restore| restore.restored_at.until(now) < RESEND_REACH)
            .map(|restore| restore.backed_up_at.map_or(RESEND_REACH, |at| at.until(now)))
            .max()
    }

    /// The epoch that a resent snapshot names, if the bus can have given it before its newest restore. Any
    /// other would let a producer evade the order of a story.
    pub(crate) fn lost_epoch(&self, named: u64, now: Millis) -> Option<u64> {
        let newest = self.restore_records.last()?;
        let is_recent = newest.restored_at.until(now) < RESEND_REACH;
        (is_recent && (1..newest.id()).contains(&named)).then_some(named)
    }
}
