//! Replays and redrives with their progress.

use async_trait::async_trait;
use storybus_protocol::id::{JobId, WorkspaceId};

use super::StoreError;
use super::audit::AuditEntry;
use super::ledger::Written;
use crate::domain::job::Job;
use crate::domain::time::Millis;

/// The jobs of all workspaces. Each write is atomic, with its audit entry when it has one.
#[async_trait]
pub trait Jobs: Send + Sync {
    /// Adds a job. `Lost` if its id exists. A message that is published after this call returned
    /// never has an earlier time than one that was published before the call. So a replay whose
    /// range ends before the call misses nothing.
    async fn create(&self, job: &Job, audit: &AuditEntry) -> Result<Written, StoreError>;

    /// Gets a job.
    async fn get(&self, id: &JobId) -> Result<Option<Job>, StoreError>;

    /// Lists up to `limit` jobs of a workspace after `after`, by creation time and id, the newest
    /// first. `after` itself may be gone.
    async fn list(
        &self,
        workspace: &WorkspaceId,
        after: Option<(Millis, &JobId)>,
        limit: usize,
    ) -> Result<Vec<Job>, StoreError>;

    /// Replaces a job. `Lost` unless its stored version is `job.version - 1`.
    async fn update(&self, job: &Job, audit: Option<&AuditEntry>) -> Result<Written, StoreError>;

    /// The ids of unfinished jobs, of all workspaces or of one, the oldest first.
    async fn unfinished(&self, workspace: Option<&WorkspaceId>) -> Result<Vec<JobId>, StoreError>;
}
