//! A story for an editor: what changed when, and which consumers have it.

use futures::future::try_join_all;
use storybus_json::Document;
use storybus_protocol::id::{MessageId, WorkspaceId};
use storybus_protocol::rights::OperatorRole;
use storybus_som::story::{Change, Title};

use super::message::difference;
use super::stories::TitledStory;
use super::trace::ConsumerTrace;
use crate::bus::Bus;
use crate::domain::archived::{Archived, Head, Position};
use crate::domain::record::{StoryKey, story_digest};
use crate::domain::refusal::Refusal;
use crate::ops::admin::Page;
use crate::ops::refused_by_store;
use crate::ops::story::story_not_found;

/// The messages of a page. Each costs a trace, and a snapshot costs a comparison.
const PAGE: usize = 20;
/// How many messages beyond the page are searched for the snapshot before it.
const LOOK_BACK: usize = 80;
/// The most changes that an event lists.
const CHANGES: usize = 8;
/// How many neighbours a message has on each side.
const NEIGHBOURS: usize = 3;

/// A page of a story's history.
#[derive(Debug, Clone, PartialEq)]
pub struct StoryHistory {
    /// Absent if the bus has no snapshot of it.
    pub story: Option<TitledStory>,
    /// The newest first.
    pub events: Page<StoryEvent>,
}

/// A message of a story.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoryEvent {
    /// The message.
    pub head: Head,
    /// Its state at each consumer.
    pub consumers: Vec<ConsumerTrace>,
    /// Of a snapshot: its phase.
    pub phase: Option<String>,
    /// Of a snapshot: the snapshot before it.
    pub previous: Option<MessageId>,
    /// The first changes since that one, except those that every snapshot has. Not for viewers.
    pub changes: Vec<Change>,
    /// Whether there are more changes.
    pub more_changes: bool,
}

/// The messages around one message of a story, the oldest first.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Neighbours {
    /// Those before it.
    pub before: Vec<Head>,
    /// Those after it.
    pub after: Vec<Head>,
}

impl StoryEvent {
    fn describe(&mut self, snapshot: &Archived, previous: Option<&Archived>, role: OperatorRole) {
        let document = Document::parse(&snapshot.body).ok();
        self.phase = document.and_then(|document| Title::of(document.root().get("payload")?).phase);
        self.previous = previous.map(|previous| previous.head.message_id);
        let readable = previous.filter(|_| role >= OperatorRole::Reader);
        self.changes = readable
            .and_then(|previous| difference(previous, snapshot))
            .unwrap_or_default()
            .changes;
        self.changes.retain(|c| {
            c.path != ["sequence_number"]
                && c.path != ["updated_at"]
                && c.path != ["lifecycle", "phase_entered_at"]
        });
        self.more_changes = self.changes.len() > CHANGES;
        self.changes.truncate(CHANGES);
    }
}

impl Bus {
    /// The messages of a story before the position `before`.
    ///
    /// # Errors
    ///
    /// `404 tenant.not_found`, `404 story.not_found`; `400 request.invalid` at `/before`.
    pub async fn story_history(
        &self,
        tenant: &str,
        role: OperatorRole,
        story_id: &str,
        before: Option<&str>,
    ) -> Result<StoryHistory, Refusal> {
        let (archive, refused) = (&self.ports.archive, |e| refused_by_store("story_history", &e));
        let key = StoryKey {
            workspace: self.tenant_get(tenant).await?.id,
            digest: story_digest(story_id),
        };
        let before = before.map(|text| Position(text.to_owned()));
        if before.as_ref().is_some_and(|p| !archive.is_position(p)) {
            return Err(Refusal::request_invalid(
                "/before",
                "is not a `next` of this list",
            ));
        }
        let story = match self.story_find(&key).await? {
            Some(named) => Some(self.titled(&key.workspace, role, named).await?),
            None => None,
        };
        let correlation = story
            .as_ref()
            .and_then(|s| s.named.story.state.correlation_id().parse().ok());
        let heads = archive
            .latest_about(
                &key.workspace,
                &key.digest,
                correlation,
                before.as_ref(),
                PAGE + LOOK_BACK,
            )
            .await
            .map_err(refused)?;
        if story.is_none() && heads.is_empty() && before.is_none() {
            return Err(story_not_found());
        }

        let (shown, older) = heads.split_at(PAGE.min(heads.len()));
        let is_snapshot = |head: &&Head| {
            head.attributes.message_type == "story.context" && head.about.story == Some(key.digest)
        };
        let wanted: Vec<&Head> = shown
            .iter()
            .filter(is_snapshot)
            .chain(older.iter().find(is_snapshot))
            .collect();
        let reads: Vec<_> = wanted
            .iter()
            .map(|head| archive.get(&key.workspace, &head.position))
            .collect();
        let snapshots: Vec<_> = try_join_all(reads)
            .await
            .map_err(refused)?
            .into_iter()
            .flatten()
            .collect();
        let audience = self.audience(key.workspace.clone()).await?;
        let traces = try_join_all(shown.iter().map(|head| {
            self.deliveries(
                &audience,
                head.message_id,
                std::slice::from_ref(&head.position),
                Some(head),
            )
        }))
        .await?;

        let events = shown.iter().zip(traces).map(|(head, consumers)| {
            let mut event = StoryEvent {
                head: head.clone(),
                consumers,
                phase: None,
                previous: None,
                changes: Vec::new(),
                more_changes: false,
            };
            if let Some(at) = snapshots.iter().position(|s| s.head.position == head.position) {
                event.describe(&snapshots[at], snapshots.get(at + 1), role);
            }
            event
        });
        let next = shown
            .last()
            .filter(|_| !older.is_empty())
            .map(|head| head.position.0.clone());
        Ok(StoryHistory {
            story,
            events: Page {
                entries: events.collect(),
                next,
            },
        })
    }

    /// The messages before and after this one that have its story or its correlation id.
    ///
    /// # Errors
    ///
    /// `503 bus.unavailable`.
    pub async fn message_neighbours(
        &self,
        workspace: &WorkspaceId,
        head: &Head,
    ) -> Result<Neighbours, Refusal> {
        let (archive, refused) = (&self.ports.archive, |e| {
            refused_by_store("message_neighbours", &e)
        });
        let story = head.about.story.unwrap_or_default();
        let (correlation, position) = (head.attributes.correlation_id.parse().ok(), Some(&head.position));
        let mut before = archive
            .latest_about(workspace, &story, correlation, position, NEIGHBOURS)
            .await
            .map_err(refused)?;
        before.reverse();
        let after = archive
            .about(workspace, &story, correlation, position, NEIGHBOURS)
            .await
            .map_err(refused)?;
        Ok(Neighbours { before, after })
    }
}
