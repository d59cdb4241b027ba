//! What the writer decides. A change is the new value of a row, so applying it needs no decision.
//!
//! A killed bus leaves these bytes behind, and every later release must read them.

use std::sync::Arc;

use bytes::Bytes;
use storybus_core::domain::archived::{Archived, Head};
use storybus_core::domain::message::{About, Attributes};
use storybus_core::domain::record::{Record, RecordState, Token};
use storybus_core::domain::time::Millis;

use super::codec::{Codec, converted, fields};
use crate::ports::ledger::record::{self, RecordRow};
use crate::ports::ledger::story::StoryRow;
use crate::ports::queues::row::{AttemptRow, DeadRow, Group, Place, QueueRow, RowState};
use crate::{context, rows};

/// A workspace's number, and a message id or the digest of a story.
pub(crate) type Key = (i64, [u8; 16]);

/// What RECORD writes into an entry of the list of takedowns.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Opening {
    pub(crate) version: Token,
    /// The code of an `Unexamined`.
    pub(crate) unexamined: i64,
}

/// A published message.
#[derive(Debug)]
pub(crate) struct Message {
    pub(crate) workspace: i64,
    /// Its position, in the archive and in each queue.
    pub(crate) seq: i64,
    pub(crate) archived: Archived,
    pub(crate) group: Group,
    /// The queues that get it.
    pub(crate) queues: Vec<i64>,
}

impl Message {
    /// Its row in each of its queues.
    pub(crate) fn row(&self) -> QueueRow {
        let head = &self.archived.head;
        QueueRow::new(self.group, self.seq, head.message_id, head.published_at)
    }
}

/// `None` deletes a row.
#[derive(Debug)]
pub(crate) enum Change {
    Record(Key, Option<RecordRow>),
    Story(Key, Option<StoryRow>),
    Published(Arc<Message>),
    /// With the state that the row had, for the queue's counters.
    Queued(Place, RowState, Option<QueueRow>),
    Dead(Place, DeadRow),
    /// Of a queue, under the attempt's name.
    Attempt(i64, Arc<str>, AttemptRow),
    /// Opens a story's entry in the list of takedowns.
    Takedown(Key, Opening),
}

impl Change {
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        macro_rules! put {
            ($kind:literal $($part:ident)+) => {{
                out.push($kind);
                $($part.put(out);)+
            }};
        }
        match self {
            Self::Record(key, row) => put!(1 key row),
            Self::Story(key, row) => put!(2 key row),
            Self::Published(message) => put!(3 message),
            Self::Queued(place, was, row) => put!(4 place was row),
            Self::Dead(place, row) => put!(5 place row),
            Self::Attempt(queue, name, row) => put!(6 queue name row),
            Self::Takedown(key, opening) => put!(7 key opening),
        }
    }

    fn decode(from: &mut Bytes) -> Option<Self> {
        Some(match u8::get(from)? {
            1 => Self::Record(Codec::get(from)?, Codec::get(from)?),
            2 => Self::Story(Codec::get(from)?, Codec::get(from)?),
            3 => Self::Published(Arc::new(Codec::get(from)?)),
            4 => Self::Queued(Codec::get(from)?, Codec::get(from)?, Codec::get(from)?),
            5 => Self::Dead(Codec::get(from)?, Codec::get(from)?),
            6 => Self::Attempt(Codec::get(from)?, Codec::get(from)?, Codec::get(from)?),
            7 => Self::Takedown(Codec::get(from)?, Codec::get(from)?),
            _ => return None,
        })
    }
}

/// The content of a frame.
pub(crate) struct Frame {
    pub(crate) at: Millis,
    /// See [`Mark::commits`](super::mark::Mark::commits).
    pub(crate) commits: i64,
    pub(crate) changes: Vec<Change>,
}

impl Frame {
    /// Ends a frame behind its changes, so that it counts every commit before its last decision.
    pub(crate) fn end(at: Millis, commits: i64, out: &mut Vec<u8>) {
        (at, commits).put(out);
    }

    pub(super) fn decode(mut from: Bytes) -> Option<Self> {
        let (at, commits) = Codec::get(&mut from.split_off(from.len().checked_sub(16)?))?;
        let mut changes = Vec::new();
        while !from.is_empty() {
            changes.push(Change::decode(&mut from)?);
        }
        Some(Self { at, commits, changes })
    }
}

converted!(RecordState as i64: |it| record::code(*it), record::state);
converted!(RowState as i64: |it| it.code(), RowState::of_code);
fields!(Record: content_hash state recorded_at attempt story producer published_at expires_at; not stored: first_recorded_at);
fields!(RecordRow: record topic_at);
fields!(StoryRow: head version state story_id begun_at);
fields!(QueueRow: group message message_id enqueued_at receives state visible_at received_at receipt attempt redelivery);
fields!(DeadRow: row reason dead_at);
fields!(AttemptRow: at receipt positions);
fields!(Opening: version unexamined);
fields!(About: story story_id sequence_number);

impl Codec for Attributes {
    fn put(&self, out: &mut Vec<u8>) {
        self.message_type.put(out);
        self.family.put(out);
        self.topic.put(out);
        self.correlation_id.put(out);
        self.producer_id.put(out);
        self.system_id.put(out);
        self.som_version.put(out);
        context::encode(self).map(String::from).put(out);
    }

    fn get(from: &mut Bytes) -> Option<Self> {
        let mut attributes = Self {
            message_type: Codec::get(from)?,
            family: Codec::get(from)?,
            topic: Codec::get(from)?,
            correlation_id: Codec::get(from)?,
            producer_id: Codec::get(from)?,
            system_id: Codec::get(from)?,
            som_version: Codec::get(from)?,
            trace: None,
            story_epoch: None,
        };
        (attributes.trace, attributes.story_epoch) = context::decode(Option::<String>::get(from)?.as_deref());
        Some(attributes)
    }
}

impl Codec for Message {
    fn put(&self, out: &mut Vec<u8>) {
        let Archived { head, body } = &self.archived;
        (self.workspace, self.seq).put(out);
        (head.message_id, head.published_at).put(out);
        head.attributes.put(out);
        head.about.put(out);
        body.put(out);
        self.group.put(out);
        self.queues.put(out);
    }

    fn get(from: &mut Bytes) -> Option<Self> {
        let (workspace, seq) = Codec::get(from)?;
        let head = Head {
            position: rows::position(seq),
            message_id: Codec::get(from)?,
            published_at: Codec::get(from)?,
            attributes: Codec::get(from)?,
            about: Codec::get(from)?,
        };
        Some(Self {
            workspace,
            seq,
            archived: Archived {
                head,
                body: Codec::get(from)?,
            },
            group: Codec::get(from)?,
            queues: Codec::get(from)?,
        })
    }
}
