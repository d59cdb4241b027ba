//! The kinds of memo that this engine keeps for itself. The core has its own list.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use storybus_core::domain::time::Millis;
use storybus_core::ports::queues::{MAX_VISIBILITY, RETENTION};
use storybus_core::ports::{Memo, PlainText};
use storybus_protocol::id::{ConnectionId, CorrelationId, MessageId};

/// The lifetime of a note about a received message, counted from the end of its visibility timeout. A
/// consumer that runs has asked again by then.
pub(super) const GRACE: Duration = Duration::from_secs(600);

/// A message at its last receive.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct RepeatedMessage {
    pub(crate) message_id: MessageId,
    pub(crate) receive_count: u32,
    pub(crate) enqueued_at: Millis,
    pub(super) sqs_message_id: String,
}

/// An entry in a queue's list of failing messages. With a single entry, a message that recovers would
/// hide one that does not.
#[derive(Serialize, Deserialize)]
pub(super) struct FailingMessage {
    pub(super) message: RepeatedMessage,
    pub(super) expires_at: Millis,
}

/// When an operator gave up a message. It outlasts the message, which is delivered again without it.
pub(super) fn dead_letter_order(consumer: &ConnectionId, message: MessageId) -> Memo<Millis> {
    Memo::new(format!("dead-letter-order/{consumer}/{message}"), RETENTION)
}

/// The first message of a group. Without it, operators do not see what holds up the story until the next
/// receive.
pub(super) fn repeated_in_group(consumer: &ConnectionId, group: CorrelationId) -> Memo<RepeatedMessage> {
    Memo::new(format!("repeated/{consumer}/{group}"), GRACE)
}

/// The same for a message that its group's note does not lead to: it came behind the first one, or it is
/// a job's copy, whose group the archive may not know.
pub(super) fn repeated_message(consumer: &ConnectionId, message: MessageId) -> Memo<RepeatedMessage> {
    Memo::new(format!("repeated-message/{consumer}/{message}"), GRACE)
}

/// Without it, the consumer does not count as stalled until its next receive.
pub(super) fn failing_messages(consumer: &ConnectionId) -> Memo<Vec<FailingMessage>> {
    Memo::new(format!("failing/{consumer}"), GRACE)
}

/// A mark that outlasts the notes above. Without it, they show a message that has left the queue.
pub(super) fn repeated_deleted(consumer: &ConnectionId, sqs_message_id: &str) -> Memo<PlainText> {
    Memo::new(
        format!("repeated-deleted/{consumer}/{sqs_message_id}"),
        MAX_VISIBILITY + GRACE,
    )
}
