//! When there is something to do next.

use std::sync::LazyLock;

use super::super::OutboxError;
use super::super::byte_limit::within_byte_limit;
use super::super::conn::{Arg, Conn, Row, Sql};
use super::{Stepped, UNTIL_RELEASED, Want, ids};

/// How many rows are brought nearer by one step.
const NEARER_AT_ONCE: i64 = 256;

pub(in crate::outbox) static NEXT_DUE: LazyLock<Sql> = LazyLock::new(|| {
    let placed =
        format!("target = $1 AND turn = 'first' AND state = 'pending' AND due_at < {UNTIL_RELEASED}");
    Sql::new(&format!(
        "SELECT (SELECT min(due_at) FROM sender_log WHERE {placed}), (SELECT max(due_at) FROM sender_log WHERE {placed})"
    ))
});

/// The same of given messages.
pub(in crate::outbox) static ONLY_NEXT_DUE: LazyLock<Sql> = LazyLock::new(|| {
    Sql::new(&format!(
        "SELECT min(due_at), max(due_at) FROM sender_log
         WHERE id IN (SELECT CAST(value ->> 'id' AS BIGINT) FROM {{rows}}) AND COALESCE(target, '') = $2 AND COALESCE(turn, '') = 'first'
           AND state || '' = 'pending' AND COALESCE(due_at, 0) < {UNTIL_RELEASED}"
    ))
});

pub(in crate::outbox) static FAR_AHEAD: LazyLock<Sql> = LazyLock::new(|| {
    Sql::new(&within_byte_limit(&format!(
        "SELECT id FROM sender_log WHERE target = $1 AND turn = 'first' AND state = 'pending'
           AND due_at > $2 AND due_at < {UNTIL_RELEASED} ORDER BY due_at DESC LIMIT $3"
    )))
});

/// What nobody has is due now; what somebody has is due when a lease that began now would be over. Written so that no index but that of the ids can
/// be taken.
pub(in crate::outbox) static NEARER: LazyLock<Sql> = LazyLock::new(|| {
    Sql::new(&format!(
        "UPDATE sender_log SET due_at = CASE WHEN lease_owner IS NULL THEN $2 ELSE $4 END,
            lease_until = CASE WHEN lease_owner IS NULL THEN NULL ELSE $4 END
         WHERE id IN (SELECT CAST(value ->> 'id' AS BIGINT) FROM {{rows}}) AND COALESCE(turn, '') = 'first' AND state || '' = 'pending'
           AND COALESCE(due_at, 0) > $3 AND COALESCE(due_at, 0) < {UNTIL_RELEASED}"
    ))
});

/// Learns from the rows of [`NEXT_DUE`] or [`ONLY_NEXT_DUE`] when the next message is due. What is due so far ahead that no pause and no
/// lease can have put it there is brought nearer: the database's clock has been set back since.
pub(super) async fn learn(
    conn: &mut Conn<'_>,
    want: &Want<'_>,
    now: i64,
    lines: Option<&[i64]>,
    due: &[Row],
    done: &mut Stepped,
) -> Result<(), OutboxError> {
    let (first, last) = match due.first() {
        Some(row) => (row.int_or_null(0)?, row.int_or_null(1)?),
        None => (None, None),
    };
    if let Some(due) = first {
        done.is_due_in(due.saturating_sub(now).max(0));
    }
    let far = now.saturating_add(want.far);
    if last.is_some_and(|last| last > far) {
        let rows = match lines {
            None => {
                let args = [Arg::Text(want.target), Arg::Int(far), Arg::Int(NEARER_AT_ONCE)];
                let rows = conn.rows(&FAR_AHEAD, &args).await?;
                ids(&rows
                    .iter()
                    .map(|row: &Row| row.int(0))
                    .collect::<Result<Vec<_>, _>>()?)
            }
            Some(lines) => ids(lines),
        };
        let lease_over = now.saturating_add(want.lease);
        let args = [
            Arg::Text(&rows),
            Arg::Int(now),
            Arg::Int(far),
            Arg::Int(lease_over),
        ];
        conn.run(&NEARER, &args).await?;
        done.more = true;
    }
    Ok(())
}
