//! Opens a data directory: brings it up to date and starts the threads.

use std::hash::{BuildHasher as _, RandomState};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::{self, JoinHandle};

use rusqlite::Connection;
use rusqlite::config::DbConfig;

use super::options::StoreOptions;
use super::upgrade;
use crate::disk::database_file;
use crate::disk::directory::{Directory, WAL_BYTES, wal_path};
use crate::disk::page_faults::PageFaults;
use crate::disk::room::{self, Room};
use crate::error::OpenError;
use crate::inner::Inner;
use crate::ports::archive::cache::BlockCache;
use crate::ports::archive::{self, Compactor, RetentionPolicy};
use crate::ports::queues::open::Round;
use crate::reader::{self, Reader};
use crate::recent_stories::RecentStories;
use crate::registry::Registry;
use crate::rows::Rows as _;
use crate::status::Status;
use crate::time::{ClockGap, EngineClock};
use crate::upkeep::clock_gap::latest_time;
use crate::upkeep::restore_time::note_copied_backup;
use crate::upkeep::sweep::Sweeper;
use crate::write::applier::database::{Database, Shared};
use crate::write::applier::{self, Applier};
use crate::write::log::mark::{self, Mark};
use crate::write::log::{Log, MIN_RING_BYTES};
use crate::write::tx::Tx;
use crate::write::writer::thread::Thread;
use crate::write::writer::{self, State, Writer};

/// The page caches, in KiB. A connection that only reads loses its cache at each commit, so a large one would not help.
const APPLIER_CACHE: i64 = 16 * 1024;
const READER_CACHE: i64 = 2 * 1024;
const SMALL_CACHE: i64 = 1024;
/// Statements kept prepared on a connection: more than there are.
const STATEMENTS: usize = 192;

pub(super) fn open(
    path: &Path,
    options: &StoreOptions,
) -> Result<(Arc<Inner>, Compactor, RetentionPolicy), OpenError> {
    let mut directory = Directory::open(path, &options.traces)?;
    let file = directory.database_path();
    let ring = options
        .log_bytes
        .min(room::disk_bytes(path) / 8)
        .max(MIN_RING_BYTES);
    let mut begin = || {
        let (connection, gap, retention) = recover(&mut directory, options)?;
        let log = begin_log(&directory, &connection, ring, options)?;
        Ok((connection, gap, retention, log))
    };
    let (connection, gap, retention, log) = match begin() {
        Err(OpenError::NoRoom) if room::remove_reserve(path) => begin(),
        begun => begun,
    }?;
    let room = Room::open(path, options.reserve, options.max_pages, &connection)?;
    // The ring holds two batches and what comes meanwhile. So must the reserve, in the database and its write-ahead log.
    let batch_weight = (ring / 4).min(room.kept() / 8).max(16 * 1024);

    let status = Arc::new(Status::new(PageFaults::for_connection(&connection), gap));
    status
        .commits
        .store(Mark::read(&connection)?.commits, Ordering::Release);
    let positions = connection.find("SELECT value FROM meta WHERE name = 'positions'", [], |row| {
        row.get(0)
    })?;
    status
        .positions
        .store(positions.unwrap_or_default(), Ordering::Release);
    let last_time = latest_time(&connection)?;
    let shared = Shared {
        registry: Arc::new(Registry::load(&connection)?),
        clock: Arc::new(EngineClock::new(Arc::clone(&options.clock), last_time)),
        status,
        notes: Arc::default(),
    };
    let database = Database::new(connection, shared.clone(), room, options.archive);
    let Shared {
        registry,
        clock,
        status,
        notes,
    } = shared;
    let state = State::new(
        read_only(&file, READER_CACHE)?,
        Arc::clone(&registry),
        Arc::clone(&status),
        last_time,
    );
    let recent_stories = Arc::new(RecentStories::new(read_only(&file, SMALL_CACHE)?));

    let (applier, orders) = applier::channel();
    let sweeper = Sweeper::new(retention);
    let mut threads = Threads {
        registry: Arc::clone(&registry),
        recent_stories: Arc::clone(&recent_stories),
        readers: Vec::new(),
        compactor: None,
        handles: Vec::new(),
        applier: Some((
            applier.clone(),
            spawn("storybus-apply", move || orders.serve(database, sweeper))?,
        )),
        _directory: directory,
    };
    let (writer, orders) = writer::channel(applier.clone(), Arc::clone(&status));
    let reader = threads.start_reader(
        &file,
        (&writer, &status),
        BlockCache::for_receives(),
        "storybus-read",
    )?;
    let history = threads.start_reader(
        &file,
        (&writer, &status),
        BlockCache::default(),
        "storybus-history",
    )?;
    let (compactor, compactions) = archive::channel();
    let (connection, limits) = (read_only(&file, SMALL_CACHE)?, options.archive);
    threads.handles.push(spawn("storybus-archive", move || {
        compactions.serve(&connection, limits)
    })?);
    threads.compactor = Some(compactor.clone());

    let thread = Thread::new(state, log, applier, Arc::clone(&clock), batch_weight);
    let mut round = Round::default();
    // A queue that cannot be read fails its receives too, which log it.
    let tidy = Box::new(move |state: &mut State| round.step(state).unwrap_or(false));
    spawn("storybus-write", move || {
        thread.serve(orders, tidy, |log| threads.end(log))
    })?;
    let inner = Arc::new(Inner {
        registry,
        opened_at: clock.now(),
        clock,
        notes,
        status,
        recent_stories,
        writer,
        reader,
        history,
    });
    compactor.begin(Arc::downgrade(&inner));
    Ok((inner, compactor, retention))
}

