//! The engine in memory, with no more knowledge than the one on AWS has.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use storybus_core::domain::activity::RefusedPublish;
use storybus_core::domain::archived::{Archived, Head, Part, Position, Selection, TimeRange};
use storybus_core::domain::delivery::{Delivery, QueueCounts, QueueKey, Settled};
use storybus_core::domain::flow::{FlowSlot, QueueEvents, QueueFlow};
use storybus_core::domain::job::Turn;
use storybus_core::domain::time::Millis;
use storybus_core::domain::trace::{QueueTrace, QueuedMessage};
use storybus_core::ports::archive::{HeadQuery, PartLimits};
use storybus_core::ports::audit::AuditEntry;
use storybus_core::ports::queue_control::{DeadLettering, Redelivered, Redelivery};
use storybus_core::ports::queues::Receive;
use storybus_core::ports::{ActivityLog, Archive, EngineStores, QueueControl, Queues, StoreError};
use storybus_protocol::id::{ConnectionId, MessageId, WorkspaceId};
use storybus_testkit::FakeClock;

use super::World;

/// How late CloudWatch has the age of a queue's oldest message.
const METRIC_DELAY: Duration = Duration::from_secs(180);
/// How long it takes to read a full part of the archive.
const FULL_PART_TIME: Duration = Duration::from_secs(1);

impl World {
    /// From now on the bus cannot look into queues, and sees messages and refusals `delay` late.
    pub(crate) fn act_like_aws(&mut self, delay: Duration) {
        self.act_like_aws_without(delay, None);
    }

    /// The same while a read of the archive lacks a message whose write has failed.
    pub(crate) fn act_like_aws_without(&mut self, delay: Duration, unarchived: Option<MessageId>) {
        self.api = self.with(|ports| {
            let real = ports.stores.clone();
            let blind = Arc::new(Blind {
                real,
                clock: self.clock.clone(),
                delay,
                unarchived,
            });
            ports.queues = Arc::new(LikeSqs(ports.queues.clone()));
            ports.queue_control = blind.clone();
            ports.archive = blind.clone();
            ports.activity = blind;
            ports.capabilities.sees_waiting = false;
            ports.capabilities.snapshots_lag = true;
            ports.capabilities.queue_url = Some(Arc::new(|id| format!("https://sqs.example/{id}")));
        });
    }
}

/// Queues that do not know how old their oldest message is.
pub(crate) struct LikeSqs(pub(crate) Arc<dyn Queues>);

#[async_trait]
impl Queues for LikeSqs {
    async fn receive(&self, queue: &QueueKey, receive: &Receive) -> Result<Vec<Delivery>, StoreError> {
        self.0.receive(queue, receive).await
    }
    async fn acknowledge(&self, queue: &QueueKey, handles: &[String]) -> Result<Vec<Settled>, StoreError> {
        self.0.acknowledge(queue, handles).await
    }
    async fn release(
        &self,
        queue: &QueueKey,
        handles: &[String],
        delay: Duration,
    ) -> Result<Vec<Settled>, StoreError> {
        self.0.release(queue, handles, delay).await
    }
    async fn reject(
        &self,
        queue: &QueueKey,
        handles: &[String],
        reason: &str,
    ) -> Result<Vec<Settled>, StoreError> {
        self.0.reject(queue, handles, reason).await
    }
    async fn counts(&self, queue: &QueueKey) -> Result<QueueCounts, StoreError> {
        Ok(QueueCounts {
            oldest_at: None,
            ..self.0.counts(queue).await?
        })
    }
}

struct Blind {
    real: EngineStores,
    clock: FakeClock,
    delay: Duration,
    unarchived: Option<MessageId>,
}

impl Blind {
    fn has_arrived(&self, at: Millis) -> bool {
        at.plus(self.delay) <= self.clock.now()
    }
}

