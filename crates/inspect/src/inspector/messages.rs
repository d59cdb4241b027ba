//! The rights to the activity and to single messages.

use storybus_core::domain::archived::{Archived, Head};
use storybus_core::domain::record::StoryKey;
use storybus_core::domain::refusal::Refusal;
use storybus_core::ops::lookup::message_not_found;
use storybus_core::ops::refused_by_store;
use storybus_core::ops::rights::Action;
use storybus_protocol::admin::{Difference, MessageTrace, RuleCounts};
use storybus_protocol::id::{ConnectionId, CorrelationId, MessageId, WorkspaceId};

use super::Inspector;
use crate::history::{ActivityPage, ActivityQuery, Correlated, Neighbours, anonymize_consumers};

impl Inspector {
    /// Lists what was accepted and refused. A producer gets only its own messages.
    pub async fn activity_list(
        &self,
        tenant: &str,
        query: &ActivityQuery<'_>,
    ) -> Result<ActivityPage, Refusal> {
        self.caller.authorize(Action::ViewActivity, tenant, "")?;
        let producer = self
            .caller
            .producer_id()
            .map(ConnectionId::as_str)
            .or(query.producer);
        self.reader
            .activity_list(tenant, &ActivityQuery { producer, ..*query })
            .await
    }

    /// Counts the latest refusals by rule. A producer gets only its own.
    pub async fn refusal_counts(&self, tenant: &str, producer: Option<&str>) -> Result<RuleCounts, Refusal> {
        self.caller.authorize(Action::ViewActivity, tenant, "")?;
        let producer = self.caller.producer_id().map(ConnectionId::as_str).or(producer);
        self.reader.refusal_counts(tenant, producer).await
    }

    /// Finds the stories and the newest messages with a correlation id. A producer gets only its own messages.
    pub async fn messages_correlated(
        &self,
        workspace: &WorkspaceId,
        correlation: CorrelationId,
        limit: usize,
    ) -> Result<Correlated, Refusal> {
        self.caller
            .authorize(Action::ViewActivity, workspace.as_str(), "")?;
        self.reader
            .messages_correlated(workspace, correlation, self.caller.producer_id(), limit)
            .await
    }

    /// Traces a message. A producer finds only what it sent, without the consumers' names and
    /// reasons. A consumer finds only what was put into its queue, and only its own deliveries.
    pub async fn message_trace(&self, tenant: &str, message_id: &str) -> Result<MessageTrace, Refusal> {
        Ok(self.trace_with_head(tenant, message_id).await?.0)
    }

    async fn trace_with_head(
        &self,
        tenant: &str,
        message_id: &str,
    ) -> Result<(MessageTrace, Option<Head>), Refusal> {
        self.caller.authorize(Action::TraceMessage, tenant, "")?;
        let (mut trace, head) = self.reader.message_trace(tenant, message_id).await?;
        if let Some(own) = self.caller.producer_id() {
            if *own != trace.producer_id {
                return Err(message_not_found());
            }
            anonymize_consumers(&mut trace);
        }
        if let Some(own) = self.caller.consumer() {
            trace.consumers.retain(|it| it.client_id == own.connection.id);
            trace.failing.retain(|it| it.client_id == own.connection.id);
            if !self.reader.was_queued_for(own, &trace, head.as_ref()).await? {
                return Err(message_not_found());
            }
        }
        Ok((trace, head))
    }

    /// Reads a message that the caller can [trace](Self::message_trace).
    pub async fn message_get(&self, tenant: &str, message_id: &str) -> Result<Archived, Refusal> {
        self.caller.authorize(Action::ReadMessage, tenant, "")?;
        if !self.caller.may(Action::ReadStory, tenant) {
            self.message_trace(tenant, message_id).await?;
        }
        self.reader.message_get(tenant, message_id).await
    }

    /// Whether this message is a snapshot that a newer one has replaced.
    /// The caller must be able to [trace](Self::message_trace) the message.
    pub async fn is_outdated_snapshot(&self, tenant: &str, message_id: &str) -> Result<bool, Refusal> {
        let (trace, head) = self.trace_with_head(tenant, message_id).await?;
        let snapshot = head.filter(|head| head.attributes.is_snapshot());
        let Some(digest) = snapshot.and_then(|head| head.about.story) else {
            return Ok(false);
        };
        let workspace = self.reader.host.tenant_get(tenant).await?.id;
        let key = StoryKey { workspace, digest };
        let Some(named) = self.reader.story_stored(&key).await? else {
            return Ok(false);
        };
        let newest = self.reader.newest_published(&key, named.story.head).await;
        let newest = newest.map_err(|error| refused_by_store("is_outdated_snapshot", &error))?;
        Ok(newest != trace.message_id)
    }

    /// Lists the messages before and after one in its story.
    pub async fn message_neighbours(&self, tenant: &str, message: MessageId) -> Result<Neighbours, Refusal> {
        let workspace = self.caller.tenant_get(tenant).await?.id;
        let found = self.reader.ports().archive.find(&workspace, message).await;
        match found
            .map_err(|e| refused_by_store("message_neighbours", &e))?
            .first()
        {
            Some(head) => self.reader.message_neighbours(&workspace, head).await,
            None => Ok(Neighbours::default()),
        }
    }

    /// Compares the payloads of two messages.
    pub async fn message_difference(
        &self,
        tenant: &str,
        before: &str,
        after: &str,
    ) -> Result<Difference, Refusal> {
        self.caller.authorize(Action::ReadStory, tenant, "")?;
        self.reader.message_difference(tenant, before, after).await
    }
}
