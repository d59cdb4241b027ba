//! The store: one directory, opened by one process.

mod open;
mod options;
mod upgrade;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use storybus_core::domain::time::Millis;
use storybus_core::ports::{EngineCapabilities, EngineStores, StoreError};

pub use self::options::StoreOptions;
use crate::error::OpenError;
use crate::inner::Inner;
use crate::ports::activity::SqliteActivityLog;
use crate::ports::archive::{Compactor, RetentionPolicy, SqliteArchive};
use crate::ports::audit::SqliteAuditLog;
use crate::ports::connections::SqliteConnections;
use crate::ports::dead_letters::SqliteDeadLetters;
use crate::ports::eraser::SqliteEraser;
use crate::ports::jobs::SqliteJobs;
use crate::ports::ledger::SqliteLedger;
use crate::ports::memos::SqliteMemos;
use crate::ports::queue_control::SqliteQueueControl;
use crate::ports::queues::SqliteQueues;
use crate::ports::queues::open::Round;
use crate::ports::snapshots::SqliteSnapshots;
use crate::ports::stories::SqliteStories;
use crate::ports::takedowns::SqliteTakedowns;
use crate::ports::topic::SqliteTopic;
use crate::ports::workspaces::SqliteWorkspaces;
use crate::status::StoreHealth;
use crate::upkeep::clock_gap;
use crate::upkeep::sweep::Sweeper;
use crate::write::applier::database::Sweep as _;
use crate::write::writer::State;

/// An open data directory. What a port answers is on disk. Cheap to clone; it closes with [`Store::close`], or when the last clone
/// and the last port are dropped.
#[derive(Clone)]
pub struct Store {
    inner: Arc<Inner>,
    compactor: Compactor,
    retention: RetentionPolicy,
}

impl std::fmt::Debug for Store {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Store").finish_non_exhaustive()
    }
}

impl Store {
    /// Opens the directory. Creates it if necessary, and migrates it to this program's format.
    /// Blocks until it is open.
    pub fn open(path: &Path, options: StoreOptions) -> Result<Self, OpenError> {
        let (inner, compactor, retention) = open::open(path, &options)?;
        Ok(Self {
            inner,
            compactor,
            retention,
        })
    }

    /// All its ports.
    #[must_use]
    pub fn stores(&self) -> EngineStores {
        EngineStores {
            capabilities: EngineCapabilities {
                sees_waiting: true,
                snapshots_lag: false,
                serves_all_stored: true,
                filter_settles_in: Duration::ZERO,
                purge_lasts: Duration::ZERO,
                role_arn_prefix: None,
                max_workspaces: None,
                max_consumers: None,
                queue_url: None,
            },
            ledger: Arc::new(self.ledger()),
            topic: Arc::new(self.topic()),
            queues: Arc::new(self.queues()),
            queue_control: Arc::new(self.queue_control()),
            dead_letters: Arc::new(self.dead_letters()),
            archive: Arc::new(self.archive()),
            stories: Arc::new(self.stories()),
            snapshots: Arc::new(self.snapshots()),
            takedowns: Arc::new(SqliteTakedowns::new(Arc::clone(&self.inner))),
            eraser: Arc::new(self.eraser()),
            jobs: Arc::new(self.jobs()),
            activity: Arc::new(self.activity_log()),
            workspaces: Arc::new(self.workspaces()),
            connections: Arc::new(self.connections()),
            audit: Arc::new(self.audit_log()),
            memos: Arc::new(self.memos()),
        }
    }

    /// Records and stories.
    #[must_use]
    pub fn ledger(&self) -> SqliteLedger {
        SqliteLedger::new(Arc::clone(&self.inner))
    }

    /// The topics.
    #[must_use]
    pub fn topic(&self) -> SqliteTopic {
        SqliteTopic::new(Arc::clone(&self.inner))
    }

    /// The consumers' queues.
    #[must_use]
    pub fn queues(&self) -> SqliteQueues {
        SqliteQueues::new(Arc::clone(&self.inner))
    }

    /// The archive.
    #[must_use]
    pub fn archive(&self) -> SqliteArchive {
        SqliteArchive::new(Arc::clone(&self.inner), self.retention.max_age)
    }

    /// Small values that expire.
    #[must_use]
    pub fn memos(&self) -> SqliteMemos {
        SqliteMemos::new(Arc::clone(&self.inner))
    }

    /// Lists of stories.
    #[must_use]
    pub fn stories(&self) -> SqliteStories {
        SqliteStories::new(Arc::clone(&self.inner))
    }

