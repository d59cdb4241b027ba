//! Transactions of our own, one at a time: relays' steps, operators' changes, migrations.
//!
//! On SQLite the database's write lock does it. On PostgreSQL it is an advisory lock, which no caller's transaction takes. The first statement also
//! sets, for this transaction alone, what keeps it short and its plans independent of statistics (the table goes from empty to a million rows
//! faster than the server looks): that goes through a connection pooler too.

use std::sync::LazyLock;

use super::conn::{Conn, Reply, Sql, Statement};

/// The space of the advisory locks: `sbus` in ASCII. The trigger of the table uses it plus a number below 1,024, for groups.
const SPACE: &str = "1935832435";

/// What a transaction is for.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Lock {
    /// Reading and writing `turn` and whatever a claim may write.
    Relays,
    /// Changing tables.
    Migrations,
    /// Enqueueing a batch for the target with this hash. Two such batches could otherwise wait for each other's rows.
    Intake(u8),
    /// Changing the rows of `storybus_saves` and `sender_stories`.
    Saves,
}

static BEGIN_RELAYS: LazyLock<Sql> = LazyLock::new(|| begin_statement(1024));
static BEGIN_MIGRATIONS: LazyLock<Sql> = LazyLock::new(|| begin_statement(1025));

/// Target lists are evaluated from left to right: the settings, then the lock, then the time.
fn begin_statement(number: u32) -> Sql {
    Sql::each(
        "SELECT {now}",
        &format!(
            "SELECT {{now}} FROM (
                SELECT set_config('idle_in_transaction_session_timeout', '10s', true),
                       set_config('lock_timeout', '25s', true),
                       set_config('statement_timeout', '30s', true),
                       set_config('synchronous_commit', 'on', true),
                       set_config('plan_cache_mode', 'force_custom_plan', true),
                       set_config('jit', 'off', true),
                       set_config('enable_seqscan', 'off', true),
                       set_config('enable_hashjoin', 'off', true),
                       set_config('enable_mergejoin', 'off', true),
                       CAST(pg_advisory_xact_lock({SPACE}, {number}) AS TEXT)
                OFFSET 0
             ) AS held"
        ),
    )
}

/// Begins a transaction and waits for the lock. The database's time, then.
pub(crate) async fn begin(conn: &mut Conn<'_>, lock: Lock) -> Result<i64, sqlx::Error> {
    Ok(begin_with(conn, lock, &[]).await?.0)
}

/// The same, and in the same round trip these statements, which see everything from before the lock was held.
pub(crate) async fn begin_with(
    conn: &mut Conn<'_>,
    lock: Lock,
    statements: &[Statement<'_>],
) -> Result<(i64, Vec<Reply>), sqlx::Error> {
    // READ COMMITTED whatever the database's default is: each statement sees what was committed before it, so before the lock was had.
    conn.begin_without_limits("BEGIN IMMEDIATE", "BEGIN ISOLATION LEVEL READ COMMITTED")
        .await?;
    let sql = match lock {
        Lock::Relays => BEGIN_RELAYS.clone(),
        Lock::Migrations => BEGIN_MIGRATIONS.clone(),
        Lock::Saves => begin_statement(1026),
        Lock::Intake(hash) => begin_statement(2048 + u32::from(hash)),
    };
    let mut replies = conn.batch(&[&[(&sql, &[][..])], statements].concat()).await?;
    let time = replies.remove(0).rows.pop().ok_or(sqlx::Error::RowNotFound)?;
    Ok((time.int(0)?, replies))
}

/// Takes the relays' lock too, in a transaction that has another one.
pub(crate) async fn add_relays_lock(conn: &mut Conn<'_>) -> Result<(), sqlx::Error> {
    conn.run(&BEGIN_RELAYS, &[]).await.map(drop)
}

/// Begins a transaction that takes no lock, with the same time limits.
pub(crate) async fn begin_reading(conn: &mut Conn<'_>) -> Result<(), sqlx::Error> {
    conn.begin("BEGIN", "BEGIN ISOLATION LEVEL READ COMMITTED, READ ONLY")
        .await?;
    if conn.is_postgres() {
        let limits =
            "SET LOCAL lock_timeout = '25s'; SET LOCAL statement_timeout = '30s'; SET LOCAL jit = off";
        conn.script("", limits).await?;
    }
    Ok(())
}

/// Begins a part of the transaction that may fail alone.
pub(crate) async fn part(conn: &mut Conn<'_>) -> Result<(), sqlx::Error> {
    conn.script("SAVEPOINT sender_part", "SAVEPOINT sender_part")
        .await
}

/// Ends the part, and keeps what it wrote, or not.
pub(crate) async fn end_part(conn: &mut Conn<'_>, keep: bool) -> Result<(), sqlx::Error> {
    const END: &str = "RELEASE SAVEPOINT sender_part";
    const UNDO: &str = "ROLLBACK TO SAVEPOINT sender_part";
    if !keep {
        conn.script(UNDO, UNDO).await?;
    }
    conn.script(END, END).await
}
