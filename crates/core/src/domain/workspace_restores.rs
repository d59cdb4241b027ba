//! The restores of a workspace, and what each has lost.

use std::time::Duration;

use storybus_protocol::restore::RESEND_REACH;

use super::connection::Workspace;
use super::restore::RestoreRecord;
use super::time::Millis;

impl Workspace {
    /// Adds a restore.
    pub fn note_restore(&mut self, restore: RestoreRecord) {
        self.restores.push(restore.restored_at);
        self.restore_records.push(restore);
    }

    /// Whether its producers and consumers must wait until an operator resumes the bus.
    #[must_use]
    pub fn is_held(&self) -> bool {
        self.restore_records.last().is_some_and(|restore| restore.is_held)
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

    /// Any message up to this time may be lost, as after a repair. Resends do not end that, because the bus
    /// does not accept a story's early snapshots again.
    pub(crate) fn lost_until(&self) -> Option<Millis> {
        let repairs = self
            .restore_records
            .iter()
            .filter(|restore| restore.backed_up_at.is_none());
        repairs.map(|repair| repair.restored_at).max()
    }

    /// Whether a restore is open, and so recent that producers may still resend what it has lost.
    pub(crate) fn expects_resends(&self, now: Millis) -> bool {
        self.open_restore()
            .is_some_and(|restore| restore.restored_at.until(now) < RESEND_REACH)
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