/// Brings the database up to date. A directory that it refuses keeps its bytes, for a repair.
fn recover(
    directory: &mut Directory,
    options: &StoreOptions,
) -> Result<(Connection, Option<ClockGap>, RetentionPolicy), OpenError> {
    let file = directory.database_path();
    let has_wal = wal_path(&file).metadata().is_ok_and(|wal| wal.len() > 0);
    let mut connection = database_file::open_database(&file)?;
    // Closing would copy what SQLite understands of the write-ahead log, and delete the rest.
    connection.set_db_config(DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, has_wal)?;
    let unapplied = upgrade::inspect(directory.path(), &connection)?;
    prepare_writes(&connection, options)?;
    upgrade::recover_and_migrate(&mut connection, &unapplied, options)?;
    connection.set_db_config(DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, false)?;
    if !database_file::has_checksums(&connection) {
        drop(connection);
        upgrade::add_page_checksums(directory)?;
        connection = database_file::open_database(&file)?;
        prepare_writes(&connection, options)?;
    }
    let (last_time, now) = (latest_time(&connection)?, options.clock.now());
    note_copied_backup(&connection, now)?;
    let gap = ClockGap::at_start(&connection, now, options.clock_probation)?;
    let last_run = gap.map_or(last_time, |gap| gap.trusted);
    let retention = Tx::run_alone(&connection, now, |tx| {
        archive::setting::adopt(tx, options.archive_retention, options.archive_bytes, last_run)
    })?;
    Ok((connection, gap, retention))
}

fn prepare_writes(connection: &Connection, options: &StoreOptions) -> Result<(), OpenError> {
    configure(connection, APPLIER_CACHE)?;
    connection.pragma_update(
        None,
        "synchronous",
        if options.sync.is_some() { "OFF" } else { "FULL" },
    )?;
    // macOS alone needs it: an fsync leaves the data in the drive's cache there
    connection.pragma_update(None, "fullfsync", true)?;
    // what a long reader made it grow by is given back
    connection.pragma_update_and_check(None, "journal_size_limit", WAL_BYTES, |_| Ok(()))?;
    if let Some(pages) = options.max_pages {
        connection.pragma_update_and_check(None, "max_page_count", pages, |_| Ok(()))?;
    }
    Ok(())
}

fn begin_log(
    directory: &Directory,
    connection: &Connection,
    ring: u64,
    options: &StoreOptions,
) -> Result<Log, OpenError> {
    let salt = RandomState::new().hash_one(std::process::id()).cast_signed();
    let log = Log::create(directory.path(), salt, ring, options.sync.clone())?;
    if options.sync.is_none() {
        directory.sync()?;
    }
    connection.execute(mark::BEGIN, [salt])?;
    // So that a copy of bus.db alone knows that it is not whole.
    connection.execute_batch("PRAGMA wal_checkpoint(PASSIVE)")?;
    Ok(log)
}

/// The other threads, which end with the writer's.
struct Threads {
    registry: Arc<Registry>,
    recent_stories: Arc<RecentStories>,
    readers: Vec<reader::Stop>,
    compactor: Option<Compactor>,
    handles: Vec<JoinHandle<()>>,
    applier: Option<(Applier, JoinHandle<Database>)>,
    /// Let go of last, with its descriptor of the database.
    _directory: Directory,
}

impl Threads {
    fn start_reader(
        &mut self,
        file: &Path,
        (writer, status): (&Writer, &Arc<Status>),
        blocks: BlockCache,
        name: &str,
    ) -> Result<Reader, OpenError> {
        let connection = read_only(file, READER_CACHE)?;
        let (reader, stop, calls) = reader::channel(writer.clone(), Arc::clone(status), blocks);
        self.handles.push(spawn(name, move || calls.serve(&connection))?);
        self.readers.push(stop);
        Ok(reader)
    }

    /// The applier's connection closes last, because the last one checkpoints. Returns whether the database is whole.
    fn stop(&mut self) -> bool {
        self.registry.close_queues();
        self.recent_stories.close();
        self.readers.clear();
        self.compactor.take().iter().for_each(Compactor::stop);
        let database = self.applier.take().and_then(|(applier, thread)| {
            applier.send(applier::Order::Close);
            thread.join().ok()
        });
        self.handles.drain(..).for_each(|thread| drop(thread.join()));
        database.is_some_and(Database::close)
    }

    fn end(mut self, log: Log) {
        if self.stop() {
            log.retire().ok();
        }
    }
}

impl Drop for Threads {
    // opening failed half-way, or the end
    fn drop(&mut self) {
        self.stop();
    }
}

fn spawn<T: Send + 'static>(
    name: &str,
    work: impl FnOnce() -> T + Send + 'static,
) -> std::io::Result<JoinHandle<T>> {
    thread::Builder::new().name(name.to_owned()).spawn(work)
}

fn configure(connection: &Connection, cache: i64) -> Result<(), OpenError> {
    connection.set_prepared_statement_cache_capacity(STATEMENTS);
    // Without it SQLite prepares a statement with `LIMIT ?` again at every run.
    connection.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_QPSG, true)?;
    connection.pragma_update_and_check(None, "journal_mode", "WAL", |_| Ok(()))?;
    // negative: KiB
    connection.pragma_update(None, "cache_size", -cache)?;
    connection.pragma_update(None, "temp_store", "MEMORY")?;
    Ok(())
}

fn read_only(file: &Path, cache: i64) -> Result<Connection, OpenError> {
    let connection = database_file::open_database(file)?;
    configure(&connection, cache)?;
    connection.pragma_update(None, "query_only", true)?;
    Ok(connection)
}
