//! What the threads of a store tell each other.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use storybus_core::domain::time::Millis;
use storybus_core::ports::StoreError;
use tokio::sync::watch;

use crate::disk::file_watch::LostFile;
use crate::disk::page_faults::PageFaults;
use crate::error::Failure;
use crate::time::ClockGap;
use crate::unapplied_snapshots::UnappliedSnapshots;

/// What a store's monitoring shows.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct StoreHealth {
    /// The background tasks whose last run failed. The log has the reasons.
    pub failing_tasks: Vec<&'static str>,
    /// Whether a file was deleted or replaced under the store.
    pub has_lost_file: bool,
    /// Pages that were damaged or unreadable since the start.
    pub bad_pages: u64,
    /// Messages that expired in a queue since the start.
    pub expired_messages: u64,
}

#[derive(Default)]
pub(crate) struct Status {
    /// The position in the log behind the last frame that has changes.
    pub(crate) logged: AtomicU64,
    /// The same for the last frame that has a dead letter.
    pub(crate) logged_dead_letter: AtomicU64,
    /// The position up to which the database has the log.
    pub(crate) applied: AtomicU64,
    /// See [`Mark::commits`](crate::write::log::mark::Mark::commits).
    pub(crate) commits: AtomicI64,
    /// The last position that a message or a row of a queue got. None is given twice: receipt handles and jobs name them.
    pub(crate) positions: AtomicI64,
    /// The disk has no room for more messages.
    pub(crate) is_full: AtomicBool,
    /// Nor for those in the log.
    pub(crate) is_stuck: AtomicBool,
    /// How often damaged messages were met.
    pub(crate) damaged: AtomicU64,
    pub(crate) pages: Arc<PageFaults>,
    pub(crate) clock_gap: Option<ClockGap>,
    pub(crate) lost_file: OnceLock<LostFile>,
    /// A large batch could not go straight into blocks, because too many rows lie before it.
    pub(crate) wants_compaction: AtomicBool,
    pub(crate) unapplied_snapshots: UnappliedSnapshots,
    /// The queues that keep the database above its size limit.
    archive_holders: Mutex<BTreeSet<i64>>,
    failing_tasks: Mutex<BTreeSet<&'static str>>,
    expired: AtomicU64,
    /// Those that are not logged yet, by queue.
    newly_expired: Mutex<BTreeMap<i64, u64>>,
    failure: watch::Sender<Option<Arc<str>>>,
}

impl Status {
    pub(crate) fn new(pages: Arc<PageFaults>, clock_gap: Option<ClockGap>) -> Self {
        Self {
            pages,
            clock_gap,
            ..Self::default()
        }
    }

    /// Only what had expired by this time may be deleted. It is `now`, except after a gap in time.
    pub(crate) fn deletion_time(&self, now: Millis) -> Millis {
        self.clock_gap
            .filter(|gap| gap.is_open(now))
            .map_or(now, |gap| gap.trusted)
    }

    /// Returns the former ones.
    pub(crate) fn replace_archive_holders(&self, queues: BTreeSet<i64>) -> BTreeSet<i64> {
        let mut holders = self
            .archive_holders
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        std::mem::replace(&mut holders, queues)
    }

    pub(crate) fn holds_archive(&self, queue: i64) -> bool {
        let holders = self
            .archive_holders
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        holders.contains(&queue)
    }

    pub(crate) fn count_expired(&self, queue: i64) {
        self.expired.fetch_add(1, Ordering::Relaxed);
        *self
            .newly_expired
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .entry(queue)
            .or_default() += 1;
    }

    pub(crate) fn take_newly_expired(&self) -> BTreeMap<i64, u64> {
        std::mem::take(&mut self.newly_expired.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Notes how a background task ended, and logs each change.
    pub(crate) fn report_task(&self, task: &'static str, error: Option<StoreError>) {
        let mut failing = self.failing_tasks.lock().unwrap_or_else(PoisonError::into_inner);
        match error {
            Some(error) if failing.insert(task) => {
                tracing::error!(task, %error, "a task of the store fails; the bus is unhealthy until it works");
            }
            None if failing.remove(task) => tracing::info!(task, "a task of the store works again"),
            _ => {}
        }
    }

    pub(crate) fn is_failing(&self, task: &str) -> bool {
        self.failing_tasks
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .contains(task)
    }

    pub(crate) fn health(&self) -> StoreHealth {
        let failing = self.failing_tasks.lock().unwrap_or_else(PoisonError::into_inner);
        StoreHealth {
            failing_tasks: failing.iter().copied().collect(),
            has_lost_file: self.lost_file.get().is_some(),
            bad_pages: self.pages.descriptions().len() as u64,
            expired_messages: self.expired.load(Ordering::Relaxed),
        }
    }

    pub(crate) fn next_position(&self) -> i64 {
        self.positions.fetch_add(1, Ordering::AcqRel) + 1
    }

    /// Logs and counts damage, and returns `None` for it, so that the caller goes on with other messages.
    pub(crate) fn unless_damaged<T>(&self, read: Result<T, Failure>) -> Result<Option<T>, Failure> {
        match read {
            Err(failure) if failure.is_damage() => {
                self.report_damage(&failure);
                Ok(None)
            }
            other => other.map(Some),
        }
    }

    pub(crate) fn report_damage(&self, failure: &Failure) {
        self.damaged.fetch_add(1, Ordering::Relaxed);
        tracing::error!(error = %StoreError::from(failure), "damaged data is not delivered; run `storybus check`");
    }

    /// Ends the store for good. After a failed sync, Linux forgets the pages that it could not write, so a second
    /// sync would report success. The next start reads what the disk has. <https://wiki.postgresql.org/wiki/Fsync_Errors>
    pub(crate) fn fail(&self, reason: &str) {
        tracing::error!(reason, "the store has failed; the process should end");
        self.failure.send_modify(|failure| {
            failure.get_or_insert_with(|| reason.into());
        });
    }

    /// Fails if the store has failed.
    pub(crate) fn working(&self) -> Result<(), StoreError> {
        match &*self.failure.borrow() {
            None => Ok(()),
            Some(reason) => Err(StoreError::Unavailable {
                reason: format!("the store has failed: {reason}"),
            }),
        }
    }

    /// Returns the reason when the store has failed.
    pub(crate) async fn failed(&self) -> Arc<str> {
        match self.failure.subscribe().wait_for(Option::is_some).await {
            Ok(reason) => reason.clone().unwrap_or_default(),
            Err(_) => Arc::default(),
        }
    }
}
