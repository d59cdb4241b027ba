//! Claims a target's due messages, the longest due first, and places new messages while it could claim more.

use storybus_protocol::time::Millis;

use super::super::OutboxError;
use super::super::byte_limit::MAX_BYTES;
use super::super::conn::{Arg, Conn, Reply, Row, Statement};
use super::due::{DUE, DUE_AMONG, DueMessage, FirstLook, NEWEST_UNTRIED};
use super::followers::{self, FOLLOWERS};
use super::lease::{ChosenMessage, claim_chosen, claim_row_by_row};
use super::park::park;
use super::placement::{MAX_FURTHER_LOOKS, PLACE, PLACED_AT_ONCE, place_ahead};
use super::{ClaimKind, ClaimRequest, ClaimedRun, StepOutcome, StepRequest, count, ids, next_due};

/// How much of its request a step has not used yet.
struct RemainingRoom {
    messages: usize,
    bytes: u64,
    runs: usize,
}

/// Does [`claim`] for several targets, each with its known rows. They have no row in common, so their statements share round trips.
pub(super) async fn claim_all(
    conn: &mut Conn<'_>,
    step: &StepRequest<'_>,
    requests: Vec<(&ClaimRequest<'_>, Vec<Row>)>,
    now: Millis,
    outcome: &mut StepOutcome,
) -> Result<(), OutboxError> {
    if step.is_row_by_row || requests.len() < 2 {
        for (request, known) in requests {
            claim(conn, step, request, now, None, known, outcome).await?;
        }
        return Ok(());
    }
    // Each task gets a member of this transaction, and `rounds` sends the next statements of all tasks together.
    let (members, rounds) = conn.share(requests.len());
    let mut tasks = Vec::with_capacity(requests.len());
    for (member, (request, known)) in members.into_iter().zip(requests) {
        tasks.push(async move {
            let mut part = StepOutcome::default();
            claim(&mut member.conn(), step, request, now, None, known, &mut part).await?;
            Ok::<_, OutboxError>(part)
        });
    }
    for part in rounds.run(conn, tasks).await.map_err(|(_, error)| error)? {
        outcome.runs.extend(part.runs);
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
/// With `candidates`, it claims only among those ids, and places nothing. `known` has the rows of a [`FirstLook`], if
/// the step has already taken one.
pub(super) async fn claim(
    conn: &mut Conn<'_>,
    step: &StepRequest<'_>,
    request: &ClaimRequest<'_>,
    now: Millis,
    candidates: Option<&[i64]>,
    mut known: Vec<Row>,
    outcome: &mut StepOutcome,
) -> Result<(), OutboxError> {
    let mut room = RemainingRoom {
        messages: request.max_messages,
        bytes: request.max_bytes,
        runs: request.max_runs,
    };
    let target = Arg::Text(request.target);
    let place = [target, Arg::Int(count(PLACED_AT_ONCE))];
    if request.prefers_newest && candidates.is_none() {
        conn.defer(&PLACE, &place).await?;
        known = conn.rows(&NEWEST_UNTRIED, &[target, Arg::Int(now.0)]).await?;
    }
    for look in 0.. {
        let (time, limit) = (Arg::Int(now.0), Arg::Int(count(room.messages)));
        let rows = match candidates {
            None if !known.is_empty() => std::mem::take(&mut known),
            None if look == 0 && !step.is_row_by_row => {
                let look = FirstLook::new(request, now);
                look.rows(conn.batch(&look.statements()).await?.into_iter())
            }
            None => conn.rows(&DUE, &[target, limit, time]).await?,
            Some(candidates) => {
                conn.rows(&DUE_AMONG, &[Arg::Text(&ids(candidates)), target, time, limit])
                    .await?
            }
        };
        let due = rows.iter().map(DueMessage::read).collect::<Result<Vec<_>, _>>()?;
        let found = due.len();
        let are_all_retries = due.iter().all(|it| it.attempts > 0);
        let first_retry_due_at = due.first().filter(|_| are_all_retries).map(|it| it.due_at);
        let chosen = choose_or_park(conn, step, request, now, due, &mut room, outcome).await?;
        let is_full = room.bytes == 0 || room.messages == 0;
        // If some messages were parked, others may be due behind them. So it looks again before it places anything.
        let has_claimed_all_due = !is_full && look < MAX_FURTHER_LOOKS && found == chosen.len();
        // These statements share a round trip with the claim.
        let place = [target, Arg::Int(count(room.messages.max(PLACED_AT_ONCE)))];
        let mut then: Vec<Statement<'_>> = Vec::new();
        if has_claimed_all_due && candidates.is_none() {
            then.extend([(&*PLACE, &place[..]), (&*next_due::NEXT_DUE, &place[..1])]);
        }
        let replies = if step.is_row_by_row {
            let claims = claim_row_by_row(conn, step, request, now, &chosen, outcome).await?;
            outcome.runs.extend(claims.into_iter().map(ClaimedRun::from));
            conn.batch(&then).await?
        } else {
            let (runs, replies) = claim_runs(conn, step, request, now, &chosen, &then, &mut room).await?;
            outcome.runs.extend(runs);
            replies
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

/// Claims the chosen messages, and the followers of some. It also runs the statements `then`, and returns their replies.
async fn claim_runs(
    conn: &mut Conn<'_>,
    step: &StepRequest<'_>,
    request: &ClaimRequest<'_>,
    now: Millis,
    chosen: &[ChosenMessage],
    then: &[Statement<'_>],
    room: &mut RemainingRoom,
) -> Result<(Vec<ClaimedRun>, Vec<Reply>), OutboxError> {
    let candidates = (room.runs > 0)
        .then(|| followers::candidates(step, chosen))
        .flatten();
    let args = candidates.as_ref().map(|candidates| {
        [
            Arg::Text(candidates),
            Arg::Text(request.target),
            Arg::Int(now.0),
            Arg::Int(count(room.runs)),
            Arg::Int(count(request.max_followers)),
        ]
    });
    let mut statements = then.to_vec();
    statements.extend(args.as_ref().map(|args| (&*FOLLOWERS, &args[..])));
    let (claims, mut replies) = claim_chosen(conn, step, request, now, chosen, &statements).await?;
    let mut runs = Vec::from_iter(claims.into_iter().map(ClaimedRun::from));

    let found = replies.split_off(then.len()).pop().unwrap_or_default();
    let followers = followers::choose(step, request, now, &found.rows, &mut room.bytes)?;
    let (first_ids, followers): (Vec<_>, Vec<_>) = followers.into_iter().unzip();
    let mut claims = claim_chosen(conn, step, request, now, &followers, &[]).await?.0;
    // An application's trigger can skip the update of a row, which would leave a gap.
    if claims.len() == first_ids.len() {
        for of_run in first_ids.chunk_by(i64::eq) {
            let followers = claims.drain(..of_run.len());
            if let Some(run) = runs.iter_mut().find(|run| run.first.id == of_run[0]) {
                run.followers.extend(followers);
                room.runs -= 1;
            }
        }
    }
    Ok((runs, replies))
}

/// Returns the due messages to claim, and parks those that must not be sent again. It takes the chosen ones from
/// `room`, whose bytes become 0 if the next message does not fit.
async fn choose_or_park(
    conn: &mut Conn<'_>,
    step: &StepRequest<'_>,
    request: &ClaimRequest<'_>,
    now: Millis,
    due: Vec<DueMessage>,
    room: &mut RemainingRoom,
    outcome: &mut StepOutcome,
) -> Result<Vec<ChosenMessage>, OutboxError> {
    let mut chosen = Vec::with_capacity(due.len());
    let (mut to_park, mut parked_bytes) = (Vec::new(), 0);
    for mut message in due {
        if parked_bytes >= MAX_BYTES {
            room.bytes = 0;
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
        let claimed_before = request.max_messages - room.messages;
        if message.size > room.bytes && claimed_before > 0 {
            room.bytes = 0;
            break;
        }
        room.bytes = room.bytes.saturating_sub(message.size);
        room.messages -= 1;
        let kind = match claimed_before < request.free_slots {
            true => ClaimKind::Immediate,
            false => ClaimKind::Ahead,
        };
        chosen.push(ChosenMessage { message, kind });
    }
    park(conn, step, request, now, to_park, outcome).await?;
    Ok(chosen)
}
