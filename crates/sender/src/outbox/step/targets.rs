//! Finds the targets that have work, with one query. A relay may have a thousand targets, of which few have messages.

use std::collections::HashMap;
use std::sync::LazyLock;
use std::time::Duration;

use storybus_protocol::time::Millis;

use super::super::OutboxError;
use super::super::conn::{Row, Sql};
use super::UNTIL_RELEASED;

/// The body of a recursive query called `name`, which lists the targets of the rows for which `condition` holds. It
/// jumps from one target to the next in `index`, where `DISTINCT` would read every row.
pub(in crate::outbox) fn target_names(name: &str, index: &str, condition: &str) -> String {
    let rows = format!("sender_log AS s {{by {index}}} WHERE {condition}");
    format!(
        "SELECT (SELECT s.target FROM {rows} ORDER BY s.target LIMIT 1)
         UNION ALL
         SELECT (SELECT s.target FROM {rows} AND s.target > {name}.target ORDER BY s.target LIMIT 1)
         FROM {name} WHERE {name}.target IS NOT NULL"
    )
}

/// Reads a row without times for each target that has new messages. For each target with placed ones, it reads the
/// earliest `due_at`, the latest one of a message that is not held, and the latest of all.
pub(in crate::outbox) static TARGETS: LazyLock<Sql> = LazyLock::new(|| {
    Sql::new(&format!(
        "WITH RECURSIVE new_ones(target) AS ({}), firsts(target) AS ({})
         SELECT n.target, CAST(NULL AS BIGINT), CAST(NULL AS BIGINT), CAST(NULL AS BIGINT) FROM new_ones AS n WHERE n.target IS NOT NULL
         UNION ALL
         SELECT f.target,
            (SELECT min(d.due_at) FROM sender_log AS d WHERE d.target = f.target AND d.turn = 'first' AND d.state = 'pending'),
            (SELECT max(d.due_at) FROM sender_log AS d
             WHERE d.target = f.target AND d.turn = 'first' AND d.state = 'pending' AND d.due_at < {UNTIL_RELEASED}),
            (SELECT max(d.due_at) FROM sender_log AS d WHERE d.target = f.target AND d.turn = 'first' AND d.state = 'pending')
         FROM firsts AS f WHERE f.target IS NOT NULL",
        target_names("new_ones", "sender_log_new", "s.turn = 'new'"),
        target_names("firsts", "sender_log_due", "s.turn = 'first' AND s.state = 'pending'"),
    ))
});

/// A summary of one target's pending messages.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct TargetBacklog {
    /// Whether some message has not been placed yet.
    has_new: bool,
    /// When the first and the last of the placed messages are due.
    due: Option<(Millis, Millis)>,
    /// Whether some message waits for its original.
    pub(super) has_held: bool,
}

impl TargetBacklog {
    /// The time until a step has work for this target. Placing a new message is work, and so is moving one that is due
    /// beyond the `horizon`.
    pub(super) fn due_in(&self, now: Millis, horizon: Duration) -> Option<Duration> {
        match self.due {
            _ if self.has_new => Some(Duration::ZERO),
            Some((_, last)) if last > now.plus(horizon) => Some(Duration::ZERO),
            Some((first, _)) => Some(now.until(first)),
            None => None,
        }
    }
}

/// The backlog of each target that has one, from the rows of [`TARGETS`].
pub(super) fn backlogs(rows: &[Row]) -> Result<HashMap<String, TargetBacklog>, OutboxError> {
    let mut targets: HashMap<String, TargetBacklog> = HashMap::new();
    for row in rows {
        let backlog = targets.entry(row.text(0)?).or_default();
        match (row.int_or_null(1)?, row.int_or_null(2)?) {
            (Some(first), Some(last)) => backlog.due = Some((Millis(first), Millis(last))),
            // All its placed messages are held.
            (Some(_), None) => {}
            (None, _) => backlog.has_new = true,
        }
        backlog.has_held |= row.int_or_null(3)? == Some(UNTIL_RELEASED);
    }
    Ok(targets)
}
