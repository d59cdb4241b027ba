//! Gives each received message one effect in the consumer's own database.
//!
//! The tables are those of the libraries for Python and TypeScript.

use std::time::Duration;

use serde::Deserialize;
use serde_json::Value;
use sqlx::Connection;
use storybus_protocol::id::MessageId;

use crate::keys::story_key;
use crate::outbox::Conn;
use crate::outbox::extension::{Arg, Sql};

const TABLES: &str = "
    CREATE TABLE IF NOT EXISTS storybus_inbox (consumer TEXT NOT NULL, message_id TEXT NOT NULL,
        recorded_at BIGINT NOT NULL, PRIMARY KEY (consumer, message_id));
    CREATE TABLE IF NOT EXISTS storybus_inbox_stories (consumer TEXT NOT NULL, story_id TEXT NOT NULL,
        sequence_number BIGINT NOT NULL, PRIMARY KEY (consumer, story_id))";
/// Concurrent `CREATE TABLE IF NOT EXISTS` can fail on PostgreSQL.
const LOCK_TABLES: &str = "SELECT pg_advisory_xact_lock(7310869571)";
/// PostgreSQL asks for the right to create a table before it looks at `IF NOT EXISTS`.
const ARE_PROVIDED: &str = "SELECT 1 WHERE NOT has_schema_privilege(current_schema(), 'CREATE')
    AND to_regclass('storybus_inbox') IS NOT NULL AND to_regclass('storybus_inbox_stories') IS NOT NULL";
const RECORD: &str = "INSERT INTO storybus_inbox (consumer, message_id, recorded_at) VALUES ($1, $2, {now})
    ON CONFLICT (consumer, message_id) DO NOTHING";
const IS_RECORDED: &str = "SELECT 1 FROM storybus_inbox WHERE consumer = $1 AND message_id = $2";
const LOCK_STORY: &str =
    "INSERT INTO storybus_inbox_stories (consumer, story_id, sequence_number) VALUES ($1, $2, -1)
    ON CONFLICT (consumer, story_id) DO UPDATE SET sequence_number = storybus_inbox_stories.sequence_number";
/// A story's epoch is the number of a second row, so that the tables of every release serve.
const RAISE_EPOCH: &str = "INSERT INTO storybus_inbox_stories (consumer, story_id, sequence_number)
    VALUES ($1 || '#story_epoch', $2, $3)
    ON CONFLICT (consumer, story_id) DO UPDATE SET sequence_number = excluded.sequence_number
    WHERE storybus_inbox_stories.sequence_number < excluded.sequence_number";
const SET_NUMBER: &str =
    "UPDATE storybus_inbox_stories SET sequence_number = $3 WHERE consumer = $1 AND story_id = $2";
const ADVANCE: &str = "UPDATE storybus_inbox_stories SET sequence_number = $3
    WHERE consumer = $1 AND story_id = $2 AND sequence_number <= $3 AND NOT EXISTS (
        SELECT 1 FROM storybus_inbox_stories
        WHERE consumer = $1 || '#story_epoch' AND story_id = $2 AND sequence_number > $4)";
const RESET: &str =
    "DELETE FROM storybus_inbox_stories WHERE consumer IN ($1, $1 || '#story_epoch') AND story_id = $2";
const PURGE: &str = "DELETE FROM storybus_inbox WHERE consumer = $1 AND recorded_at < {now} - $2";
/// The highest `sequence_number` that every library reads exactly. Higher ones count as this one.
const HIGHEST_SEQUENCE: i64 = (1 << 53) - 1;

/// A connection of sqlx to SQLite or PostgreSQL.
pub trait InboxConnection: Connection {
    #[doc(hidden)]
    fn statements(&mut self) -> Conn<'_>;

    #[doc(hidden)]
    fn has_transaction(&self) -> bool;
}

