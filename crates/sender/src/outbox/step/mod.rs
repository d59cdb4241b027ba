//! A relay's step: one transaction that settles what came back, moves the lines up, places what is new, and claims.

mod claim;
mod held;
mod next;
mod only;
mod rewind;
mod singly;
mod targets;

use std::collections::{BTreeMap, HashSet, VecDeque};
use std::sync::LazyLock;

use bytes::Bytes;
use serde::Serialize;
use storybus_client::resend::KnownRestore;

use super::conn::{Arg, Conn, Sql};
use super::enqueue::parse_state;
use super::evidence::{self, NewEvidence};
use super::failover::FailoverWatch;
use super::lock;
use super::resends::{self, StoredReceipt};
use super::write::{self, Image, Last, Turn, rows};
use super::{OutboxError, State, Trouble};

#[cfg(test)]
pub(super) use claim::{CLAIM, DUE, ONLY_DUE, PLACE, PLACE_AHEAD, PROBE};
#[cfg(test)]
pub(super) use held::RELEASE;
pub(crate) use held::UNTIL_RELEASED;
#[cfg(test)]
pub(super) use next::{FAR_AHEAD, NEARER, NEXT_DUE, ONLY_NEXT_DUE};
#[cfg(test)]
pub(super) use only::{ONLY_PLACE, ONLY_STANDINGS};
#[cfg(test)]
pub(super) use targets::TARGETS;
pub(super) use targets::target_names;

/// What a relay wants of a target.
#[derive(Debug)]
pub(crate) struct Want<'a> {
    pub(crate) target: &'a str,
    /// At most so many messages,
    pub(crate) slots: usize,
    /// and so many bytes of them together; but one, however large.
    pub(crate) bytes: u64,
    /// How long its partner remembers a key, less the time that an attempt may take.
    pub(crate) memory: i64,
    /// What parks it without a settlement: so many attempts in a round, the last of whose owners never came back,
    pub(crate) deserted_after: i64,
    /// and so many milliseconds since its first round began.
    pub(crate) given_up_after: i64,
    /// How long a claim lasts, in milliseconds.
    pub(crate) lease: i64,
    /// As [`Step::far`], for this target.
    pub(crate) far: i64,
    /// The place of what is parked.
    pub(crate) parked_turn: Option<Turn>,
    /// Whether the target has paused, perhaps for bad messages. Then the newest message goes first.
    pub(crate) prefers_newest: bool,
    /// Whether its transport has an [`AttemptRecovery`](crate::transport::AttemptRecovery).
    pub(crate) has_recovery: bool,
}

/// What a step is to do.
#[derive(Debug)]
pub(crate) struct Step<'a> {
    /// Who claims.
    pub(crate) owner: &'a str,

    /// What came back: each image with its pause, which is counted from the database's time of this step.
    pub(crate) settle: &'a [Settling],
    pub(crate) wants: &'a [Want<'a>],
    /// Only these, and what stands in line before them.
    pub(crate) only: Option<&'a [i64]>,
    /// Added to the database's time.
    pub(crate) offset: i64,
    /// Each row for itself, since a step failed for what was written: so that one that can never be written does not stop the others.
    pub(crate) singly: bool,
    /// What is due or leased for so many milliseconds more was written before the clock was set back.
    pub(crate) far: i64,
}

/// What a relay remembers of its database between steps.
#[derive(Debug, Default)]
pub(crate) struct DatabaseWatch {
    pub(crate) failover: FailoverWatch,
    /// By target.
    pub(crate) known_restores: BTreeMap<String, KnownRestore>,
    pub(crate) recovery: RecoveryProgress,
    clock: rewind::ClockWatch,
}

/// How far a relay is with the [`AttemptRecovery`](crate::transport::AttemptRecovery) of its transports.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) enum RecoveryProgress {
    /// A step must first put all messages from before the change in doubt.
    AwaitsMarking,
    Due,
    Running {
        /// The ids of the messages that are left, each after the index of its recovery.
        left: VecDeque<(usize, i64)>,
        /// How many of them the next step takes.
        part_size: usize,
    },
    #[default]
    Done,
}

/// What came of a claim.
#[derive(Debug, Clone)]
pub(crate) struct Settling {
    /// As it is to be written, but for the times.
    pub(crate) image: Image,
    /// Due again after so many milliseconds.
    pub(crate) pause: i64,
    pub(crate) evidence: Option<NewEvidence>,
    pub(crate) receipt: Option<StoredReceipt>,
}

