//! Makes commits durable before an answer is sent.
//!
//! The writer commits without syncing (SQLite's WAL with `synchronous=NORMAL`) and numbers its
//! commits. Separate threads run `fdatasync` on the WAL and publish the highest number that is
//! on disk. (On macOS `F_FULLFSYNC`, because an `fsync` leaves the data in the drive's cache
//! there.) Before the server sends any answer, it waits at the [barrier](Durability::barrier) until
//! everything committed so far is on disk. So one sync serves the commits of many requests. Under
//! load the writer [syncs itself](Durability::sync_after).
//!
//! Why this is safe:
//!
//! - *The process is killed.* A commit is in the page cache before any client learns of it, and the
//!   page cache outlives the process.
//! - *The power fails.* SQLite reads a WAL back as far as its frames are whole, which it checks by
//!   salt and running checksum. Frames are in the order of the commits. A sync that began after
//!   commit n covers all frames up to n. So only the last commits can be lost, and no barrier had
//!   returned for them. Every answer waits, even one that only reports the commit of another
//!   request, so no client has seen anything of them.
//! - *A reader is faster than the writer's count.* A commit gets its number before SQLite shows it to
//!   readers, so the barrier of an answer that reports it waits for it.
//! - *A checkpoint* syncs the WAL before it copies from it (a rule of SQLite with NORMAL). So the
//!   database never has a page of a commit that the WAL could lose.
//! - *A WAL starts over* only after all of it is copied and the database is synced. Its new header,
//!   with new salts, is synced before its frames follow. So everything that a sync of the old WAL
//!   had covered is in the database. A commit to the new WAL needs a sync of the same file. It is
//!   always the same inode: SQLite unlinks the file only when the last connection closes, and
//!   truncates it only behind the new frames.
//! - *A killed process leaves a WAL behind.* It may hold commits that were never synced. Opening
//!   the store commits too, so the first barrier syncs the file with all of them.
//! - *A sync fails.* The kernel marks the pages clean and forgets them, so a second sync would
//!   wrongly report success. The store is then [failed](Durability::fail) for good: every barrier
//!   and every call returns the error, the server answers no request any more, and the process
//!   should end. The next start reads what the disk really has.
//!   <https://wiki.postgresql.org/wiki/Fsync_Errors>

use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError};
use std::thread::{self, JoinHandle};

use storybus_core::ports::StoreError;
use tokio::sync::watch;

/// Two, so that a barrier that comes while a sync runs does not wait for that one to end before its
/// own begins.
const SYNCERS: usize = 2;

/// A point in the sequence of commits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Point {
    /// The number of a commit since the store was opened.
    pub commit: u64,
    /// How many bytes of the WAL hold all commits up to it.
    pub wal_bytes: u64,
}

/// What is on disk.
#[derive(Debug, Clone, Default)]
struct Progress {
    synced: Point,
    failed: Option<Arc<str>>,
}

/// What the syncers are asked to do.
#[derive(Debug, Default)]
struct Orders {
    committed: Point,
    /// The last commit somebody waits for.
    wanted: u64,
    /// The last commit for which a sync has begun.
    begun: u64,
    stop: bool,
}

/// The commits and the disk.
pub(crate) struct Durability {
    orders: Mutex<Orders>,
    changed: Condvar,
    /// The last commit that a reader may have seen: that of `orders`, or the one being written.
    visible: AtomicU64,
    /// The writer's descriptor of the WAL.
    wal: OnceLock<File>,
    progress: watch::Sender<Progress>,
}

impl Durability {
    pub(crate) fn new() -> Self {
        Self {
            orders: Mutex::default(),
            changed: Condvar::new(),
            visible: AtomicU64::new(0),
            wal: OnceLock::new(),
            progress: watch::Sender::new(Progress::default()),
        }
    }

