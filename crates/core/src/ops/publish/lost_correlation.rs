//! The correlation id of a story that was erased after a restore had lost it.
//!
//! Its tombstone has an invented one, so an erasure cannot find the resent events that have no `story_id`.
//! The story's resent snapshot is refused, but tells the real one.

use super::check::Message;
use super::decide::contention;
use crate::bus::Bus;
use crate::domain::kill_notice::is_invented_correlation;
use crate::domain::record::Story;
use crate::domain::refusal::Refusal;
use crate::ops::refused_by_store;
use crate::ports::ledger::{Reading, Written};

impl Bus {
    /// After a failure the producer retries, because it would take the refusal as final.
    pub(super) async fn keep_lost_correlation(
        &self,
        message: &Message<'_>,
        reading: &Reading,
    ) -> Result<(), Refusal> {
        let (Some(snapshot), Some(story)) = (&message.snapshot, &reading.story) else {
            return Ok(());
        };
        if !story.state.is_erased() || !is_invented_correlation(story.state.correlation_id()) {
            return Ok(());
        }
        let tombstone = Story {
            state: (story.state.clone()).with_correlation(&message.attributes.correlation_id),
            head: story.head,
            version: self.fresh_token(),
        };
        let stories = &self.ports.stories;
        match stories
            .replace(&snapshot.story, story.version, &tombstone, None)
            .await
        {
            Ok(Written::Done) => Ok(()),
            Ok(Written::Lost) => Err(contention()),
            Err(error) => Err(refused_by_store("stories.replace", &error)),
        }
    }
}
