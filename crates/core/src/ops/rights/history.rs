//! The rights to the activity, messages and stories.

use storybus_protocol::admin::{ErasurePreview, HandoverMembers};
use storybus_protocol::id::{ConnectionId, CorrelationId, WorkspaceId};

use super::{Action, Principal};
use crate::domain::archived::{Archived, Head};
use crate::domain::job::Job;
use crate::domain::record::StoryKey;
use crate::domain::refusal::Refusal;
use crate::ops::admin::Page;
use crate::ops::health::RefusedStoryScope;
use crate::ops::history::{
    ActivityPage, ActivityQuery, ChangedStory, Difference, MarkedStory, MessageTrace, Neighbours, RuleCounts,
    StoryDetail, StoryFilter, StoryHistory, StoryStatus, StoryTimeline, StoryTrouble, TitledStory,
    message_not_found,
};
use crate::ops::jobs::{ArchivePage, ReplayMembers};
use crate::ops::publish::{PublishRequest, Published};
use crate::ops::refused_by_store;

checked! {
    /// Compares the payloads of two messages.
    fn message_difference(tenant: &str, before: &str, after: &str) -> Difference,
        needs ReadStory in tenant;
    /// Lists a story's messages without content, the oldest first.
    fn story_timeline(tenant: &str, story_id: &str, after: Option<&str>, limit: usize) -> StoryTimeline,
        needs ViewWorkspace in tenant;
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
    /// Lists what was accepted and refused. A producer gets only its own messages.
    pub async fn activity_list(
        &self,
        tenant: &str,
        query: &ActivityQuery<'_>,
    ) -> Result<ActivityPage, Refusal> {
        self.authorize(Action::ViewActivity, tenant, "")?;
        let producer = self.producer_id().map(ConnectionId::as_str).or(query.producer);
        self.bus
            .activity_list(tenant, &ActivityQuery { producer, ..*query })
            .await
    }

    /// Counts the latest refusals by rule. A producer gets only its own.
    pub async fn refusal_counts(&self, tenant: &str, producer: Option<&str>) -> Result<RuleCounts, Refusal> {
        self.authorize(Action::ViewActivity, tenant, "")?;
        let producer = self.producer_id().map(ConnectionId::as_str).or(producer);
        self.bus.refusal_counts(tenant, producer).await
    }

    /// Lists the newest messages with a correlation id. A producer gets only its own.
    pub async fn messages_correlated(
        &self,
        workspace: &WorkspaceId,
        correlation: CorrelationId,
        limit: usize,
    ) -> Result<Vec<Head>, Refusal> {
        self.authorize(Action::ViewActivity, workspace.as_str(), "")?;
        let mut heads = self
            .bus
            .messages_correlated(workspace, correlation, limit)
            .await?;
        heads.retain(|head| {
            self.producer_id()
                .is_none_or(|own| *own == head.attributes.producer_id)
        });
        Ok(heads)
    }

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

    /// Traces a message. A producer finds only what it sent, without the consumers' names and
    /// reasons. A consumer finds only what was put into its queue, and only its own deliveries.
    pub async fn message_trace(&self, tenant: &str, message_id: &str) -> Result<MessageTrace, Refusal> {
        self.authorize(Action::TraceMessage, tenant, "")?;
        let mut trace = self.bus.message_trace(tenant, message_id).await?;
        if let Some(own) = self.producer_id() {
            if *own != trace.producer {
                return Err(message_not_found());
            }
            trace.anonymize_consumers();
        }
        if let Some(own) = self.consumer() {
            trace
                .consumers
                .retain(|other| other.consumer == own.connection.id);
            if !self.bus.was_queued_for(own, &trace).await? {
                return Err(message_not_found());
            }
        }
        Ok(trace)
    }

    /// Reads a message that the caller can [trace](Self::message_trace).
    pub async fn message_get(&self, tenant: &str, message_id: &str) -> Result<Archived, Refusal> {
        self.authorize(Action::ReadMessage, tenant, "")?;
        if !self.may(Action::ReadStory, tenant) {
            self.message_trace(tenant, message_id).await?;
        }
        self.bus.message_get(tenant, message_id).await
    }

    /// Whether this message is a snapshot that a newer one has replaced.
    /// The caller must be able to [trace](Self::message_trace) the message.
    pub async fn is_outdated_snapshot(&self, tenant: &str, message_id: &str) -> Result<bool, Refusal> {
        let trace = self.message_trace(tenant, message_id).await?;
        let snapshot = trace.archived.filter(|head| head.attributes.is_snapshot());
        let Some(digest) = snapshot.and_then(|head| head.about.story) else {
            return Ok(false);
        };
        let workspace = self.bus.tenant_get(tenant).await?.id;
        let key = StoryKey { workspace, digest };
        let Some(named) = self.bus.story_stored(&key).await? else {
            return Ok(false);
        };
        let newest = self.bus.newest_published(&key, named.story.head).await;
        let newest = newest.map_err(|error| refused_by_store("is_outdated_snapshot", &error))?;
        Ok(newest != trace.message_id)
    }

    /// Lists the messages before and after one in its story.
    pub async fn message_neighbours(&self, tenant: &str, head: &Head) -> Result<Neighbours, Refusal> {
        self.authorize(Action::ViewWorkspace, tenant, "")?;
        self.bus
            .message_neighbours(&self.bus.tenant_get(tenant).await?.id, head)
            .await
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

    /// Checks the right to see stories, and says how much of them.
    fn story_detail(&self, tenant: &str) -> Result<StoryDetail, Refusal> {
        self.authorize(Action::ViewWorkspace, tenant, "")?;
        Ok(if self.may(Action::ReadStory, tenant) {
            StoryDetail::Content
        } else {
            StoryDetail::Metadata
        })
    }

    /// Says what is open in a story, and which snapshot each consumer has.
    pub async fn story_status(&self, tenant: &str, story_id: &str) -> Result<StoryStatus, Refusal> {
        self.bus
            .story_status(tenant, self.story_detail(tenant)?, story_id)
            .await
    }

    /// Finds the troubles of the stories with these digests.
    pub async fn story_troubles(
        &self,
        tenant: &str,
        stories: &[[u8; 16]],
    ) -> Result<Vec<Vec<StoryTrouble>>, Refusal> {
        self.bus
            .story_troubles(tenant, self.story_detail(tenant)?, stories)
            .await
    }

    /// Searches stories, the one begun last first.
    pub async fn story_search(
        &self,
        tenant: &str,
        search: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Page<TitledStory>, Refusal> {
        self.bus
            .story_search(tenant, self.story_detail(tenant)?, search, after, limit)
            .await
    }

    /// Lists the stories that have a mark.
    pub async fn marked_stories(
        &self,
        tenant: &str,
        mark: StoryTrouble,
        filter: &StoryFilter<'_>,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Page<MarkedStory>, Refusal> {
        self.bus
            .marked_stories(tenant, self.story_detail(tenant)?, (mark, filter), after, limit)
            .await
    }

    /// The ids of the known stories that a refusal marks, the newest refusal first.
    pub async fn refused_story_ids(
        &self,
        workspace: &WorkspaceId,
        scope: RefusedStoryScope,
    ) -> Result<Vec<String>, Refusal> {
        self.authorize(Action::ViewWorkspace, workspace.as_str(), "")?;
        let all = self.bus.refused_stories(workspace, scope).await;
        let all = all.map_err(|e| refused_by_store("refused_story_ids", &e))?;
        let known = all.into_iter().filter_map(|it| it.story);
        Ok(known.map(|named| named.story_id.unwrap_or_default()).collect())
    }

    /// Searches stories, the one changed last first.
    pub async fn stories_by_change(
        &self,
        tenant: &str,
        filter: &StoryFilter<'_>,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Page<ChangedStory>, Refusal> {
        self.bus
            .stories_by_change(tenant, self.story_detail(tenant)?, filter, after, limit)
            .await
    }

    /// Lists a story's messages with their deliveries and changes, the newest first.
    pub async fn story_history(
        &self,
        tenant: &str,
        story_id: &str,
        before: Option<&str>,
    ) -> Result<StoryHistory, Refusal> {
        self.bus
            .story_history(tenant, self.story_detail(tenant)?, story_id, before)
            .await
    }

    /// The same with the messages' bodies in place of the changes.
    pub async fn story_in_full(
        &self,
        tenant: &str,
        story_id: &str,
        before: Option<&str>,
    ) -> Result<StoryHistory, Refusal> {
        self.bus
            .story_in_full(tenant, self.story_detail(tenant)?, story_id, before)
            .await
    }
}
