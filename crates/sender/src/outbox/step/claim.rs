//! Claiming: what is due, in the order in which it was due, and what is new, placed as far as there are slots for it.

use std::sync::LazyLock;

use bytes::Bytes;

use super::super::byte_limit::{MAX_BYTES, within_byte_limit};
use super::super::conn::{Arg, Conn, Reply, Row, Sql, Statement};
use super::super::entry::{AWAITING_RECEIPT, DATABASE_CHANGED, DATABASE_CHANGED_DETAIL, MAY_REPEAT};
use super::super::write::{self, Image, Last};
use super::super::{OutboxError, State, cause, lock};
use super::{Claim, Parked, Step, Stepped, Stuck, Want, ids, next, singly};
use crate::message::PayloadHash;

/// How many rows are placed by one statement. A multiple of what a relay has under way, so that the first of many groups come early.
const PLACED_AT_ONCE: i64 = 256;
/// How many times in one step, so that a step stays short whatever waits.
const LOOKS: usize = 5;
/// Up to so many bytes, payloads are read as text: at twice the size, but without further round trips.
const MAX_BYTES_AS_TEXT: u64 = 512 * 1024;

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

pub(in crate::outbox) static PLACE: LazyLock<Sql> =
    LazyLock::new(|| update_oldest_new(&format!("turn = {TURN}"), ""));

/// [`PLACE`], ahead of everything that is due at `$3` or later.
pub(in crate::outbox) static PLACE_AHEAD: LazyLock<Sql> = LazyLock::new(|| {
    let assignments = format!("turn = {TURN}, due_at = CASE WHEN due_at < $3 THEN due_at ELSE $3 - 1 END");
    update_oldest_new(&assignments, " RETURNING turn")
});

const COLUMNS: &str =
    "id, fence, attempts, round_attempts, rounds_since, unsure_since, COALESCE(lease_owner, ''), key,
    CAST(octet_length(payload) AS BIGINT), last_status, last_outcome, last_rule, last_detail, due_at";

pub(in crate::outbox) static DUE: LazyLock<Sql> = LazyLock::new(|| {
    Sql::new(&format!(
        "SELECT {COLUMNS} FROM sender_log
         WHERE target = $1 AND turn = 'first' AND state = 'pending' AND due_at <= $2 ORDER BY due_at, id LIMIT $3"
    ))
});

/// The newest message that was never sent: the least like those that failed, and it cannot have arrived.
pub(in crate::outbox) static PROBE: LazyLock<Sql> = LazyLock::new(|| {
    Sql::new(&format!(
        "SELECT {COLUMNS} FROM sender_log
         WHERE target = $1 AND turn = 'first' AND state = 'pending' AND due_at <= $2 AND attempts = 0
         ORDER BY due_at DESC, id DESC LIMIT 1"
    ))
});

/// [`DUE`] of given messages. It is written so that the database uses only the index of the ids.
pub(in crate::outbox) static ONLY_DUE: LazyLock<Sql> = LazyLock::new(|| {
    Sql::new(&format!(
        "SELECT {COLUMNS} FROM sender_log
         WHERE id IN (SELECT CAST(value ->> 'id' AS BIGINT) FROM {{rows}}) AND COALESCE(target, '') = $2 AND COALESCE(turn, '') = 'first'
           AND state || '' = 'pending' AND COALESCE(due_at, 0) <= $3 ORDER BY due_at, id LIMIT $4"
    ))
});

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

static FILL_HASH: LazyLock<Sql> = LazyLock::new(|| {
    Sql::new("UPDATE sender_log SET payload_hash = $2 WHERE id = $1 AND payload_hash IS NULL")
});

fn count(number: usize) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

