//! The archive: every published message with its bytes and attributes, in the order of publication.

use std::time::Duration;

use async_trait::async_trait;
use storybus_protocol::id::{CorrelationId, MessageId, WorkspaceId};

use super::StoreError;
use super::page::PageBudget;
use crate::domain::archived::{Archived, Head, Order, Part, Position, Selection, TimeRange};
use crate::domain::time::Millis;

/// The limits of one read. It ends at the first limit that is met, but returns at least one message
/// if one is selected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PartLimits {
    /// The most selected messages.
    pub messages: usize,
    /// The most messages to look at. If few are selected, the read may return none, with the
    /// position to continue from.
    pub scanned: usize,
    /// The most bytes of the selected bodies together.
    pub bytes: usize,
}

/// A part that an engine fills up to its limits.
pub struct PartBuilder {
    /// The part so far.
    pub part: Part,
    /// The room for selected messages.
    pub budget: PageBudget,
    max_scanned: u64,
}

impl PartBuilder {
    /// An empty part that ends its range.
    #[must_use]
    pub fn new(limits: PartLimits) -> Self {
        Self {
            part: Part::empty(true),
            budget: PageBudget::new(limits.messages, limits.bytes),
            max_scanned: limits.scanned.max(1) as u64,
        }
    }

    /// Whether the read must end before it looks at another message.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.budget.is_spent() || self.part.scanned >= self.max_scanned
    }

    /// Moves past a message, selected or not.
    pub fn advance(&mut self, position: Position, published_at: Millis) {
        self.part.scanned += 1;
        self.part.last = Some(position);
        self.part.last_at = Some(published_at);
    }
}

/// Which messages [`Archive::heads`] lists, and in which order.
#[derive(Debug, Clone)]
pub enum HeadQuery {
    /// Those that have this story digest or this correlation id, each once, following a position.
    Story([u8; 16], Option<CorrelationId>, Order, Option<Position>),
    /// Those before a position, the newest first.
    Newest(Option<Position>),
    /// The first or the last ones of a range.
    Range(TimeRange, Order),
}

/// The published messages of each workspace.
///
/// Messages are in the order of publication, at least for each correlation id, and their times
/// never go back. A message that was published twice (docs/guarantees.md) is there twice. On an engine
/// that archives after the topic, a message may appear some seconds late. A message that is older
/// than [`retention`](Self::retention) is no longer returned: at once, or when the engine's sweeper
/// has deleted it.
#[async_trait]
pub trait Archive: Send + Sync {
    /// How long a message is kept.
    fn retention(&self) -> Duration;

    /// Messages before this time have expired under an earlier, shorter retention. `None` if the
    /// engine knows of none.
    async fn expired_before(&self) -> Result<Option<Millis>, StoreError> {
        Ok(None)
    }

    /// Messages of the workspace up to this time may be deleted, whatever the present retention: for
    /// example because of a size limit. Some of them may still be there, so a replay may begin earlier.
    async fn deleted_until(&self, _workspace: &WorkspaceId) -> Result<Option<Millis>, StoreError> {
        self.expired_before().await
    }

    /// Reads the next part of a range, after `after`. If the part says `end`, the range is
    /// complete: it includes every message whose publish was answered before the call.
    async fn read(
        &self,
        workspace: &WorkspaceId,
        range: TimeRange,
        after: Option<&Position>,
        selection: &Selection,
        limits: PartLimits,
    ) -> Result<Part, StoreError>;

    /// Like [`read`](Self::read), but it does not wait for messages that appear late.
    async fn read_stored(
        &self,
        workspace: &WorkspaceId,
        range: TimeRange,
        after: Option<&Position>,
        selection: &Selection,
        limits: PartLimits,
    ) -> Result<Part, StoreError> {
        self.read(workspace, range, after, selection, limits).await
    }

    /// Messages from this time on may still appear before others that are stored. `None` if the engine
    /// stores each message as it is published.
    async fn incomplete_since(&self) -> Result<Option<Millis>, StoreError> {
        Ok(None)
    }

    /// All publications of a message, the oldest first: one, or two after a late retry.
    async fn find(&self, workspace: &WorkspaceId, message_id: MessageId) -> Result<Vec<Head>, StoreError>;

    /// The first stored publication of a message from the time `since` on, with its body. It does not
    /// wait for messages that appear late. An engine that calls a service gives up after `timeout`.
    async fn publication_since(
        &self,
        workspace: &WorkspaceId,
        message_id: MessageId,
        since: Millis,
        _timeout: Duration,
    ) -> Result<Option<Archived>, StoreError> {
        let heads = self.find(workspace, message_id).await?;
        match heads.iter().find(|head| head.published_at >= since) {
            Some(head) => self.get(workspace, &head.position).await,
            None => Ok(None),
        }
    }

    /// Lists up to `limit` messages without their bodies. Unlike [`read`](Self::read), it does not wait
    /// for messages that appear late.
    async fn heads(
        &self,
        workspace: &WorkspaceId,
        query: HeadQuery,
        limit: usize,
    ) -> Result<Vec<Head>, StoreError>;

    /// Gets the message at a position.
    async fn get(&self, workspace: &WorkspaceId, position: &Position)
    -> Result<Option<Archived>, StoreError>;

    /// Whether the text has the form of a position in this archive.
    fn is_position(&self, position: &Position) -> bool;
}
