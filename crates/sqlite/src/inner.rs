//! What the ports share: the writer, the readers and the state in memory.

use std::sync::Arc;

use storybus_core::domain::time::Millis;
use storybus_core::ports::StoreError;
use storybus_protocol::id::WorkspaceId;

use crate::notes::Notes;
use crate::reader::Reader;
use crate::recent_stories::RecentStories;
use crate::registry::Registry;
use crate::status::Status;
use crate::time::EngineClock;
use crate::write::writer::Writer;

/// One for each open store; every port holds it.
pub(crate) struct Inner {
    pub(crate) registry: Arc<Registry>,
    pub(crate) clock: Arc<EngineClock>,
    /// Since when the queues have recorded their traffic.
    pub(crate) opened_at: Millis,
    pub(crate) notes: Arc<Notes>,
    pub(crate) status: Arc<Status>,
    pub(crate) recent_stories: Arc<RecentStories>,
    pub(crate) writer: Writer,
    /// For short reads that a publish or a receive waits for.
    pub(crate) reader: Reader,
    /// For reads that may take long, by operators and jobs.
    pub(crate) history: Reader,
}

impl Inner {
    /// A workspace's number, given to it on first use.
    pub(crate) async fn number(&self, workspace: &WorkspaceId) -> Result<i64, StoreError> {
        if let Some(number) = self.registry.number(workspace) {
            return Ok(number);
        }
        let workspace = workspace.clone();
        self.writer.beside(move |tx| tx.number(&workspace)).await
    }
}
