//! Compares all unfinished rows with the outbox: for what a killed relay has left, another relay has sent, an operator
//! has changed, or the outbox has lost.

use std::time::Duration;

use storybus_sender::ports::Clock as _;

use super::intake::RowToEnqueue;
use super::pace::Lock;
use super::results::RowUpdate;
use super::row::{COLUMNS, TableRow};
use super::server::{BY_STATE, TableConnection};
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
    /// Before any new row is taken. A row in `taking` may not have reached the outbox.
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
        self.saves.sweep(server).await?;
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
        let of_state = |state| {
            format!(
                "(SELECT {COLUMNS} FROM {BY_STATE} WHERE state = '{state}' AND id > {after_id} ORDER BY id LIMIT {BATCH})"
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
            // Of a row in `taking`, only an enqueue can tell that the outbox has its bytes.
            if let Some(entry) = entry.filter(|_| row.state != "taking") {
                let update = RowUpdate::of(row, &entry);
                results.extend(update.is_change().then_some(update));
            } else {
                let was_enqueued = kind == SweepKind::Routine || row.state != "taking";
                // A row that an operator has set to `pending` may have arrived at any time.
                let unsure_since = was_enqueued.then(|| row.taken_at.unwrap_or(0));
                intakes.push(RowToEnqueue { row, unsure_since });
            }
        }
        let mut rest = intakes.as_slice();
        while !rest.is_empty() {
            let ids = rest.iter().map(|it| it.row.id);
            let sizes = self
                .lookahead
                .measure(server, &mut self.limit, ids, Lock::None)
                .await?;
            let (portion, later) = rest.split_at(sizes.len());
            self.enqueue(server, portion).await?;
            rest = later;
        }
        self.write(server, &results).await?;
        Ok(last_id)
    }
}
