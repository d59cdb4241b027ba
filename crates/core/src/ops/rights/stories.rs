//! The rights to the archive and to stories.

use storybus_protocol::admin::{ErasurePreview, HandoverMembers};
use storybus_protocol::id::ConnectionId;

use super::{Action, Principal};
use crate::domain::archived::Archived;
use crate::domain::job::Job;
use crate::domain::refusal::Refusal;
use crate::ops::jobs::{ArchivePage, ReplayMembers};
use crate::ops::publish::{PublishRequest, Published};

checked! {
    /// Lists the archived messages that a replay would select, and records the download.
    fn message_list(tenant: &str, members: &ReplayMembers, after: Option<&str>, limit: usize) -> ArchivePage,
        needs ReadStory in tenant, with actor;
    /// Ends the marks and alerts for a story's refusals until now.
    fn story_dismiss_refusals(tenant: &str, story_id: &str) -> (),
        needs RepairStory in tenant, with actor;
    /// Makes a producer the owner of a story.
    fn story_hand_over(tenant: &str, story_id: &str, members: &HandoverMembers) -> ConnectionId,
        needs RepairStory in tenant, with actor;
    /// Says what an erasure would remove.
    fn erasure_preview(tenant: &str, story_id: &str) -> ErasurePreview,
        needs EraseStory in tenant;
    /// Starts the erasure of a story.
    fn erasure_start(tenant: &str, story_id: &str) -> Job,
        needs EraseStory in tenant, with actor;
}

impl Principal {
    /// Validates a message with a producer's permissions. A producer always uses its own.
    pub async fn validate_as(
        &self,
        tenant: &str,
        producer: &str,
        request: &PublishRequest,
    ) -> Result<Published, Refusal> {
        self.authorize(Action::TryMessage, tenant, "")?;
        let producer = self.producer_id().map_or(producer, ConnectionId::as_str);
        self.bus.validate_as(tenant, producer, request).await
    }

    /// Records that messages leave the bus. Call it before they do.
    pub async fn audit_download(&self, what: &str, subject: &[&str; 2], count: usize) -> Result<(), Refusal> {
        self.authorize(Action::ReadMessage, subject[0], "")?;
        self.bus.audit_download(&self.actor, what, subject, count).await
    }

    /// Reads a story's last snapshot.
    pub async fn snapshot(&self, tenant: &str, story_id: &str) -> Result<Archived, Refusal> {
        self.authorize(Action::ReadStory, tenant, "")?;
        self.bus
            .snapshot(&self.bus.tenant_get(tenant).await?, story_id)
            .await
    }

    /// Makes the bus take a story's next snapshot as a first one.
    pub async fn story_reset(&self, tenant: &str, story_id: &str) -> Result<(), Refusal> {
        self.authorize(Action::RepairStory, tenant, "")?;
        let if_erased = self.authorize(Action::EraseStory, tenant, "");
        self.bus
            .story_reset(&self.actor, if_erased, tenant, story_id)
            .await
    }
}
