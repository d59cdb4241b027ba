//! The period that a data directory or a backup covers, which tells one bus from another.

use std::path::Path;

use storybus_core::domain::time::Millis;

use super::read_only::open_read_only;
use super::restore_time::{backup_mark, last_stored_time};
use crate::error::OpenError;
use crate::rows::Rows as _;
use crate::write::log::mark::Mark;
use crate::write::log::read::Unapplied;

const FIRST_TIME: &str = "SELECT min(at) FROM (SELECT entry ->> '$.created_at' AS at FROM workspace
    UNION ALL SELECT entry ->> '$.created_at' FROM connection
    UNION ALL SELECT * FROM (SELECT at FROM audit ORDER BY id LIMIT 1))";

/// The period that a data directory or a backup covers, and what it holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DataSummary {
    /// When its bus was first started.
    pub began_at: Option<Millis>,
    /// The time of the backup, or the last time that the database has stored.
    pub ends_at: Option<Millis>,
    /// How much it holds.
    pub content: DataContent,
}

/// How much a data directory or a backup holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DataContent {
    /// No workspace.
    Nothing,
    /// Workspaces, but no message and no story.
    Workspaces,
    /// Messages or stories.
    Messages,
}

/// Reads the summary of a data directory or a backup. The bus may run.
///
/// # Errors
///
/// There is no database that can be read.
pub fn summarize(directory: &Path) -> Result<DataSummary, OpenError> {
    let database = open_read_only(directory)?;
    // First, because a bus that runs moves its changes from the log into the tables.
    let logged = Unapplied::read(directory, &database)?.into_batch(Mark::read(&database)?);
    let has_rows = |table: &str| {
        let row = database.find(&format!("SELECT 1 FROM {table}"), [], |_| Ok(()));
        row.map(|row| row.is_some())
    };
    let content = if !logged.records.is_empty() || has_rows("record")? || has_rows("story")? {
        DataContent::Messages
    } else if has_rows("workspace")? {
        DataContent::Workspaces
    } else {
        DataContent::Nothing
    };
    let began_at: Option<i64> = database.query_row(FIRST_TIME, [], |row| row.get(0))?;
    Ok(DataSummary {
        began_at: began_at.map(Millis),
        ends_at: backup_mark(&database)?.max(last_stored_time(&database)),
        content,
    })
}
