//! Claims a target's due messages, the longest due first, and places new messages while it could claim more.
//!
//! New messages are placed only on demand, so a backlog of a million rows makes no step slower.

use std::sync::LazyLock;
use std::time::Duration;

use bytes::Bytes;
use storybus_protocol::time::Millis;

use super::super::byte_limit::{MAX_BYTES, within_byte_limit};
use super::super::conn::{Arg, Conn, Reply, Row, Sql, Statement};
use super::super::entry::{AWAITING_RECEIPT, DATABASE_CHANGED, DATABASE_CHANGED_DETAIL, MAY_REPEAT};
use super::super::write::{self, RowUpdate};
use super::super::{LastAnswer, OutboxError, State, cause, lock};
use super::{
    Claim, ClaimRequest, ParkedMessage, StepOutcome, StepRequest, UnwritableRow, ids, next_due, row_by_row,
};
use crate::message::PayloadHash;

/// How many rows one statement places. It is several times what a relay sends at once, because many of them may
/// belong to one group, of which only the first can be claimed.
const PLACED_AT_ONCE: i64 = 256;
/// How often one step looks for due messages again, after it has placed or parked some. This keeps the step short.
const MAX_FURTHER_LOOKS: usize = 5;
/// PostgreSQL returns payloads of up to this many bytes as text. That doubles their size, but saves round trips.
const MAX_BYTES_AS_TEXT: u64 = 512 * 1024;

/// The position of a row that is being placed: it waits if its group has a first message, or an earlier unfinished one.
const TURN: &str = "CASE
    WHEN order_group IS NULL THEN 'first'
    WHEN EXISTS (SELECT 1 FROM sender_log AS f
                 WHERE f.target = sender_log.target AND f.order_group = sender_log.order_group AND f.turn = 'first') THEN 'waiting'
    WHEN EXISTS (SELECT 1 FROM sender_log AS l
                 WHERE l.target = sender_log.target AND l.order_group = sender_log.order_group AND l.turn IS NOT NULL
                   AND l.id < sender_log.id) THEN 'waiting'
    ELSE 'first' END";

/// Updates a target's oldest new rows. PostgreSQL leaves their payloads where they are, so it needs no limit of bytes.
fn update_oldest_new(assignments: &str, returning: &str) -> Sql {
    let oldest =
        "SELECT n.id FROM sender_log AS n WHERE n.target = $1 AND n.turn = 'new' ORDER BY n.id LIMIT $2";
    let update = |ids: &str| format!("UPDATE sender_log SET {assignments} WHERE id IN ({ids}){returning}");
    Sql::each(&update(&within_byte_limit(oldest)), &update(oldest))
}

/// Places the `$2` oldest new messages of the target `$1`.
pub(in crate::outbox) static PLACE: LazyLock<Sql> =
    LazyLock::new(|| update_oldest_new(&format!("turn = {TURN}"), ""));

/// Does what [`PLACE`] does, and makes those messages due before the time `$3`.
pub(in crate::outbox) static PLACE_AHEAD: LazyLock<Sql> = LazyLock::new(|| {
    let assignments = format!("turn = {TURN}, due_at = CASE WHEN due_at < $3 THEN due_at ELSE $3 - 1 END");
    update_oldest_new(&assignments, " RETURNING turn")
});

/// The columns of a [`DueMessage`].
const COLUMNS: &str =
    "id, fence, attempts, round_attempts, rounds_since, unsure_since, COALESCE(lease_owner, ''), key,
    CAST(octet_length(payload) AS BIGINT), last_status, last_outcome, last_rule, last_detail, due_at";

/// Reads up to `$3` messages of the target `$1` that can be claimed at the time `$2`. A message whose lease has ended is
/// among them.
pub(in crate::outbox) static DUE: LazyLock<Sql> = LazyLock::new(|| {
    Sql::new(&format!(
        "SELECT {COLUMNS} FROM sender_log
         WHERE target = $1 AND turn = 'first' AND state = 'pending' AND due_at <= $2 ORDER BY due_at, id LIMIT $3"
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
         WHERE id IN (SELECT CAST(value ->> 'id' AS BIGINT) FROM {{rows}}) AND COALESCE(target, '') = $2 AND COALESCE(turn, '') = 'first'
           AND state || '' = 'pending' AND COALESCE(due_at, 0) <= $3 ORDER BY due_at, id LIMIT $4"
    ))
});