    /// Starts the syncers, which end with [`Durability::stop`]. The WAL must exist.
    pub(crate) fn start(self: &Arc<Self>, wal: &Path) -> io::Result<Vec<JoinHandle<()>>> {
        // a descriptor each: the kernel reports a failed write-back once to each
        let open = || File::options().read(true).write(true).open(wal);
        self.wal.set(open()?).ok();
        (0..SYNCERS)
            .map(|_| {
                let file = open()?;
                let this = Arc::clone(self);
                thread::Builder::new()
                    .name("storybus-sync".to_owned())
                    .spawn(move || this.run(&file))
            })
            .collect()
    }

    /// The writer begins to commit. It calls [`committed`](Self::committed) or
    /// [`unchanged`](Self::unchanged) next.
    pub(crate) fn committing(&self) {
        self.visible
            .store(self.orders().committed.commit + 1, Ordering::SeqCst);
    }

    /// The WAL has not grown. If a commit had begun, barriers may wait for its number.
    pub(crate) fn unchanged(&self) {
        let last = self.orders().committed;
        if self.visible.load(Ordering::SeqCst) > last.commit {
            self.committed(last.wal_bytes);
        }
    }

    /// The writer has committed once more.
    pub(crate) fn committed(&self, wal_bytes: u64) {
        let mut orders = self.orders();
        orders.committed = Point {
            commit: orders.committed.commit + 1,
            wal_bytes,
        };
        self.visible.store(orders.committed.commit, Ordering::SeqCst);
        if orders.wanted > orders.begun {
            self.changed.notify_one();
        }
    }

    /// Answers, and then syncs on the writer's thread. Commands gather meanwhile, so the next commit
    /// serves more of them and writes their common pages once.
    pub(crate) fn sync_after(&self, answer: impl FnOnce()) {
        let Some(wal) = self.wal.get() else {
            return answer();
        };
        let target = {
            let mut orders = self.orders();
            orders.begun = orders.committed.commit;
            orders.committed
        };
        answer();
        if self.progress.borrow().synced < target {
            self.sync(wal, target);
        }
    }

    /// The last commit.
    #[cfg(test)]
    pub(crate) fn last(&self) -> Point {
        self.orders().committed
    }

    /// Comes back when everything committed before the call is on disk.
    pub(crate) async fn barrier(&self) -> Result<Point, StoreError> {
        let commit = self.visible.load(Ordering::SeqCst);
        let mut progress = self.progress.subscribe();
        {
            let now = progress.borrow_and_update();
            if now.failed.is_none() && now.synced.commit >= commit {
                return Ok(now.synced);
            }
        }
        {
            let mut orders = self.orders();
            if orders.wanted.max(orders.begun) < commit {
                orders.wanted = commit;
                self.changed.notify_one();
            }
        }
        let done = progress
            .wait_for(|p| p.failed.is_some() || p.synced.commit >= commit)
            .await;
        match done {
            Ok(progress) => match &progress.failed {
                None => Ok(progress.synced),
                Some(reason) => Err(StoreError::Unknown {
                    reason: reason.to_string(),
                }),
            },
            Err(_) => Err(crate::error::closed()),
        }
    }

    /// Nothing that was not synced can be relied on any more.
    pub(crate) fn fail(&self, reason: &str) {
        tracing::error!(reason, "the store has failed; the process should end");
        self.progress.send_modify(|progress| {
            progress.failed.get_or_insert_with(|| reason.into());
        });
        self.changed.notify_all();
    }

    /// Why the store has failed, if it has.
    pub(crate) fn failure(&self) -> Option<Arc<str>> {
        self.progress.borrow().failed.clone()
    }

    /// Comes back when the store has failed, with the reason; never otherwise.
    pub(crate) async fn failed(&self) -> Arc<str> {
        let mut progress = self.progress.subscribe();
        match progress.wait_for(|p| p.failed.is_some()).await {
            Ok(progress) => progress.failed.clone().unwrap_or_default(),
            Err(_) => std::future::pending().await,
        }
    }