macro_rules! inbox_connection {
    ($feature:literal, $connection:ty) => {
        #[cfg(feature = $feature)]
        impl InboxConnection for $connection {
            fn statements(&mut self) -> Conn<'_> {
                self.into()
            }

            fn has_transaction(&self) -> bool {
                self.is_in_transaction()
            }
        }
    };
}
inbox_connection!("sqlite", sqlx::SqliteConnection);
inbox_connection!("postgres", sqlx::PgConnection);

/// What the inbox did with a message. Acknowledge it in every case.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum InboxOutcome {
    /// The handler ran, and its work is committed.
    Handled,
    /// The message was handled before.
    Duplicate,
    /// A newer snapshot of its story was handled before.
    Outdated,
}

/// The handled messages of one consumer, and the highest `sequence_number` of each story.
#[derive(Debug, Clone)]
pub struct Inbox {
    consumer: String,
}

#[derive(Deserialize)]
struct Envelope {
    message_id: MessageId,
    message_type: String,
    #[serde(default)]
    payload: Payload,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Payload {
    story_id: Value,
    sequence_number: Value,
}

impl Envelope {
    fn snapshot(&self) -> Option<(&str, i64)> {
        // JSON Schema also takes `1.0` for an integer.
        let number = (self.payload.sequence_number.as_f64()? as i64).min(HIGHEST_SEQUENCE);
        (self.message_type == "story.context").then_some((self.payload.story_id.as_str()?, number))
    }
}

fn misuse(why: &str) -> sqlx::Error {
    sqlx::Error::InvalidArgument(format!("the inbox cannot handle the message: {why}"))
}

impl Inbox {
    /// An inbox with this name, such as the consumer's client id. Two consumers with one name in one database
    /// would skip each other's messages.
    pub fn new(consumer: impl Into<String>) -> Self {
        Self {
            consumer: consumer.into(),
        }
    }

    /// Creates the tables that are missing.
    pub async fn create_table(&self, conn: &mut impl InboxConnection) -> Result<(), sqlx::Error> {
        let mut transaction = conn.begin().await?;
        transaction.statements().script("SELECT 1", LOCK_TABLES).await?;
        let are_provided = Sql::each("SELECT 1 WHERE 0", ARE_PROVIDED);
        if transaction.statements().row(&are_provided, &[]).await?.is_none() {
            transaction.statements().script(TABLES, TABLES).await?;
        }
        transaction.commit().await
    }

    /// Begins a transaction, records the message, runs the handler in it, and commits. After an error, a
    /// panic or a cancellation nothing is kept, so the retry is no duplicate.
    ///
    /// It follows the reset of a story if this process has received the envelope: while the program holds
    /// the message, and for the next 100,000 snapshots of stories that were reset.
    pub async fn handle<C: InboxConnection, T, E: From<sqlx::Error>>(
        &self,
        conn: &mut C,
        envelope: &str,
        handler: impl AsyncFnOnce(&mut C) -> Result<T, E>,
    ) -> Result<InboxOutcome, E> {
        self.handle_in_epoch(conn, envelope, None, handler).await
    }

    /// Like [`handle`](Self::handle), for an envelope from a webhook or from SQS. `story_epoch` is its header
    /// `storybus-story-epoch`, or its attribute `story_epoch`.
    pub async fn handle_in_epoch<C: InboxConnection, T, E: From<sqlx::Error>>(
        &self,
        conn: &mut C,
        envelope: &str,
        story_epoch: Option<u64>,
        handler: impl AsyncFnOnce(&mut C) -> Result<T, E>,
    ) -> Result<InboxOutcome, E> {
        // The parser's own text can quote the payload.
        let envelope: Envelope = serde_json::from_str(envelope)
            .map_err(|_| misuse("it is no envelope with a message_id and a message_type"))?;
        let epoch = story_epoch.or_else(|| storybus_client::held_story_epoch(envelope.message_id));
        let epoch = epoch.and_then(|epoch| epoch.try_into().ok()).unwrap_or(0);
        // sqlx rolls a dropped transaction back only when the connection is next used.
        if conn.has_transaction() {
            conn.ping().await?;
        }
        if conn.has_transaction() {
            return Err(misuse(
                "a transaction is open, so it could not commit; give it a connection without one",
            )
            .into());
        }
        let mut transaction = conn.begin().await?;
        let outcome = self
            .record_and_run(&mut *transaction, &envelope, epoch, handler)
            .await;
        if matches!(outcome, Ok(InboxOutcome::Handled)) {
            transaction.commit().await?;
        } else {
            // The handler's error tells more, and nothing is committed either way.
            let _ = transaction.rollback().await;
        }
        outcome
    }

