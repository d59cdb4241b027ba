//! The connection that writes, and its transactions.

mod upkeep;

use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use rusqlite::Connection;
use rusqlite::config::DbConfig;
use rusqlite::hooks::Wal;
use storybus_core::domain::time::Millis;
use storybus_core::ports::StoreError;

use super::job::Command;
use crate::disk::file_watch::FileWatch;
use crate::disk::room::Room;
use crate::error::{Failure, is_failed_sync, is_no_room, is_passing, no_room, surely_not_committed};
use crate::notes::{self, Notes};
use crate::ports::archive::limits::ArchiveLimits;
use crate::registry::Registry;
use crate::status::Status;
use crate::time::EngineClock;
use crate::write::apply::apply;
use crate::write::batch::Batch;
use crate::write::log::mark;
use crate::write::tx::{Touch, Tx};

/// How often the log of refusals is written, unless it is asked for.
const WRITE_NOTES_EVERY: Duration = Duration::from_millis(200);
/// How often batches are tried again that found the disk full.
const RETRY_EVERY: Duration = Duration::from_secs(1);
/// Notes of one transaction.
const NOTES: usize = 500;

/// Why a transaction did not happen.
enum Stop {
    /// One of its commands failed; rolled back.
    Failed(Failure),
    /// COMMIT failed.
    Commit(rusqlite::Error),
}

thread_local! {
    /// How many pages the write-ahead log had after the last commit on this thread.
    /// SQLite's hook is a plain function.
    static WAL_PAGES: Cell<u32> = const { Cell::new(0) };
}

/// Removes expired rows, a few in each step. The applier takes a step between two rounds.
pub(crate) trait Sweep {
    /// One step, in a transaction of its own.
    fn step(&mut self, tx: &mut Tx<'_>) -> Result<(), Failure>;
    /// Whether the last step left expired rows.
    fn has_more(&self) -> bool;
    /// Begins again: the last step was not committed.
    fn restart(&mut self);
}

/// What the applier shares with the rest of the store.
#[derive(Clone)]
pub(crate) struct Shared {
    pub(crate) registry: Arc<Registry>,
    pub(crate) clock: Arc<EngineClock>,
    pub(crate) status: Arc<Status>,
    pub(crate) notes: Arc<Notes>,
}

pub(crate) struct Database {
    connection: Connection,
    shared: Shared,
    room: Room,
    limits: ArchiveLimits,
    /// Batches that are not applied.
    backlog: Vec<Arc<Batch>>,
    /// The pages of the write-ahead log at the last checkpoint.
    checkpointed: u32,
    files: FileWatch,
    /// As of the last inspection.
    failed_reads: u64,
    inspect_next: Millis,
    retry_next: Millis,
    sweep_next: Millis,
    notes_next: Millis,
}

impl Database {
    pub(crate) fn new(mut connection: Connection, shared: Shared, room: Room, limits: ArchiveLimits) -> Self {
        // It also turns SQLite's own checkpoints off, which a command would have to wait for.
        let hooked = connection.wal_hook(Some(|_: &mut Wal, pages| {
            WAL_PAGES.set(u32::try_from(pages).unwrap_or(0));
            Ok(())
        }));
        if let Err(error) = hooked {
            tracing::warn!(%error, "cannot watch the write-ahead log; SQLite's own checkpoints may delay requests");
        }
        let mut database = Self {
            connection,
            shared,
            files: FileWatch::new(room.directory()),
            failed_reads: 0,
            inspect_next: Millis(i64::MIN),
            room,
            limits,
            backlog: Vec::new(),
            checkpointed: 0,
            retry_next: Millis(i64::MIN),
            sweep_next: Millis(i64::MIN),
            notes_next: Millis(i64::MIN),
        };
        database.takes_more();
        database
    }

    pub(crate) fn status(&self) -> &Status {
        &self.shared.status
    }

    pub(super) fn add(&mut self, batch: Arc<Batch>) {
        self.backlog.push(batch);
    }

