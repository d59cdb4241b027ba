//! The health of consumers, producers and the bus: their problems and the evidence for them.

use serde::de::{IntoDeserializer as _, value};
use serde::{Deserialize, Deserializer, Serialize};

use crate::admin::Queue;
use crate::finding::Finding;
use crate::id::{ConnectionId, MessageId, WorkspaceId};
use crate::push::PushStatus;
use crate::time::{Millis, rfc3339};

pub use crate::failing::{FailingMessage, FailurePattern};
pub use crate::problem::{Problem, RefusalStreak};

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
    /// Whether its finding has the cause `behind`, and names no message.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub behind: bool,
    /// Its oldest message, if that has failed or is held for long. For an endpoint, it is the oldest one
    /// whose push has failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failing: Option<FailingMessage>,
    /// What the bus makes of all this, the most urgent first. Empty if there is nothing to say.
    #[serde(default)]
    pub findings: Vec<Finding>,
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
    /// Whether an admin has blocked its access.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub disabled: bool,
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
            disabled: false,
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

/// A page of findings, with the evidence for them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct FindingList {
    /// The most urgent first. Those of the bus itself are on the first page.
    pub findings: Vec<Finding>,
    /// What the bus has examined for this page.
    pub tenants: Vec<WorkspaceHealth>,
    /// Present if there may be more.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// The clients of a workspace. If its consumers continue on another page, that page has nothing else of it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct WorkspaceHealth {
    /// The workspace.
    pub tenant: WorkspaceId,
    /// Its consumers.
    pub consumers: Vec<Health>,
    /// Its producers.
    pub producers: Vec<ProducerHealth>,
    /// What they have sent in the last three hours, in steps of five minutes. Empty steps are left out.
    pub traffic: Vec<TrafficStep>,
    /// Whether there were more messages than the bus could count.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub more_traffic: bool,
}

/// The publishes of five minutes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct TrafficStep {
    /// When it begins.
    #[serde(with = "rfc3339")]
    #[cfg_attr(feature = "schema", schemars(with = "Millis"))]
    pub from: Millis,
    /// Published messages.
    pub accepted: u64,
    /// Refused publishes.
    pub refused: u64,
    /// The five most frequent pairs of a rule and a producer.
    pub rules: Vec<RuleTraffic>,
}

/// How often one rule has refused one producer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct RuleTraffic {
    /// The rule id.
    pub rule: String,
    /// The producer.
    pub producer_id: ConnectionId,
    /// Refused publishes.
    pub count: u64,
}
