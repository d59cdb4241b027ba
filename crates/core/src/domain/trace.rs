//! Where a message is.

use storybus_protocol::id::{ConnectionId, MessageId};

use super::dead_letter::Cause;
use super::time::Millis;

/// What a consumer's queue knows of a message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueueTrace {
    /// The consumer.
    pub consumer: ConnectionId,
    /// Its deliveries that the queue still knows: the original one first, then those by jobs.
    pub deliveries: Vec<Trace>,
    /// When the queue was last purged.
    pub purged_at: Option<Millis>,
}

/// One delivery of a message into a queue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Trace {
    /// Its state.
    pub state: TraceState,
    /// How often it was received.
    pub receive_count: u32,
    /// `replay:<job>` or `redrive:<job>`, if a job delivered it.
    pub redelivery: Option<String>,
    /// Since when it has this state, if that is known.
    pub at: Option<Millis>,
}

/// The state of a delivery.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TraceState {
    /// In the queue.
    Waiting,
    /// Hidden by a receive or by a nack with a delay.
    InFlight,
    /// Acknowledged a moment ago.
    Acknowledged,
    /// A dead letter.
    DeadLettered(Cause),
}

/// A message that waits in a queue or is in flight.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct QueuedMessage {
    /// Its id.
    pub message_id: MessageId,
    /// How often it was received.
    pub receive_count: u32,
    /// When it came into the queue.
    pub enqueued_at: Millis,
    /// When the receive began that has it in flight. An engine that cannot look into its queues gives the
    /// last receive that it has seen.
    pub received_at: Option<Millis>,
}

/// Whether a message with so many attempts fails. A second one may only follow a restart of the consumer.
#[must_use]
pub fn keeps_failing(attempts: u32) -> bool {
    attempts > 2
}