    /// Lets the syncers sync what is left and end.
    pub(crate) fn stop(&self) {
        self.orders().stop = true;
        self.changed.notify_all();
    }

    fn run(&self, wal: &File) {
        while let Some(target) = self.next() {
            self.sync(wal, target);
        }
    }

    fn sync(&self, wal: &File, target: Point) {
        match wal.sync_data() {
            Ok(()) => {
                self.progress.send_if_modified(|progress| {
                    let further = progress.synced < target;
                    progress.synced = progress.synced.max(target);
                    further
                });
            }
            Err(error) => self.fail(&format!("fdatasync of the write-ahead log: {error}")),
        }
    }

    /// Waits until there is something to sync; `None` at the end.
    fn next(&self) -> Option<Point> {
        let mut orders = self.orders();
        loop {
            if self.progress.borrow().failed.is_some() {
                return None;
            }
            if orders.stop {
                orders.wanted = orders.committed.commit;
            }
            if orders.wanted.min(orders.committed.commit) > orders.begun {
                orders.begun = orders.committed.commit;
                return Some(orders.committed);
            }
            if orders.stop {
                return None;
            }
            orders = self.changed.wait(orders).unwrap_or_else(PoisonError::into_inner);
        }
    }

    fn orders(&self) -> MutexGuard<'_, Orders> {
        self.orders.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use storybus_testkit::executor::{poll_once, run};

    use super::*;

    #[test]
    fn a_failed_sync_is_the_end() {
        let durability = Arc::new(Durability::new());
        // a device that cannot be synced
        let threads = durability.start(Path::new("/dev/null")).unwrap();
        assert!(run(durability.barrier()).is_ok(), "nothing is committed");
        let mut failed = Box::pin(durability.failed());
        assert!(poll_once(failed.as_mut()).is_pending());
        durability.committed(100);
        for _ in 0..2 {
            let error = run(durability.barrier());
            assert!(
                matches!(&error, Err(StoreError::Unknown { reason }) if reason.contains("fdatasync")),
                "{error:?}"
            );
        }
        assert!(run(failed).contains("fdatasync"));
        assert!(durability.failure().is_some());
        threads.into_iter().for_each(|thread| thread.join().unwrap());
    }

    #[test]
    fn a_barrier_waits_for_the_commit_that_is_being_written() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let durability = Arc::new(Durability::new());
        let threads = durability.start(file.path()).unwrap();
        let ends: [fn(&Durability); 2] = [|d| d.committed(10), Durability::unchanged];
        for (commit, end) in (1..).zip(ends) {
            durability.committing();
            let mut barrier = Box::pin(durability.barrier());
            assert!(poll_once(barrier.as_mut()).is_pending());
            end(&durability);
            assert_eq!(
                run(barrier).unwrap(),
                Point {
                    commit,
                    wal_bytes: 10
                }
            );
        }
        durability.stop();
        threads.into_iter().for_each(|thread| thread.join().unwrap());
    }

    #[test]
    fn what_the_writer_syncs_itself_passes_no_barrier_before() {
        let durability = Arc::new(Durability::new());
        let threads = durability.start(Path::new("/dev/null")).unwrap();
        durability.committed(10);
        let mut barrier = Box::pin(durability.barrier());
        durability.sync_after(|| assert!(poll_once(barrier.as_mut()).is_pending()));
        assert!(run(barrier).is_err());
        threads.into_iter().for_each(|thread| thread.join().unwrap());
    }

    #[test]
    fn stopping_syncs_what_is_left() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let durability = Arc::new(Durability::new());
        let threads = durability.start(file.path()).unwrap();
        durability.committed(10);
        durability.committed(20);
        durability.stop();
        threads.into_iter().for_each(|thread| thread.join().unwrap());
        assert_eq!(
            run(durability.barrier()).unwrap(),
            Point {
                commit: 2,
                wal_bytes: 20
            }
        );
    }
}
