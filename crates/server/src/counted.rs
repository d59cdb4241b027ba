//! Counts what the bus does, wakes its tasks, and ends receives when the server stops.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use storybus_core::domain::delivery::{Delivery, QueueCounts, QueueKey, Settled};
use storybus_core::ports::queues::Receive;
use storybus_core::ports::{BusEvent, BusObserver, Queues, StoreError};
use storybus_protocol::id::ConnectionId;
use tokio::sync::{Notify, mpsc, watch};

use crate::metrics::Metrics;
use crate::planned_faults::PlannedFaults;
use storybus_host::listener::client_left;

/// Passes the events of the bus to the metrics, the job runner and the pushers.
pub(crate) struct ServerObserver {
    pub metrics: Arc<Metrics>,
    pub job_created: Arc<Notify>,
    pub connection_written: mpsc::UnboundedSender<ConnectionId>,
}

impl BusObserver for ServerObserver {
    fn notify(&self, event: BusEvent<'_>) {
        match event {
            BusEvent::Published => _ = self.metrics.publications.inc(),
            BusEvent::PublicationFailed => _ = self.metrics.publications_failed.inc(),
            BusEvent::Redelivered(count) => _ = self.metrics.redelivered.inc_by(count as u64),
            BusEvent::JobCreated => self.job_created.notify_one(),
            // The receiver has gone only when the bus stops.
            BusEvent::ConnectionWritten(id) => _ = self.connection_written.send(id.clone()),
        }
    }
}

/// Queues that count, end long polls early, and deliver twice for tests.
pub(crate) struct CountedQueues {
    /// The queues.
    pub inner: Arc<dyn Queues>,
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
#[deny(clippy::missing_trait_methods)]
impl Queues for CountedQueues {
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

    async fn live_counts(&self, queue: &QueueKey) -> Result<QueueCounts, StoreError> {
        self.inner.live_counts(queue).await
    }

    async fn depth(&self, queue: &QueueKey) -> Result<u64, StoreError> {
        self.inner.depth(queue).await
    }
}
