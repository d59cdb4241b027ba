//! Tells a producer why it cannot read the snapshot that its own conflicts with.

use std::time::Duration;

use storybus_protocol::Source;

use super::check::Message;
use crate::bus::Bus;
use crate::domain::refusal::Refusal;
use crate::ports::ledger::Reading;

/// No workspace keeps snapshots for less. A younger one that is missing is on its way to the archive.
const SHORTEST_RETENTION: Duration = Duration::from_secs(86_400);

const EXPIRED: &str = ". The story's last snapshot has expired, so it cannot be read: continue from your own \
    copy of it, or have an operator run `storybus stories reset`, and publish the whole story again";

const INTERRUPTED: &str = ". The publish of the story's last snapshot was interrupted, so consumers may lack \
    it, and a read returns the one before. Send that message again within 7 days, or use a sequence_number \
    above it";

impl Bus {
    /// Adds to a refusal by the story's order that the last snapshot was interrupted or has expired.
    pub(super) async fn explain_unreadable_head(
        &self,
        message: &Message<'_>,
        reading: &Reading,
        mut refusal: Refusal,
    ) -> Refusal {
        let by_order = refusal
            .violations
            .iter_mut()
            .find(|it| it.source == Source::Sequence);
        let (Some(violation), Some(snapshot), Some(story)) = (by_order, &message.snapshot, &reading.story)
        else {
            return refusal;
        };
        let now = self.ports.clock.now();
        let record = reading.head.as_ref();
        if record.is_some_and(|head| {
            now < head.recorded_at.plus(SHORTEST_RETENTION) && !head.is_left_over(now, self.settings.window)
        }) {
            return refusal;
        }
        // If this read fails, the record alone can still show an interruption.
        let read = self.ports.snapshots.get(&snapshot.story).await;
        let stored = read
            .as_ref()
            .ok()
            .and_then(Option::as_ref)
            .map(|stored| &stored.head);
        if self.is_interrupted(story.head, record, stored) {
            violation.message.push_str(INTERRUPTED);
            // Consumers may have nothing newer than the refused snapshot, so the refusal marks the story.
            refusal.is_outdated = false;
        } else if read.is_ok()
            && !stored.is_some_and(|stored| self.keeps_snapshot(&snapshot.workspace, stored))
        {
            violation.message.push_str(EXPIRED);
        }
        refusal
    }
}
