//! Retention: what is too old goes, and more while the database is too large. The oldest first, a little at a time.
//!
//! A block goes as a whole. What a queue or a dead letter refers to stays.

use std::time::Duration;

use storybus_core::domain::time::Millis;

use super::append::sound_row;
use super::block::Block;
use super::holders::{self, SparedBytes};
use super::{copies, index};
use crate::error::Failure;
use crate::rows::{self, Rows as _};
use crate::snapshot_copy::{self, SnapshotCopy};
use crate::write::tx::Tx;

/// Messages looked at in one step.
const MESSAGES: usize = 100;
/// Blocks looked at in one step.
const BLOCKS: usize = 256;
/// Bytes of bodies that one step deletes. Their pages are overwritten, so this takes room in the write-ahead log.
pub(crate) const STEP_BYTES: i64 = 1 << 20;

/// How much the archive keeps.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RetentionPolicy {
    pub(crate) max_age: Duration,
    /// Of the whole database.
    pub(crate) max_bytes: Option<u64>,
}

/// Where the sweeping of the archive is.
#[derive(Debug, Clone)]
pub(crate) struct Retention {
    policy: RetentionPolicy,
    message: i64,
    block: (i64, i64),
    spared_messages: SparedBytes,
    spared_blocks: SparedBytes,
}

impl Retention {
    pub(crate) fn new(policy: RetentionPolicy) -> Self {
        Self {
            policy,
            message: 0,
            block: FIRST,
            spared_messages: SparedBytes::default(),
            spared_blocks: SparedBytes::default(),
        }
    }

    /// Whether a round is over.
    pub(crate) fn is_at_start(&self) -> bool {
        self.message == 0 && self.block == FIRST
    }

    /// One step; whether there is more to do.
    pub(crate) fn step(&mut self, tx: &Tx<'_>) -> Result<bool, Failure> {
        let expired = rows::before(tx.now(), self.policy.max_age);
        tx.execute("DELETE FROM damaged_message WHERE found_at <= ?1", [expired.0])?;
        let mut more = self.blocks(tx)?;
        if self.block == FIRST {
            self.spared_blocks.end_pass(self.is_above_limit(tx)?);
        }
        // Rows are younger than blocks, so they wait for them.
        if self.block == FIRST && !more {
            more = self.messages(tx)?;
            if !more {
                self.spared_messages.end_pass(self.is_above_limit(tx)?);
            }
        }
        if let Some(limit) = self.policy.max_bytes {
            holders::report(tx, [&self.spared_blocks, &self.spared_messages], limit)?;
        }
        Ok(more | copies::step(tx)? | index::sweep(tx)?)
    }

    fn is_above_limit(&self, tx: &Tx<'_>) -> Result<bool, Failure> {
        self.policy
            .max_bytes
            .map_or(Ok(false), |limit| Ok(database_bytes(tx)? > limit))
    }

    /// Messages up to this time may go.
    fn cutoff(&self, tx: &Tx<'_>) -> Result<Millis, Failure> {
        if self.is_above_limit(tx)? {
            return Ok(Millis(i64::MAX));
        }
        Ok(rows::before(tx.now(), self.policy.max_age))
    }

