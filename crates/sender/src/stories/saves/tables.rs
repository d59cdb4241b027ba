//! The statements of a step. Each handles the rows of many stories, so a step needs few round trips.

use std::sync::LazyLock;

use serde::Serialize;
use serde_json::json;
use storybus_protocol::time::Millis;

use super::decide::SentMessage;
use super::save::{SaveReason, SaveRow};
use super::story::{AcceptedSnapshot, KnownStory};
use crate::message::Target;
use crate::outbox::extension::{Arg, Row, Sql};
use crate::outbox::{Conn, OutboxError, SaveResult, SaveState, State, lock, trace, write};

/// The most saves that a step settles, and the most stories that it examines for a new one. On SQLite, the
/// application cannot write during a step. PostgreSQL may be far away, and each step costs its round trips.
const MAX_ROWS_ON_SQLITE: usize = 256;
const MAX_ROWS_ON_POSTGRES: usize = 2_000;
/// Further saves stay new if those of so many steps are pending, because each step compares all with their messages.
const MAX_PENDING_STEPS: usize = 4;
/// A step loads no further save once it has this many bytes.
const MAX_BYTES: i64 = 8 * 1024 * 1024;

/// The save `s` with its story `t` and its message `o`.
const JOINS: &str = "LEFT JOIN sender_stories AS t ON t.target = s.target AND t.story_id = s.story_id
    LEFT JOIN sender_log AS o ON o.target = s.target AND o.key = s.message_id";
/// The bytes of these three. It reads none of the texts.
const SIZE: &str =
    "CAST(COALESCE(octet_length(s.payload), 0) + COALESCE(octet_length(s.originating_system), 0)
    + COALESCE(octet_length(t.snapshot), 0) + COALESCE(octet_length(t.last_state), 0)
    + COALESCE(octet_length(o.payload), 0) AS BIGINT)";

/// A statement with each database's most rows.
fn with_max_rows(text: impl Fn(usize) -> String) -> Sql {
    Sql::each(&text(MAX_ROWS_ON_SQLITE), &text(MAX_ROWS_ON_POSTGRES))
}

/// The id and the size of each save whose message has another state, or is gone.
pub(super) static UNSETTLED: LazyLock<Sql> = LazyLock::new(|| {
    with_max_rows(|max_rows| {
        format!(
            "SELECT s.id, {SIZE} FROM storybus_saves AS s {JOINS}
         WHERE s.state IN ('pending', 'parked') AND s.target = $1 AND COALESCE(o.state, '') <> s.state
         ORDER BY s.id LIMIT {max_rows}"
        )
    })
});

static PENDING: LazyLock<Sql> =
    LazyLock::new(|| Sql::new("SELECT count(*) FROM storybus_saves WHERE state = 'pending' AND target = $1"));

/// The stories from `$2` on that have new saves. Each has its lowest one, unless a message of it is under way.
///
/// The recursion jumps from story to story in the index, so it never reads the saves that wait behind the first.
static NEXT: LazyLock<Sql> = LazyLock::new(|| {
    let first = |column: &str, condition: &str| {
        format!(
            "(SELECT n.{column} FROM storybus_saves AS n WHERE n.state = 'new' AND n.target = $1 AND {condition}
                ORDER BY n.story_id, n.id LIMIT 1)"
        )
    };
    let first_story = first("story_id", "n.story_id >= $2");
    let next_story = first("story_id", "n.story_id > waiting.story_id");
    let first_save = first("id", "n.story_id = waiting.story_id");
    with_max_rows(|max_rows| {
        format!(
        "WITH RECURSIVE waiting (position, story_id) AS (
            SELECT 0, {first_story}
            UNION ALL
            SELECT position + 1, {next_story} FROM waiting WHERE story_id IS NOT NULL AND position < {max_rows})
         SELECT s.id, {SIZE}, waiting.story_id FROM waiting
         LEFT JOIN storybus_saves AS s ON s.id = {first_save}
            AND NOT EXISTS (SELECT 1 FROM storybus_saves AS u
                WHERE u.state IN ('pending', 'parked') AND u.target = $1 AND u.story_id = waiting.story_id)
         {JOINS}
         WHERE waiting.story_id IS NOT NULL ORDER BY waiting.position"
    )
    })
});

static LOAD: LazyLock<Sql> = LazyLock::new(|| {
    let select = |system: &str, payload: &str| {
        format!(
            "SELECT s.id, s.save_key, s.story_id, s.state, s.message_type, {system}, s.topic, s.created_at,
                s.message_id, s.refusals, s.refused_at, s.fault, {payload},
                t.generation, t.read_at, t.snapshot, t.last_state,
                o.state, o.last_status, o.last_rule, o.last_detail, o.payload,
                substr(s.traceparent, 1, 4096), substr(s.tracestate, 1, 4096)
             FROM storybus_saves AS s {JOINS}
             WHERE s.id {{in}} SELECT CAST(value ->> 0 AS BIGINT) FROM {{rows}} {{end}} ORDER BY s.id"
        )
    };
    // SQLite may have any bytes in a text.
    Sql::each(
        &select("s.originating_system", "s.payload"),
        &select(
            "convert_to(s.originating_system, 'UTF8')",
            "convert_to(s.payload, 'UTF8')",
        ),
    )
});

