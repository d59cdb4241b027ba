//! Copies the rows of `storybus_saves` into the outbox's table of that name, and their results back. The outbox does
//! all other work.
//!
//! A row is copied first, and marked as `pending` afterwards. The outbox knows it by its `save_key`, so a second copy
//! changes nothing. A `pending` or `parked` row that the outbox lacks is copied again, before any new row.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use sqlx::mysql::MySqlRow;
use storybus_sender::outbox::{CopiedSave, MEMORY, Outbox, SaveResult, SaveState};
use storybus_sender::ports::{Clock as _, SystemClock};
use tokio::sync::mpsc;

use super::pace::{ByteLimit, Lock, Lookahead};
use super::row::text;
use super::server::{HexLiteral, TableConnection, column, list, text_literal};
use super::{BATCH, TableError};
use crate::relay::saves::SaveReport;
use crate::relay::{REST_AFTER_SWEEP, RESTS_PER_SWEEP};

/// The table, for a statement that names ids. A scan would wait for rows that the application is inserting.
const BY_ID: &str = "storybus_saves FORCE INDEX (PRIMARY)";
const BY_STATE: &str = "storybus_saves FORCE INDEX (storybus_saves_state)";
/// Each poll names the locked rows, so there is a limit. Above it, no row is copied until the next sweep.
const MAX_LOCKED: usize = 900;
const REST_AFTER_DELETION: Duration = Duration::from_mins(10);
const BEFORE_ALL: (i64, i64) = (i64::MIN, 0);
/// A key that a program has made up may have any bytes, and the outbox stores only text.
const KEY: &str = "IF(HEX(save_key) REGEXP '^([2-7].)*$', save_key, CAST(HEX(save_key) AS BINARY))";

/// An unfinished row of the table.
struct SaveRow {
    id: i64,
    key: String,
    state: String,
}

impl SaveRow {
    fn read_all(rows: &[MySqlRow]) -> Result<Vec<Self>, TableError> {
        let read = |row| {
            Ok(Self {
                id: column(row, 0)?,
                key: text(column(row, 1)?),
                state: column(row, 2)?,
            })
        };
        rows.iter().map(read).collect()
    }
}

pub(super) struct SaveCopier {
    outbox: Outbox,
    report: SaveReport,
    /// The keys of the saves that this relay has finished.
    finished: mpsc::Receiver<String>,
    /// Whether both databases have the table, and every unfinished row has been compared with the outbox.
    is_ready: bool,
    /// The last result of [`has_new_rows_sql`](Self::has_new_rows_sql).
    pub(super) has_new_rows: bool,
    /// The key of the outbox's newest save. If that is gone, a failover has lost rows.
    newest_key: Option<String>,
    /// The new rows that are copied, but that another transaction has kept from being marked.
    locked: BTreeSet<i64>,
    /// By the steady clock.
    next_sweep_at: Duration,
    next_deletion_at: Duration,
    /// The `finished_at` and the id behind which the deletion goes on. Rows before that are gone, or cannot be deleted now.
    deleted_until: (i64, i64),
    limit: ByteLimit,
    lookahead: Lookahead,
}

impl SaveCopier {
    pub(super) fn new(outbox: Outbox, report: SaveReport, finished: mpsc::Receiver<String>) -> Self {
        Self {
            outbox,
            report,
            finished,
            is_ready: false,
            has_new_rows: false,
            newest_key: None,
            locked: BTreeSet::new(),
            next_sweep_at: Duration::ZERO,
            next_deletion_at: Duration::ZERO,
            deleted_until: BEFORE_ALL,
            limit: ByteLimit::default(),
            lookahead: Lookahead::default(),
        }
    }

    /// The server has refused a statement, or has not answered it.
    pub(super) fn slow_down(&mut self) {
        self.limit.halve();
        self.lookahead = Lookahead::default();
    }

