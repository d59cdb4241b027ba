//! Archived messages, and where a message is.

use super::Takedown;
use serde::{Deserialize, Serialize};

use crate::answer::MessageState;
use crate::failing::FailingMessage;
use crate::id::{ConnectionId, JobId, MessageId};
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
    /// Present if it is in the archive, and kills or spikes its story.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub takedown: Option<Takedown>,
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
    /// Present if the message has failed there or is held for long, and holds back its story.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failing: Option<FailingMessage>,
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
    /// Of a message that was not routed: the setting of the consumer that left it out. Only in the trace of
    /// one message.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub excluded_by: Option<NotRoutedBecause>,
    /// The earlier message of its correlation id that the consumer must settle first. Only in the trace
    /// of one message, and on AWS only once that message has failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waits_behind: Option<MessageId>,
    /// Of one that is `gone`: it entered the queue while a purge was running, which may have deleted it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub may_be_purged: bool,
    /// The last replay that has delivered a message which seems to have been missed. Only in the trace of one
    /// message.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replayed_by: Option<JobId>,
}

impl Delivery {
    /// A delivery of which only the state is known.
    #[must_use]
    pub fn new(state: DeliveryState) -> Self {
        Self {
            state,
            receive_count: None,
            at: None,
            reason: None,
            redelivery: None,
            excluded_by: None,
            waits_behind: None,
            may_be_purged: false,
            replayed_by: None,
        }
    }

    /// Whether it is in the queue, or the engine cannot tell that it has left.
    #[must_use]
    pub fn may_be_queued(&self) -> bool {
        matches!(
            self.state,
            DeliveryState::Waiting | DeliveryState::InFlight | DeliveryState::Delivered
        )
    }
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

/// Why the bus did not put a message into a consumer's queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub enum NotRoutedBecause {
    /// The consumer was created later.
    #[serde(rename = "created_at")]
    JoinedLater,
    /// Its filter has other message types.
    #[serde(rename = "message_types")]
    MessageType,
    /// Its filter has other topics.
    #[serde(rename = "topic_prefixes")]
    Topic,
    /// Its filter has other sources.
    #[serde(rename = "sources")]
    Source,
    /// Its filter has changed since.
    #[serde(rename = "former_filter")]
    FormerFilter,
    /// A reason that only a newer bus knows.
    #[serde(other)]
    #[cfg_attr(feature = "schema", schemars(skip))]
    Unknown,
}

impl NotRoutedBecause {
    /// The text of the console and the command line for any message.
    #[must_use]
    pub fn explanation(self) -> &'static str {
        match self {
            Self::JoinedLater => "the consumer was created after this message",
            Self::MessageType => "the message types of its filter leave out this type",
            Self::Topic => "the topic prefixes of its filter leave out this topic",
            Self::Source => "the sources of its filter leave out this system",
            Self::FormerFilter => "its filter of that time left it out, and has changed since",
            Self::Unknown => "its filter left it out",
        }
    }

    /// The text for a story's last snapshot, which follows the consumer's name.
    #[must_use]
    pub fn words(self) -> &'static str {
        match self {
            Self::JoinedLater => "joined later, so only from a replay",
            Self::MessageType => "its filter no longer takes snapshots",
            Self::Topic => "its filter leaves out the topic of the last snapshot",
            Self::Source => "its filter leaves out the source of the last snapshot",
            Self::FormerFilter => "its former filter left out the last snapshot, so only from a replay",
            Self::Unknown => "its filter left out the last snapshot",
        }
    }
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
