//! The directory: which files are taken, and where they go.

use std::collections::{BTreeSet, BinaryHeap};
use std::ffi::{OsStr, OsString};
use std::fs::{self, DirEntry, File, OpenOptions, ReadDir};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anyhow::{Context, Result, anyhow};
use rustix::fs::{Access, FlockOperation, OFlags, access, flock};
use rustix::io::Errno;

use super::key_folder;
use crate::root_folder::{RootFolder, SHARED, failed_to, label_lock_file};

/// The folders that a file passes through.
const STEPS: [&str; 4] = ["taking", "sending", "done", "failed"];
pub(super) const LOCK: &str = ".storybus-relay.lock";
/// What an answer's file is called after the message's.
pub(super) const ANSWER: &str = ".answer.json";
/// The longest name of a file. The temporary name of its answer, which adds a key, must still be a valid name.
const LONGEST: usize = 180;
/// What a file's name ends in, in any case, while a program still writes it.
const UNFINISHED: &[&str] = &[
    ".tmp",        // Windows, Office, Syncthing
    ".temp",       // scripts
    ".part",       // Firefox, Nextcloud
    ".partial",    // rclone
    ".filepart",   // WinSCP
    ".crdownload", // Chrome, Edge
    ".crswap",     // web applications in Chrome
    ".opdownload", // Opera
    ".download",   // Safari
    ".inprogress", // Camel, Flink
    ".camellock",  // Camel
    ".!sync",      // Resilio
    ARIA2,
    "~", // an editor's backup
];
/// aria2 writes a file under its final name, and keeps one with this ending next to it until then.
const ARIA2: &str = ".aria2";
/// What such a name begins with: rsync, ProFTPD and Pure-FTPd hide the file, and Office marks its locks.
const HIDDEN: [&str; 2] = [".", "~$"];
/// What Windows leaves in a shared directory.
const OF_WINDOWS: [&str; 2] = ["thumbs.db", "desktop.ini"];
/// How many files are taken at once, and how many are looked for.
const BATCH: usize = 500;
/// How many bytes are enqueued together, unless one file has more. The next batch has the rest.
pub(super) const BATCH_BYTES: u64 = 4 * 1024 * 1024;
const FOUND: usize = 2_000;
/// How many entries of a subfolder are counted. That happens at each look.
const ENTRIES_COUNTED: usize = 100;
/// How many names of ignored files are remembered, so that each is logged once.
pub(super) const REMEMBERED: usize = 1_000;

/// The result of the first move of a file.
pub(super) enum TakeOutcome {
    Yes,
    /// Its program has taken it back.
    Gone,
    /// It stays where it is, for this reason.
    Stuck(String),
}

/// Where a file ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum End {
    Done,
    Failed,
}

impl End {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Done => "done",
            Self::Failed => "failed",
        }
    }
}

/// A directory whose files go to one target.
#[derive(Debug)]
pub(super) struct Folder {
    root: RootFolder,
    /// Found and not taken yet, the first at the end.
    found: Vec<OsString>,
    /// Ignored files that were logged.
    logged: BTreeSet<OsString>,
    /// How many files the latest list has ignored, although they are not temporary.
    odd_files: usize,
    /// Held for as long as the relay runs. A partner's folder has none, because the directory above it is locked.
    _lock: Option<File>,
}

/// Takes the directory that a flag names for this relay alone.
pub(super) fn lock(flag: &str, root: &Path) -> Result<(RootFolder, File)> {
    let shown = root.display();
    if !root.is_dir() {
        return Err(anyhow!(
            "{flag} {shown} is no directory: make it, and let this user write to it"
        ));
    }
    let lock = OpenOptions::new()
        .create(true)
        .truncate(false)
        .write(true)
        .open(root.join(LOCK))
        .with_context(|| format!("{flag} {shown}: cannot write to it"))?;
    flock(&lock, FlockOperation::NonBlockingLockExclusive).map_err(|error| match error {
        Errno::WOULDBLOCK => anyhow!("{flag} {shown}: another relay watches it; one is enough"),
        other => anyhow!(other).context(format!("{flag} {shown}: cannot be locked")),
    })?;
    label_lock_file(&lock);
    let root = RootFolder::open(root).with_context(|| format!("{flag} {shown}"))?;
    Ok((root, lock))
}

