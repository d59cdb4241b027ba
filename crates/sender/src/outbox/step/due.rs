//! Reads the messages that a step may claim, without their payloads.

use std::sync::LazyLock;

use storybus_protocol::time::Millis;

use super::super::LastAnswer;
use super::super::conn::{Arg, Reply, Row, Sql, Statement};
use super::placement::{OLDEST_NEW, position};
use super::{ClaimRequest, count};

/// The columns of a [`DueMessage`].
pub(super) const COLUMNS: &str =
    "id, fence, attempts, round_attempts, rounds_since, unsure_since, COALESCE(lease_owner, ''), key,
    CAST(octet_length(payload) AS BIGINT), last_status, last_outcome, last_rule, last_detail, due_at, round_renewals,
    order_group";

/// Reads up to `$2` messages of the target `$1` that can be claimed at the time `$3`. A message whose lease has ended is
/// among them.
pub(in crate::outbox) static DUE: LazyLock<Sql> = LazyLock::new(|| {
    Sql::new(&format!(
        "SELECT {COLUMNS} FROM sender_log
         WHERE target = $1 AND turn = 'first' AND state = 'pending' AND due_at <= $3 ORDER BY due_at, id LIMIT $2"
    ))
});

/// Reads those of the `$2` oldest new messages of the target `$1` that nothing holds at the time `$3`. Their claim
/// makes them first, which saves writing each row once more.
pub(in crate::outbox) static DUE_UNPLACED: LazyLock<Sql> = LazyLock::new(|| {
    Sql::new(&format!(
        "SELECT {COLUMNS} FROM sender_log WHERE id {{in}} {OLDEST_NEW} {{end}}
           AND state || '' = 'pending' AND COALESCE(due_at, 0) <= $3 AND {} = 'first' ORDER BY id",
        position()
    ))
});

/// Reads the newest due message that has had no attempt. It is the best test of a target after a pause, because it is
/// least like the messages that have failed.
pub(in crate::outbox) static NEWEST_UNTRIED: LazyLock<Sql> = LazyLock::new(|| {
    Sql::new(&format!(
        "SELECT {COLUMNS} FROM sender_log
         WHERE target = $1 AND turn = 'first' AND state = 'pending' AND due_at <= $2 AND attempts = 0
         ORDER BY due_at DESC, id DESC LIMIT 1"
    ))
});

/// Does what [`DUE`] does among the ids `$1`. Its `COALESCE` and `||` leave the database only the index of the ids.
pub(in crate::outbox) static DUE_AMONG: LazyLock<Sql> = LazyLock::new(|| {
    Sql::new(&format!(
        "SELECT {COLUMNS} FROM sender_log
         WHERE id {{in}} SELECT CAST(value ->> 'id' AS BIGINT) FROM {{rows}} {{end}} AND COALESCE(target, '') = $2 AND COALESCE(turn, '') = 'first'
           AND state || '' = 'pending' AND COALESCE(due_at, 0) <= $3 ORDER BY due_at, id LIMIT $4"
    ))
});

/// A step's first look at a target's due messages, the placed ones first.
pub(super) struct FirstLook<'a> {
    args: [Arg<'a>; 3],
    limit: usize,
}

impl<'a> FirstLook<'a> {
    pub(super) fn new(request: &ClaimRequest<'a>, now: Millis) -> Self {
        let limit = request.max_messages;
        let args = [Arg::Text(request.target), Arg::Int(count(limit)), Arg::Int(now.0)];
        Self { args, limit }
    }

    pub(super) fn statements(&self) -> [Statement<'_>; 2] {
        [(&DUE, &self.args), (&DUE_UNPLACED, &self.args)]
    }

    /// Takes the replies to its statements, and returns their rows.
    pub(super) fn rows(&self, replies: impl Iterator<Item = Reply>) -> Vec<Row> {
        let mut rows = Vec::from_iter(replies.take(2).flat_map(|reply| reply.rows));
        rows.truncate(self.limit);
        rows
    }
}

/// A message whose claims have not counted as attempts gets ordinary ones once it has had this many. So a message that
/// ends its relays is noticed, and a story whose runs keep breaking is not sent over and over.
pub(super) const MAX_UNCOUNTED_CLAIMS: i64 = 2;

/// A row of [`DUE`], without its payload.
#[derive(Debug)]
pub(super) struct DueMessage {
    pub(super) id: i64,
    pub(super) fence: i64,
    pub(super) attempts: i64,
    pub(super) round_attempts: i64,
    pub(super) rounds_since: Option<Millis>,
    pub(super) unsure_since: Option<Millis>,
    /// The relay whose lease has ended without a result. It is empty if the last claim has its result.
    pub(super) owner: String,
    pub(super) key: String,
    pub(super) size: u64,
    pub(super) last: LastAnswer,
    pub(super) due_at: Millis,
    pub(super) round_renewals: i64,
    pub(super) group: Option<String>,
}

impl DueMessage {
    pub(super) fn read(row: &Row) -> Result<Self, sqlx::Error> {
        Ok(Self {
            id: row.int(0)?,
            fence: row.int(1)?,
            attempts: row.int(2)?,
            round_attempts: row.int(3)?,
            rounds_since: row.int_or_null(4)?.map(Millis),
            unsure_since: row.int_or_null(5)?.map(Millis),
            owner: row.text(6)?,
            key: row.text(7)?,
            size: u64::try_from(row.int(8)?).unwrap_or(0),
            last: LastAnswer {
                status: row.int_or_null(9)?.and_then(|status| u16::try_from(status).ok()),
                outcome: row.text_or_null(10)?,
                rule: row.text_or_null(11)?,
                detail: row.text_or_null(12)?,
            },
            due_at: Millis(row.int(13)?),
            round_renewals: row.int(14)?,
            group: row.text_or_null(15)?,
        })
    }
}
