//! Opens a data directory or a backup without changing it.

use std::path::Path;

use rusqlite::Connection;
use rustix::fs::Access;

use crate::disk::database_file;
use crate::disk::directory::{DATABASE, wal_path};
use crate::error::OpenError;
use crate::schema;

/// A database that is only read, of a format that this program knows. A process that has it open
/// for writing is not disturbed.
pub(crate) fn open_read_only(directory: &Path) -> Result<Connection, OpenError> {
    let database = directory.join(DATABASE);
    if !database.metadata().is_ok_and(|file| file.len() > 0) {
        return Err(OpenError::NoDatabase);
    }
    // SQLite would create a write-ahead log. Where that cannot be done and there is none, no bus is writing.
    let is_frozen = rustix::fs::access(directory, Access::WRITE_OK).is_err() && !wal_path(&database).exists();
    let connection = database_file::open_with(
        &database,
        if is_frozen {
            "mode=ro&immutable=1"
        } else {
            "mode=ro"
        },
    )?;
    schema::version(&connection)?;
    Ok(connection)
}
