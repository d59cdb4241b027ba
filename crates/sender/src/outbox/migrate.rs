//! The table, made and kept up to date. The versions that are there stand in a table of ours, so that the caller's own migrations, by whatever
//! tool, are not mixed up with them.

use std::sync::LazyLock;
use std::time::Duration;

use super::additions;
use super::conn::{Arg, Conn, POSTGRES_NOW, SQLITE_NOW, Sql};
use super::error::{OutboxError, Trouble};
use super::lock::{self, Lock};
use crate::ports::{Clock as _, SystemClock};

/// While PostgreSQL lets a migration wait for a table, the application's statements wait behind it.
const SHORT_LOCK_TIMEOUT: &str = "SET LOCAL lock_timeout = '500ms'";
/// How often a migration asks for its tables, and how long it leaves them alone in between.
const LOCK_TRIES: u32 = 12;
const LOCK_PAUSE: Duration = Duration::from_millis(1_500);

/// A version's scripts, for SQLite and PostgreSQL.
const MIGRATIONS: [(&str, &str); 1] = [(
    include_str!("../../migrations/sqlite/0001_sender_log.sql"),
    include_str!("../../migrations/postgres/0001_sender_log.sql"),
)];

/// What a migration did.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Migrated {
    /// It made the table.
    Made,
    /// It brought the table up to date.
    Updated,
    /// It found nothing to do.
    UpToDate,
}

/// What is there for whom this program is there: 0 nothing, 1 the table but not its versions, 2 both. Reading it needs no rights.
static FOUND: LazyLock<Sql> = LazyLock::new(|| {
    Sql::each(
        "SELECT CASE WHEN EXISTS (SELECT 1 FROM sqlite_master WHERE name = 'sender_log_migrations') THEN 2 ELSE 0 END",
        "SELECT CAST(CASE WHEN to_regclass('sender_log_migrations') IS NULL THEN 0
            WHEN has_table_privilege(to_regclass('sender_log_migrations'), 'SELECT') THEN 2
            WHEN to_regclass('sender_log') IS NULL THEN 0 ELSE 1 END AS BIGINT)",
    )
});

static ENCODING: LazyLock<Sql> =
    LazyLock::new(|| Sql::each("SELECT 'UTF8'", "SELECT current_setting('server_encoding')"));

/// Whether the database can keep every text. One of PostgreSQL's that is not in UTF-8 cannot; SQLite's can in each of their encodings.
pub(crate) async fn suits(conn: &mut Conn<'_>) -> Result<(), OutboxError> {
    let found = conn
        .row(&ENCODING, &[])
        .await?
        .map_or(Ok(String::new()), |row| row.text(0))?;
    if found == "UTF8" {
        Ok(())
    } else {
        Err(OutboxError::Encoding { found })
    }
}

static VERSION: LazyLock<Sql> =
    LazyLock::new(|| Sql::new("SELECT COALESCE(max(version), 0) FROM sender_log_migrations"));

/// The latest version that this program knows.
fn known() -> i64 {
    i64::try_from(MIGRATIONS.len()).unwrap_or(i64::MAX)
}

fn no_later(found: i64) -> Result<(), OutboxError> {
    let known = known();
    if found > known {
        return Err(OutboxError::Newer { found, known });
    }
    Ok(())
}

/// Whether this program knows the table as it is. Where there is none, or a role may not read the versions, nothing speaks against it.
pub(crate) async fn knows(conn: &mut Conn<'_>) -> Result<(), OutboxError> {
    let found = match conn.row(&VERSION, &[]).await {
        Ok(row) => row.map_or(Ok(0), |row| row.int(0))?,
        Err(error) => match Trouble::from(error) {
            trouble if trouble.is_absent() || trouble.is_forbidden() => {
                conn.roll_back_if_open().await?;
                0
            }
            trouble => return Err(trouble.into()),
        },
    };
    no_later(found)
}

/// Whether a file of SQLite has no outbox yet.
static NEW: LazyLock<Sql> = LazyLock::new(|| {
    Sql::each(
        "SELECT NOT EXISTS (SELECT 1 FROM sqlite_master WHERE name = 'sender_log_migrations')",
        "SELECT CAST(0 AS BIGINT)",
    )
});

