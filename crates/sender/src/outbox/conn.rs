//! A connection to either database, and statements that both understand.
//!
//! Three things are written differently, and a statement names them by a word in braces: `{now}` is the time of the database in
//! milliseconds, `{rows}` turns the parameter `$1`, a JSON array of objects, into rows with one column `value`, and `{lock}` takes the relays'
//! lock. A list as one parameter keeps a statement's text the same whatever its length.
//!
//! On PostgreSQL a connection pooler in transaction mode (PgBouncer) may stand between: then nothing that belongs to a connection outlives a
//! transaction, and two messages outside of one may reach different servers. So no statement is prepared by name, and each runs in an explicit
//! transaction, since sqlx parses a statement and executes it in two steps.
//!
//! In a transaction that may have savepoints, `BEGIN`, `SAVEPOINT` and their ends are separate queries. Pgpool-II gives a query of several
//! statements to the primary alone, and ends the session when the standby, which is then in another state, refuses a savepoint.

use std::sync::Arc;
use std::time::Duration;

#[cfg(feature = "postgres")]
use sqlx::postgres::{PgConnection, PgRow};
#[cfg(feature = "sqlite")]
use sqlx::sqlite::{SqliteConnection, SqliteRow};
use sqlx::{AssertSqlSafe, Connection as _, Row as _, SqlStr};
#[cfg(feature = "postgres")]
use sqlx::{Postgres, Transaction};

/// A connection or a transaction of the caller's, on a database that can hold an outbox.
#[derive(Debug)]
pub struct Conn<'c> {
    kind: Kind<'c>,
    /// Whether a transaction is known to be open.
    open: bool,
    /// How long PostgreSQL has for each statement. `None`: as long as it takes.
    time_limit: Option<Duration>,
}

#[derive(Debug)]
enum Kind<'c> {
    #[cfg(feature = "sqlite")]
    Sqlite(&'c mut SqliteConnection),
    #[cfg(feature = "postgres")]
    Postgres(&'c mut PgConnection),
}

#[cfg(feature = "sqlite")]
impl<'c> From<&'c mut SqliteConnection> for Conn<'c> {
    fn from(conn: &'c mut SqliteConnection) -> Self {
        Self {
            open: conn.is_in_transaction(),
            kind: Kind::Sqlite(conn),
            time_limit: None,
        }
    }
}

#[cfg(feature = "postgres")]
impl<'c> From<&'c mut PgConnection> for Conn<'c> {
    fn from(conn: &'c mut PgConnection) -> Self {
        Self {
            open: conn.is_in_transaction(),
            kind: Kind::Postgres(conn),
            time_limit: None,
        }
    }
}

/// A statement in both spellings.
#[derive(Debug)]
pub struct Sql {
    sqlite: Arc<str>,
    postgres: Arc<str>,
}

/// The time, where the inserting program's SQLite may be old, and everywhere alike.
pub(crate) const SQLITE_NOW: &str = "CAST((julianday('now') - 2440587.5) * 86400000 AS INTEGER)";
pub(crate) const POSTGRES_NOW: &str = "CAST(extract(epoch FROM clock_timestamp()) * 1000 AS BIGINT)";

/// Indexes that SQLite has to be told to use: it knows nothing of how many rows they hold.
const TOLD: [&str; 3] = ["sender_log_new", "sender_log_due", "sender_log_line"];

impl Sql {
    /// `{now}`, `{rows}` and `{by INDEX}` are spelled as each database wants them.
    #[must_use]
    pub fn new(text: &str) -> Self {
        let mut sqlite = text
            .replace("{now}", SQLITE_NOW)
            .replace("{rows}", "json_each($1)");
        let mut postgres = text
            .replace("{now}", POSTGRES_NOW)
            .replace("{rows}", "json_array_elements(CAST($1 AS json))");
        for index in TOLD {
            let by = format!("{{by {index}}}");
            sqlite = sqlite.replace(&by, &format!("INDEXED BY {index}"));
            postgres = postgres.replace(&by, "");
        }
        Self {
            sqlite: sqlite.into(),
            postgres: postgres.into(),
        }
    }

    /// A statement that only one of them needs.
    pub(crate) fn each(sqlite: &str, postgres: &str) -> Self {
        Self {
            sqlite: Self::new(sqlite).sqlite,
            postgres: Self::new(postgres).postgres,
        }
    }
}

