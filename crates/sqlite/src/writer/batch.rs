//! Batches: many commands, one commit.

use std::cell::Cell;
use std::collections::HashMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use rusqlite::Connection;
use rusqlite::config::DbConfig;
use storybus_core::domain::time::Millis;
use storybus_core::ports::StoreError;
use storybus_protocol::id::WorkspaceId;

use super::Command;
use super::maintenance::{self, Maintenance};
use super::positions::Positions;
use super::tx::{Effects, Tx};
use crate::checkpoint::Checkpoints;
use crate::durability::Durability;
use crate::error::{Failure, is_failed_sync, is_no_room, surely_not_committed};
use crate::notes::{self, Notes};
use crate::registry::Registry;
use crate::room::Room;
use crate::time::EngineClock;

/// How often the store writes down the time.
const SAVE_TIME_EVERY: Duration = Duration::from_secs(1);
/// How often the sweeper looks whether it has work.
const SWEEP_EVERY: Duration = Duration::from_secs(1);
/// How often the log of refusals is written, unless it is asked for.
const WRITE_NOTES_EVERY: Duration = Duration::from_millis(200);
/// From so many pages on the write-ahead log starts over while there is no room on the disk.
const SHORT_LOG: u32 = 256;
/// Notes of one transaction.
const NOTES: usize = 500;
/// A WAL's header, and what goes before each page in it. <https://www.sqlite.org/fileformat.html#the_write_ahead_log>
const WAL_HEADER: u64 = 32;
const FRAME_HEADER: u64 = 24;

/// Why a transaction did not happen.
enum Stop {
    /// One of its commands failed; rolled back.
    Failed(Failure),
    /// COMMIT failed.
    Commit(rusqlite::Error),
}

thread_local! {
    /// What SQLite's hook told of the last commit on this thread: the frames of the WAL, until they are asked for. The hook is a plain
    /// function, and runs inside the commit.
    static WAL_FRAMES: Cell<Option<u32>> = const { Cell::new(None) };
}

/// Removes expired rows, a few in each step. The writer takes a step between two batches.
pub(crate) trait Sweep {
    /// One step, in a transaction of its own.
    fn step(&mut self, tx: &mut Tx<'_>) -> Result<(), Failure>;
    /// Whether the last step left expired rows.
    fn has_more(&self) -> bool;
    /// Begins again: the transaction of the last step was rolled back.
    fn restart(&mut self);
}

/// The write connection and all that a commit has to be told to.
pub(crate) struct Batches {
    connection: Connection,
    registry: Arc<Registry>,
    clock: Arc<EngineClock>,
    durability: Arc<Durability>,
    checkpoints: Arc<Checkpoints>,
    frame_bytes: u64,
    numbers: HashMap<WorkspaceId, i64>,
    positions: Positions,
    time_saved: Millis,
    sweep_next: Millis,
    notes: Arc<Notes>,
    notes_next: Millis,
    room: Room,
}

impl Batches {
    pub(crate) fn new(
        connection: Connection,
        registry: Arc<Registry>,
        clock: Arc<EngineClock>,
        checkpoints: Arc<Checkpoints>,
        notes: Arc<Notes>,
        room: Room,
    ) -> rusqlite::Result<Self> {
        connection.wal_hook(Some(|_, frames| {
            WAL_FRAMES.set(Some(u32::try_from(frames).unwrap_or(0)));
            Ok(())
        }));
        let page: u32 = connection.pragma_query_value(None, "page_size", |row| row.get(0))?;
        let positions = Positions::load(&connection)?;
        let mut batches = Self {
            connection,
            registry,
            clock,
            durability: Arc::clone(&checkpoints.durability),
            checkpoints,
            frame_bytes: u64::from(page) + FRAME_HEADER,
            numbers: HashMap::new(),
            positions,
            time_saved: Millis(i64::MIN),
            sweep_next: Millis(i64::MIN),
            notes,
            notes_next: Millis(i64::MIN),
            room,
        };
        // Makes the WAL, which the syncers open, and shows whether one can write at all.
        batches.save_time()?;
        Ok(batches)
    }

    fn save_time(&mut self) -> rusqlite::Result<()> {
        let now = self.clock.now();
        self.connection.execute(SAVE_TIME, [now.0])?;
        self.time_saved = now;
        self.note_commit();
        Ok(())
    }