/// Claims the ids `$1` at the time `$2` for the owner `$3`, until `$4`. It counts the attempt and puts the message in
/// doubt before any request, because the relay may die before it can write a result.
pub(in crate::outbox) static CLAIM: LazyLock<Sql> = LazyLock::new(|| {
    Sql::new(
        "UPDATE sender_log SET attempts = attempts + 1, round_attempts = round_attempts + 1, fence = fence + 1,
            rounds_since = COALESCE(rounds_since, $2), first_attempt_at = COALESCE(first_attempt_at, $2), last_attempt_at = $2,
            unsure_since = COALESCE(unsure_since, $2), lease_owner = $3, lease_until = $4, due_at = $4
         WHERE id IN (SELECT CAST(value ->> 'id' AS BIGINT) FROM {rows})
         RETURNING id, key, payload, content_type, payload_hash, fence, attempts, round_attempts, rounds_since, unsure_since,
            round_renewals",
    )
});

/// A plain `INSERT` into SQLite cannot compute the hash, so the first claim stores it.
static FILL_HASH: LazyLock<Sql> = LazyLock::new(|| {
    Sql::new("UPDATE sender_log SET payload_hash = $2 WHERE id = $1 AND payload_hash IS NULL")
});

fn count(number: usize) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

/// A row of [`DUE`], without its payload.
#[derive(Debug)]
struct DueMessage {
    id: i64,
    fence: i64,
    attempts: i64,
    round_attempts: i64,
    rounds_since: Option<Millis>,
    unsure_since: Option<Millis>,
    /// The relay whose lease has ended without a result. It is empty if the last claim has its result.
    owner: String,
    key: String,
    size: u64,
    last: LastAnswer,
    due_at: Millis,
}

impl DueMessage {
    fn read(row: &Row) -> Result<Self, sqlx::Error> {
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
        })
    }

    /// The rule and the detail with which it must be parked, if it must not be sent again.
    fn reason_to_park(
        &self,
        step: &StepRequest<'_>,
        request: &ClaimRequest<'_>,
        now: Millis,
    ) -> Option<(&'static str, String)> {
        let is_abandoned = !self.owner.is_empty();
        if self
            .unsure_since
            .is_some_and(|since| since.until(now) >= request.memory)
        {
            return Some((
                MAY_REPEAT,
                detail_of_doubt(&self.last, request.memory, is_abandoned),
            ));
        }
        // `send` also claims the earlier messages of its groups. It leaves it to a relay to park one of those
        // because it keeps ending its process.
        let is_selected = step.selection.is_none_or(|selected| selected.contains(&self.id));
        let ends_relays = is_selected
            && is_abandoned
            && self.round_attempts >= request.max_abandoned_attempts
            && self
                .rounds_since
                .is_some_and(|since| now >= since.plus(request.patience));
        ends_relays.then(|| (RULE_RELAYS_ENDED, DETAIL_RELAYS_ENDED.to_owned()))
    }
}

