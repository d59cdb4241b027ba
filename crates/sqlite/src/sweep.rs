//! The sweeper: removes expired rows, a few at a time.
//!
//! No result depends on it, because every read checks the times itself. It works on the applier's
//! thread, in short transactions. The live rows of queues are the writer's: see [`Round`](crate::queues::open::Round).

use std::time::Duration;

use storybus_core::ports::queues::RECEIVE_ATTEMPT_LIFETIME;
use storybus_core::ports::topic::DEDUPLICATION;

use crate::applier::database::Sweep;
use crate::archive::Retention;
use crate::error::Failure;
use crate::queues::purge::Removal;
use crate::queues::redeliver;
use crate::rows::{self, Rows as _};
use crate::snapshots::Expiry;
use crate::tx::Tx;
use crate::{activity, dead_letters, jobs};

/// Rows of one kind in one step.
const BUDGET: usize = 100;
/// The same for rows of which each message has one, so that the sweeper keeps up with a busy bus.
const BULK: usize = 2000;

/// Where the sweeper is.
#[derive(Debug, Clone)]
pub(crate) struct Sweeper {
    more: bool,
    record: i64,
    purged: Removal,
    archive: Retention,
    snapshots: Expiry,
    archive_retention: Duration,
}

impl Sweeper {
    /// At the start of a round, with an archive that keeps messages so long.
    pub(crate) fn new(archive_retention: Duration) -> Self {
        Self {
            more: false,
            record: 0,
            purged: Removal::default(),
            archive: Retention::new(archive_retention),
            snapshots: Expiry::default(),
            archive_retention,
        }
    }

    /// Whether a round is over, with nothing left.
    pub(crate) fn is_at_start(&self) -> bool {
        !self.more
            && self.record == 0
            && self.purged.is_at_start()
            && self.archive.is_at_start()
            && self.snapshots.is_at_start()
    }

    /// Rows are in the order of their making, and few are written again much later: so the expired
    /// ones are at the front, with some live ones among them.
    fn records(&mut self, tx: &mut Tx<'_>) -> Result<bool, Failure> {
        let budget = if self.record == 0 { BUDGET } else { BULK };
        let rows = tx.all(
            "SELECT id, expires_at <= ?2 AND coalesce(topic_at, ?3) <= ?3 FROM record WHERE id > ?1 ORDER BY id LIMIT ?4",
            (self.record, tx.now().0, rows::before(tx.now(), DEDUPLICATION).0, rows::limit(budget)),
            |row| Ok((row.get::<_, i64>(0)?, row.get::<_, bool>(1)?)),
        )?;
        let expired: Vec<i64> = rows
            .iter()
            .filter(|(_, expired)| *expired)
            .map(|(id, _)| *id)
            .collect();
        for id in &expired {
            tx.execute("DELETE FROM record WHERE id = ?1", [id])?;
        }
        let more = !expired.is_empty() && rows.len() == budget;
        self.record = rows.last().filter(|_| more).map_or(0, |(id, _)| *id);
        Ok(more)
    }
}

impl Sweep for Sweeper {
    fn step(&mut self, tx: &mut Tx<'_>) -> Result<(), Failure> {
        self.more = settled(tx)?
            | attempts(tx)?
            | dead_letters::drop_expired(tx, BUDGET)?
            | closed_queue(tx)?
            | self.purged.step(tx, BULK)?
            | stories(tx)?
            | jobs::sweep(tx, BUDGET)?
            | redeliver::sweep(tx, BUDGET)?
            | activity::sweep(tx, BUDGET)?
            | self.records(tx)?
            | self.snapshots.step(tx, self.archive_retention, BUDGET)?
            | self.archive.step(tx)?;
        Ok(())
    }

    fn has_more(&self) -> bool {
        self.more
    }

    fn restart(&mut self) {
        *self = Self::new(self.archive_retention);
    }
}

/// Rows that were kept for their handles.
fn settled(tx: &Tx<'_>) -> Result<bool, Failure> {
    let deleted = tx.execute(
        "DELETE FROM queue_message WHERE (queue, position) IN
         (SELECT queue, position FROM queue_message INDEXED BY queue_settled WHERE state >= 3 AND visible_at <= ?1 LIMIT ?2)",
        (tx.now().0, rows::limit(BULK)),
    )?;
    Ok(deleted == BULK)
}

/// Receives that can no longer be repeated.
fn attempts(tx: &Tx<'_>) -> Result<bool, Failure> {
    let over = tx.all(
        "SELECT queue, attempt FROM receive_attempt WHERE at <= ?1 LIMIT ?2",
        (
            rows::before(tx.now(), RECEIVE_ATTEMPT_LIFETIME).0,
            rows::limit(BULK),
        ),
        |row| Ok((row.get::<_, i64>(0)?, row.get::<_, String>(1)?)),
    )?;
    for key in &over {
        tx.execute(
            "DELETE FROM receive_attempt WHERE queue = ?1 AND attempt = ?2",
            (key.0, &key.1),
        )?;
    }
    Ok(over.len() == BULK)
}

/// A deleted consumer's queue.
fn closed_queue(tx: &Tx<'_>) -> Result<bool, Failure> {
    let sql = "SELECT id FROM queue INDEXED BY queue_closed WHERE closed LIMIT 1";
    let Some(queue) = tx.find(sql, [], |row| row.get::<_, i64>(0))? else {
        return Ok(false);
    };
    for sql in [
        "DELETE FROM queue_message WHERE queue = ?1 AND position IN
         (SELECT position FROM queue_message WHERE queue = ?1 ORDER BY position LIMIT ?2)",
        "DELETE FROM dead_letter WHERE queue = ?1 AND position IN
         (SELECT position FROM dead_letter WHERE queue = ?1 ORDER BY position LIMIT ?2)",
        "DELETE FROM receive_attempt WHERE queue = ?1 AND attempt IN
         (SELECT attempt FROM receive_attempt WHERE queue = ?1 ORDER BY attempt LIMIT ?2)",
    ] {
        if tx.execute(sql, (queue, rows::limit(BULK)))? > 0 {
            return Ok(true);
        }
    }
    tx.execute("DELETE FROM queue WHERE id = ?1", [queue])?;
    Ok(true)
}

/// Stories of deleted workspaces: nothing else ends a story.
fn stories(tx: &Tx<'_>) -> Result<bool, Failure> {
    let sql = "SELECT number FROM workspace_number INDEXED BY workspace_number_deleted WHERE deleted_at IS NOT NULL LIMIT 1";
    let Some(number) = tx.find(sql, [], |row| row.get::<_, i64>(0))? else {
        return Ok(false);
    };
    let deleted = tx.execute(
        "DELETE FROM story WHERE id IN (SELECT id FROM story WHERE workspace = ?1 LIMIT ?2)",
        (number, rows::limit(BUDGET)),
    )?;
    if deleted == 0 {
        // The number stays with the records and messages that go by their age; an id is never used
        // again.
        tx.execute(
            "UPDATE workspace_number SET deleted_at = NULL WHERE number = ?1",
            [number],
        )?;
    }
    Ok(true)
}
