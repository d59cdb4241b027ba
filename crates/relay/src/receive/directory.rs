//! Makes a file and its record in the inbox appear together.
//!
//! The payload is synced under a hidden path, with the files on its origin. Its record is committed,
//! and then it is renamed into view. After a crash, a hidden file with a record is renamed, and one
//! without is deleted.

use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind, Write as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Result, anyhow, bail};
use bytes::Bytes;
use rustix::fs::{AtFlags, CWD, Timespec, Timestamps, UTIME_NOW, utimensat};
use rustix::io::Errno;
use serde_json::{Value, json};
use storybus_edi::interchange::Standard;
use storybus_edi::receiver::{HELD, Inbox, Incoming, Recognition, Reply};
use storybus_edi::{file_name, now};
use storybus_protocol::time::Millis;
use storybus_sender::message::PayloadHash;
use storybus_sender::ports::{Random as _, SystemClock, SystemRandom};
use tokio::task::spawn_blocking;

use crate::root_folder::{RootFolder, SHARED, again_if_missing, failed_to, label_lock_file};
use storybus_host::private_file;

/// Inside the directory, so that a rename stays on one file system.
const STATE: &str = ".storybus";
/// It begins with a dot, so that an application that reads the directory finds only documents.
const ORIGIN: &str = ".origin";
/// What follows a document's name in [`ORIGIN`].
const ABOUT: &str = ".json";
const REQUEST: &str = ".request.mime";
/// The permissions of the folders in [`STATE`].
const PRIVATE: u32 = 0o700;

#[derive(Clone)]
struct Paths {
    visible: RootFolder,
    staging: PathBuf,
    origin: PathBuf,
}

pub(super) struct Directory {
    pub(super) inbox: Inbox,
    paths: Paths,
    _lock: File,
}

/// With an empty memory, the receiver would write each message that a partner repeats a second time.
fn refuse_lost_memory(directory: &Path) -> Result<()> {
    let file = directory.join(Inbox::FILE);
    let is_used = fs::read_dir(directory.join(ORIGIN)).is_ok_and(|mut files| files.next().is_some());
    if is_used && !file.try_exists()? {
        bail!(
            "a receiver has used this directory, but {} is missing, so a repeated message would be written twice: \
             put that file back. If it is lost, create an empty file with that name, and let your application check \
             for copies",
            file.display()
        );
    }
    Ok(())
}

impl Directory {
    pub(super) async fn open(path: &Path) -> Result<Self> {
        fs::create_dir_all(path)?;
        let visible = path.canonicalize()?;
        refuse_lost_memory(&visible)?;
        let state = visible.join(STATE);
        let staging = state.join("staging");
        private_file::create_folder(&staging)?;
        let origin = visible.join(ORIGIN);
        for folder in [&origin, &visible.join(HELD)] {
            fs::create_dir_all(folder)?;
        }
        File::open(&visible)?.sync_all()?;
        let lock = (File::options().create(true).truncate(false).write(true)).open(state.join("lock"))?;
        match lock.try_lock() {
            Err(TryLockError::WouldBlock) => bail!("another `storybus receive` uses this directory"),
            locked => locked?,
        }
        label_lock_file(&lock);
        let directory = Self {
            inbox: Inbox::open(&visible.join(Inbox::FILE)).await?,
            paths: Paths {
                visible: RootFolder::open(&visible)?,
                staging,
                origin,
            },
            _lock: lock,
        };
        for entry in fs::read_dir(&directory.paths.staging)? {
            let name = entry?.file_name().to_string_lossy().into_owned();
            let held = format!("{HELD}{name}");
            if directory.inbox.has_location(&name).await? {
                directory.paths.publish(&name)?;
            } else if directory.inbox.has_location(&held).await? {
                directory.paths.publish(&held)?;
            } else {
                directory.paths.discard(&name)?;
            }
        }
        Ok(directory)
    }

