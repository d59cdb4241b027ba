//! Backup and restore of a data directory.
//!
//! A backup is a directory with a database and copies of the other files. The database is one
//! snapshot: everything that the bus had committed at one moment, with every queue as it was.
//! `VACUUM INTO` makes it. It reads in one transaction, does not block the bus, and leaves out free
//! pages.
//! <https://www.sqlite.org/lang_vacuum.html#vacuuminto>
//! What the commit log had before that and the copy lacks is then applied to the copy.
//!
//! A crash leaves no half-made backup and no half-restored directory. A backup gets its name when
//! everything in it is on disk. A restored directory gets its database last.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::hash::{BuildHasher as _, RandomState};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use rusqlite::{Connection, ErrorCode, ffi};
use storybus_core::domain::time::Millis;

use super::read_only::open_read_only;
use super::restore_time::{SourceState, note_backup, note_restore};
use crate::disk::database_file;
use crate::disk::directory::{DATABASE, PART, is_in_use, wal_path};
use crate::error::OpenError;
use crate::ports::archive::cache::BlockCache;
use crate::ports::archive::{self, ArchiveLimits};
use crate::reader::View;
use crate::schema;
use crate::write::apply::apply_alone;
use crate::write::log::mark::Mark;
use crate::write::log::read::Unapplied;

/// Only the owner reads and writes: a backup holds keys, and what was published.
const PRIVATE: u32 = 0o600;
const PRIVATE_DIRECTORY: u32 = 0o700;

/// What a new volume has in its root, on ext4, ZFS, NetApp and macOS.
const VOLUME_ENTRIES: [&str; 5] = ["lost+found", ".zfs", ".snapshot", ".fseventsd", ".DS_Store"];

/// Why a backup was not made or not restored. Nothing is left of it.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BackupError {
    /// There is no database that could be read.
    #[error("cannot read {}: {error}", .path.display())]
    Unreadable {
        /// The directory.
        path: PathBuf,
        /// Why.
        #[source]
        error: OpenError,
    },
    /// The copy cannot be written.
    #[error("cannot write the copy to {}: {error}", .path.display())]
    Unwritable {
        /// The destination.
        path: PathBuf,
        /// Why.
        #[source]
        error: OpenError,
    },
    /// The place is taken.
    #[error("{} is there already: give a name that is not", .0.display())]
    Exists(PathBuf),
    /// Not a directory, or with something in it.
    #[error(
        "{} is not empty: the data is put into an empty directory, or one that is not there yet; move what is in it away",
        .0.display()
    )]
    NotEmpty(PathBuf),
    /// The data directory of a bus that runs.
    #[error(
        "{} is the data directory of a running bus, not a backup: take one with `storybus backup`",
        .0.display()
    )]
    NotABackup(PathBuf),
    /// The copy does not read back.
    #[error("the database in {} is damaged ({found}): use an earlier backup, or run `storybus repair`", .path.display())]
    Damaged {
        /// Where it lies.
        path: PathBuf,
        /// What was found.
        found: String,
    },
    /// A file could not be read or written.
    #[error("{}: {error}", .path.display())]
    Io {
        /// Which.
        path: PathBuf,
        /// Why.
        #[source]
        error: io::Error,
    },
}

impl BackupError {
    pub(crate) fn unreadable(path: &Path) -> impl Fn(OpenError) -> Self {
        move |error| Self::Unreadable {
            path: path.to_owned(),
            error,
        }
    }

    fn io(path: &Path) -> impl Fn(io::Error) -> Self {
        move |error| Self::Io {
            path: path.to_owned(),
            error,
        }
    }
}

/// What was copied.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Copied {
    /// The files, by their names in the directory.
    pub files: Vec<String>,
    /// Their bytes together.
    pub bytes: u64,
    /// Names the messages and blocks that are damaged. They stay marked in the copy, and are never delivered. After a
    /// repair, it names the losses.
    pub damaged: Vec<String>,
    /// After a restore: the time up to which the copy has every message, if that is known.
    pub backed_up_at: Option<Millis>,
    /// After a restore or a repair: whether the bus serves only operators, until one resumes it.
    pub is_held: bool,
}

/// How a restored bus starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RestoredBus {
    /// It serves only operators, until one resumes it.
    Held,
    /// It serves everyone at once, even if the backup is of a held bus.
    Resumed,
}

impl Copied {
    fn add(&mut self, name: &str, bytes: u64) {
        self.files.push(name.to_owned());
        self.bytes += bytes;
    }
}

