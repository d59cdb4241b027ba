//! Archived messages, and where a message is.

use serde::{Deserialize, Serialize};

use crate::answer::MessageState;
use crate::failing::FailingMessage;
use crate::id::{ConnectionId, MessageId};
use crate::newer::{StandIn, or_stand_in};
#[cfg(feature = "schema")]
use crate::schema::{ConsumerId, ProducerId, RedeliveryMark};
use crate::time::{Millis, rfc3339};

/// Where a message is, for each consumer, and whether its publish was interrupted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct MessageTrace {
    /// Its id.
    pub message_id: MessageId,
    /// Its state.
    ///
    /// One that only a newer bus knows is read as `InFlight`.
    #[serde(deserialize_with = "or_stand_in")]
    pub state: MessageState,
    /// When it was recorded.
    #[serde(default, with = "rfc3339::option", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<Millis>"))]
    pub recorded_at: Option<Millis>,
    /// When it was published.
    #[serde(default, with = "rfc3339::option", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<Millis>"))]
    pub published_at: Option<Millis>,
    /// Whether it is in the archive.
    pub archived: bool,
    /// Its type.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message_type: Option<String>,
    /// Its correlation id.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(extend("format" = "uuid")))]
    pub correlation_id: Option<String>,
    /// The story that it is about.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub story_id: Option<String>,
    /// The producer.
    #[cfg_attr(feature = "schema", schemars(with = "ProducerId"))]
    pub producer_id: ConnectionId,
    /// The consumers of the workspace.
    pub consumers: Vec<ConsumerTrace>,
    /// Present if the state is `in_flight`, but the attempt has ended. The producer must send it again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub interrupted: bool,
    /// The consumers at which it has failed or is held for long, and holds back its story. On AWS the bus
    /// knows that of a consumer that pulls only for its oldest message. Not for producers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failing: Vec<FailingMessage>,
}

/// Where a message is, for one consumer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ConsumerTrace {
    /// The consumer.
    #[cfg_attr(feature = "schema", schemars(with = "ConsumerId"))]
    pub client_id: ConnectionId,
    /// The consumer's name.
    pub name: String,
    /// The first delivery, and those by jobs.
    pub deliveries: Vec<Delivery>,
}

/// One delivery of a message to one consumer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Delivery {
    /// Its state.
    ///
    /// One that only a newer bus knows is read as `Delivered`.
    #[serde(deserialize_with = "or_stand_in")]
    pub state: DeliveryState,
    /// How often it was received.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub receive_count: Option<u32>,
    /// Since when it has this state.
    #[serde(default, with = "rfc3339::option", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<Millis>"))]
    pub at: Option<Millis>,
    /// For people: why it is a dead letter. In the trace of one message also that the consumer is paused or
    /// disabled, or that a replay has delivered the message since.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// `replay:<job>` or `redrive:<job>`, if a job delivered it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<RedeliveryMark>"))]
    pub redelivery: Option<String>,
    /// Of a message that was not routed: the setting of the consumer's filter that left it out, which
    /// is `message_types`, `topic_prefixes` or `sources`. Or `former_filter` if the filter has changed
    /// since, or `created_at` if the consumer is newer. Only in the trace of one message.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub excluded_by: Option<String>,
    /// The earlier message of its correlation id that the consumer must settle first. Only in the trace
    /// of one message, and on AWS only once that message has failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waits_behind: Option<MessageId>,
}

/// The state of a delivery.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum DeliveryState {
    /// In the queue.
    Waiting,
    /// Received and not settled, or waiting for the delay of a `nack`.
    InFlight,
    /// On AWS: put into the queue, and no dead letter. SQS does not say more.
    Delivered,
    /// Acknowledged.
    Acknowledged,
    /// A dead letter.
    DeadLettered,
    /// Not known: purged, expired, settled long ago, or on AWS published within a minute after a purge.
    Gone,
    /// The consumer's filter did not match, or the consumer is newer than the message.
    NotRouted,
}

/// A message of the archive.
///
/// `E` is the type that envelopes are read as.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct ArchivedMessage<E> {
    /// Its id.
    pub message_id: MessageId,
    /// When it was published.
    #[serde(with = "rfc3339")]
    #[cfg_attr(feature = "schema", schemars(with = "Millis"))]
    pub published_at: Millis,
    /// Who published it.
    #[cfg_attr(feature = "schema", schemars(with = "ProducerId"))]
    pub producer_id: ConnectionId,
    /// The producer's bytes.
    ///
    /// The last member, so that the bus can append them without parsing them.
    pub envelope: E,
}

impl<E> ArchivedMessage<E> {
    /// The message that this producer published at this time.
    #[must_use]
    pub fn new(message_id: MessageId, published_at: Millis, producer_id: ConnectionId, envelope: E) -> Self {
        Self {
            message_id,
            published_at,
            producer_id,
            envelope,
        }
    }
}

impl StandIn for MessageState {
    const FOR_UNKNOWN: Self = Self::InFlight;
}

impl StandIn for DeliveryState {
    const FOR_UNKNOWN: Self = Self::Delivered;
}
