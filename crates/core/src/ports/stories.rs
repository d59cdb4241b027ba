//! Stories, as operators list and repair them.

use async_trait::async_trait;
use futures::future::try_join_all;
use storybus_protocol::id::{MessageId, WorkspaceId};

use super::StoreError;
use super::audit::AuditEntry;
use super::ledger::Written;
use crate::domain::archived::Position;
use crate::domain::record::{Story, StoryKey, Token};
use crate::domain::time::Millis;

/// A story with its name.
#[derive(Debug, Clone, PartialEq)]
pub struct NamedStory {
    /// Its place in the list.
    pub position: Position,
    /// Its id. Absent if it was last written by a release that did not store ids.
    pub story_id: Option<String>,
    /// When its first snapshot was recorded.
    pub begun_at: Option<Millis>,
    /// Its state in the ledger.
    pub story: Story,
}

/// The stories that the ledger keeps.
#[async_trait]
pub trait Stories: Send + Sync {
    /// Lists up to `limit` stories of a workspace after `after`, the newest first. Erased ones are
    /// left out.
    async fn list(
        &self,
        workspace: &WorkspaceId,
        after: Option<&Position>,
        limit: usize,
    ) -> Result<Vec<NamedStory>, StoreError>;

    /// Gets a story, also an erased one. Sees every write of the ledger that was answered before the call.
    async fn get(&self, key: &StoryKey) -> Result<Option<NamedStory>, StoreError>;

    /// The head of each story, as [`get`](Self::get) would give it. The keys differ from each other.
    async fn heads(&self, keys: &[StoryKey]) -> Result<Vec<Option<MessageId>>, StoreError> {
        let found = try_join_all(keys.iter().map(|key| self.get(key))).await?;
        Ok(found.into_iter().map(|named| Some(named?.story.head)).collect())
    }

    /// Replaces a story, in one write with the audit entry. `Lost` unless it has the version `read`.
    async fn replace(
        &self,
        key: &StoryKey,
        read: Token,
        story: &Story,
        audit: Option<&AuditEntry>,
    ) -> Result<Written, StoreError>;

    /// Whether the text is a position of this list.
    fn is_position(&self, position: &Position) -> bool;
}
