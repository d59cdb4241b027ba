//! The status of a message: why it is parked, whether it may have arrived, and what an operator can do.
//!
//! This is the one place that decides whether a message may go again without an operator's word. It is pure.
//! The operator's actions obey it, and the commands and the spools print it.

use std::time::Duration;

use serde::Serialize;
use storybus_protocol::time::Millis;

use super::arrival::ArrivalStatus;
use super::entry::{DATABASE_CHANGED, DATABASE_CHANGED_DETAIL, Entry, MAY_REPEAT};
use super::{MEMORY, State, cause};
use crate::answer::Outcome;

/// The target that stands for the bus, which recognises every repetition for [`MEMORY`].
pub const BUS: &str = "bus";

/// The rules of an MDN or an AS4 signal that leaves open what the partner has processed. A resend often has a
/// new id, so even a partner that deduplicates may process it again.
pub const UNCLEAR_RECEIPTS: [&str; 8] = [
    "as2.error_mdn",
    "as2.mic_mismatch",
    "as2.id_taken",
    "as2.mdn_unverified",
    "as4.error_signal",
    "as4.digest_mismatch",
    "as4.id_taken",
    "as4.receipt_unverified",
];

/// Why a message is parked.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Cause {
    /// The request went out, and no answer came.
    NoAnswer,
    /// The partner took the request, and its receipt did not come in time.
    NoReceipt,
    /// The relay ended during the attempt.
    Interrupted,
    /// The message is older than a failover or a restore of the outbox.
    DatabaseChanged,
    /// An attempt may have arrived longer ago than the target remembers keys.
    MayBeForgotten,
    /// No request went out, because there was no connection.
    Unreachable,
    /// No request went out, because there was no access token.
    NoToken,
    /// A receipt has this rule, which is one of [`UNCLEAR_RECEIPTS`].
    UnclearReceipt(String),
    /// The last answer, or one of the sender's own checks, has this rule.
    Other(String),
}

impl Cause {
    /// The cause of a message. It is `None` unless the message is parked.
    #[must_use]
    pub fn of(entry: &Entry) -> Option<Self> {
        let detail = entry.last.detail.as_deref().unwrap_or_default();
        (entry.state == State::Parked).then(|| match entry.last.rule.as_deref() {
            // As release 0.4.0 wrote it.
            Some(MAY_REPEAT) if detail.starts_with(DATABASE_CHANGED_DETAIL) => Self::DatabaseChanged,
            Some(MAY_REPEAT) => cause::from_detail(detail).map_or(Self::MayBeForgotten, Self::from_name),
            Some(rule) => Self::from_name(rule),
            None if entry.unsure_since.is_some() => Self::NoAnswer,
            None if entry.last.outcome.as_deref() == Some(Outcome::TokenError.as_str()) => Self::NoToken,
            None => Self::Unreachable,
        })
    }

    fn from_name(name: &str) -> Self {
        match name {
            cause::NO_ANSWER => Self::NoAnswer,
            cause::NO_RECEIPT => Self::NoReceipt,
            cause::INTERRUPTED => Self::Interrupted,
            DATABASE_CHANGED => Self::DatabaseChanged,
            MAY_REPEAT => Self::MayBeForgotten,
            cause::UNREACHABLE => Self::Unreachable,
            cause::NO_TOKEN => Self::NoToken,
            rule if UNCLEAR_RECEIPTS.contains(&rule) => Self::UnclearReceipt(rule.to_owned()),
            rule => Self::Other(rule.to_owned()),
        }
    }

    /// Its name, as `storybus explain` and `--cause` take it.
    #[must_use]
    pub fn as_str(&self) -> &str {
        match self {
            Self::NoAnswer => cause::NO_ANSWER,
            Self::NoReceipt => cause::NO_RECEIPT,
            Self::Interrupted => cause::INTERRUPTED,
            Self::DatabaseChanged => DATABASE_CHANGED,
            Self::MayBeForgotten => MAY_REPEAT,
            Self::Unreachable => cause::UNREACHABLE,
            Self::NoToken => cause::NO_TOKEN,
            Self::UnclearReceipt(rule) | Self::Other(rule) => rule,
        }
    }
}

/// Why a resend could have a second effect at the target.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ResendRisk {
    /// The target may have the message, and would not recognise its key.
    NotRecognised {
        /// The time since the first attempt that may have arrived.
        age: Duration,
    },
    /// A receipt with this rule has left open what the partner has processed.
    UnclearReceipt(String),
}

/// What an operator can do with a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    /// Sends the same bytes again.
    Resend,
    /// States that the target has the message, or its documents in doubt.
    Confirm,
    /// Gives the message up.
    Drop,
    /// Lets another message use the numbers of its EDI documents.
    Release,
}

/// The situation in which an action is the right one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Situation {
    /// The cause of the parking is corrected.
    CauseCorrected,
    /// The partner says that it has the message.
    PartnerHasIt,
    /// The partner says that it lacks the message.
    PartnerLacksIt,
    /// The message must never be sent.
    NotWanted,
    /// A stored receipt or acknowledgment shows that the partner has the message.
    Acknowledged,
    /// The partner has rejected some documents.
    DocumentsRejected,
    /// The partner says that it has not booked a document in doubt.
    DocumentNotBooked,
    /// The partner says that it has booked the other documents in doubt.
    OtherDocumentsBooked,
}

