//! Work on the files that cannot run in a transaction. All writes wait for it.

use std::path::Path;
use std::time::Duration;

use rusqlite::Connection;
use storybus_core::ports::StoreError;

use crate::error::Failure;
use crate::tx::Tx;

/// What the applier does between two transactions.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Maintenance {
    /// Writes the database again from its live rows, if that was asked for since the last time.
    /// `secure_delete` would not do: it knows nothing of what was freed before, and it makes every
    /// compaction write its pages twice. <https://www.sqlite.org/lang_vacuum.html>
    Rewrite,
    /// Copies the write-ahead log into the database and cuts it to nothing. The writer then wipes the commit log.
    EmptyLogs,
}

impl Maintenance {
    /// Erasures that run side by side share one rewrite.
    pub(crate) fn ask_for_rewrite(tx: &Tx<'_>) -> Result<(), Failure> {
        tx.execute(
            "INSERT OR IGNORE INTO meta (name, value) VALUES ('rewrite', 1)",
            [],
        )
        .map(drop)
    }
}

/// Whether a rewrite was asked for. Fails if the disk has no room for it: `VACUUM` writes all live pages
/// into a temporary file, and from there into the write-ahead log.
pub(super) fn is_rewrite_due(connection: &Connection, directory: &Path) -> Result<bool, StoreError> {
    let sql =
        "SELECT EXISTS (SELECT 1 FROM meta WHERE name = 'rewrite'), (page_count - freelist_count) * page_size
               FROM pragma_page_count, pragma_freelist_count, pragma_page_size";
    let found = connection.query_row(sql, [], |row| Ok((row.get(0)?, row.get::<_, i64>(1)?)));
    let (is_due, bytes): (bool, _) = found.map_err(Failure::from)?;
    let needed = bytes.unsigned_abs() / 10 * 22;
    let free =
        rustix::fs::statvfs(directory).map_or(u64::MAX, |disk| disk.f_bavail.saturating_mul(disk.f_frsize));
    if is_due && free < needed {
        let (needed, free) = (needed.div_ceil(1 << 20), free >> 20);
        return Err(StoreError::Unavailable {
            reason: format!(
                "an erasure needs {needed} MiB to rewrite the database, and {free} are free; make room"
            ),
        });
    }
    Ok(is_due)
}

/// The temporary file is as large as the database, so it goes to the same disk and not into memory.
pub(super) fn rewrite(connection: &Connection, directory: &Path) -> rusqlite::Result<()> {
    connection.pragma_update(None, "temp_store", "FILE")?;
    let rewritten = connection
        .pragma_update(None, "temp_store_directory", directory.to_string_lossy())
        .and_then(|()| connection.execute_batch("VACUUM; DELETE FROM meta WHERE name = 'rewrite'"));
    connection.pragma_update(None, "temp_store_directory", "")?;
    connection.pragma_update(None, "temp_store", "MEMORY")?;
    rewritten
}

/// Runs a checkpoint of a mode that waits for readers. `false` if one is still in the way after that time.
pub(super) fn checkpoint(connection: &Connection, mode: &str, wait: Duration) -> rusqlite::Result<bool> {
    let usual: u32 = connection.pragma_query_value(None, "busy_timeout", |row| row.get(0))?;
    connection.busy_timeout(wait)?;
    let is_busy = connection.query_row(&format!("PRAGMA wal_checkpoint({mode})"), [], |row| {
        row.get::<_, bool>(0)
    });
    connection.busy_timeout(Duration::from_millis(usual.into()))?;
    is_busy.map(|is_busy| !is_busy)
}
