//! A connection to either database.
//!
//! - `statement`: what is sent, and what comes back.
//! - `postgres`, `literal`: how several statements share a round trip, also through a pooler.
//! - `shared`: several tasks in one transaction, whose statements travel together.

/// A query of sqlx with these parameters.
macro_rules! bound {
    ($db:ty, $sql:expr, $args:expr) => {{
        let text = sqlx::AssertSqlSafe(std::sync::Arc::clone($sql));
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

#[cfg(feature = "postgres")]
mod literal;
#[cfg(feature = "postgres")]
mod postgres;
mod shared;
mod statement;

use std::time::Duration;

use sqlx::Connection as _;
#[cfg(feature = "postgres")]
use sqlx::postgres::PgConnection;
#[cfg(feature = "sqlite")]
use sqlx::sqlite::SqliteConnection;
use storybus_protocol::trace_context::TraceContext;

pub use shared::{Member, Rounds};
pub use statement::{Arg, Reply, Row, Sql, Statement};
pub(crate) use statement::{POSTGRES_NOW, SQLITE_NOW};

/// A connection or a transaction of the caller's, on a database that can hold an outbox.
#[derive(Debug)]
pub struct Conn<'c> {
    kind: Kind<'c>,
    /// Whether a transaction is known to be open.
    open: bool,
    /// How long PostgreSQL has for each statement. `None`: as long as it takes.
    time_limit: Option<Duration>,
    /// Whether it is one of ours. An application's connection gets only statements with parameters.
    is_own: bool,
    /// The statements that go with the next query. `None`: each is sent at once.
    deferred: Option<&'c mut Vec<String>>,
    /// The trace context of the messages that are enqueued through it.
    pub(super) trace: Option<&'c TraceContext>,
}

#[derive(Debug)]
enum Kind<'c> {
    #[cfg(feature = "sqlite")]
    Sqlite(&'c mut SqliteConnection),
    #[cfg(feature = "postgres")]
    Postgres(&'c mut PgConnection),
    Shared(&'c Member),
}

#[cfg(feature = "sqlite")]
impl<'c> From<&'c mut SqliteConnection> for Conn<'c> {
    fn from(conn: &'c mut SqliteConnection) -> Self {
        Self::new(conn.is_in_transaction(), Kind::Sqlite(conn))
    }
}

#[cfg(feature = "postgres")]
impl<'c> From<&'c mut PgConnection> for Conn<'c> {
    fn from(conn: &'c mut PgConnection) -> Self {
        Self::new(conn.is_in_transaction(), Kind::Postgres(conn))
    }
}

impl<'c> Conn<'c> {
    fn new(open: bool, kind: Kind<'c>) -> Self {
        Self {
            kind,
            open,
            time_limit: None,
            is_own: false,
            deferred: None,
            trace: None,
        }
    }

    /// Gives this trace context to each message that is saved or enqueued through the connection.
    ///
    /// An outbox without the columns for it takes the message alone. To find out costs one more statement.
    #[must_use]
    pub fn with_trace(self, trace: Option<&'c TraceContext>) -> Self {
        Self { trace, ..self }
    }

    /// The same connection, which keeps [deferred](Self::defer) statements in this list.
    pub(crate) fn deferring(self, deferred: Option<&'c mut Vec<String>>) -> Self {
        Self { deferred, ..self }
    }
}

impl Conn<'_> {
    /// The same connection, for a call that consumes one.
    pub fn reborrow(&mut self) -> Conn<'_> {
        let kind = match &mut self.kind {
            #[cfg(feature = "sqlite")]
            Kind::Sqlite(conn) => Kind::Sqlite(conn),
            #[cfg(feature = "postgres")]
            Kind::Postgres(conn) => Kind::Postgres(conn),
            Kind::Shared(member) => Kind::Shared(member),
        };
        Conn {
            kind,
            open: self.open,
            time_limit: self.time_limit,
            is_own: self.is_own,
            deferred: self.deferred.as_deref_mut(),
            trace: self.trace,
        }
    }

    pub(super) fn own(self) -> Self {
        Self { is_own: true, ..self }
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
            Kind::Shared(member) => member.is_postgres,
        }
    }

    /// Begins a transaction, and tells PostgreSQL the connection's time limit.
    pub(crate) async fn begin(
        &mut self,
        sqlite: &'static str,
        postgres: &'static str,
    ) -> Result<(), sqlx::Error> {
        self.begin_without_limits(sqlite, postgres).await?;
        #[cfg(feature = "postgres")]
        if self.is_postgres() {
            self.send_limits().await?;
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
        self.deferred.iter_mut().for_each(|deferred| deferred.clear());
        self.script("ROLLBACK", "ROLLBACK").await
    }

    /// Ends the transaction that a failed statement has left, if it has.
    pub(crate) async fn roll_back_if_open(&mut self) -> Result<(), sqlx::Error> {
        if self.open { self.roll_back().await } else { Ok(()) }
    }

    /// The rows of an answer.
    pub async fn rows(&mut self, sql: &Sql, args: &[Arg<'_>]) -> Result<Vec<Row>, sqlx::Error> {
        Ok(self.reply(sql, args).await?.rows)
    }

    /// The first row, if there is one.
    pub async fn row(&mut self, sql: &Sql, args: &[Arg<'_>]) -> Result<Option<Row>, sqlx::Error> {
        Ok(self.rows(sql, args).await?.into_iter().next())
    }

    /// How many rows were written.
    pub async fn run(&mut self, sql: &Sql, args: &[Arg<'_>]) -> Result<u64, sqlx::Error> {
        Ok(self.reply(sql, args).await?.written)
    }

    pub(super) async fn reply(&mut self, sql: &Sql, args: &[Arg<'_>]) -> Result<Reply, sqlx::Error> {
        let reply = self.batch(&[(sql, args)]).await?.pop();
        reply.ok_or(sqlx::Error::RowNotFound)
    }

    /// Runs statements in their order, with few round trips. Each sees what those before it have written.
    pub async fn batch(&mut self, statements: &[Statement<'_>]) -> Result<Vec<Reply>, sqlx::Error> {
        statements.iter().try_for_each(|(sql, _)| sql.check())?;
        let mut replies = Vec::with_capacity(statements.len());
        if !statements.is_empty() {
            self.send(statements, &mut replies).await?;
        }
        Ok(replies)
    }

    /// Runs a statement and ignores its answer. If the connection is [`deferring`](Self::deferring), it goes
    /// with the next query, which then has its error.
    pub(crate) async fn defer(&mut self, sql: &Sql, args: &[Arg<'_>]) -> Result<(), sqlx::Error> {
        sql.check()?;
        #[cfg(feature = "postgres")]
        if let (Kind::Postgres(_), Some(deferred)) = (&self.kind, &mut self.deferred)
            && literal::is_plain(&(sql, args))
        {
            deferred.push(literal::write(&(sql, args), &mut Vec::new()));
            return Ok(());
        }
        self.run(sql, args).await.map(drop)
    }

    /// After a failure, `replies` has those of the statements that had succeeded.
    async fn send(
        &mut self,
        statements: &[Statement<'_>],
        replies: &mut Vec<Reply>,
    ) -> Result<(), sqlx::Error> {
        match &mut self.kind {
            #[cfg(feature = "sqlite")]
            Kind::Sqlite(conn) => {
                use futures::TryStreamExt as _;
                for (sql, args) in statements {
                    let query = bound!(sqlx::Sqlite, &sql.sqlite, args);
                    let mut parts = sqlx::Executor::fetch_many(&mut **conn, query);
                    let mut reply = Reply::default();
                    while let Some(part) = parts.try_next().await? {
                        match part {
                            sqlx::Either::Left(end) => reply.written += end.rows_affected(),
                            sqlx::Either::Right(row) => reply.rows.push(Row::Sqlite(row)),
                        }
                    }
                    replies.push(reply);
                }
            }
            #[cfg(feature = "postgres")]
            Kind::Postgres(_) => self.send_to_postgres(statements, replies).await?,
            Kind::Shared(member) => replies.append(&mut member.call(statements).await?),
        }
        Ok(())
    }

    /// How the database would carry a statement out, a line a step.
    #[cfg(test)]
    pub(crate) async fn explain(&mut self, sql: &Sql, args: &[Arg<'_>]) -> Result<Vec<String>, sqlx::Error> {
        let explained = Sql::each(
            &format!("EXPLAIN QUERY PLAN {}", sql.sqlite),
            &format!("EXPLAIN {}", sql.postgres),
        );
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
            Kind::Postgres(_) => self.send_script(postgres.to_owned()).await,
            Kind::Shared(_) => Err(sqlx::Error::InvalidArgument(
                "a shared transaction takes no savepoints or scripts".to_owned(),
            )),
        }
    }
}
