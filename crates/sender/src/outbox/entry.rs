//! What operators see of messages.

use serde::Serialize;

use super::State;
use super::arrival::{ArrivalEvidence, ArrivalStatus};
use super::saves::SaveCount;

/// A message in an outbox, without its payload. Times are milliseconds since 1970, by the database's clock.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Entry {
    /// Its number, in the order of enqueueing.
    pub id: i64,
    /// Whom it is for.
    pub target: String,
    /// What it is known by.
    pub key: String,
    /// What it stands in line behind.
    pub order_group: Option<String>,
    /// The SHA-256 of its bytes in hexadecimal digits; absent while a message that was inserted by plain SQL has not been claimed.
    pub payload_hash: Option<String>,
    /// How many bytes it has.
    pub size: u64,
    /// Their media type.
    pub content_type: Option<String>,
    /// What became of it.
    pub state: State,
    /// Whether an earlier one of its group, or its original, holds it back.
    pub waiting: bool,
    /// How many attempts were made.
    pub attempts: u64,
    /// Of a pending one: not sent before. Absent while it waits for its original.
    pub due_at: Option<i64>,
    /// When it was enqueued.
    pub enqueued_at: i64,
    /// When the first attempt began.
    pub first_attempt_at: Option<i64>,
    /// When the last attempt began.
    pub last_attempt_at: Option<i64>,
    /// Since when the partner may have it.
    pub unsure_since: Option<i64>,
    /// When it was delivered, refused or parked.
    pub finished_at: Option<i64>,
    /// Whether a relay is sending it at this moment.
    pub under_way: bool,
    /// The last answer.
    pub last: LastAnswer,
}

/// The rule of a pending message that the partner has taken and not yet confirmed by a receipt.
pub const AWAITING_RECEIPT: &str = "sender.awaiting_receipt";

/// The rule of a pending message that corrects an unfinished one. The detail is that message's key.
pub const AWAITING_ORIGINAL: &str = "sender.awaiting_original";

/// The rule of a parked message that may have arrived, and that the partner may not recognise.
pub const MAY_REPEAT: &str = "sender.partner_may_have_forgotten";
/// The rule of a pending message whose attempts a failover or a restore may have lost.
pub const DATABASE_CHANGED: &str = "sender.database_changed";
pub(super) const DATABASE_CHANGED_DETAIL: &str =
    "the database has failed over, or was restored or moved, and may lack an attempt that arrived";
/// The rule of a message that an operator dropped.
pub(super) const RULE_DROPPED: &str = "operator.dropped";
/// The rule of a message whose arrival an operator confirmed.
pub(super) const RULE_CONFIRMED: &str = "operator.confirmed";

impl Entry {
    /// What its attempts and its operators have shown. EDI acknowledgments add to that.
    #[must_use]
    pub fn findings(&self) -> Vec<ArrivalEvidence> {
        let is_refused = self.state == State::Refused
            && self.last.status.is_some()
            && self.last.rule.as_deref() != Some(RULE_DROPPED);
        // A final refusal settles its own attempt, and no earlier one.
        let is_doubtful =
            self.unsure_since.is_some() && !(is_refused && self.unsure_since == self.last_attempt_at);
        [
            is_doubtful.then_some(ArrivalEvidence::DoubtfulAttempt),
            is_refused.then_some(ArrivalEvidence::RefusedAttempt),
            (self.state == State::Delivered).then_some(ArrivalEvidence::ProofOfArrival),
        ]
        .into_iter()
        .flatten()
        .collect()
    }

    /// What the partner has, by the [findings](Self::findings).
    #[must_use]
    pub fn arrival(&self) -> ArrivalStatus {
        ArrivalStatus::from_findings(&self.findings())
    }

    /// Whether it was sent and waits for the partner's receipt, until [`due_at`](Self::due_at).
    #[must_use]
    pub fn awaits_receipt(&self) -> bool {
        self.state == State::Pending && self.last.rule.as_deref() == Some(AWAITING_RECEIPT)
    }
}

/// The last answer.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize)]
pub struct LastAnswer {
    /// The HTTP status.
    pub status: Option<u16>,
    /// As in [`crate::answer::Outcome`].
    pub outcome: Option<String>,
    /// The rule of a refusal.
    pub rule: Option<String>,
    /// For people.
    pub detail: Option<String>,
}

/// Which messages.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Filter {
    /// Of this state.
    pub state: Option<State>,
    /// For this target.
    pub target: Option<String>,
    /// In the line of this group: what of it is neither delivered nor refused, in the order in which it is sent.
    pub group: Option<String>,
    /// Behind this number, in the list's order.
    pub after: Option<i64>,
    /// The latest first.
    pub newest_first: bool,
}

/// How an outbox stands.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize)]
pub struct Stats {
    /// How many messages, per target and state; none where there are none.
    pub counts: Vec<Count>,
    /// How long the oldest pending message or waiting save has been there, in milliseconds.
    pub oldest_pending_ms: Option<u64>,
    /// How many order groups a parked message holds.
    pub held_groups: u64,
    /// How many rows `storybus_saves` has, per target and state.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub saves: Vec<SaveCount>,
}

/// So many of them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Count {
    /// Whom they are for.
    pub target: String,
    /// Their state.
    pub state: State,
    /// How many.
    pub count: u64,
}

/// A person has looked at the partner's, or accepts that the message may arrive there a second time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Confirmed;
