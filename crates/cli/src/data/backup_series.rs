//! Guards a series of dated backups against the copy of another bus.
//!
//! After a lost disk, the bus starts empty. A timer would back it up, and the next restore would take
//! that copy as the newest.

use std::path::{Path, PathBuf};

use storybus_server::data::{DataContent, summarize};

use crate::exit::Failure;
use crate::output;

/// Refuses or warns if the bus in `data` was created after the newest backup of the series.
///
/// Some scripts create their bus anew for each run. So without `same_bus`, only a bus that has no messages
/// is refused, and only if that backup has some.
pub(super) fn check_series(data: &Path, destination: &Path, same_bus: bool) -> Result<(), Failure> {
    // A backup that could not be compared is better than none.
    let read = |directory: &Path| match summarize(directory) {
        Ok(summary) => Some(summary),
        Err(error) if same_bus => {
            output::note(&format!(
                "warning: --same-bus leaves {} out of its comparison, because it cannot be read: {error}",
                directory.display()
            ));
            None
        }
        Err(_) => None,
    };
    let newest = series_of(destination)
        .into_iter()
        .filter_map(|path| read(&path).map(|summary| (path, summary)))
        .filter(|(_, summary)| summary.content != DataContent::Nothing && summary.ends_at.is_some())
        .max_by_key(|(_, summary)| summary.ends_at);
    let Some((path, newest)) = newest else {
        return Ok(());
    };
    let Some(bus) = read(data) else {
        return Ok(());
    };
    if bus.began_at <= newest.ends_at {
        return Ok(());
    }
    let finding = format!(
        "the bus in {} was created after the backup {}, so it lacks that backup's data",
        data.display(),
        path.display()
    );
    let has_lost_all = newest.content == DataContent::Messages && bus.content != DataContent::Messages;
    if same_bus || has_lost_all {
        return Err(Failure::unusable(format!(
            "no backup was made: {finding}\n  \
             to do: if the disk was lost, restore that backup. If this bus is meant to begin anew, move the earlier backups to another directory"
        )));
    }
    output::note(&format!(
        "warning: {finding}. If the disk was lost, restore that backup and not the new one"
    ));
    Ok(())
}

/// The neighbours whose names differ only in digits. Only a name with as many digits as a date belongs
/// to a series.
fn series_of(destination: &Path) -> Vec<PathBuf> {
    let Ok(destination) = std::path::absolute(destination) else {
        return Vec::new();
    };
    let own = name_pattern(&destination).filter(|own| own.matches('0').count() >= "20261230".len());
    let (Some(own), Some(Ok(neighbours))) = (own, destination.parent().map(std::fs::read_dir)) else {
        return Vec::new();
    };
    neighbours
        .flatten()
        .map(|entry| entry.path())
        .filter(|path| *path != destination && name_pattern(path).as_ref() == Some(&own))
        .collect()
}

/// The last part of a path, with 0 for each digit.
fn name_pattern(path: &Path) -> Option<String> {
    let name = path.file_name()?.to_str()?;
    Some(name.replace(|c: char| c.is_ascii_digit(), "0"))
}
