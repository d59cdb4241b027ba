//! Implements [`Queues`] with one SQS FIFO queue for each consumer.
//!
//! A receive calls `ReceiveMessage`, an acknowledgement `DeleteMessageBatch`, and a release
//! `ChangeMessageVisibilityBatch`. SQS itself enforces the maximum receive count, the retention
//! period and the order, as the module `resources` has configured the queue. So this implementation
//! ignores [`Receive::max_receives`]. Where a queue has no redrive policy, as with push, the core
//! counts the attempts instead.

mod barred;
mod handle;
mod memo_kinds;
mod orders;
mod receive;
mod reject;
mod repeated;
mod screen;
mod seal;
mod settle;

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use aws_sdk_sqs::types::QueueAttributeName as Name;
use storybus_core::domain::connection::{Connection, Consumer, Role};
use storybus_core::domain::delivery::{Delivery, QueueCounts, QueueKey, Settled};
use storybus_core::domain::time::Millis;
use storybus_core::ports::queues::{MAX_VISIBILITY, Receive};
use storybus_core::ports::{Clock, Connections, Queues, Random, StoreError};
use storybus_protocol::id::WorkspaceId;
use tokio::sync::OnceCell;

use crate::call::Failed;
use crate::erasures::RecentErasures;
use crate::ports::cached::Cache;
use crate::ports::dead_letters::DynamoDeadLetters;
use crate::{Aws, DynamoArchive};
use handle::Handle;
pub(crate) use orders::place_order;
use seal::Seal;
use settle::Asked;
pub(crate) use settle::of_entry;

/// [`Queues`] on SQS.
#[derive(Clone)]
pub struct SqsQueues {
    aws: Aws,
    connections: Arc<dyn Connections>,
    archive: Arc<DynamoArchive>,
    clock: Arc<dyn Clock>,
    random: Arc<dyn Random>,
    dead_letters: DynamoDeadLetters,
    /// The key that signs receipt handles, read on first use. `None` if the table had no key.
    seal: Arc<OnceCell<Option<Seal>>>,
    erasures: Arc<Cache<WorkspaceId, Arc<RecentErasures>>>,
    /// The messages that this instance delivered most recently. A rejection takes the body from
    /// here, and then need not read the archive.
    delivered: Arc<Mutex<VecDeque<(Handle, Delivery)>>>,
}

impl Aws {
    /// Creates the [`Queues`] port.
    ///
    /// Every receive asks `connections` whether the consumer may receive, so pass an implementation
    /// with a cache. A rejection may read the message's body from `archive`.
    #[must_use]
    pub fn queues(
        &self,
        connections: Arc<dyn Connections>,
        archive: Arc<DynamoArchive>,
        clock: Arc<dyn Clock>,
        random: Arc<dyn Random>,
    ) -> SqsQueues {
        SqsQueues {
            aws: self.clone(),
            dead_letters: self.dead_letters(clock.clone()),
            connections,
            archive,
            clock,
            random,
            seal: Arc::default(),
            erasures: Arc::new(Cache::new(self.cache_time)),
            delivered: Arc::default(),
        }
    }
}

impl SqsQueues {
    /// Returns the key that signs receipt handles. If the read fails, the next call reads again.
    async fn seal(&self) -> Result<Option<&Seal>, StoreError> {
        let seal = self.seal.get_or_try_init(|| self.aws.seal()).await?;
        Ok(seal.as_ref())
    }

    /// Looks up the consumer that owns a queue. `None` if the workspace has no such consumer.
    async fn consumer(&self, queue: &QueueKey) -> Result<Option<(Connection, Consumer)>, StoreError> {
        let Some(connection) = self.connections.get(&queue.consumer).await? else {
            return Ok(None);
        };
        if connection.workspace.as_ref() != Some(&queue.workspace) {
            return Ok(None);
        }
        match connection.role.clone() {
            Role::Consumer(consumer) => Ok(Some((connection, consumer))),
            Role::Producer(_) | Role::Operator(_) => Ok(None),
        }
    }

    fn url(&self, queue: &QueueKey) -> String {
        let config = self.aws.config();
        config.queue_url(&config.queue_name(&queue.consumer))
    }
}

