//! Writes the claims of the chosen messages, and reads their payloads.

use std::collections::HashMap;
use std::sync::LazyLock;

use bytes::Bytes;
use serde::Serialize;
use storybus_protocol::time::Millis;

use super::super::conn::{Arg, Conn, Reply, Sql, Statement};
use super::super::write::rows;
use super::super::{OutboxError, lock, trace};
use super::due::{DueMessage, MAX_UNCOUNTED_CLAIMS};
use super::{Claim, ClaimKind, ClaimRequest, StepOutcome, StepRequest, UnwritableRow, row_by_row};
use crate::message::PayloadHash;

/// PostgreSQL returns payloads of up to this many bytes as text. That doubles their size, but saves round trips.
const MAX_BYTES_AS_TEXT: u64 = 512 * 1024;

/// Claims the rows `$1` at the time `$2` for the owner `$3`, until `$4`. It puts each message in doubt before any request,
/// because the relay may die before it can write a result.
fn claim_sql(has_trace_columns: bool) -> Sql {
    let trace = trace::selected(has_trace_columns);
    Sql::new(&format!(
        "UPDATE sender_log SET attempts = attempts + v.counted, round_attempts = round_attempts + v.counted, fence = fence + 1,
            rounds_since = COALESCE(rounds_since, CASE v.counted WHEN 1 THEN $2 END),
            first_attempt_at = COALESCE(first_attempt_at, CASE v.counted WHEN 1 THEN $2 END), last_attempt_at = $2,
            unsure_since = COALESCE(unsure_since, $2), lease_owner = $3, lease_until = $4, due_at = $4, turn = v.to_turn
         FROM (SELECT CAST(value ->> 0 AS BIGINT) AS of_id, CAST(value ->> 1 AS BIGINT) AS counted, value ->> 2 AS to_turn
               FROM {{rows}}) AS v
         WHERE id = v.of_id
         RETURNING id, payload, content_type, payload_hash, {trace}"
    ))
}

pub(in crate::outbox) static CLAIM: LazyLock<Sql> = LazyLock::new(|| claim_sql(true));
static CLAIM_WITHOUT_TRACE: LazyLock<Sql> = LazyLock::new(|| claim_sql(false));

/// A plain `INSERT` into SQLite cannot compute the hash, so the first claim stores it.
static FILL_HASH: LazyLock<Sql> = LazyLock::new(|| {
    Sql::new("UPDATE sender_log SET payload_hash = $2 WHERE id = $1 AND payload_hash IS NULL")
});

/// A message that a step is about to claim.
#[derive(Debug)]
pub(super) struct ChosenMessage {
    pub(super) message: DueMessage,
    pub(super) kind: ClaimKind,
}

impl ChosenMessage {
    /// Whether the claim counts the attempt. One that may be given back leaves that to its result, because a row's
    /// count of attempts cannot shrink.
    fn is_counted(&self) -> bool {
        let was_abandoned = !self.message.owner.is_empty();
        self.kind == ClaimKind::Immediate || (was_abandoned && self.message.fence >= MAX_UNCOUNTED_CLAIMS)
    }

    /// Its row in the parameter of [`CLAIM`].
    fn as_row(&self) -> impl Serialize {
        let turn = match self.kind {
            ClaimKind::Immediate | ClaimKind::Ahead => "first",
            ClaimKind::Follower => "waiting",
        };
        (self.message.id, u8::from(self.is_counted()), turn)
    }
}

/// Claims each message in its own savepoint, and notes those that the database refuses.
pub(super) async fn claim_row_by_row(
    conn: &mut Conn<'_>,
    step: &StepRequest<'_>,
    request: &ClaimRequest<'_>,
    now: Millis,
    chosen: &[ChosenMessage],
    outcome: &mut StepOutcome,
) -> Result<Vec<Claim>, OutboxError> {
    let mut claims = Vec::with_capacity(chosen.len());
    for one in chosen {
        lock::part(conn).await?;
        let result = claim_chosen(conn, step, request, now, std::slice::from_ref(one), &[]).await;
        lock::end_part(conn, result.is_ok()).await?;
        match result {
            Ok((claim, _)) => claims.extend(claim),
            Err(error) => {
                let row = UnwritableRow {
                    name: Some((request.target.to_owned(), one.message.key.clone())),
                    trouble: row_by_row::trouble_of_row(error)?,
                };
                outcome.unwritable.insert(one.message.id, row);
            }
        }
    }
    Ok(claims)
}

/// Returns the claims in the order of `chosen`. It also runs the statements `then`, and returns their replies.
pub(super) async fn claim_chosen(
    conn: &mut Conn<'_>,
    step: &StepRequest<'_>,
    request: &ClaimRequest<'_>,
    now: Millis,
    chosen: &[ChosenMessage],
    then: &[Statement<'_>],
) -> Result<(Vec<Claim>, Vec<Reply>), OutboxError> {
    if chosen.is_empty() {
        return Ok((Vec::new(), conn.batch(then).await?));
    }
    let wanted = rows(&Vec::from_iter(chosen.iter().map(ChosenMessage::as_row)));
    let args = [
        Arg::Text(&wanted),
        Arg::Int(now.0),
        Arg::Text(step.owner),
        Arg::Int(now.plus(request.lease).0),
    ];
    let is_large = chosen.iter().map(|it| it.message.size).sum::<u64>() > MAX_BYTES_AS_TEXT;
    let claim: &Sql = if step.has_trace_columns {
        &CLAIM
    } else {
        &CLAIM_WITHOUT_TRACE
    };
    let claim = if is_large { claim.bound() } else { claim.clone() };
    let mut replies = conn.batch(&[&[(&claim, &args[..])], then].concat()).await?;
    let mut written = HashMap::with_capacity(chosen.len());
    for row in replies.remove(0).rows {
        written.insert(row.int(0)?, row);
    }
    let mut claims = Vec::with_capacity(chosen.len());
    for one @ ChosenMessage { message, kind } in chosen {
        let Some(row) = written.remove(&message.id) else {
            continue;
        };
        let (body, content_type) = (Bytes::from(row.bytes(1)?), row.text_or_null(2)?);
        let (hash, trace) = (row.bytes_or_null(3)?, trace::read(&row, 4)?);
        drop(row);
        if hash.is_none() {
            let args = [Arg::Int(message.id), Arg::Bytes(&PayloadHash::of(&body).0)];
            conn.run(&FILL_HASH, &args).await?;
        }
        claims.push(Claim {
            id: message.id,
            target: request.target.to_owned(),
            key: message.key.clone(),
            body,
            hash,
            content_type,
            trace,
            kind: *kind,
            is_counted: one.is_counted(),
            fence: message.fence + 1,
            attempts: message.attempts + 1,
            round_attempts: message.round_attempts + 1,
            earlier_rounds_since: message.rounds_since,
            claimed_at: now,
            unsure_since: message.unsure_since.unwrap_or(now),
            was_in_doubt: message.unsure_since.is_some(),
            round_renewals: message.round_renewals,
            last: message.last.clone(),
        });
    }
    Ok((claims, replies))
}
