//! The store: one directory, opened by one process.

use std::fs::File;
use std::path::Path;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use rusqlite::config::DbConfig;
use rusqlite::{Connection, OpenFlags, OptionalExtension as _};
use storybus_core::domain::time::Millis;
use storybus_core::ports::{Clock, StoreError};

use crate::activity::SqliteActivityLog;
use crate::archive::block::BlockCache;
use crate::archive::{self, ArchiveLimits, Compactor, SqliteArchive};
use crate::audit::SqliteAuditLog;
use crate::checkpoint::{CheckpointLimits, Checkpoints};
use crate::connections::SqliteConnections;
use crate::dead_letters::SqliteDeadLetters;
use crate::directory::{self, Directory};
use crate::durability::{Durability, Point};
use crate::eraser::SqliteEraser;
use crate::error::{Failure, OpenError};
use crate::inner::Inner;
use crate::jobs::SqliteJobs;
use crate::ledger::SqliteLedger;
use crate::memos::SqliteMemos;
use crate::notes::Notes;
use crate::queue_control::SqliteQueueControl;
use crate::queues::SqliteQueues;
use crate::reader::{self, Reader};
use crate::recent_stories::RecentStories;
use crate::registry::Registry;
use crate::room::Room;
use crate::schema;
use crate::snapshots::SqliteSnapshots;
use crate::stories::SqliteStories;
use crate::sweep::Sweeper;
use crate::time::EngineClock;
use crate::topic::SqliteTopic;
use crate::workspaces::SqliteWorkspaces;
use crate::writer::{self, Batches, Sweep as _};

/// The write connection's page cache, in KiB. With the reader's and the checkpointer's it bounds
/// what SQLite takes.
const WRITER_CACHE: i64 = 16 * 1024;
const READER_CACHE: i64 = 4 * 1024;
const HISTORY_CACHE: i64 = 8 * 1024;
const ARCHIVIST_CACHE: i64 = 1024;
const CHECKPOINTER_CACHE: i64 = 1024;
/// When the WAL starts over, its file keeps so many bytes, to be overwritten: as many as it usually
/// gets.
const WAL_BYTES: i64 = 128 * 1024 * 1024;
/// Statements kept prepared on a connection: more than there are.
const STATEMENTS: usize = 128;

/// How long the archive keeps a message unless it is told otherwise.
const ARCHIVE_RETENTION: Duration = Duration::from_secs(30 * 24 * 3600);

/// The default disk space that is reserved for consumers.
const RESERVE: u64 = 32 * 1024 * 1024;

/// How to open a store.
#[derive(Clone)]
#[non_exhaustive]
pub struct StoreOptions {
    /// Time.
    pub clock: Arc<dyn Clock>,
    /// When the write-ahead log is copied into the database.
    pub checkpoints: CheckpointLimits,
    /// How long the archive keeps messages. 30 days by default.
    pub archive_retention: Duration,
    /// How the archive is laid out.
    pub archive: ArchiveLimits,
    /// How many bytes are reserved for receives, acknowledgments and deletions on a full disk. 32
    /// MiB by default, and never more than a quarter of the disk.
    pub reserve: u64,
    /// The most pages (of 4 KiB) that the database may have, to simulate a full disk. No limit by
    /// default.
    pub max_pages: Option<u32>,
    /// Names of files that the caller puts into the directory after it has opened the store. If one
    /// of them is there without a database, the database was lost, and the store refuses to start
    /// with an empty one. None by default.
    pub traces: Vec<&'static str>,
}

impl StoreOptions {
    /// The default options.
    #[must_use]
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        Self {
            clock,
            checkpoints: CheckpointLimits::default(),
            archive_retention: ARCHIVE_RETENTION,
            archive: ArchiveLimits::default(),
            reserve: RESERVE,
            max_pages: None,
            traces: Vec::new(),
        }
    }
}

impl std::fmt::Debug for StoreOptions {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("StoreOptions")
            .field("checkpoints", &self.checkpoints)
            .finish_non_exhaustive()
    }
}