/// Copies a data directory into a new directory, `destination`, whose parent must exist: the
/// database as it is now, and those of the files `beside` that exist. The bus may run. Only the
/// owner can read the copy (modes 700 and 600). It was read back and is on disk when this returns.
///
/// # Errors
///
/// Then there is no `destination`. A process that is killed may leave a temporary directory,
/// `.NAME.NUMBER.tmp`, next to it.
pub fn backup(data: &Path, destination: &Path, beside: &[&str], now: Millis) -> Result<Copied, BackupError> {
    let source = open_read_only(data).map_err(BackupError::unreadable(data))?;
    if destination.symlink_metadata().is_ok() {
        return Err(BackupError::Exists(destination.to_owned()));
    }
    let parent = parent_of(destination);
    let name = destination.file_name().unwrap_or_default().to_string_lossy();
    // The process id alone would repeat: in a container it is always 1.
    let number = RandomState::new().hash_one(std::process::id());
    let temporary = Temporary(parent.join(format!(".{name}.{number}.tmp")));
    DirBuilder::new()
        .mode(PRIVATE_DIRECTORY)
        .create(&temporary.0)
        .map_err(BackupError::io(&parent))?;
    let mut copied = Copied::default();
    let path = temporary.0.join(DATABASE);
    // an empty file is as good as none, and SQLite leaves its mode
    let file = private_file(&path).map_err(BackupError::io(&path))?;
    snapshot(&source, data, &path, destination, now)?;
    // SQLite does not sync it
    let synced = file.sync_all().and_then(|()| file.metadata());
    copied.add(DATABASE, synced.map_err(BackupError::io(&path))?.len());
    drop(source);
    let copy = open_read_only(&temporary.0).map_err(BackupError::unreadable(&temporary.0))?;
    copied.damaged = sound(&copy, data, "quick_check")?;
    drop(copy);
    copy_beside(data, &temporary.0, beside, &mut copied)?;
    sync_directory(&temporary.0)?;
    fs::rename(&temporary.0, destination).map_err(BackupError::io(destination))?;
    sync_directory(&parent)?;
    Ok(copied)
}

/// Restores a backup, or a data directory that no bus uses, into `data`, after checking all of it.
/// `data` must be empty or absent, and is on disk when this returns. The next start migrates an older
/// format. Snapshots that are made after `now` begin a new epoch.
///
/// # Errors
///
/// Then `data` holds no database. A process that is killed may leave one under another name, with
/// which no bus starts.
pub fn restore(
    backup: &Path,
    data: &Path,
    beside: &[&str],
    now: Millis,
    bus: RestoredBus,
) -> Result<Copied, BackupError> {
    let (database, is_held) = (backup.join(DATABASE), bus == RestoredBus::Held);
    if is_in_use(backup) {
        return Err(BackupError::NotABackup(backup.to_owned()));
    }
    let has_wal = wal_path(&database).metadata().is_ok_and(|log| log.len() > 0);
    let mut backed_up_at = None;
    let copied = fill_directory(backup, data, beside, |part| {
        let source = open_read_only(backup).map_err(BackupError::unreadable(backup))?;
        let damaged = sound(&source, backup, "integrity_check")?;
        // In the snapshot of a running bus's disk, the newest changes are only in the two logs.
        if has_wal || Mark::read(&source).is_ok_and(|mark| mark.applied.is_some()) {
            snapshot(&source, backup, part, data, now)?;
        } else {
            let target = File::create(part).map_err(BackupError::io(part))?;
            copy_into(&database, target, part)?;
        }
        drop(source);
        backed_up_at = note_restore(part, now, is_held).map_err(|error| BackupError::Unwritable {
            path: data.to_owned(),
            error,
        })?;
        Ok(damaged)
    })?;
    Ok(Copied {
        backed_up_at,
        is_held,
        ..copied
    })
}

/// Makes a data directory from the files `beside` in `source`, and a database that `write` puts into an empty file.
/// It returns [`Copied::damaged`].
pub(crate) fn fill_directory(
    source: &Path,
    data: &Path,
    beside: &[&str],
    write: impl FnOnce(&Path) -> Result<Vec<String>, BackupError>,
) -> Result<Copied, BackupError> {
    let existed = data.exists();
    DirBuilder::new()
        .recursive(true)
        .mode(PRIVATE_DIRECTORY)
        .create(data)
        .map_err(BackupError::io(data))?;
    if fs::read_dir(data)
        .map_err(BackupError::io(data))?
        .any(|entry| !entry.is_ok_and(|entry| VOLUME_ENTRIES.iter().any(|name| entry.file_name() == *name)))
    {
        return Err(BackupError::NotEmpty(data.to_owned()));
    }
    let mut copied = Copied::default();
    // first: from now on no bus starts here until all is done
    let part = data.join(PART);
    let target = private_file(&part).map_err(BackupError::io(&part))?;
    let placed = write(&part)
        .map(|damaged| copied.damaged = damaged)
        .and_then(|()| {
            target
                .sync_all()
                .and_then(|()| target.metadata())
                .map_err(BackupError::io(&part))
        })
        .map(|file| copied.add(DATABASE, file.len()))
        .and_then(|()| copy_beside(source, data, beside, &mut copied))
        .and_then(|()| sync_directory(data))
        .and_then(|()| fs::rename(&part, data.join(DATABASE)).map_err(BackupError::io(&part)));
    if let Err(error) = placed {
        // it was empty; the error that counts is the first one
        for name in beside {
            fs::remove_file(data.join(name)).ok();
        }
        for suffix in ["", "-journal", "-wal", "-shm"] {
            fs::remove_file(data.join(format!("{PART}{suffix}"))).ok();
        }
        if !existed {
            fs::remove_dir(data).ok();
        }
        return Err(error);
    }
    sync_directory(data)?;
    // one may enter a parent that one may not read
    sync_directory(&parent_of(data)).ok();
    Ok(copied)
}