    /// Applies the backlog. On a full disk it stays, and is tried again later. Any other failure ends the store.
    pub(super) fn apply(&mut self) -> Result<(), StoreError> {
        self.status().working()?;
        let Some((end, _)) = self.backlog.last().and_then(|batch| batch.end) else {
            return Ok(());
        };
        let now = self.shared.clock.now();
        if now < self.retry_next {
            return Err(no_room());
        }
        let applied = loop {
            match self.transaction(false, |tx| {
                self.backlog
                    .iter()
                    .try_for_each(|batch| apply(tx, batch, self.limits))
            }) {
                Err(stop) if stop.met_full_disk() && self.make_room() => {}
                other => break other,
            }
        };
        let is_stuck = applied.as_ref().is_err_and(Stop::may_pass);
        self.status().is_stuck.store(is_stuck, Ordering::Release);
        match applied {
            Ok(_) => {
                if let Some(last) = self.backlog.iter().rev().find_map(|batch| batch.messages.last()) {
                    self.status().unapplied_snapshots.forget_through(last.seq);
                }
                self.backlog.clear();
                self.takes_more();
                self.status().applied.store(end, Ordering::Release);
                Ok(())
            }
            Err(stop) if is_stuck => {
                tracing::error!(error = %stop.into_error(), "the commit log cannot be applied; messages are refused until it is");
                self.retry_next = now.plus(RETRY_EVERY);
                self.takes_more();
                Err(no_room())
            }
            Err(stop) => {
                let error = stop.into_error();
                self.status().fail(&format!(
                    "the commit log cannot be applied to the database: {error}"
                ));
                Err(error)
            }
        }
    }

    /// Runs commands and answers them. Returns the queues whose rows they changed.
    pub(super) fn run(&mut self, mut commands: Vec<Box<dyn Command>>) -> Vec<(i64, Touch)> {
        if let Err(error) = self.status().working() {
            commands
                .drain(..)
                .for_each(|command| command.answer(Err(error.clone())));
            return Vec::new();
        }
        if self.shared.notes.is_asked() {
            self.write_notes(usize::MAX);
        }
        if !self.takes_more() {
            let growing = commands.extract_if(.., |command| command.grows());
            growing.for_each(|command| command.answer(Err(no_room())));
        }
        if commands.is_empty() {
            return Vec::new();
        }
        let work = |tx: &mut Tx<'_>| {
            commands
                .iter_mut()
                .try_for_each(|command| guarded(command.as_mut(), tx))
        };
        match self.transaction(true, work) {
            Ok(touched) => {
                commands.into_iter().for_each(|command| command.answer(Ok(())));
                touched
            }
            Err(stop) if stop.met_full_disk() && self.make_room() => self.run(commands),
            Err(stop) if commands.len() > 1 && stop.nothing_written() => commands
                .into_iter()
                .flat_map(|command| self.run(vec![command]))
                .collect(),
            Err(stop) => {
                if !stop.nothing_written() {
                    // A later start may find the commit, and the writer would have decided without it.
                    self.status().fail("the outcome of a commit is unknown");
                }
                let error = stop.into_error();
                tracing::warn!(%error, commands = commands.len(), "transaction failed");
                commands
                    .into_iter()
                    .for_each(|command| command.answer(Err(error.clone())));
                Vec::new()
            }
        }
    }

    /// Closes the connection, which checkpoints what is left. Returns whether the database is whole without the log.
    pub(crate) fn close(mut self) -> bool {
        self.retry_next = Millis(i64::MIN);
        let mut is_whole = false;
        if self.apply().is_ok() {
            self.shared.notes.ask();
            self.write_notes(usize::MAX);
            let end = |tx: &mut Tx<'_>| tx.execute(mark::END, []).and_then(|_| tx.save_time(tx.now()));
            is_whole = self.transaction(false, end).is_ok();
        }
        // What the pages of a failed store hold is not sure. The next start checks them before it copies them.
        if self.status().working().is_err()
            && let Err(error) = self
                .connection
                .set_db_config(DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true)
        {
            tracing::error!(%error, "the database is left open");
            std::mem::forget(self.connection);
        } else if let Err((_, error)) = self.connection.close() {
            tracing::warn!(%error, "closing the database failed");
        }
        is_whole
    }

    /// Whether there is room for more messages. The writer learns it too.
    fn takes_more(&mut self) -> bool {
        let takes_more = self.room.takes_more(&self.connection, self.shared.clock.now())
            && !self.status().is_stuck.load(Ordering::Acquire);
        self.status().is_full.store(!takes_more, Ordering::Release);
        takes_more
    }

    /// Returns whether a transaction that met a full disk should be tried again. A write-ahead log that starts over
    /// needs no further room, so that comes before the reserve.
    fn make_room(&mut self) -> bool {
        let had_reserve = self.room.is_held();
        if WAL_PAGES.get() > 0 {
            self.checkpoint("RESTART");
            if WAL_PAGES.get() == 0 {
                return true;
            }
        }
        self.release_reserve();
        had_reserve
    }

