//! The actions of operators and jobs on the consumers' queues: redeliver, purge, dead-letter, trace.

use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use storybus_protocol::id::{CorrelationId, MessageId, WorkspaceId};

use super::StoreError;
use super::audit::AuditEntry;
use crate::domain::archived::Position;
use crate::domain::delivery::QueueKey;
use crate::domain::flow::{QueueEvents, QueueFlow};
use crate::domain::job::Turn;
use crate::domain::message::Attributes;
use crate::domain::time::Millis;
use crate::domain::trace::{QueueTrace, QueuedMessage};

/// The most messages of one [`redeliver`](QueueControl::redeliver).
pub const MAX_REDELIVERIES: usize = 100;
/// The reason of a dead letter that [`dead_letter`](QueueControl::dead_letter) has made.
pub const MOVED_BY_HAND: &str = "moved here by hand, so that its story goes on";

/// A message that a job delivers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Redelivery {
    /// Its position in the job's source: the archive, or the dead letters of this queue.
    /// A [kill notice](crate::domain::kill_notice) may be delivered twice by one job, so it counts
    /// its deliveries from 1 instead. It was published before.
    pub position: Position,
    /// The message id.
    pub message_id: MessageId,
    /// The correlation id: the order group.
    pub correlation_id: CorrelationId,
    /// The producer's bytes, unchanged.
    pub body: Bytes,
    /// Its attributes.
    pub attributes: Attributes,
}

/// A message in a queue, as an operator's preview reads it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeekedMessage {
    /// Its place in the queue.
    pub place: u64,
    /// When it was published. An engine may give the time at which it entered the queue.
    pub published_at: Millis,
    /// Its attributes.
    pub attributes: Attributes,
    /// The producer's bytes.
    pub body: Bytes,
}

/// The result of a redelivery.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Redelivered {
    /// All are in the queue, by this call or by an earlier one.
    Done,
    /// There is no such queue (any more).
    NoQueue,
    /// Another runner has written the job; this call has delivered nothing.
    Overtaken,
}

/// The result of a request to make a message a dead letter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeadLettering {
    /// It is one now.
    Done,
    /// The engine cannot reach into its queues. If the message is there, it becomes one in place of
    /// its next delivery after the first.
    Ordered,
    /// It waits for its first receive, and stays.
    NotReceived,
    /// The queue does not have it.
    NotInQueue,
}

/// Queues, as jobs and operators use them.
#[async_trait]
pub trait QueueControl: Send + Sync {
    /// Appends at most [`MAX_REDELIVERIES`] messages to the queue, in this order, with `mark` as
    /// their `redelivery` and a receive count of 0.
    ///
    /// **Repeated calls change nothing.** A job delivers in the order of positions, and the queue
    /// remembers the last position that it took from each job. It skips messages up to that
    /// position, whatever happened to them since. So the call can be repeated after a lost answer
    /// or a crash. (On AWS for 5 minutes.) If the call fails, some messages may have arrived:
    /// always the first ones.
    ///
    /// The deliveries of [a step of the last phase](Turn::last_phase_step) are in no order, and may repeat those of
    /// other steps. The queue takes each of their messages once for that step.
    ///
    /// **Only the current runner delivers.** The transaction of the first messages checks the job's
    /// version. An engine may use several transactions, and skips what another runner has delivered
    /// in between. (Not on AWS, where a job has one runner.)
    ///
    /// The deduplication of publications does not apply.
    async fn redeliver(
        &self,
        queue: &QueueKey,
        turn: &Turn,
        mark: &str,
        messages: &[Redelivery],
    ) -> Result<Redelivered, StoreError>;

    /// Deletes all messages that wait or are in flight, but no dead letters, and returns their
    /// number. `None` if there is no such queue. Messages that are published meanwhile may be
    /// deleted or stay.
    async fn purge(&self, queue: &QueueKey, audit: &AuditEntry) -> Result<Option<u64>, StoreError>;

    /// The time of the audit entry of the queue's last purge. Only an engine whose purges
    /// last (`purge_lasts`) must know it.
    async fn purged_at(&self, _queue: &QueueKey) -> Result<Option<Millis>, StoreError> {
        Ok(None)
    }

    /// Makes a message that was received a dead letter, without its handle. The later messages of its
    /// group can then be received at once, even those that were hidden with it. A copy that is
    /// first received later is not affected. Nothing changes unless the audit entry is written.
    async fn dead_letter(
        &self,
        queue: &QueueKey,
        message_id: MessageId,
        audit: &AuditEntry,
    ) -> Result<DeadLettering, StoreError>;

    /// Up to `limit` messages after the place `after` that wait or are in flight, the oldest first. It receives
    /// none of them. `None` if the engine cannot look into its queues.
    async fn peek(
        &self,
        _queue: &QueueKey,
        _after: Option<u64>,
        _limit: usize,
    ) -> Result<Option<Vec<PeekedMessage>>, StoreError> {
        Ok(None)
    }

    /// When the oldest message that is not in flight came, if the engine can look into its queues.
    async fn waiting_since(&self, _queue: &QueueKey) -> Result<Option<Millis>, StoreError> {
        Ok(None)
    }

    /// The first message of a group that waits or is in flight. An engine may search only the front of
    /// a long queue. One that cannot look into its queues knows it only if it was received again.
    async fn first_of_group(
        &self,
        _queue: &QueueKey,
        _group: CorrelationId,
    ) -> Result<Option<MessageId>, StoreError> {
        Ok(None)
    }

    /// For an engine that cannot look into its queues: whether a repeated receive has shown that this
    /// message is there. It need not know the message that [`first_of_group`](Self::first_of_group) names,
    /// unless a job has delivered that message.
    async fn was_seen_again(&self, _queue: &QueueKey, _message: MessageId) -> Result<bool, StoreError> {
        Ok(false)
    }

    /// The oldest message that waits or is in flight. An engine that cannot look into its queues gives
    /// one that was received three times and is some minutes old.
    async fn oldest(&self, _queue: &QueueKey) -> Result<Option<QueuedMessage>, StoreError> {
        Ok(None)
    }

    /// The age of the oldest message when it was last measured, if the engine cannot look into its
    /// queues. The value may be some minutes old, and is missing if it cannot be read.
    async fn measured_age(&self, _queue: &QueueKey, _now: Millis) -> Option<Duration> {
        None
    }

    /// The queue's recent successes and redeliveries. An engine that cannot look into its queues knows no
    /// successes, and a message only from its third receive on.
    async fn events(&self, _queue: &QueueKey) -> Result<QueueEvents, StoreError> {
        Ok(QueueEvents::default())
    }

    /// The arrivals and successes of the last minutes. They are missing if they cannot be read.
    async fn flow(&self, _queue: &QueueKey, _now: Millis) -> Option<QueueFlow> {
        None
    }

    /// Whether the queue's messages and dead letters keep the archive above its size limit.
    fn holds_archive(&self, _queue: &QueueKey) -> bool {
        false
    }

    /// Looks for a message in each queue of the workspace, as far as the engine can see.
    /// `publications` are its positions in the archive.
    async fn trace(
        &self,
        workspace: &WorkspaceId,
        message_id: MessageId,
        publications: &[Position],
    ) -> Result<Vec<QueueTrace>, StoreError>;
}
