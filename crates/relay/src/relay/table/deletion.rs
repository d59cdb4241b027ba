//! Deletes the delivered rows after a week. A row that the server keeps, as for a foreign key, is skipped.

use std::time::Duration;

use storybus_sender::outbox::MEMORY;
use storybus_sender::ports::Clock as _;

use super::pace::{Lock, Lookahead};
use super::server::{BY_STATE, TableConnection, column, list};
use super::{BATCH, TableError, TableReader};

/// Skipped rows are tried again after so long for each of them, because each needs a statement of its own.
const REST_PER_ROW: Duration = Duration::from_secs(1);
const LONGEST_REST: Duration = Duration::from_hours(24);

#[derive(Debug, Default)]
pub(super) struct DeletionProgress {
    pub(super) lookahead: Lookahead,
    /// The last row that was skipped. The deletion goes on behind it.
    after_id: i64,
    /// How many were skipped up to there.
    skipped: u32,
    /// When they are tried again, by the steady clock.
    again_at: Duration,
    /// The highest id that the log has named.
    logged_id: i64,
}

impl TableReader {
    /// Deletes a portion of the old rows. Returns whether more may wait.
    pub(super) async fn delete_old(&mut self, server: &mut TableConnection) -> Result<bool, TableError> {
        let has_more = self.delete_portion(server).await?;
        if !has_more {
            self.report.undeletable(self.deletion.skipped);
            if self.clock.elapsed() >= self.deletion.again_at {
                (self.deletion.after_id, self.deletion.skipped) = (0, 0);
            }
        }
        Ok(has_more)
    }

    async fn delete_portion(&mut self, server: &mut TableConnection) -> Result<bool, TableError> {
        let before = storybus_edi::now(&self.clock).0 - i64::try_from(MEMORY.as_millis()).unwrap_or(i64::MAX);
        // Only the oldest ids are read. A condition on the age would read every delivered row when none is old.
        let select = format!(
            "SELECT id, finished_at FROM {BY_STATE} WHERE state = 'delivered' AND id > {} ORDER BY id LIMIT {BATCH}",
            self.deletion.after_id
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
        let (lookahead, ids) = (&mut self.deletion.lookahead, old.iter().copied());
        let sizes = lookahead
            .measure(server, &mut self.limit, ids, Lock::FreeIn("delivered"))
            .await?;
        let free = Vec::from_iter(
            old.iter()
                .zip(&sizes)
                .filter_map(|(id, size)| size.and(Some(*id))),
        );
        let deleted = match server.query(format!("{}; COMMIT", delete(&free))).await {
            Err(TableError::Refused(_) | TableError::Setup(_)) => self.delete_singly(server, &free).await,
            deleted => deleted.map(drop),
        };
        match deleted {
            // A row that refers to one of these is locked. The next sweep tries again.
            Err(TableError::Unavailable(_)) => server.query("ROLLBACK".to_owned()).await.map(|_| false),
            // If all were locked, a longer portion may reach past them.
            deleted => deleted
                .map(|()| !free.is_empty() || sizes.len() < old.len().min(self.deletion.lookahead.rows())),
        }
    }

    async fn delete_singly(&mut self, server: &mut TableConnection, ids: &[i64]) -> Result<(), TableError> {
        server.query("ROLLBACK".to_owned()).await?;
        let (progress, mut new) = (&mut self.deletion, Vec::new());
        for &id in ids {
            match server.query(delete(&[id])).await {
                Err(TableError::Refused(error) | TableError::Setup(error)) => {
                    (progress.after_id, progress.skipped) = (id, progress.skipped.saturating_add(1));
                    progress.again_at =
                        self.clock.elapsed() + LONGEST_REST.min(REST_PER_ROW * progress.skipped);
                    new.extend((id > progress.logged_id).then_some((id, error)));
                }
                deleted => drop(deleted?),
            }
        }
        if let Some((row, error)) = new.last() {
            progress.logged_id = *row;
            tracing::warn!(
                row,
                rows = new.len(),
                error,
                "the server does not delete old rows of storybus_outgoing, so they stay; give a foreign key that refers \
                 to them ON DELETE SET NULL, or correct the trigger that fails"
            );
        }
        Ok(())
    }
}

fn delete(ids: &[i64]) -> String {
    format!(
        "DELETE storybus_outgoing FROM storybus_outgoing FORCE INDEX (PRIMARY) WHERE id IN ({}) AND state = 'delivered'",
        list(ids)
    )
}
