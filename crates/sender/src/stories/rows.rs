//! The table `storybus_stories`, which the libraries for Python and TypeScript have too.
//!
//! It has a story's last delivered snapshot, and each later save. A new snapshot follows the newest of
//! them that the bus may have. So a refused one demands nothing of the next.
//!
//! The row of an adopted snapshot has `delivered` as its `refusal`. If it has replaced an undelivered
//! save, its `refusal_detail` says so.

use std::ops::RangeInclusive;
use std::sync::LazyLock;

use super::error::{SaveError, invalid};
use super::state::ParsedSnapshot;
use crate::keys::story_key;
use crate::message::Target;
use crate::outbox::extension::{Arg, Sql};
use crate::outbox::story_tables::OUTCOME;
use crate::outbox::{Conn, State};

/// The number of the row that saves lock. It has no snapshot.
const LOCK_ROW: i64 = -1;
/// The number of the row with the id of the story's last event. It has no snapshot either.
pub(super) const EVENT_ROW: i64 = -2;

macro_rules! create {
    () => {
        "CREATE TABLE IF NOT EXISTS storybus_stories (target TEXT NOT NULL, story_id TEXT NOT NULL,
            sequence_number BIGINT NOT NULL, message_id TEXT, refusal TEXT, refusal_rule TEXT,
            refusal_detail TEXT, snapshot TEXT, PRIMARY KEY (target, story_id, sequence_number))"
    };
}
/// In PostgreSQL, `IF NOT EXISTS` fails if two processes start at once, and without the right to create
/// the table.
const CREATE_CAREFULLY: &str = concat!(
    "DO $$ BEGIN PERFORM pg_advisory_xact_lock(7310869571);
     IF to_regclass('storybus_stories') IS NULL OR has_schema_privilege(current_schema(), 'CREATE') THEN ",
    create!(),
    "; END IF; END $$"
);
/// It also locks a story that has no rows yet, and fails a transaction that would read old ones.
static LOCK: LazyLock<Sql> = LazyLock::new(|| {
    Sql::new(&format!(
        "INSERT INTO storybus_stories (target, story_id, sequence_number) VALUES ($1, $2, {LOCK_ROW})
         ON CONFLICT (target, story_id, sequence_number) DO UPDATE SET message_id = NULL"
    ))
});
static LAST: LazyLock<Sql> = LazyLock::new(|| newest_save(""));
static LAST_UNREFUSED: LazyLock<Sql> = LazyLock::new(|| newest_save(&format!("AND {OUTCOME} <> 'refused'")));
static INSERT: LazyLock<Sql> = LazyLock::new(|| Sql::new(INSERT_ROW));
/// On PostgreSQL each statement is planned anew, and takes two round trips.
static DELETE_AND_INSERT: LazyLock<Sql> = LazyLock::new(|| {
    Sql::new(&format!(
        "WITH older AS (DELETE FROM storybus_stories
            WHERE target = $1 AND story_id = $2 AND sequence_number BETWEEN 0 AND $6 - 1)
         {INSERT_ROW}"
    ))
});
const INSERT_ROW: &str =
    "INSERT INTO storybus_stories (target, story_id, sequence_number, message_id, snapshot)
    VALUES ($1, $2, $3, $4, $5)";
static ADOPT: LazyLock<Sql> = LazyLock::new(|| {
    Sql::new(
        "INSERT INTO storybus_stories (target, story_id, sequence_number, message_id, snapshot, refusal,
            refusal_detail) VALUES ($1, $2, $3, $4, $5, 'delivered', NULLIF($6, ''))",
    )
});
static NOTE_EVENT: LazyLock<Sql> = LazyLock::new(|| {
    Sql::new(&format!(
        "INSERT INTO storybus_stories (target, story_id, sequence_number, message_id)
         VALUES ($1, $2, {EVENT_ROW}, $3) ON CONFLICT (target, story_id, sequence_number) DO UPDATE
         SET message_id = excluded.message_id, refusal = NULL, refusal_rule = NULL, refusal_detail = NULL"
    ))
});
static DELETE: LazyLock<Sql> = LazyLock::new(|| {
    Sql::new(
        "DELETE FROM storybus_stories WHERE target = $1 AND story_id = $2 AND sequence_number BETWEEN $3 AND $4",
    )
});

fn newest_save(condition: &str) -> Sql {
    Sql::new(&format!(
        "SELECT s.snapshot, {OUTCOME}, s.refusal, s.refusal_detail
         FROM storybus_stories AS s LEFT JOIN sender_log AS o ON o.target = s.target AND o.key = s.message_id
         WHERE s.target = $1 AND s.story_id = $2 AND s.sequence_number >= 0 {condition}
         ORDER BY s.sequence_number DESC LIMIT 1"
    ))
}

pub(super) async fn create_table(mut conn: Conn<'_>) -> Result<(), SaveError> {
    Ok(conn.script(create!(), CREATE_CAREFULLY).await?)
}

/// What has become of a save.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum SaveOutcome {
    /// The state of its message.
    Known(State),
    /// It is refused, but an attempt may have arrived.
    InDoubt,
}

impl SaveOutcome {
    pub(super) fn parse(outcome: &str) -> Self {
        State::parse(outcome).map_or(Self::InDoubt, Self::Known)
    }
}

/// How a snapshot came into the table.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum SnapshotOrigin {
    Saved,
    Adopted,
    /// It was adopted in place of a save that the bus has refused, or may still refuse.
    AdoptedOverUndelivered,
}

