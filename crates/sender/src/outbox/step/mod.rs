//! A relay's step: one transaction that writes the results of finished attempts, and claims the next messages.
//!
//! The step makes no request to a target. The relay's loop (`relay/work`) does that between steps, for the messages
//! that a step has claimed. Steps of all relays take one lock, so they run one after another.
//!
//! # What a step does
//!
//! 1. It begins the transaction, and reads the database's time. All times of the step come from that clock.
//! 2. It *settles* each finished attempt: it writes the message's next state, if the claim is still valid. When a
//!    message leaves its order group, the next one of the group becomes first.
//! 3. It puts unfinished messages in doubt if the database has failed over (`outbox/failover`), and corrects the
//!    times of a clock that was ahead (`rewind`). While messages are left to put in doubt, it claims nothing.
//! 4. For each target it claims the messages that are first in their groups and due (`claim`, `due`, `lease`),
//!    and for a bus their `followers`. It parks a message instead if another attempt could deliver it twice, or if
//!    relays keep dying during its attempts (`park`).
//! 5. It commits, and reports when the next message is due (`next_due`).
//!
//! # The words
//!
//! | word | column | meaning |
//! |---|---|---|
//! | position | `turn` | `new`: no relay has looked at it. `waiting`: it is behind another of its group. `first`: it may be claimed, or it is parked and holds its group. `NULL`: it has left its group |
//! | place | | to give a `new` message the position `first` or `waiting`. A message without a group is always first (`placement`) |
//! | claim, lease | `lease_owner`, `lease_until` | a relay's right to send a message, and the time for which it lasts. The message is due again when the lease ends, so a dead relay loses nothing |
//! | run, follower | | a first message, and the untried ones behind it that go in the same request. A follower stays `waiting`, but has an ordinary claim |
//! | give back | | to end a claim without an attempt. A follower then becomes `new`, so that it is placed again |
//! | fence | `fence` | a number that each claim, and each write of anyone but the claim's owner, raises. A result with an older number is ignored |
//! | in doubt | `unsure_since` | an attempt may have arrived. The claim sets it before any request, and only a result or an operator takes it back |
//! | round | `round_attempts`, `rounds_since` | some quick attempts. A longer pause follows each round, until the patience is over |
//! | held | `due_at` | a correction that waits for its original, whatever the groups of the two (`held`) |
//!
//! # After a failure
//!
//! The step commits whole or not at all. If its commit was not answered, the relay repeats the step with the same
//! results, and those that were written count as settled. Its claims are then unknown to the relay, and wait for the
//! end of their leases. If the database refuses one row, the next steps write each row in a savepoint (`row_by_row`).
//!
//! A relay that ends after some given messages, as in `storybus send`, passes them as its `selection`.

mod claim;
mod due;
mod followers;
mod held;
mod lease;
mod next_due;
mod park;
mod placement;
mod rewind;
mod row_by_row;
mod selection;
mod survey;
mod targets;

use std::collections::{BTreeMap, BTreeSet, HashSet, VecDeque};
use std::sync::LazyLock;
use std::time::Duration;

use bytes::Bytes;
use serde::Serialize;
use storybus_client::resend::KnownRestore;
use storybus_protocol::time::Millis;
use storybus_protocol::trace_context::TraceContext;

use self::survey::{BacklogSurvey, SurveyResult};
use super::conn::{Arg, Conn, Reply, Sql, Statement};
use super::enqueue::parse_state;
use super::evidence::{self, NewEvidence};
use super::failover::FailoverWatch;
use super::lock;
use super::resends::{self, StoredReceipt};
use super::write::{self, Position, RowUpdate, rows};
use super::{LastAnswer, OutboxError, State, Trouble};
use crate::message::PayloadHash;

#[cfg(test)]
pub(super) use held::RELEASE;
pub(crate) use held::{UNTIL_RELEASED, WHILE_HELD};
#[cfg(test)]
pub(super) use next_due::{BEYOND_HORIZON, MOVE_EARLIER, NEXT_DUE, NEXT_DUE_AMONG};
#[cfg(test)]
pub(super) use selection::{PLACE_SELECTED, SELECTED_PROGRESS};
#[cfg(test)]
pub(super) use targets::TARGETS;
pub(super) use targets::target_names;
#[cfg(test)]
pub(super) use {
    due::{DUE, DUE_AMONG, DUE_UNPLACED, NEWEST_UNTRIED},
    followers::FOLLOWERS,
    lease::CLAIM,
    placement::{PLACE, PLACE_AHEAD},
};

