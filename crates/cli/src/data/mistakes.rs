//! Commands that would report success, and leave the operator with the wrong data.

use std::path::{Path, PathBuf};

use storybus_server::data::is_younger_than_backup;

use crate::exit::Failure;

/// Where systemd kept the data of the package up to release 0.5.
const FORMER_STATE_DIRECTORY: &str = "var/lib/private";

/// Refuses a directory below `/var/lib/private` if the service has its data elsewhere.
pub(crate) fn refuse_former_data_directory(data: &Path) -> Result<(), Failure> {
    let data = std::path::absolute(data).unwrap_or_else(|_| data.to_owned());
    let (Some(parent), Some(name)) = (data.parent(), data.file_name()) else {
        return Ok(());
    };
    let present = parent.with_file_name(name);
    // With DynamicUser, that is a link into the private directory.
    let leads_here = present
        .read_link()
        .is_ok_and(|to| to.ends_with(Path::new("private").join(name)));
    if !parent.ends_with(FORMER_STATE_DIRECTORY) || !present.is_dir() || leads_here {
        return Ok(());
    }
    Err(Failure::unusable(format!(
        "the service does not read {}: since release 0.6 its data is in {}. Nothing was changed\n  \
         to do: give that directory, with the commands of today's docs/operating.md",
        data.display(),
        present.display()
    )))
}

/// Refuses to continue a series of dated backups with the copy of another bus. After a lost disk, a timer
/// would otherwise back up the empty bus, and the next restore would take that copy as the newest.
pub(super) fn refuse_backup_of_a_new_bus(data: &Path, destination: &Path) -> Result<(), Failure> {
    match previous_in_series(destination) {
        Some(previous) if is_younger_than_backup(data, &previous) => Err(Failure::unusable(format!(
            "no backup was made: the bus in {} was created after the backup {}, so it lacks that one's data\n  \
             to do: if the disk was lost, restore that backup. If this bus is meant to begin anew, run the command once with --new-bus",
            data.display(),
            previous.display()
        ))),
        _ => Ok(()),
    }
}

/// The last neighbour whose name differs only in digits, if the name has as many digits as a date.
fn previous_in_series(destination: &Path) -> Option<PathBuf> {
    let pattern = |path: &Path| {
        Some(
            path.file_name()?
                .to_str()?
                .replace(|c: char| c.is_ascii_digit(), "0"),
        )
    };
    let destination = std::path::absolute(destination).ok()?;
    let own = pattern(&destination).filter(|own| own.matches('0').count() >= "20261230".len())?;
    let neighbours = std::fs::read_dir(destination.parent()?).ok()?.flatten();
    let paths = neighbours.map(|entry| entry.path());
    paths.filter(|path| pattern(path).as_ref() == Some(&own)).max()
}