    /// Runs what waits, and a bit of the housekeeping.
    pub(crate) fn run(&mut self, waiting: &mut Vec<Box<dyn Command>>) {
        if let Some(reason) = self.durability.failure() {
            let reason = format!("the store has failed: {reason}");
            for command in waiting.drain(..) {
                command.answer(Err(StoreError::Unavailable {
                    reason: reason.clone(),
                }));
            }
            return;
        }
        if self.notes.is_asked() {
            self.write_notes(usize::MAX);
        }
        if self.checkpoints.met_full_disk() {
            self.make_room();
        }
        let takes_more = self.room.takes_more(&self.connection, self.clock.now());
        if !takes_more {
            refuse_more(waiting);
        }
        if !waiting.is_empty() {
            self.batch(waiting);
        }
        if takes_more && self.clock.now() >= self.notes_next {
            self.write_notes(NOTES);
        }
        self.checkpoints.finish(&self.connection);
        if self.room.is_released() {
            // what the write-ahead log has allocated is used again, rather than more of the disk
            self.checkpoints.copy(&self.connection, SHORT_LOG);
        }
    }

    /// Works on the files, outside of a transaction.
    pub(super) fn maintain(&mut self, work: Maintenance) -> Result<(), StoreError> {
        if let Some(reason) = self.durability.failure() {
            return Err(StoreError::Unavailable {
                reason: format!("the store has failed: {reason}"),
            });
        }
        let directory = self.room.directory();
        let done = match work {
            Maintenance::Rewrite if !maintenance::is_rewrite_due(&self.connection, directory)? => Ok(true),
            Maintenance::Rewrite => {
                tracing::info!("rewriting the database for an erasure; writes wait until it is done");
                self.durability.committing();
                let rewritten = maintenance::rewrite(&self.connection, directory);
                self.note_commit();
                rewritten.map(|()| true)
            }
            Maintenance::EmptyLog => self.checkpoints.truncate(&self.connection),
        };
        match done {
            Ok(true) => Ok(()),
            Ok(false) => Err(StoreError::Unavailable {
                reason: "a reader, such as a backup, still uses the write-ahead log".to_owned(),
            }),
            Err(error) => {
                if is_failed_sync(&error) {
                    self.durability.fail(&format!("sync during an erasure: {error}"));
                }
                Err(Failure::Sqlite(error).into())
            }
        }
    }

    /// See [`Durability::fail`].
    pub(crate) fn fail(&self, reason: &str) {
        self.durability.fail(reason);
    }

    /// Ends with the connection, which checkpoints what is left, as the last one does.
    pub(crate) fn close(mut self) {
        if self.durability.failure().is_none() {
            self.write_notes(usize::MAX);
            self.save_time().ok();
        } else if let Err(error) = self
            .connection
            .set_db_config(DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true)
        {
            // What the WAL's pages hold is not sure any more: better to leave the copying to the next start, which checks them.
            tracing::error!(%error, "left open");
            std::mem::forget(self.connection);
            return;
        }
        if let Err((_, error)) = self.connection.close() {
            tracing::warn!(%error, "closing the database failed");
        }
    }

    /// Lets those who do not add messages have the room that is kept for them; whether there was any.
    fn make_room(&mut self) -> bool {
        let released = self.room.release(&self.connection);
        if released {
            self.checkpoints.copy(&self.connection, 0);
        }
        released
    }

    fn batch(&mut self, waiting: &mut Vec<Box<dyn Command>>) {
        let outcome = self.transaction(|tx| {
            waiting
                .iter_mut()
                .try_for_each(|command| guarded(command.as_mut(), tx))
        });
        match outcome {
            Ok(effects) => {
                // A command that came alone leaves the writer free: a waiting consumer takes its message during the sync.
                let under_load = waiting.len() > 1;
                let answer = || {
                    waiting.drain(..).for_each(|command| command.answer(Ok(())));
                    self.wake(effects);
                };
                if under_load {
                    self.durability.sync_after(answer);
                } else {
                    answer();
                }
            }
            Err(stop) if stop.met_full_disk() && self.make_room() => {
                refuse_more(waiting);
                if !waiting.is_empty() {
                    self.batch(waiting);
                }
            }
            Err(stop) if waiting.len() > 1 && stop.nothing_written() => {
                for command in waiting.drain(..) {
                    self.batch(&mut vec![command]);
                }
            }
            Err(stop) => {
                let error = stop.into_error();
                tracing::warn!(%error, commands = waiting.len(), "transaction failed");
                waiting
                    .drain(..)
                    .for_each(|command| command.answer(Err(error.clone())));
            }
        }
    }