/// Does [`claim`] for several targets. They have no row in common, so their statements share round trips.
pub(super) async fn claim_all(
    conn: &mut Conn<'_>,
    step: &StepRequest<'_>,
    requests: &[&ClaimRequest<'_>],
    now: Millis,
    outcome: &mut StepOutcome,
) -> Result<(), OutboxError> {
    if step.is_row_by_row || requests.len() < 2 {
        for request in requests {
            claim(conn, step, request, now, None, outcome).await?;
        }
        return Ok(());
    }
    // Each task gets a member of this transaction, and `rounds` sends the next statements of all tasks together.
    let (members, rounds) = conn.share(requests.len());
    let mut tasks = Vec::with_capacity(requests.len());
    for (member, &request) in members.into_iter().zip(requests) {
        tasks.push(async move {
            let mut part = StepOutcome::default();
            claim(&mut member.conn(), step, request, now, None, &mut part).await?;
            Ok::<_, OutboxError>(part)
        });
    }
    for part in rounds.run(conn, tasks).await.map_err(|(_, error)| error)? {
        outcome.claims.extend(part.claims);
        outcome.parked.extend(part.parked);
        outcome.has_more_work |= part.has_more_work;
        if let Some(due_in) = part.next_due_in {
            outcome.note_due_in(due_in);
        }
    }
    Ok(())
}

/// Claims one target's due messages. While the request has room, it places new messages and looks again.
///
/// With `candidates`, it claims only among those ids, and places nothing.
pub(super) async fn claim(
    conn: &mut Conn<'_>,
    step: &StepRequest<'_>,
    request: &ClaimRequest<'_>,
    now: Millis,
    candidates: Option<&[i64]>,
    outcome: &mut StepOutcome,
) -> Result<(), OutboxError> {
    let mut messages_left = request.max_messages;
    let mut bytes_left = request.max_bytes;
    let target = Arg::Text(request.target);
    let place = [target, Arg::Int(PLACED_AT_ONCE)];
    let mut newest = Vec::new();
    if request.prefers_newest && candidates.is_none() {
        conn.defer(&PLACE, &place).await?;
        newest = conn.rows(&NEWEST_UNTRIED, &[target, Arg::Int(now.0)]).await?;
    }
    for look in 0.. {
        let (time, limit) = (Arg::Int(now.0), Arg::Int(count(messages_left)));
        let rows = match candidates {
            None if !newest.is_empty() => std::mem::take(&mut newest),
            None => conn.rows(&DUE, &[target, time, limit]).await?,
            Some(candidates) => {
                conn.rows(&DUE_AMONG, &[Arg::Text(&ids(candidates)), target, time, limit])
                    .await?
            }
        };
        let due = rows.iter().map(DueMessage::read).collect::<Result<Vec<_>, _>>()?;
        let found = due.len();
        let are_all_retries = due.iter().all(|it| it.attempts > 0);
        let first_retry_due_at = due.first().filter(|_| are_all_retries).map(|it| it.due_at);
        let chosen = choose_or_park(conn, step, request, now, due, &mut bytes_left, outcome).await?;
        messages_left -= chosen.len();
        let is_full = bytes_left == 0 || messages_left == 0;
        // If some messages were parked, others may be due behind them. So it looks again before it places anything.
        let has_claimed_all_due = !is_full && look < MAX_FURTHER_LOOKS && found == chosen.len();
        // These statements share a round trip with the claim.
        let mut then: Vec<Statement<'_>> = Vec::new();
        if has_claimed_all_due && candidates.is_none() {
            then.extend([(&*PLACE, &place[..]), (&*next_due::NEXT_DUE, &place[..1])]);
        }
        let replies = if step.is_row_by_row {
            claim_row_by_row(conn, step, request, now, &chosen, outcome).await?;
            conn.batch(&then).await?
        } else {
            claim_chosen(conn, step, request, now, &chosen, &then, outcome).await?
        };
        // More messages may be due. A later step claims them, when attempts have ended.
        if is_full {
            if let (Some(due_at), None) = (first_retry_due_at, candidates) {
                place_ahead(conn, request, due_at).await?;
            }
            break;
        }
        if look == MAX_FURTHER_LOOKS {
            outcome.has_more_work = true;
            break;
        }
        // The loop ends once nothing is due and nothing is left to place.
        match (candidates, &replies[..]) {
            (Some(candidates), _) if has_claimed_all_due => {
                let due = conn
                    .rows(&next_due::NEXT_DUE_AMONG, &[Arg::Text(&ids(candidates)), target])
                    .await?;
                return next_due::note(conn, request, now, Some(candidates), &due, outcome).await;
            }
            (None, [placed, due]) if placed.written == 0 => {
                return next_due::note(conn, request, now, None, &due.rows, outcome).await;
            }
            _ => {}
        }
    }
    Ok(())
}

/// Lets new messages go first in the next step, after retries have filled this one. Otherwise a new message would
/// wait for as long as any retry is due.
async fn place_ahead(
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
        limit = PLACED_AT_ONCE;
    }
    Ok(())
}

