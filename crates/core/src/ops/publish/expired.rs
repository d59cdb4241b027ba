//! Tells a producer that it cannot read the snapshot that its own conflicts with.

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

impl Bus {
    /// Adds to a refusal by the story's order that the last snapshot has expired, if it has.
    pub(super) async fn explain_expiry(
        &self,
        message: &Message<'_>,
        reading: &Reading,
        mut refusal: Refusal,
    ) -> Refusal {
        let by_order = refusal
            .violations
            .iter_mut()
            .find(|it| it.source == Source::Sequence);
        let is_recent = (reading.head.as_ref())
            .is_some_and(|head| self.ports.clock.now() < head.recorded_at.plus(SHORTEST_RETENTION));
        if let Some((violation, snapshot)) = by_order.zip(message.snapshot.as_ref())
            && !is_recent
            && let Ok(stored) = self.ports.snapshots.get(&snapshot.story).await
            && !stored.is_some_and(|stored| self.keeps_snapshot(&snapshot.workspace, &stored.head))
        {
            violation.message.push_str(EXPIRED);
        }
        refusal
    }
}
