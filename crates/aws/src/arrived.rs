//! One type for an SQS message, whether it came from `ReceiveMessage` or in a Lambda event.

use std::collections::HashMap;

use aws_sdk_sqs::types::{Message, MessageSystemAttributeName as System};
use storybus_core::domain::message::{Attributes, STORY_EPOCH};
use storybus_core::domain::time::Millis;
use storybus_core::ports::StoreError;
use storybus_json::Document;
use storybus_protocol::id::{CorrelationId, MessageId};
use storybus_protocol::trace_context::{TRACEPARENT, TRACESTATE, TraceContext};

use crate::dynamodb::item::unreadable;
use crate::sns_attributes;

/// The message attribute that marks a message which a job has delivered again. Its value is
/// `replay:<job>` or `redrive:<job>`.
pub const REDELIVERY: &str = "redelivery";

/// A message received from an SQS queue, with its system attributes and its message attributes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Arrived {
    /// The SQS message id. It is not the bus's message id, and differs from queue to queue.
    pub sqs_message_id: String,
    /// The receipt handle, with which this message is deleted or its visibility is changed.
    pub receipt_handle: Option<String>,
    /// The message group id: `<workspace>.<correlation id, lower case>`.
    pub group: String,
    /// The message deduplication id. In a dead-letter queue, SQS has replaced it with the SQS
    /// message id that the message had in its source queue.
    pub deduplication_id: String,
    /// The SQS sequence number, in decimal digits. It increases within a message group.
    pub sequence_number: String,
    /// The `SentTimestamp`. A move to a dead-letter queue keeps this time.
    pub sent_at: Millis,
    /// When the message was first received from this queue.
    pub first_received: Option<Millis>,
    /// How many times the message has been received, including this time.
    pub receive_count: u32,
    /// In a dead-letter queue, the ARN of the queue from which SQS moved the message.
    pub source_queue: Option<String>,
    /// The ARN of the queue, if the message came in a Lambda event.
    pub event_source: Option<String>,
    /// The message body, exactly as the producer published it.
    pub body: String,
    /// The message attributes that have string values.
    pub attributes: HashMap<String, String>,
}

impl TryFrom<Message> for Arrived {
    type Error = StoreError;

    /// Converts a message from `ReceiveMessage`. The call must have asked for all attributes.
    fn try_from(message: Message) -> Result<Self, StoreError> {
        let system = message.attributes.unwrap_or_default();
        let text = |name: System| system.get(&name).cloned();
        let need = |name: System| text(name.clone()).ok_or_else(|| unreadable(name.as_str()));
        let time = |text: String| text.parse().map(Millis).map_err(unreadable);
        let attributes = message.message_attributes.unwrap_or_default();
        Ok(Self {
            sqs_message_id: message.message_id.ok_or_else(|| unreadable("MessageId"))?,
            receipt_handle: message.receipt_handle,
            group: need(System::MessageGroupId)?,
            deduplication_id: need(System::MessageDeduplicationId)?,
            sequence_number: need(System::SequenceNumber)?,
            sent_at: time(need(System::SentTimestamp)?)?,
            first_received: text(System::ApproximateFirstReceiveTimestamp)
                .map(time)
                .transpose()?,
            receive_count: need(System::ApproximateReceiveCount)?
                .parse()
                .map_err(unreadable)?,
            source_queue: text(System::DeadLetterQueueSourceArn),
            event_source: None,
            body: message.body.ok_or_else(|| unreadable("Body"))?,
            attributes: attributes
                .into_iter()
                .filter_map(|(name, value)| Some((name, value.string_value?)))
                .collect(),
        })
    }
}

impl Arrived {
    /// Parses the message attributes, and undoes the escaping that was applied for SNS.
    pub fn message_attributes(&self) -> Result<Attributes, StoreError> {
        let get = |name: &'static str| {
            let value = self.attributes.get(name).cloned();
            value.ok_or_else(|| unreadable(name))
        };
        let encoded = Attributes {
            message_type: get("message_type")?,
            family: self.attributes.get("family").cloned(),
            topic: get("topic")?,
            correlation_id: get("correlation_id")?,
            producer_id: get("producer_id")?
                .parse()
                .map_err(|_| unreadable("producer_id"))?,
            system_id: get("system_id")?,
            som_version: get("som_version")?,
            trace: self.attributes.get(TRACEPARENT).and_then(|parent| {
                TraceContext::of_headers(parent, self.attributes.get(TRACESTATE).map(String::as_str))
            }),
            story_epoch: self
                .attributes
                .get(STORY_EPOCH)
                .and_then(|epoch| epoch.parse().ok()),
        };
        Ok(sns_attributes::restore(encoded, &self.body))
    }

    /// The time at which SQS moved the message to a dead-letter queue, derived from the sequence
    /// number that it got there.
    ///
    /// AWS does not document the form of that number, so the caller must check that the time is
    /// plausible. Recorded in <https://github.com/radkawar/stackd>,
    /// `testdata/aws/sqs/fifo_redrive.json`. Only the lower 64 bits have the time: published events
    /// of Lambda have 1 or 2 in the bits above.
    pub(crate) fn time_in_sequence_number(&self) -> Option<Millis> {
        const NUMBERS_PER_MILLISECOND: u128 = 256_000;
        let number: u128 = self.sequence_number.parse().ok()?;
        let millis = number % (1 << 64) / NUMBERS_PER_MILLISECOND;
        millis.try_into().ok().map(Millis)
    }

    /// `replay:<job>` or `redrive:<job>`, if a job delivered this message.
    #[must_use]
    pub fn redelivery(&self) -> Option<&str> {
        self.attributes.get(REDELIVERY).map(String::as_str)
    }

    /// Parses the message attribute `correlation_id`.
    pub fn correlation_id(&self) -> Result<CorrelationId, StoreError> {
        let id = self
            .attributes
            .get("correlation_id")
            .and_then(|id| id.parse().ok());
        id.ok_or_else(|| unreadable("correlation_id"))
    }

    /// The workspace id, taken from the message group id.
    #[must_use]
    pub fn workspace(&self) -> &str {
        self.group.rsplit_once('.').map_or("", |(workspace, _)| workspace)
    }

    /// Whether the message has the deduplication id of its publish. It has another one after it was
    /// moved between queues, as by SQS's own redrive.
    pub(crate) fn is_from_topic(&self) -> bool {
        let id = self.deduplication_id.rsplit_once('.');
        id.is_some_and(|(workspace, _)| workspace == self.workspace())
    }

    /// The bus's message id. It is the last part of the deduplication id. Where SQS has replaced
    /// that, as in a dead-letter queue, it is read from the body.
    pub fn message_id(&self) -> Result<MessageId, StoreError> {
        let tail = self.deduplication_id.rsplit_once('.').map(|(_, id)| id);
        if let Some(id) = tail.and_then(|id| id.parse().ok()) {
            return Ok(id);
        }
        let body = Document::parse(self.body.as_bytes()).map_err(|_| unreadable("Body"))?;
        let id = body
            .root()
            .get("message_id")
            .and_then(|id| id.as_str()?.parse().ok());
        id.ok_or_else(|| unreadable("message_id"))
    }
}
