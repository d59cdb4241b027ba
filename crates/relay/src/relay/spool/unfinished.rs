//! The files of the bus's spool that are still being copied under their final names.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::arrivals::{ABANDONED, FileVersion};
use super::intake::ENVELOPE_LIMIT;
use super::{folder, formats};

/// Each with the time since which it has not changed.
#[derive(Debug, Default)]
pub(super) struct UnfinishedFiles(BTreeMap<PathBuf, (FileVersion, Duration)>);

impl UnfinishedFiles {
    /// Whether more bytes could make the file JSON, and it has changed within a minute.
    pub(super) fn waits(&mut self, path: &Path, now: Duration) -> bool {
        let Ok(version) = fs::symlink_metadata(path).map(|it| FileVersion::of(&it)) else {
            return false;
        };
        if let Some((_, since)) = self.0.get(path).filter(|(known, _)| *known == version) {
            return now.saturating_sub(*since) < ABANDONED;
        }
        let is_unfinished = folder::read(path, ENVELOPE_LIMIT)
            .is_ok_and(|bytes| bytes.len() < ENVELOPE_LIMIT && formats::is_unfinished_json(&bytes));
        if is_unfinished {
            self.0.insert(path.to_owned(), (version, now));
        }
        is_unfinished
    }

    pub(super) fn forget_old(&mut self, now: Duration) {
        self.0
            .retain(|path, (_, since)| now.saturating_sub(*since) < ABANDONED || path.exists());
    }
}
