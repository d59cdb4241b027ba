//! A story for an editor: what changed when, and which consumers have it.

use std::collections::BTreeSet;

use bytes::Bytes;
use futures::future::try_join_all;
use storybus_core::domain::archived::{Archived, Head, Order, Position};
use storybus_core::domain::connection::Workspace;
use storybus_core::domain::kill_notice::is_kill_notice;
use storybus_core::domain::record::{StoryKey, story_digest};
use storybus_core::domain::refusal::Refusal;
use storybus_core::ops::admin::Page;
use storybus_core::ops::refused_by_store;
use storybus_core::ops::scan::{CHUNK, Scan};
use storybus_core::ops::story::story_not_found;
use storybus_core::ports::StoreError;
use storybus_core::ports::archive::HeadQuery;
use storybus_json::Document;
use storybus_protocol::admin::{Change, ConsumerTrace, DeliveryState};
use storybus_protocol::id::{ConnectionId, CorrelationId, MessageId, WorkspaceId};
use storybus_som::story::Title;

use super::StoryDetail;
use super::message::difference;
use super::stories::TitledStory;
use super::story_index::is_about;
use super::trace::Audience;
use crate::reader::Reader;

/// The messages of a page. Each costs a trace and a read.
const PAGE: usize = 20;
/// How many messages beyond the page are searched for trouble.
const LOOK_BACK: usize = 80;
/// How many more are searched for the snapshot before it.
const SEARCHED_FOR_SNAPSHOT: usize = 100_000;
/// The most changes that an event lists.
const CHANGES: usize = 8;
/// The most bytes of a value in those.
const MAX_VALUE: usize = 2000;
/// Among so many of the newest and of the oldest messages with a correlation id, its stories are looked for.
const CORRELATED: usize = 500;
/// How many links beyond the page are read, for the names of what went on air.
const OLDER_LINKS: usize = 20;
/// How many neighbours a message has on each side.
const NEIGHBOURS: usize = 3;

/// A page of a story's history.
#[derive(Debug, Clone, PartialEq)]
pub struct StoryHistory {
    /// Absent if the bus has no snapshot of it.
    pub story: Option<TitledStory>,
    /// Whether the story is erased. Its last snapshot is the kill then.
    pub is_erased: bool,
    /// The newest first.
    pub events: Page<StoryEvent>,
    /// Some messages before those, the newest first. Only the first page in full has their deliveries.
    pub older: Vec<StoryEvent>,
    /// Whether the story may have messages before these too.
    pub is_longer: bool,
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
    /// Its bytes, in the place of the changes. Not for viewers.
    pub body: Option<Bytes>,
    /// Those of the snapshot before it. Not for viewers.
    pub previous_body: Option<Bytes>,
}

/// The messages around one message of a story, the oldest first.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Neighbours {
    /// Those before it.
    pub before: Vec<Head>,
    /// Those after it.
    pub after: Vec<Head>,
}

/// What has one correlation id.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Correlated {
    /// The stories that its messages name.
    pub story_ids: Vec<String>,
    /// Its newest messages, the newest first.
    pub messages: Vec<Head>,
    /// Whether it has more.
    pub has_more: bool,
}

fn changes(previous: &Archived, snapshot: &Archived) -> Vec<Change> {
    let mut changes = difference(previous, snapshot).unwrap_or_default().changes;
    changes.retain(|c| {
        c.path != ["sequence_number"]
            && c.path != ["updated_at"]
            && c.path != ["lifecycle", "phase_entered_at"]
    });
    for value in changes
        .iter_mut()
        .flat_map(|it| [&mut it.before, &mut it.after])
        .flatten()
    {
        if value.len() > MAX_VALUE {
            value.replace_range(value.floor_char_boundary(MAX_VALUE).., "…");
        }
    }
    changes
}

fn phase(snapshot: &Archived) -> Option<String> {
    let document = Document::parse(&snapshot.body).ok()?;
    Title::of(document.root().get("payload")?).phase
}

impl Reader {
    /// The messages of a story before the position `before`.
    ///
    /// # Errors
    ///
    /// `404 story.not_found`; `400 request.invalid` at `/before`.
    pub(crate) async fn story_history(
        &self,
        tenant: &Workspace,
        detail: StoryDetail,
        story_id: &str,
        before: Option<&str>,
    ) -> Result<StoryHistory, Refusal> {
        self.history(tenant, detail, story_id, before, false).await
    }