#[async_trait]
impl Queues for SqsQueues {
    async fn receive(&self, queue: &QueueKey, receive: &Receive) -> Result<Vec<Delivery>, StoreError> {
        self.receive_by(queue, receive).await
    }

    async fn acknowledge(&self, queue: &QueueKey, handles: &[String]) -> Result<Vec<Settled>, StoreError> {
        let asked = Asked::of(handles, queue, self.seal().await?);
        Ok(asked.answers(&self.delete(queue, &asked.handles).await?))
    }

    async fn release(
        &self,
        queue: &QueueKey,
        handles: &[String],
        delay: Duration,
    ) -> Result<Vec<Settled>, StoreError> {
        let asked = Asked::of(handles, queue, self.seal().await?);
        Ok(asked.answers(&self.hide(queue, &asked.handles, delay).await?))
    }

    async fn reject(
        &self,
        queue: &QueueKey,
        handles: &[String],
        reason: &str,
    ) -> Result<Vec<Settled>, StoreError> {
        let asked = Asked::of(handles, queue, self.seal().await?);
        if asked.handles.is_empty() {
            return Ok(asked.answers(&[]));
        }
        let Some((_, consumer)) = self.consumer(queue).await? else {
            return Ok(asked.answers(&[]));
        };
        Ok(asked.answers(&self.bury(queue, &consumer, &asked.handles, reason).await?))
    }

    async fn live_counts(&self, queue: &QueueKey) -> Result<QueueCounts, StoreError> {
        let (visible, in_flight) = waiting(&self.aws, queue).await?.unwrap_or_default();
        // `oldest_at` stays unset: SQS reports the age of the oldest message only to CloudWatch,
        // and minutes late.
        Ok(QueueCounts {
            visible,
            in_flight,
            ..QueueCounts::default()
        })
    }

    async fn counts(&self, queue: &QueueKey) -> Result<QueueCounts, StoreError> {
        if self.consumer(queue).await?.is_none() {
            return Ok(QueueCounts::default());
        }
        let live = self.live_counts(queue).await?;
        let (dead_lettered, has_more_dead_letters) = self.dead_letters.count(&queue.consumer).await?;
        Ok(QueueCounts {
            dead_lettered,
            has_more_dead_letters,
            ..live
        })
    }
}

/// Returns SQS's approximate counts of a queue's waiting messages (visible or delayed) and
/// in-flight messages. `None` if the queue does not exist.
pub(crate) async fn waiting(aws: &Aws, queue: &QueueKey) -> Result<Option<(u64, u64)>, StoreError> {
    let url = aws.config.queue_url(&aws.config.queue_name(&queue.consumer));
    let attributes = aws
        .caller
        .read(|| async {
            let get = aws.sqs.get_queue_attributes().queue_url(&url);
            let get = get
                .attribute_names(Name::ApproximateNumberOfMessages)
                .attribute_names(Name::ApproximateNumberOfMessagesNotVisible)
                .attribute_names(Name::ApproximateNumberOfMessagesDelayed);
            match get.send().await {
                Ok(answer) => Ok(Some(answer.attributes.unwrap_or_default())),
                Err(error) => {
                    let failed = Failed::from(error);
                    if failed.is_absent() { Ok(None) } else { Err(failed) }
                }
            }
        })
        .await?;
    let Some(attributes) = attributes else {
        return Ok(None);
    };
    let number = |name: Name| {
        attributes
            .get(&name)
            .and_then(|text| text.parse().ok())
            .unwrap_or(0)
    };
    Ok(Some((
        number(Name::ApproximateNumberOfMessages) + number(Name::ApproximateNumberOfMessagesDelayed),
        number(Name::ApproximateNumberOfMessagesNotVisible),
    )))
}

/// Shortens the requested visibility timeout so that it ends at most 12 hours after the receive,
/// which is SQS's limit.
fn cut(asked: Duration, hidden_since: Millis, now: Millis) -> Duration {
    asked.min(now.until(hidden_since.plus(MAX_VISIBILITY)))
}