/// How much a step may claim for one target, and by which limits it parks that target's messages.
#[derive(Debug)]
pub(crate) struct ClaimRequest<'a> {
    pub(crate) target: &'a str,
    /// The most first messages to claim.
    pub(crate) max_messages: usize,
    /// How many of them the relay sends at once. The others are claimed ahead.
    pub(crate) free_slots: usize,
    /// How many of them may get followers.
    pub(crate) max_runs: usize,
    /// The most followers of one message.
    pub(crate) max_followers: usize,
    /// Whether the step settles attempts of this target, so that more of its messages are likely to be due.
    pub(crate) is_busy: bool,
    /// The most bytes to claim. One message is claimed even if it is larger.
    pub(crate) max_bytes: u64,
    /// How long the target recognises a key, less the time that an attempt may take. A message that has been in doubt
    /// for this long is parked. It is zero for a target that does not deduplicate.
    pub(crate) memory: Duration,
    /// A message is parked if its last lease ran out without a result, its round has had this many attempts, and its
    /// `patience` is over. The message itself may be what ends the relays.
    pub(crate) max_abandoned_attempts: i64,
    /// How long a message is retried, counted from the start of its first round.
    pub(crate) patience: Duration,
    /// How long a claim lasts.
    pub(crate) lease: Duration,
    /// The [`StepRequest::horizon`] of this target.
    pub(crate) horizon: Duration,
    /// The position of a message that the step parks. With `None`, its group goes on without it.
    pub(crate) parked_position: Option<Position>,
    /// Whether to claim the newest untried message first. After a pause, the oldest ones may be what has caused it.
    pub(crate) prefers_newest: bool,
    /// Whether the target's transport has an [`AttemptRecovery`](crate::transport::AttemptRecovery). The step then
    /// claims nothing for it until that recovery is done.
    pub(crate) has_recovery: bool,
}

/// The input of a step.
#[derive(Debug)]
pub(crate) struct StepRequest<'a> {
    /// The name under which the relay holds its leases.
    pub(crate) owner: &'a str,
    /// The results to settle.
    pub(crate) results: &'a [AttemptResult],
    /// There is one request for each target that can take more messages now.
    pub(crate) claim_requests: &'a [ClaimRequest<'a>],
    /// If this has ids, the step claims only those messages, and the ones ahead of them in their groups.
    pub(crate) selection: Option<&'a [i64]>,
    /// All messages that such a relay must send, of which `selection` is a part. No other one goes in a run.
    pub(crate) whole_selection: Option<&'a BTreeSet<i64>>,
    /// Tests add this to the database's time. It is zero otherwise.
    pub(crate) clock_offset: Duration,
    /// Whether each row is written in its own savepoint, so that a row that the database refuses stops no other.
    pub(crate) is_row_by_row: bool,
    /// No delay and no lease is longer than this. A message that is due later was written before the database's clock
    /// was set back.
    pub(crate) horizon: Duration,
    /// Whether the claims can read each message's trace context.
    pub(crate) has_trace_columns: bool,
}

impl StepRequest<'_> {
    /// Whether the relay was asked to send this message.
    fn includes(&self, id: i64) -> bool {
        self.whole_selection.is_none_or(|ids| ids.contains(&id))
    }
}

/// What a relay remembers of its database between steps.
#[derive(Debug, Default)]
pub(crate) struct DatabaseWatch {
    pub(crate) failover: FailoverWatch,
    /// For each bus, the newest restore whose lost messages the outbox has resent. Each publish names it.
    pub(crate) known_restores: BTreeMap<String, KnownRestore>,
    pub(crate) recovery: RecoveryProgress,
    /// While the relay cannot read the columns for trace contexts, when it looks again, by its steady clock.
    pub(crate) trace_check_at: Option<Duration>,
    clock: rewind::ClockWatch,
}

