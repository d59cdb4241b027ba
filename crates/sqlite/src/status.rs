//! What the threads of a store tell each other.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};

use storybus_core::ports::StoreError;
use tokio::sync::watch;

use crate::error::Failure;

#[derive(Default)]
pub(crate) struct Status {
    /// The position in the log behind the last frame that has changes.
    pub(crate) logged: AtomicU64,
    /// The position up to which the database has the log.
    pub(crate) applied: AtomicU64,
    /// See [`Mark::commits`](crate::log::mark::Mark::commits).
    pub(crate) commits: AtomicI64,
    /// The last position that a message or a row of a queue got. None is given twice: receipt handles and jobs name them.
    pub(crate) positions: AtomicI64,
    /// The disk has no room for more messages.
    pub(crate) is_full: AtomicBool,
    /// Nor for those in the log.
    pub(crate) is_stuck: AtomicBool,
    /// How often damaged messages were met.
    pub(crate) damaged: AtomicU64,
    failure: watch::Sender<Option<Arc<str>>>,
}

impl Status {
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
