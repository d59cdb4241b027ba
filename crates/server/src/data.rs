//! The files of a data directory.

use std::path::Path;

use storybus_core::domain::time::Millis;
pub use storybus_sqlite::{
    BackupError, Checked, Copied, DataContent, DataSummary, Finding, OpenError, RestoredBus, summarize,
};

use crate::backup_times::{BACKUP_TIMES, note_backup};
use crate::owner::DirectoryOwner;
use crate::ports::FileKeys;

/// The keys that sign access tokens.
pub(crate) const KEYS: &str = "keys.json";
/// The clients' secrets, unless a start was told to write them elsewhere.
pub const CREDENTIALS: &str = "credentials.json";
/// The directory with a credentials file for each client of the definitions.
pub const CLIENTS: &str = "clients";
/// The progress of the first start. It exists only next to a database.
pub(crate) const FIRST_START: &str = "first-start.json";
/// What was last applied of the definitions.
pub(crate) const APPLIED_DEFINITIONS: &str = "definitions-applied.json";
/// In its place, releases up to 0.14 stored a digest of the whole file.
pub(crate) const DEFINITIONS_DIGEST: &str = "definitions-digest";

/// Everything but the database.
const NEXT_TO_DATABASE: &[&str] = &[
    KEYS,
    CREDENTIALS,
    FIRST_START,
    APPLIED_DEFINITIONS,
    DEFINITIONS_DIGEST,
];

/// Whether the bus creates an entry of this name in its data directory.
pub(crate) fn is_of_bus(name: &str) -> bool {
    name.starts_with("bus.db")
        || ["lock", "reserve", CLIENTS, BACKUP_TIMES].contains(&name)
        || NEXT_TO_DATABASE.contains(&name)
}

/// Warns if the data of another bus is one level above or below, as after a restore into a container's `/data`.
pub(crate) fn warn_of_unserved_data(data: &Path) {
    let data = std::path::absolute(data).unwrap_or_else(|_| data.to_owned());
    let below = data.join("storybus-data");
    let nearby = data.parent().into_iter().chain([below.as_path()]);
    for other in nearby.filter(|other| other.join("bus.db").is_file()) {
        let state = match data.join("bus.db").exists() {
            true => "a different bus",
            false => "a new, empty bus",
        };
        tracing::warn!(
            "this is {state} in {}, and it does not serve the bus.db in {}. If that is your data, as after a restore, \
             stop this bus, and name that directory with --data or STORYBUS_DATA",
            data.display(),
            other.display()
        );
    }
}

/// Copies a data directory to `destination`, which must not exist. The bus may be running.
///
/// # Errors
///
/// The copy could not be made; then there is none.
pub fn backup(data: &Path, destination: &Path, now: Millis) -> Result<Copied, BackupError> {
    let copied = storybus_sqlite::backup(data, destination, NEXT_TO_DATABASE, now)?;
    // Only a directory in which a bus has run. It may be read-only, as a disk's snapshot is.
    if data.join("lock").exists() {
        let _owner = DirectoryOwner::new(data, data, |name| name == BACKUP_TIMES);
        note_backup(data, now).ok();
    }
    Ok(copied)
}

/// Copies a backup to `data`, which must be missing or empty.
///
/// # Errors
///
/// The backup is not complete, or it could not be copied.
pub fn restore(backup: &Path, data: &Path, now: Millis, bus: RestoredBus) -> Result<Copied, BackupError> {
    let _owner = DirectoryOwner::of_copy(backup, data, is_of_bus);
    storybus_sqlite::restore(backup, data, NEXT_TO_DATABASE, now, bus)
}

/// Copies what is readable in a damaged data directory to `destination`, which must be missing or empty.
///
/// # Errors
///
/// A bus is using it, it has no database, or the copy could not be written.
pub fn repair(data: &Path, destination: &Path, now: Millis) -> Result<Copied, BackupError> {
    let _owner = DirectoryOwner::of_copy(data, destination, is_of_bus);
    let is_readable = |name: &&str| match *name {
        KEYS => FileKeys::check(data.join(KEYS)).is_ok(),
        FIRST_START => std::fs::read(data.join(name))
            .ok()
            .is_none_or(|note| serde_json::from_slice::<serde_json::Value>(&note).is_ok()),
        _ => true,
    };
    let (readable, damaged): (Vec<_>, Vec<_>) = NEXT_TO_DATABASE.iter().copied().partition(is_readable);
    let mut copied = storybus_sqlite::repair(data, destination, &readable, now)?;
    copied.damaged.extend(
        damaged
            .iter()
            .map(|name| format!("{name} is lost; the next start writes a new one")),
    );
    Ok(copied)
}

/// Reads a whole data directory or backup and reports what is wrong with it. Changes nothing; the bus may be running.
///
/// # Errors
///
/// The directory cannot be read.
pub fn check(data: &Path) -> Result<Checked, OpenError> {
    let mut checked = storybus_sqlite::check(data)?;
    if let Err(error) = FileKeys::check(data.join(KEYS)) {
        checked.findings.push(Finding {
            what: format!("the keys that sign tokens: {error}"),
            advice: "put keys.json back from a backup; or move it away: the next start makes new keys, and every client logs in again",
        });
    }
    Ok(checked)
}
