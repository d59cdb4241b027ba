//! What the stored answers show about a target as a whole. They outlast a relay's memory, and commands can read them.

use std::time::Duration;

use super::OutboxError;
use super::conn::{Arg, Conn, Sql};

/// The time since a delivery to the target by any relay, if there was one `within` that time.
pub(super) async fn since_delivery(
    conn: &mut Conn<'_>,
    target: &str,
    within: Duration,
    offset: i64,
) -> Result<Option<Duration>, OutboxError> {
    // By the index of the states, which has these columns. The newest message is usually the latest.
    let select = Sql::new(
        "SELECT {now} + $2 - finished_at FROM sender_log
        WHERE state = 'delivered' AND target || '' = $1 AND finished_at > {now} + $2 - $3 ORDER BY id DESC LIMIT 1",
    );
    let within = i64::try_from(within.as_millis()).unwrap_or(i64::MAX);
    let args = [Arg::Text(target), Arg::Int(offset), Arg::Int(within)];
    let row = conn.row(&select, &args).await?;
    Ok(row.map(|row| row.int(0)).transpose()?.map(span))
}

fn span(millis: i64) -> Duration {
    Duration::from_millis(u64::try_from(millis).unwrap_or(0))
}
