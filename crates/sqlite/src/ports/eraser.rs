//! Erasure of a story: its rows, then its part of each block, then the bytes that are left in the files.
//!
//! Messages only move from rows into blocks, so this order misses none. Every deletion overwrites its bytes in
//! the database, so the last stage only has to wipe the two logs.

use std::sync::Arc;

use async_trait::async_trait;
use storybus_core::domain::archived::Position;
use storybus_core::domain::kill_notice::PRODUCER;
use storybus_core::ports::eraser::{ErasedPart, ErasureScope};
use storybus_core::ports::{Eraser, StoreError};
use storybus_protocol::id::MessageId;

use crate::error::Failure;
use crate::inner::Inner;
use crate::ports::queues::row::{self, Counters, QueueRow};
use crate::ports::{archive, snapshots};
use crate::rows::{self, Rows as _};
use crate::write::tx::{Touch, Tx};

/// Rows and blocks of one transaction.
const ROWS: usize = 100;
const BLOCKS: usize = 4;

/// The positions of the stages. That of the blocks is the next block's id.
const MORE_ROWS: &str = "rows";
/// A job of an earlier release may be at this one.
const REWRITE: &str = "rewrite";
const EMPTY_LOG: &str = "log";

/// [`Eraser`] on SQLite.
#[derive(Clone)]
pub struct SqliteEraser {
    inner: Arc<Inner>,
}

impl SqliteEraser {
    pub(crate) fn new(inner: Arc<Inner>) -> Self {
        Self { inner }
    }

    async fn blocks(&self, scope: ErasureScope, from: i64) -> Result<(usize, Option<Position>), StoreError> {
        let wanted = scope.clone();
        let found = self.inner.history.call(move |view| {
            let workspace = view.known_number(&wanted.story.workspace)?.unwrap_or_default();
            Ok((
                workspace,
                archive::erase::candidates(view, workspace, &wanted, from)?,
            ))
        });
        let (workspace, blocks) = found.await?;
        let next = blocks
            .get(BLOCKS)
            .map_or_else(|| Position(EMPTY_LOG.to_owned()), |id| rows::position(*id));
        let erased = self.inner.writer.call(move |tx| {
            let mut erased = Vec::new();
            for id in blocks.iter().take(BLOCKS) {
                erased.extend(archive::erase::from_block(tx, workspace, *id, &scope)?);
            }
            forget(tx, &scope, workspace, &erased).map(|()| erased.len())
        });
        Ok((erased.await?, Some(next)))
    }
}

#[async_trait]
impl Eraser for SqliteEraser {
    async fn erase(&self, scope: &ErasureScope, after: Option<&Position>) -> Result<ErasedPart, StoreError> {
        let (scope, writer) = (scope.clone(), &self.inner.writer);
        let (messages, next) = match after.filter(|stage| stage.0 != MORE_ROWS) {
            None => {
                let story = scope.story.clone();
                let kill = self
                    .inner
                    .history
                    .call(move |view| snapshots::kill(view, &story))
                    .await?;
                let (erased, has_more) = writer.call(move |tx| erase_rows(tx, &scope, kill)).await?;
                (
                    erased,
                    Some(if has_more {
                        Position(MORE_ROWS.to_owned())
                    } else {
                        rows::position(0)
                    }),
                )
            }
            Some(stage) if stage.0 == EMPTY_LOG || stage.0 == REWRITE => {
                writer.wipe_logs().await?;
                (0, None)
            }
            Some(block) => self.blocks(scope, rows::place(block).unwrap_or_default()).await?,
        };
        Ok(ErasedPart {
            messages: messages as u64,
            next,
        })
    }
}

/// Erases the snapshot with its copies, and some of the messages that are in no block; how many of those, and
/// whether more may be left. `kill` is the place of the snapshot, if that is a kill.
fn erase_rows(tx: &mut Tx<'_>, scope: &ErasureScope, kill: Option<i64>) -> Result<(usize, bool), Failure> {
    let workspace = tx.known_number(&scope.story.workspace)?.unwrap_or_default();
    let story = scope.story.digest;
    let read = |row: &rusqlite::Row<'_>| Ok((row.get(0)?, MessageId::from_bytes(row.get(1)?)));
    let sql = "DELETE FROM snapshot WHERE workspace = ?1 AND story = ?2 AND message IS NOT ?3";
    tx.execute(sql, (workspace, story, kill))?;
    let sql = "DELETE FROM snapshot_copy WHERE workspace = ?1 AND story = ?2 AND producer != ?3 RETURNING seq, message_id";
    let copies = tx.all(sql, (workspace, story, PRODUCER), read)?;
    let found: Vec<(i64, i64)> = tx.all(
        "SELECT seq, length(body) FROM message NOT INDEXED WHERE workspace = ?1 AND producer != ?5
             AND (story = ?2 OR story IS NULL AND lower(correlation_id) IN (SELECT value FROM json_each(?3))) LIMIT ?4",
        (workspace, story, serde_json::to_string(&scope.correlations)?, rows::limit(ROWS), PRODUCER),
        |row| row.try_into(),
    )?;
    let (mut messages, mut bytes) = (Vec::new(), 0);
    for (seq, size) in found {
        messages.extend(tx.all(
            "DELETE FROM message WHERE seq = ?1 RETURNING seq, message_id",
            [seq],
            read,
        )?);
        bytes += size;
        if bytes >= archive::retention::STEP_BYTES {
            break;
        }
    }
    forget(tx, scope, workspace, &[&copies[..], &messages].concat())?;
    Ok((
        messages.len(),
        messages.len() == ROWS || bytes >= archive::retention::STEP_BYTES,
    ))
}

/// Removes what refers to erased messages.
fn forget(
    tx: &mut Tx<'_>,
    scope: &ErasureScope,
    workspace: i64,
    erased: &[(i64, MessageId)],
) -> Result<(), Failure> {
    let queues = tx.registry().queues_of(&scope.story.workspace);
    for (seq, message_id) in erased {
        let sql = "SELECT queue, position FROM queue_message INDEXED BY queue_redelivery
                   WHERE redelivery IS NOT NULL AND message = ?1";
        let mut places = tx.all(sql, [seq], |row| Ok((row.get(0)?, row.get(1)?)))?;
        places.extend(queues.iter().map(|(_, queue)| (*queue, *seq)));
        for place @ (queue, position) in places {
            if let Some(row) = QueueRow::find(tx, place)? {
                tx.execute(row::DELETE, place)?;
                // A purged row is not counted any more.
                tx.count(
                    queue,
                    Counters::of(row.state, -i64::from(position >= tx.floor(queue))),
                );
                tx.touch(queue, Touch::Removed);
            }
        }
        let sql = "DELETE FROM dead_letter WHERE message = ?1 RETURNING queue";
        for queue in tx.all(sql, [seq], |row| row.get(0))? {
            tx.count(queue, Counters::dead(-1));
        }
        let sql = "UPDATE record SET state = 1, published_at = coalesce(topic_at, recorded_at)
                   WHERE workspace = ?1 AND message_id = ?2 AND state = 0";
        tx.execute(sql, (workspace, message_id.as_bytes()))?;
    }
    // The core has removed the live push attempts. It cannot read expired ones, which may quote the story too.
    tx.execute(
        "DELETE FROM memo WHERE expires_at <= ?1 AND key LIKE 'push-log/%'",
        [tx.now().0],
    )?;
    Ok(())
}
