//! The next values of a claimed row, after an attempt or when its claim is given back. Pure.

use std::time::Duration;

use super::policy::{self, Policy, Rounds, Verdict};
use crate::answer::Answer;
use crate::outbox::step::{AttemptResult, Claim, ClaimKind, WHILE_HELD};
use crate::outbox::write::{Position, RowUpdate};
use crate::outbox::{AWAITING_ORIGINAL, FAR, LastAnswer, State};

/// How long a message that was claimed too long ago to be sent rests.
const LATE: Duration = Duration::from_secs(1);
/// The most characters of an answer's detail that are kept.
const DETAIL: usize = 1_000;

/// The row as this claim found it, still pending.
fn update(claim: &Claim, owner: &str) -> RowUpdate {
    RowUpdate {
        id: claim.id,
        fence: claim.fence,
        first_claim: None,
        next_fence: claim.fence,
        owner: owner.to_owned(),
        state: State::Pending,
        // The first message of a follower's group may still hold that position.
        turn: Some(match claim.kind {
            ClaimKind::Immediate | ClaimKind::Ahead => Position::First,
            ClaimKind::Follower => Position::New,
        }),
        attempts: claim.attempts,
        round_attempts: claim.round_attempts,
        rounds_since: Some(claim.rounds_since()),
        round_renewals: claim.round_renewals,
        due_at: claim.claimed_at,
        unsure_since: Some(claim.unsure_since),
        finished_at: None,
        last: claim.last.clone(),
    }
}

/// The row as it was before this claim, as far as the table allows.
pub(super) fn unattempted(claim: &Claim, owner: &str) -> RowUpdate {
    RowUpdate {
        attempts: claim.attempts - i64::from(!claim.is_counted),
        round_attempts: (claim.round_attempts - 1).max(0),
        rounds_since: claim.earlier_rounds_since,
        unsure_since: claim.was_in_doubt.then_some(claim.unsure_since),
        ..update(claim, owner)
    }
}

/// Given back without an attempt, because too little of the lease is left.
pub(super) fn late(claim: &Claim, owner: &str) -> AttemptResult {
    AttemptResult {
        update: RowUpdate {
            last: if claim.last == LastAnswer::default() {
                LastAnswer {
                    detail: Some(String::from(
                        "the relay was stopped between the claim and the attempt, which was not made",
                    )),
                    ..LastAnswer::default()
                }
            } else {
                // What an answer said tells more.
                claim.last.clone()
            },
            ..unattempted(claim, owner)
        },
        delay: LATE,
        evidence: None,
        receipt: None,
    }
}

/// Given back without an attempt, until the message with the key `original` has ended. Its patience begins then.
pub(super) fn held(claim: &Claim, owner: &str, original: String) -> AttemptResult {
    AttemptResult {
        update: RowUpdate {
            round_attempts: 0,
            rounds_since: None,
            last: LastAnswer {
                rule: Some(AWAITING_ORIGINAL.to_owned()),
                detail: Some(original),
                ..LastAnswer::default()
            },
            ..unattempted(claim, owner)
        },
        delay: WHILE_HELD,
        evidence: None,
        receipt: None,
    }
}

/// The row after an attempt with this verdict.
pub(crate) fn settle(
    claim: &Claim,
    owner: &str,
    more: i64,
    left: bool,
    answer: &Answer,
    verdict: Verdict,
    policy: &Policy,
) -> AttemptResult {
    // What was put off is none of the round's attempts.
    let put_off = i64::from(policy::is_later(answer));
    let mut update = RowUpdate {
        attempts: claim.attempts + more,
        round_attempts: (claim.round_attempts + more - put_off).max(0),
        round_renewals: claim.round_renewals + more,
        unsure_since: left.then_some(claim.unsure_since),
        last: LastAnswer {
            status: answer.status,
            outcome: Some(answer.outcome.as_str().to_owned()),
            rule: answer.rule.as_deref().map(kept),
            detail: answer.detail.as_deref().map(kept),
        },
        ..update(claim, owner)
    };
    // The outage before a restore, and the hold and the resend after it, do not count against the message's patience.
    if policy::awaits_restore(answer) && policy.rounds != Rounds::One {
        update.rounds_since = None;
        update.round_attempts = 0;
    }
    let mut delay = Duration::ZERO;
    match verdict {
        Verdict::Delivered => {
            update.state = State::Delivered;
            update.turn = None;
        }
        Verdict::Refused => {
            update.state = State::Refused;
            update.turn = None;
        }
        Verdict::Parked => {
            update.state = State::Parked;
            update.turn.take_if(|_| !policy.parked_holds);
        }
        Verdict::Kept => (update.round_attempts, update.round_renewals) = (0, 0),
        Verdict::Again { after, new_round } => {
            // What is due later than that is taken for written before the database's clock was set back.
            delay = after.min(FAR);
            if new_round {
                (update.round_attempts, update.round_renewals) = (0, 0);
            }
        }
    }
    AttemptResult {
        update,
        delay,
        evidence: None,
        receipt: None,
    }
}

impl Policy {
    /// The position of a parked message in its group.
    pub(super) fn parked_position(&self) -> Option<Position> {
        self.parked_holds.then_some(Position::First)
    }
}

/// A text of the partner's, as far as both databases keep it.
pub(super) fn kept(text: &str) -> String {
    text.chars().filter(|char| *char != '\0').take(DETAIL).collect()
}