    /// One transaction: what it left to do is done, but for waking.
    fn transaction(
        &mut self,
        work: impl FnOnce(&mut Tx<'_>) -> Result<(), Failure>,
    ) -> Result<Effects, Stop> {
        let now = self.clock.now();
        let result = self.begin_to_commit(now, work);
        if let Err(Stop::Commit(error) | Stop::Failed(Failure::Sqlite(error))) = &result
            && is_failed_sync(error)
        {
            // a WAL that starts over syncs its header
            self.durability
                .fail(&format!("sync of the write-ahead log: {error}"));
        }
        if result.is_err() && !self.connection.is_autocommit() {
            // SQLite has rolled back by itself after some errors; after the others we do
            self.connection.execute_batch("ROLLBACK").ok();
        }
        self.note_commit();
        let mut effects = result?;
        self.numbers.extend(effects.numbers.drain(..));
        self.positions.reserved_until(effects.reserved);
        effects.after.drain(..).for_each(|effect| effect(&self.registry));
        Ok(effects)
    }

    fn begin_to_commit(
        &mut self,
        now: Millis,
        work: impl FnOnce(&mut Tx<'_>) -> Result<(), Failure>,
    ) -> Result<Effects, Stop> {
        let sql = |sql| self.connection.prepare_cached(sql)?.execute([]);
        sql("BEGIN IMMEDIATE")?;
        let changes = self.connection.total_changes();
        let mut tx = Tx::new(
            &self.connection,
            &self.registry,
            &self.numbers,
            &self.positions,
            now,
        );
        work(&mut tx)?;
        let effects = tx.finish()?;
        let changed = self.connection.total_changes() != changes;
        let save_time = changed && now >= self.time_saved.plus(SAVE_TIME_EVERY);
        if save_time {
            self.connection.prepare_cached(SAVE_TIME)?.execute([now.0])?;
        }
        if changed {
            self.durability.committing();
        }
        sql("COMMIT").map_err(Stop::Commit)?;
        if save_time {
            self.time_saved = now;
        }
        Ok(effects)
    }

    /// Numbers the commit, if it wrote anything.
    fn note_commit(&self) {
        if let Some(frames) = WAL_FRAMES.take() {
            self.durability
                .committed(WAL_HEADER + u64::from(frames) * self.frame_bytes);
            self.checkpoints.grown(frames);
        } else {
            self.durability.unchanged();
        }
    }

    fn wake(&self, effects: Effects) {
        for (queue, time) in effects.hidden {
            if let Some(queue) = self.registry.queue_of_id(queue) {
                queue.signal().hidden_until(time);
            }
        }
        for queue in effects.ready {
            if let Some(queue) = self.registry.queue_of_id(queue) {
                queue.signal().wake();
            }
        }
    }

    /// Writes up to so many of the notes that wait by now, or all.
    fn write_notes(&mut self, most: usize) {
        self.notes_next = self.clock.now().plus(WRITE_NOTES_EVERY);
        let mut left = self.notes.len().min(most);
        while left > 0 {
            let notes = self.notes.oldest(left.min(NOTES));
            match self.transaction(|tx| notes::write(tx, &notes)) {
                Ok(_) => self.notes.written(notes.len()),
                Err(stop) => {
                    // most likely there is no room; they wait, or are dropped when there are too many
                    tracing::debug!(error = %stop.into_error(), "writing the log of refusals failed");
                    return;
                }
            }
            left = left.saturating_sub(NOTES);
        }
    }

    /// Removes some expired rows, if it is time.
    pub(crate) fn sweep(&mut self, sweeper: &mut impl Sweep) {
        let now = self.clock.now();
        let is_due = sweeper.has_more() || now >= self.sweep_next;
        if !is_due || self.durability.failure().is_some() {
            return;
        }
        self.sweep_next = now.plus(SWEEP_EVERY);
        match self.transaction(|tx| sweeper.step(tx)) {
            Ok(effects) => self.wake(effects),
            Err(stop) => {
                if stop.met_full_disk() {
                    self.make_room();
                }
                // most likely there is no room; nothing depends on it
                tracing::debug!(error = %stop.into_error(), "sweeping failed");
                sweeper.restart();
            }
        }
    }
}

const SAVE_TIME: &str = "INSERT INTO meta (name, value) VALUES ('last_time', ?1)
     ON CONFLICT (name) DO UPDATE SET value = max(value, excluded.value)";

/// Answers those that add messages: there is no room for more.
fn refuse_more(waiting: &mut Vec<Box<dyn Command>>) {
    let more = waiting.extract_if(.., |command| command.grows());
    more.for_each(|command| {
        command.answer(Err(StoreError::Unavailable {
            reason: "no room on the disk for more messages; what is left is kept for consumers".to_owned(),
        }));
    });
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
