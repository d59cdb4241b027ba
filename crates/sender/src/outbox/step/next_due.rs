//! Finds out when a target's next message is due, so that the relay knows how long it may sleep.

use std::sync::LazyLock;

use storybus_protocol::time::Millis;

use super::super::OutboxError;
use super::super::byte_limit::within_byte_limit;
use super::super::conn::{Arg, Conn, Row, Sql};
use super::{ClaimRequest, StepOutcome, UNTIL_RELEASED, ids};

/// How many messages beyond the horizon one step makes due earlier.
const MOVED_AT_ONCE: i64 = 256;

/// Reads when the first and the last placed message of the target `$1` are due. Held messages do not count.
pub(in crate::outbox) static NEXT_DUE: LazyLock<Sql> = LazyLock::new(|| {
    let placed =
        format!("target = $1 AND turn = 'first' AND state = 'pending' AND due_at < {UNTIL_RELEASED}");
    Sql::new(&format!(
        "SELECT (SELECT min(due_at) FROM sender_log WHERE {placed}), (SELECT max(due_at) FROM sender_log WHERE {placed})"
    ))
});

/// Does what [`NEXT_DUE`] does among the ids `$1`, for the target `$2`.
pub(in crate::outbox) static NEXT_DUE_AMONG: LazyLock<Sql> = LazyLock::new(|| {
    Sql::new(&format!(
        "SELECT min(due_at), max(due_at) FROM sender_log
         WHERE id {{in}} SELECT CAST(value ->> 'id' AS BIGINT) FROM {{rows}} {{end}} AND COALESCE(target, '') = $2 AND COALESCE(turn, '') = 'first'
           AND state || '' = 'pending' AND COALESCE(due_at, 0) < {UNTIL_RELEASED}"
    ))
});

/// Reads the ids of up to `$3` messages of the target `$1` that are due after the time `$2`.
pub(in crate::outbox) static BEYOND_HORIZON: LazyLock<Sql> = LazyLock::new(|| {
    Sql::new(&within_byte_limit(&format!(
        "SELECT id FROM sender_log WHERE target = $1 AND turn = 'first' AND state = 'pending'
           AND due_at > $2 AND due_at < {UNTIL_RELEASED} ORDER BY due_at DESC LIMIT $3"
    )))
});

/// Moves those of the ids `$1` that are due after the time `$3`. An unclaimed message becomes due at `$2`, which is now.
/// A claimed one becomes due at `$4`, when a lease that began now would end, because its attempt may still run.
pub(in crate::outbox) static MOVE_EARLIER: LazyLock<Sql> = LazyLock::new(|| {
    Sql::new(&format!(
        "UPDATE sender_log SET due_at = CASE WHEN lease_owner IS NULL THEN $2 ELSE $4 END,
            lease_until = CASE WHEN lease_owner IS NULL THEN NULL ELSE $4 END
         WHERE id {{in}} SELECT CAST(value ->> 'id' AS BIGINT) FROM {{rows}} {{end}} AND COALESCE(turn, '') = 'first' AND state || '' = 'pending'
           AND COALESCE(due_at, 0) > $3 AND COALESCE(due_at, 0) < {UNTIL_RELEASED}"
    ))
});

/// Notes when the next message is due, from the rows of [`NEXT_DUE`] or [`NEXT_DUE_AMONG`].
///
/// It also moves the messages that are due beyond the horizon. They would otherwise wait for as long as the database's
/// clock was set back.
pub(super) async fn note(
    conn: &mut Conn<'_>,
    request: &ClaimRequest<'_>,
    now: Millis,
    candidates: Option<&[i64]>,
    due: &[Row],
    outcome: &mut StepOutcome,
) -> Result<(), OutboxError> {
    let (first, last) = match due.first() {
        Some(row) => (row.int_or_null(0)?.map(Millis), row.int_or_null(1)?.map(Millis)),
        None => (None, None),
    };
    if let Some(first) = first {
        outcome.note_due_in(now.until(first));
    }
    let horizon = now.plus(request.horizon);
    if last.is_some_and(|last| last > horizon) {
        let rows = match candidates {
            None => {
                let args = [
                    Arg::Text(request.target),
                    Arg::Int(horizon.0),
                    Arg::Int(MOVED_AT_ONCE),
                ];
                let rows = conn.rows(&BEYOND_HORIZON, &args).await?;
                ids(&rows
                    .iter()
                    .map(|row: &Row| row.int(0))
                    .collect::<Result<Vec<_>, _>>()?)
            }
            Some(candidates) => ids(candidates),
        };
        let lease_end = now.plus(request.lease);
        let args = [
            Arg::Text(&rows),
            Arg::Int(now.0),
            Arg::Int(horizon.0),
            Arg::Int(lease_end.0),
        ];
        conn.run(&MOVE_EARLIER, &args).await?;
        outcome.has_more_work = true;
    }
    Ok(())
}