/// An open data directory. Cheap to clone; it closes with [`Store::close`], or when the last clone
/// and the last port are dropped.
#[derive(Clone)]
pub struct Store {
    inner: Arc<Inner>,
    durability: Arc<Durability>,
    compactor: Compactor,
    archive_retention: Duration,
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
        let directory = Directory::open(path, &options.traces)?;
        let database = directory.database_path();
        let mut connection = connect(&database, WRITER_CACHE)?;
        // checkpoints are another thread's: see `checkpoint`
        connection.pragma_update(None, "wal_autocheckpoint", 0)?;
        // what a long reader made it grow by is given back
        connection.pragma_update_and_check(None, "journal_size_limit", WAL_BYTES, |_| Ok(()))?;
        if let Some(pages) = options.max_pages {
            connection.pragma_update_and_check(None, "max_page_count", pages, |_| Ok(()))?;
        }
        schema::migrate(&mut connection)?;
        archive::fill_snapshots(&connection).map_err(unreadable)?;
        let room = Room::open(path, options.reserve, options.max_pages, &connection)?;
        let clock = Arc::new(EngineClock::new(
            Arc::clone(&options.clock),
            latest_time(&connection)?,
        ));
        let registry = Arc::new(Registry::load(&connection).map_err(unreadable)?);
        let durability = Arc::new(Durability::new());
        let checkpoints = Arc::new(Checkpoints::new(options.checkpoints, Arc::clone(&durability)));
        let notes = Arc::new(Notes::default());
        let batches = Batches::new(
            connection,
            Arc::clone(&registry),
            Arc::clone(&clock),
            Arc::clone(&checkpoints),
            Arc::clone(&notes),
            room,
        )?;
        directory.sync()?;
        let mut threads = Threads {
            registry: Arc::clone(&registry),
            durability: Arc::clone(&durability),
            checkpoints: Arc::clone(&checkpoints),
            readers: Vec::new(),
            compactor: None,
            database: Arc::clone(directory.database()),
            handles: durability.start(&directory::wal_path(&database))?,
            _directory: directory,
        };
        let ([reader, history], compactor) = match threads.start(&database, options.archive) {
            Ok(started) => started,
            Err(error) => {
                threads.end(batches);
                return Err(error);
            }
        };
        let (writer, orders) = writer::channel();
        let sweeper = Sweeper::new(options.archive_retention);
        let serve = move || orders.serve(batches, sweeper, |batches| threads.end(batches));
        thread::Builder::new()
            .name("storybus-write".to_owned())
            .spawn(serve)?;
        let inner = Arc::new(Inner {
            registry,
            clock,
            notes,
            recent_stories: RecentStories::default(),
            writer,
            reader,
            history,
        });
        compactor.begin(Arc::downgrade(&inner));
        Ok(Self {
            inner,
            durability,
            compactor,
            archive_retention: options.archive_retention,
        })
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
        SqliteArchive::new(Arc::clone(&self.inner), self.archive_retention)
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

    /// Returns when everything committed before the call is on disk. Wait for it before any answer
    /// is sent, because even an answer to a read may report the commit of another request.
    ///
    /// An error is final: the disk has failed, and the process should end.
    pub async fn barrier(&self) -> Result<(), StoreError> {
        self.durability.barrier().await.map(drop)
    }

    /// The same, and returns up to which point the write-ahead log is on disk.
    #[doc(hidden)]
    pub async fn synced(&self) -> Result<Point, StoreError> {
        self.durability.barrier().await
    }

    /// Returns the reason when the store has failed for good. The process should then end.
    pub async fn failed(&self) -> Arc<str> {
        self.durability.failed().await
    }

    /// The latest time that the store has seen, in this process or before. A clock that starts from
    /// it never goes back.
    #[must_use]
    pub fn last_time(&self) -> Millis {
        self.inner.clock.latest()
    }

    /// Writes the time to the disk, to check that the store accepts messages.
    pub async fn try_write(&self) -> Result<(), StoreError> {
        let sql = "INSERT INTO meta (name, value) VALUES ('last_time', ?1)
             ON CONFLICT (name) DO UPDATE SET value = max(value, excluded.value)";
        let write = self.inner.writer.grow(|tx| tx.execute(sql, [tx.now().0]));
        write.await?;
        self.barrier().await
    }

    /// Removes all expired rows at once. The sweeper does the same in the background.
    pub async fn sweep(&self) -> Result<(), StoreError> {
        let mut sweeper = Sweeper::new(self.archive_retention);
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
        self.compactor.compact().await
    }

    /// Finishes all earlier calls, copies the write-ahead log into the database and releases the
    /// directory. Waiting receives return an empty list, and later calls fail.
    pub async fn close(&self) {
        self.inner.writer.close().await;
    }
}