static WRITE_SAVES: LazyLock<Sql> = LazyLock::new(|| {
    Sql::new(
        "UPDATE storybus_saves SET state = v.to_state, message_id = v.to_message_id, finished_at = v.to_finished_at,
            last_rule = v.to_rule, last_detail = v.to_detail, refusals = v.to_refusals, refused_at = v.to_refused_at,
            fault = v.to_fault, payload = CASE WHEN v.to_finished_at IS NULL THEN payload END
         FROM (SELECT CAST(value ->> 'id' AS BIGINT) AS of_id, value ->> 'state' AS to_state,
                value ->> 'message_id' AS to_message_id, CAST(value ->> 'finished_at' AS BIGINT) AS to_finished_at,
                value ->> 'rule' AS to_rule, value ->> 'detail' AS to_detail,
                CAST(value ->> 'refusals' AS BIGINT) AS to_refusals,
                CAST(value ->> 'refused_at' AS BIGINT) AS to_refused_at, value ->> 'fault' AS to_fault FROM {rows}) AS v
         WHERE id = v.of_id",
    )
});

/// It is bound, because a server logs the text of a query that fails.
static WRITE_STORIES: LazyLock<Sql> = LazyLock::new(|| {
    Sql::new(
        "INSERT INTO sender_stories (target, story_id, generation, read_at, snapshot, last_state)
         SELECT $2, value ->> 'story_id', value ->> 'generation', CAST(value ->> 'read_at' AS BIGINT),
            value ->> 'snapshot', value ->> 'last_state' FROM {rows} WHERE TRUE
         ON CONFLICT (target, story_id) DO UPDATE SET generation = excluded.generation,
            read_at = excluded.read_at, snapshot = excluded.snapshot, last_state = excluded.last_state",
    )
    .bound()
});

/// The failed messages of the target `$2` among the keys `$1`.
const FAILED_MESSAGES: &str =
    "target = $2 AND key {in} SELECT value ->> 0 FROM {rows} {end} AND state || '' IN ('refused', 'parked')";

static LEAVE_GROUPS: LazyLock<Sql> = LazyLock::new(|| {
    Sql::new(&format!(
        "UPDATE sender_log SET turn = NULL WHERE {FAILED_MESSAGES} RETURNING id"
    ))
});

static DELETE_MESSAGES: LazyLock<Sql> =
    LazyLock::new(|| Sql::new(&format!("DELETE FROM sender_log WHERE {FAILED_MESSAGES}")));

/// A save with all that a decision needs.
pub(super) struct LoadedSave {
    pub(super) save: SaveRow,
    pub(super) story: KnownStory,
    pub(super) message: Option<SentMessage>,
}

/// The next values of a save's changeable columns.
#[derive(Serialize)]
pub(super) struct SaveUpdate {
    pub(super) id: i64,
    #[serde(flatten)]
    pub(super) result: SaveResult,
    pub(super) refusals: i64,
    pub(super) refused_at: Option<Millis>,
    pub(super) fault: Option<String>,
}

/// The next values of a row of `sender_stories`.
#[derive(Serialize)]
pub(super) struct StoryUpdate {
    story_id: String,
    generation: String,
    read_at: Option<Millis>,
    snapshot: Option<String>,
    last_state: String,
}

/// The ids of the first of these rows that fit into a step, and how many rows that covers. Each row begins with an
/// id or `NULL`, and a size.
fn within_limits(rows: &[Row], max_rows: usize) -> Result<(Vec<i64>, usize), sqlx::Error> {
    let (mut ids, mut covered, mut bytes) = (Vec::new(), 0, 0);
    for row in rows.iter().take(max_rows) {
        if bytes >= MAX_BYTES {
            break;
        }
        ids.extend(row.int_or_null(0)?);
        bytes += row.int(1)?;
        covered += 1;
    }
    Ok((ids, covered))
}

/// The tables of one target, in a transaction that has the lock for saves.
pub(super) struct SaveTables<'a> {
    pub(super) conn: Conn<'a>,
    pub(super) target: &'a Target,
    /// The present value for `sender_stories.generation`.
    pub(super) generation: String,
}

