//! Releases held messages. A message is held while it waits for an earlier one outside of its order group, as a
//! correction waits for its original.
//!
//! Such a row is due at [`UNTIL_RELEASED`], has the rule [`AWAITING_ORIGINAL`], and the earlier
//! message's key as its detail. So the index of due messages finds it, and no relay polls it.
//!
//! [`AWAITING_ORIGINAL`]: super::super::AWAITING_ORIGINAL

use std::sync::LazyLock;
use std::time::Duration;

use storybus_protocol::time::Millis;

use super::super::conn::{Arg, Conn, Sql};

/// The `due_at` of a held message.
pub(crate) const UNTIL_RELEASED: i64 = i64::MAX;
/// The delay of a held message. Added to any time, it gives [`UNTIL_RELEASED`].
pub(crate) const WHILE_HELD: Duration = Duration::MAX;

/// This condition says whether the original `o` still holds messages. One that was parked because another key has
/// its document number does not: it is a second copy, which the partner has not had.
pub(super) const HOLDS: &str = "(o.state || '' = 'pending'
    OR o.state || '' = 'parked' AND COALESCE(o.last_rule, '') <> 'edi.reference_reused')";

/// Makes the held messages of the target `$1` due at the time `$2`, if their originals no longer hold them.
pub(in crate::outbox) static RELEASE: LazyLock<Sql> = LazyLock::new(|| {
    Sql::new(&format!(
        "UPDATE sender_log SET due_at = $2
         WHERE target = $1 AND turn = 'first' AND state = 'pending' AND due_at = {UNTIL_RELEASED}
           AND NOT EXISTS (SELECT 1 FROM sender_log AS o
                           WHERE o.target = sender_log.target AND o.key = sender_log.last_detail AND {HOLDS})"
    ))
});

/// Makes the target's messages due whose originals have ended. Returns whether there were any.
pub(super) async fn release(conn: &mut Conn<'_>, target: &str, now: Millis) -> Result<bool, sqlx::Error> {
    Ok(conn.run(&RELEASE, &[Arg::Text(target), Arg::Int(now.0)]).await? > 0)
}
