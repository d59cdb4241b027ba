//! For transports that keep tables of their own next to the outbox, as `storybus-edi` does.

pub use super::additions::is_of_another_outbox;
use super::conn::Conn;
pub use super::conn::{Arg, Member, Reply, Rounds, Row, Sql, Statement};
use super::lock::{self, Lock};
pub use super::operator::{Conclusion, conclude};
use super::place::OwnedConnection;
use super::{Outbox, OutboxError, migrate};
use crate::message::{PayloadHash, Target};

/// A connection to the outbox's database. Drop it after an error: that rolls back.
#[derive(Debug)]
pub struct Session {
    own: OwnedConnection,
    outbox: Outbox,
}

impl Session {
    /// Connects.
    pub async fn open(outbox: &Outbox) -> Result<Self, OutboxError> {
        Ok(Self {
            own: outbox.connect().await?,
            outbox: outbox.clone(),
        })
    }

    /// For statements outside of a transaction.
    pub fn conn(&mut self) -> Conn<'_> {
        self.outbox.limited(&mut self.own)
    }

    /// Runs a long query in a separate transaction, while relays and applications go on. It has a relay's
    /// time limit, whatever that of the role or the database is.
    pub async fn search(&mut self, sql: &Sql, args: &[Arg<'_>]) -> Result<Vec<Row>, OutboxError> {
        let mut conn = self.conn();
        lock::begin_reading(&mut conn).await?;
        let rows = conn.rows(sql, args).await;
        let ended = conn.roll_back().await;
        Ok(rows.and_then(|rows| ended.map(|()| rows))?)
    }

    /// Begins a transaction during which no relay or operator changes a message. Returns the
    /// database's time in milliseconds.
    pub async fn begin(&mut self) -> Result<i64, OutboxError> {
        Ok(lock::begin(&mut self.conn(), Lock::Relays).await? + self.outbox.offset())
    }

    /// Begins a transaction that enqueues for a target. Relays go on meanwhile, and another such transaction for
    /// the same target waits.
    pub async fn begin_intake(&mut self, target: &Target) -> Result<(), OutboxError> {
        let [hash, ..] = PayloadHash::of(target.as_str().as_bytes()).0;
        lock::begin(&mut self.conn(), Lock::Intake(hash)).await?;
        Ok(())
    }

    /// For statements between [`begin`](Self::begin) and [`commit`](Self::commit).
    pub fn transaction(&mut self) -> Conn<'_> {
        self.conn().in_transaction()
    }

    /// Commits the transaction.
    pub async fn commit(&mut self) -> Result<(), OutboxError> {
        Ok(self.conn().commit().await?)
    }

    /// Runs SQL that creates tables, in a transaction of its own. Like the outbox's own migration, it
    /// makes other users of a table wait only for a moment.
    pub async fn create_tables(&mut self, sql: &'static str) -> Result<(), OutboxError> {
        migrate::create_tables(self.conn(), sql).await
    }

    /// Whether PostgreSQL's `search_path` leads from this name to a table or an index of another outbox.
    pub async fn is_of_another_outbox(&mut self, name: &str) -> Result<bool, OutboxError> {
        Ok(is_of_another_outbox(&mut self.conn(), name).await?)
    }

    /// Disconnects.
    pub async fn close(self) {
        self.own.close().await;
    }
}
