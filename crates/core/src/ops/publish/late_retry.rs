//! A retry that comes when the topic may have forgotten the message asks the archive.
//!
//! An attempt can end between PUBLISH and MARK. The topic drops a second publication for five minutes.
//! After that, only the archive knows of the first.

use std::time::Duration;

use storybus_json::Document;

use super::check::Message;
use crate::bus::Bus;
use crate::domain::time::Millis;
use crate::ports::ledger::Reading;
use crate::ports::topic::DEDUPLICATION;

/// Until this time after the first attempt, a retry's publication reaches the topic while it still drops copies.
const PROMPT: Duration = DEDUPLICATION.saturating_sub(Duration::from_secs(60));
/// How far the archive's clock may be behind that of the first attempt.
const CLOCK_SKEW: Duration = Duration::from_secs(5);
const ARCHIVE_TIMEOUT: Duration = Duration::from_secs(3);

impl Bus {
    /// The epoch that a duplicate snapshot got when it was published, if its producer wants to know.
    ///
    /// The story has the epoch of its last snapshot. Only for an earlier one is the archive asked.
    pub(super) async fn first_epoch(&self, message: &Message<'_>, reading: &Reading) -> Option<u64> {
        let story = reading.story.as_ref().filter(|_| message.wants_epoch())?;
        let epoch = story.state.epoch()?;
        if story.head == message.key.message_id {
            return Some(epoch);
        }
        let snapshot = message.snapshot.as_ref()?;
        if snapshot.lost_epoch.is_some() {
            return snapshot.lost_epoch;
        }
        let since = reading.record.as_ref()?.first_attempt_at().minus(CLOCK_SKEW);
        let key = &message.key;
        let archived =
            (self.ports.archive).publication_since(&key.workspace, key.message_id, since, ARCHIVE_TIMEOUT);
        archived.await.ok()??.head.attributes.story_epoch
    }

    /// When an attempt since `first` has published the message, if the retry is late and the archive knows.
    ///
    /// An archive that fails or is behind counts as not having the message: a copy is better than a loss, or than
    /// a story that waits.
    pub(super) async fn archived_at(
        &self,
        message: &Message<'_>,
        first: Millis,
        now: Millis,
    ) -> Option<Millis> {
        if first.until(now) < PROMPT {
            return None;
        }
        // An older publication is of another record: an id is free after 7 days, but stays archived for longer.
        let since = first.minus(CLOCK_SKEW);
        let (workspace, message_id) = (&message.key.workspace, message.key.message_id);
        let archive = &self.ports.archive;
        let archived = match archive
            .publication_since(workspace, message_id, since, ARCHIVE_TIMEOUT)
            .await
        {
            Ok(archived) => archived?,
            Err(error) => {
                tracing::warn!(%error, %message_id, "cannot ask the archive about a late retry; consumers may get a copy");
                return None;
            }
        };
        let content_hash = Document::parse(&archived.body).ok()?.root().content_hash();
        (content_hash == message.content_hash.0).then_some(archived.head.published_at)
    }
}
