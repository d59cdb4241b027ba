//! The table `storybus_saves`, as operators and the copy from MySQL use it. `stories/saves` builds its messages.

use serde::Serialize;
use serde_json::json;

use super::conn::{Arg, Conn, Sql};
use super::error::{OutboxError, Trouble};
use super::lock::{self, Lock};
use super::{MEMORY, additions};
use crate::message::Target;

/// How many rows a purge deletes in one statement. They have no payloads.
const PURGED_AT_ONCE: u64 = 1_000;

/// A condition on `sender_log` that leaves out the messages whose saves have yet to learn their result. The relay
/// may still cure such a refusal, so it must not fire an alert.
pub(super) const IS_SETTLED: &str =
    "key NOT IN (SELECT message_id FROM storybus_saves WHERE state = 'pending' AND message_id IS NOT NULL)";

/// The state of a row of `storybus_saves`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum SaveState {
    /// It waits for the relay, or for an earlier save of its story.
    New,
    /// Its message is pending.
    Pending,
    /// Its message is parked, and the story's later saves wait.
    Parked,
    /// The bus has its message.
    Delivered,
    /// The story already had this state.
    Unchanged,
    /// The bus has a later save of the same system.
    Superseded,
    /// It is invalid, or the story's order forbids it.
    NotEnqueued,
    /// The bus has refused its message, or an operator has dropped it.
    Refused,
}

impl SaveState {
    /// All of them.
    pub const ALL: [Self; 8] = [
        Self::New,
        Self::Pending,
        Self::Parked,
        Self::Delivered,
        Self::Unchanged,
        Self::Superseded,
        Self::NotEnqueued,
        Self::Refused,
    ];

    /// As in the table.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::New => "new",
            Self::Pending => "pending",
            Self::Parked => "parked",
            Self::Delivered => "delivered",
            Self::Unchanged => "unchanged",
            Self::Superseded => "superseded",
            Self::NotEnqueued => "not_enqueued",
            Self::Refused => "refused",
        }
    }

    /// Whether the row keeps this state.
    #[must_use]
    pub fn is_final(self) -> bool {
        !matches!(self, Self::New | Self::Pending | Self::Parked)
    }

    /// Whether consumers will never get this save, although they should.
    #[must_use]
    pub fn is_failure(self) -> bool {
        matches!(self, Self::NotEnqueued | Self::Refused)
    }

    pub(crate) fn parse(name: &str) -> Result<Self, OutboxError> {
        let state = Self::ALL.into_iter().find(|state| state.as_str() == name);
        let unknown = || Trouble::new(format!("storybus_saves has an unknown state: {name}"));
        state.ok_or_else(|| OutboxError::Database(unknown()))
    }
}

/// The number of saves of one target in one state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct SaveCount {
    /// The bus that they are for.
    pub target: String,
    /// Their state.
    pub state: SaveState,
    /// How many.
    pub count: u64,
}

/// The columns of a save that tell its result.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct SaveResult {
    /// The key that identifies the save in every database.
    pub save_key: String,
    /// Its story.
    pub story_id: String,
    /// Its state.
    pub state: SaveState,
    /// The key of its message in `sender_log`.
    pub message_id: Option<String>,
    /// When it got a final state, in milliseconds since 1970.
    pub finished_at: Option<i64>,
    /// The id of the rule that explains the state.
    pub rule: Option<String>,
    /// The same for people.
    pub detail: Option<String>,
}

/// A save from a database whose texts are binary. The fields are its columns.
#[derive(Debug, Clone, Default)]
#[expect(missing_docs, reason = "the table's SQL describes the columns")]
pub struct CopiedSave {
    pub save_key: String,
    pub target: Vec<u8>,
    pub story_id: Vec<u8>,
    pub message_type: Vec<u8>,
    pub originating_system: Vec<u8>,
    pub topic: Option<Vec<u8>>,
    pub traceparent: Option<Vec<u8>>,
    pub tracestate: Option<Vec<u8>>,
    pub created_at: i64,
    pub payload: Option<Vec<u8>>,
}

impl CopiedSave {
    fn to_json(&self) -> serde_json::Value {
        let mut fault = None;
        let mut text = |column: &str, bytes: &[u8]| {
            if !is_text(bytes) {
                fault = Some(format!(
                    "{column} is not text in UTF-8: check the connection's character set"
                ));
            }
            storable(bytes)
        };
        let mut row = json!({
            "save_key": self.save_key,
            "target": storable(&self.target),
            "story_id": text("story_id", &self.story_id),
            "message_type": text("message_type", &self.message_type),
            "originating_system": text("originating_system", &self.originating_system),
            "topic": self.topic.as_deref().map(|it| text("topic", it)),
            "traceparent": self.traceparent.as_deref().map(storable),
            "tracestate": self.tracestate.as_deref().map(storable),
            "created_at": self.created_at,
            "payload": self.payload.as_deref().map(|it| text("payload", it)),
        });
        row["fault"] = fault.into();
        row
    }
}

fn is_text(bytes: &[u8]) -> bool {
    str::from_utf8(bytes).is_ok() && !bytes.contains(&0)
}

/// A text that PostgreSQL can store. It is no longer than the bytes, so it passes the same checks.
fn storable(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        text.push_str(&chunk.valid().replace('\0', "?"));
        text.extend((!chunk.invalid().is_empty()).then_some('?'));
    }
    text
}