/// The other threads, which end with the writer's.
struct Threads {
    registry: Arc<Registry>,
    durability: Arc<Durability>,
    checkpoints: Arc<Checkpoints>,
    readers: Vec<Reader>,
    compactor: Option<Compactor>,
    handles: Vec<JoinHandle<()>>,
    database: Arc<File>,
    /// Let go of last, with its descriptor of the database.
    _directory: Directory,
}

impl Threads {
    fn start(
        &mut self,
        database: &Path,
        archive: ArchiveLimits,
    ) -> Result<([Reader; 2], Compactor), OpenError> {
        let readers = [
            self.start_reader(database, READER_CACHE, BlockCache::for_receives, "storybus-read")?,
            self.start_reader(database, HISTORY_CACHE, BlockCache::default, "storybus-history")?,
        ];
        let connection = connect(database, ARCHIVIST_CACHE)?;
        connection.pragma_update(None, "query_only", true)?;
        let (compactor, orders) = archive::channel();
        let serve = move || orders.serve(&connection, archive);
        self.handles.push(
            thread::Builder::new()
                .name("storybus-archive".to_owned())
                .spawn(serve)?,
        );
        self.compactor = Some(compactor.clone());
        let connection = connect(database, CHECKPOINTER_CACHE)?;
        let file = Arc::clone(&self.database);
        let checkpoints = Arc::clone(&self.checkpoints);
        let run = move || checkpoints.run(&connection, &file);
        self.handles.push(
            thread::Builder::new()
                .name("storybus-checkpoint".to_owned())
                .spawn(run)?,
        );
        Ok((readers, compactor))
    }

    fn start_reader(
        &mut self,
        database: &Path,
        cache: i64,
        blocks: fn() -> BlockCache,
        name: &str,
    ) -> Result<Reader, OpenError> {
        let connection = connect(database, cache)?;
        connection.pragma_update(None, "query_only", true)?;
        let (reader, calls) = reader::channel();
        let serve = move || calls.serve(&connection, &blocks());
        self.handles
            .push(thread::Builder::new().name(name.to_owned()).spawn(serve)?);
        self.readers.push(reader.clone());
        Ok(reader)
    }

    fn stop(&mut self) {
        self.registry.close_queues();
        self.checkpoints.stop();
        self.durability.stop();
        self.compactor.take().iter().for_each(Compactor::stop);
        self.readers.drain(..).for_each(|reader| reader.stop());
        for handle in self.handles.drain(..) {
            handle.join().ok();
        }
    }

    /// The write connection goes last: it checkpoints. Then the lock.
    fn end(mut self, batches: Batches) {
        self.stop();
        batches.close();
    }
}

impl Drop for Threads {
    // opening failed half-way, or the end
    fn drop(&mut self) {
        self.stop();
    }
}

fn unreadable(failure: Failure) -> OpenError {
    match failure {
        Failure::Sqlite(error) => error.into(),
        other => OpenError::Corrupt(StoreError::from(&other).to_string()),
    }
}

fn connect(database: &Path, cache: i64) -> Result<Connection, OpenError> {
    // each connection stays in one thread
    let flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    let connection = Connection::open_with_flags(database, flags)?;
    connection.set_prepared_statement_cache_capacity(STATEMENTS);
    // Without it SQLite prepares a statement with `LIMIT ?` again at every run.
    connection.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_QPSG, true)?;
    connection.pragma_update_and_check(None, "journal_mode", "WAL", |_| Ok(()))?;
    connection.pragma_update(None, "synchronous", "NORMAL")?;
    // macOS alone needs it: an fsync leaves the data in the drive's cache there
    connection.pragma_update(None, "checkpoint_fullfsync", true)?;
    // negative: KiB
    connection.pragma_update(None, "cache_size", -cache)?;
    connection.pragma_update(None, "temp_store", "MEMORY")?;
    Ok(connection)
}

/// The time is written down once a second; rows that were written in between tell the rest.
fn latest_time(connection: &Connection) -> rusqlite::Result<Millis> {
    let mut latest = i64::MIN;
    for sql in [
        "SELECT value FROM meta WHERE name = 'last_time'",
        "SELECT recorded_at FROM record ORDER BY id DESC LIMIT 1",
        "SELECT published_at FROM message ORDER BY seq DESC LIMIT 1",
        "SELECT last_at FROM archive_block ORDER BY last_at DESC LIMIT 1",
    ] {
        let time: Option<i64> = connection.query_row(sql, [], |row| row.get(0)).optional()?;
        latest = latest.max(time.unwrap_or(i64::MIN));
    }
    Ok(Millis(latest))
}
