//! Writes a row's state for relays and operators, unless the row has changed since they read it. If the message leaves
//! its order group, the next one becomes first.
//!
//! Call these functions only in a transaction that [`super::lock::begin`] has begun.

use std::sync::LazyLock;

use serde::Serialize;
use storybus_protocol::time::Millis;

use super::conn::{Arg, Conn, Reply, Sql, Statement};
use super::{LastAnswer, State};

/// A message's position in its order group, as the column `turn` has it. Only the placing writes `waiting`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Position {
    /// A relay has yet to place it.
    New,
    /// It is the one message of its group that may be sent.
    First,
}

/// The next values of a row's changeable columns, which have the names of these fields.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct RowUpdate {
    pub(crate) id: i64,
    /// The update applies only while the row has this fence.
    pub(crate) fence: i64,
    /// The update applies only while this relay has the claim. It is empty for a row without a claim.
    pub(crate) owner: String,
    /// For the result of a follower, the id and the fence of its run's first message. The update applies only while that
    /// claim holds too. Otherwise a follower could be delivered while an earlier message is pending, and the resend after
    /// a restore of the bus would reorder them.
    pub(crate) first_claim: Option<(i64, i64)>,
    /// The fence afterwards. The result of a claim keeps it and any other write raises it, so the two can be told apart.
    pub(crate) next_fence: i64,
    pub(crate) state: State,
    /// With `None`, the message leaves its group.
    pub(crate) turn: Option<Position>,
    pub(crate) attempts: i64,
    pub(crate) round_attempts: i64,
    pub(crate) rounds_since: Option<Millis>,
    pub(crate) round_renewals: i64,
    pub(crate) due_at: Millis,
    pub(crate) unsure_since: Option<Millis>,
    pub(crate) finished_at: Option<Millis>,
    #[serde(flatten)]
    pub(crate) last: LastAnswer,
}

/// Applies the updates `$1`, and ends their claims. It leaves a delivered or refused message alone.
pub(super) static WRITE: LazyLock<Sql> = LazyLock::new(|| {
    Sql::new(
        "UPDATE sender_log SET state = v.to_state, turn = v.to_turn, attempts = v.to_attempts, round_attempts = v.to_round_attempts,
            rounds_since = v.to_rounds_since, round_renewals = v.to_renewals, due_at = v.to_due_at, unsure_since = v.to_unsure_since, finished_at = v.to_finished_at, fence = v.to_fence,
            last_status = v.to_status, last_outcome = v.to_outcome, last_rule = v.to_rule, last_detail = v.to_detail,
            first_attempt_at = COALESCE(first_attempt_at, CASE WHEN v.to_attempts > 0 THEN last_attempt_at END),
            lease_owner = NULL, lease_until = NULL
         FROM (SELECT CAST(value ->> 'id' AS BIGINT) AS of_id, CAST(value ->> 'fence' AS BIGINT) AS of_fence, value ->> 'owner' AS of_owner,
                CAST(value ->> 'next_fence' AS BIGINT) AS to_fence,
                CAST(value -> 'first_claim' ->> 0 AS BIGINT) AS first_id, CAST(value -> 'first_claim' ->> 1 AS BIGINT) AS first_fence,
                value ->> 'state' AS to_state, value ->> 'turn' AS to_turn, CAST(value ->> 'attempts' AS BIGINT) AS to_attempts,
                CAST(value ->> 'round_attempts' AS BIGINT) AS to_round_attempts, CAST(value ->> 'rounds_since' AS BIGINT) AS to_rounds_since,
                CAST(value ->> 'round_renewals' AS BIGINT) AS to_renewals,
                CAST(value ->> 'due_at' AS BIGINT) AS to_due_at, CAST(value ->> 'unsure_since' AS BIGINT) AS to_unsure_since,
                CAST(value ->> 'finished_at' AS BIGINT) AS to_finished_at, CAST(value ->> 'status' AS BIGINT) AS to_status,
                value ->> 'outcome' AS to_outcome, value ->> 'rule' AS to_rule, value ->> 'detail' AS to_detail FROM {rows}) AS v
         WHERE id = v.of_id AND fence = v.of_fence AND COALESCE(lease_owner, '') = v.of_owner AND state || '' NOT IN ('delivered', 'refused')
           AND (v.first_id IS NULL OR v.first_fence = (SELECT f.fence FROM sender_log AS f WHERE f.id = v.first_id))
         RETURNING id",
    )
});

