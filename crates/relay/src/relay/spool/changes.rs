//! Notices a file that differs from its message. A program that still has the file open writes to it after
//! each rename, even in `done`.

use std::collections::VecDeque;
use std::ffi::OsString;
use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use anyhow::Result;
use storybus_host::text_file;
use storybus_sender::message::{PayloadHash, with_each_line_end};
use storybus_sender::outbox::Entry;
use storybus_sender::ports::Clock as _;

use super::Spool;
use super::answer::Fault;
use super::folder::{self, answer_of};
use crate::root_folder::failed_to;

/// The rule of a file that its program has changed after it was enqueued.
const CHANGED: &str = "spool.changed";
/// How much white space may be added to a file.
const ADDED_SPACE: usize = 4096;
/// How many files in `done` a spool watches, and for how long.
const MOST_WATCHED: usize = 1_000;
const WATCHED_FOR: Duration = Duration::from_hours(24);
/// The time between two looks at a file grows with its age, between these.
const LOOK_SOON: Duration = Duration::from_secs(2);
const LOOK_LATE: Duration = Duration::from_mins(1);

/// What a write changes, and a rename does not.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Stamp {
    inode: u64,
    size: u64,
    modified: SystemTime,
}

impl Stamp {
    pub(super) fn of(path: &Path) -> Option<Self> {
        let file = fs::symlink_metadata(path).ok()?;
        Some(Self {
            inode: file.ino(),
            size: file.len(),
            modified: file.modified().ok()?,
        })
    }
}

/// A file in `done`.
#[derive(Debug)]
pub(super) struct DoneFile {
    pub(super) path: PathBuf,
    /// Its name when it was put into the spool.
    pub(super) name: OsString,
    pub(super) entry: Entry,
    /// From before it was last compared with its message.
    pub(super) stamp: Stamp,
    pub(super) done_at: Duration,
}

/// The latest files in `done`, each with the time of its next look. The oldest comes first.
#[derive(Debug, Default)]
pub(super) struct DoneFiles(VecDeque<(DoneFile, Duration)>);

impl DoneFiles {
    pub(super) fn watch(&mut self, file: DoneFile) {
        if self.0.len() == MOST_WATCHED {
            self.0.pop_front();
        }
        let look_at = file.done_at + LOOK_SOON;
        self.0.push_back((file, look_at));
    }

    /// Takes out the next file that was written to. It forgets those that are old, gone or replaced.
    fn next_written(&mut self, now: Duration) -> Option<DoneFile> {
        let mut at = 0;
        while let Some((file, look_at)) = self.0.get_mut(at) {
            if *look_at <= now {
                let age = now.saturating_sub(file.done_at);
                *look_at = now + (age / 4).clamp(LOOK_SOON, LOOK_LATE);
                let stamp =
                    Stamp::of(&file.path).filter(|it| it.inode == file.stamp.inode && age < WATCHED_FOR);
                match stamp {
                    None => {
                        self.0.remove(at);
                        continue;
                    }
                    // An empty file has nothing unsent. A cleanup may have truncated it.
                    Some(stamp) if stamp != file.stamp && stamp.size > 0 => {
                        return self.0.remove(at).map(|(file, _)| file);
                    }
                    Some(_) => {}
                }
            }
            at += 1;
        }
        None
    }
}

/// Whether these bytes are the message, apart from white space at their end.
fn is_message(bytes: &[u8], entry: &Entry, hash: &str) -> bool {
    let is_sent = |bytes: &[u8]| PayloadHash::of(bytes).to_string() == hash;
    let parts = usize::try_from(entry.size)
        .ok()
        .and_then(|size| bytes.split_at_checked(size));
    parts.is_some_and(|(sent, added)| added.trim_ascii().is_empty() && is_sent(sent))
        || with_each_line_end(bytes.trim_ascii_end()).any(|bytes| is_sent(&bytes))
}

impl Spool {
    /// Compares a file with its finished message.
    pub(super) async fn find_change(&self, path: &Path, entry: &Entry) -> Result<Option<Fault>> {
        // A row that another program has inserted gets its hash with its first attempt.
        let Some(hash) = &entry.payload_hash else {
            return Ok(None);
        };
        let mut limit = usize::try_from(entry.size)? + ADDED_SPACE;
        let _memory = match &self.partner {
            Some(partner) => Some(partner.reserve_memory(entry.size).await?),
            None => {
                // The bus's files may be in UTF-16.
                limit *= 2;
                None
            }
        };
        let what = match folder::read(path, limit) {
            Ok(bytes) if bytes.len() < limit => {
                let bytes = match self.partner {
                    Some(_) => bytes,
                    None => text_file::decode(&bytes)
                        .map(|it| it.text.into_bytes())
                        .unwrap_or_default(),
                };
                if is_message(&bytes, entry, hash) {
                    return Ok(None);
                }
                "has changed"
            }
            Ok(_) => "has changed",
            Err(error) if error.kind() == ErrorKind::PermissionDenied => "has become unreadable",
            Err(error) => return Err(failed_to("read", path)(error).into()),
        };
        let detail = format!(
            "the file {what} since it was taken. Only its earlier {} bytes (SHA-256 {hash}) became the message, which is {}. \
             `storybus outbox show --payload` with this key and --target {} prints them; anything else in the file was not sent",
            entry.size,
            entry.state.as_str(),
            entry.target,
        );
        Ok(Some(Fault::new(CHANGED, detail)))
    }

    /// Moves the files in `done` that differ from their messages by now to `failed`.
    pub(super) async fn fail_changed_files(&mut self) -> Result<()> {
        let now = self.clock.elapsed();
        while let Some(mut file) = self.done.next_written(now) {
            let Some(stamp) = Stamp::of(&file.path) else {
                continue;
            };
            let failed = match self.find_change(&file.path, &file.entry).await {
                Ok(None) => Ok(false),
                Ok(Some(change)) => self
                    .fail_changed(&file.path, &file.name, &file.entry, &change)
                    .map(|()| true),
                Err(error) => Err(error),
            };
            match failed {
                // If this fails, the answer stays without its file, which harms nothing.
                Ok(true) => drop(fs::remove_file(answer_of(&file.path))),
                Ok(false) => {
                    file.stamp = stamp;
                    self.done.watch(file);
                }
                Err(error) => {
                    self.done.watch(file);
                    return Err(error);
                }
            }
        }
        Ok(())
    }
}