/// [`claim`] for several targets. They have no row in common, so their statements share round trips.
pub(super) async fn claim_all(
    conn: &mut Conn<'_>,
    step: &Step<'_>,
    wants: &[&Want<'_>],
    now: i64,
    done: &mut Stepped,
) -> Result<(), OutboxError> {
    if step.singly || wants.len() < 2 {
        for want in wants {
            claim(conn, step, want, now, None, done).await?;
        }
        return Ok(());
    }
    let (members, rounds) = conn.share(wants.len());
    let mut tasks = Vec::with_capacity(wants.len());
    for (member, &want) in members.into_iter().zip(wants) {
        tasks.push(async move {
            let mut part = Stepped::default();
            claim(&mut member.conn(), step, want, now, None, &mut part).await?;
            Ok::<_, OutboxError>(part)
        });
    }
    for part in rounds.run(conn, tasks).await.map_err(|(_, error)| error)? {
        done.claims.extend(part.claims);
        done.parked.extend(part.parked);
        done.more |= part.more;
        if let Some(due_in) = part.due_in {
            done.is_due_in(due_in);
        }
    }
    Ok(())
}

/// Claims what is due of a target, and places what is new as long as there are slots for it.
pub(super) async fn claim(
    conn: &mut Conn<'_>,
    step: &Step<'_>,
    want: &Want<'_>,
    now: i64,
    lines: Option<&[i64]>,
    done: &mut Stepped,
) -> Result<(), OutboxError> {
    let mut slots = want.slots;
    let mut bytes = want.bytes;
    let mut probe = Vec::new();
    let place = [Arg::Text(want.target), Arg::Int(PLACED_AT_ONCE)];
    if want.prefers_newest && lines.is_none() {
        conn.defer(&PLACE, &place).await?;
        probe = conn
            .rows(&PROBE, &[Arg::Text(want.target), Arg::Int(now)])
            .await?;
    }
    for look in 0.. {
        let limit = count(slots);
        let due = match lines {
            None if !probe.is_empty() => std::mem::take(&mut probe),
            None => {
                conn.rows(&DUE, &[Arg::Text(want.target), Arg::Int(now), Arg::Int(limit)])
                    .await?
            }
            Some(lines) => {
                conn.rows(
                    &ONLY_DUE,
                    &[
                        Arg::Text(&ids(lines)),
                        Arg::Text(want.target),
                        Arg::Int(now),
                        Arg::Int(limit),
                    ],
                )
                .await?
            }
        };
        let found = due.len();
        let retries_since = first_due_of_retries(&due)?;
        let chosen = choose(conn, step, want, now, due, &mut bytes, done).await?;
        slots -= chosen.len();
        let is_full = bytes == 0 || slots == 0;
        // If some were parked instead, it looks again before it places anything.
        let has_all = !is_full && look < LOOKS && found == chosen.len();
        let mut then: Vec<Statement<'_>> = Vec::new();
        if has_all && lines.is_none() {
            then.extend([(&*PLACE, &place[..]), (&*next::NEXT_DUE, &place[..1])]);
        }
        let replies = if step.singly {
            take_singly(conn, step, want, now, &chosen, done).await?;
            conn.batch(&then).await?
        } else {
            take(conn, step, want, now, &chosen, &then, done).await?
        };
        // There may be more, for the next step, when there are slots again.
        if is_full {
            if let (Some(due_at), None) = (retries_since, lines) {
                place_ahead(conn, want, due_at).await?;
            }
            break;
        }
        if look == LOOKS {
            done.more = true;
            break;
        }
        match (lines, &replies[..]) {
            (Some(lines), _) if has_all => {
                let args = [Arg::Text(&ids(lines)), Arg::Text(want.target)];
                let due = conn.rows(&next::ONLY_NEXT_DUE, &args).await?;
                return next::learn(conn, want, now, Some(lines), &due, done).await;
            }
            (None, [placed, due]) if placed.written == 0 => {
                return next::learn(conn, want, now, None, &due.rows, done).await;
            }
            _ => {}
        }
    }
    Ok(())
}

/// When the first of these rows was due, if they all have been attempted before.
fn first_due_of_retries(due: &[Row]) -> Result<Option<i64>, sqlx::Error> {
    for row in due {
        if row.int(2)? == 0 {
            return Ok(None);
        }
    }
    due.first().map(|row| row.int(13)).transpose()
}

/// After retries have taken all slots, new messages get the next ones. Otherwise a new message would
/// wait for as long as any retry is due.
async fn place_ahead(conn: &mut Conn<'_>, want: &Want<'_>, due_at: i64) -> Result<(), sqlx::Error> {
    let mut limit = count(want.slots);
    for _ in 0..LOOKS {
        let args = [Arg::Text(want.target), Arg::Int(limit), Arg::Int(due_at)];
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

/// A message that is to be sent.
#[derive(Debug, Clone)]
struct Chosen {
    id: i64,
    key: String,
    size: u64,
    unsure_before: bool,
    last: Last,
}

/// Of what is due: what is to be sent. What must not be sent any more is parked here.
async fn choose(
    conn: &mut Conn<'_>,
    step: &Step<'_>,
    want: &Want<'_>,
    now: i64,
    due: Vec<Row>,
    bytes: &mut u64,
    done: &mut Stepped,
) -> Result<Vec<Chosen>, OutboxError> {
    let mut chosen = Vec::with_capacity(due.len());
    let (mut parking, mut parked_bytes) = (Vec::new(), 0);
    for row in due {
        if parked_bytes >= MAX_BYTES {
            (*bytes, done.more) = (0, true);
            break;
        }
        let id = row.int(0)?;
        let size = u64::try_from(row.int(8)?).unwrap_or(0);
        let unsure_since = row.int_or_null(5)?;
        let round_attempts = row.int(3)?;
        let owner = row.text(6)?;
        // An attempt may lie ahead, after the clock was set back.
        let forgotten = unsure_since.is_some_and(|since| now.saturating_sub(since).max(0) >= want.memory);
        let rounds_since = row.int_or_null(4)?;
        // Of given messages' lines: what is not given is a relay's to give up, by its own policy.
        let ours = step.only.is_none_or(|given| given.contains(&id));
        let deserted = ours
            && !owner.is_empty()
            && round_attempts >= want.deserted_after
            && rounds_since.is_some_and(|since| now.saturating_sub(since) >= want.given_up_after);
        let mut last = Last {
            status: row.int_or_null(9)?.and_then(|status| u16::try_from(status).ok()),
            outcome: row.text_or_null(10)?,
            rule: row.text_or_null(11)?,
            detail: row.text_or_null(12)?,
        };
        if forgotten || deserted {
            let (rule, detail) = match forgotten {
                true => (MAY_REPEAT, doubt(&last, want.memory, !owner.is_empty())),
                false => (RULE_DESERTED, DETAIL_DESERTED.to_owned()),
            };
            (last.rule, last.detail) = (Some(rule.to_owned()), Some(detail));
            let attempts = row.int(2)?;
            done.parked.push(Parked {
                id,
                target: want.target.to_owned(),
                key: row.text(7)?,
                attempts,
                last: last.clone(),
            });
            let fence = row.int(1)?;
            parking.push(Image {
                id,
                fence,
                next_fence: fence + 1,
                owner,
                state: State::Parked,
                turn: want.parked_turn,
                attempts,
                round_attempts,
                rounds_since,
                round_renewals: 0,
                due_at: now,
                unsure_since,
                finished_at: Some(now),
                last,
            });
            parked_bytes += size;
            continue;
        }
        if size > *bytes && !(chosen.is_empty() && *bytes == want.bytes) {
            *bytes = 0;
            break;
        }
        *bytes = bytes.saturating_sub(size);
        chosen.push(Chosen {
            id,
            key: row.text(7)?,
            size,
            unsure_before: unsure_since.is_some(),
            last,
        });
    }
    if step.singly {
        let written = singly::write(conn, &parking, &mut done.stuck).await?;
        let mut of_these = Vec::new();
        done.parked.retain(|parked| {
            let kept = written.contains(&parked.id) || parking.iter().all(|image| image.id != parked.id);
            if !kept {
                of_these.push((parked.id, parked.target.clone(), parked.key.clone()));
            }
            kept
        });
        for (id, target, key) in of_these {
            if let Some(stuck) = done.stuck.get_mut(&id) {
                stuck.name = Some((target, key));
            }
        }
    } else {
        write::write(conn, &parking).await?;
    }
    Ok(chosen)
}

/// The detail of a message that may have arrived, and that its partner would not recognise.
fn doubt(last: &Last, memory: i64, is_leased: bool) -> String {
    const MAY_HAVE_ARRIVED: &str = "an attempt may have arrived, and the partner does not deduplicate";
    let (cause, what) = match last.rule.as_deref() {
        Some(DATABASE_CHANGED) => (DATABASE_CHANGED, DATABASE_CHANGED_DETAIL),
        _ if memory > 0 => (
            MAY_REPEAT,
            "it may have arrived longer ago than the partner remembers keys",
        ),
        _ if is_leased => (cause::INTERRUPTED, MAY_HAVE_ARRIVED),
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
/// The rule of a message during whose attempts relay after relay ended.
const RULE_DESERTED: &str = "sender.relays_ended";
const DETAIL_DESERTED: &str = "relays ended, or lost their leases, while they were sending it, again and again: look at their logs before resending it";

/// [`take`], each for itself.
async fn take_singly(
    conn: &mut Conn<'_>,
    step: &Step<'_>,
    want: &Want<'_>,
    now: i64,
    chosen: &[Chosen],
    done: &mut Stepped,
) -> Result<(), OutboxError> {
    for one in chosen {
        lock::part(conn).await?;
        let result = take(conn, step, want, now, std::slice::from_ref(one), &[], done).await;
        lock::end_part(conn, result.is_ok()).await?;
        if let Err(error) = result {
            let stuck = Stuck {
                name: Some((want.target.to_owned(), one.key.clone())),
                trouble: singly::of_a_row(error)?,
            };
            done.stuck.insert(one.id, stuck);
        }
    }
    Ok(())
}

/// Claims them, and runs the statements `then`, whose replies it returns.
async fn take(
    conn: &mut Conn<'_>,
    step: &Step<'_>,
    want: &Want<'_>,
    now: i64,
    chosen: &[Chosen],
    then: &[Statement<'_>],
    done: &mut Stepped,
) -> Result<Vec<Reply>, OutboxError> {
    if chosen.is_empty() {
        return Ok(conn.batch(then).await?);
    }
    let ids = ids(&chosen.iter().map(|one| one.id).collect::<Vec<_>>());
    let args = [
        Arg::Text(&ids),
        Arg::Int(now),
        Arg::Text(step.owner),
        Arg::Int(now.saturating_add(want.lease)),
    ];
    let is_large = chosen.iter().map(|one| one.size).sum::<u64>() > MAX_BYTES_AS_TEXT;
    let claim = if is_large { CLAIM.bound() } else { CLAIM.clone() };
    let mut replies = conn.batch(&[&[(&claim, &args[..])], then].concat()).await?;
    let rows = replies.remove(0).rows;
    let mut claims = Vec::with_capacity(rows.len());
    for row in rows {
        let (id, body) = (row.int(0)?, Bytes::from(row.bytes(2)?));
        let Some(one) = chosen.iter().find(|one| one.id == id) else {
            continue;
        };
        let hash = row.bytes_or_null(4)?;
        if hash.is_none() {
            conn.run(&FILL_HASH, &[Arg::Int(id), Arg::Bytes(&PayloadHash::of(&body).0)])
                .await?;
        }
        claims.push(Claim {
            id,
            target: want.target.to_owned(),
            key: row.text(1)?,
            body,
            hash,
            content_type: row.text_or_null(3)?,
            fence: row.int(5)?,
            attempts: row.int(6)?,
            round_attempts: row.int(7)?,
            rounds_since: row.int(8)?,
            claimed_at: now,
            unsure_since: row.int(9)?,
            unsure_before: one.unsure_before,
            round_renewals: row.int(10)?,
            last: one.last.clone(),
        });
    }
    // In the order in which they were chosen: what has waited longest is sent first.
    claims.sort_by_key(|claim: &Claim| chosen.iter().position(|one| one.id == claim.id));
    done.claims.append(&mut claims);
    Ok(replies)
}
