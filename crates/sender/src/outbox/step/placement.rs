//! Gives new messages their positions in their groups.
//!
//! They are placed only on demand, so a backlog of a million rows makes no step slower.

use std::sync::LazyLock;

use storybus_protocol::time::Millis;

use super::super::byte_limit::within_byte_limit;
use super::super::conn::{Arg, Conn, Row, Sql};
use super::super::write::{HAS_FIRST, unfinished_of_group};
use super::{ClaimRequest, count};

/// The fewest rows that one statement places. Many of them may belong to one group, which has only one first message.
pub(super) const PLACED_AT_ONCE: usize = 256;
/// How often one step looks for due messages again, after it has placed or parked some. This keeps the step short.
pub(super) const MAX_FURTHER_LOOKS: usize = 5;

/// This query reads the ids of the `$2` oldest new messages of the target `$1`. With an equality for the target,
/// PostgreSQL could take their order from the primary key, and read all delivered messages.
pub(super) const OLDEST_NEW: &str = "SELECT n.id FROM sender_log AS n {by sender_log_new}
    WHERE n.target BETWEEN $1 AND $1 AND n.turn = 'new' ORDER BY n.target, n.id LIMIT $2";

/// The position of a new row of `sender_log`: it waits if its group has a first message, or an earlier unfinished one.
pub(super) fn position() -> String {
    let line = unfinished_of_group("sender_log.target", "sender_log.order_group", "");
    format!(
        "CASE WHEN order_group IS NULL THEN 'first'
            WHEN (SELECT l.id {line} LIMIT 1) < id THEN 'waiting'
            WHEN {HAS_FIRST} THEN 'waiting'
            ELSE 'first' END"
    )
}

/// Places a target's oldest new rows. PostgreSQL leaves their payloads where they are, so it needs no limit of bytes.
fn place(further_assignments: &str, returning: &str) -> Sql {
    let assignments = format!("turn = {}{further_assignments}", position());
    let update =
        |ids: &str| format!("UPDATE sender_log SET {assignments} WHERE id {{in}} {ids} {{end}}{returning}");
    Sql::each(&update(&within_byte_limit(OLDEST_NEW)), &update(OLDEST_NEW))
}

/// Places the `$2` oldest new messages of the target `$1`.
pub(in crate::outbox) static PLACE: LazyLock<Sql> = LazyLock::new(|| place("", ""));

/// Does what [`PLACE`] does, and makes those messages due before the time `$3`.
pub(in crate::outbox) static PLACE_AHEAD: LazyLock<Sql> = LazyLock::new(|| {
    place(
        ", due_at = CASE WHEN due_at < $3 THEN due_at ELSE $3 - 1 END",
        " RETURNING turn",
    )
});

/// Lets new messages go first in the next step, after retries have filled this one. Otherwise a new message would
/// wait for as long as any retry is due.
pub(super) async fn place_ahead(
    conn: &mut Conn<'_>,
    request: &ClaimRequest<'_>,
    due_at: Millis,
) -> Result<(), sqlx::Error> {
    let mut limit = count(request.max_messages);
    for _ in 0..MAX_FURTHER_LOOKS {
        let args = [Arg::Text(request.target), Arg::Int(limit), Arg::Int(due_at.0)];
        let placed = conn.rows(&PLACE_AHEAD, &args).await?;
        let is_first = |row: &Row| row.text(0).is_ok_and(|turn| turn == "first");
        if placed.is_empty() || placed.iter().any(is_first) {
            break;
        }
        // These all wait in their groups, perhaps behind the failing messages.
        limit = count(PLACED_AT_ONCE);
    }
    Ok(())
}
