//! The registry of workspaces.

use std::sync::Arc;

use async_trait::async_trait;
use storybus_protocol::id::WorkspaceId;

use super::StoreError;
use super::audit::AuditEntry;
use crate::domain::connection::Workspace;

/// Why a write to the registry was not done.
#[derive(Debug, Clone, thiserror::Error)]
pub enum RegistryError {
    /// There is no such workspace or connection.
    #[error("no such entry")]
    NotFound,
    /// Another write was faster: read again and decide again.
    #[error("changed meanwhile")]
    Changed,
    /// The workspace still has connections.
    #[error("workspace is not empty")]
    NotEmpty,
    /// The `system_id` belongs to another producer.
    #[error("system_id is taken")]
    SystemIdTaken(String),
    /// The AWS role belongs to another producer of the workspace.
    #[error("role_arn is taken")]
    RoleTaken,
    /// AWS knows no such reader's role.
    #[error("the reader's role does not exist")]
    NoSuchReader,
    /// The engine supports no more workspaces.
    #[error("too many workspaces")]
    WorkspaceLimit,
    /// The engine supports no more consumers in this workspace.
    #[error("too many consumers")]
    ConsumerLimit,
    /// No operator could log in after this write.
    #[error("last operator that can log in")]
    LastOperator,
    /// The store failed.
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// The workspaces. Each write is atomic with its audit entry.
#[async_trait]
pub trait Workspaces: Send + Sync {
    /// Adds a workspace with a new id.
    async fn create(&self, workspace: &Workspace, audit: &AuditEntry) -> Result<(), RegistryError>;

    /// Gets a workspace. On AWS it may come from a cache that is up to 60 s old; SQLite sees every
    /// write at once.
    async fn get(&self, id: &WorkspaceId) -> Result<Option<Workspace>, StoreError>;

    /// The same for every request: a store that has it in memory need not copy it.
    async fn get_shared(&self, id: &WorkspaceId) -> Result<Option<Arc<Workspace>>, StoreError> {
        Ok(self.get(id).await?.map(Arc::new))
    }

    /// Lists up to `limit` workspaces after `after`, by id.
    async fn list(&self, after: Option<&WorkspaceId>, limit: usize) -> Result<Vec<Workspace>, StoreError>;

    /// Replaces a workspace. Fails with [`RegistryError::Changed`] unless its stored version is
    /// `workspace.version - 1`.
    async fn update(&self, workspace: &Workspace, audit: &AuditEntry) -> Result<(), RegistryError>;

    /// Deletes a workspace that has no connections. The next sweeps remove its stories and snapshots.
    async fn delete(&self, id: &WorkspaceId, audit: &AuditEntry) -> Result<(), RegistryError>;
}