impl Folder {
    /// The bus's spool.
    pub(super) fn open(path: &Path) -> Result<Self> {
        let (root, lock) = lock("--spool", path)?;
        let folder = Self {
            _lock: Some(lock),
            ..Self::at(root)
        };
        folder
            .create_steps()
            .with_context(|| format!("--spool {}", path.display()))?;
        Ok(folder)
    }

    /// Does not touch the disk.
    pub(super) fn at(root: RootFolder) -> Self {
        Self {
            root,
            found: Vec::new(),
            logged: BTreeSet::new(),
            odd_files: 0,
            _lock: None,
        }
    }

    pub(super) fn create_steps(&self) -> io::Result<()> {
        STEPS
            .iter()
            .try_for_each(|name| self.root.ensure(&self.root().join(name), SHARED))
    }

    pub(super) fn odd_files(&self) -> usize {
        self.odd_files
    }

    pub(super) fn root(&self) -> &Path {
        self.root.path()
    }

    pub(super) fn taking(&self) -> PathBuf {
        self.root().join("taking")
    }

    pub(super) fn sending(&self) -> PathBuf {
        self.root().join("sending")
    }

    /// The files that are taken and not enqueued: those that an earlier run has left, or the next ones of the directory, in the order of their times,
    /// then of their names. One that is not ready holds back no other.
    pub(super) fn take(&mut self, mut is_ready: impl FnMut(&Path) -> bool) -> Result<Vec<OsString>> {
        let left = self.left_in_taking()?;
        if !left.is_empty() {
            return Ok(left);
        }
        if self.found.is_empty() {
            self.found = self.find()?;
            self.found.reverse();
        }
        let mut taken = Vec::new();
        while taken.len() < BATCH {
            let Some(name) = self.found.pop() else {
                break;
            };
            if !is_ready(&self.root().join(&name)) {
                continue;
            }
            match self.take_file(&name) {
                Ok(TakeOutcome::Yes) => taken.push(name),
                Ok(TakeOutcome::Gone) => {}
                Ok(TakeOutcome::Stuck(why)) => self.leave_alone(&name, &why),
                Err(error) => {
                    // The next call begins with what was taken, and then lists the directory again.
                    self.found.clear();
                    return Err(error.into());
                }
            }
        }
        Ok(taken)
    }

    /// The first files that were taken and are not enqueued. No other file may be taken before them, since it could replace one.
    pub(super) fn left_in_taking(&self) -> Result<Vec<OsString>> {
        self.root.ensure(&self.taking(), SHARED)?;
        let left = first_by_time(&self.taking(), |_| true)?;
        Ok(left.into_iter().take(BATCH).map(|(_, name)| name).collect())
    }

    /// Moves a file into `taking`. An error means that no file can be moved.
    pub(super) fn take_file(&self, name: &OsStr) -> io::Result<TakeOutcome> {
        let from = self.root().join(name);
        match fs::rename(&from, self.taking().join(name)) {
            Ok(()) => Ok(TakeOutcome::Yes),
            Err(error) if error.kind() == ErrorKind::NotFound && !from.exists() => Ok(TakeOutcome::Gone),
            Err(error) if self.stops_all_files(&error) => {
                Err(failed_to("move a file into", &self.taking())(error))
            }
            Err(error) => Ok(TakeOutcome::Stuck(format!("it cannot be moved: {error}"))),
        }
    }