/// How far a relay is with the [`AttemptRecovery`](crate::transport::AttemptRecovery) of its transports.
///
/// After a failover, a transport may have to repair its own tables for the messages in doubt. The relay's loop runs
/// that between steps, and a step only moves from `AwaitsMarking` to `Due`.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) enum RecoveryProgress {
    /// Steps must first put all messages from before the change in doubt.
    AwaitsMarking,
    /// The loop can begin the recovery.
    Due,
    Running {
        /// The ids of the messages that are left, each after the index of its recovery.
        left: VecDeque<(usize, i64)>,
        /// How many of them the loop recovers before the next step.
        part_size: usize,
    },
    #[default]
    Done,
}

/// The result of an attempt, which the next step writes.
#[derive(Debug, Clone)]
pub(crate) struct AttemptResult {
    /// The row's next values. The step replaces `due_at` and `finished_at`, which need the database's time.
    pub(crate) update: RowUpdate,
    /// How long after that step the message is due again, or [`WHILE_HELD`].
    pub(crate) delay: Duration,
    /// A partner's answer, which the outbox keeps for operators.
    pub(crate) evidence: Option<NewEvidence>,
    /// What a bus has said about an accepted message, which a resend after a restore needs.
    pub(crate) receipt: Option<StoredReceipt>,
}

/// A message that this relay may send until its lease ends.
#[derive(Debug, Clone)]
pub(crate) struct Claim {
    pub(crate) id: i64,
    pub(crate) target: String,
    pub(crate) key: String,
    pub(crate) body: Bytes,
    /// The stored SHA-256 of the body. It is `None` if the row had none, and this claim has stored it.
    pub(crate) hash: Option<Vec<u8>>,
    pub(crate) content_type: Option<String>,
    pub(crate) trace: Option<TraceContext>,
    pub(crate) kind: ClaimKind,
    /// Whether the row already counts this claim's attempt. Otherwise the attempt's result does.
    pub(crate) is_counted: bool,
    /// The number of this claim. Its result is written only while the row still has that number.
    pub(crate) fence: i64,
    /// The number of all attempts, including the one that this claim is for.
    pub(crate) attempts: i64,
    /// The same number for the current round.
    pub(crate) round_attempts: i64,
    /// When the message's first round began, unless it begins with this claim.
    pub(crate) earlier_rounds_since: Option<Millis>,
    /// How many attempts of the current round were repeated with new credentials.
    pub(crate) round_renewals: i64,
    /// The answer to the previous attempt.
    pub(crate) last: LastAnswer,
    /// The database's time of the claim.
    pub(crate) claimed_at: Millis,
    /// When the first attempt began that may have arrived. That is this one, unless `was_in_doubt`.
    pub(crate) unsure_since: Millis,
    /// Whether the message was in doubt before this claim.
    pub(crate) was_in_doubt: bool,
}

impl Claim {
    /// Whether the payload lacks its stored hash.
    pub(crate) fn is_damaged(&self) -> bool {
        (self.hash.as_ref()).is_some_and(|hash| *hash != PayloadHash::of(&self.body).0)
    }

    /// When the message's first round began.
    pub(crate) fn rounds_since(&self) -> Millis {
        self.earlier_rounds_since.unwrap_or(self.claimed_at)
    }
}

/// When a claimed message is sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ClaimKind {
    /// It is sent at once.
    Immediate,
    /// It waits in the relay's memory for a free slot.
    Ahead,
    /// It goes behind the first message of its run.
    Follower,
}

/// The claimed messages of one order group, which take one slot. Most have no followers.
#[derive(Debug)]
pub(crate) struct ClaimedRun {
    pub(crate) first: Claim,
    pub(crate) followers: Vec<Claim>,
}

impl From<Claim> for ClaimedRun {
    fn from(first: Claim) -> Self {
        let followers = Vec::new();
        Self { first, followers }
    }
}

impl ClaimedRun {
    /// Its claims, in their order.
    pub(crate) fn claims(&self) -> impl Iterator<Item = &Claim> {
        std::iter::once(&self.first).chain(&self.followers)
    }
}

/// A message that the step has parked instead of claiming it.
#[derive(Debug, Clone)]
pub(crate) struct ParkedMessage {
    pub(crate) id: i64,
    pub(crate) target: String,
    pub(crate) key: String,
    pub(crate) attempts: i64,
    pub(crate) last: LastAnswer,
}

