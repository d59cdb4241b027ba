//! What happened: activity, stories, single messages and the audit.

use serde_json::Value;
use storybus_protocol::admin::{
    Activity, ArchivedMessage, AuditEntry, Difference, MessageTrace, ReplayMembers, RuleCounts, Story,
    StoryEvent, StoryMessage, StoryStatus, TimelineStory,
};
use storybus_protocol::endpoint::{self, Endpoint as _};
use storybus_protocol::time::Millis;

use super::pager::object_text;
use super::{Document, List, Operator, Pager, parse, with_query};
use crate::error::Error;
use crate::raw_json::RawJson;

/// Activity, stories, messages and the audit.
impl Operator {
    /// Lists accepted and rejected publishes, newest first.
    pub fn activity(&self, workspace: &str) -> Pager<Activity> {
        self.list::<endpoint::ActivityList, _>(&[workspace], &Default::default())
    }

    /// Counts the latest rejections by rule, of all producers or of one.
    pub async fn rejection_counts(
        &self,
        workspace: &str,
        producer: Option<&str>,
    ) -> Result<Document<RuleCounts>, Error> {
        // A malformed id is for the bus to refuse.
        let path = self.path(endpoint::RefusalCounts::DECLARATION, &[workspace]);
        self.get(&with_query(path, producer.map(|id| ("producer", id))))
            .await
    }

    /// Lists the stories of a workspace, newest first.
    pub fn stories(&self, workspace: &str) -> Pager<Story> {
        self.list::<endpoint::StoryList, _>(&[workspace], &Default::default())
    }

    /// Lists the messages of a story, oldest first. [`List::story`] gives the story itself.
    pub fn story_timeline(&self, workspace: &str, story_id: &str) -> Pager<StoryMessage> {
        self.pager::<endpoint::StoryGet, _>(&[workspace, story_id], &Default::default())
    }

    /// Lists the messages of a story with their deliveries and changes, newest first.
    pub fn story_history(&self, workspace: &str, story_id: &str) -> Pager<StoryEvent> {
        let query = endpoint::StoryHistoryQuery {
            story_id: story_id.to_owned(),
            before: None,
        };
        self.list::<endpoint::StoryHistory, _>(&[workspace], &query)
    }

    /// Reads what holds for a story now, and which snapshot each consumer has.
    pub async fn story_status(
        &self,
        workspace: &str,
        story_id: &str,
    ) -> Result<Document<StoryStatus>, Error> {
        let query = endpoint::StoryQuery {
            story_id: story_id.to_owned(),
        };
        self.call::<endpoint::StoryStatus>(&[workspace], &query, &())
            .await
    }

    /// Lists the archived messages that a replay would select, with their envelopes, oldest first. Without
    /// `to`, it lists them until now; `latest` does not apply. The audit records each page.
    pub fn messages(&self, workspace: &str, selection: &ReplayMembers) -> Pager<ArchivedMessage<RawJson>> {
        let selection = selection.clone();
        let query = endpoint::ArchiveQuery {
            from: selection.from,
            to: selection.to,
            message_types: selection.message_types,
            story_ids: selection.story_ids,
            with_events: selection.with_events,
            correlation_ids: selection.correlation_ids,
            message_ids: selection.message_ids,
            ..Default::default()
        };
        self.pager::<endpoint::MessageList, ArchivedMessage<_>>(&[workspace], &query)
            .with_envelopes(|it| &mut it.envelope)
    }

    /// Reads where a message is, for each consumer.
    pub async fn message_trace(
        &self,
        workspace: &str,
        message_id: &str,
    ) -> Result<Document<MessageTrace>, Error> {
        self.call::<endpoint::MessageWay>(&[workspace, message_id], &(), &())
            .await
    }

    /// Downloads the bytes that the producer published. The audit records it.
    pub async fn envelope(&self, workspace: &str, message_id: &str) -> Result<Vec<u8>, Error> {
        let envelope = self
            .send::<endpoint::MessageEnvelope>(&[workspace, message_id], &(), &())
            .await?;
        // Something else, such as a proxy's login page, must not pass for the message.
        parse::<serde::de::IgnoredAny>(&envelope)?;
        Ok(envelope)
    }

    /// Reads what changed from the payload of the message `since` to that of `message_id`.
    pub async fn difference(
        &self,
        workspace: &str,
        message_id: &str,
        since: &str,
    ) -> Result<Document<Difference>, Error> {
        let query = endpoint::DifferenceQuery {
            since: since.to_owned(),
        };
        self.call::<endpoint::MessageDifference>(&[workspace, message_id], &query, &())
            .await
    }

    /// Lists changes, sign-ins and downloads, newest first.
    pub fn audit(&self) -> Pager<AuditEntry<Value>> {
        self.pager::<endpoint::AuditList, _>(&[], &Default::default())
    }
}

impl Pager<Activity> {
    /// Only rejections by this rule.
    pub fn rule(self, rule: &str) -> Self {
        self.filter("rule", rule)
    }

    /// Only the producer with this id.
    pub fn producer(self, producer: &str) -> Self {
        self.filter("producer", producer)
    }

    /// Only messages with this message id, correlation id or story id.
    pub fn id(self, id: &str) -> Self {
        self.filter("id", id)
    }

    /// Only this exact type, `family.*` or `*`.
    pub fn message_type(self, pattern: &str) -> Self {
        self.filter("message_type", pattern)
    }

    /// Only accepted publishes, or only rejected ones.
    pub fn accepted(self, accepted: bool) -> Self {
        self.filter("accepted", &accepted.to_string())
    }

    /// Only from this time on.
    pub fn since(self, time: Millis) -> Self {
        self.filter("from", &time.to_rfc3339())
    }

    /// Only up to this time.
    pub fn until(self, time: Millis) -> Self {
        self.filter("to", &time.to_rfc3339())
    }
}

impl Pager<Story> {
    /// Only stories that match this text.
    pub fn search(self, text: &str) -> Self {
        self.filter("search", text)
    }

    /// Only stories with this mark, such as `kill_refused` or `dead_letter`.
    pub fn mark(self, mark: &str) -> Self {
        self.filter("mark", mark)
    }
}

impl Pager<AuditEntry<Value>> {
    /// Only entries whose action, actor, person or subject contains this text.
    pub fn search(self, text: &str) -> Self {
        self.filter("search", text)
    }
}

impl List<StoryMessage> {
    /// The story that these messages are about.
    pub fn story(&self) -> Result<TimelineStory, Error> {
        parse(object_text(&self.other_members).as_bytes())
    }
}

impl List<ArchivedMessage<RawJson>> {
    /// Whether this page lacks messages that are damaged, or were trimmed from the archive.
    #[must_use]
    pub fn is_incomplete(&self) -> bool {
        self.other_members
            .get("incomplete")
            .is_some_and(|flag| flag == "true")
    }
}
