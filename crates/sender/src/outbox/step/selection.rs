//! Finds what to claim for a relay that sends only selected messages, as `storybus send` does.
//!
//! It places those messages and the first ones of their groups. All other new messages stay for a running relay.

use std::sync::LazyLock;
use std::time::Duration;

use storybus_protocol::time::Millis;

use super::super::OutboxError;
use super::super::byte_limit::within_byte_limit;
use super::super::conn::{Arg, Conn, Sql};
use super::super::enqueue::parse_state;
use super::super::write;
use super::held::HOLDS;
use super::{Blocker, MessageProgress, StepOutcome, UNTIL_RELEASED, WHILE_HELD, ids};

/// Places those of the ids `$1` that have no group. Its `COALESCE` leaves the database only the index of the ids, because
/// the index of new messages may have a whole backlog.
pub(in crate::outbox) static PLACE_SELECTED: LazyLock<Sql> = LazyLock::new(|| {
    let new = "SELECT id FROM sender_log
        WHERE id {in} SELECT CAST(value ->> 'id' AS BIGINT) FROM {rows} {end} AND COALESCE(turn, '') = 'new' AND COALESCE(order_group, '') = ''";
    let update = |ids: &str| format!("UPDATE sender_log SET turn = 'first' WHERE id {{in}} {ids} {{end}}");
    Sql::each(&update(&within_byte_limit(new)), &update(new))
});

/// Reads each selected message `r`, with the first message `f` of its group, and the original `o` for which it is held.
pub(in crate::outbox) static SELECTED_PROGRESS: LazyLock<Sql> = LazyLock::new(|| {
    Sql::new(&format!(
        "SELECT r.id, r.state, r.turn, r.target, r.order_group, f.id, f.state, f.due_at, COALESCE(f.lease_owner, ''), f.key,
            r.due_at, COALESCE(r.lease_owner, ''), o.id, o.state, o.due_at, COALESCE(o.lease_owner, ''), o.key
         FROM (SELECT CAST(value ->> 'id' AS BIGINT) AS of_id FROM {{rows}}) AS v
         JOIN sender_log AS r ON r.id = v.of_id
         LEFT JOIN sender_log AS f ON f.target = r.target AND f.order_group = r.order_group AND f.turn = 'first' AND r.turn IS NOT NULL
         LEFT JOIN sender_log AS o ON r.due_at = {UNTIL_RELEASED} AND o.target = r.target AND o.key = r.last_detail AND {HOLDS}
         ORDER BY r.id"
    ))
});

/// Notes how far each selected message is. Returns the ids that may be claimed for them: each one's own, or that of the
/// first message of its group.
pub(super) async fn find_candidates(
    conn: &mut Conn<'_>,
    selected: &[i64],
    now: Millis,
    horizon: Duration,
    outcome: &mut StepOutcome,
) -> Result<Vec<i64>, OutboxError> {
    if selected.is_empty() {
        return Ok(Vec::new());
    }
    let selected = ids(selected);
    conn.defer(&PLACE_SELECTED, &[Arg::Text(&selected)]).await?;
    let mut found = conn.rows(&SELECTED_PROGRESS, &[Arg::Text(&selected)]).await?;
    let mut without_first = Vec::new();
    for row in &found {
        let (position, group, first_id) = (row.text_or_null(2)?, row.text_or_null(4)?, row.int_or_null(5)?);
        if let (Some(_), Some(_), None) = (position, group, first_id) {
            without_first.push(row.int(0)?);
        }
    }
    if !without_first.is_empty() {
        write::move_up(conn, without_first.into_iter()).await?;
        found = conn.rows(&SELECTED_PROGRESS, &[Arg::Text(&selected)]).await?;
    }
    let due_in = |due_at: i64| match now.until(Millis(due_at)) {
        _ if due_at == UNTIL_RELEASED => WHILE_HELD,
        // `next_due` is about to move such a message.
        due_in if due_in > horizon => Duration::ZERO,
        due_in => due_in,
    };
    let mut candidates = Vec::with_capacity(found.len());
    for row in found {
        let id = row.int(0)?;
        let blocker_at = |column: usize| -> Result<Option<Blocker>, OutboxError> {
            Ok(match row.int_or_null(column)? {
                Some(other) if other != id => Some(Blocker {
                    id: other,
                    key: row.text(column + 4)?,
                    state: parse_state(&row.text(column + 1)?)?,
                    due_in: due_in(row.int(column + 2)?),
                    is_claimed: !row.text(column + 3)?.is_empty(),
                }),
                _ => None,
            })
        };
        let first_of_group = blocker_at(5)?;
        candidates.push(first_of_group.as_ref().map_or(id, |first| first.id));
        outcome.progress.push(MessageProgress {
            id,
            target: row.text(3)?,
            group: row.text_or_null(4)?,
            state: parse_state(&row.text(1)?)?,
            due_in: due_in(row.int(10)?),
            is_claimed: !row.text(11)?.is_empty(),
            first_of_group,
            original: blocker_at(12)?,
        });
    }
    candidates.sort_unstable();
    candidates.dedup();
    Ok(candidates)
}