    /// Whether the error of a rename is about the directories, and not about one file.
    fn stops_all_files(&self, error: &io::Error) -> bool {
        let is_closed = |folder: &Path| access(folder, Access::WRITE_OK | Access::EXEC_OK).is_err();
        matches!(
            error.kind(),
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded | ErrorKind::CrossesDevices
        ) || is_closed(self.root())
            || is_closed(&self.taking())
    }

    pub(super) fn list_sending(&self) -> io::Result<ReadDir> {
        let sending = self.sending();
        self.root.ensure(&sending, SHARED)?;
        fs::read_dir(&sending).map_err(failed_to("look into", &sending))
    }

    /// The next files. A list of a directory is no snapshot: while it is read, it can miss a file and show one that was renamed there later. What was
    /// there before a file of one list is in the next list, which begins afterwards; so two lists say which files have nothing before them that was missed.
    fn find(&mut self) -> Result<Vec<OsString>> {
        let first = self.list()?;
        if first.is_empty() {
            return Ok(Vec::new());
        }
        Ok(surely_next(&first, self.list()?))
    }

    /// The first files that could be taken.
    pub(super) fn list(&mut self) -> Result<Vec<Found>> {
        let (mut odd, mut odd_files) = (Vec::new(), 0);
        let found = first_by_time(self.root(), |entry| match what_is(entry) {
            Kind::Message => true,
            Kind::Ours => false,
            Kind::Odd(why) => {
                odd_files += count_files(entry, &mut { ENTRIES_COUNTED });
                if odd.len() < REMEMBERED {
                    odd.push((entry.file_name(), why));
                }
                false
            }
        })?;
        self.odd_files = odd_files;
        let there: BTreeSet<&OsString> = odd.iter().map(|(name, _)| name).collect();
        self.logged.retain(|name| there.contains(name));
        for (name, why) in odd {
            self.leave_alone(&name, why);
        }
        Ok(found)
    }

    fn leave_alone(&mut self, name: &OsStr, why: &str) {
        if self.logged.len() < REMEMBERED && self.logged.insert(name.to_owned()) {
            tracing::warn!(folder = %self.root().display(), name = %name.display(), why, "left alone in the spool");
        }
    }

    /// Moves a file that was enqueued to where it waits for its end.
    pub(super) fn to_sending(&self, name: &OsStr, key: &str) -> Result<()> {
        let place = key_folder::name(key);
        let waits = self.sending().join(&place);
        self.root.ensure(&self.sending(), SHARED)?;
        match fs::create_dir(&waits) {
            Err(error) if error.kind() != ErrorKind::AlreadyExists => {
                return Err(failed_to("create", &waits)(error).into());
            }
            _ => {}
        }
        if place != key {
            put(&waits.join(key_folder::KEY_FILE), key.as_bytes())?;
        }
        let free = (0..)
            .map(|n| other_name(name, "", n))
            .find(|name| is_free(&waits.join(name)));
        let free = free.unwrap_or_else(|| name.to_owned());
        fs::rename(self.taking().join(name), waits.join(free))
            .map_err(failed_to("move a file into", &waits))?;
        Ok(())
    }

