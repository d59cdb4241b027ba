//! The times of a backup and of its restore.

use std::path::Path;
use std::time::Duration;

use rusqlite::Connection;
use storybus_core::domain::restore::RestoreRecord;
use storybus_core::domain::time::Millis;

use crate::disk::database_file;
use crate::error::{Failure, OpenError};
use crate::rows::{self, Rows as _};
use crate::upkeep::clock_gap::latest_time;

const TAKE_BACKED_UP_AT: &str = "DELETE FROM meta WHERE name = 'backed_up_at' RETURNING value";
/// A database with times so long after its backup has been in use. Release 0.6 left the mark of a backup in it.
const IN_USE_AFTER: Duration = Duration::from_hours(1);

/// When this database was copied as a backup.
pub(super) fn backup_mark(database: &Connection) -> Result<Option<Millis>, Failure> {
    let sql = "SELECT value FROM meta WHERE name = 'backed_up_at'";
    database.find(sql, [], |row| rows::millis(row, 0))
}

fn was_used_since(database: &Connection, backed_up_at: Millis) -> bool {
    last_stored_time(database) > Some(backed_up_at.plus(IN_USE_AFTER))
}

/// Whether a bus has the source of a copy open.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SourceState {
    InUse,
    /// It may be an old snapshot of a disk, whose bus has run on elsewhere.
    Unused,
}

/// Writes into a backup up to which time it has every message. The copy of an unused backup keeps that one's time.
pub(super) fn note_backup(copy: &Connection, source: SourceState, now: Millis) -> Result<(), Failure> {
    let earlier = backup_mark(copy)?.filter(|earlier| !was_used_since(copy, *earlier));
    let now = match source {
        SourceState::InUse => now,
        SourceState::Unused => last_stored_time(copy).map_or(now, |last| last.min(now)),
    };
    let sql = "INSERT OR REPLACE INTO meta (name, value) VALUES ('backed_up_at', ?1)";
    copy.execute(sql, [earlier.unwrap_or(now).0])?;
    Ok(())
}

/// Backups of the first release lack a table that this needs.
pub(super) fn last_stored_time(database: &Connection) -> Option<Millis> {
    latest_time(database).ok().filter(|latest| latest.0 > 0)
}

/// Marks the copy of a backup as restored. Returns the time up to which it has every message.
pub(super) fn note_restore(file: &Path, now: Millis, is_held: bool) -> Result<Option<Millis>, OpenError> {
    let copy = database_file::open_database(file)?;
    // The file gets its name and its sync when it is whole.
    copy.pragma_update(None, "synchronous", "OFF")?;
    let latest = last_stored_time(&copy);
    // Backups of earlier releases lack that row.
    let backed_up_at = copy
        .find(TAKE_BACKED_UP_AT, [], |row| rows::millis(row, 0))?
        .or(latest);
    let restore = RestoreRecord::new(now.max(latest.unwrap_or(now)), backed_up_at);
    note_loss(&copy, restore.held(is_held), "restore")?;
    Ok(backed_up_at)
}

/// Counts the start on a backup that was copied into place as its restore.
pub(crate) fn note_copied_backup(database: &Connection, now: Millis) -> Result<(), OpenError> {
    let Some(backed_up_at) = backup_mark(database)? else {
        return Ok(());
    };
    let latest = latest_time(database)?;
    let transaction = database.unchecked_transaction()?;
    database.find(TAKE_BACKED_UP_AT, [], |_| Ok(()))?;
    if !was_used_since(database, backed_up_at) {
        tracing::warn!(
            backed_up_at = backed_up_at.to_rfc3339(),
            "this data directory is a backup, so this start counts as a restore, and the bus is held; `storybus restores show` lists the steps"
        );
        let restore = RestoreRecord::new(now.max(latest), Some(backed_up_at));
        note_loss(database, restore.held(true), "a start on a backup")?;
    }
    Ok(transaction.commit()?)
}

/// Notes in every workspace, and in the audit, that the bus has lost messages. It works on every release's tables.
pub(super) fn note_loss(database: &Connection, restore: RestoreRecord, by: &str) -> rusqlite::Result<()> {
    let sql = "UPDATE workspace SET entry = json_set(entry,
        '$.restores', json_insert(coalesce(entry -> '$.restores', '[]'), '$[#]', ?1),
        '$.restore_records', json_insert(coalesce(entry -> '$.restore_records', '[]'), '$[#]', json(?2)))";
    database.execute(
        sql,
        (restore.restored_at.0, serde_json::json!(restore).to_string()),
    )?;
    let entry = restore.audit_entry(by);
    let sql = "INSERT INTO audit (at, actor, action, subject, details) VALUES (?1, ?2, ?3, '[]', ?4)";
    let row = (entry.at.0, entry.actor, entry.action, entry.details.to_string());
    database.execute(sql, row).map(drop)
}

/// Whether a start on this database finds the bus held, or holds it because the database is a backup.
pub(super) fn starts_held(database: &Connection) -> Result<bool, Failure> {
    let is_backup = backup_mark(database)?.is_some_and(|at| !was_used_since(database, at));
    let sql = "SELECT 1 FROM workspace WHERE entry ->> '$.restore_records[#-1].is_held'";
    Ok(is_backup || database.find(sql, [], |_| Ok(()))?.is_some())
}