impl SaveTables<'_> {
    fn max_rows(&self) -> usize {
        if self.conn.is_postgres() {
            MAX_ROWS_ON_POSTGRES
        } else {
            MAX_ROWS_ON_SQLITE
        }
    }

    /// Loads the first of the saves that [`UNSETTLED`] has found. The flag says whether more may wait.
    pub(super) async fn load_unsettled(
        &mut self,
        found: &[Row],
    ) -> Result<(Vec<LoadedSave>, bool), OutboxError> {
        let (ids, covered) = within_limits(found, self.max_rows())?;
        Ok((
            self.load(&ids).await?,
            covered < found.len() || covered == self.max_rows(),
        ))
    }

    /// Loads the next save of each story from `first_story` on, and names the story at which a further step goes on.
    /// `None` if too many saves are pending.
    pub(super) async fn load_next(
        &mut self,
        first_story: &str,
    ) -> Result<Option<(Vec<LoadedSave>, Option<String>)>, OutboxError> {
        let args = [self.target.as_str(), first_story].map(Arg::Text);
        let replies = self.conn.batch(&[(&PENDING, &args[..1]), (&NEXT, &args)]).await?;
        let [pending, next] = &replies[..] else {
            return Err(sqlx::Error::RowNotFound.into());
        };
        let pending = pending.rows.first().ok_or(sqlx::Error::RowNotFound)?.int(0)?;
        if pending.unsigned_abs() >= (MAX_PENDING_STEPS * self.max_rows()) as u64 {
            return Ok(None);
        }
        let (ids, covered) = within_limits(&next.rows, self.max_rows())?;
        let next_story = next.rows.get(covered).map(|row| row.text(2)).transpose()?;
        Ok(Some((self.load(&ids).await?, next_story)))
    }

    async fn load(&mut self, ids: &[i64]) -> Result<Vec<LoadedSave>, OutboxError> {
        if ids.is_empty() {
            return Ok(Vec::new());
        }
        let ids = write::rows(&Vec::from_iter(ids.iter().map(|id| [id])));
        let rows = self.conn.rows(&LOAD, &[Arg::Text(&ids)]).await?;
        rows.into_iter().map(|row| self.read(&row)).collect()
    }

    fn read(&self, row: &Row) -> Result<LoadedSave, OutboxError> {
        let save = SaveRow {
            id: row.int(0)?,
            save_key: row.text(1)?,
            story_id: row.text(2)?,
            state: SaveState::parse(&row.text(3)?)?,
            message_type: row.text(4)?,
            originating_system: row.bytes(5)?,
            topic: row.text_or_null(6)?.filter(|topic| !topic.is_empty()),
            created_at: Millis(row.int(7)?),
            message_id: row.text_or_null(8)?,
            refusals: row.int(9)?,
            refused_at: row.int_or_null(10)?.map(Millis),
            fault: row.text_or_null(11)?,
            payload: row.bytes_or_null(12)?.unwrap_or_default(),
            trace: trace::read(row, 22)?,
        };
        let last_state = row.text_or_null(16)?;
        let story = KnownStory {
            is_stale: row.text_or_null(13)?.is_some_and(|it| it != self.generation),
            read_at: row.int_or_null(14)?.map(Millis),
            snapshot: row.text_or_null(15)?.and_then(AcceptedSnapshot::parse),
            last_state: last_state
                .and_then(|it| serde_json::from_str(&it).ok())
                .unwrap_or_default(),
        };
        let detail = row.text_or_null(20)?.unwrap_or_default();
        let message = match row.text_or_null(17)?.as_deref().and_then(State::parse) {
            Some(state) => Some(SentMessage {
                state,
                status: row.int_or_null(18)?,
                reason: row.text_or_null(19)?.map(|rule| SaveReason::new(&rule, detail)),
                envelope: row.bytes(21)?,
            }),
            None => None,
        };
        Ok(LoadedSave { save, story, message })
    }

    pub(super) fn story_update(&self, story_id: &str, story: KnownStory) -> StoryUpdate {
        StoryUpdate {
            story_id: story_id.to_owned(),
            generation: if story.is_stale {
                String::new()
            } else {
                self.generation.clone()
            },
            read_at: story.read_at,
            snapshot: story.snapshot.map(|it| it.envelope),
            last_state: json!(story.last_state).to_string(),
        }
    }

    pub(super) async fn write(
        &mut self,
        saves: &[SaveUpdate],
        stories: &[StoryUpdate],
    ) -> Result<(), OutboxError> {
        if !stories.is_empty() {
            let args = [Arg::Text(&write::rows(stories)), Arg::Text(self.target.as_str())];
            self.conn.run(&WRITE_STORIES, &args).await?;
        }
        if !saves.is_empty() {
            self.conn
                .run(&WRITE_SAVES, &[Arg::Text(&write::rows(saves))])
                .await?;
        }
        Ok(())
    }

    /// Deletes refused messages that are built again, so that they do not count as failures or hold their groups.
    pub(super) async fn delete_messages(&mut self, keys: &[String]) -> Result<(), OutboxError> {
        if keys.is_empty() {
            return Ok(());
        }
        lock::add_relays_lock(&mut self.conn).await?;
        let keys = write::rows(&Vec::from_iter(keys.iter().map(|key| [key])));
        let args = [keys.as_str(), self.target.as_str()].map(Arg::Text);
        let left = self.conn.rows(&LEAVE_GROUPS, &args).await?;
        let ids = left.iter().map(|row| row.int(0)).collect::<Result<Vec<_>, _>>()?;
        write::move_up(&mut self.conn, ids.into_iter()).await?;
        self.conn.run(&DELETE_MESSAGES, &args).await?;
        Ok(())
    }
}
