//! Compares all unfinished rows with the outbox: for what a killed relay has left, another relay has sent, an operator
//! has changed, or the outbox has lost. It also deletes the delivered rows after a week.

use std::time::Duration;

use storybus_sender::outbox::{Entry, MEMORY};
use storybus_sender::ports::Clock as _;

use super::intake::RowToEnqueue;
use super::results::RowResult;
use super::row::{COLUMNS, TableRow};
use super::server::{BY_STATE, TableConnection, column, list};
use super::{BATCH, TableError, TableReader};
use crate::relay::{REST_AFTER_SWEEP, RESTS_PER_SWEEP};

/// How far a sweep has come. It goes a page at a time, between the batches of new rows.
#[derive(Debug, Default)]
pub(super) struct SweepProgress {
    after_id: i64,
    took: Duration,
    /// By the steady clock.
    next_at: Duration,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SweepKind {
    /// Before any new row is taken. A row in `taking` may not have reached the outbox, and the outbox may have other
    /// bytes under a row's key.
    Recovery,
    /// Each row has been in the outbox.
    Routine,
}

impl TableReader {
    /// Brings every unfinished row into the outbox, in the order of their ids.
    pub(super) async fn recover(&mut self, server: &mut TableConnection) -> Result<(), TableError> {
        self.become_owner(server).await?;
        self.sweep_all(server, SweepKind::Recovery).await?;
        self.reserve_doubts().await?;
        Ok(self.note_latest().await?)
    }

    pub(super) async fn sweep_all(
        &mut self,
        server: &mut TableConnection,
        kind: SweepKind,
    ) -> Result<(), TableError> {
        let mut after_id = 0;
        while let Some(last_id) = self.sweep_page(server, after_id, kind).await? {
            after_id = last_id;
        }
        Ok(())
    }

    /// Goes on with the routine sweep, if one is due. Returns whether it has more to do at once.
    pub(super) async fn continue_sweep(&mut self, server: &mut TableConnection) -> Result<bool, TableError> {
        let began = self.clock.elapsed();
        if began < self.sweep.next_at {
            return Ok(false);
        }
        let last_id = self
            .sweep_page(server, self.sweep.after_id, SweepKind::Routine)
            .await?;
        self.reserve_doubts().await?;
        self.sweep.took += self.clock.elapsed().saturating_sub(began);
        self.sweep.after_id = last_id.unwrap_or(i64::MAX);
        if last_id.is_some() || self.delete_old(server).await? {
            return Ok(true);
        }
        self.sweep = SweepProgress {
            next_at: self.clock.elapsed() + REST_AFTER_SWEEP.max(self.sweep.took * RESTS_PER_SWEEP),
            ..SweepProgress::default()
        };
        Ok(false)
    }

    /// Returns the page's last id if another page may follow.
    async fn sweep_page(
        &mut self,
        server: &mut TableConnection,
        after_id: i64,
        kind: SweepKind,
    ) -> Result<Option<i64>, TableError> {
        let hash = if kind == SweepKind::Recovery {
            ", SHA2(payload, 256)"
        } else {
            ""
        };
        let of_state = |state| {
            format!(
                "(SELECT {COLUMNS}{hash} FROM {BY_STATE} WHERE state = '{state}' AND id > {after_id} ORDER BY id LIMIT {BATCH})"
            )
        };
        let select = ["taking", "pending", "parked"].map(of_state).join(" UNION ALL ");
        let page = server
            .query(format!("{select} ORDER BY id LIMIT {BATCH}"))
            .await?;
        let rows = page.iter().map(TableRow::read).collect::<Result<Vec<_>, _>>()?;
        let last_id = rows.get(BATCH - 1).map(|row| row.id);
        let (mut results, mut intakes) = (Vec::new(), Vec::new());
        for (row, entry) in self.look_up(rows).await? {
            if let Some(entry) = entry.filter(|entry| is_message_of(entry, &row)) {
                let result = RowResult::of(&entry);
                results.extend((!result.is_in(&row)).then_some((row, result)));
            } else {
                let was_enqueued = kind == SweepKind::Routine || row.state != "taking";
                // A row that an operator has set to `pending` may have arrived at any time.
                let unsure_since = was_enqueued.then(|| row.taken_at.unwrap_or(0));
                intakes.push(RowToEnqueue { row, unsure_since });
            }
        }
        self.enqueue(server, &intakes).await?;
        self.write(server, &results).await?;
        Ok(last_id)
    }

    /// Deletes a batch of delivered rows that are a week old. Returns whether there were any.
    async fn delete_old(&mut self, server: &mut TableConnection) -> Result<bool, TableError> {
        let before = storybus_edi::now(&self.clock).0 - i64::try_from(MEMORY.as_millis()).unwrap_or(i64::MAX);
        // Only the oldest ids are read. A condition on the age would read every delivered row when none is old.
        let select = format!(
            "SELECT id, finished_at FROM {BY_STATE} WHERE state = 'delivered' ORDER BY id LIMIT {BATCH}"
        );
        let mut old = Vec::new();
        for row in server.query(select).await? {
            if column::<Option<i64>>(&row, 1)?.is_none_or(|at| at < before) {
                old.push(column(&row, 0)?);
            }
        }
        if old.is_empty() {
            return Ok(false);
        }
        let free = server.begin_locking(old, "state = 'delivered'").await?;
        let ids = list(&free);
        let delete = format!(
            "DELETE storybus_outgoing FROM storybus_outgoing FORCE INDEX (PRIMARY) WHERE id IN ({ids}); COMMIT"
        );
        server.query(delete).await?;
        Ok(!free.is_empty())
    }
}

/// False if only an enqueue can tell that the outbox has this row's bytes.
fn is_message_of(entry: &Entry, row: &TableRow) -> bool {
    row.state != "taking" && (row.payload_hash.is_none() || row.payload_hash == entry.payload_hash)
}
