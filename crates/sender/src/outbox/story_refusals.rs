//! Keeps the refusals of [saved stories](crate::stories) when their messages are purged.

use super::conn::{Conn, Sql};
use super::error::OutboxError;

/// What has become of the save `s`, whose message is `o`: the outbox's state, or `in_doubt` for a
/// refused snapshot of which an attempt may have arrived.
pub(crate) const OUTCOME: &str = "CASE WHEN o.state = 'refused' AND o.unsure_since IS NOT NULL
    AND (o.last_rule = 'operator.dropped' OR COALESCE(o.last_status, 0) NOT IN (400, 409, 413))
    THEN 'in_doubt' ELSE COALESCE(o.state, s.refusal, 'delivered') END";

/// Copies each refusal into `storybus_stories`, if the database has that table. A save whose message
/// is gone counts as delivered otherwise.
pub(super) async fn keep(mut conn: Conn<'_>) -> Result<(), OutboxError> {
    let has_table = Sql::each(
        "SELECT 1 FROM sqlite_master WHERE name = 'storybus_stories'",
        "SELECT 1 WHERE to_regclass('storybus_stories') IS NOT NULL",
    );
    if conn.row(&has_table, &[]).await?.is_some() {
        let copy = Sql::new(&format!(
            "UPDATE storybus_stories AS s
             SET refusal = {OUTCOME}, refusal_rule = o.last_rule, refusal_detail = o.last_detail
             FROM sender_log AS o
             WHERE o.state = 'refused' AND o.target = s.target AND o.key = s.message_id AND s.refusal IS NULL"
        ));
        conn.run(&copy, &[]).await?;
    }
    Ok(())
}
