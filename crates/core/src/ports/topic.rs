//! Publication to every consumer of a workspace.

use std::time::Duration;

use async_trait::async_trait;

use super::StoreError;
use super::ledger::{NewRecord, Recorded};
use crate::domain::message::Publication;
use crate::domain::record::{Story, StoryKey};

/// How long the topic drops further publications of the same message id.
pub const DEDUPLICATION: Duration = Duration::from_secs(300);

/// A publication that was not confirmed.
#[derive(Debug, Clone, thiserror::Error)]
pub enum PublishError {
    /// This call has certainly published nothing: it was rejected or throttled, or never sent.
    #[error("publication refused: {reason}")]
    Refused {
        /// For the log.
        reason: String,
        /// Whether the same call may succeed in a moment.
        retryable: bool,
    },
    /// It may have been published: the answer was lost or late.
    #[error("outcome of the publication is unknown: {reason}")]
    Unknown {
        /// For the log.
        reason: String,
    },
}

/// The topics, one for each workspace.
#[async_trait]
pub trait Topic: Send + Sync {
    /// Publishes one message to every consumer whose filter matches, in one attempt that takes at
    /// most `timeout`.
    ///
    /// Messages with one correlation id reach each queue in the order in which their publications
    /// were confirmed. If the message id was published within the last 5 minutes, the call succeeds
    /// and the message is dropped. An engine that can check the claim in the same transaction does
    /// so, and refuses if another attempt holds it or its time is over. The others rely on
    /// `timeout` alone.
    async fn publish(&self, publication: &Publication, timeout: Duration) -> Result<(), PublishError>;

    /// The one step for a new message, if topic and ledger are one database. Without it, and for a
    /// record that was left in flight, the bus takes the separate steps.
    fn transaction(&self) -> Option<&dyn PublishTransaction> {
        None
    }
}

/// RECORD, PUBLISH and MARK as one transaction.
#[async_trait]
pub trait PublishTransaction: Send + Sync {
    /// What the story probably is, without a read. A wrong guess costs only time, because
    /// [`record_and_publish`](Self::record_and_publish) checks the story's version.
    fn guess(&self, story: &StoryKey) -> Option<Story>;

    /// Does all three or nothing, under the conditions of [`Ledger::record`](super::Ledger::record).
    /// For [an event of a story](Publication::event_story) that is erased, it answers `StoryMoved`.
    /// Once the publication's claim is over, it answers `Unavailable`.
    async fn record_and_publish(
        &self,
        new: NewRecord,
        publication: Publication,
    ) -> Result<Recorded, StoreError>;
}