    /// Compares every unfinished row with the outbox and deletes old rows, if both databases have the table.
    pub(super) async fn sweep(&mut self, server: &mut TableConnection) -> Result<(), TableError> {
        let began = SystemClock.elapsed();
        self.is_ready = false;
        self.locked.clear();
        let has_table = has_table(server).await?;
        self.report.set_mysql_table(has_table);
        if has_table && self.outbox.has_save_tables().await? {
            self.newest_key = self.outbox.copy_saves(&[]).await?;
            let mut after_id = 0;
            while let Some(last_id) = self.sweep_page(server, after_id).await? {
                after_id = last_id;
            }
            self.is_ready = true;
            if began >= self.next_deletion_at {
                // First, so that a deletion which breaks the connection does not break the next one too.
                self.next_deletion_at = began + REST_AFTER_DELETION;
                if self.delete_old(server).await? {
                    self.next_deletion_at = began;
                }
            }
        }
        let now = SystemClock.elapsed();
        self.next_sweep_at = now + REST_AFTER_SWEEP.max(now.saturating_sub(began) * RESTS_PER_SWEEP);
        Ok(())
    }

    pub(super) async fn sweep_if_due(&mut self, server: &mut TableConnection) -> Result<(), TableError> {
        if SystemClock.elapsed() >= self.next_sweep_at {
            self.sweep(server).await?;
        }
        Ok(())
    }

    /// Returns the page's last id if another page may follow.
    async fn sweep_page(
        &mut self,
        server: &mut TableConnection,
        after_id: i64,
    ) -> Result<Option<i64>, TableError> {
        let of_state = |state| {
            format!(
                "(SELECT id, {KEY}, state FROM {BY_STATE} WHERE state = '{state}' AND id > {after_id} ORDER BY id LIMIT {BATCH})"
            )
        };
        let select = ["pending", "parked"].map(of_state).join(" UNION ALL ");
        let rows = SaveRow::read_all(
            &server
                .query(format!("{select} ORDER BY id LIMIT {BATCH}"))
                .await?,
        )?;
        let lost = self.write_results(server, &rows).await?;
        let mut rest = lost.as_slice();
        while !rest.is_empty() {
            rest = &rest[self.copy(server, rest).await?..];
        }
        Ok(rows.get(BATCH - 1).map(|row| row.id))
    }

    /// A condition that travels with the poll of `storybus_outgoing`, so that an idle table costs no round trip.
    pub(super) fn has_new_rows_sql(&self) -> String {
        match self.is_ready {
            true => format!("EXISTS (SELECT 1 FROM {BY_STATE} WHERE state = 'new')"),
            false => "FALSE".to_owned(),
        }
    }

    /// Copies the new rows with the lowest ids. Returns whether more may wait.
    ///
    /// It has no cursor, because a transaction may commit long after its insert.
    pub(super) async fn take(&mut self, server: &mut TableConnection) -> Result<bool, TableError> {
        if !self.is_ready || !self.has_new_rows || self.locked.len() >= MAX_LOCKED {
            return Ok(false);
        }
        let most = self.lookahead.rows().min(MAX_LOCKED - self.locked.len());
        let select = format!(
            "SELECT id, {KEY}, state FROM {BY_STATE} WHERE state = 'new' AND id NOT IN ({}) ORDER BY id LIMIT {most}",
            list(self.locked.iter().chain([&-1]))
        );
        let rows = SaveRow::read_all(&server.query(select).await?)?;
        if rows.is_empty() {
            return Ok(false);
        }
        // Lost rows must come first, or they would replace the newer states of these.
        if let Some(key) = &self.newest_key
            && self.outbox.save_results(&[key]).await?.is_empty()
        {
            self.sweep(server).await?;
            return Ok(true);
        }
        let ids = Vec::from_iter(rows.iter().map(|row| row.id));
        let copied = &rows[..self.copy(server, &ids).await?];
        // The outbox may have finished a row already: just now, or before a restore of this table.
        self.write_results(server, copied).await?;
        Ok(rows.len() == most || copied.len() < rows.len())
    }