    /// Like [`story_history`](Self::story_history), with the bodies of the messages, and with the
    /// deliveries of some messages behind the page.
    ///
    /// # Errors
    ///
    /// The same.
    pub(crate) async fn story_in_full(
        &self,
        tenant: &Workspace,
        detail: StoryDetail,
        story_id: &str,
        before: Option<&str>,
    ) -> Result<StoryHistory, Refusal> {
        self.history(tenant, detail, story_id, before, true).await
    }

    async fn history(
        &self,
        tenant: &Workspace,
        detail: StoryDetail,
        story_id: &str,
        before: Option<&str>,
        in_full: bool,
    ) -> Result<StoryHistory, Refusal> {
        let (archive, refused) = (&self.ports().archive, |e| refused_by_store("story_history", &e));
        let key = StoryKey {
            workspace: tenant.id.clone(),
            digest: story_digest(story_id),
        };
        let before = before.map(|text| Position(text.to_owned()));
        if before.as_ref().is_some_and(|p| !archive.is_position(p)) {
            return Err(Refusal::request_invalid(
                "/before",
                "is not a `next` of this list",
            ));
        }
        let stored = self.story_stored(&key).await?;
        let is_erased = stored.as_ref().is_some_and(|named| named.story.state.is_erased());
        let story = match stored.filter(|_| !is_erased) {
            Some(named) => Some(self.titled(&key.workspace, detail, named).await?),
            None => None,
        };
        let correlation = story
            .as_ref()
            .and_then(|s| s.named.story.state.correlation_id().parse().ok());
        let query = HeadQuery::Story(key.digest, correlation, Order::NewestFirst, before.clone());
        let mut heads = archive
            .heads(&key.workspace, query, PAGE + LOOK_BACK)
            .await
            .map_err(refused)?;
        let read_until = heads
            .get(PAGE + LOOK_BACK - 1)
            .map(|head| head.position.0.clone());
        heads.retain(|head| is_about(head, &key));
        // Only the console has a page for an erased story.
        let is_empty = heads.iter().all(|head| is_kill_notice(&head.attributes)) && !(is_erased && in_full);
        if story.is_none() && is_empty && before.is_none() {
            return Err(story_not_found());
        }

        let (shown, older) = heads.split_at(PAGE.min(heads.len()));
        let is_snapshot = |head: &&Head| {
            head.attributes.message_type == "story.context" && head.about.story == Some(key.digest)
        };
        let mut preceding = older.iter().find(is_snapshot).cloned();
        if preceding.is_none() && read_until.is_some() && shown.iter().any(|head| is_snapshot(&head)) {
            let before = read_until.clone().map(Position);
            preceding = self.snapshot_before(&key, before).await.map_err(refused)?;
        }
        let may_read = detail == StoryDetail::Content;
        let with_bodies = in_full && may_read;
        let reads: Vec<_> = shown
            .iter()
            .filter(|head| with_bodies || is_snapshot(head))
            .chain(&preceding)
            .chain(
                older
                    .iter()
                    .filter(|head| head.attributes.message_type.starts_with("link."))
                    .take(if with_bodies { OLDER_LINKS } else { 0 }),
            )
            .map(|head| archive.get(&key.workspace, &head.position))
            .collect();
        let messages: Vec<_> = try_join_all(reads)
            .await
            .map_err(refused)?
            .into_iter()
            .flatten()
            .collect();
        let audience = self.audience(key.workspace.clone()).await?;
        let (traced, mut traces) = (
            if in_full && before.is_none() {
                &heads[..]
            } else {
                shown
            },
            Vec::new(),
        );
        for heads in traced.chunks(PAGE) {
            let each = Vec::from_iter(heads.iter().map(|head| self.judged_deliveries(&audience, head)));
            traces.extend(try_join_all(each).await?);
        }

        let mut traces = traces.into_iter();
        let body = |message: &Archived| with_bodies.then(|| message.body.clone());
        let events = heads.iter().map(|head| {
            let mut rest = messages.iter().skip_while(|it| it.head.position != head.position);
            let own = rest.next();
            let snapshot = own.filter(|_| is_snapshot(&head));
            let previous = snapshot.and_then(|_| rest.find(|it| is_snapshot(&&it.head)));
            let compared = previous.zip(snapshot).filter(|_| may_read && !in_full);
            let mut changes =
                compared.map_or_else(Vec::new, |(previous, snapshot)| changes(previous, snapshot));
            let more_changes = changes.len() > CHANGES;
            changes.truncate(CHANGES);
            StoryEvent {
                changes,
                more_changes,
                head: head.clone(),
                consumers: traces.next().unwrap_or_default(),
                phase: snapshot.and_then(phase),
                previous: previous.map(|previous| previous.head.message_id),
                body: own.and_then(body),
                previous_body: previous.and_then(body),
            }
        });
        let mut entries: Vec<_> = events.collect();
        let is_longer = read_until.is_some();
        let next = shown
            .last()
            .filter(|_| !older.is_empty())
            .map(|head| head.position.0.clone())
            .or(read_until);
        Ok(StoryHistory {
            is_erased,
            story,
            older: entries.split_off(shown.len()),
            is_longer,
            events: Page { entries, next },
        })
    }

