//! Ports that count what goes through them, and receives that come back when the server stops.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use storybus_core::domain::archived::Position;
use storybus_core::domain::delivery::{Delivery, QueueCounts, QueueKey, Settled};
use storybus_core::domain::job::Turn;
use storybus_core::domain::message::Publication;
use storybus_core::domain::record::{Story, StoryKey};
use storybus_core::domain::trace::QueueTrace;
use storybus_core::ports::audit::AuditEntry;
use storybus_core::ports::ledger::{NewRecord, Recorded};
use storybus_core::ports::queue_control::{Redelivered, Redelivery};
use storybus_core::ports::queues::Receive;
use storybus_core::ports::topic::{PublishError, PublishTransaction};
use storybus_core::ports::{QueueControl, Queues, StoreError, Topic};
use storybus_protocol::health::Oldest;
use storybus_protocol::id::{MessageId, WorkspaceId};
use tokio::sync::watch;

use super::metrics::Metrics;
use super::planned_faults::PlannedFaults;
use storybus_host::listener::client_left;

/// A topic that counts.
pub(super) struct CountedTopic<T> {
    /// The topic.
    pub inner: T,
    /// Where it counts.
    pub metrics: Arc<Metrics>,
}

#[async_trait]
impl<T: Topic + PublishTransaction> Topic for CountedTopic<T> {
    async fn publish(&self, publication: &Publication, limit: Duration) -> Result<(), PublishError> {
        let result = self.inner.publish(publication, limit).await;
        match result {
            Ok(()) => self.metrics.publications.inc(),
            Err(_) => self.metrics.publications_failed.inc(),
        };
        result
    }

    fn transaction(&self) -> Option<&dyn PublishTransaction> {
        Some(self)
    }
}

#[async_trait]
impl<T: PublishTransaction> PublishTransaction for CountedTopic<T> {
    fn guess(&self, story: &StoryKey) -> Option<Story> {
        self.inner.guess(story)
    }

    async fn record_and_publish(
        &self,
        new: NewRecord,
        publication: Publication,
    ) -> Result<Recorded, StoreError> {
        let result = self.inner.record_and_publish(new, publication).await;
        match result {
            Ok(Recorded::Done) => self.metrics.publications.inc(),
            Ok(Recorded::Known(_) | Recorded::StoryMoved) => return result,
            Err(_) => self.metrics.publications_failed.inc(),
        };
        result
    }
}

/// Queues in an operator's hands that count.
pub(super) struct CountedControl<Q> {
    /// The queues.
    pub inner: Q,
    /// Where it counts.
    pub metrics: Arc<Metrics>,
    /// What queue URLs start with, if the bus speaks SQS.
    pub sqs_origin: Option<String>,
}

#[async_trait]
impl<Q: QueueControl> QueueControl for CountedControl<Q> {
    fn queue_url(&self, queue: &QueueKey) -> Option<String> {
        Some(super::sqs::queue_url(self.sqs_origin.as_ref()?, &queue.consumer))
    }

    async fn redeliver(
        &self,
        queue: &QueueKey,
        turn: &Turn,
        mark: &str,
        messages: &[Redelivery],
    ) -> Result<Redelivered, StoreError> {
        let result = self.inner.redeliver(queue, turn, mark, messages).await;
        if matches!(result, Ok(Redelivered::Done)) {
            let moved = u64::try_from(messages.len()).unwrap_or(u64::MAX);
            self.metrics.redelivered.inc_by(moved);
        }
        result
    }

    async fn purge(&self, queue: &QueueKey, audit: &AuditEntry) -> Result<Option<u64>, StoreError> {
        self.inner.purge(queue, audit).await
    }

    async fn oldest(&self, queue: &QueueKey) -> Result<Option<Oldest>, StoreError> {
        self.inner.oldest(queue).await
    }

    async fn trace(
        &self,
        workspace: &WorkspaceId,
        message_id: MessageId,
        publications: &[Position],
    ) -> Result<Vec<QueueTrace>, StoreError> {
        self.inner.trace(workspace, message_id, publications).await
    }
}

/// Queues that count.
pub(super) struct CountedQueues<Q> {
    /// The queues.
    pub inner: Q,
    /// Where it counts.
    pub metrics: Arc<Metrics>,
    /// Becomes true when the server stops.
    pub stopping: watch::Receiver<bool>,
    /// What tests have ordered, on a bus that allows it.
    pub planned: Option<Arc<PlannedFaults>>,
}

fn done(settled: &Result<Vec<Settled>, StoreError>) -> u64 {
    let settled = settled.as_deref().unwrap_or_default();
    u64::try_from(settled.iter().filter(|s| **s == Settled::Done).count()).unwrap_or(u64::MAX)
}

#[async_trait]
impl<Q: Queues> Queues for CountedQueues<Q> {
    async fn receive(&self, queue: &QueueKey, receive: &Receive) -> Result<Vec<Delivery>, StoreError> {
        // What is there is received in any case: a client that has stopped sending may still read.
        let there = Receive {
            wait: Duration::ZERO,
            ..receive.clone()
        };
        let mut received = self.inner.receive(queue, &there).await?;
        if received.is_empty() && !receive.wait.is_zero() {
            let mut stopping = self.stopping.clone();
            received = tokio::select! {
                biased;
                received = self.inner.receive(queue, receive) => received?,
                () = client_left() => Vec::new(),
                _ = stopping.wait_for(|stopping| *stopping) => Vec::new(),
            };
        }
        self.metrics
            .deliveries
            .inc_by(u64::try_from(received.len()).unwrap_or(u64::MAX));
        Ok(received)
    }

    async fn acknowledge(&self, queue: &QueueKey, handles: &[String]) -> Result<Vec<Settled>, StoreError> {
        let comes_again = |_: &&String| {
            self.planned
                .as_ref()
                .is_some_and(|planned| planned.delivers_twice(&queue.consumer))
        };
        let (again, handles) = handles.split_at(handles.iter().take_while(comes_again).count());
        let settled = self.inner.acknowledge(queue, handles).await;
        self.metrics.acknowledged.inc_by(done(&settled));
        if again.is_empty() {
            return settled;
        }
        Ok([self.inner.release(queue, again, Duration::ZERO).await?, settled?].concat())
    }

    async fn release(
        &self,
        queue: &QueueKey,
        handles: &[String],
        delay: Duration,
    ) -> Result<Vec<Settled>, StoreError> {
        let settled = self.inner.release(queue, handles, delay).await;
        self.metrics.released.inc_by(done(&settled));
        settled
    }

    async fn reject(
        &self,
        queue: &QueueKey,
        handles: &[String],
        reason: &str,
    ) -> Result<Vec<Settled>, StoreError> {
        let settled = self.inner.reject(queue, handles, reason).await;
        self.metrics.rejected.inc_by(done(&settled));
        settled
    }

    async fn counts(&self, queue: &QueueKey) -> Result<QueueCounts, StoreError> {
        self.inner.counts(queue).await
    }
}