    /// Copies as many of the first rows as make a portion, and returns their number.
    async fn copy(&mut self, server: &mut TableConnection, ids: &[i64]) -> Result<usize, TableError> {
        let ids = &ids[..self.portion(server, ids).await?];
        let select = format!(
            "SELECT {KEY}, target, story_id, message_type, originating_system, topic, LEFT(traceparent, 4096),
                LEFT(tracestate, 4096), created_at, payload FROM {BY_ID} WHERE id IN ({}) ORDER BY id",
            list(ids)
        );
        let mut saves = Vec::new();
        for row in server.query(select).await? {
            saves.push(CopiedSave {
                save_key: text(column(&row, 0)?),
                target: column(&row, 1)?,
                story_id: column(&row, 2)?,
                message_type: column(&row, 3)?,
                originating_system: column(&row, 4)?,
                topic: column(&row, 5)?,
                traceparent: column(&row, 6)?,
                tracestate: column(&row, 7)?,
                created_at: column(&row, 8)?,
                payload: column(&row, 9)?,
            });
        }
        self.newest_key = self.outbox.copy_saves(&saves).await?;
        Ok(ids.len())
    }

    /// How many of the first rows one statement may read or change.
    async fn portion(&mut self, server: &mut TableConnection, ids: &[i64]) -> Result<usize, TableError> {
        let ids = ids.iter().copied();
        let sizes = self
            .lookahead
            .measure_in(BY_ID, server, &mut self.limit, ids, Lock::None);
        Ok(sizes.await?.len())
    }

    /// Writes the results of the saves that this relay has finished. Returns whether more may wait.
    pub(super) async fn write_finished(&mut self, server: &mut TableConnection) -> Result<bool, TableError> {
        let keys = Vec::from_iter(std::iter::from_fn(|| self.finished.try_recv().ok()).take(BATCH));
        if self.is_ready && !keys.is_empty() {
            let select = format!(
                "SELECT id, {KEY}, state FROM storybus_saves FORCE INDEX (storybus_saves_key)
                WHERE save_key IN ({}) AND state IN ('pending', 'parked') ORDER BY id",
                list(keys.iter().map(|key| HexLiteral(key.as_bytes())))
            );
            let rows = SaveRow::read_all(&server.query(select).await?)?;
            self.write_results(server, &rows).await?;
        }
        Ok(keys.len() == BATCH)
    }

    /// Gives each row the state of its copy. Returns the ids of those that have no copy.
    async fn write_results(
        &mut self,
        server: &mut TableConnection,
        rows: &[SaveRow],
    ) -> Result<Vec<i64>, TableError> {
        if rows.is_empty() {
            return Ok(Vec::new());
        }
        let keys = Vec::from_iter(rows.iter().map(|row| row.key.as_str()));
        let results = self.outbox.save_results(&keys).await?;
        let results = BTreeMap::from_iter(results.iter().map(|it| (it.save_key.as_str(), it)));
        let (mut lost, mut changes) = (Vec::new(), BTreeMap::new());
        for row in rows {
            match results.get(row.key.as_str()) {
                None => lost.push(row.id),
                Some(result) if state_in_table(result).as_str() == row.state => {}
                Some(&result) => drop(changes.insert(row.id, result)),
            }
        }
        let ids = Vec::from_iter(changes.keys().copied());
        let mut rest = ids.as_slice();
        while !rest.is_empty() {
            let (portion, later) = rest.split_at(self.portion(server, rest).await?);
            let free = lock_free_rows(server, portion, "state IN ('new', 'pending', 'parked')").await?;
            let mut by_assignments = BTreeMap::<_, Vec<_>>::new();
            for id in &free {
                let changed = changes.remove(id).map(assignments);
                by_assignments
                    .entry(changed.unwrap_or_default())
                    .or_default()
                    .push(id);
            }
            let updates = by_assignments.iter().map(|(assignments, ids)| {
                format!("UPDATE {BY_ID} SET {assignments} WHERE id IN ({});", list(ids))
            });
            server
                .query(format!("{}COMMIT", String::from_iter(updates)))
                .await?;
            rest = later;
        }
        let is_unmarked = |row: &&SaveRow| row.state == "new" && changes.contains_key(&row.id);
        self.locked
            .extend(rows.iter().filter(is_unmarked).map(|row| row.id));
        Ok(lost)
    }

