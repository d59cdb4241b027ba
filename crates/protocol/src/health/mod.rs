//! The health of consumers, producers and the bus: their problems and the evidence for them.

mod trend;

use std::time::Duration;

use serde::de::{IntoDeserializer as _, value};
use serde::{Deserialize, Deserializer, Serialize};

use crate::admin::Queue;
use crate::id::{ConnectionId, MessageId, WorkspaceId};
use crate::push::{PushState, PushStatus};
use crate::time::{Millis, rfc3339};

pub use crate::failing::{FailingMessage, FailurePattern};
pub use trend::QueueTrend;

/// A program that runs has called the bus within this time. Its last call is recorded up to a minute too
/// early.
pub const RUNNING_WITHIN: Duration = Duration::from_secs(120);

/// Why a consumer needs attention, the most urgent reason first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Problem {
    /// An operator has blocked its access.
    Disabled,
    /// An operator has paused it.
    Paused,
    /// It has no secret, so it cannot log in.
    NoSecret,
    /// Messages wait, and it does not receive them.
    NotReading,
    /// It receives messages and does not acknowledge them.
    NotAcknowledging,
    /// Its push endpoint answered 410, so nothing is sent to it.
    PushGone,
    /// Messages wait for its push endpoint, which fails or is slow.
    PushStalled,
    /// It has dead letters.
    DeadLetters,
}

/// A consumer's problems, with the evidence.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Health {
    /// The consumer.
    pub client_id: ConnectionId,
    /// Its workspace.
    pub tenant: WorkspaceId,
    /// Its name.
    pub name: String,
    /// The most urgent first; empty if the consumer is fine.
    ///
    /// Problems that only a newer bus knows are left out.
    #[serde(deserialize_with = "known_problems")]
    pub problems: Vec<Problem>,
    /// Its queue.
    pub queue: Queue,
    /// When it last asked the bus for messages, or extended, returned or rejected one, up to a minute too
    /// early.
    #[serde(default, with = "rfc3339::option", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<Millis>"))]
    pub last_receive_at: Option<Millis>,
    /// When it last acknowledged a message, up to a minute too early.
    #[serde(default, with = "rfc3339::option", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<Millis>"))]
    pub last_acknowledge_at: Option<Millis>,
    /// How the depth of its queue changed in the last three hours, the oldest sample first.
    pub depth: Vec<Depth>,
    /// The oldest message of its queue. SQS does not show waiting messages, so on AWS it is one that
    /// the consumer receives again and again, if there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub oldest: Option<Oldest>,
    /// How its push endpoint answers, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub push: Option<PushStatus>,
    /// Whether it may be slow and not stopped, although it has not called lately: its endpoint's last
    /// request succeeded, its program may still work on a message, or on AWS only the age of its oldest
    /// message is known.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub behind: bool,
    /// Its oldest message, if that has failed or is held for long. For an endpoint, it is the oldest one
    /// whose push has failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failing: Option<FailingMessage>,
}

impl Health {
    /// Whether its program has called the bus lately.
    #[must_use]
    pub fn is_running(&self, now: Millis) -> bool {
        let last_call = self.last_receive_at.max(self.last_acknowledge_at);
        last_call.is_some_and(|at| at.until(now) < RUNNING_WITHIN)
    }

    /// Whether its queue shrinks or grows. `None` for an empty queue, and before the first sample.
    #[must_use]
    pub fn trend(&self, now: Millis) -> Option<QueueTrend> {
        QueueTrend::of(&self.depth, &self.queue, now)
    }