pub(super) async fn copy(mut conn: Conn<'_>, saves: &[CopiedSave]) -> Result<Option<String>, OutboxError> {
    const TEXTS: [&str; 10] = [
        "save_key",
        "target",
        "story_id",
        "message_type",
        "originating_system",
        "topic",
        "traceparent",
        "tracestate",
        "fault",
        "payload",
    ];
    let newest = Sql::new("SELECT save_key FROM storybus_saves ORDER BY id DESC LIMIT 1");
    if saves.is_empty() {
        return Ok(conn.row(&newest, &[]).await?.map(|row| row.text(0)).transpose()?);
    }
    // Both databases number the rows in the order of the array. SQLite needs the WHERE to parse ON CONFLICT.
    let insert = Sql::new(&format!(
        "INSERT INTO storybus_saves (created_at, {}) SELECT CAST(value ->> 'created_at' AS BIGINT), {}
         FROM {{rows}} WHERE TRUE ON CONFLICT (save_key) DO NOTHING",
        TEXTS.join(", "),
        TEXTS.map(|column| format!("value ->> '{column}'")).join(", ")
    ));
    let rows = serde_json::Value::from_iter(saves.iter().map(CopiedSave::to_json)).to_string();
    // This lock makes the commit synchronous, and lets the worker go on.
    lock::begin(&mut conn, Lock::Intake(0)).await?;
    conn.run(&insert.bound(), &[Arg::Text(&rows)]).await?;
    let newest = conn.row(&newest, &[]).await?;
    conn.commit().await?;
    Ok(newest.map(|row| row.text(0)).transpose()?)
}

pub(super) async fn results(mut conn: Conn<'_>, keys: &[&str]) -> Result<Vec<SaveResult>, OutboxError> {
    let select = Sql::new(
        "SELECT save_key, story_id, state, message_id, finished_at, last_rule, last_detail FROM storybus_saves
         WHERE save_key IN (SELECT value ->> 0 FROM {rows})",
    );
    let keys = serde_json::Value::from_iter(keys.iter().map(|key| [*key])).to_string();
    let mut results = Vec::new();
    for row in conn.rows(&select, &[Arg::Text(&keys)]).await? {
        results.push(SaveResult {
            save_key: row.text(0)?,
            story_id: row.text(1)?,
            state: SaveState::parse(&row.text(2)?)?,
            message_id: row.text_or_null(3)?,
            finished_at: row.int_or_null(4)?,
            rule: row.text_or_null(5)?,
            detail: row.text_or_null(6)?,
        });
    }
    Ok(results)
}

pub(super) async fn has_unfinished(mut conn: Conn<'_>, target: &Target) -> Result<bool, OutboxError> {
    let select = Sql::new(
        "SELECT 1 FROM storybus_saves WHERE state IN ('new', 'pending', 'parked') AND target = $1 LIMIT 1",
    );
    Ok(conn.row(&select, &[Arg::Text(target.as_str())]).await?.is_some())
}

pub(super) async fn forget(mut conn: Conn<'_>, target: &Target, story_id: &str) -> Result<bool, OutboxError> {
    let delete = Sql::new("DELETE FROM sender_stories WHERE target = $1 AND story_id = $2");
    lock::begin(&mut conn, Lock::Saves).await?;
    let deleted = conn
        .run(&delete, &[target.as_str(), story_id].map(Arg::Text))
        .await?;
    conn.commit().await?;
    Ok(deleted > 0)
}

pub(super) async fn purge(mut conn: Conn<'_>, offset: i64) -> Result<bool, OutboxError> {
    // A subquery lets PostgreSQL use the index, although the time changes.
    let old = format!(
        "SELECT id FROM storybus_saves WHERE finished_at < (SELECT {{now}} + $1 - {})
            AND state NOT IN ('new', 'pending', 'parked') LIMIT {PURGED_AT_ONCE}",
        MEMORY.as_millis()
    );
    // An idle relay takes no write lock.
    if conn.row(&Sql::new(&old), &[Arg::Int(offset)]).await?.is_none() {
        return Ok(false);
    }
    let delete = Sql::new(&format!("DELETE FROM storybus_saves WHERE id IN ({old})"));
    Ok(conn.run(&delete, &[Arg::Int(offset)]).await? == PURGED_AT_ONCE)
}

#[derive(Default)]
pub(super) struct SaveStats {
    pub(super) counts: Vec<SaveCount>,
    /// The age of the oldest save that is new or pending.
    pub(super) oldest_waiting_ms: Option<i64>,
}

/// `None` for an outbox without the tables.
pub(super) async fn stats(conn: &mut Conn<'_>) -> Result<Option<SaveStats>, OutboxError> {
    if !additions::has_save_tables(conn).await? {
        return Ok(None);
    }
    let counts =
        Sql::new("SELECT target, state, count(*) FROM storybus_saves GROUP BY state, target ORDER BY 1, 2");
    let oldest =
        Sql::new("SELECT {now} - min(created_at) FROM storybus_saves WHERE state IN ('new', 'pending')");
    let mut stats = SaveStats::default();
    for row in conn.rows(&counts, &[]).await? {
        // A program can write any state, and the relay leaves such a row alone.
        if let Ok(state) = SaveState::parse(&row.text(1)?) {
            stats.counts.push(SaveCount {
                target: row.text(0)?,
                state,
                count: row.int(2)?.unsigned_abs(),
            });
        }
    }
    if let Some(row) = conn.row(&oldest, &[]).await? {
        stats.oldest_waiting_ms = row.int_or_null(0)?;
    }
    Ok(Some(stats))
}
