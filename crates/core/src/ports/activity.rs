//! The log of refused publishes.

use async_trait::async_trait;
use storybus_protocol::id::WorkspaceId;

use super::StoreError;
use crate::domain::activity::RefusedPublish;
use crate::domain::archived::Position;
use crate::domain::time::Millis;

/// How long a refusal is kept.
pub const ACTIVITY_RETENTION: std::time::Duration = std::time::Duration::from_secs(30 * 24 * 3600);

/// The refused publishes, the newest first. Entries may appear late. A crash or a flood of refusals
/// may lose some.
#[async_trait]
pub trait ActivityLog: Send + Sync {
    /// Adds a refusal. Never waits; drops it if there is no room.
    fn note(&self, refusal: RefusedPublish);

    /// Lists up to `limit` refusals of a workspace before `before`, with their positions. It may
    /// leave out refusals before `since`, where that saves reads.
    async fn list(
        &self,
        workspace: &WorkspaceId,
        since: Millis,
        before: Option<&Position>,
        limit: usize,
    ) -> Result<Vec<(Position, RefusedPublish)>, StoreError>;

    /// A position from which [`list`](Self::list) skips entries of this time and later without
    /// reading them. `None` if the engine has none.
    async fn seek(&self, _time: Millis) -> Result<Option<Position>, StoreError> {
        Ok(None)
    }

    /// Whether the text is a position of this log.
    fn is_position(&self, position: &Position) -> bool;
}