    async fn record_and_run<C: InboxConnection, T, E: From<sqlx::Error>>(
        &self,
        conn: &mut C,
        envelope: &Envelope,
        epoch: i64,
        handler: impl AsyncFnOnce(&mut C) -> Result<T, E>,
    ) -> Result<InboxOutcome, E> {
        let (consumer, id) = (Arg::Text(&self.consumer), envelope.message_id.to_string());
        let message = [consumer, Arg::Text(&id)];
        if conn.statements().run(&Sql::new(RECORD), &message).await? == 0 {
            return Ok(InboxOutcome::Duplicate);
        }
        if let Some((story, number)) = envelope.snapshot()
            && !self.advance(conn, &story_key(story), epoch, number).await?
        {
            return Ok(InboxOutcome::Outdated);
        }
        handler(conn).await?;
        // After an error that the handler ignored, PostgreSQL answers COMMIT with a silent rollback.
        match conn.statements().row(&Sql::new(IS_RECORDED), &message).await? {
            Some(_) => Ok(InboxOutcome::Handled),
            None => {
                Err(misuse("its transaction was rolled back; let the handler return an error instead").into())
            }
        }
    }

    /// Notes a snapshot as its story's newest, unless the inbox has a newer one.
    async fn advance(
        &self,
        conn: &mut impl InboxConnection,
        story: &str,
        epoch: i64,
        number: i64,
    ) -> Result<bool, sqlx::Error> {
        let (consumer, story) = (Arg::Text(&self.consumer), Arg::Text(story));
        // The next statements then see what a concurrent transaction has committed.
        conn.statements()
            .run(&Sql::new(LOCK_STORY), &[consumer, story])
            .await?;
        let raised = [consumer, story, Arg::Int(epoch)];
        let changed = if epoch > 0 && conn.statements().run(&Sql::new(RAISE_EPOCH), &raised).await? > 0 {
            conn.statements()
                .run(&Sql::new(SET_NUMBER), &[consumer, story, Arg::Int(number)])
                .await?
        } else {
            conn.statements()
                .run(
                    &Sql::new(ADVANCE),
                    &[consumer, story, Arg::Int(number), Arg::Int(epoch)],
                )
                .await?
        };
        Ok(changed > 0)
    }

    /// Forgets a story: its next snapshot is handled whatever its number and epoch are. So are those that
    /// were dropped as outdated, if a replay brings them again.
    pub async fn reset_story(
        &self,
        conn: &mut impl InboxConnection,
        story_id: &str,
    ) -> Result<(), sqlx::Error> {
        self.delete(conn, RESET, Arg::Text(&story_key(story_id)))
            .await
            .map(drop)
    }

    /// Forgets the ids of messages that were handled longer ago than this. Returns how many.
    pub async fn purge(
        &self,
        conn: &mut impl InboxConnection,
        older_than: Duration,
    ) -> Result<u64, sqlx::Error> {
        self.delete(
            conn,
            PURGE,
            Arg::Int(older_than.as_millis().try_into().unwrap_or(i64::MAX)),
        )
        .await
    }

    async fn delete(
        &self,
        conn: &mut impl InboxConnection,
        statement: &str,
        which: Arg<'_>,
    ) -> Result<u64, sqlx::Error> {
        let mut transaction = conn.begin().await?;
        let deleted = transaction
            .statements()
            .run(&Sql::new(statement), &[Arg::Text(&self.consumer), which])
            .await?;
        transaction.commit().await?;
        Ok(deleted)
    }
}
