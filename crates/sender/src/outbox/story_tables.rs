//! The purge of the tables of [saved stories](crate::stories). It keeps their refusals, and
//! deletes the snapshots that a delivered one has replaced.

use super::conn::{Arg, Conn, Sql};
use super::error::OutboxError;

/// What has become of the save `s`, whose message is `o`: the outbox's state, or `in_doubt` for a
/// refused snapshot of which an attempt may have arrived.
pub(crate) const OUTCOME: &str = "CASE WHEN o.state = 'refused' AND o.unsure_since IS NOT NULL
    AND (o.last_rule = 'operator.dropped' OR COALESCE(o.last_status, 0) NOT IN (400, 409, 413))
    THEN 'in_doubt' ELSE COALESCE(o.state, s.refusal, 'delivered') END";

/// How many rows one transaction looks at for old snapshots.
const ROWS_AT_ONCE: i64 = 1_000;

/// A program's role can have a schema of its own. The catalogue also lists tables that this role may
/// not use. A table next to another `sender_log` belongs to that, unless the search path says otherwise.
const FIND_IN_POSTGRES: &str = "
    WITH other_outboxes AS (SELECT relnamespace FROM pg_catalog.pg_class
        WHERE relname = 'sender_log' AND relkind IN ('r', 'p') AND oid <> CAST('sender_log' AS regclass))
    SELECT format('%I.%I', n.nspname, c.relname),
        CASE WHEN row_security_active(c.oid) THEN 'hidden'
            WHEN NOT EXISTS (SELECT 1 FROM other_outboxes) OR c.relnamespace =
                (SELECT relnamespace FROM pg_catalog.pg_class WHERE oid = CAST('sender_log' AS regclass))
            THEN 'own' ELSE 'shared' END
    FROM pg_catalog.pg_class AS c JOIN pg_catalog.pg_namespace AS n ON n.oid = c.relnamespace
    WHERE c.relname = 'storybus_stories' AND c.relkind IN ('r', 'p', 'v') AND c.relpersistence <> 't'
        AND (pg_table_is_visible(c.oid) OR c.relnamespace NOT IN (SELECT relnamespace FROM other_outboxes))
    ORDER BY 1";

/// The result of a purge.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PurgeReport {
    /// How many messages it has deleted.
    pub messages: u64,
    /// Each names rows that the purge has kept for lack of rights, and the right to grant.
    pub warnings: Vec<String>,
}

/// How far a purge can trust what it sees of a table.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Relation {
    /// All of its saves went into this outbox.
    Own,
    /// Its saves may be pending in another outbox of the database, and would look delivered here.
    Shared,
    /// Row-level security can hide its rows.
    Hidden,
}

/// A table `storybus_stories` that may have saves of this outbox.
pub(super) struct StoryTable {
    /// Quoted for SQL.
    pub(super) name: String,
    relation: Relation,
}

/// A story's key in its table. The default is before all of them.
#[derive(Default)]
pub(super) struct StoryPosition {
    target: String,
    story_id: String,
}

pub(super) async fn find(mut conn: Conn<'_>) -> Result<Vec<StoryTable>, OutboxError> {
    let sql = Sql::each(
        "SELECT name, 'own' FROM sqlite_master WHERE name = 'storybus_stories'",
        FIND_IN_POSTGRES,
    );
    let mut tables = Vec::new();
    for row in conn.rows(&sql, &[]).await? {
        let relation = match row.text(1)?.as_str() {
            "own" => Relation::Own,
            "shared" => Relation::Shared,
            _ => Relation::Hidden,
        };
        let name = row.text(0)?;
        tables.push(StoryTable { name, relation });
    }
    Ok(tables)
}

impl StoryTable {
    /// Copies each refusal into the table, where a save whose message is gone counts as delivered
    /// otherwise. False if that may have missed rows.
    pub(super) async fn keep_refusals(&self, mut conn: Conn<'_>) -> Result<bool, OutboxError> {
        let copy = Sql::new(&format!(
            "UPDATE {} AS s
             SET refusal = {OUTCOME}, refusal_rule = o.last_rule, refusal_detail = o.last_detail
             FROM sender_log AS o
             WHERE o.state = 'refused' AND o.target = s.target AND o.key = s.message_id AND s.refusal IS NULL",
            self.name
        ));
        conn.run(&copy, &[]).await?;
        Ok(self.relation != Relation::Hidden)
    }

    /// Deletes the replaced snapshots of the next stories. Returns the last of these stories, or `None`
    /// at the end.
    pub(super) async fn delete_old_snapshots(
        &self,
        mut conn: Conn<'_>,
        after: &StoryPosition,
    ) -> Result<Option<StoryPosition>, OutboxError> {
        if self.relation != Relation::Own {
            return Ok(None);
        }
        let table = &self.name;
        let start = [Arg::Text(&after.target), Arg::Text(&after.story_id)];
        let last_story = Sql::new(&format!(
            "SELECT target, story_id FROM (SELECT target, story_id FROM {table}
                WHERE (target, story_id) > ($1, $2) ORDER BY target, story_id LIMIT {ROWS_AT_ONCE}) AS page
             ORDER BY target DESC, story_id DESC LIMIT 1"
        ));
        let Some(row) = conn.row(&last_story, &start).await? else {
            return Ok(None);
        };
        let last = StoryPosition {
            target: row.text(0)?,
            story_id: row.text(1)?,
        };
        // Waiting for a program's rows could end its transaction in a deadlock.
        let without_waiting = if conn.is_postgres() {
            "FOR UPDATE OF replaced SKIP LOCKED"
        } else {
            ""
        };
        let delete = Sql::new(&format!(
            "DELETE FROM {table} WHERE (target, story_id, sequence_number) IN (
                SELECT replaced.target, replaced.story_id, replaced.sequence_number FROM {table} AS replaced
                WHERE (replaced.target, replaced.story_id) > ($1, $2)
                    AND (replaced.target, replaced.story_id) <= ($3, $4) AND replaced.sequence_number >= 0
                    AND replaced.sequence_number < (SELECT s.sequence_number FROM {table} AS s
                        LEFT JOIN sender_log AS o ON o.target = s.target AND o.key = s.message_id
                        WHERE s.target = replaced.target AND s.story_id = replaced.story_id
                            AND s.sequence_number > replaced.sequence_number AND {OUTCOME} = 'delivered'
                        ORDER BY s.sequence_number LIMIT 1)
                {without_waiting})"
        ));
        let end = [Arg::Text(&last.target), Arg::Text(&last.story_id)];
        conn.run(&delete, &[start, end].concat()).await?;
        Ok(Some(last))
    }
}