/// An action that is open for a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct OpenAction {
    /// The action.
    pub action: Action,
    /// Whether it takes an operator's word, so that no program may do it by itself.
    pub needs_confirmation: bool,
    /// When to choose it. It is `None` if the action is possible, but nothing suggests it.
    #[serde(skip)]
    pub advised_if: Option<Situation>,
}

/// What the receipts and acknowledgments of an EDI partner add to a message's own row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DocumentEvidence {
    /// What the partner has of the whole message.
    pub arrival: ArrivalStatus,
    /// What the partner has of each document that no operator has released.
    pub unreleased: Vec<ArrivalStatus>,
}

/// The status of a message.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct MessageStatus {
    /// Its state in the outbox.
    pub state: State,
    /// Why it is parked, if it is.
    pub cause: Option<Cause>,
    /// What the target has.
    pub arrival: ArrivalStatus,
    /// Why a resend needs an operator's confirmation, if it does.
    pub resend_risk: Option<ResendRisk>,
    /// Whether it is parked, and only the partner can tell what to do. Repeating it will not settle it.
    pub needs_inquiry: bool,
    /// The open actions, in the order in which to consider them.
    pub actions: Vec<OpenAction>,
}

impl MessageStatus {
    /// The status that follows from a row and its evidence at this time.
    #[must_use]
    pub fn of(entry: &Entry, evidence: Option<&DocumentEvidence>, now: Millis) -> Self {
        let cause = Cause::of(entry);
        let arrival = evidence.map_or_else(|| entry.arrival(), |it| it.arrival);
        let resend_risk = resend_risk(entry, cause.as_ref(), now);
        // The refusal may be the partner's answer to a repetition of what it has.
        let is_refused_after_doubt = matches!(entry.last.status, Some(400..=499))
            && entry.unsure_since.is_some()
            && entry.unsure_since < entry.last_attempt_at;
        let is_partner = entry.target != BUS;
        let actions = match entry.state {
            State::Pending if entry.under_way => Vec::new(),
            State::Pending => {
                let actions = actions_of_unfinished(arrival, resend_risk.is_some(), is_partner);
                // The relay goes on by itself.
                Vec::from_iter(actions.into_iter().map(|it| OpenAction {
                    advised_if: None,
                    ..it
                }))
            }
            State::Parked => actions_of_unfinished(arrival, resend_risk.is_some(), is_partner),
            State::Delivered | State::Refused => {
                actions_of_finished(entry.state, evidence.map_or(&[], |it| &it.unreleased))
            }
        };
        Self {
            state: entry.state,
            needs_inquiry: is_partner && cause.is_some() && (resend_risk.is_some() || is_refused_after_doubt),
            cause,
            arrival,
            resend_risk,
            actions,
        }
    }
}

fn resend_risk(entry: &Entry, cause: Option<&Cause>, now: Millis) -> Option<ResendRisk> {
    let age = entry.unsure_since.map(|since| Millis(since).until(now));
    // A relay gives this rule to each message that it has kept from arriving twice.
    let is_held_back = entry.last.rule.as_deref() == Some(MAY_REPEAT);
    match (cause, age) {
        _ if entry.state.is_final() => None,
        (Some(Cause::UnclearReceipt(rule)), _) if !is_held_back => {
            Some(ResendRisk::UnclearReceipt(rule.clone()))
        }
        (_, Some(age)) if is_held_back || age >= MEMORY => Some(ResendRisk::NotRecognised { age }),
        (Some(_), None) if is_held_back => Some(ResendRisk::NotRecognised { age: Duration::ZERO }),
        _ => None,
    }
}

/// An action that cannot be undone.
fn irreversible(action: Action, advised_if: Option<Situation>) -> OpenAction {
    OpenAction {
        action,
        needs_confirmation: true,
        advised_if,
    }
}

fn actions_of_unfinished(arrival: ArrivalStatus, is_risky: bool, is_partner: bool) -> Vec<OpenAction> {
    let resend = |situation| OpenAction {
        action: Action::Resend,
        needs_confirmation: is_risky,
        advised_if: Some(situation),
    };
    let confirm = |situation| irreversible(Action::Confirm, situation);
    let drop = irreversible(Action::Drop, Some(Situation::NotWanted));
    match arrival {
        ArrivalStatus::Accepted | ArrivalStatus::Rejected => vec![confirm(Some(Situation::Acknowledged))],
        _ if is_risky || (is_partner && arrival == ArrivalStatus::MayHaveArrived) => vec![
            confirm(Some(Situation::PartnerHasIt)),
            resend(Situation::PartnerLacksIt),
            drop,
        ],
        ArrivalStatus::MayHaveArrived | ArrivalStatus::NotArrived => {
            vec![resend(Situation::CauseCorrected), drop, confirm(None)]
        }
    }
}

fn actions_of_finished(state: State, unreleased: &[ArrivalStatus]) -> Vec<OpenAction> {
    let has = |arrival| state == State::Delivered && unreleased.contains(&arrival);
    let mut actions = Vec::new();
    if has(ArrivalStatus::Rejected) {
        actions.push(irreversible(Action::Release, Some(Situation::DocumentsRejected)));
    }
    if has(ArrivalStatus::MayHaveArrived) {
        actions.push(irreversible(Action::Release, Some(Situation::DocumentNotBooked)));
        actions.push(irreversible(
            Action::Confirm,
            Some(Situation::OtherDocumentsBooked),
        ));
    }
    if actions.is_empty() && !unreleased.is_empty() {
        actions.push(irreversible(Action::Release, None));
    }
    actions
}