/// Makes the unfinished message with the lowest id first, in the group of each of the ids `$1`, if that has no first
/// one. A message that is placed later has a higher id, unless it was resent after its group had gone on.
pub(super) static MOVE_UP: LazyLock<Sql> = LazyLock::new(|| {
    let line = unfinished_of_group("v.of_target", "v.of_group", "");
    Sql::new(&format!(
        "UPDATE sender_log SET turn = 'first'
         WHERE id {{in}} SELECT (SELECT l.id {line} LIMIT 1)
                      FROM (SELECT DISTINCT m.target AS of_target, m.order_group AS of_group FROM sender_log AS m
                            WHERE m.id {{in}} SELECT CAST(value ->> 0 AS BIGINT) FROM {{rows}} {{end}}) AS v {{end}}
           AND NOT {HAS_FIRST}"
    ))
});

/// This condition says whether the group of a row of `sender_log` has a first message. The limit keeps PostgreSQL from
/// reading the first messages of all groups.
pub(super) const HAS_FIRST: &str = "EXISTS (SELECT 1 FROM sender_log AS f
    WHERE f.target = sender_log.target AND f.order_group = sender_log.order_group AND f.turn = 'first' LIMIT 1 OFFSET 0)";

/// The clauses from `FROM` to `ORDER BY` that read the unfinished messages `l` of a group, in their order.
///
/// With an equality for the group, PostgreSQL could take that order from the primary key, and read all other messages.
pub(super) fn unfinished_of_group(target: &str, group: &str, condition: &str) -> String {
    format!(
        "FROM sender_log AS l {{by sender_log_line}}
         WHERE l.target = {target} AND l.order_group BETWEEN {group} AND {group} AND l.turn IS NOT NULL {condition}
         ORDER BY l.order_group, l.id"
    )
}

/// Writes the rows that are still as they were read, and returns their ids.
pub(crate) async fn write(conn: &mut Conn<'_>, updates: &[RowUpdate]) -> Result<Vec<i64>, sqlx::Error> {
    Ok(write_then(conn, updates, &[]).await?.0)
}

/// Does what [`write()`] does. It also runs the statements `then` in the same round trip, and returns their replies.
pub(super) async fn write_then(
    conn: &mut Conn<'_>,
    updates: &[RowUpdate],
    then: &[Statement<'_>],
) -> Result<(Vec<i64>, Vec<Reply>), sqlx::Error> {
    let leaving = Vec::from_iter(updates.iter().filter(|it| it.turn.is_none()).map(|it| [it.id]));
    let lists = [rows(updates), rows(&leaving)];
    let args = lists.each_ref().map(|list| [Arg::Text(list)]);
    let mut statements: Vec<Statement<'_>> = Vec::new();
    statements.extend((!updates.is_empty()).then_some((&*WRITE, &args[0][..])));
    statements.extend((!leaving.is_empty()).then_some((&*MOVE_UP, &args[1][..])));
    let mut replies = conn.batch(&[&statements, then].concat()).await?;
    let later = replies.split_off(statements.len());
    let written = replies.iter().flat_map(|reply| &reply.rows).map(|row| row.int(0));
    Ok((written.collect::<Result<_, _>>()?, later))
}

/// Gives the group of each of these messages a first one, if it has none.
pub(crate) async fn move_up(conn: &mut Conn<'_>, ids: impl Iterator<Item = i64>) -> Result<(), sqlx::Error> {
    let ids = rows(&Vec::from_iter(ids.map(|id| [id])));
    conn.defer(&MOVE_UP, &[Arg::Text(&ids)]).await
}

/// A list as one parameter.
pub(crate) fn rows<T: Serialize>(of: &[T]) -> String {
    // Nothing that is passed here can fail to be written as JSON: numbers, texts and flat structs.
    serde_json::to_string(of).unwrap_or_else(|_| String::from("[]"))
}