/// Sets a file that gets its outbox now to write-ahead logging, which cannot be done within a transaction. A program that has set its file to another
/// mode since knows why.
async fn journal(conn: &mut Conn<'_>) -> Result<(), OutboxError> {
    if conn.row(&NEW, &[]).await?.map_or(Ok(0), |row| row.int(0))? == 0 {
        return Ok(());
    }
    match conn
        .script("PRAGMA journal_mode = WAL", "SELECT 1")
        .await
        .map_err(Trouble::from)
    {
        // Somebody is at work in the file: the outbox works in every mode.
        Err(trouble) if !trouble.is_conflict() => Err(trouble.into()),
        _ => Ok(()),
    }
}

/// Brings the table up to date, in one transaction. Several programs may do so at the same moment: one of them does it.
pub(crate) async fn migrate(mut conn: Conn<'_>) -> Result<Migrated, OutboxError> {
    suits(&mut conn).await?;
    journal(&mut conn).await?;
    let mut tries = 0;
    let migrated = loop {
        match migrate_locked(&mut conn).await {
            Ok(migrated) => break migrated,
            Err(error) => wait_for_tables(&mut conn, error, &mut tries).await?,
        }
    };
    if migrated == Migrated::UpToDate {
        // A commit waits for readers where the file has no write-ahead log, even one that changes nothing.
        conn.roll_back().await?;
    } else {
        conn.commit().await?;
    }
    Ok(migrated)
}

/// Adds the tables and triggers that a relay needs to an existing outbox, if this role may. Fails if any of them
/// cannot be used afterwards.
pub(crate) async fn require_complete(conn: &mut Conn<'_>) -> Result<(), OutboxError> {
    let mut unusable = additions::unusable(conn).await?;
    if unusable.is_empty() {
        return Ok(());
    }
    // This fails if there is no outbox at all.
    conn.rows(&Sql::new("SELECT 1 FROM sender_log WHERE 1 = 0"), &[])
        .await?;
    // A table that only lacks a grant needs no migration, which would lock the application out.
    let missing = additions::missing(conn).await?;
    unusable.retain(|name| missing.contains(name));
    let mut tries = 0;
    while !unusable.is_empty() {
        begin_migration(conn).await?;
        match add_if_allowed(conn, &unusable).await {
            Ok(_) => {
                conn.commit().await?;
                break;
            }
            Err(error) => wait_for_tables(conn, error, &mut tries).await?,
        }
    }
    match additions::unusable(conn).await? {
        missing if missing.is_empty() => Ok(()),
        missing => Err(OutboxError::Incomplete { missing }),
    }
}

/// Runs SQL that creates tables next to the outbox, in one transaction.
pub(super) async fn create_tables(mut conn: Conn<'_>, sql: &'static str) -> Result<(), OutboxError> {
    let mut tries = 0;
    loop {
        begin_migration(&mut conn).await?;
        match conn.script(sql, sql).await {
            Ok(()) => return Ok(conn.commit().await?),
            Err(error) => wait_for_tables(&mut conn, error.into(), &mut tries).await?,
        }
    }
}

async fn begin_migration(conn: &mut Conn<'_>) -> Result<(), sqlx::Error> {
    lock::begin(conn, Lock::Migrations).await?;
    conn.script("SELECT 1", SHORT_LOCK_TIMEOUT).await
}

/// Rolls back and waits, if `error` is the lock timeout and tries are left. Otherwise it fails.
async fn wait_for_tables(
    conn: &mut Conn<'_>,
    error: OutboxError,
    tries: &mut u32,
) -> Result<(), OutboxError> {
    // lock_not_available
    if !matches!(&error, OutboxError::Database(trouble) if trouble.code() == Some("55P03")) {
        return Err(error);
    }
    conn.roll_back().await?;
    *tries += 1;
    if *tries == LOCK_TRIES {
        return Err(OutboxError::Database(Trouble::new(
            "a long transaction, such as a report or a dump, is using the outbox's tables, so the migration \
             has changed nothing; run it again when that has ended (pg_stat_activity lists it)",
        )));
    }
    SystemClock.sleep(LOCK_PAUSE).await;
    Ok(())
}

