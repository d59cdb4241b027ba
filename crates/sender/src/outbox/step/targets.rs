//! Which targets have something to do: a relay may have a thousand, of which few have messages.

use std::collections::HashMap;
use std::sync::LazyLock;

use super::super::OutboxError;
use super::super::conn::{Conn, Sql};
use super::UNTIL_RELEASED;

/// A recursive query for the targets of the rows that are so, each found by one search in the index behind the one before. `name` is the query's own.
pub(in crate::outbox) fn target_names(name: &str, index: &str, so: &str) -> String {
    let rows = format!("sender_log AS s {{by {index}}} WHERE {so}");
    format!(
        "SELECT (SELECT s.target FROM {rows} ORDER BY s.target LIMIT 1)
         UNION ALL
         SELECT (SELECT s.target FROM {rows} AND s.target > {name}.target ORDER BY s.target LIMIT 1)
         FROM {name} WHERE {name}.target IS NOT NULL"
    )
}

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

/// What waits for a target.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Waiting {
    /// Something has not been placed yet.
    new: bool,
    /// When the first and the last of what is placed are due.
    due: Option<(i64, i64)>,
    /// Some message waits for its original.
    pub(super) has_held: bool,
}

impl Waiting {
    /// Whether there is something to do now; else in how many milliseconds there will be. What is due in more than `far` is to be brought nearer.
    pub(super) fn due_in(&self, now: i64, far: i64) -> Option<i64> {
        match self.due {
            _ if self.new => Some(0),
            Some((_, last)) if last > now.saturating_add(far) => Some(0),
            Some((first, _)) => Some(first.saturating_sub(now).max(0)),
            None => None,
        }
    }
}

/// What waits, for each target for which something does.
pub(super) async fn waiting(conn: &mut Conn<'_>) -> Result<HashMap<String, Waiting>, OutboxError> {
    let mut targets: HashMap<String, Waiting> = HashMap::new();
    for row in conn.rows(&TARGETS, &[]).await? {
        let waiting = targets.entry(row.text(0)?).or_default();
        match (row.int_or_null(1)?, row.int_or_null(2)?) {
            (Some(first), Some(last)) => waiting.due = Some((first, last)),
            (Some(_), None) => {}
            (None, _) => waiting.new = true,
        }
        waiting.has_held |= row.int_or_null(3)? == Some(UNTIL_RELEASED);
    }
    Ok(targets)
}
