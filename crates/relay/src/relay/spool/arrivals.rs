//! When a file that is written under its final name may be taken. Pure.
//!
//! A file's own times are only compared with each other, because the clock of a share may differ from
//! ours, and a copy may keep the time of its original.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::fs::Metadata;
use std::os::unix::fs::MetadataExt as _;
use std::time::Duration;

/// A whole interchange or XML document is taken after so long without a change.
const QUIET: Duration = Duration::from_secs(2);
/// Any other file is taken after so long without a change.
pub(super) const ABANDONED: Duration = Duration::from_mins(1);

/// What differs after a file was written to, replaced, or given other permissions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct FileVersion {
    pub(super) size: u64,
    modified: (i64, i64),
    status_changed: (i64, i64),
}

impl FileVersion {
    pub(super) fn of(file: &Metadata) -> Self {
        Self {
            size: file.len(),
            modified: (file.mtime(), file.mtime_nsec()),
            status_changed: (file.ctime(), file.ctime_nsec()),
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Finding {
    Unread,
    NotWhole,
    /// It could not be moved, or its writer does not close it.
    Stuck,
}

#[derive(Debug)]
struct Sighting {
    version: FileVersion,
    since: Duration,
    finding: Finding,
}

/// A file that has not changed for long enough.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct QuietFile {
    pub(super) name: OsString,
    pub(super) version: FileVersion,
    /// If so, it is taken even if it is not whole.
    pub(super) is_abandoned: bool,
}

/// The files of the latest look into a folder.
#[derive(Debug, Default)]
pub(super) struct ArrivingFiles {
    seen: BTreeMap<OsString, Sighting>,
    /// The next one is at the end.
    quiet: Vec<QuietFile>,
}

impl ArrivingFiles {
    pub(super) fn needs_look(&self) -> bool {
        self.quiet.is_empty()
    }

    /// Compares the files of a look that ended at `now`, the oldest first, with those of the previous look.
    pub(super) fn look(&mut self, files: Vec<(OsString, FileVersion)>, now: Duration) {
        let mut earlier = std::mem::take(&mut self.seen);
        let mut wait = QUIET;
        self.quiet = Vec::new();
        for (name, version) in files {
            let known = earlier.remove(&name).filter(|it| it.version == version);
            let sighting = known.unwrap_or(Sighting {
                version,
                since: now,
                finding: Finding::Unread,
            });
            let age = now.saturating_sub(sighting.since);
            let is_abandoned = age >= ABANDONED;
            if age < QUIET {
                // A list can miss a file and show a later one. The later one waits to keep their order,
                // but not for long, since this one may never stop changing.
                wait = QUIET * 2;
            } else if is_abandoned || (age >= wait && sighting.finding != Finding::NotWhole) {
                self.quiet.push(QuietFile {
                    name: name.clone(),
                    version,
                    is_abandoned,
                });
            }
            self.seen.insert(name, sighting);
        }
        self.quiet.reverse();
    }

    /// The caller must check that the file still has this version.
    pub(super) fn next_quiet(&mut self) -> Option<QuietFile> {
        self.quiet.pop()
    }

    /// A later file with this name must wait again.
    pub(super) fn taken(&mut self, name: &OsStr) {
        self.seen.remove(name);
    }

    /// The file is not read again until it has changed or is abandoned.
    pub(super) fn not_whole(&mut self, name: &OsStr) {
        self.note(name, Finding::NotWhole);
    }

    /// Notes that a file cannot be moved. Returns whether that is new.
    pub(super) fn stuck(&mut self, name: &OsStr) -> bool {
        self.note(name, Finding::Stuck) != Some(Finding::Stuck)
    }

    pub(super) fn stuck_files(&self) -> usize {
        let stuck = self.seen.values().filter(|it| it.finding == Finding::Stuck);
        stuck.count()
    }

    fn note(&mut self, name: &OsStr, finding: Finding) -> Option<Finding> {
        let sighting = self.seen.get_mut(name)?;
        Some(std::mem::replace(&mut sighting.finding, finding))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The quiet files after a look at these names and sizes. An abandoned one has a `!`.
    fn look(arrivals: &mut ArrivingFiles, millis: u64, files: &[(&str, u64)]) -> Vec<String> {
        let version = |size| FileVersion {
            size,
            ..FileVersion::default()
        };
        let files = files.iter().map(|(name, size)| (name.into(), version(*size)));
        arrivals.look(files.collect(), Duration::from_millis(millis));
        std::iter::from_fn(|| arrivals.next_quiet())
            .map(|it| format!("{}{}", it.name.display(), if it.is_abandoned { "!" } else { "" }))
            .collect()
    }

    #[test]
    fn a_file_is_quiet_two_seconds_after_the_look_that_saw_its_last_change() {
        let arrivals = &mut ArrivingFiles::default();
        assert!(look(arrivals, 100_000, &[("a", 1)]).is_empty());
        assert!(look(arrivals, 103_000, &[("a", 2)]).is_empty());
        assert!(look(arrivals, 104_999, &[("a", 2)]).is_empty());
        assert_eq!(look(arrivals, 105_000, &[("a", 2)]), ["a"]);
        arrivals.taken("a".as_ref());
        assert!(look(arrivals, 106_000, &[("a", 2)]).is_empty(), "another file");
    }

    #[test]
    fn a_file_that_is_not_whole_gets_a_minute_after_each_change_and_holds_no_other() {
        let arrivals = &mut ArrivingFiles::default();
        look(arrivals, 0, &[("a", 1)]);
        arrivals.not_whole("a".as_ref());
        look(arrivals, 57_000, &[("a", 1), ("b", 1)]);
        assert_eq!(look(arrivals, 59_000, &[("a", 1), ("b", 1)]), ["b"]);
        assert!(look(arrivals, 60_000, &[("a", 2)]).is_empty());
        assert_eq!(look(arrivals, 62_000, &[("a", 2)]), ["a"]);
        arrivals.not_whole("a".as_ref());
        assert!(look(arrivals, 119_999, &[("a", 2)]).is_empty());
        assert_eq!(look(arrivals, 120_000, &[("a", 2)]), ["a!"]);
    }

    #[test]
    fn a_file_waits_briefly_for_an_older_one_that_a_look_has_missed() {
        for (last_size, quiet) in [(1, ["a", "b"].as_slice()), (2, &["b"])] {
            let arrivals = &mut ArrivingFiles::default();
            look(arrivals, 0, &[("b", 1)]);
            look(arrivals, 1_000, &[("a", 1), ("b", 1)]);
            assert!(look(arrivals, 2_000, &[("a", 1), ("b", 1)]).is_empty());
            assert_eq!(look(arrivals, 4_000, &[("a", last_size), ("b", 1)]), quiet);
        }
    }
}