    pub(super) fn release_reserve(&mut self) {
        if self.room.release(&self.connection) {
            self.checkpoint("RESTART");
            self.takes_more();
        }
    }

    fn fail_if_unsynced(&self, error: &rusqlite::Error) {
        if is_failed_sync(error) {
            self.status().fail(&format!("fsync of the database: {error}"));
        }
    }

    /// One transaction, with its effects in memory. That of commands `is_counted`.
    fn transaction(
        &self,
        is_counted: bool,
        work: impl FnOnce(&mut Tx<'_>) -> Result<(), Failure>,
    ) -> Result<Vec<(i64, Touch)>, Stop> {
        let result = self.begin_to_commit(is_counted, work);
        if let Err(Stop::Commit(error) | Stop::Failed(Failure::Sqlite(error))) = &result {
            self.fail_if_unsynced(error);
        }
        if result.is_err() && !self.connection.is_autocommit() {
            // SQLite has rolled back by itself after some errors; after the others we do
            self.connection.execute_batch("ROLLBACK").ok();
        }
        result
    }

    fn begin_to_commit(
        &self,
        is_counted: bool,
        work: impl FnOnce(&mut Tx<'_>) -> Result<(), Failure>,
    ) -> Result<Vec<(i64, Touch)>, Stop> {
        let Shared {
            registry,
            clock,
            status,
            ..
        } = &self.shared;
        let sql = |sql| self.connection.prepare_cached(sql)?.execute([]);
        sql("BEGIN IMMEDIATE")?;
        let changes = self.connection.total_changes();
        let mut tx = Tx::new(&self.connection, registry, status, clock.now());
        work(&mut tx)?;
        let mut commits = status.commits.load(Ordering::Acquire);
        if is_counted && self.connection.total_changes() != changes {
            commits += 1;
            tx.execute(mark::COMMITS, [commits])?;
            tx.save_time(tx.now())?;
        }
        let effects = tx.finish()?;
        sql("COMMIT").map_err(Stop::Commit)?;
        status.commits.store(commits, Ordering::Release);
        effects.after.into_iter().for_each(|effect| effect(registry));
        Ok(effects.touched)
    }

    /// Writes up to so many of the notes that wait by now, or all.
    fn write_notes(&mut self, most: usize) {
        self.notes_next = self.shared.clock.now().plus(WRITE_NOTES_EVERY);
        let waiting = &self.shared.notes;
        let mut left = waiting.due(self.shared.clock.now()).min(most);
        while left > 0 {
            let notes = waiting.oldest(left.min(NOTES));
            match self.transaction(false, |tx| notes::write(tx, &notes)) {
                Ok(_) => {
                    waiting.written(&notes);
                    self.status().report_task("refusal_log", None);
                }
                Err(stop) => {
                    // most likely there is no room; they wait, or are dropped when there are too many
                    self.status().report_task("refusal_log", Some(stop.into_error()));
                    return;
                }
            }
            left = left.saturating_sub(NOTES);
        }
    }
}

fn guarded(command: &mut dyn Command, tx: &mut Tx<'_>) -> Result<(), Failure> {
    catch_unwind(AssertUnwindSafe(|| command.run(tx))).unwrap_or(Err(Failure::Panicked))
}

impl From<rusqlite::Error> for Stop {
    fn from(error: rusqlite::Error) -> Self {
        Self::Failed(error.into())
    }
}

impl From<Failure> for Stop {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure)
    }
}

impl Stop {
    fn nothing_written(&self) -> bool {
        match self {
            Self::Failed(_) => true,
            Self::Commit(error) => surely_not_committed(error),
        }
    }

    /// Whether there was no room, and nothing was written.
    fn met_full_disk(&self) -> bool {
        match self {
            Self::Failed(Failure::Sqlite(error)) => is_no_room(error),
            Self::Failed(_) => false,
            Self::Commit(error) => is_no_room(error) && surely_not_committed(error),
        }
    }

    /// Whether the fault is the machine's, such as a full disk or a quota.
    fn may_pass(&self) -> bool {
        matches!(self, Self::Failed(Failure::Sqlite(error)) | Self::Commit(error) if is_passing(error))
    }

    fn into_error(self) -> StoreError {
        match self {
            Self::Failed(failure) => (&failure).into(),
            Self::Commit(error) if surely_not_committed(&error) => (&Failure::Sqlite(error)).into(),
            Self::Commit(error) => StoreError::Unknown {
                reason: error.to_string(),
            },
        }
    }
}

#[cfg(test)]
mod tests;
