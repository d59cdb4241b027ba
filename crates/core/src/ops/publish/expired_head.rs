//! Lets a takedown leave out members and assets once its story's last snapshot has expired.
//!
//! A producer that keeps no copy of its stories builds each snapshot on the bus's last one. Without that
//! one, it could no longer kill the story.

use super::check::Message;
use super::decide::{Step, decide, is_about_omission};
use crate::bus::Bus;
use crate::domain::connection::Workspace;
use crate::domain::record::{Record, Story, StoryKey};
use crate::domain::time::Millis;
use crate::ports::ledger::Reading;

impl Bus {
    /// Decides on a message, with the one further read that such a takedown needs.
    pub(super) async fn next_step(&self, message: &Message<'_>, reading: &Reading, now: Millis) -> Step {
        let step = decide(message, reading, now, self.settings.window);
        if let (Step::Refuse(refusal), Some(snapshot), Some(story)) =
            (&step, &message.snapshot, &reading.story)
            && snapshot.is_takedown()
            && refusal.violations.iter().any(is_about_omission)
            && self
                .has_expired(
                    &snapshot.workspace,
                    (&snapshot.story, story),
                    reading.head.as_ref(),
                )
                .await
            && message.expired_head.set(story.head).is_ok()
        {
            return decide(message, reading, now, self.settings.window);
        }
        step
    }

    /// A snapshot that is late, damaged or unreadable has not expired.
    async fn has_expired(
        &self,
        workspace: &Workspace,
        (key, story): (&StoryKey, &Story),
        head: Option<&Record>,
    ) -> bool {
        let retention =
            workspace.snapshot_retention(self.ports.archive.retention(), story.state.known_type());
        if head.is_some_and(|head| self.ports.clock.now() < head.recorded_at.plus(retention)) {
            return false;
        }
        match self.ports.snapshots.get(key).await {
            Ok(stored) => !stored.is_some_and(|stored| self.keeps_snapshot(workspace, &stored)),
            Err(error) => {
                tracing::warn!(%error, "cannot find out whether a story's last snapshot has expired");
                false
            }
        }
    }
}