/// Returns the due messages to claim, and parks those that must not be sent again. It takes their sizes from
/// `bytes_left`, and sets that to 0 if the step has no room for the next message.
async fn choose_or_park(
    conn: &mut Conn<'_>,
    step: &StepRequest<'_>,
    request: &ClaimRequest<'_>,
    now: Millis,
    due: Vec<DueMessage>,
    bytes_left: &mut u64,
    outcome: &mut StepOutcome,
) -> Result<Vec<DueMessage>, OutboxError> {
    let mut chosen = Vec::with_capacity(due.len());
    let (mut to_park, mut parked_bytes) = (Vec::new(), 0);
    for mut message in due {
        if parked_bytes >= MAX_BYTES {
            *bytes_left = 0;
            outcome.has_more_work = true;
            break;
        }
        if let Some((rule, detail)) = message.reason_to_park(step, request, now) {
            message.last.rule = Some(rule.to_owned());
            message.last.detail = Some(detail);
            parked_bytes += message.size;
            to_park.push(message);
            continue;
        }
        let is_first_of_step = chosen.is_empty() && *bytes_left == request.max_bytes;
        if message.size > *bytes_left && !is_first_of_step {
            *bytes_left = 0;
            break;
        }
        *bytes_left = bytes_left.saturating_sub(message.size);
        chosen.push(message);
    }
    park(conn, step, request, now, to_park, outcome).await?;
    Ok(chosen)
}

async fn park(
    conn: &mut Conn<'_>,
    step: &StepRequest<'_>,
    request: &ClaimRequest<'_>,
    now: Millis,
    messages: Vec<DueMessage>,
    outcome: &mut StepOutcome,
) -> Result<(), OutboxError> {
    let updates = Vec::from_iter(messages.iter().map(|message| RowUpdate {
        id: message.id,
        fence: message.fence,
        next_fence: message.fence + 1,
        owner: message.owner.clone(),
        state: State::Parked,
        turn: request.parked_position,
        attempts: message.attempts,
        round_attempts: message.round_attempts,
        rounds_since: message.rounds_since,
        round_renewals: 0,
        due_at: now,
        unsure_since: message.unsure_since,
        finished_at: Some(now),
        last: message.last.clone(),
    }));
    let written = if step.is_row_by_row {
        row_by_row::write(conn, &updates, &mut outcome.unwritable).await?
    } else {
        write::write(conn, &updates).await?.into_iter().collect()
    };
    for DueMessage {
        id,
        key,
        attempts,
        last,
        ..
    } in messages
    {
        let target = request.target.to_owned();
        if written.contains(&id) {
            outcome.parked.push(ParkedMessage {
                id,
                target,
                key,
                attempts,
                last,
            });
        } else if let Some(row) = outcome.unwritable.get_mut(&id) {
            row.name = Some((target, key));
        }
    }
    Ok(())
}

/// The detail of a message that may have arrived, and that its target would not recognise. It begins with the cause.
fn detail_of_doubt(last: &LastAnswer, memory: Duration, is_abandoned: bool) -> String {
    const MAY_HAVE_ARRIVED: &str = "an attempt may have arrived, and the partner does not deduplicate";
    let (cause, what) = match last.rule.as_deref() {
        Some(DATABASE_CHANGED) => (DATABASE_CHANGED, DATABASE_CHANGED_DETAIL),
        _ if !memory.is_zero() => (
            MAY_REPEAT,
            "it may have arrived longer ago than the partner remembers keys",
        ),
        _ if is_abandoned => (cause::INTERRUPTED, MAY_HAVE_ARRIVED),
        Some(AWAITING_RECEIPT) => (cause::NO_RECEIPT, MAY_HAVE_ARRIVED),
        rule => (rule.unwrap_or(cause::NO_ANSWER), MAY_HAVE_ARRIVED),
    };
    let detail = format!("{what}: {ADVICE_IN_DOUBT}");
    if cause == MAY_REPEAT {
        detail
    } else {
        cause::before(cause, &detail)
    }
}

