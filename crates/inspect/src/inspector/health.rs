//! The rights to health and findings.

use storybus_core::domain::refusal::Refusal;
use storybus_core::ops::admin::{MAX_PAGE, Page};
use storybus_core::ops::refused_by_store;
use storybus_core::ops::rights::{BusHandle, QueueHandle};
use storybus_protocol::health::{FindingList, Health, ProducerHealth};
use storybus_protocol::restore::{RefusedStory, RestoreStatus};
use storybus_protocol::rights::{ViewAccount, ViewQueue, ViewWorkspace};

use super::Inspector;
use crate::health::RefusedStoryScope;
use crate::reader::Reader;

/// The most refused stories that the status of a restore names.
const STORIES_OF_A_RESTORE: usize = 100;

/// Lists the findings of one workspace, or of all that the caller may see. A page covers up to `limit` consumers.
pub async fn findings(
    bus: &BusHandle<ViewAccount>,
    only: Option<&str>,
    after: Option<&str>,
    limit: usize,
) -> Result<FindingList, Refusal> {
    let mut workspaces = Vec::new();
    let mut next = None;
    match only {
        Some(id) => workspaces.push(bus.caller().workspace(id, ViewWorkspace).await?.stored().clone()),
        None => loop {
            let page = bus.tenant_list(next.as_deref(), MAX_PAGE).await?;
            workspaces.extend(page.entries);
            next = page.next;
            if next.is_none() {
                break;
            }
        },
    }
    Reader::new(bus.caller().bus())
        .findings(&workspaces, after, limit)
        .await
}

/// Reads the health of a consumer.
pub async fn health_of(queue: &QueueHandle<ViewQueue>) -> Result<Health, Refusal> {
    // The caller's own copy lacks what it may not see, such as who has paused it.
    Reader::new(queue.caller().bus())
        .health_of(&queue.consumer())
        .await
}

impl Inspector<ViewWorkspace> {
    /// Lists the health of a workspace's consumers.
    pub async fn health_list(&self, after: Option<&str>, limit: usize) -> Result<Page<Health>, Refusal> {
        self.reader.health_list(self.workspace(), after, limit).await
    }

    /// Lists the health of a workspace's producers.
    pub async fn producer_health_list(
        &self,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Page<ProducerHealth>, Refusal> {
        self.reader
            .producer_health_list(self.workspace(), after, limit)
            .await
    }

    /// Reads what is left to do after a restore.
    pub async fn restore_status(&self) -> Result<RestoreStatus, Refusal> {
        let mut status = self.handle.restore_progress().await?;
        if let Some(open) = &mut status.open {
            let refused = self
                .reader
                .refused_stories(self.handle.id(), RefusedStoryScope::All)
                .await;
            let refused = refused.map_err(|error| refused_by_store("restore_status", &error))?;
            let marked = refused.len();
            // The bus keeps no id of a story of which it has accepted nothing.
            let named = refused
                .into_iter()
                .filter_map(|it| Some(RefusedStory::new(it.story?.story_id?, it.refused.rule)));
            open.stories = named.take(STORIES_OF_A_RESTORE).collect();
            open.has_more_stories = marked > open.stories.len();
        }
        Ok(status)
    }
}