/// Writes what the database and its log have now into the empty file at `path`.
fn snapshot(
    source: &Connection,
    data: &Path,
    path: &Path,
    destination: &Path,
    now: Millis,
) -> Result<(), BackupError> {
    let state = match is_in_use(data) {
        true => SourceState::InUse,
        false => SourceState::Unused,
    };
    let unapplied = Unapplied::read(data, source).map_err(BackupError::unreadable(data))?;
    let unwritable = |error| BackupError::Unwritable {
        path: destination.to_owned(),
        error,
    };
    source
        .execute("VACUUM INTO ?1", [path.to_string_lossy()])
        .map_err(|error| {
            if is_of_writing(&error) {
                unwritable(error.into())
            } else {
                BackupError::unreadable(data)(error.into())
            }
        })?;
    complete(path, unapplied, state, now).map_err(unwritable)
}

/// Applies to a copy what it lacks of the log, and gives it its time.
fn complete(path: &Path, unapplied: Unapplied, source: SourceState, now: Millis) -> Result<(), OpenError> {
    let copy = database_file::open_database(path)?;
    let mark = Mark::read(&copy)?;
    copy.pragma_update(None, "synchronous", "OFF")?;
    if mark.applied.is_some() {
        apply_alone(&copy, &unapplied.into_batch(mark), ArchiveLimits::default())?;
    }
    Ok(note_backup(&copy, source, now)?)
}

/// Whether a copy failed where it is written: the source is open for reading alone.
fn is_of_writing(error: &rusqlite::Error) -> bool {
    let extended = error.sqlite_error().map(|error| error.extended_code);
    error.sqlite_error_code() == Some(ErrorCode::DiskFull)
        || extended.is_some_and(|code| {
            [
                ffi::SQLITE_IOERR_WRITE,
                ffi::SQLITE_IOERR_FSYNC,
                ffi::SQLITE_IOERR_TRUNCATE,
            ]
            .contains(&code)
        })
}

/// Checks the pages of a database, and names its damaged messages.
fn sound(database: &Connection, path: &Path, pragma: &str) -> Result<Vec<String>, BackupError> {
    let found: Result<String, rusqlite::Error> =
        database.query_row(&format!("PRAGMA {pragma}(1)"), [], |row| row.get(0));
    match found {
        Ok(found) if found == "ok" => damaged_messages(database).map_err(BackupError::unreadable(path)),
        Ok(found) => Err(BackupError::Damaged {
            path: path.to_owned(),
            found,
        }),
        Err(error) => Err(BackupError::unreadable(path)(error.into())),
    }
}

fn damaged_messages(database: &Connection) -> Result<Vec<String>, OpenError> {
    let (version, blocks, mut damaged) = (schema::version(database)?, BlockCache::default(), Vec::new());
    if schema::read_as_known(database, version)? {
        let has_checksums = version >= schema::WITH_CHECKSUMS;
        archive::verify(&View::new(database, &blocks), has_checksums, |what| {
            damaged.push(what)
        })?;
    }
    Ok(damaged)
}

fn copy_beside(from: &Path, to: &Path, names: &[&str], copied: &mut Copied) -> Result<(), BackupError> {
    for name in names {
        let source = from.join(name);
        if source.try_exists().map_err(BackupError::io(&source))? {
            copied.add(name, copy(&source, &to.join(name))?);
        }
    }
    Ok(())
}

/// A copy for its owner alone, on disk.
fn copy(from: &Path, to: &Path) -> Result<u64, BackupError> {
    let target = private_file(to).map_err(BackupError::io(to))?;
    copy_into(from, target, to)
}

fn copy_into(from: &Path, mut target: File, to: &Path) -> Result<u64, BackupError> {
    let mut source = File::open(from).map_err(BackupError::io(from))?;
    let bytes = io::copy(&mut source, &mut target).map_err(BackupError::io(to))?;
    target.sync_all().map_err(BackupError::io(to))?;
    Ok(bytes)
}

fn private_file(path: &Path) -> io::Result<File> {
    let file = OpenOptions::new()
        .read(true)
        .write(true)
        .create_new(true)
        .mode(PRIVATE)
        .open(path)?;
    // the umask may have cut more
    file.set_permissions(fs::Permissions::from_mode(PRIVATE))?;
    Ok(file)
}

fn sync_directory(path: &Path) -> Result<(), BackupError> {
    File::open(path)
        .and_then(|directory| directory.sync_all())
        .map_err(BackupError::io(path))
}

/// The directory that a path is in; `.` for a bare name.
fn parent_of(path: &Path) -> PathBuf {
    match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent.to_owned(),
        _ => PathBuf::from("."),
    }
}

/// Removed with what is in it, unless it has got its name by then.
struct Temporary(PathBuf);

impl Drop for Temporary {
    fn drop(&mut self) {
        fs::remove_dir_all(&self.0).ok();
    }
}
