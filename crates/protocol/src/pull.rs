//! How a consumer receives and settles messages: the bodies of `…/messages`, `…/ack`, `…/nack` and `…/reject`.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};

use crate::id::ConnectionId;
#[cfg(feature = "schema")]
use crate::schema::{ProducerId, RedeliveryMark};
use crate::time::{Millis, rfc3339};

/// The header of the answer to a receive that has the consumer's `max_receives`.
pub const MAX_RECEIVES: &str = "storybus-max-receives";
/// The header of a webhook, and of a snapshot that is read, that has [`ReceivedMessage::story_epoch`].
pub const STORY_EPOCH: &str = "storybus-story-epoch";

/// The answer to a receive.
///
/// `E` is the type that envelopes are read as, such as the client's `RawJson`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Received<E> {
    /// At most 10. Empty when nothing came within the wait.
    #[cfg_attr(feature = "schema", schemars(length(max = 10)))]
    pub messages: Vec<ReceivedMessage<E>>,
}

/// A message that is hidden from other receives until its visibility timeout ends.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct ReceivedMessage<E> {
    /// Settles this receive of the message. Opaque.
    pub receipt_handle: String,
    /// Its type.
    pub message_type: String,
    /// Its order group: messages with the same correlation id arrive in order.
    #[cfg_attr(feature = "schema", schemars(extend("format" = "uuid")))]
    pub correlation_id: String,
    /// Its topic.
    pub topic: String,
    /// Who published it.
    #[cfg_attr(feature = "schema", schemars(with = "ProducerId"))]
    pub producer_id: ConnectionId,
    /// How often it was received, this time included.
    #[cfg_attr(feature = "schema", schemars(range(min = 1)))]
    pub receive_count: u32,
    /// When it came into the queue.
    #[serde(with = "rfc3339")]
    #[cfg_attr(feature = "schema", schemars(with = "Millis"))]
    pub enqueued_at: Millis,
    /// `replay:<job>` or `redrive:<job>`, if a job delivered it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<RedeliveryMark>"))]
    pub redelivery: Option<String>,
    /// The W3C `traceparent` of the request that published it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub traceparent: Option<String>,
    /// The `tracestate` of that request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tracestate: Option<String>,
    /// Of a snapshot after a reset of its story: a number that grows with each reset. Order snapshots by
    /// it, and then by `sequence_number`. Without it, it is 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub story_epoch: Option<u64>,
    /// The producer's bytes.
    ///
    /// The last member, so that the bus can append them without parsing them.
    pub envelope: E,
}

/// The body of `…/ack`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ack {
    /// 1 to 10.
    pub receipt_handles: Vec<String>,
}

/// The body of `…/nack`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Nack {
    /// 1 to 10.
    pub receipt_handles: Vec<String>,
    /// How long the messages stay hidden. Without it they are visible at once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub delay_seconds: Option<u64>,
}

/// The body of `…/reject`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reject {
    /// 1 to 10.
    pub receipt_handles: Vec<String>,
    /// Kept with the dead letter, 1 to 1,000 characters.
    pub reason: String,
}

/// The answer to all three. Each distinct handle is in one of the lists.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settlement {
    /// Handles that were settled.
    pub ok: Vec<String>,
    /// Handles that were not.
    pub failed: Vec<Unsettled>,
}

/// A handle that was not settled.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unsettled {
    /// The handle.
    pub receipt_handle: String,
    /// The rule id, such as `receipt_handle.invalid`.
    pub rule: Cow<'static, str>,
    /// What happened and what to do, for people.
    pub message: Cow<'static, str>,
}

#[cfg(test)]
mod tests {
    use serde_json::value::RawValue;

    use super::*;

    #[test]
    fn the_envelope_is_the_producers_bytes() {
        let text = concat!(
            r#"{"messages":[{"receipt_handle":"h","message_type":"story.updated","correlation_id":"c","#,
            r#""topic":"som.story.updated","producer_id":"p1","receive_count":1,"#,
            r#""enqueued_at":"2026-09-11T16:41:00.000Z","envelope":{ "n": 1.0 }}]}"#
        );
        let received: Received<Box<RawValue>> = serde_json::from_str(text).unwrap();
        assert_eq!(received.messages[0].envelope.get(), r#"{ "n": 1.0 }"#);
        assert_eq!(serde_json::to_string(&received).unwrap(), text);
    }
}
