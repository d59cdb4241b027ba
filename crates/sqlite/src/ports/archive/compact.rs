//! The compactor: a thread that moves published messages into compressed blocks, and merges the indexes of the blocks.
//!
//! It changes the database only through small commands of the applier, each a whole step, so that a crash leaves the state before
//! or after one. It waits for each command before it sends the next: under load it gets no more than its share.

use std::sync::Weak;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::time::Duration;

use rusqlite::Connection;
use storybus_core::ports::StoreError;
use tokio::sync::oneshot;

use super::append::pack_rows;
use super::cache::BlockCache;
use super::copies;
use super::index::{self, Archiving};
use super::limits::ArchiveLimits;
use crate::error::{Failure, closed};
use crate::inner::Inner;
use crate::reader::View;
use crate::rows::{self, Rows};
use crate::write::log_wipe;

/// Blocks of one transaction.
const BLOCKS: usize = 4;
/// How often it looks whether there is something to do. Pacing alone: nothing waits for it.
const LOOK_EVERY: Duration = Duration::from_millis(250);
/// How many looks it leaves out after a failure (there is no room, most likely).
const AFTER_FAILURE: u32 = 40;

const TASK: &str = "compaction";

enum Order {
    Begin(Weak<Inner>),
    Compact(oneshot::Sender<Result<(), StoreError>>),
    Stop,
}

/// Sends orders to the compactor.
#[derive(Clone)]
pub(crate) struct Compactor(Sender<Order>);

impl Compactor {
    /// From now on it works for this store, as long as there is one.
    pub(crate) fn begin(&self, inner: Weak<Inner>) {
        self.0.send(Order::Begin(inner)).ok();
    }

    /// Puts everything that is published into blocks, and what is due into runs.
    pub(crate) async fn compact(&self) -> Result<(), StoreError> {
        let (done, answer) = oneshot::channel();
        self.0.send(Order::Compact(done)).map_err(|_| closed())?;
        answer.await.map_err(|_| closed())?
    }

    /// Ends the thread.
    pub(crate) fn stop(&self) {
        self.0.send(Order::Stop).ok();
    }
}

/// The orders, at the thread.
pub(crate) struct Orders(Receiver<Order>);

pub(crate) fn channel() -> (Compactor, Orders) {
    let (sender, receiver) = mpsc::channel();
    (Compactor(sender), Orders(receiver))
}

impl Orders {
    /// Works until it is told to stop.
    pub(crate) fn serve(self, connection: &Connection, limits: ArchiveLimits) {
        let mut inner: Weak<Inner> = Weak::new();
        let mut pause = 0_u32;
        let (mut seen, mut failed) = (None, None);
        let cache = BlockCache::default();
        loop {
            match self.0.recv_timeout(LOOK_EVERY) {
                Ok(Order::Begin(of)) => inner = of,
                Ok(Order::Compact(done)) => {
                    let worked = work(&inner, connection, &cache, limits, 0);
                    done.send(worked).ok();
                }
                Ok(Order::Stop) | Err(RecvTimeoutError::Disconnected) => return,
                Err(RecvTimeoutError::Timeout) if pause > 0 => {
                    // not at the end, when the applier goes first
                    if let Some((error, inner)) = failed.take().zip(inner.upgrade()) {
                        inner.status.report_task(TASK, Some(error));
                    }
                    pause -= 1;
                }
                Err(RecvTimeoutError::Timeout) => {
                    // cheap to ask, and the same as long as nobody has written
                    let version = connection
                        .pragma_query_value(None, "data_version", |row| row.get::<_, i64>(0))
                        .ok();
                    if version.is_some() && version == seen {
                        continue;
                    }
                    seen = version;
                    if let Err(error) = work(&inner, connection, &cache, limits, limits.tail) {
                        (pause, seen, failed) = (AFTER_FAILURE, None, Some(error));
                    }
                }
            }
        }
    }
}

/// Waits for the writer on this thread, which has no runtime.
fn wipe_logs(inner: &Inner) -> Result<(), StoreError> {
    let runtime = tokio::runtime::Builder::new_current_thread().build();
    let runtime = runtime.map_err(|error| StoreError::Unavailable {
        reason: format!("cannot wait for the writer: {error}"),
    })?;
    runtime.block_on(inner.writer.wipe_logs())
}

fn work(
    inner: &Weak<Inner>,
    connection: &Connection,
    cache: &BlockCache,
    limits: ArchiveLimits,
    tail: usize,
) -> Result<(), StoreError> {
    let Some(inner) = inner.upgrade() else {
        return Ok(());
    };
    let archiving = Archiving {
        inner: &inner,
        view: View::new(connection, cache),
        limits,
    };
    // The sweeper runs in the applier, which cannot wait for the writer.
    if let Some(requests) = log_wipe::open_requests(&archiving.view)? {
        wipe_logs(&inner)?;
        inner
            .writer
            .call_blocking(move |tx| log_wipe::finish(tx, requests))?;
    }
    archiving.compact(tail)?;
    archiving.index()?;
    inner.status.report_task(TASK, None);
    Ok(())
}

/// Whether the table has so many rows.
fn has_messages(rows: &impl Rows, count: usize) -> Result<bool, Failure> {
    let sql = "SELECT count(*) FROM (SELECT 1 FROM message INDEXED BY message_workspace LIMIT ?1)";
    Ok(rows.find(sql, [rows::limit(count)], |row| row.get(0))? >= Some(rows::limit(count)))
}

impl Archiving<'_> {
    /// Makes blocks until no more than so many rows are left. With none left, it also copies the snapshots at once.
    fn compact(&self, tail: usize) -> Result<(), StoreError> {
        let (writer, limits) = (&self.inner.writer, self.limits);
        let copies_at_once = tail == 0;
        let is_wanted = self.inner.status.wants_compaction.swap(false, Ordering::Relaxed);
        let tail = if is_wanted { 0 } else { tail };
        // a few blocks at a time, not a message
        let mut more = has_messages(&self.view, tail.saturating_add(tail / 8).saturating_add(1))?;
        while more {
            more = writer.call_blocking(move |tx| {
                for _ in 0..BLOCKS {
                    let oldest =
                        tx.find("SELECT workspace FROM message ORDER BY seq LIMIT 1", [], |row| {
                            row.get(0)
                        })?;
                    match oldest {
                        Some(of)
                            if has_messages(tx, tail.saturating_add(1))? && pack_rows(tx, of, limits)? => {}
                        _ => return Ok(false),
                    }
                }
                Ok(true)
            })?;
        }
        while copies_at_once && writer.call_blocking(|tx| copies::until(tx, tx.now()))? {}
        Ok(())
    }

    fn index(&self) -> Result<(), StoreError> {
        index::drop_unfinished(self)?;
        while index::build(self)? {}
        while index::merge(self)? {}
        Ok(())
    }
}
