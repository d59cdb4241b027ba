//! The times of a backup and of its restore.

use std::path::Path;

use rusqlite::Connection;
use storybus_core::domain::time::Millis;

use crate::disk::database_file;
use crate::error::OpenError;
use crate::rows::{self, Rows as _};
use crate::upkeep::clock_gap::latest_time;

/// Writes into a backup when it began.
pub(super) fn note_backup(copy: &Connection, now: Millis) -> rusqlite::Result<()> {
    let sql = "INSERT OR REPLACE INTO meta (name, value) VALUES ('backed_up_at', ?1)";
    copy.execute(sql, [now.0]).map(drop)
}

/// Marks the copy of a backup as restored. Returns the time up to which it has every message.
pub(super) fn note_restore(file: &Path, now: Millis) -> Result<Option<Millis>, OpenError> {
    let copy = database_file::open_database(file)?;
    // The file gets its name and its sync when it is whole.
    copy.pragma_update(None, "synchronous", "OFF")?;
    let sql = "DELETE FROM meta WHERE name = 'backed_up_at' RETURNING value";
    let backed_up_at = copy.find(sql, [], |row| rows::millis(row, 0))?;
    // Backups of earlier releases lack that row, and those of the first lack a table that the other time needs.
    let latest = latest_time(&copy).ok().filter(|latest| latest.0 > 0);
    note_loss(&copy, now.max(latest.unwrap_or(now)))?;
    Ok(backed_up_at.or(latest))
}

/// Notes in every workspace that consumers may have snapshots which the bus has lost.
pub(super) fn note_loss(database: &Connection, now: Millis) -> rusqlite::Result<()> {
    let sql = "UPDATE workspace SET entry =
               json_set(entry, '$.restores', json_insert(coalesce(entry -> '$.restores', '[]'), '$[#]', ?1))";
    database.execute(sql, [now.0]).map(drop)
}
