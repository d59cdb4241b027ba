//! Messages that a consumer could not process.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use storybus_protocol::admin::Takedown;
use storybus_protocol::id::{JobId, MessageId};

use super::archived::Position;
use super::blank_takedown::is_blank_takedown;
use super::message::{About, Attributes};
use super::time::Millis;

/// How the reason begins with which the libraries' loops reject a message after its last receive.
pub const HANDLER_FAILED: &str = "the handler failed: ";

/// Why a message is a dead letter.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Cause {
    /// It was received as often as its consumer allows, and never acknowledged.
    MaxReceives,
    /// Its consumer rejected it, with this reason.
    Rejected(String),
}

impl Cause {
    /// The consumer's reason, if it rejected the message.
    #[must_use]
    pub fn reason(&self) -> Option<&str> {
        match self {
            Self::MaxReceives => None,
            Self::Rejected(reason) => Some(reason),
        }
    }

    /// The cause for people, of a message that was received so often.
    #[must_use]
    pub fn in_words(&self, receives: u32) -> String {
        match (self, receives) {
            (Self::Rejected(reason), _) => reason.clone(),
            (Self::MaxReceives, 1) => "received once and never acknowledged".to_owned(),
            (Self::MaxReceives, _) => format!("received {receives} times and never acknowledged"),
        }
    }

    /// Whether the message has used up its receives, with or without a reason from a library's loop.
    #[must_use]
    pub fn is_exhaustion(&self) -> bool {
        self.reason()
            .is_none_or(|reason| reason.starts_with(HANDLER_FAILED))
    }
}

/// A dead letter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeadLetter {
    /// Its position. Dead letters are listed and redriven in the order in which they came into the
    /// queue. A message that becomes a dead letter again has a new position.
    pub position: Position,
    /// The message id.
    pub message_id: MessageId,
    /// The producer's bytes, unchanged.
    pub body: Bytes,
    /// Its attributes.
    pub attributes: Attributes,
    /// How often it was received.
    pub receive_count: u32,
    /// When it came into the queue.
    pub enqueued_at: Millis,
    /// When it became a dead letter. It is kept for [`RETENTION`](crate::ports::queues::RETENTION)
    /// from then on.
    pub dead_at: Millis,
    /// Why.
    pub cause: Cause,
    /// `replay:<job>` or `redrive:<job>`, if a job had delivered it.
    pub redelivery: Option<String>,
    /// The redrive that is moving it.
    pub taken_by: Option<JobId>,
}

impl DeadLetter {
    /// Whether it is a snapshot that kills or spikes its story.
    #[must_use]
    pub fn takedown(&self) -> Option<Takedown> {
        super::envelope::read_takedown(&self.attributes, &self.body)
    }

    /// The digest of its story, if it is a snapshot or a blank takedown.
    pub(crate) fn story(&self) -> Option<[u8; 16]> {
        let attributes = Some(&self.attributes).filter(|it| it.is_snapshot() || is_blank_takedown(it))?;
        About::of_message(&self.body, attributes).story
    }

    /// The same without its message.
    #[must_use]
    pub fn head(&self) -> DeadLetterHead {
        DeadLetterHead {
            position: self.position.clone(),
            message_id: self.message_id,
            receive_count: self.receive_count,
            dead_at: self.dead_at,
            cause: self.cause.clone(),
        }
    }
}

/// A dead letter without its message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeadLetterHead {
    /// Its position.
    pub position: Position,
    /// The message id.
    pub message_id: MessageId,
    /// How often it was received.
    pub receive_count: u32,
    /// When it became a dead letter.
    pub dead_at: Millis,
    /// Why.
    pub cause: Cause,
}

/// Selects dead letters. The default selects all.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeadLetterFilter {
    /// Only those that were dead letters at this time.
    pub until: Option<Millis>,
    /// Only those with this cause.
    pub cause: Option<Cause>,
    /// Widens [`Cause::MaxReceives`] to all that have [used up their receives](Cause::is_exhaustion).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub includes_handler_failures: bool,
}

impl DeadLetterFilter {
    /// Whether it selects this dead letter.
    #[must_use]
    pub fn matches(&self, letter: &DeadLetterHead) -> bool {
        let has_cause = self.cause.as_ref().is_none_or(|cause| *cause == letter.cause)
            || (self.includes_handler_failures && letter.cause.is_exhaustion());
        has_cause && self.until.is_none_or(|until| letter.dead_at <= until)
    }
}

/// Names a reason where it would outlive its dead letters: it may quote a story that is erased later.
pub(crate) fn reason_digest(reason: &str) -> String {
    let hex: String = Sha256::digest(reason)[..16]
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect();
    format!("sha256:{hex}")
}
