//! The schema and its versions.
//!
//! Versions only grow: to change the schema, add a file and a line to [`MIGRATIONS`]. Each runs in one transaction with
//! the number it leads to, so that a crash leaves either version whole.

use rusqlite::{Connection, TransactionBehavior};

use crate::error::OpenError;

/// Marks a file as a storybus database ("stry"), where `file` and we ourselves look for it.
/// <https://www.sqlite.org/pragma.html#pragma_application_id>
pub(crate) const APPLICATION_ID: i32 = 0x7374_7279;

const MIGRATIONS: &[&str] = &[
    include_str!("001_initial.sql"),
    include_str!("002_archive.sql"),
    include_str!("003_jobs.sql"),
    include_str!("004_purge.sql"),
    include_str!("005_trace.sql"),
    include_str!("006_console.sql"),
    include_str!("007_audit.sql"),
    include_str!("008_snapshots.sql"),
    include_str!("009_changes.sql"),
    include_str!("010_commit_log.sql"),
    include_str!("011_page_checksums.sql"),
    include_str!("012_write_guard.sql"),
    include_str!("013_last_phase.sql"),
    include_str!("014_takedowns.sql"),
];

/// Brings the database to this program's version.
pub(crate) fn migrate(connection: &mut Connection) -> Result<(), OpenError> {
    migrate_to(connection, MIGRATIONS)
}

/// Creates the tables of an earlier version.
pub(crate) fn create_version(connection: &mut Connection, version: i64) -> Result<(), OpenError> {
    let count = usize::try_from(version).unwrap_or(0).min(MIGRATIONS.len());
    migrate_to(connection, &MIGRATIONS[..count])
}

/// The first version whose rows of messages have checksums.
pub(crate) const WITH_CHECKSUMS: i64 = 10;
/// The first version with a commit log. [`crate::write::apply`] must work on it and on every later one.
pub(crate) const WITH_LOG: i64 = 10;

/// The version that this program works with.
pub(crate) fn known() -> i64 {
    i64::try_from(MIGRATIONS.len()).unwrap_or(i64::MAX)
}

/// The version of a database that is only read: up to the one that this program works with.
pub(crate) fn version(connection: &Connection) -> Result<i64, OpenError> {
    let application: i32 = connection.pragma_query_value(None, "application_id", |row| row.get(0))?;
    if application != APPLICATION_ID {
        return Err(OpenError::NotStorybus);
    }
    let found: i64 = connection.pragma_query_value(None, "user_version", |row| row.get(0))?;
    if found > known() {
        return Err(OpenError::NewerVersion {
            found,
            known: known(),
        });
    }
    Ok(found)
}

/// Lets a connection that only checks see a database since version 3 as this version's. Says whether it can: the versions
/// before were never released.
pub(crate) fn read_as_known(connection: &Connection, found: i64) -> rusqlite::Result<bool> {
    if found == 3 {
        // A temporary table goes before one of the database, and may be made where the database is only read.
        connection.execute_batch(
            "CREATE TEMP VIEW queue AS SELECT *, 0 AS purged_below, 0 AS purging FROM main.queue",
        )?;
    }
    if (3..8).contains(&found) {
        connection.execute_batch(
            "CREATE TEMP TABLE snapshot_copy (seq, workspace); CREATE TEMP TABLE erased_message (seq)",
        )?;
    }
    Ok((3..=known()).contains(&found))
}

/// The version of a database that can be brought to `known`; 0 for a new one.
pub(crate) fn version_to_migrate(connection: &Connection, known: i64) -> Result<i64, OpenError> {
    let application: i32 = connection.pragma_query_value(None, "application_id", |row| row.get(0))?;
    let found: i64 = connection.pragma_query_value(None, "user_version", |row| row.get(0))?;
    let tables: i64 = connection.query_row("SELECT count(*) FROM sqlite_schema", [], |row| row.get(0))?;
    // A file in which nothing was ever made is ours to begin with: the process may have died right after making it.
    let untouched = application == 0 && found == 0 && tables == 0;
    if application != APPLICATION_ID && !untouched {
        return Err(OpenError::NotStorybus);
    }
    if found > known {
        return Err(OpenError::NewerVersion { found, known });
    }
    Ok(found)
}

fn migrate_to(connection: &mut Connection, migrations: &[&str]) -> Result<(), OpenError> {
    let known = i64::try_from(migrations.len()).unwrap_or(i64::MAX);
    let found = version_to_migrate(connection, known)?;
    for (version, sql) in (1..=known)
        .zip(migrations)
        .filter(|(version, _)| *version > found)
    {
        let tx = connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
        tx.execute_batch(sql)?;
        tx.pragma_update(None, "application_id", APPLICATION_ID)?;
        tx.pragma_update(None, "user_version", version)?;
        tx.commit()?;
        if found > 0 {
            tracing::info!(version, "database migrated");
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn version(connection: &Connection) -> i64 {
        connection
            .pragma_query_value(None, "user_version", |row| row.get(0))
            .unwrap()
    }

    #[test]
    fn migrates_once_and_forward() {
        let mut connection = Connection::open_in_memory().unwrap();
        migrate_to(&mut connection, &["CREATE TABLE a (x)"]).unwrap();
        migrate_to(&mut connection, &["CREATE TABLE a (x)"]).unwrap();
        assert_eq!(version(&connection), 1);
        migrate_to(&mut connection, &["CREATE TABLE a (x)", "CREATE TABLE b (x)"]).unwrap();
        assert_eq!(version(&connection), 2);
        let newer = migrate_to(&mut connection, &["CREATE TABLE a (x)"]);
        assert!(
            matches!(newer, Err(OpenError::NewerVersion { found: 2, known: 1 })),
            "{newer:?}"
        );
    }

    #[test]
    fn a_failing_migration_leaves_the_version_before() {
        let mut connection = Connection::open_in_memory().unwrap();
        let failed = migrate_to(
            &mut connection,
            &["CREATE TABLE a (x)", "CREATE TABLE b (x); CREATE TABLE a (x)"],
        );
        assert!(failed.is_err());
        assert_eq!(version(&connection), 1);
        let b: i64 = connection
            .query_row("SELECT count(*) FROM sqlite_schema WHERE name = 'b'", [], |r| {
                r.get(0)
            })
            .unwrap();
        assert_eq!(b, 0);
    }

    #[test]
    fn anothers_database_is_left_alone() {
        let mut connection = Connection::open_in_memory().unwrap();
        connection.execute_batch("CREATE TABLE mine (x)").unwrap();
        assert!(matches!(migrate(&mut connection), Err(OpenError::NotStorybus)));
    }
}