    /// The files that wait in the folder of a key; empty when it has come to its end.
    pub(super) fn waiting(&self, place: &str) -> Result<Vec<OsString>> {
        let mut names = Vec::new();
        let entries = match fs::read_dir(self.sending().join(place)) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(names),
            entries => entries?,
        };
        for entry in entries {
            let name = entry?.file_name();
            if !name.as_bytes().ends_with(ANSWER.as_bytes()) && !name.as_bytes().starts_with(b".") {
                names.push(name);
            }
        }
        names.sort();
        Ok(names)
    }

    /// Moves a file to its end: first the answer, whose text `answer` makes of the name that the file gets there. `ours` says whether an
    /// answer without its file is one that was written before this very move was cut off.
    pub(super) fn finish(
        &self,
        from: &Path,
        end: End,
        tag: &str,
        answer: impl Fn(&OsStr) -> Vec<u8>,
        ours: impl Fn(&[u8]) -> bool,
    ) -> Result<OsString> {
        let folder = self.root().join(end.name());
        self.root.ensure(&folder, SHARED)?;
        let name = from.file_name().context("a file has a name")?;
        // Names end: each number is tried once.
        let free = (0..)
            .map(|n| other_name(name, tag, n))
            .find(|name| {
                let beside = answer_of(&folder.join(name));
                is_free(&folder.join(name))
                    && (is_free(&beside) || fs::read(&beside).is_ok_and(|text| ours(&text)))
            })
            .context("there is no free name")?;
        let to = folder.join(&free);
        put(&answer_of(&to), &answer(&free))?;
        // Otherwise a program could see a finished file, and still find the answer that it is parked.
        remove_answer(from)?;
        fs::rename(from, &to).map_err(failed_to("move a file into", &folder))?;
        File::open(&folder)?.sync_all()?;
        Ok(free)
    }

    /// Removes the place of a key that has come to its end.
    pub(super) fn clear(&self, place: &str) -> io::Result<()> {
        let place = self.sending().join(place);
        for entry in fs::read_dir(&place)? {
            let name = entry?.file_name();
            if name.as_bytes().ends_with(ANSWER.as_bytes()) || name.as_bytes().starts_with(b".") {
                fs::remove_file(place.join(name))?;
            }
        }
        fs::remove_dir(place)
    }
}

/// Opens a regular file for reading.
pub(super) fn open(path: &Path) -> io::Result<File> {
    let flags = OFlags::NOFOLLOW | OFlags::NONBLOCK;
    let file = OpenOptions::new()
        .read(true)
        .custom_flags(i32::try_from(flags.bits()).unwrap_or_default())
        .open(path)?;
    if !file.metadata()?.is_file() {
        return Err(io::Error::other("it is no regular file"));
    }
    Ok(file)
}

