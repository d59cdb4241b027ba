//! Looks for a row near the front of a queue. No index serves these searches, which only operators cause.

use storybus_core::domain::time::Millis;
use storybus_core::ports::queue_control::PeekedMessage;
use storybus_protocol::id::{MessageId, WorkspaceId};

use super::row::Group;
use crate::error::Failure;
use crate::messages;
use crate::reader::View;
use crate::registry::Queue;
use crate::rows::{self, Rows as _};

/// A trace searches the queue of every consumer, so it looks at no more rows of each.
const SEARCHED: i64 = 50_000;

/// When the oldest row came that is not hidden. It reads only the hidden rows before that one.
pub(crate) fn waiting_since(view: &View<'_>, queue: &Queue) -> Result<Option<Millis>, Failure> {
    let sql = "SELECT enqueued_at FROM queue_message
               WHERE queue = ?1 AND position >= ?2 AND +state < 2 ORDER BY position LIMIT 1";
    view.find(sql, [queue.id(), queue.floor()], |row| rows::millis(row, 0))
}

/// The messages of the live rows after a position.
pub(crate) fn peek(
    view: &View<'_>,
    workspace: &WorkspaceId,
    queue: &Queue,
    after: Option<u64>,
    limit: usize,
) -> Result<Vec<PeekedMessage>, Failure> {
    let sql = "SELECT position, message, message_id FROM queue_message
               WHERE queue = ?1 AND position >= ?2 AND +state < 3 ORDER BY position LIMIT ?3";
    let from = after
        .map_or(0, |place| place.cast_signed() + 1)
        .max(queue.floor());
    let found = view.all(sql, [queue.id(), from, rows::limit(limit)], |row| {
        Ok((
            row.get::<_, i64>(0)?,
            row.get(1)?,
            MessageId::from_bytes(row.get(2)?),
        ))
    })?;
    let workspace = view.known_number(workspace)?.unwrap_or_default();
    let load = |(place, seq, id): (i64, i64, MessageId)| {
        let message = messages::load_known(view, workspace, seq, id)?;
        Ok(PeekedMessage {
            place: place.cast_unsigned(),
            published_at: message.head.published_at,
            attributes: message.head.attributes,
            body: message.body,
        })
    };
    found.into_iter().map(load).collect()
}

/// The message of the first live row of a group.
pub(crate) fn first_of_group(
    view: &View<'_>,
    queue: &Queue,
    group: Group,
) -> Result<Option<MessageId>, Failure> {
    let sql = "SELECT message_id FROM (
                   SELECT message_id, grp FROM queue_message
                   WHERE queue = ?1 AND position >= ?2 AND +state < 3 ORDER BY position LIMIT ?3
               ) WHERE grp = ?4 LIMIT 1";
    view.find(sql, (queue.id(), queue.floor(), SEARCHED, group), |row| {
        row.get(0).map(MessageId::from_bytes)
    })
}

/// A live row of a message.
pub(crate) struct FoundRow {
    pub(crate) position: i64,
    pub(crate) receives: u32,
    /// The positions of the hidden rows that follow it in its group.
    pub(crate) hidden_behind: Vec<i64>,
}

/// The first live row of a message.
pub(crate) fn find(view: &View<'_>, queue: &Queue, message: MessageId) -> Result<Option<FoundRow>, Failure> {
    let sql = "SELECT position, receives, grp FROM queue_message
               WHERE queue = ?1 AND position >= ?2 AND +state < 3 AND message_id = ?3 ORDER BY position LIMIT 1";
    let found = view.find(sql, (queue.id(), queue.floor(), message.as_bytes()), |row| {
        Ok((row.get::<_, i64>(0)?, row.get(1)?, row.get::<_, Group>(2)?))
    })?;
    let Some((position, receives, group)) = found else {
        return Ok(None);
    };
    let sql = "SELECT position FROM queue_message INDEXED BY queue_hidden
               WHERE queue = ?1 AND state = 2 AND position > ?2 AND grp = ?3";
    Ok(Some(FoundRow {
        position,
        receives,
        hidden_behind: view.all(sql, (queue.id(), position, group), |row| row.get(0))?,
    }))
}
