//! The rights to the activity and to single messages.

use storybus_core::domain::archived::{Archived, Head};
use storybus_core::domain::record::StoryKey;
use storybus_core::domain::refusal::Refusal;
use storybus_core::ops::lookup::message_not_found;
use storybus_core::ops::refused_by_store;
use storybus_protocol::admin::{Difference, MessageTrace, RuleCounts};
use storybus_protocol::id::{ConnectionId, CorrelationId, MessageId, Parsed};
use storybus_protocol::rights::{Action, ReadMessage, ReadStory, TraceMessage, ViewActivity, ViewWorkspace};

use super::Inspector;
use crate::history::{ActivityPage, ActivityQuery, Correlated, Neighbours, anonymize_consumers};

impl Inspector<ViewActivity> {
    /// Lists what was accepted and refused. A producer gets only its own messages.
    pub async fn activity_list(&self, query: &ActivityQuery<'_>) -> Result<ActivityPage, Refusal> {
        let producer = self
            .caller()
            .producer_id()
            .map(ConnectionId::as_str)
            .or(query.producer);
        self.reader
            .activity_list(self.workspace(), &ActivityQuery { producer, ..*query })
            .await
    }

    /// Counts the latest refusals by rule. A producer gets only its own.
    pub async fn refusal_counts(&self, producer: Option<&str>) -> Result<RuleCounts, Refusal> {
        let producer = self.caller().producer_id().map(ConnectionId::as_str).or(producer);
        self.reader.refusal_counts(self.workspace(), producer).await
    }

    /// Finds the stories and the newest messages with a correlation id. A producer gets only its own messages.
    pub async fn messages_correlated(
        &self,
        correlation: CorrelationId,
        limit: usize,
    ) -> Result<Correlated, Refusal> {
        self.reader
            .messages_correlated(self.handle.id(), correlation, self.caller().producer_id(), limit)
            .await
    }
}

impl Inspector<TraceMessage> {
    /// Traces a message. A producer finds only what it sent, without the consumers' names and
    /// reasons. A consumer finds only what was put into its queue, and only its own deliveries.
    pub async fn message_trace(&self, message_id: Parsed<MessageId>) -> Result<MessageTrace, Refusal> {
        Ok(self.trace_with_head(message_id).await?.0)
    }

    /// Whether this message is a snapshot that a newer one has replaced.
    /// The caller must be able to [trace](Inspector::message_trace) the message.
    pub async fn is_outdated_snapshot(&self, message_id: Parsed<MessageId>) -> Result<bool, Refusal> {
        let (trace, head) = self.trace_with_head(message_id).await?;
        let snapshot = head.filter(|head| head.attributes.is_snapshot());
        let Some(digest) = snapshot.and_then(|head| head.about.story) else {
            return Ok(false);
        };
        let workspace = self.handle.id().clone();
        let key = StoryKey { workspace, digest };
        let Some(named) = self.reader.story_stored(&key).await? else {
            return Ok(false);
        };
        let newest = self.reader.newest_published(&key, named.story.head).await;
        let newest = newest.map_err(|error| refused_by_store("is_outdated_snapshot", &error))?;
        Ok(newest != trace.message_id)
    }
}

impl<R> Inspector<R> {
    async fn trace_with_head(
        &self,
        message_id: Parsed<MessageId>,
    ) -> Result<(MessageTrace, Option<Head>), Refusal> {
        let (mut trace, head) = self.reader.message_trace(self.workspace(), message_id).await?;
        if let Some(own) = self.caller().producer_id() {
            if *own != trace.producer_id {
                return Err(message_not_found());
            }
            anonymize_consumers(&mut trace);
        }
        if let Some(own) = self.caller().consumer() {
            trace.consumers.retain(|it| it.client_id == own.connection.id);
            trace.failing.retain(|it| it.client_id == own.connection.id);
            if !self.reader.was_queued_for(own, &trace, head.as_ref()).await? {
                return Err(message_not_found());
            }
        }
        Ok((trace, head))
    }
}

impl Inspector<ReadMessage> {
    /// Reads a message that the caller can [trace](Inspector::message_trace).
    pub async fn message_get(&self, message_id: Parsed<MessageId>) -> Result<Archived, Refusal> {
        if !self.may(Action::ReadStory) {
            self.trace_with_head(message_id).await?;
        }
        self.reader.message_get(self.workspace(), message_id).await
    }
}

impl Inspector<ViewWorkspace> {
    /// Lists the messages before and after one in its story.
    pub async fn message_neighbours(&self, message: MessageId) -> Result<Neighbours, Refusal> {
        let workspace = self.handle.id();
        let found = self.reader.ports().archive.find(workspace, message).await;
        match found
            .map_err(|e| refused_by_store("message_neighbours", &e))?
            .first()
        {
            Some(head) => self.reader.message_neighbours(workspace, head).await,
            None => Ok(Neighbours::default()),
        }
    }
}

impl Inspector<ReadStory> {
    /// Compares the payloads of two messages.
    pub async fn message_difference(
        &self,
        before: Parsed<MessageId>,
        after: Parsed<MessageId>,
    ) -> Result<Difference, Refusal> {
        self.reader
            .message_difference(self.workspace(), before, after)
            .await
    }
}
