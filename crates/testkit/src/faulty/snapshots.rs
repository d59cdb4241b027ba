//! The ports of the present state and of erasure, wrapped.

use std::sync::Arc;

use async_trait::async_trait;
use storybus_core::domain::archived::{Archived, Position};
use storybus_core::domain::record::StoryKey;
use storybus_core::domain::time::Millis;
use storybus_core::ports::eraser::{ErasedPart, ErasureScope};
use storybus_core::ports::snapshots::{SnapshotPart, SnapshotQuery};
use storybus_core::ports::{Eraser, Snapshots, StoreError};
use storybus_protocol::id::WorkspaceId;

use super::ports::through;
use super::{Call, Faulty, Outcome};

impl Outcome for SnapshotPart {}
impl Outcome for ErasedPart {}
impl Outcome for bool {}

#[async_trait]
impl<P: Snapshots + ?Sized + 'static> Snapshots for Faulty<P> {
    async fn get(&self, story: &StoryKey) -> Result<Option<Archived>, StoreError> {
        through!(self, SnapshotRead, |inner, story| inner.get(&story))
    }

    async fn read(&self, workspace: &WorkspaceId, query: &SnapshotQuery) -> Result<SnapshotPart, StoreError> {
        through!(self, SnapshotRead, |inner, workspace, query| inner
            .read(&workspace, &query))
    }

    async fn newest_first(
        &self,
        workspace: &WorkspaceId,
        after: Option<&Position>,
        limit: usize,
    ) -> Result<Vec<Archived>, StoreError> {
        let after = after.cloned();
        through!(self, SnapshotRead, |inner, workspace| inner.newest_first(
            &workspace,
            after.as_ref(),
            limit
        ))
    }

    fn lags(&self) -> bool {
        self.inner.lags()
    }

    async fn is_complete(&self, workspace: &WorkspaceId, until: Millis) -> Result<bool, StoreError> {
        through!(self, SnapshotRead, |inner, workspace| inner
            .is_complete(&workspace, until))
    }
}

#[async_trait]
impl<P: Eraser + ?Sized + 'static> Eraser for Faulty<P> {
    async fn erase(&self, scope: &ErasureScope, after: Option<&Position>) -> Result<ErasedPart, StoreError> {
        let after = after.cloned();
        through!(self, Erase, |inner, scope| inner.erase(&scope, after.as_ref()))
    }
}