#[async_trait]
impl QueueControl for Blind {
    /// AWS says that the metric may leave out a message that is received again and again.
    async fn measured_age(&self, queue: &QueueKey, now: Millis) -> Option<Duration> {
        let oldest = self.real.queue_control.oldest(queue).await.ok()?;
        let since = self.real.queues.counts(queue).await.ok()?.oldest_at;
        let since = since.filter(|_| oldest.is_some_and(|it| it.receive_count <= 3));
        Some(since.map_or(Duration::ZERO, |at| at.until(now).saturating_sub(METRIC_DELAY)))
    }
    async fn oldest(&self, queue: &QueueKey) -> Result<Option<QueuedMessage>, StoreError> {
        let since = self.real.queues.counts(queue).await?.oldest_at;
        let is_old = since.is_some_and(|at| at.until(self.clock.now()).as_secs() >= 120);
        let oldest = self.real.queue_control.oldest(queue).await?;
        Ok(oldest.filter(|it| is_old && it.receive_count > 2))
    }
    async fn events(&self, queue: &QueueKey) -> Result<QueueEvents, StoreError> {
        let mut redelivered = self.real.queue_control.events(queue).await?.redelivered;
        redelivered.retain(|(_, times)| times.previous.is_some());
        redelivered.truncate(20);
        Ok(QueueEvents {
            redelivered,
            ..QueueEvents::default()
        })
    }
    /// Whole minutes that are late, in which a dead letter counts as a deletion.
    async fn flow(&self, queue: &QueueKey, now: Millis) -> Option<QueueFlow> {
        let end = Millis(now.minus(METRIC_DELAY).0 / 60_000 * 60_000 - 1);
        let exact = self.real.queue_control.flow(queue, end).await?;
        let dead_at = self.real.dead_letters.last_times(queue, 1000).await.ok()?;
        let minutes = exact.slots.rchunks_exact(6).zip(0..).map(|(slots, ago)| {
            let is_then = |at: &&Millis| **at <= end && at.until(end).as_secs() / 60 == ago;
            let dead = dead_at.iter().filter(is_then).count() as u64;
            FlowSlot {
                arrived: slots.iter().map(|it| it.arrived).sum(),
                succeeded: dead + slots.iter().map(|it| it.succeeded).sum::<u64>(),
            }
        });
        let mut slots = Vec::from_iter(minutes);
        slots.reverse();
        Some(QueueFlow {
            slot_length: Duration::from_secs(60),
            slots,
            is_from_sqs: true,
        })
    }
    async fn redeliver(
        &self,
        queue: &QueueKey,
        turn: &Turn,
        mark: &str,
        messages: &[Redelivery],
    ) -> Result<Redelivered, StoreError> {
        self.real
            .queue_control
            .redeliver(queue, turn, mark, messages)
            .await
    }
    async fn dead_letter(
        &self,
        queue: &QueueKey,
        id: MessageId,
        audit: &AuditEntry,
    ) -> Result<DeadLettering, StoreError> {
        self.real.queue_control.dead_letter(queue, id, audit).await?;
        Ok(DeadLettering::Ordered)
    }
    async fn purge(&self, queue: &QueueKey, audit: &AuditEntry) -> Result<Option<u64>, StoreError> {
        self.real.queue_control.purge(queue, audit).await
    }
    async fn trace(
        &self,
        _: &WorkspaceId,
        _: MessageId,
        _: &[Position],
    ) -> Result<Vec<QueueTrace>, StoreError> {
        Ok(Vec::new())
    }
}

#[async_trait]
impl Archive for Blind {
    fn retention(&self) -> Duration {
        self.real.archive.retention()
    }
    async fn read(
        &self,
        workspace: &WorkspaceId,
        range: TimeRange,
        after: Option<&Position>,
        selection: &Selection,
        limits: PartLimits,
    ) -> Result<Part, StoreError> {
        let archive = &self.real.archive;
        let mut part = archive.read(workspace, range, after, selection, limits).await?;
        part.messages
            .retain(|it| Some(it.head.message_id) != self.unarchived);
        if !part.end {
            self.clock.advance(FULL_PART_TIME);
        }
        Ok(part)
    }
    async fn incomplete_since(&self) -> Result<Option<Millis>, StoreError> {
        Ok(Some(match self.unarchived {
            Some(_) => Millis(0),
            None => self.clock.now().minus(self.delay),
        }))
    }
    async fn find(&self, workspace: &WorkspaceId, id: MessageId) -> Result<Vec<Head>, StoreError> {
        self.real.archive.find(workspace, id).await
    }
    async fn heads(
        &self,
        workspace: &WorkspaceId,
        query: HeadQuery,
        limit: usize,
    ) -> Result<Vec<Head>, StoreError> {
        let mut heads = self.real.archive.heads(workspace, query, limit).await?;
        heads.retain(|head| self.has_arrived(head.published_at));
        Ok(heads)
    }
    async fn get(&self, workspace: &WorkspaceId, at: &Position) -> Result<Option<Archived>, StoreError> {
        self.real.archive.get(workspace, at).await
    }
    fn is_position(&self, position: &Position) -> bool {
        self.real.archive.is_position(position)
    }
}

#[async_trait]
impl ActivityLog for Blind {
    fn note(&self, refusal: RefusedPublish) {
        self.real.activity.note(refusal);
    }
    async fn list(
        &self,
        workspace: &WorkspaceId,
        since: Millis,
        before: Option<&Position>,
        limit: usize,
    ) -> Result<Vec<(Position, RefusedPublish)>, StoreError> {
        let mut listed = self.real.activity.list(workspace, since, before, limit).await?;
        listed.retain(|(_, refused)| self.has_arrived(refused.at));
        Ok(listed)
    }
    async fn of_producer(
        &self,
        workspace: &WorkspaceId,
        producer: &ConnectionId,
        range: TimeRange,
        limit: usize,
    ) -> Result<Vec<RefusedPublish>, StoreError> {
        let log = &self.real.activity;
        let mut listed = log.of_producer(workspace, producer, range, limit).await?;
        listed.retain(|refused| self.has_arrived(refused.at));
        Ok(listed)
    }
    fn is_position(&self, position: &Position) -> bool {
        self.real.activity.is_position(position)
    }
}