/// A parameter.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub enum Arg<'a> {
    /// `BIGINT`.
    Int(i64),
    /// `BIGINT` or `NULL`.
    IntOrNull(Option<i64>),
    /// `TEXT`.
    Text(&'a str),
    /// `TEXT` or `NULL`.
    TextOrNull(Option<&'a str>),
    /// `BYTEA` or `BLOB`.
    Bytes(&'a [u8]),
}

/// A row of an answer.
#[non_exhaustive]
pub enum Row {
    /// From SQLite.
    #[cfg(feature = "sqlite")]
    Sqlite(SqliteRow),
    /// From PostgreSQL.
    #[cfg(feature = "postgres")]
    Postgres(PgRow),
}

// On SQLite a value of any type can stand in any column, whatever was declared, and is read as the type that is asked for: an odd row, which the
// table's checks keep out, must not stop all others.
macro_rules! column {
    ($name:ident, $type:ty) => {
        /// The value of a column, counted from 0.
        pub fn $name(&self, column: usize) -> Result<$type, sqlx::Error> {
            match self {
                #[cfg(feature = "sqlite")]
                Self::Sqlite(row) => row.try_get_unchecked(column),
                #[cfg(feature = "postgres")]
                Self::Postgres(row) => row.try_get(column),
            }
        }
    };
}

impl Row {
    column!(int, i64);
    column!(int_or_null, Option<i64>);
    // A payload that was inserted into SQLite as text is kept as text, and its bytes are the payload.
    column!(bytes, Vec<u8>);
    column!(bytes_or_null, Option<Vec<u8>>);

    /// The text of a column, counted from 0.
    pub fn text(&self, column: usize) -> Result<String, sqlx::Error> {
        match self {
            #[cfg(feature = "sqlite")]
            Self::Sqlite(_) => self.bytes(column).map(as_text),
            #[cfg(feature = "postgres")]
            Self::Postgres(row) => row.try_get(column),
        }
    }

    /// The same of a column that may be `NULL`.
    pub fn text_or_null(&self, column: usize) -> Result<Option<String>, sqlx::Error> {
        match self {
            #[cfg(feature = "sqlite")]
            Self::Sqlite(_) => Ok(self.bytes_or_null(column)?.map(as_text)),
            #[cfg(feature = "postgres")]
            Self::Postgres(row) => row.try_get(column),
        }
    }
}

fn as_text(bytes: Vec<u8>) -> String {
    String::from_utf8(bytes).unwrap_or_else(|odd| String::from_utf8_lossy(odd.as_bytes()).into_owned())
}

macro_rules! bound {
    ($db:ty, $sql:expr, $args:expr) => {{
        let text: SqlStr = sqlx::SqlSafeStr::into_sql_str(AssertSqlSafe(Arc::clone($sql)));
        $args
            .iter()
            .fold(sqlx::query::<$db>(text), |query, arg| match *arg {
                Arg::Int(number) => query.bind(number),
                Arg::IntOrNull(number) => query.bind(number),
                Arg::Text(text) => query.bind(text),
                Arg::TextOrNull(text) => query.bind(text),
                Arg::Bytes(bytes) => query.bind(bytes),
            })
    }};
}

/// sqlx sets no TCP keepalive, so only a time limit ends the wait for a server that was turned off.
#[cfg(feature = "postgres")]
async fn within<T>(
    limit: Option<Duration>,
    statement: impl Future<Output = Result<T, sqlx::Error>>,
) -> Result<T, sqlx::Error> {
    let Some(limit) = limit else {
        return statement.await;
    };
    tokio::time::timeout(limit, statement).await.unwrap_or_else(|_| {
        let text = format!("no answer within {} s", limit.as_secs());
        Err(std::io::Error::new(std::io::ErrorKind::TimedOut, text).into())
    })
}

impl Conn<'_> {
    /// The same connection, for a call that consumes one.
    pub fn reborrow(&mut self) -> Conn<'_> {
        let kind = match &mut self.kind {
            #[cfg(feature = "sqlite")]
            Kind::Sqlite(conn) => Kind::Sqlite(conn),
            #[cfg(feature = "postgres")]
            Kind::Postgres(conn) => Kind::Postgres(conn),
        };
        Conn {
            kind,
            open: self.open,
            time_limit: self.time_limit,
        }
    }

    pub(super) fn with_time_limit(self, time_limit: Option<Duration>) -> Self {
        Self { time_limit, ..self }
    }

    /// Declares that a transaction is open, although sqlx has not begun it. Otherwise each statement
    /// on PostgreSQL begins and commits one.
    #[must_use]
    pub fn in_transaction(self) -> Self {
        Self { open: true, ..self }
    }

    pub(crate) fn is_postgres(&self) -> bool {
        match self.kind {
            #[cfg(feature = "sqlite")]
            Kind::Sqlite(_) => false,
            #[cfg(feature = "postgres")]
            Kind::Postgres(_) => true,
        }
    }

    /// Begins a transaction on the caller's PostgreSQL connection, unless one is open. sqlx has to begin it: the caller's future may be dropped at any
    /// time, and sqlx then rolls back before the connection is used again.
    #[cfg(feature = "postgres")]
    pub(crate) async fn begin_if_outside(
        &mut self,
    ) -> Result<Option<Transaction<'_, Postgres>>, sqlx::Error> {
        let outside = self.is_outside().await?;
        match &mut self.kind {
            Kind::Postgres(conn) if outside => conn.begin().await.map(Some),
            _ => Ok(None),
        }
    }

    /// Whether a statement on PostgreSQL would run outside of a transaction. Asks the server where sqlx knows of none: the caller may have begun one by
    /// a statement of its own.
    ///
    /// A local setting ends with its transaction, which is that of the first statement alone if there is no other. What fails outside of a transaction, such
    /// as `SAVEPOINT`, would tell it too, but each failure is an error in the server's log.
    #[cfg(feature = "postgres")]
    async fn is_outside(&mut self) -> Result<bool, sqlx::Error> {
        let (Kind::Postgres(conn), false) = (&mut self.kind, self.open) else {
            return Ok(false);
        };
        let set = sqlx::raw_sql("SELECT set_config('storybus.transaction', 'open', true)");
        set.execute(&mut **conn).await?;
        let look = sqlx::raw_sql("SELECT current_setting('storybus.transaction', true)");
        let seen: Option<String> = look.fetch_one(&mut **conn).await?.try_get(0)?;
        self.open = seen.as_deref() == Some("open");
        Ok(!self.open)
    }

    /// Begins a transaction, and tells PostgreSQL the connection's time limit.
    pub(crate) async fn begin(
        &mut self,
        sqlite: &'static str,
        postgres: &'static str,
    ) -> Result<(), sqlx::Error> {
        self.begin_without_limits(sqlite, postgres).await?;
        #[cfg(feature = "postgres")]
        self.send_limits("").await?;
        Ok(())
    }

    /// Tells PostgreSQL the connection's time limit, if it has one, in a query that starts with `before`.
    #[cfg(feature = "postgres")]
    async fn send_limits(&mut self, before: &'static str) -> Result<(), sqlx::Error> {
        // The server must give up first, because it may not notice that its client has left. Otherwise each
        // retry behind a lock would take another connection, and an abandoned transaction would keep its locks.
        if let (Kind::Postgres(conn), Some(limit)) = (&mut self.kind, self.time_limit) {
            let millis = (limit * 9 / 10).as_millis();
            let limits = format!(
                "{before}SET LOCAL statement_timeout = {millis}; SET LOCAL idle_in_transaction_session_timeout = {millis}"
            );
            within(
                Some(limit),
                sqlx::raw_sql(AssertSqlSafe(limits)).execute(&mut **conn),
            )
            .await?;
        }
        Ok(())
    }

    /// Begins a transaction whose next statement sets the server's time limits.
    pub(crate) async fn begin_without_limits(
        &mut self,
        sqlite: &'static str,
        postgres: &'static str,
    ) -> Result<(), sqlx::Error> {
        self.script(sqlite, postgres).await?;
        self.open = true;
        Ok(())
    }

    /// Ends the transaction and keeps what it wrote.
    pub(crate) async fn commit(&mut self) -> Result<(), sqlx::Error> {
        self.open = false;
        self.script("COMMIT", "COMMIT").await
    }

    /// Ends the transaction and keeps nothing.
    pub(crate) async fn roll_back(&mut self) -> Result<(), sqlx::Error> {
        self.open = false;
        self.script("ROLLBACK", "ROLLBACK").await
    }

    /// Ends the transaction that a failed statement has left, if it has.
    pub(crate) async fn roll_back_if_open(&mut self) -> Result<(), sqlx::Error> {
        if self.open { self.roll_back().await } else { Ok(()) }
    }

    /// The rows of an answer.
    pub async fn rows(&mut self, sql: &Sql, args: &[Arg<'_>]) -> Result<Vec<Row>, sqlx::Error> {
        let alone = self.begin_if_alone().await?;
        let rows = match &mut self.kind {
            #[cfg(feature = "sqlite")]
            Kind::Sqlite(conn) => {
                let rows = bound!(sqlx::Sqlite, &sql.sqlite, args)
                    .fetch_all(&mut **conn)
                    .await?;
                rows.into_iter().map(Row::Sqlite).collect()
            }
            #[cfg(feature = "postgres")]
            Kind::Postgres(conn) => {
                let query = bound!(Postgres, &sql.postgres, args).persistent(false);
                let rows = within(self.time_limit, query.fetch_all(&mut **conn)).await?;
                rows.into_iter().map(Row::Postgres).collect()
            }
        };
        if alone {
            self.commit().await?;
        }
        Ok(rows)
    }

    /// The first row, if there is one.
    pub async fn row(&mut self, sql: &Sql, args: &[Arg<'_>]) -> Result<Option<Row>, sqlx::Error> {
        Ok(self.rows(sql, args).await?.into_iter().next())
    }

    /// How many rows were written.
    pub async fn run(&mut self, sql: &Sql, args: &[Arg<'_>]) -> Result<u64, sqlx::Error> {
        let alone = self.begin_if_alone().await?;
        let written = match &mut self.kind {
            #[cfg(feature = "sqlite")]
            Kind::Sqlite(conn) => {
                let query = bound!(sqlx::Sqlite, &sql.sqlite, args);
                query.execute(&mut **conn).await?.rows_affected()
            }
            #[cfg(feature = "postgres")]
            Kind::Postgres(conn) => {
                let query = bound!(Postgres, &sql.postgres, args).persistent(false);
                within(self.time_limit, query.execute(&mut **conn))
                    .await?
                    .rows_affected()
            }
        };
        if alone {
            self.commit().await?;
        }
        Ok(written)
    }

    /// A transaction for one statement, if there is none. Whoever fails in it drops the connection, and so rolls it back.
    async fn begin_if_alone(&mut self) -> Result<bool, sqlx::Error> {
        let alone = self.is_postgres() && !self.open;
        #[cfg(feature = "postgres")]
        if alone && self.time_limit.is_some() {
            // No savepoint can follow, so even Pgpool-II allows this query, which saves a round trip.
            self.send_limits("BEGIN; ").await?;
            self.open = true;
            return Ok(true);
        }
        if alone {
            self.begin("BEGIN", "BEGIN").await?;
        }
        Ok(alone)
    }

    /// How the database would carry a statement out, a line a step.
    #[cfg(test)]
    pub(crate) async fn explain(&mut self, sql: &Sql, args: &[Arg<'_>]) -> Result<Vec<String>, sqlx::Error> {
        let explained = Sql {
            sqlite: format!("EXPLAIN QUERY PLAN {}", sql.sqlite).into(),
            postgres: format!("EXPLAIN {}", sql.postgres).into(),
        };
        let column = if self.is_postgres() { 0 } else { 3 };
        let rows = self.rows(&explained, args).await?;
        rows.iter().map(|row| row.text(column)).collect()
    }

    /// Several statements without parameters, which are not worth preparing.
    pub async fn script(&mut self, sqlite: &'static str, postgres: &'static str) -> Result<(), sqlx::Error> {
        match &mut self.kind {
            #[cfg(feature = "sqlite")]
            Kind::Sqlite(conn) => sqlx::raw_sql(sqlite).execute(&mut **conn).await.map(drop),
            #[cfg(feature = "postgres")]
            Kind::Postgres(conn) => within(self.time_limit, sqlx::raw_sql(postgres).execute(&mut **conn))
                .await
                .map(drop),
        }
    }
}