/// At most `limit` bytes of a regular file.
pub(super) fn read(path: &Path, limit: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    open(path)?
        .take(u64::try_from(limit).unwrap_or(u64::MAX))
        .read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Removes the answer next to a file, if it has one.
pub(super) fn remove_answer(message: &Path) -> io::Result<()> {
    match fs::remove_file(answer_of(message)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

/// The path of a message's answer.
pub(super) fn answer_of(message: &Path) -> PathBuf {
    let mut name = message.file_name().unwrap_or_default().to_owned();
    name.push(ANSWER);
    message.with_file_name(name)
}

/// Writes a file whole or not at all. Everybody who may see the directory may read it.
pub(super) fn put(path: &Path, content: &[u8]) -> Result<()> {
    let mut temporary = OsString::from(".");
    temporary.push(path.file_name().unwrap_or_default());
    temporary.push(".tmp");
    let temporary = path.with_file_name(temporary);
    let write = || {
        let mut file = File::create(&temporary)?;
        file.write_all(content)?;
        file.sync_all()?;
        fs::rename(&temporary, path)
    };
    Ok(write().map_err(failed_to("write", path))?)
}

/// A name with a tag and a number before its ending: the name itself for 0, then `a.TAG.json`, `a.TAG-2.json`, …
fn other_name(name: &OsStr, tag: &str, n: u32) -> OsString {
    let tag = match (n, tag) {
        (0, _) => return name.to_owned(),
        (1, "") => "1".to_owned(),
        (1, tag) => tag.to_owned(),
        (n, "") => n.to_string(),
        (n, tag) => format!("{tag}-{n}"),
    };
    let path = Path::new(name);
    let mut other = path.file_stem().unwrap_or(name).to_owned();
    other.push(".");
    other.push(tag);
    if let Some(ending) = path.extension() {
        other.push(".");
        other.push(ending);
    }
    other
}

/// A name that is too long, or in a folder that cannot be read, counts as free: its use then fails, whereas a search would not end.
fn is_free(path: &Path) -> bool {
    let kinds = [
        ErrorKind::NotFound,
        ErrorKind::NotADirectory,
        ErrorKind::PermissionDenied,
        ErrorKind::InvalidFilename,
    ];
    fs::symlink_metadata(path).is_err_and(|error| kinds.contains(&error.kind()))
}

/// What an entry of the directory is.
enum Kind {
    Message,
    /// The relay's own, or a file that its program is still writing.
    Ours,
    /// Nothing that is taken, and why.
    Odd(&'static str),
}

pub(super) fn is_unfinished(entry: &DirEntry) -> bool {
    let name = entry.file_name().to_string_lossy().to_ascii_lowercase();
    let mut control_file = entry.path().into_os_string();
    control_file.push(ARIA2);
    HIDDEN.iter().any(|start| name.starts_with(start))
        || UNFINISHED.iter().any(|ending| name.ends_with(ending))
        || OF_WINDOWS.contains(&name.as_str())
        || Path::new(&control_file).exists()
}

/// The entry itself, or the finished files below it. It looks at no more than `budget` entries.
fn count_files(entry: &DirEntry, budget: &mut usize) -> usize {
    if !entry.file_type().is_ok_and(|kind| kind.is_dir()) {
        return 1;
    }
    let mut files = 0;
    for entry in fs::read_dir(entry.path()).into_iter().flatten().flatten() {
        if *budget == 0 {
            break;
        }
        *budget -= 1;
        if !is_unfinished(&entry) {
            files += count_files(&entry, budget);
        }
    }
    files
}

fn what_is(entry: &DirEntry) -> Kind {
    let name = entry.file_name();
    let bytes = name.as_bytes();
    if is_unfinished(entry) {
        return Kind::Ours;
    }
    if STEPS.iter().any(|step| name == *step) {
        return Kind::Ours;
    }
    match entry.file_type() {
        Ok(kind) if kind.is_symlink() => Kind::Odd("it is a link: rename the file itself"),
        Ok(kind) if kind.is_dir() => Kind::Odd("it is a directory, and files in it are not sent"),
        Ok(kind) if !kind.is_file() => Kind::Odd("it is no regular file"),
        // It has gone meanwhile.
        Err(_) => Kind::Ours,
        Ok(_) if bytes.ends_with(ANSWER.as_bytes()) => Kind::Odd("it has the name of an answer"),
        Ok(_) if bytes.len() > LONGEST => Kind::Odd("its name is longer than 180 bytes"),
        Ok(_) => Kind::Message,
    }
}

/// A file in a list: when it was changed, and its name.
pub(super) type Found = (SystemTime, OsString);

/// The files of the second list before the first that the first list does not have: the others wait for the next look.
pub(super) fn surely_next(first: &[Found], second: Vec<Found>) -> Vec<OsString> {
    let first: BTreeSet<&Found> = first.iter().collect();
    second
        .into_iter()
        .take_while(|found| first.contains(found))
        .map(|(_, name)| name)
        .collect()
}

/// The first files of a directory by the time of change, then by name: at most [`FOUND`], however many there are.
fn first_by_time(folder: &Path, mut wanted: impl FnMut(&DirEntry) -> bool) -> Result<Vec<Found>> {
    let mut first: BinaryHeap<Found> = BinaryHeap::new();
    let entries = fs::read_dir(folder).with_context(|| format!("cannot look into {}", folder.display()))?;
    for entry in entries {
        let entry = entry.with_context(|| format!("cannot look into {}", folder.display()))?;
        if !wanted(&entry) {
            continue;
        }
        // Of the entry itself, not of what a link leads to; one that has gone is not there.
        let Ok(time) = entry.metadata().and_then(|of| of.modified()) else {
            continue;
        };
        first.push((time, entry.file_name()));
        if first.len() > FOUND {
            first.pop();
        }
    }
    Ok(first.into_sorted_vec())
}
