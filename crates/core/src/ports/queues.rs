//! The consumers' queues: first in, first out for each correlation id, delivered at least once.
//!
//! The rules are those of SQS FIFO queues. Messages with the same correlation id are a group. A
//! receive may take several of one group, in order. They are hidden for the visibility timeout, and
//! a hidden message holds back the later ones of its group. On one machine it also holds back
//! earlier ones that were returned; SQS hands those out at once. A message that was received
//! `max_receives` times becomes a dead letter at the next receive. Messages are kept for 14 days.
//! <https://docs.aws.amazon.com/AWSSimpleQueueService/latest/SQSDeveloperGuide/FIFO-queues-understanding-logic.html>

use std::time::Duration;

use async_trait::async_trait;

use super::StoreError;
use crate::domain::delivery::{Delivery, QueueCounts, QueueKey, Settled};

/// How long a receive can be repeated with its attempt id.
pub const RECEIVE_ATTEMPT_LIFETIME: Duration = Duration::from_secs(300);
/// The longest time that a message can be hidden, counted from its receive.
pub const MAX_VISIBILITY: Duration = Duration::from_secs(43_200);
/// How long a queue keeps a message.
pub const RETENTION: Duration = Duration::from_secs(14 * 24 * 3600);

/// The parameters of a receive.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Receive {
    /// The most messages to return, 1–10.
    pub max: usize,
    /// How long to wait for the first message, at most 20 s. The receive returns as soon as there
    /// is one.
    pub wait: Duration,
    /// The visibility timeout of the received messages.
    pub visibility: Duration,
    /// After so many receives a message becomes a dead letter.
    pub max_receives: u32,
    /// Makes the receive repeatable after a lost answer. A receive with the same id within 5
    /// minutes returns the same messages with the same handles and a new visibility timeout, unless
    /// one of them was settled or became visible. It also ends older receives with this id that
    /// still wait: their clients have gone.
    pub attempt: Option<String>,
}

/// The queues of all consumers.
#[async_trait]
pub trait Queues: Send + Sync {
    /// Receives messages. The list is empty if none came within the wait, or if the queue was
    /// deleted meanwhile.
    ///
    /// A change of the consumer applies to receives that already wait. If it is disabled or loses a
    /// secret, they end with an empty list. While it is paused, they wait and return no message.
    ///
    /// A receive ends an older one with the same attempt id that still waits; the older one returns
    /// an empty list at once. If both look into the queue at the same moment, both may return the
    /// same messages. The newest always gets what the other one has taken.
    async fn receive(&self, queue: &QueueKey, receive: &Receive) -> Result<Vec<Delivery>, StoreError>;

    /// Deletes the messages of these handles. Returns a result for each, in order. Repeated within
    /// the visibility timeout, it is `Done` again.
    async fn acknowledge(&self, queue: &QueueKey, handles: &[String]) -> Result<Vec<Settled>, StoreError>;

    /// Makes the messages visible again after `delay`, at the latest [`MAX_VISIBILITY`] after their
    /// receive.
    async fn release(
        &self,
        queue: &QueueKey,
        handles: &[String],
        delay: Duration,
    ) -> Result<Vec<Settled>, StoreError>;

    /// Makes the messages dead letters at once, with this reason.
    async fn reject(
        &self,
        queue: &QueueKey,
        handles: &[String],
        reason: &str,
    ) -> Result<Vec<Settled>, StoreError>;

    /// How full it is.
    async fn counts(&self, queue: &QueueKey) -> Result<QueueCounts, StoreError>;

    /// The same, but an engine may leave out the dead letters, which cost much to count on AWS.
    async fn live_counts(&self, queue: &QueueKey) -> Result<QueueCounts, StoreError> {
        self.counts(queue).await
    }

    /// How many messages wait or are in flight.
    async fn depth(&self, queue: &QueueKey) -> Result<u64, StoreError> {
        let counts = self.live_counts(queue).await?;
        Ok(counts.visible + counts.in_flight)
    }
}
