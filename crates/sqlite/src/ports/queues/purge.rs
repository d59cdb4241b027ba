//! Emptying a queue: one short write, whatever it holds.
//!
//! Everything that is in the queue lies before the next position. So a purge takes that position and writes it down, and nobody looks at
//! what lies before it any more. The rows are removed behind that, by the sweeper. Those that are kept for their handles alone stay.

use std::sync::Arc;

use storybus_core::ports::audit::AuditEntry;

use super::row::Counters;
use crate::error::Failure;
use crate::ports::audit;
use crate::registry::Queue;
use crate::rows::{self, Rows as _};
use crate::write::tx::{Touch, Tx};

/// Empties it; how many messages went. `None` when there is no such queue.
pub(crate) fn purge(tx: &mut Tx<'_>, queue: &Arc<Queue>, audit: &AuditEntry) -> Result<Option<u64>, Failure> {
    let id = queue.id();
    let stored = tx.find(
        "SELECT visible, in_flight FROM queue WHERE id = ?1 AND NOT closed",
        [id],
        |row| Ok((row.get::<_, i64>(0)?, row.get::<_, i64>(1)?)),
    )?;
    let Some((visible, in_flight)) = stored else {
        return Ok(None);
    };
    audit::write(tx, audit)?;
    // Taken, not looked up: only a position that this transaction uses is sure to be known after a restart.
    let below = tx.next_position();
    tx.execute(
        "UPDATE queue SET purged_at = ?2, purged_below = ?3, purging = 1 WHERE id = ?1",
        [id, tx.now().0, below],
    )?;
    let change = tx.counted(id);
    let (visible, in_flight) = (visible + change.visible, in_flight + change.in_flight);
    tx.count(
        id,
        Counters {
            visible: -visible,
            in_flight: -in_flight,
            dead_lettered: 0,
        },
    );
    tx.live_only_from(queue, below);
    tx.touch(id, Touch::Removed);
    let (purged, now) = (Arc::clone(queue), tx.now());
    tx.after_commit(move |_| purged.flow().note_purge(now));
    Ok(Some(u64::try_from(visible + in_flight).unwrap_or(0)))
}

/// How far the removal of a purged queue's rows has come.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Removal {
    queue: i64,
    position: i64,
}

impl Removal {
    /// Whether it is at none.
    pub(crate) fn is_at_start(self) -> bool {
        self.queue == 0
    }

    /// Removes some of them; whether there may be more.
    pub(crate) fn step(&mut self, tx: &Tx<'_>, budget: usize) -> Result<bool, Failure> {
        let found = tx.find(
            "SELECT id, purged_below FROM queue INDEXED BY queue_purging WHERE purging LIMIT 1",
            [],
            |row| Ok((row.get::<_, i64>(0)?, row.get::<_, i64>(1)?)),
        )?;
        let Some((queue, below)) = found else {
            *self = Self::default();
            return Ok(false);
        };
        if self.queue != queue {
            *self = Self { queue, position: 0 };
        }
        let rows = tx.all(
            "SELECT position FROM queue_message WHERE queue = ?1 AND position > ?2 AND position < ?3 ORDER BY position LIMIT ?4",
            (queue, self.position, below, rows::limit(budget)),
            |row| row.get::<_, i64>(0),
        )?;
        if let Some(last) = rows.last() {
            // `+` keeps the partial indexes out: the rows lie in a row
            tx.execute(
                "DELETE FROM queue_message WHERE queue = ?1 AND position > ?2 AND position <= ?3 AND +state < 3",
                [queue, self.position, *last],
            )?;
            self.position = *last;
        }
        if rows.len() < budget {
            tx.execute("UPDATE queue SET purging = 0 WHERE id = ?1", [queue])?;
            *self = Self::default();
        }
        Ok(true)
    }
}