    /// What the console and the command line call one of its problems.
    #[must_use]
    pub fn diagnosis(&self, problem: Problem, now: Millis) -> &'static str {
        match problem {
            Problem::Disabled => "Disabled",
            Problem::Paused => "Paused",
            Problem::NoSecret => "No secret",
            Problem::NotReading | Problem::PushStalled if self.behind => "Behind",
            Problem::NotReading if self.is_running(now) => "Behind",
            Problem::NotReading | Problem::PushStalled => "Stalled",
            Problem::NotAcknowledging => "Blocked",
            Problem::PushGone => "Endpoint gone",
            Problem::DeadLetters => "Dead letters",
        }
    }

    /// Whether the messages for its endpoint wait although its last request has not failed, so that more
    /// requests at a time would help.
    #[must_use]
    pub fn is_endpoint_slow(&self) -> bool {
        let is_active =
            (self.push.as_ref()).is_some_and(|push| push.state == PushState::Active && push.failures == 0);
        is_active && self.behind
    }

    /// Why the messages for its endpoint wait, given that they do.
    #[must_use]
    pub fn why_pushes_wait(&self) -> &'static str {
        let Some(push) = self.push.as_ref().filter(|_| !self.is_endpoint_slow()) else {
            return "its endpoint is slow";
        };
        match self.failing.as_ref().map(|message| message.pattern) {
            _ if matches!(push.state, PushState::Paused | PushState::Throttled) => push.why_stalled(),
            Some(FailurePattern::NothingSucceeds) => "its endpoint has failed every recent request",
            Some(_) => "its endpoint fails for some messages",
            None => push.why_stalled(),
        }
    }
}

fn known_problems<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Problem>, D::Error> {
    let known =
        |name: String| -> Result<Problem, value::Error> { Problem::deserialize(name.into_deserializer()) };
    let names = Vec::<String>::deserialize(deserializer)?;
    Ok(names.into_iter().flat_map(known).collect())
}

/// The depth of a queue from one sample until the next.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Depth {
    /// When the sample was taken.
    #[serde(with = "rfc3339")]
    #[cfg_attr(feature = "schema", schemars(with = "Millis"))]
    pub at: Millis,
    /// Messages that waited or were in flight.
    pub messages: u64,
}

/// The oldest message of a queue. Later messages of its story wait for it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Oldest {
    /// Its id.
    pub message_id: MessageId,
    /// How often it was received.
    pub receive_count: u32,
}

/// Whether a producer's messages arrive.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct ProducerHealth {
    /// The producer.
    #[cfg_attr(feature = "schema", schemars(with = "crate::schema::ProducerId"))]
    pub client_id: ConnectionId,
    /// Its name.
    pub name: String,
    /// When its last message was accepted, if it has sent anything within 8 days.
    #[serde(default, with = "rfc3339::option", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<Millis>"))]
    pub last_accepted_at: Option<Millis>,
    /// Whether it has published nothing for twice its longest pause. Never true of a disabled one.
    pub silent: bool,
    /// Its refusals since its last accepted message. A disabled producer has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refusals: Option<RefusalStreak>,
}

impl ProducerHealth {
    /// A producer that has sent nothing.
    #[must_use]
    pub fn new(client_id: ConnectionId, name: String) -> Self {
        Self {
            client_id,
            name,
            last_accepted_at: None,
            silent: false,
            refusals: None,
        }
    }
}

/// Refusals without an accepted message between them. Those that ask for a retry do not count, and
/// neither do snapshots that a newer one has replaced.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct RefusalStreak {
    /// How many publishes were refused.
    pub count: u64,
    /// The time of the first.
    #[serde(with = "rfc3339")]
    #[cfg_attr(feature = "schema", schemars(with = "Millis"))]
    pub first_at: Millis,
    /// The time of the last.
    #[serde(with = "rfc3339")]
    #[cfg_attr(feature = "schema", schemars(with = "Millis"))]
    pub last_at: Millis,
    /// The first rule that the last one broke.
    pub rule: String,
}

impl RefusalStreak {
    /// One refusal.
    #[must_use]
    pub fn new(at: Millis, rule: String) -> Self {
        Self {
            count: 1,
            first_at: at,
            last_at: at,
            rule,
        }
    }
}

/// What concerns the whole bus.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct BusHealth {
    /// When the first certificate of its TLS chain expires. Absent unless the bus itself serves HTTPS.
    #[serde(default, with = "rfc3339::option", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<Millis>"))]
    pub certificate_expires_at: Option<Millis>,
    /// Whether that certificate has expired, or has less than a fifth of its lifetime and less than
    /// 30 days left.
    pub certificate_expiring: bool,
    /// When `storybus backup` last copied its data directory. Absent if it never has, and on AWS.
    #[serde(default, with = "rfc3339::option", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<Millis>"))]
    pub last_backup_at: Option<Millis>,
    /// Whether that backup is older than 36 hours, and than 1.5 times the longest pause between the last eight.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub backup_overdue: bool,
}