/// A message that is a relay's for the time of its lease.
#[derive(Debug, Clone)]
pub(crate) struct Claim {
    pub(crate) id: i64,
    pub(crate) target: String,
    pub(crate) key: String,
    pub(crate) body: Bytes,
    /// The stored SHA-256 of the body, unless this claim has just made it.
    pub(crate) hash: Option<Vec<u8>>,
    pub(crate) content_type: Option<String>,
    pub(crate) fence: i64,
    /// This one included.
    pub(crate) attempts: i64,
    /// This one included.
    pub(crate) round_attempts: i64,
    pub(crate) rounds_since: i64,
    pub(crate) round_renewals: i64,
    /// The answer before this attempt's.
    pub(crate) last: Last,
    /// By the database's clock.
    pub(crate) claimed_at: i64,
    /// The first attempt that may have left something, this one or an earlier.
    pub(crate) unsure_since: i64,
    /// Whether it was an earlier one.
    pub(crate) unsure_before: bool,
}

/// A message that was parked instead of being claimed.
#[derive(Debug, Clone)]
pub(crate) struct Parked {
    pub(crate) id: i64,
    pub(crate) target: String,
    pub(crate) key: String,
    pub(crate) attempts: i64,
    pub(crate) last: Last,
}

/// A message that could not be claimed, parked or settled.
#[derive(Debug, Clone)]
pub(crate) struct Stuck {
    /// Target and key, where it was not the caller who named it.
    pub(crate) name: Option<(String, String)>,
    pub(crate) trouble: Trouble,
}

/// Where a wanted message stands.
#[derive(Debug, Clone)]
pub(crate) struct Standing {
    pub(crate) id: i64,
    pub(crate) target: String,
    pub(crate) group: Option<String>,
    pub(crate) state: State,
    /// In so many milliseconds.
    pub(crate) due_in: i64,
    pub(crate) leased: bool,
    /// The one that is first in its line, when that is another.
    pub(crate) holder: Option<Holder>,
    /// The message that it corrects, while it waits for that.
    pub(crate) original: Option<Holder>,
}

/// A message that another one waits for.
#[derive(Debug, Clone)]
pub(crate) struct Holder {
    pub(crate) id: i64,
    pub(crate) key: String,
    pub(crate) state: State,
    /// In so many milliseconds.
    pub(crate) due_in: i64,
    pub(crate) leased: bool,
}

/// What a step did.
#[derive(Debug, Default)]
pub(crate) struct Stepped {
    /// The ids of those that were settled: the others had been taken over.
    pub(crate) settled: HashSet<i64>,
    pub(crate) claims: Vec<Claim>,
    pub(crate) parked: Vec<Parked>,
    /// Those that the database did not let be written, by their ids.
    pub(crate) stuck: BTreeMap<i64, Stuck>,
    /// More may be claimed at once: not everything has been placed yet.
    pub(crate) more: bool,
    /// When the next of the targets with free slots is due, in milliseconds.
    pub(crate) due_in: Option<i64>,
    /// Where the wanted ones stand.
    pub(crate) standings: Vec<Standing>,
    /// After a failover or a restore: how many messages are now in doubt.
    pub(crate) doubted: Option<u64>,
    /// How many messages had times of a clock that was ahead.
    pub(crate) rewound: u64,
}

impl Stepped {
    /// The next of a target is due in so many milliseconds.
    pub(crate) fn is_due_in(&mut self, due_in: i64) {
        self.due_in = Some(self.due_in.map_or(due_in, |known| known.min(due_in)));
    }
}

pub(super) static SETTLED_BEFORE: LazyLock<Sql> = LazyLock::new(|| {
    Sql::new(
        "SELECT id, fence, state FROM sender_log
         WHERE id IN (SELECT CAST(value ->> 'id' AS BIGINT) FROM {rows}) AND lease_owner IS NULL",
    )
});

/// Fails on a server that takes no writes. A former primary has no new messages, so an idle relay
/// would keep its connection for ever.
static WRITE_NOTHING: LazyLock<Sql> =
    LazyLock::new(|| Sql::new("UPDATE sender_log SET turn = turn WHERE false"));

#[derive(Serialize)]
struct Id {
    id: i64,
}

fn ids(of: &[i64]) -> String {
    rows(&of.iter().map(|id| Id { id: *id }).collect::<Vec<_>>())
}