    /// The last snapshot of each story.
    #[must_use]
    pub fn snapshots(&self) -> SqliteSnapshots {
        SqliteSnapshots::new(Arc::clone(&self.inner))
    }

    /// Erasure of stories.
    #[must_use]
    pub fn eraser(&self) -> SqliteEraser {
        SqliteEraser::new(Arc::clone(&self.inner))
    }

    /// The registry of workspaces.
    #[must_use]
    pub fn workspaces(&self) -> SqliteWorkspaces {
        SqliteWorkspaces::new(Arc::clone(&self.inner))
    }

    /// The registry of connections.
    #[must_use]
    pub fn connections(&self) -> SqliteConnections {
        SqliteConnections::new(Arc::clone(&self.inner))
    }

    /// The audit.
    #[must_use]
    pub fn audit_log(&self) -> SqliteAuditLog {
        SqliteAuditLog::new(Arc::clone(&self.inner))
    }

    /// Jobs.
    #[must_use]
    pub fn jobs(&self) -> SqliteJobs {
        SqliteJobs::new(Arc::clone(&self.inner))
    }

    /// The consumers' dead letters.
    #[must_use]
    pub fn dead_letters(&self) -> SqliteDeadLetters {
        SqliteDeadLetters::new(Arc::clone(&self.inner))
    }

    /// Redeliveries, purges and traces.
    #[must_use]
    pub fn queue_control(&self) -> SqliteQueueControl {
        SqliteQueueControl::new(Arc::clone(&self.inner))
    }

    /// The log of refused publishes.
    #[must_use]
    pub fn activity_log(&self) -> SqliteActivityLog {
        SqliteActivityLog::new(Arc::clone(&self.inner))
    }

    /// How often a read has met damaged messages since the start.
    #[must_use]
    pub fn damage_found(&self) -> u64 {
        self.inner.status.damaged.load(Ordering::Relaxed)
    }

    /// What fails without a caller who would hear of it.
    #[must_use]
    pub fn health(&self) -> StoreHealth {
        self.inner.status.health()
    }

    /// Whether the store was opened under a clock that was ahead, and has been corrected since. Opening it again
    /// corrects the stored times. `None` when the time is trusted.
    #[must_use]
    pub fn was_clock_corrected(&self) -> Option<bool> {
        let (now, wall) = (self.inner.clock.now(), self.inner.clock.wall_time());
        let gap = self.inner.status.clock_gap.filter(|gap| gap.is_open(now))?;
        Some(clock_gap::was_corrected(gap.trusted, now, wall))
    }

    /// Returns when the database has everything that was answered.
    #[doc(hidden)]
    pub async fn applied(&self) -> Result<(), StoreError> {
        self.inner.writer.applied().await
    }

    /// Returns the reason when the store has failed for good. The process should then end.
    pub async fn failed(&self) -> Arc<str> {
        self.inner.status.failed().await
    }

    /// The latest time that the store has seen, in this process or before. A clock that starts from
    /// it never goes back.
    #[must_use]
    pub fn last_time(&self) -> Millis {
        self.inner.clock.latest()
    }

    /// Writes the time to the disk, to check that the store accepts messages.
    pub async fn try_write(&self) -> Result<(), StoreError> {
        let write = |state: &mut State| {
            state.force_frame();
            Ok(())
        };
        self.inner.writer.admit(write).await
    }

    /// Removes all expired rows at once. The sweeper does the same in the background.
    pub async fn sweep(&self) -> Result<(), StoreError> {
        self.inner.notes.ask();
        let mut round = Round::default();
        loop {
            let more;
            (more, round) = self
                .inner
                .writer
                .decide(move |state| Ok((round.step(state)?, round)))
                .await?;
            if !more && round.is_at_start() {
                break;
            }
        }
        let mut sweeper = Sweeper::new(self.retention);
        loop {
            let before = sweeper.clone();
            sweeper = self
                .inner
                .writer
                .call(move |tx| {
                    let mut sweeper = before.clone();
                    sweeper.step(tx)?;
                    Ok(sweeper)
                })
                .await?;
            if sweeper.is_at_start() {
                return Ok(());
            }
        }
    }

    /// Moves all messages into blocks at once. The compactor leaves the newest ones.
    #[doc(hidden)]
    pub async fn compact(&self) -> Result<(), StoreError> {
        self.applied().await?;
        self.compactor.compact().await
    }

    /// Finishes all earlier calls, applies both logs to the database and releases the
    /// directory. Waiting receives return an empty list, and later calls fail.
    pub async fn close(&self) {
        self.inner.writer.close().await;
    }
}