    /// Deletes the rows that have been finished for a week, for at most a second. They have no payloads.
    /// Returns whether more may wait.
    async fn delete_old(&mut self, server: &mut TableConnection) -> Result<bool, TableError> {
        let end = SystemClock.elapsed() + Duration::from_secs(1);
        let is_old = format!(
            "finished_at < {} AND state NOT IN ('new', 'pending', 'parked')",
            storybus_edi::now(&SystemClock).minus(MEMORY).0
        );
        while SystemClock.elapsed() < end {
            let (at, id) = std::mem::replace(&mut self.deleted_until, BEFORE_ALL);
            let select = format!(
                "SELECT finished_at, id FROM storybus_saves FORCE INDEX (storybus_saves_finished) WHERE {is_old}
                AND (finished_at > {at} OR finished_at = {at} AND id > {id}) ORDER BY finished_at, id LIMIT {BATCH}"
            );
            let (mut old, mut last) = (Vec::new(), BEFORE_ALL);
            for row in server.query(select).await? {
                last = (column(&row, 0)?, column(&row, 1)?);
                old.push(last.1);
            }
            if old.is_empty() {
                return Ok(false);
            }
            // IGNORE skips a row that a foreign key refers to. With the ids alone, MySQL would scan them all, and wait for locked rows.
            let delete = format!(
                "DELETE IGNORE storybus_saves FROM {BY_ID} WHERE id IN ({}) AND {is_old}; COMMIT",
                list(lock_free_rows(server, &old, &is_old).await?)
            );
            match server.query(delete).await {
                // A row that refers to one of these is locked, or a trigger fails. New saves must not wait for that.
                Err(
                    TableError::Unavailable(error) | TableError::Refused(error) | TableError::Setup(error),
                ) => {
                    tracing::warn!(
                        error,
                        "cannot delete old rows of storybus_saves, so they stay until a later try"
                    );
                    return server.query("ROLLBACK".to_owned()).await.map(|_| false);
                }
                deleted => drop(deleted?),
            }
            self.deleted_until = last;
        }
        Ok(true)
    }

    /// How many rows are not in the outbox.
    pub(super) async fn count_new(&self, server: &mut TableConnection) -> Result<u64, TableError> {
        if !has_table(server).await? {
            return Ok(0);
        }
        let count = format!("SELECT COUNT(*) FROM {BY_STATE} WHERE state = 'new'");
        Ok(server.numbers(count).await?.iter().sum::<i64>().unsigned_abs())
    }
}

/// The server gives the same error for a missing table and for a missing grant.
async fn has_table(server: &mut TableConnection) -> Result<bool, TableError> {
    let probe = "SELECT save_key FROM storybus_saves WHERE FALSE; UPDATE storybus_saves SET state = 'new' WHERE FALSE;
        DELETE FROM storybus_saves WHERE FALSE";
    match server.query(probe.to_owned()).await {
        Err(TableError::Setup(_)) => Ok(false),
        answer => answer.map(|_| true),
    }
}

/// Begins a transaction, and locks those of the rows that meet the condition and that no other transaction has locked.
async fn lock_free_rows(
    server: &mut TableConnection,
    ids: &[i64],
    condition: &str,
) -> Result<Vec<i64>, TableError> {
    let ids = list(ids);
    let lock = format!(
        "START TRANSACTION; SELECT id FROM {BY_ID} WHERE id IN ({ids}) AND {condition} FOR UPDATE SKIP LOCKED"
    );
    server.numbers(lock).await
}

/// In MySQL, `new` means that a row is not copied.
fn state_in_table(result: &SaveResult) -> SaveState {
    result.state.max(SaveState::Pending)
}

fn assignments(result: &SaveResult) -> String {
    let state = state_in_table(result);
    // Pending rows all get the same values, so one statement marks them.
    let message_id = result
        .message_id
        .as_deref()
        .filter(|_| state != SaveState::Pending);
    format!(
        "state = '{}', message_id = {}, finished_at = {}, last_rule = {}, last_detail = {}{}",
        state.as_str(),
        text_literal(message_id),
        list(result.finished_at),
        text_literal(result.rule.as_deref()),
        text_literal(result.detail.as_deref()),
        if state.is_final() { ", payload = NULL" } else { "" }
    )
}
