//! The sweeper: removes expired rows, a few at a time.
//!
//! Only the sweeper expires: reads serve what is stored, so a wrong date hides nothing. It works on the applier's
//! thread, in short transactions. The live rows of queues are the writer's: see [`Round`](crate::ports::queues::open::Round).

use std::sync::atomic::Ordering;
use std::time::Duration;

use storybus_core::domain::time::Millis;
use storybus_core::ports::queues::RECEIVE_ATTEMPT_LIFETIME;
use storybus_core::ports::topic::DEDUPLICATION;

use crate::error::Failure;
use crate::ports::archive::{Retention, RetentionPolicy};
use crate::ports::queues::purge::Removal;
use crate::ports::queues::redeliver;
use crate::ports::snapshots::Expiry;
use crate::ports::{activity, dead_letters, jobs};
use crate::rows::{self, Rows as _};
use crate::upkeep::clock_gap::CLOSE_GAP;
use crate::write::applier::database::Sweep;
use crate::write::log_wipe;
use crate::write::tx::Tx;

/// Rows of one kind in one step.
const BUDGET: usize = 100;
/// The same for rows of which each message has one, so that the sweeper keeps up with a busy bus.
const BULK: usize = 2000;

/// Free pages that the file keeps for new rows, and how many others one step gives back.
const SPARE_PAGES: i64 = 2048;
const SHRINK_PAGES: i64 = 128;
/// How long a task that has failed is left out.
const RETRY_AFTER: Duration = Duration::from_secs(5);

/// Returns whether it has more to do.
type SweepTask = fn(&mut Sweeper, &mut Tx<'_>) -> Result<bool, Failure>;

/// They share a transaction. The names are those in the log and the metrics.
const TASKS: &[(&str, SweepTask)] = &[
    ("sweep_settled", |_, tx| settled(tx)),
    ("sweep_receive_attempts", |_, tx| attempts(tx)),
    ("sweep_dead_letters", |_, tx| {
        dead_letters::drop_expired(tx, BUDGET)
    }),
    ("sweep_deleted_queues", |_, tx| closed_queue(tx)),
    ("sweep_purged", |sweeper, tx| sweeper.purged.step(tx, BULK)),
    ("sweep_deleted_workspaces", |_, tx| deleted_workspace(tx)),
    ("sweep_jobs", |_, tx| {
        Ok(jobs::sweep(tx, BUDGET)? | redeliver::sweep(tx, BUDGET)?)
    }),
    ("sweep_refusals", |_, tx| activity::sweep(tx, BUDGET)),
    ("sweep_message_ids", Sweeper::records),
    ("sweep_snapshots", |sweeper, tx| {
        sweeper.snapshots.step(tx, sweeper.policy.max_age, BUDGET)
    }),
    ("sweep_archive", |sweeper, tx| sweeper.archive.step(tx)),
    ("shrink", |_, tx| shrink(tx)),
];

/// Where the sweeper is.
#[derive(Debug, Clone)]
pub(crate) struct Sweeper {
    more: bool,
    record: i64,
    purged: Removal,
    archive: Retention,
    snapshots: Expiry,
    policy: RetentionPolicy,
    /// For each task that has failed. The others go on without it.
    retry_at: [Option<Millis>; TASKS.len()],
}

impl Sweeper {
    /// At the start of a round.
    pub(crate) fn new(policy: RetentionPolicy) -> Self {
        Self {
            more: false,
            record: 0,
            purged: Removal::default(),
            archive: Retention::new(policy),
            snapshots: Expiry::default(),
            policy,
            retry_at: [None; TASKS.len()],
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
        self.more = false;
        let (now, status) = (tx.now(), tx.status());
        if status.clock_gap.is_some_and(|gap| !gap.is_open(now)) && tx.execute(CLOSE_GAP, [])? > 0 {
            tx.save_time(now)?;
            tracing::info!("the time after the gap has lasted; what has expired is deleted now");
        }
        tx.use_deletion_time();
        let before = self.clone();
        for (index, (name, task)) in TASKS.iter().enumerate() {
            if self.retry_at[index] > Some(now) {
                continue;
            }
            let result = task(self, tx);
            status.report_task(name, result.as_ref().err().map(Into::into));
            if result.is_err() {
                *self = Self {
                    more: true,
                    ..before.clone()
                };
                self.retry_at[index] = Some(now.plus(RETRY_AFTER));
            }
            self.more |= result?;
        }
        Ok(())
    }

    fn has_more(&self) -> bool {
        self.more
    }

    fn restart(&mut self) {
        *self = Self {
            retry_at: self.retry_at,
            ..Self::new(self.policy)
        };
    }
}

/// Gives free pages back to the file system. The next checkpoint cuts the file.
fn shrink(tx: &Tx<'_>) -> Result<bool, Failure> {
    let spare = if tx.status().is_full.load(Ordering::Acquire) {
        0
    } else {
        SPARE_PAGES
    };
    if tx.find("PRAGMA freelist_count", [], |row| row.get(0))? <= Some(spare) {
        return Ok(false);
    }
    // A row for each page. None, if the file has the layout of an earlier release.
    let freed = tx.all(&format!("PRAGMA incremental_vacuum({SHRINK_PAGES})"), [], |_| {
        Ok(())
    })?;
    Ok(!freed.is_empty())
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

/// Everything that a deleted workspace has stored.
fn deleted_workspace(tx: &Tx<'_>) -> Result<bool, Failure> {
    let sql = "SELECT number FROM workspace_number INDEXED BY workspace_number_deleted WHERE deleted_at IS NOT NULL LIMIT 1";
    let Some(number) = tx.find(sql, [], |row| row.get::<_, i64>(0))? else {
        return Ok(false);
    };
    // Each step overwrites a few megabytes at most.
    for (table, limit) in [
        ("snapshot", BULK),
        ("archive_block", 8),
        ("message", 8),
        ("snapshot_copy", 8),
        ("takedown", BUDGET),
        ("story", BUDGET),
        ("record", 4 * BUDGET),
        ("refusal", BUDGET),
    ] {
        let sql = format!(
            "DELETE FROM {table} WHERE rowid IN (SELECT rowid FROM {table} WHERE workspace = ?1 LIMIT ?2)"
        );
        if tx.execute(&sql, (number, rows::limit(limit)))? > 0 {
            return Ok(true);
        }
    }
    // The number stays, because an id is never used again.
    tx.execute(
        "UPDATE workspace_number SET deleted_at = NULL WHERE number = ?1",
        [number],
    )?;
    log_wipe::request(tx)?;
    Ok(true)
}
