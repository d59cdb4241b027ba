//! How statements reach PostgreSQL, which may be far away and behind a pooler.
//!
//! With a pooler in transaction mode (PgBouncer), nothing that belongs to a connection outlives a transaction, and
//! two messages outside of one may reach different servers. So no statement is prepared by name, and each runs in an
//! explicit transaction.
//!
//! sqlx needs two round trips for an unnamed statement with parameters, and cannot send the next one meanwhile. So
//! on our own connections, statements are joined into one query with [literals](super::literal), which needs one.
//!
//! In a transaction that may have savepoints, `BEGIN`, `SAVEPOINT` and their ends are separate queries. Pgpool-II
//! gives a query of several statements to the primary alone, and ends the session when the standby, which is then in
//! another state, refuses a savepoint.

use std::time::Duration;

use futures::TryStreamExt as _;
use sqlx::postgres::PgConnection;
use sqlx::{AssertSqlSafe, Connection as _, Either, Executor as _, Postgres, Row as _, Transaction};

use super::{Arg, Conn, Kind, Reply, Row, Statement, literal};

/// sqlx sets no TCP keepalive, so only a time limit ends the wait for a server that was turned off.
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

/// Runs a query, and keeps the reply of each statement after the first `skipped`.
async fn collect<'q>(
    conn: &mut PgConnection,
    query: impl sqlx::Execute<'q, Postgres> + 'q,
    mut skipped: usize,
    replies: &mut Vec<Reply>,
) -> Result<(), sqlx::Error> {
    let (mut parts, mut rows) = (conn.fetch_many(query), Vec::new());
    while let Some(part) = parts.try_next().await? {
        match part {
            Either::Right(row) => rows.push(Row::Postgres(row)),
            Either::Left(_) if skipped > 0 => (skipped, rows) = (skipped - 1, Vec::new()),
            Either::Left(end) => replies.push(Reply {
                rows: std::mem::take(&mut rows),
                written: end.rows_affected(),
            }),
        }
    }
    Ok(())
}

impl Conn<'_> {
    /// Begins a transaction on the caller's PostgreSQL connection, unless one is open. sqlx has to begin it: the caller's future may be dropped at any
    /// time, and sqlx then rolls back before the connection is used again.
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

    /// The statements that tell the server the connection's time limit, if it has one.
    ///
    /// The server must give up first, because it may not notice that its client has left. Otherwise each retry
    /// behind a lock would take another connection, and an abandoned transaction would keep its locks.
    fn limits(&self) -> Vec<String> {
        let Some(limit) = self.time_limit else {
            return Vec::new();
        };
        let set = |name| format!("SET LOCAL {name} = {}", (limit * 9 / 10).as_millis());
        Vec::from(["statement_timeout", "idle_in_transaction_session_timeout"].map(set))
    }

    pub(super) async fn send_limits(&mut self) -> Result<(), sqlx::Error> {
        match self.limits() {
            limits if limits.is_empty() => Ok(()),
            limits => self.send_script(limits.join("; ")).await,
        }
    }

    pub(super) async fn send_to_postgres(
        &mut self,
        mut statements: &[Statement<'_>],
        replies: &mut Vec<Reply>,
    ) -> Result<(), sqlx::Error> {
        let is_alone = !self.open;
        if is_alone {
            // No savepoint can follow, so even Pgpool-II allows a joined `BEGIN`. Whoever fails in this
            // transaction drops the connection, and so rolls it back.
            let begin = [vec!["BEGIN".to_owned()], self.limits()].concat();
            self.open = true;
            if self.is_own && statements.iter().all(literal::is_plain) {
                self.send_joined(begin, statements, Some("COMMIT"), replies)
                    .await?;
                self.open = false;
                return Ok(());
            }
            self.send_script(begin.join("; ")).await?;
        }
        while let [first, ..] = statements {
            let count = if self.is_own {
                literal::joinable(statements)
            } else {
                0
            };
            if count == 0 {
                self.send_bound(first, replies).await?;
            } else {
                let deferred = self.take_deferred();
                self.send_joined(deferred, &statements[..count], None, replies)
                    .await?;
            }
            statements = &statements[count.max(1)..];
        }
        if is_alone { self.commit().await } else { Ok(()) }
    }

    /// Sends one query: the statements `before`, whose replies nobody needs, these statements, and `after`.
    async fn send_joined(
        &mut self,
        mut before: Vec<String>,
        statements: &[Statement<'_>],
        after: Option<&str>,
        replies: &mut Vec<Reply>,
    ) -> Result<(), sqlx::Error> {
        // The rows of such a query come as text, and sqlx reads only this form of bytes.
        before.push("SET LOCAL bytea_output = hex".to_owned());
        let (skipped, mut texts, mut bytes) = (before.len(), before, Vec::new());
        texts.extend(statements.iter().map(|it| literal::write(it, &mut bytes)));
        texts.extend(after.map(str::to_owned));
        let (limit, expected) = (self.time_limit, replies.len() + statements.len());
        let conn = self.postgres()?;
        if !bytes.is_empty() {
            let stage = sqlx::query(literal::STAGE_BYTES).bind(bytes).persistent(false);
            within(limit, stage.execute(&mut *conn)).await?;
        }
        // A statement may end with a comment.
        let query = sqlx::raw_sql(AssertSqlSafe(texts.join("\n;")));
        within(limit, collect(conn, query, skipped, replies)).await?;
        replies.truncate(expected);
        Ok(())
    }

    async fn send_bound(
        &mut self,
        (sql, args): &Statement<'_>,
        replies: &mut Vec<Reply>,
    ) -> Result<(), sqlx::Error> {
        self.send_deferred().await?;
        let query = bound!(Postgres, &sql.postgres, args).persistent(false);
        within(self.time_limit, collect(self.postgres()?, query, 0, replies)).await
    }

    pub(super) async fn send_script(&mut self, script: String) -> Result<(), sqlx::Error> {
        self.send_deferred().await?;
        let (limit, script) = (self.time_limit, sqlx::raw_sql(AssertSqlSafe(script)));
        within(limit, script.execute(self.postgres()?)).await.map(drop)
    }

    async fn send_deferred(&mut self) -> Result<(), sqlx::Error> {
        match self.take_deferred() {
            deferred if deferred.is_empty() => Ok(()),
            deferred => self.send_joined(deferred, &[], None, &mut Vec::new()).await,
        }
    }

    fn take_deferred(&mut self) -> Vec<String> {
        self.deferred
            .as_deref_mut()
            .map(std::mem::take)
            .unwrap_or_default()
    }

    fn postgres(&mut self) -> Result<&mut PgConnection, sqlx::Error> {
        match &mut self.kind {
            Kind::Postgres(conn) => Ok(conn),
            _ => Err(sqlx::Error::InvalidArgument(
                "not a connection to PostgreSQL".to_owned(),
            )),
        }
    }
}