/// Does the step, whole or not at all. Repeated after a failure it settles what is not settled yet and changes nothing more; what the failed one
/// may have claimed without anybody knowing is claimed again when its lease has run out.
pub(crate) async fn step(
    mut conn: Conn<'_>,
    step: &Step<'_>,
    watches: &mut DatabaseWatch,
) -> Result<Stepped, OutboxError> {
    // A step for each row must know which statement has failed.
    let mut deferred = Vec::new();
    let conn = &mut conn.reborrow().deferring((!step.singly).then_some(&mut deferred));
    let (now, check) = watches.failover.begin(conn).await?;
    let now = now + step.offset;
    let mut done = Stepped::default();
    let images: Vec<Image> = step
        .settle
        .iter()
        .map(|settling| Image {
            due_at: now.saturating_add(settling.pause),
            finished_at: (settling.image.state != State::Pending).then_some(now),
            ..settling.image.clone()
        })
        .collect();
    done.settled = if step.singly {
        singly::write(conn, &images, &mut done.stuck).await?
    } else {
        write::write(conn, &images).await?.into_iter().collect()
    };
    settled_before(conn, &images, &mut done.settled).await?;
    keep_answers(conn, step, &done.settled, now).await?;
    let receipts = step
        .settle
        .iter()
        .filter(|it| done.settled.contains(&it.image.id));
    let receipts = Vec::from_iter(receipts.filter_map(|it| Some((it.image.id, it.receipt.as_ref()?))));
    resends::keep_receipts(conn, &receipts, now).await?;
    let check = watches.failover.mark(conn, check, false).await?;
    (done.doubted, done.more) = (check.marked, !check.is_complete());
    // Before the commit, whose answer may be lost.
    if check.is_new_to_process {
        watches.recovery = RecoveryProgress::AwaitsMarking;
    }
    let is_recovered = watches.recovery == RecoveryProgress::Done;
    done.rewound = watches.clock.rewind(conn, now).await?;

    let lines = match step.only {
        Some(only) => {
            for want in step.wants {
                conn.defer(&held::RELEASE, &[Arg::Text(want.target), Arg::Int(now)])
                    .await?;
            }
            Some(only::standings(conn, only, now, step.far, &mut done).await?)
        }
        None => None,
    };
    let wants = step
        .wants
        .iter()
        .filter(|want| want.slots > 0 && check.is_complete() && (is_recovered || !want.has_recovery));
    match lines {
        Some(lines) => {
            for want in wants {
                claim::claim(conn, step, want, now, Some(&lines), &mut done).await?;
            }
        }
        None if !step.wants.is_empty() => {
            let (waiting, mut due) = (targets::waiting(conn).await?, Vec::new());
            for want in wants {
                let Some(of_target) = waiting.get(want.target) else {
                    continue;
                };
                let mut due_in = of_target.due_in(now, want.far);
                if of_target.has_held && held::release(conn, want.target, now).await? {
                    due_in = Some(0);
                }
                match due_in {
                    Some(0) => due.push(want),
                    Some(due_in) => done.is_due_in(due_in),
                    None => {}
                }
            }
            claim::claim_all(conn, step, &due, now, &mut done).await?;
        }
        None => {}
    }
    if done.settled.is_empty() && done.claims.is_empty() {
        conn.run(&WRITE_NOTHING, &[]).await?;
    }
    conn.commit().await?;
    for (_, StoredReceipt { target, receipt }) in receipts {
        if let Some(workspace) = &receipt.other_workspace {
            watches
                .known_restores
                .insert(target.clone(), KnownRestore::new(workspace, 0));
        }
    }
    if watches.recovery == RecoveryProgress::AwaitsMarking && check.is_complete() {
        watches.recovery = RecoveryProgress::Due;
    }
    watches
        .failover
        .committed(check, done.claims.last().map(|claim| (claim.id, claim.fence)));
    Ok(done)
}

async fn keep_answers(
    conn: &mut Conn<'_>,
    step: &Step<'_>,
    settled: &HashSet<i64>,
    now: i64,
) -> Result<(), sqlx::Error> {
    let answers = step
        .settle
        .iter()
        .filter_map(|settling| settling.evidence.as_ref());
    let answers: Vec<_> = answers.filter(|answer| settled.contains(&answer.id)).collect();
    if answers.is_empty() {
        return Ok(());
    }
    if !step.singly {
        return evidence::insert(conn, &answers, now).await;
    }
    // An answer that cannot be stored must not keep its message from being settled.
    lock::part(conn).await?;
    let inserted = evidence::insert(conn, &answers, now).await;
    lock::end_part(conn, inserted.is_ok()).await
}

/// A step whose commit got through, but not its answer, is repeated: what it has settled counts as settled, not as taken over.
async fn settled_before(
    conn: &mut Conn<'_>,
    images: &[Image],
    settled: &mut HashSet<i64>,
) -> Result<(), OutboxError> {
    let missing: Vec<&Image> = images
        .iter()
        .filter(|image| !settled.contains(&image.id))
        .collect();
    if missing.is_empty() {
        return Ok(());
    }
    let ids = ids(&missing.iter().map(|image| image.id).collect::<Vec<_>>());
    for row in conn.rows(&SETTLED_BEFORE, &[Arg::Text(&ids)]).await? {
        let (id, fence, state) = (row.int(0)?, row.int(1)?, parse_state(&row.text(2)?)?);
        if missing
            .iter()
            .any(|image| (image.id, image.fence, image.state) == (id, fence, state))
        {
            settled.insert(id);
        }
    }
    Ok(())
}