    /// Messages that were never put into a block.
    fn messages(&mut self, tx: &Tx<'_>) -> Result<bool, Failure> {
        let old: Vec<(i64, i64, i64, i64)> = tx.all(
            "SELECT seq, workspace, published_at, length(body) FROM message WHERE seq > ?1 ORDER BY seq LIMIT ?2",
            (std::mem::take(&mut self.message), rows::limit(MESSAGES)),
            |row| row.try_into(),
        )?;
        let (mut cutoff, mut deleted) = (self.cutoff(tx)?, 0);
        for (count, (seq, workspace, at, bytes)) in (1..).zip(old) {
            if Millis(at) > cutoff {
                break;
            }
            let holders = message_holders(tx, workspace, seq)?;
            self.spared_messages.add(&holders, bytes);
            if holders.is_empty() {
                copy_snapshot(tx, seq)?;
                tx.execute("DELETE FROM message WHERE seq = ?1", [seq])?;
                tx.execute(NOTE_TRIMMED, [workspace, seq, at])?;
                (cutoff, deleted) = (self.cutoff(tx)?, deleted + bytes);
            }
            if count == MESSAGES || deleted >= STEP_BYTES {
                self.message = seq;
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// A block goes when its last message may. Returns whether one went: a round over blocks that must stay is in no hurry.
    fn blocks(&mut self, tx: &Tx<'_>) -> Result<bool, Failure> {
        let condition = "INDEXED BY archive_block_age WHERE (last_at, id) > (?1, ?2) AND last_at <= ?3 ORDER BY last_at, id";
        let (mut cutoff, mut deleted) = (self.cutoff(tx)?, 0);
        for _ in 0..BLOCKS {
            let Some(block) = Block::find(tx, condition, [self.block.0, self.block.1, cutoff.0])? else {
                self.block = FIRST;
                break;
            };
            self.block = (block.last_at.0, block.id);
            let holders = block_holders(tx, block)?;
            if holders.is_empty() {
                copies::of_block(tx, block)?;
                tx.execute("DELETE FROM archive_block WHERE id = ?1", [block.id])?;
                tx.execute(NOTE_TRIMMED, [block.workspace, block.last_seq, block.last_at.0])?;
                (cutoff, deleted) = (self.cutoff(tx)?, deleted + block.bodies_bytes);
            } else {
                let sql = "SELECT length(heads) + length(bodies) FROM archive_block WHERE id = ?1";
                let bytes = tx.find(sql, [block.id], |row| row.get(0))?;
                self.spared_blocks.add(&holders, bytes.unwrap_or_default());
            }
            if deleted >= STEP_BYTES {
                break;
            }
        }
        Ok(deleted > 0)
    }
}

/// So that a replay, an erasure and a story's page know that the archive is not whole.
const NOTE_TRIMMED: &str = "UPDATE workspace_number SET trimmed_seq = ?2, trimmed_at = ?3
                            WHERE number = ?1 AND coalesce(trimmed_seq, 0) < ?2";

/// The size of the database without its free pages.
pub(super) fn database_bytes(tx: &Tx<'_>) -> Result<u64, Failure> {
    let sql = "SELECT (page_count - freelist_count) * page_size FROM pragma_page_count, pragma_freelist_count, pragma_page_size";
    Ok(tx.find(sql, [], |row| row.get(0))?.map_or(0, i64::unsigned_abs))
}

/// The queues of the workspace that have a live row at one of these positions.
fn queues_with(tx: &Tx<'_>, workspace: i64, first: i64, last: i64) -> Result<Vec<i64>, Failure> {
    let sql = "SELECT queue.id FROM workspace_number CROSS JOIN connection USING (workspace)
               CROSS JOIN queue ON consumer = connection.id
               WHERE number = ?1 AND EXISTS (SELECT 1 FROM queue_message WHERE queue_message.queue = queue.id
                                             AND position BETWEEN max(?2, purged_below) AND ?3 AND +state < 3)";
    tx.all(sql, [workspace, first, last], |row| row.get(0))
}

/// Queues that need a message. Empty if it may go.
pub(super) fn message_holders(tx: &Tx<'_>, workspace: i64, seq: i64) -> Result<Vec<i64>, Failure> {
    match referrer(tx, seq, seq)? {
        Some(queue) => Ok(vec![queue]),
        None => queues_with(tx, workspace, seq, seq),
    }
}

/// A story's last snapshot may be kept longer than the archive.
fn copy_snapshot(tx: &Tx<'_>, seq: i64) -> Result<(), Failure> {
    let sql = "SELECT 1 FROM message CROSS JOIN snapshot USING (workspace, story) WHERE seq = ?1 AND snapshot.message = ?1";
    if tx.find(sql, [seq], |_| Ok(()))?.is_some()
        && let Some((workspace, message)) = sound_row(tx, seq)?
    {
        SnapshotCopy::new(workspace, seq, &message)?.insert(&mut *tx.prepare(snapshot_copy::INSERT)?)?;
    }
    Ok(())
}

const FIRST: (i64, i64) = (i64::MIN, 0);

/// A queue with a dead letter or a redelivery of a message at one of these positions.
fn referrer(tx: &Tx<'_>, first: i64, last: i64) -> Result<Option<i64>, Failure> {
    let sql = "SELECT queue FROM dead_letter INDEXED BY dead_letter_message WHERE message BETWEEN ?1 AND ?2
               UNION ALL
               SELECT queue FROM queue_message INDEXED BY queue_redelivery WHERE redelivery IS NOT NULL AND message BETWEEN ?1 AND ?2
               LIMIT 1";
    tx.find(sql, [first, last], |row| row.get(0))
}

pub(crate) fn is_referred_to(tx: &Tx<'_>, seq: i64) -> Result<bool, Failure> {
    Ok(referrer(tx, seq, seq)?.is_some())
}

/// Queues that need a message of a block. Empty if it may go.
pub(super) fn block_holders(tx: &Tx<'_>, block: Block) -> Result<Vec<i64>, Failure> {
    let queues = queues_with(tx, block.workspace, block.first_seq, block.last_seq)?;
    if !queues.is_empty() {
        return Ok(queues);
    }
    // Between a block's first and last message there are other workspaces' too.
    let Some(near) = referrer(tx, block.first_seq, block.last_seq)? else {
        return Ok(Vec::new());
    };
    let Ok(heads) = block.heads(tx) else {
        return Ok(vec![near]); // damaged: nothing tells
    };
    for head in heads.iter() {
        let Ok(head) = head else {
            return Ok(vec![near]);
        };
        if let Some(queue) = referrer(tx, head.seq, head.seq)? {
            return Ok(vec![queue]);
        }
    }
    Ok(Vec::new())
}