const ADVICE_IN_DOUBT: &str =
    "sending it again could deliver it twice. Ask the partner, then confirm it or resend it";
/// The rule of a message during whose attempts one relay after another has ended.
const RULE_RELAYS_ENDED: &str = "sender.relays_ended";
const DETAIL_RELAYS_ENDED: &str = "relays ended, or lost their leases, while they were sending it, again and again: look at their logs before resending it";

/// Claims each message in its own savepoint, and notes those that the database refuses.
async fn claim_row_by_row(
    conn: &mut Conn<'_>,
    step: &StepRequest<'_>,
    request: &ClaimRequest<'_>,
    now: Millis,
    chosen: &[DueMessage],
    outcome: &mut StepOutcome,
) -> Result<(), OutboxError> {
    for message in chosen {
        lock::part(conn).await?;
        let result = claim_chosen(
            conn,
            step,
            request,
            now,
            std::slice::from_ref(message),
            &[],
            outcome,
        )
        .await;
        lock::end_part(conn, result.is_ok()).await?;
        if let Err(error) = result {
            let row = UnwritableRow {
                name: Some((request.target.to_owned(), message.key.clone())),
                trouble: row_by_row::trouble_of_row(error)?,
            };
            outcome.unwritable.insert(message.id, row);
        }
    }
    Ok(())
}

/// Claims the chosen messages and reads their payloads. It also runs the statements `then`, and returns their replies.
async fn claim_chosen(
    conn: &mut Conn<'_>,
    step: &StepRequest<'_>,
    request: &ClaimRequest<'_>,
    now: Millis,
    chosen: &[DueMessage],
    then: &[Statement<'_>],
    outcome: &mut StepOutcome,
) -> Result<Vec<Reply>, OutboxError> {
    if chosen.is_empty() {
        return Ok(conn.batch(then).await?);
    }
    let ids = ids(&chosen.iter().map(|it| it.id).collect::<Vec<_>>());
    let args = [
        Arg::Text(&ids),
        Arg::Int(now.0),
        Arg::Text(step.owner),
        Arg::Int(now.plus(request.lease).0),
    ];
    let is_large = chosen.iter().map(|it| it.size).sum::<u64>() > MAX_BYTES_AS_TEXT;
    let claim = if is_large { CLAIM.bound() } else { CLAIM.clone() };
    let mut replies = conn.batch(&[&[(&claim, &args[..])], then].concat()).await?;
    let rows = replies.remove(0).rows;
    let mut claims = Vec::with_capacity(rows.len());
    for row in rows {
        let (id, body) = (row.int(0)?, Bytes::from(row.bytes(2)?));
        let Some(before) = chosen.iter().find(|it| it.id == id) else {
            continue;
        };
        let hash = row.bytes_or_null(4)?;
        if hash.is_none() {
            conn.run(&FILL_HASH, &[Arg::Int(id), Arg::Bytes(&PayloadHash::of(&body).0)])
                .await?;
        }
        claims.push(Claim {
            id,
            target: request.target.to_owned(),
            key: row.text(1)?,
            body,
            hash,
            content_type: row.text_or_null(3)?,
            fence: row.int(5)?,
            attempts: row.int(6)?,
            round_attempts: row.int(7)?,
            rounds_since: Millis(row.int(8)?),
            claimed_at: now,
            unsure_since: Millis(row.int(9)?),
            was_in_doubt: before.unsure_since.is_some(),
            round_renewals: row.int(10)?,
            last: before.last.clone(),
        });
    }
    // `RETURNING` has no order, and the message that has waited longest must be sent first.
    claims.sort_by_key(|claim: &Claim| chosen.iter().position(|it| it.id == claim.id));
    outcome.claims.append(&mut claims);
    Ok(replies)
}