pub(super) struct SavedSnapshot {
    pub(super) snapshot: ParsedSnapshot,
    pub(super) outcome: SaveOutcome,
    pub(super) origin: SnapshotOrigin,
}

impl SavedSnapshot {
    /// Whether the next save sends even an unchanged state. The bus warns of a refusal until it accepts
    /// a snapshot.
    pub(super) fn needs_successor(&self) -> bool {
        matches!(
            self.outcome,
            SaveOutcome::Known(State::Refused) | SaveOutcome::InDoubt
        ) || self.origin == SnapshotOrigin::AdoptedOverUndelivered
    }
}

/// The rows of one story.
pub(super) struct StoryRows<'a> {
    pub(super) conn: Conn<'a>,
    target: &'a Target,
    story: String,
}

impl<'a> StoryRows<'a> {
    pub(super) fn new(conn: Conn<'a>, target: &'a Target, story_id: &str) -> Self {
        Self {
            conn,
            target,
            story: story_key(story_id),
        }
    }

    /// Makes other transactions wait until the caller's ends.
    pub(super) async fn lock(&mut self) -> Result<(), SaveError> {
        if !self.has_transaction().await? {
            return Err(SaveError::NoTransaction);
        }
        self.change(&LOCK, &[]).await
    }

    pub(super) async fn last(&mut self) -> Result<Option<SavedSnapshot>, SaveError> {
        self.read(&LAST).await
    }

    pub(super) async fn last_unrefused(&mut self) -> Result<Option<SavedSnapshot>, SaveError> {
        self.read(&LAST_UNREFUSED).await
    }

    /// Adds a snapshot, and deletes those with a number below `first_kept`.
    pub(super) async fn insert(
        &mut self,
        number: i64,
        message_id: &str,
        envelope: &[u8],
        first_kept: i64,
    ) -> Result<(), SaveError> {
        let text = str::from_utf8(envelope).map_err(|_| invalid("the message is not UTF-8"))?;
        let row = [Arg::Int(number), Arg::Text(message_id), Arg::Text(text)];
        if self.conn.is_postgres() {
            return self
                .change(&DELETE_AND_INSERT, &[&row[..], &[Arg::Int(first_kept)]].concat())
                .await;
        }
        self.delete(0..=first_kept - 1).await?;
        self.change(&INSERT, &row).await
    }

    /// Adds the bus's snapshot to a story without saves.
    pub(super) async fn insert_adopted(
        &mut self,
        snapshot: &ParsedSnapshot,
        envelope: &[u8],
        origin: SnapshotOrigin,
    ) -> Result<(), SaveError> {
        let text = str::from_utf8(envelope).map_err(|_| invalid("the message is not UTF-8"))?;
        let detail = match origin {
            SnapshotOrigin::AdoptedOverUndelivered => "it has replaced an undelivered save",
            SnapshotOrigin::Adopted | SnapshotOrigin::Saved => "",
        };
        let id = snapshot.message_id.to_string();
        let row = [
            Arg::Int(snapshot.number()?),
            Arg::Text(&id),
            Arg::Text(text),
            Arg::Text(detail),
        ];
        self.change(&ADOPT, &row).await
    }

    pub(super) async fn note_event(&mut self, message_id: &str) -> Result<(), SaveError> {
        self.change(&NOTE_EVENT, &[Arg::Text(message_id)]).await
    }

    pub(super) async fn delete(&mut self, numbers: RangeInclusive<i64>) -> Result<(), SaveError> {
        self.change(&DELETE, &[Arg::Int(*numbers.start()), Arg::Int(*numbers.end())])
            .await
    }

    /// Asks the database, since the caller may have begun one by a statement of its own.
    async fn has_transaction(&mut self) -> Result<bool, sqlx::Error> {
        #[cfg(feature = "postgres")]
        if self.conn.is_postgres() {
            return match self.conn.begin_if_outside().await? {
                Some(own) => own.rollback().await.map(|()| false),
                None => Ok(true),
            };
        }
        // SQLite refuses BEGIN inside a transaction, which goes on.
        Ok(self.conn.script("BEGIN; ROLLBACK", "").await.is_err())
    }

    async fn change(&mut self, sql: &Sql, values: &[Arg<'_>]) -> Result<(), SaveError> {
        let key = [Arg::Text(self.target.as_str()), Arg::Text(&self.story)];
        self.conn.run(sql, &[&key, values].concat()).await?;
        Ok(())
    }

    async fn read(&mut self, sql: &Sql) -> Result<Option<SavedSnapshot>, SaveError> {
        let key = [Arg::Text(self.target.as_str()), Arg::Text(&self.story)];
        let Some(row) = self.conn.row(sql, &key).await? else {
            return Ok(None);
        };
        let origin = match (row.text_or_null(2)?.as_deref(), row.text_or_null(3)?) {
            (Some("delivered"), Some(_)) => SnapshotOrigin::AdoptedOverUndelivered,
            (Some("delivered"), None) => SnapshotOrigin::Adopted,
            _ => SnapshotOrigin::Saved,
        };
        Ok(Some(SavedSnapshot {
            snapshot: ParsedSnapshot::parse(row.text(0)?.as_bytes())?,
            outcome: SaveOutcome::parse(&row.text(1)?),
            origin,
        }))
    }
}
