//! The list of open takedowns.

use async_trait::async_trait;
use storybus_protocol::id::WorkspaceId;

use super::StoreError;
use super::ledger::Written;
use crate::domain::archived::Position;
use crate::domain::blank_takedown::BlankTakedown;
use crate::domain::open_takedown::OpenTakedown;
use crate::domain::record::{StoryKey, Token};

/// Which entries [`Takedowns::list`] returns.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TakedownQuery {
    /// Only those of this workspace.
    pub workspace: Option<WorkspaceId>,
    /// Only those that are [unexamined](OpenTakedown::unexamined).
    pub only_unexamined: bool,
    /// The last entry of the page before. It may be gone.
    pub after: Option<StoryKey>,
    /// The most entries. A page with fewer is the last one.
    pub limit: usize,
}

/// The open takedowns of all workspaces.
///
/// [RECORD](super::Ledger::record) opens an entry in its own write, if the snapshot is
/// [one that needs it](super::ledger::NewRecord::opens_takedown). It gives the entry the story's new version,
/// raises its `unexamined`, and keeps its progress. REMOVE leaves the entry, and the round deletes it.
///
/// Reads see every write that was answered before the call.
#[async_trait]
pub trait Takedowns: Send + Sync {
    /// Lists entries in a fixed order, in which those of a workspace stand together.
    async fn list(&self, query: &TakedownQuery) -> Result<Vec<OpenTakedown>, StoreError>;

    /// The entry of each story, or [an absent one](OpenTakedown::absent). The keys differ from each other.
    async fn get(&self, stories: &[StoryKey]) -> Result<Vec<OpenTakedown>, StoreError>;

    /// Stores each entry with the new `version`, or deletes it if it is closed. An entry is `Lost` unless
    /// it still has the version that was read. The stories differ from each other, and each write is separate.
    async fn write(&self, entries: &[OpenTakedown], version: Token) -> Result<Vec<Written>, StoreError>;

    /// Adds blank takedowns to the archive, and to no queue. Returns the positions by which
    /// [`redeliver`](super::QueueControl::redeliver) takes them in a job's last phase.
    ///
    /// Like the topic, it drops a message that it has taken in the last 5 minutes. On an engine that
    /// archives after the topic, they appear late too.
    async fn archive(
        &self,
        workspace: &WorkspaceId,
        blanks: &[BlankTakedown],
    ) -> Result<Vec<Position>, StoreError>;
}
