//! The kinds of memo (small stored values that expire) that only the AWS engine uses. The core has
//! its own list.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use storybus_core::domain::flow::RedeliveryTimes;
use storybus_core::domain::time::Millis;
use storybus_core::ports::queues::{MAX_VISIBILITY, RETENTION};
use storybus_core::ports::{Memo, PlainText};
use storybus_protocol::id::{ConnectionId, CorrelationId, MessageId};

/// How long a memo about a received message lasts after the message's visibility timeout has ended.
/// A running consumer has normally received the message again by then, which renews the memo.
pub(super) const GRACE: Duration = Duration::from_secs(600);

/// A message as it was at its most recent receive.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct RepeatedMessage {
    pub(crate) message_id: MessageId,
    pub(crate) receive_count: u32,
    pub(crate) enqueued_at: Millis,
    /// Absent in the memos of releases before 0.14.0.
    #[serde(default)]
    pub(crate) received_at: Option<Millis>,
    pub(super) sqs_message_id: String,
}

/// An entry in a queue's list of failing messages. It is a list because, if only one message were
/// stored, a message that recovers could overwrite one that keeps failing.
#[derive(Serialize, Deserialize)]
pub(super) struct FailingMessage {
    pub(super) message: RepeatedMessage,
    pub(super) expires_at: Millis,
    /// Absent in the memos of releases before 0.16.0.
    #[serde(default)]
    pub(super) redeliveries: Option<RedeliveryTimes>,
}

/// The time at which an operator ordered that a message become a dead letter. The memo lasts as
/// long as a queue retains messages. If it is lost, the message is delivered again as usual.
pub(super) fn dead_letter_order(consumer: &ConnectionId, message: MessageId) -> Memo<Millis> {
    Memo::new(format!("dead-letter-order/{consumer}/{message}"), RETENTION)
}

/// The first message of a message group, if it was received more than once. If the memo is lost,
/// operators cannot see which message blocks the story until the next receive.
pub(super) fn repeated_in_group(consumer: &ConnectionId, group: CorrelationId) -> Memo<RepeatedMessage> {
    Memo::new(format!("repeated/{consumer}/{group}"), GRACE)
}

/// Like [`repeated_in_group`], but keyed by message id, for messages that cannot be found by their
/// group. Such a message was received behind the first one of its group, or a replay or redrive
/// delivered it, so that the archive may no longer know its group.
pub(super) fn repeated_message(consumer: &ConnectionId, message: MessageId) -> Memo<RepeatedMessage> {
    Memo::new(format!("repeated-message/{consumer}/{message}"), GRACE)
}

/// A queue's list of failing messages. If the memo is lost, the health check does not know these
/// messages until they are received again. It may still find the consumer stalled by other signs,
/// such as the age of its oldest message.
pub(super) fn failing_messages(consumer: &ConnectionId) -> Memo<Vec<FailingMessage>> {
    Memo::new(format!("failing/{consumer}"), GRACE)
}

/// Records that a message was deleted from the queue. It outlasts the memos about repeated and
/// failing messages. If it is lost, those memos show a message that has already left the queue.
pub(super) fn repeated_deleted(consumer: &ConnectionId, sqs_message_id: &str) -> Memo<PlainText> {
    Memo::new(
        format!("repeated-deleted/{consumer}/{sqs_message_id}"),
        MAX_VISIBILITY + GRACE,
    )
}