    /// A story's last snapshot before a position. Many events may lie between them.
    async fn snapshot_before(
        &self,
        key: &StoryKey,
        mut before: Option<Position>,
    ) -> Result<Option<Head>, StoreError> {
        let mut scan = Scan::within(&*self.ports().clock, SEARCHED_FOR_SNAPSHOT, self.reading_time());
        loop {
            let query = HeadQuery::Story(key.digest, None, Order::NewestFirst, before);
            let heads = self.ports().archive.heads(&key.workspace, query, CHUNK).await?;
            before = heads.get(CHUNK - 1).map(|head| head.position.clone());
            let found = heads.into_iter().find(|head| head.attributes.is_snapshot());
            if found.is_some() || before.is_none() || !scan.continues_after(CHUNK) {
                return Ok(found);
            }
        }
    }

    /// The state of a message at each consumer, and where it fails. Only one that was received can fail.
    async fn judged_deliveries(
        &self,
        audience: &Audience,
        head: &Head,
    ) -> Result<Vec<ConsumerTrace>, Refusal> {
        let position = std::slice::from_ref(&head.position);
        let mut traces = self
            .deliveries(audience, head.message_id, position, Some(head))
            .await?;
        let is_unsettled = traces.iter().flat_map(|trace| &trace.deliveries).any(|it| {
            matches!(it.state, DeliveryState::Waiting | DeliveryState::InFlight) && it.receive_count > Some(0)
        });
        if is_unsettled {
            let mut explained = traces.clone();
            let judged = self.explain(audience, head, &mut explained).await;
            judged.map_err(|e| refused_by_store("story_history", &e))?;
            for (trace, explained) in traces.iter_mut().zip(explained) {
                trace.failing = explained.failing;
            }
        }
        Ok(traces)
    }

    /// The stories and the newest `limit` messages with a correlation id, of all producers or of one.
    ///
    /// # Errors
    ///
    /// `503 bus.unavailable`.
    pub(crate) async fn messages_correlated(
        &self,
        workspace: &WorkspaceId,
        correlation: CorrelationId,
        producer: Option<&ConnectionId>,
        limit: usize,
    ) -> Result<Correlated, Refusal> {
        let read = async |order| {
            let no_story = [0; 16];
            let query = HeadQuery::Story(no_story, Some(correlation), order, None);
            let found = self.ports().archive.heads(workspace, query, CORRELATED).await;
            found.map_err(|e| refused_by_store("messages_correlated", &e))
        };
        let mut messages = read(Order::NewestFirst).await?;
        // A story's first message is usually a snapshot, however many events follow.
        let mut oldest = match messages.len() {
            CORRELATED => read(Order::OldestFirst).await?,
            _ => Vec::new(),
        };
        for heads in [&mut messages, &mut oldest] {
            heads.retain(|head| producer.is_none_or(|own| *own == head.attributes.producer_id));
        }
        let stories = messages
            .iter()
            .chain(&oldest)
            .filter_map(|head| head.about.story_id.clone());
        let story_ids = BTreeSet::from_iter(stories).into_iter().take(limit).collect();
        let has_more = messages.len() > limit;
        messages.truncate(limit);
        Ok(Correlated {
            story_ids,
            messages,
            has_more,
        })
    }

    /// The messages before and after this one that have its story or its correlation id.
    ///
    /// # Errors
    ///
    /// `503 bus.unavailable`.
    pub(crate) async fn message_neighbours(
        &self,
        workspace: &WorkspaceId,
        head: &Head,
    ) -> Result<Neighbours, Refusal> {
        let (archive, refused) = (&self.ports().archive, |e| {
            refused_by_store("message_neighbours", &e)
        });
        let story = head.about.story.unwrap_or_default();
        let (correlation, position) = (head.attributes.correlation_id.parse().ok(), Some(&head.position));
        let query = HeadQuery::Story(story, correlation, Order::NewestFirst, position.cloned());
        let mut before = archive
            .heads(workspace, query, NEIGHBOURS)
            .await
            .map_err(refused)?;
        before.reverse();
        let query = HeadQuery::Story(story, correlation, Order::OldestFirst, position.cloned());
        let after = archive
            .heads(workspace, query, NEIGHBOURS)
            .await
            .map_err(refused)?;
        Ok(Neighbours { before, after })
    }
}