async fn migrate_locked(conn: &mut Conn<'_>) -> Result<Migrated, OutboxError> {
    begin_migration(conn).await?;
    match conn.row(&FOUND, &[]).await?.map_or(Ok(0), |row| row.int(0))? {
        // A relay's role need not be allowed to read the versions. There is only one so far, and the table is it; a later version has to look
        // for what it adds.
        1 => return Ok(Migrated::UpToDate),
        // Asked for first: PostgreSQL lets only those say `IF NOT EXISTS` who may create.
        0 => conn.script(BOOK, BOOK).await?,
        _ => {}
    }
    let found = conn.row(&VERSION, &[]).await?.map_or(Ok(0), |row| row.int(0))?;
    no_later(found)?;
    for (version, (sqlite, postgres)) in (1..).zip(MIGRATIONS) {
        if version > found {
            conn.script(sqlite, postgres).await?;
            conn.run(
                &Sql::new("INSERT INTO sender_log_migrations (version, applied_at) VALUES ($1, {now})"),
                &[Arg::Int(version)],
            )
            .await?;
        }
    }
    let missing = additions::missing(conn).await?;
    let has_added = add_if_allowed(conn, &missing).await?;
    Ok(match found {
        0 => Migrated::Made,
        _ if found < known() || has_added => Migrated::Updated,
        _ => Migrated::UpToDate,
    })
}

/// Returns whether it has added these tables and triggers. It adds none if this role may not create them.
async fn add_if_allowed(conn: &mut Conn<'_>, missing: &[String]) -> Result<bool, OutboxError> {
    if missing.is_empty() {
        return Ok(false);
    }
    lock::part(conn).await?;
    let created = additions::add(conn, missing).await.map_err(Trouble::from);
    lock::end_part(conn, created.is_ok()).await?;
    match created {
        Err(trouble) if trouble.is_forbidden() => Ok(false),
        created => Ok(created.map(|()| true)?),
    }
}

const BOOK: &str = "CREATE TABLE IF NOT EXISTS sender_log_migrations (version BIGINT PRIMARY KEY, applied_at BIGINT NOT NULL)";

/// A kind of database that can hold an outbox.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Database {
    /// SQLite.
    Sqlite,
    /// PostgreSQL.
    Postgres,
}

/// Takes one of a version's scripts.
type Pick = fn((&'static str, &'static str)) -> &'static str;

/// The SQL that makes the table in an empty database, in one transaction, for whoever lets no program do so. Afterwards
/// [`super::Outbox::migrate`] finds nothing to do.
#[must_use]
pub fn schema(database: Database) -> String {
    let (now, pick): (_, Pick) = match database {
        Database::Sqlite => (SQLITE_NOW, |(sqlite, _)| sqlite),
        Database::Postgres => (POSTGRES_NOW, |(_, postgres)| postgres),
    };
    let mut text = format!(
        "-- To be run once: it is one transaction, and where the table is already there it fails and changes nothing.\nBEGIN;\n{BOOK};\n"
    );
    for (version, scripts) in (1..).zip(MIGRATIONS) {
        text.push_str(&format!(
            "\n{}\nINSERT INTO sender_log_migrations (version, applied_at) VALUES ({version}, {now});\n",
            pick(scripts).trim_end()
        ));
    }
    format!("{text}\n{}COMMIT;\n", additions_sql(database, true))
}

fn additions_sql(database: Database, is_new: bool) -> String {
    match database {
        Database::Sqlite => additions::for_sqlite(is_new),
        Database::Postgres => additions::for_postgres(),
    }
}

/// The SQL that brings the outbox of any earlier release up to date, in one transaction.
#[must_use]
pub fn upgrade_schema(database: Database) -> String {
    let timeout = match database {
        Database::Sqlite => String::new(),
        Database::Postgres => format!("{SHORT_LOCK_TIMEOUT}; -- After a lock timeout, run it again.\n"),
    };
    format!("BEGIN;\n{timeout}\n{}COMMIT;\n", additions_sql(database, false))
}