    pub(super) async fn keep(&self, message: &Incoming, name: &str) -> Result<(Recognition, Reply)> {
        let (paths, staged) = (self.paths.clone(), name.to_owned());
        let (payload, request, mut about) = (
            message.payload.clone(),
            message.request.clone(),
            about(message, name),
        );
        spawn_blocking(move || {
            about["sha256"] = PayloadHash::of(&payload).to_string().into();
            let origin = [(ABOUT, format!("{about:#}\n").into()), (REQUEST, request)];
            // A partial file would keep a full disk full.
            again_if_missing(|| {
                paths
                    .stage(&staged, &payload, &origin)
                    .inspect_err(|_| drop(paths.discard(&staged)))
            })
        })
        .await??;
        // After an error the commit may have happened, so the file stays.
        let (arrival, reply) = self
            .inbox
            .recognise(message, name)
            .await
            .map_err(|error| self.explain(error))?;
        let (paths, name, outcome) = (self.paths.clone(), name.to_owned(), arrival.clone());
        spawn_blocking(move || match outcome {
            Recognition::New => paths.publish(&name),
            Recognition::Held { .. } => paths.publish(&format!("{HELD}{name}")),
            Recognition::Repeated { location } => {
                paths.publish(&location).and_then(|()| paths.discard(&name))
            }
            Recognition::Conflict => paths.discard(&name),
        })
        .await??;
        Ok((arrival, reply))
    }

    /// The library's advice for missing tables is about an outbox.
    fn explain(&self, error: storybus_edi::Error) -> anyhow::Error {
        match error {
            storybus_edi::Error::NoTables => anyhow!(
                "{} has lost its tables, or this user may not write it. If a cleanup has deleted the file, stop the receiver and \
                 restore it from a backup: a restart without it begins with an empty memory, and writes a repeated document again",
                self.paths.visible.path().join(Inbox::FILE).display()
            ),
            other => other.into(),
        }
    }

    /// Gives the receiver's own files the present time, so that a cleanup of old files spares them after a quiet week.
    /// It opens none of them, because closing a file would release SQLite's locks on it.
    pub(super) async fn keep_young(&self) -> Result<()> {
        let state = self.paths.visible.path().join(STATE);
        spawn_blocking(move || {
            let now = Timespec {
                tv_sec: 0,
                tv_nsec: UTIME_NOW,
            };
            let times = Timestamps {
                last_access: now,
                last_modification: now,
            };
            for entry in fs::read_dir(&state).map_err(failed_to("look into", &state))? {
                let path = entry?.path();
                match utimensat(CWD, &path, &times, AtFlags::empty()) {
                    // SQLite removes its log with the last connection.
                    Ok(()) | Err(Errno::NOENT) => {}
                    Err(error) => return Err(failed_to("set the time of", &path)(error.into()).into()),
                }
            }
            Ok(())
        })
        .await?
    }

    /// How many documents wait for an operator's decision.
    pub(super) async fn held(&self) -> Result<usize> {
        let held = self.paths.visible.path().join(HELD);
        Ok(spawn_blocking(move || fs::read_dir(held).map_or(0, Iterator::count)).await?)
    }

    /// Forgets old messages, and deletes the files on their origin once their documents are gone.
    pub(super) async fn forget(&self, before: Millis) -> Result<()> {
        self.inbox
            .forget(before)
            .await
            .map_err(|error| self.explain(error))?;
        let (paths, since_epoch) = (
            self.paths.clone(),
            Duration::from_millis(before.0.try_into().unwrap_or(0)),
        );
        spawn_blocking(move || {
            let entries = match fs::read_dir(&paths.origin) {
                Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
                entries => entries.map_err(failed_to("look into", &paths.origin))?,
            };
            for entry in entries {
                let entry = entry?;
                let name = entry.file_name().to_string_lossy().into_owned();
                let is_gone = |document: &str| {
                    let places = [
                        paths.visible.path().to_owned(),
                        paths.visible.path().join(HELD),
                        paths.staging.clone(),
                    ];
                    places.iter().all(|place| !place.join(document).exists())
                };
                let is_old = entry
                    .metadata()
                    .and_then(|it| it.modified())
                    .is_ok_and(|at| at < UNIX_EPOCH + since_epoch);
                if is_old
                    && name
                        .strip_suffix(ABOUT)
                        .or(name.strip_suffix(REQUEST))
                        .is_some_and(is_gone)
                {
                    unless_missing(fs::remove_file(entry.path()))?;
                }
            }
            Ok(())
        })
        .await?
    }
}

