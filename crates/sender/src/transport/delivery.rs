//! What a relay and a transport exchange when the partner confirms messages by receipts.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use storybus_client::resend::{KnownRestore, PublishAttempt};
use storybus_protocol::trace_context::TraceContext;

use super::Outgoing;
use crate::answer::Answer;
use crate::outbox::PartnerResponse;

/// A message that a relay has claimed.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct Claimed<'a> {
    /// The message.
    pub message: Outgoing<'a>,
    /// Its number in the outbox.
    pub id: i64,
    /// The claim is valid while `sender_log.fence` has this value.
    pub fence: i64,
    /// Whether this is its first attempt.
    pub is_first: bool,
    /// Whether an earlier attempt may have arrived, and no operator has stated the opposite.
    pub is_in_doubt: bool,
    /// Whether a failover or a restore may have lost the record of an earlier attempt.
    pub follows_restore: bool,
    /// For a [bus](super::Transport::bus) to which the relay resends messages after a restore.
    pub known_restore: Option<&'a KnownRestore>,
    /// Only a bus gets it, because it may tell a partner of the sender's systems.
    pub(crate) trace: Option<&'a TraceContext>,
    pub(crate) has_given_up_database: &'a AtomicBool,
}

impl Claimed<'_> {
    /// Whether the relay still waits for a database that fails. If not, it is about to end, and a
    /// transport must not wait for that database either.
    #[must_use]
    pub fn relay_awaits_database(&self) -> bool {
        !self.has_given_up_database.load(Ordering::Relaxed)
    }
}

/// How an attempt ended.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum Delivery {
    /// The relay's policy decides what follows.
    Answered(Answer),
    /// The same from a bus, with what the outbox keeps for a resend.
    Published(PublishAttempt),
    /// The same, and the outbox keeps the partner's response. After an attempt that may have arrived,
    /// a refusal parks the message.
    Exchanged {
        /// What the response means.
        answer: Answer,
        /// `None`: none came.
        response: Option<PartnerResponse>,
        /// Whether the partner says that this was also its answer to the earlier attempts.
        covers_earlier_attempts: bool,
    },
    /// Nothing was sent, because the message corrects an earlier one that is pending or parked. It is
    /// claimed again when that one has ended.
    AwaitingOriginal {
        /// The key of the earlier message, which has the same target.
        key: String,
    },
    /// The partner took the request, and its receipt comes later. The message stays pending.
    AwaitingReceipt {
        /// The HTTP status.
        status: u16,
        /// Without a receipt, the message is due again after this time.
        within: Duration,
    },
}

/// Times and limits of one target, which replace those of the relay.
///
/// A relay with [`Rounds::One`](crate::relay::Rounds::One) keeps its own attempts and delays.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Schedule {
    /// The time limit of an attempt.
    pub timeout: Duration,
    /// How long a claim lasts: at least 2 seconds more than `timeout`, and at most an hour.
    pub lease: Duration,
    /// The first pause between attempts. It doubles each time.
    pub first_delay: Duration,
    /// The longest pause between attempts: at most an hour.
    pub max_delay: Duration,
    /// How long a message is retried before it is parked. `None`: as the relay's policy says.
    pub patience: Option<Duration>,
    /// How long the target pauses after it has rejected the sender.
    pub pause: Duration,
    /// The most attempts at once. The relay's own limit also applies.
    pub concurrency: usize,
    /// The longest wait for a receipt.
    pub receipt_within: Duration,
}