/// A row that the database has refused to claim, park or settle, as an application's own trigger may do.
#[derive(Debug, Clone)]
pub(crate) struct UnwritableRow {
    /// Its target and its key. They are `None` for a result, because the relay knows them.
    pub(crate) name: Option<(String, String)>,
    pub(crate) trouble: Trouble,
}

/// How far a selected message is, after the step's results and before its claims.
#[derive(Debug, Clone)]
pub(crate) struct MessageProgress {
    pub(crate) id: i64,
    pub(crate) target: String,
    pub(crate) group: Option<String>,
    pub(crate) state: State,
    /// The time until it is due, or [`WHILE_HELD`].
    pub(crate) due_in: Duration,
    /// Whether a claim of any relay has no result yet. Its lease may have ended.
    pub(crate) is_claimed: bool,
    /// The first message of its order group, if that is another one.
    pub(crate) first_of_group: Option<Blocker>,
    /// The message that it corrects, while it is held for that.
    pub(crate) original: Option<Blocker>,
}

/// A message that another one waits for. Its fields mean the same as in [`MessageProgress`].
#[derive(Debug, Clone)]
pub(crate) struct Blocker {
    pub(crate) id: i64,
    pub(crate) key: String,
    pub(crate) state: State,
    pub(crate) due_in: Duration,
    pub(crate) is_claimed: bool,
}

/// What a step has done.
#[derive(Debug, Default)]
pub(crate) struct StepOutcome {
    /// The ids of the messages whose results are written. Any other result is in `unwritable`, or its claim had been
    /// ended by another relay, an operator or a receipt.
    pub(crate) settled: HashSet<i64>,
    pub(crate) runs: Vec<ClaimedRun>,
    pub(crate) parked: Vec<ParkedMessage>,
    /// The rows that the database has refused, by their ids. Only a step that goes row by row has any.
    pub(crate) unwritable: BTreeMap<i64, UnwritableRow>,
    /// Whether the step has left work in order to stay short, so that the next one should follow at once.
    pub(crate) has_more_work: bool,
    /// The time until the next message is due, among the targets that could have taken more.
    pub(crate) next_due_in: Option<Duration>,
    /// How far each selected message is.
    pub(crate) progress: Vec<MessageProgress>,
    /// How many messages the step has put in doubt. It is `None` unless the database has failed over or was restored.
    pub(crate) put_in_doubt: Option<u64>,
    /// Whether the relay has just learnt of a failover or a restore. Its earlier claims may be lost, and their ids may
    /// belong to other messages by now. So this step has claimed nothing, and the next one can give them back.
    pub(crate) has_database_changed: bool,
    /// How many messages had times of a clock that was ahead, which the step has corrected.
    pub(crate) rewound: u64,
}

impl StepOutcome {
    /// Lowers `next_due_in` to this time.
    pub(crate) fn note_due_in(&mut self, due_in: Duration) {
        self.next_due_in = Some(self.next_due_in.map_or(due_in, |known| known.min(due_in)));
    }
}

/// Reads the rows among these that no relay has claimed.
pub(super) static SETTLED_BEFORE: LazyLock<Sql> = LazyLock::new(|| {
    Sql::new(
        "SELECT id, fence, state FROM sender_log
         WHERE id {in} SELECT CAST(value ->> 'id' AS BIGINT) FROM {rows} {end} AND lease_owner IS NULL",
    )
});

/// This statement fails on a server that takes no writes. A former primary has no new messages, so an idle relay
/// would keep its connection for ever.
static WRITE_NOTHING: LazyLock<Sql> =
    LazyLock::new(|| Sql::new("UPDATE sender_log SET turn = turn WHERE false"));

#[derive(Serialize)]
struct Id {
    id: i64,
}

/// The ids as one JSON parameter, which `{rows}` in a statement turns into rows.
fn ids(of: &[i64]) -> String {
    rows(&of.iter().map(|id| Id { id: *id }).collect::<Vec<_>>())
}

fn count(number: usize) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

