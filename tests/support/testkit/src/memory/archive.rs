//! The archive.

use std::time::Duration;

use async_trait::async_trait;
use storybus_core::domain::archived::{Archived, Head, Order, Part, Position, Selection, TimeRange};
use storybus_core::domain::message::Publication;
use storybus_core::domain::record::StoryKey;
use storybus_core::domain::time::Millis;
use storybus_core::ports::archive::{HeadQuery, PartBuilder, PartLimits};
use storybus_core::ports::{Archive, StoreError};
use storybus_protocol::id::{MessageId, WorkspaceId};

use super::{Memory, State, number, position};

/// How long a message is kept.
const RETENTION: Duration = Duration::from_secs(30 * 24 * 3600);

/// A message in the archive.
#[derive(Clone)]
pub(super) struct Stored {
    number: u64,
    pub(super) workspace: WorkspaceId,
    pub(super) message: Archived,
}

impl State {
    pub(super) fn archive(&mut self, number: u64, publication: &Publication, now: Millis) {
        let head = Head {
            position: position(number),
            message_id: publication.message_id,
            published_at: now,
            attributes: publication.attributes.clone(),
            about: publication.about.clone(),
        };
        if let Some(digest) = head.about.story.filter(|_| head.attributes.is_snapshot()) {
            let story = StoryKey {
                workspace: publication.workspace.clone(),
                digest,
            };
            let snapshot = Archived {
                head: head.clone(),
                body: publication.body.clone(),
            };
            self.snapshots.entry(story).or_default().push(snapshot);
        }
        self.archive.push(Stored {
            number,
            workspace: publication.workspace.clone(),
            message: Archived {
                head,
                body: publication.body.clone(),
            },
        });
    }

    /// What of a workspace is kept, oldest first.
    fn archived(&self, workspace: &WorkspaceId, now: Millis) -> impl DoubleEndedIterator<Item = &Stored> {
        self.archive
            .iter()
            .filter(move |s| s.workspace == *workspace && now < s.message.head.published_at.plus(RETENTION))
    }
}

impl Memory {
    /// Lets a look-up by id or a list of heads find a message only this long after its publication, as when the archiver is behind.
    pub(crate) fn delay_archive(&self, lag: Duration) {
        self.lock().archive_lag = lag;
    }
}

fn is_behind(stored: &Stored, after: Option<&Position>) -> bool {
    after.is_none_or(|after| number(after) < Some(stored.number))
}

#[async_trait]
impl Archive for Memory {
    fn retention(&self) -> Duration {
        RETENTION
    }

    async fn read(
        &self,
        workspace: &WorkspaceId,
        range: TimeRange,
        after: Option<&Position>,
        selection: &Selection,
        limits: PartLimits,
    ) -> Result<Part, StoreError> {
        let state = self.lock();
        let mut page = PartBuilder::new(limits);
        for stored in state
            .archived(workspace, self.clock.now())
            .filter(|s| (range.from..range.to).contains(&s.message.head.published_at))
            .filter(|s| is_behind(s, after))
        {
            let Archived { head, body } = &stored.message;
            let selected = selection.matches(&head.attributes, &head.about);
            if page.is_full() || (selected && !page.budget.take(body.len())) {
                page.part.end = false;
                break;
            }
            page.advance(head.position.clone(), head.published_at);
            if selected {
                page.part.messages.push(stored.message.clone());
            }
        }
        Ok(page.part)
    }

    async fn find(&self, workspace: &WorkspaceId, message_id: MessageId) -> Result<Vec<Head>, StoreError> {
        let state = self.lock();
        let now = self.clock.now();
        let heads = state.archived(workspace, now).map(|s| &s.message.head);
        let heads = heads.filter(|head| head.published_at.until(now) >= state.archive_lag);
        Ok(heads.filter(|h| h.message_id == message_id).cloned().collect())
    }

    async fn heads(
        &self,
        workspace: &WorkspaceId,
        query: HeadQuery,
        limit: usize,
    ) -> Result<Vec<Head>, StoreError> {
        let (order, start) = match &query {
            HeadQuery::Story(_, _, order, start) => (*order, start.as_ref()),
            HeadQuery::Newest(before) => (Order::NewestFirst, before.as_ref()),
            HeadQuery::Range(_, order) => (*order, None),
        };
        let is_selected = |head: &&Head| match &query {
            HeadQuery::Story(story, correlation, ..) => {
                head.about.story == Some(*story)
                    || correlation.is_some_and(|id| head.attributes.correlation_id.parse() == Ok(id))
            }
            HeadQuery::Newest(_) => true,
            HeadQuery::Range(range, _) => (range.from..range.to).contains(&head.published_at),
        };
        let state = self.lock();
        let following = state
            .archived(workspace, self.clock.now())
            .filter(|s| match order {
                Order::OldestFirst => is_behind(s, start),
                Order::NewestFirst => start.is_none_or(|before| Some(s.number) < number(before)),
            });
        let is_stored = |head: &&Head| head.published_at.plus(state.archive_lag) <= self.clock.now();
        let heads = following
            .map(|s| &s.message.head)
            .filter(is_stored)
            .filter(is_selected);
        Ok(match order {
            Order::OldestFirst => heads.take(limit).cloned().collect(),
            Order::NewestFirst => heads.rev().take(limit).cloned().collect(),
        })
    }

    async fn get(
        &self,
        workspace: &WorkspaceId,
        position: &Position,
    ) -> Result<Option<Archived>, StoreError> {
        let state = self.lock();
        let mut messages = state.archived(workspace, self.clock.now()).map(|s| &s.message);
        Ok(messages
            .find(|message| message.head.position == *position)
            .cloned())
    }

    fn is_position(&self, position: &Position) -> bool {
        number(position).is_some()
    }
}