impl Paths {
    fn stage(&self, name: &str, payload: &[u8], origin: &[(&str, Bytes)]) -> io::Result<()> {
        let write = |path: PathBuf, content: &[u8]| {
            let written = File::create_new(&path).and_then(|mut file| file.write_all(content).map(|()| file));
            written.map_err(failed_to("write", &path))
        };
        // This one first: it fails without the folder of the inbox's records, and then nothing is created.
        self.visible.ensure(&self.staging, PRIVATE)?;
        self.visible.ensure(&self.origin, SHARED)?;
        let mut files = vec![write(self.staging.join(name), payload)?];
        for (ending, content) in origin {
            files.push(write(self.origin.join(format!("{name}{ending}")), content)?);
        }
        files.extend([File::open(&self.staging)?, File::open(&self.origin)?]);
        files.iter().try_for_each(File::sync_all)
    }

    /// Does nothing if the file was renamed before.
    fn publish(&self, location: &str) -> io::Result<()> {
        let held = location.strip_prefix(HELD);
        let (staged, visible) = (
            self.staging.join(held.unwrap_or(location)),
            self.visible.path().join(location),
        );
        again_if_missing(|| {
            if held.is_some() {
                self.visible.ensure(&self.visible.path().join(HELD), SHARED)?;
            }
            match fs::rename(&staged, &visible) {
                Err(error) if error.kind() == ErrorKind::NotFound && !staged.exists() => Ok(()),
                renamed => renamed.map_err(failed_to("create", &visible)),
            }
        })
    }

    /// The staged file goes last, since a start finds the others by it.
    fn discard(&self, name: &str) -> io::Result<()> {
        let origin = [ABOUT, REQUEST].map(|ending| self.origin.join(format!("{name}{ending}")));
        let mut all = origin.into_iter().chain([self.staging.join(name)]);
        all.try_for_each(|path| unless_missing(fs::remove_file(path)))
    }
}

fn unless_missing(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

/// Who has sent a document, and for whom.
fn about(message: &Incoming, name: &str) -> Value {
    let (from, to) = message.names();
    let mut about = json!({
        "file": name,
        "received_at": now(&SystemClock).to_rfc3339(),
        "partner": message.partner().as_str(),
        "protocol": message.protocol(),
        "from": from,
        "to": to,
        "id": message.wire_id(),
        "content_type": message.content_type,
        "original_name": message.file_name,
    });
    if let Some(it) = &message.collaboration {
        let properties = it.properties.iter().zip(&it.property_types);
        let properties =
            properties.map(|((name, value), kind)| json!({"name": name, "value": value, "type": kind}));
        about["as4"] = json!({
            "service": it.service,
            "action": it.action,
            "conversation_id": it.conversation_id,
            "properties": properties.collect::<Value>(),
        });
    }
    about
}

/// `PARTNER.NAME.RANDOM.EXTENSION`. Partners reuse file names, and no file may replace another.
pub(super) fn new_name(message: &Incoming) -> String {
    let given = message
        .file_name
        .as_deref()
        .map(Path::new)
        .and_then(Path::file_stem);
    let stem = given.and_then(|stem| stem.to_str()).unwrap_or(message.wire_id());
    let own = message
        .file_name
        .as_deref()
        .filter(|_| message.keeps_file_name())
        .and_then(|name| Some(name.rsplit_once('.')?.1))
        .filter(|end| (1..=8).contains(&end.len()) && end.bytes().all(|byte| byte.is_ascii_alphanumeric()));
    // Programs that watch a directory take these for unfinished files.
    let own = own
        .filter(|end| !["part", "partial", "filepart", "tmp", "temp"].contains(&end.to_lowercase().as_str()));
    let extension = match Standard::of(&message.payload) {
        Some(_) => "edi",
        None if message.content_type.ends_with("xml") => "xml",
        None => own.unwrap_or("dat"),
    };
    let mut random = [0; 8];
    SystemRandom.fill(&mut random);
    format!(
        "{}.{}.{:016x}.{extension}",
        file_name(message.partner().as_str()),
        file_name(stem),
        u64::from_be_bytes(random)
    )
}