/// Takes one step, as the top of this file describes it.
pub(crate) async fn step(
    mut conn: Conn<'_>,
    step: &StepRequest<'_>,
    watches: &mut DatabaseWatch,
) -> Result<StepOutcome, OutboxError> {
    // On PostgreSQL, a deferred statement travels with the next query, which saves a round trip. A step that goes row by
    // row defers nothing, because it must know which statement has failed.
    let mut deferred = Vec::new();
    let conn = &mut conn
        .reborrow()
        .deferring((!step.is_row_by_row).then_some(&mut deferred));
    let (now, check) = watches.failover.begin(conn).await?;
    let now = Millis(now).plus(step.clock_offset);
    let mut outcome = StepOutcome::default();

    // What the step needs to know for its claims shares a round trip with the results.
    let looks_early = step.selection.is_none() && !step.is_row_by_row && !step.claim_requests.is_empty();
    let survey = looks_early.then(|| BacklogSurvey::new(step.claim_requests, now));
    let early_reads = survey.as_ref().map(BacklogSurvey::statements).unwrap_or_default();
    let (receipts, replies) = settle(conn, step, now, &early_reads, &mut outcome).await?;

    // Only an operator can say that the database was restored without a sign.
    let is_restored = false;
    let check = watches.failover.mark(conn, check, is_restored).await?;
    outcome.put_in_doubt = check.marked;
    outcome.has_database_changed = check.is_new_to_process;
    let is_unchanged = check.is_complete() && !check.is_new_to_process;
    outcome.has_more_work = !is_unchanged;
    // This is noted before the commit, whose answer may be lost.
    // Each process must recover after a failover, even if another has already marked the messages.
    if check.is_new_to_process {
        watches.recovery = RecoveryProgress::AwaitsMarking;
    }
    outcome.rewound = watches.clock.rewind(conn, now).await?;

    let is_recovered = watches.recovery == RecoveryProgress::Done;
    let may_claim =
        |it: &&ClaimRequest<'_>| it.max_messages > 0 && is_unchanged && (is_recovered || !it.has_recovery);
    let requests = Vec::from_iter(step.claim_requests.iter().filter(may_claim));
    match step.selection {
        Some(selected) => claim_selected(conn, step, selected, &requests, now, &mut outcome).await?,
        None if step.claim_requests.is_empty() => {}
        None => {
            let found = match survey.filter(|_| outcome.rewound == 0) {
                Some(survey) => survey.read(replies)?,
                None => BacklogSurvey::default().read(vec![conn.reply(&targets::TARGETS, &[]).await?])?,
            };
            claim_due(conn, step, &requests, now, found, &mut outcome).await?;
        }
    }

    if outcome.settled.is_empty() && outcome.runs.is_empty() {
        conn.run(&WRITE_NOTHING, &[]).await?;
    }
    conn.commit().await?;

    // The relay remembers only what is committed.
    for (_, StoredReceipt { target, receipt }) in receipts {
        // The target now answers for another workspace, of whose restores the relay knows nothing.
        if let Some(workspace) = &receipt.other_workspace {
            watches
                .known_restores
                .insert(target.clone(), KnownRestore::new(workspace, 0));
        }
    }
    if watches.recovery == RecoveryProgress::AwaitsMarking && check.is_complete() {
        watches.recovery = RecoveryProgress::Due;
    }
    // If a later step finds this claim undone, the database has lost transactions.
    let last_claim = outcome.runs.last().map(|run| (run.first.id, run.first.fence));
    watches.failover.committed(check, last_claim);
    Ok(outcome)
}

