//! The times of a backup and of its restore.

use std::path::Path;
use std::time::Duration;

use rusqlite::Connection;
use storybus_core::domain::restore::RestoreRecord;
use storybus_core::domain::time::Millis;

use crate::disk::database_file;
use crate::error::OpenError;
use crate::rows::{self, Rows as _};
use crate::upkeep::clock_gap::latest_time;
use crate::upkeep::read_only::open_read_only;

const BACKED_UP_AT: &str = "SELECT value FROM meta WHERE name = 'backed_up_at'";
const TAKE_BACKED_UP_AT: &str = "DELETE FROM meta WHERE name = 'backed_up_at' RETURNING value";
/// A database with times so long after its backup has been in use. Release 0.6 left the mark of a backup in it.
const IN_USE_AFTER: Duration = Duration::from_hours(1);

/// Writes into a backup when it began. The copy of a backup keeps that one's time.
pub(super) fn note_backup(copy: &Connection, now: Millis) -> rusqlite::Result<()> {
    let sql = "INSERT OR IGNORE INTO meta (name, value) VALUES ('backed_up_at', ?1)";
    copy.execute(sql, [now.0]).map(drop)
}

/// Backups of the first release lack a table that this needs.
fn last_stored_time(database: &Connection) -> Option<Millis> {
    latest_time(database).ok().filter(|latest| latest.0 > 0)
}

/// Marks the copy of a backup as restored. Returns the time up to which it has every message.
pub(super) fn note_restore(file: &Path, now: Millis) -> Result<Option<Millis>, OpenError> {
    let copy = database_file::open_database(file)?;
    // The file gets its name and its sync when it is whole.
    copy.pragma_update(None, "synchronous", "OFF")?;
    let latest = last_stored_time(&copy);
    // Backups of earlier releases lack that row.
    let backed_up_at = copy
        .find(TAKE_BACKED_UP_AT, [], |row| rows::millis(row, 0))?
        .or(latest);
    let restore = RestoreRecord::new(now.max(latest.unwrap_or(now)), backed_up_at);
    note_loss(&copy, restore, "restore")?;
    Ok(backed_up_at)
}

/// Counts the start on a backup that was copied into place as its restore.
pub(crate) fn note_copied_backup(database: &Connection, now: Millis) -> Result<(), OpenError> {
    let Some(backed_up_at) = database.find(BACKED_UP_AT, [], |row| rows::millis(row, 0))? else {
        return Ok(());
    };
    let latest = latest_time(database)?;
    let transaction = database.unchecked_transaction()?;
    database.find(TAKE_BACKED_UP_AT, [], |_| Ok(()))?;
    if latest <= backed_up_at.plus(IN_USE_AFTER) {
        tracing::warn!(
            backed_up_at = backed_up_at.to_rfc3339(),
            "this data directory is a backup, so this start counts as a restore; `storybus status` shows what is left to do"
        );
        let restore = RestoreRecord::new(now.max(latest), Some(backed_up_at));
        note_loss(database, restore, "a start on a backup")?;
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

/// Whether the bus in `data` was first started after `backup` was taken, and that backup has a workspace.
/// So this is another bus, such as an empty one on a new disk. `false` if either cannot be read.
#[must_use]
pub fn is_younger_than_backup(data: &Path, backup: &Path) -> bool {
    let compare = || {
        let earlier = open_read_only(backup).ok()?;
        earlier.find("SELECT 1 FROM workspace", [], |_| Ok(())).ok()??;
        let backed_up_at = earlier.find(BACKED_UP_AT, [], |row| rows::millis(row, 0)).ok()?;
        let sql = "SELECT min(at) FROM (SELECT entry ->> '$.created_at' AS at FROM workspace
            UNION ALL SELECT entry ->> '$.created_at' FROM connection
            UNION ALL SELECT * FROM (SELECT at FROM audit ORDER BY id LIMIT 1))";
        let began_at = open_read_only(data)
            .ok()?
            .query_row(sql, [], |row| rows::millis(row, 0));
        Some(began_at.ok()? > backed_up_at.max(last_stored_time(&earlier))?)
    };
    compare().unwrap_or(false)
}
