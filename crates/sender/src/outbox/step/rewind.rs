//! Corrects the rows that were written while the database's clock was ahead.
//!
//! Once the clock is right again, their messages would wait too long, or stay parked although their time is not over.
//! This finds them by an event that lies in the future. `next_due` catches the rest, whose `due_at` alone is wrong.

use std::sync::LazyLock;
use std::time::Duration;

use storybus_protocol::time::Millis;

use super::super::byte_limit::{SIZE, has_reached_limit, within_byte_limit};
use super::super::conn::{Arg, Conn, Sql};
use super::super::entry::MAY_REPEAT;

/// An event that lies further ahead than this had a wrong time.
const TOLERANCE: Duration = Duration::from_secs(60);
/// How often a relay looks for such rows.
const LOOK_EVERY: Duration = Duration::from_secs(10);
/// How many rows one step corrects.
const AT_ONCE: i64 = 5_000;

/// This condition holds for a pending message that was attempted, enqueued or resent after `$1`. The largest `due_at` is no
/// time, but [`UNTIL_RELEASED`](super::UNTIL_RELEASED).
const PENDING: &str = "state = 'pending' AND due_at > $1 AND due_at < 9223372036854775807
    AND (last_attempt_at > $1 OR rounds_since IS NULL)";

/// This condition holds for a message that was parked after `$1` because its time seemed to be over. The relay judges it
/// again. The first branch is a message that its partner may have forgotten. It must have been parked over a day
/// ahead, because sending it wrongly could deliver it twice, and it may be the present time that is wrong. The second is a
/// passing failure that has used up the patience. Its pattern leaves out the rules of AS2 and AS4, which are verdicts.
const PARKED: &str = "state = 'parked' AND finished_at > $1 AND enqueued_at <= $1 AND CASE
    WHEN last_rule = $2 THEN finished_at > $1 + 86400000 AND last_attempt_at <= $1
    ELSE last_outcome IN ('network_error', 'token_error')
        OR (last_status IN (408, 429, 502, 503, 504) AND last_rule NOT LIKE 'as_.%') END";

/// Finds out whether any row needs a correction. It reads only the messages that are due later, the newest message and
/// the parked ones, so a backlog costs nothing.
static FIND: LazyLock<Sql> = LazyLock::new(|| {
    Sql::new(&format!(
        "SELECT 1 WHERE EXISTS (SELECT 1 FROM sender_log {{by sender_log_due}} WHERE turn = 'first' AND {PENDING})
            OR (SELECT {PENDING} FROM sender_log ORDER BY id DESC LIMIT 1)
            OR EXISTS (SELECT 1 FROM sender_log WHERE {PARKED})"
    ))
});

/// Corrects the rows at the time `$3`. A lease and the wait for a receipt keep their length, and every other message is
/// due at once. A pending row that was `accepted` awaits its receipt, and one without `rounds_since` is new or resent.
static REWIND: LazyLock<Sql> = LazyLock::new(|| {
    let ids = within_byte_limit(&format!(
        "SELECT id FROM sender_log WHERE {PENDING} UNION ALL SELECT id FROM sender_log WHERE {PARKED} LIMIT {AT_ONCE}"
    ));
    Sql::new(&format!(
        "UPDATE sender_log SET state = 'pending', turn = COALESCE(turn, 'new'), finished_at = NULL,
            due_at = CASE WHEN lease_owner IS NOT NULL OR last_outcome = 'accepted' AND rounds_since IS NOT NULL
                AND state = 'pending' THEN $3 + due_at - last_attempt_at ELSE $3 END,
            lease_until = $3 + lease_until - last_attempt_at,
            last_attempt_at = CASE WHEN last_attempt_at > $3 THEN $3 ELSE last_attempt_at END,
            rounds_since = CASE WHEN rounds_since > $3 AND lease_owner IS NULL THEN $3 ELSE rounds_since END,
            unsure_since = CASE WHEN unsure_since > $3 AND enqueued_at < $3 THEN enqueued_at
                WHEN unsure_since > $3 THEN $3 ELSE unsure_since END
        WHERE id IN ({ids}) RETURNING {SIZE}"
    ))
});

/// Remembers when a relay last looked for wrong times, and whether it left some.
#[derive(Debug, Default)]
pub(crate) struct ClockWatch {
    looked_at: Option<Millis>,
    has_more: bool,
}

impl ClockWatch {
    /// Returns how many messages it has corrected.
    pub(super) async fn rewind(&mut self, conn: &mut Conn<'_>, now: Millis) -> Result<u64, sqlx::Error> {
        if !self.has_more
            && self
                .looked_at
                .is_some_and(|at| (at..at.plus(LOOK_EVERY)).contains(&now))
        {
            return Ok(0);
        }
        self.looked_at = Some(now);
        let args = [
            Arg::Int(now.plus(TOLERANCE).0),
            Arg::Text(MAY_REPEAT),
            Arg::Int(now.0),
        ];
        if !std::mem::take(&mut self.has_more) && conn.row(&FIND, &args[..2]).await?.is_none() {
            return Ok(0);
        }
        let corrected = conn.rows(&REWIND, &args).await?;
        self.has_more = has_reached_limit(&corrected, AT_ONCE)?;
        Ok(corrected.len() as u64)
    }
}