/// Writes the results of the finished attempts. Returns the bus's receipts among them, each with its message's id,
/// and the replies to the statements `then`, which a step that goes row by row does not have.
async fn settle<'a>(
    conn: &mut Conn<'_>,
    step: &StepRequest<'a>,
    now: Millis,
    then: &[Statement<'_>],
    outcome: &mut StepOutcome,
) -> Result<(Vec<(i64, &'a StoredReceipt)>, Vec<Reply>), OutboxError> {
    let updates = Vec::from_iter(step.results.iter().map(|result| RowUpdate {
        due_at: now.plus(result.delay),
        finished_at: (result.update.state != State::Pending).then_some(now),
        ..result.update.clone()
    }));
    let replies = if step.is_row_by_row {
        outcome.settled = row_by_row::write(conn, &updates, &mut outcome.unwritable).await?;
        Vec::new()
    } else {
        let (written, replies) = write::write_then(conn, &updates, then).await?;
        outcome.settled.extend(written);
        replies
    };
    add_settled_before(conn, &updates, &mut outcome.settled).await?;
    keep_answers(conn, step, &outcome.settled, now).await?;
    let settled = step
        .results
        .iter()
        .filter(|it| outcome.settled.contains(&it.update.id));
    let receipts = Vec::from_iter(settled.filter_map(|it| Some((it.update.id, it.receipt.as_ref()?))));
    resends::keep_receipts(conn, &receipts, now.0).await?;
    Ok((receipts, replies))
}

/// Claims the selected messages that are first in their groups, and the first ones of the others' groups.
async fn claim_selected(
    conn: &mut Conn<'_>,
    step: &StepRequest<'_>,
    selected: &[i64],
    requests: &[&ClaimRequest<'_>],
    now: Millis,
    outcome: &mut StepOutcome,
) -> Result<(), OutboxError> {
    for request in step.claim_requests {
        conn.defer(&held::RELEASE, &[Arg::Text(request.target), Arg::Int(now.0)])
            .await?;
    }
    let candidates = selection::find_candidates(conn, selected, now, step.horizon, outcome).await?;
    for request in requests {
        claim::claim(conn, step, request, now, Some(&candidates), Vec::new(), outcome).await?;
    }
    Ok(())
}

/// Claims for the targets that have something due, and notes when the others will have.
async fn claim_due(
    conn: &mut Conn<'_>,
    step: &StepRequest<'_>,
    requests: &[&ClaimRequest<'_>],
    now: Millis,
    mut found: SurveyResult,
    outcome: &mut StepOutcome,
) -> Result<(), OutboxError> {
    let mut due = Vec::new();
    for &request in requests {
        let Some(backlog) = found.backlogs.get(request.target) else {
            continue;
        };
        let mut due_in = backlog.due_in(now, request.horizon);
        let mut known = found.due.remove(request.target).unwrap_or_default();
        if backlog.has_held && held::release(conn, request.target, now).await? {
            known.clear();
            due_in = Some(Duration::ZERO);
        }
        match due_in {
            Some(Duration::ZERO) => due.push((request, known)),
            Some(due_in) => outcome.note_due_in(due_in),
            None => {}
        }
    }
    claim::claim_all(conn, step, due, now, outcome).await
}

/// Stores the partners' answers of the settled attempts.
async fn keep_answers(
    conn: &mut Conn<'_>,
    step: &StepRequest<'_>,
    settled: &HashSet<i64>,
    now: Millis,
) -> Result<(), sqlx::Error> {
    let answers = step.results.iter().filter_map(|result| result.evidence.as_ref());
    let answers: Vec<_> = answers.filter(|answer| settled.contains(&answer.id)).collect();
    if answers.is_empty() {
        return Ok(());
    }
    if !step.is_row_by_row {
        return evidence::insert(conn, &answers, now.0).await;
    }
    // An answer that cannot be stored must not keep its message from being settled.
    lock::part(conn).await?;
    let inserted = evidence::insert(conn, &answers, now.0).await;
    lock::end_part(conn, inserted.is_ok()).await
}

/// Adds the results that an earlier try of this step has written, although its commit got no answer. Otherwise the
/// relay would report their messages as taken over.
async fn add_settled_before(
    conn: &mut Conn<'_>,
    updates: &[RowUpdate],
    settled: &mut HashSet<i64>,
) -> Result<(), OutboxError> {
    let missing = updates.iter().filter(|update| !settled.contains(&update.id));
    let missing: HashSet<_> = missing.map(|it| (it.id, it.fence, it.state)).collect();
    if missing.is_empty() {
        return Ok(());
    }
    let ids = ids(&missing.iter().map(|(id, ..)| *id).collect::<Vec<_>>());
    for row in conn.rows(&SETTLED_BEFORE, &[Arg::Text(&ids)]).await? {
        let (id, fence, state) = (row.int(0)?, row.int(1)?, parse_state(&row.text(2)?)?);
        if missing.contains(&(id, fence, state)) {
            settled.insert(id);
        }
    }
    Ok(())
}
