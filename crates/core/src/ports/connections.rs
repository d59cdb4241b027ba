//! The registry of connections: producers, consumers, operators.

use std::sync::Arc;

use async_trait::async_trait;
use storybus_protocol::id::{ConnectionId, ConnectionKind, WorkspaceId};

use super::StoreError;
use super::audit::AuditEntry;
use super::workspaces::RegistryError;
use crate::domain::connection::{AwsRole, Connection};

/// The connections. Each write is atomic with its audit entry and with the ownership of
/// `system_id`s and AWS roles. A `system_id` belongs to one producer on the whole bus, a role to
/// one producer of its workspace.
///
/// **Queues.** `create` also creates a consumer's queue. When it has returned, the queue gets every
/// message that is accepted from then on and matches the filter. `delete` also deletes the queue.
/// An update that disables or pauses the consumer applies to receives that already wait (see
/// [`Queues::receive`](super::Queues::receive)).
///
/// **Operators.** Once an operator [can administer](Connection::can_administer), there is always one who
/// can. A write after which none could fails with [`RegistryError::LastOperator`]. If two
/// operators disable each other at the same moment, one fails.
#[async_trait]
pub trait Connections: Send + Sync {
    /// Adds a connection with a new id, in an existing workspace.
    async fn create(&self, connection: &Connection, audit: &AuditEntry) -> Result<(), RegistryError>;

    /// Gets a connection. On AWS it may come from a cache that is up to 60 s old; SQLite sees every
    /// write at once.
    async fn get(&self, id: &ConnectionId) -> Result<Option<Connection>, StoreError>;

    /// The same for every request: a store that has it in memory need not copy it.
    async fn get_shared(&self, id: &ConnectionId) -> Result<Option<Arc<Connection>>, StoreError> {
        Ok(self.get(id).await?.map(Arc::new))
    }

    /// Lists up to `limit` connections of one kind after `after`, by id. Operators have no
    /// workspace.
    async fn list(
        &self,
        workspace: Option<&WorkspaceId>,
        kind: ConnectionKind,
        after: Option<&ConnectionId>,
        limit: usize,
    ) -> Result<Vec<Connection>, StoreError>;

    /// Replaces a connection. Fails with [`RegistryError::Changed`] unless its stored version is
    /// `connection.version - 1`.
    async fn update(&self, connection: &Connection, audit: &AuditEntry) -> Result<(), RegistryError>;

    /// Deletes a connection with its `system_id`s and its queue.
    async fn delete(&self, id: &ConnectionId, audit: &AuditEntry) -> Result<(), RegistryError>;

    /// Finds the producer of a workspace with this AWS role, even if it is disabled. May come from
    /// a cache that is up to 60 s old.
    async fn producer_of_role(
        &self,
        workspace: &WorkspaceId,
        account: &str,
        role_name: &str,
    ) -> Result<Option<Connection>, StoreError> {
        const PAGE: usize = 1000;
        let wanted = AwsRole {
            account,
            name: role_name,
        };
        let mut after = None;
        loop {
            let kind = ConnectionKind::Producer;
            let page = self.list(Some(workspace), kind, after.as_ref(), PAGE).await?;
            after = page.last().map(|last| last.id.clone());
            let is_last = page.len() < PAGE;
            let found = page.into_iter().find(|c| c.producer_role() == Some(wanted));
            if found.is_some() || is_last {
                return Ok(found);
            }
        }
    }
}
