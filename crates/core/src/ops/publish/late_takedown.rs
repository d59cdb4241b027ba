//! Recognises a late copy of a kill or a spike, after its story has been archived.
//!
//! The ledger knows only that the story is archived, and the refused kill of such a story is news. Only the
//! archive shows whether consumers have had a kill already.

use storybus_protocol::{Source, StoryType};

use super::check::Message;
use crate::bus::Bus;
use crate::domain::refusal::Refusal;
use crate::ports::ledger::Reading;

impl Bus {
    /// If the archive cannot be read, the answer is no, so that a refused kill is never hidden.
    pub(super) async fn is_late_takedown(
        &self,
        message: &Message<'_>,
        reading: &Reading,
        refusal: &Refusal,
    ) -> bool {
        let (Some(snapshot), Some(story)) = (&message.snapshot, &reading.story) else {
            return false;
        };
        refusal.violations.iter().any(|it| it.source == Source::Sequence)
            && story.state.known_type() == Some(StoryType::Archived)
            && story.state.follows(snapshot.payload)
            && !snapshot.workspace.expects_resends(self.ports.clock.now())
            && self
                .was_taken_down_before_archiving(&snapshot.story)
                .await
                .unwrap_or_else(|error| {
                    tracing::warn!(%error, "cannot find out whether an archived story was killed first");
                    false
                })
    }
}
