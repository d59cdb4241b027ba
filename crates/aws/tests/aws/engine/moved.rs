//! Stands in for the Lambda function `dead-letters`: it stores the messages from SQS's dead-letter
//! queue in the table before a test reads dead letters.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use aws_config::SdkConfig;
use aws_sdk_sqs::Client;
use aws_sdk_sqs::types::MessageSystemAttributeName as System;
use storybus_aws::{Arrived, Config, DynamoDeadLetters, Mover, SqsQueueControl, SqsQueues};
use storybus_core::domain::archived::Position;
use storybus_core::domain::dead_letter::{DeadLetter, DeadLetterHead};
use storybus_core::domain::delivery::{Delivery, QueueCounts, QueueKey, Settled};
use storybus_core::domain::flow::{QueueEvents, QueueFlow};
use storybus_core::domain::job::Turn;
use storybus_core::domain::time::Millis;
use storybus_core::domain::trace::{QueueTrace, QueuedMessage};
use storybus_core::ports::audit::AuditEntry;
use storybus_core::ports::dead_letters::{DeadLetterLimits, Wanted};
use storybus_core::ports::queue_control::{DeadLettering, PeekedMessage, Redelivered, Redelivery};
use storybus_core::ports::queues::Receive;
use storybus_core::ports::{DeadLetters, QueueControl, Queues, StoreError};
use storybus_protocol::id::{CorrelationId, JobId, MessageId, WorkspaceId};

use super::filed::Filing;

/// Moves messages from the SQS dead-letter queue into the table.
pub(crate) struct Moving {
    sqs: Client,
    url: String,
    mover: Mover,
}

impl Moving {
    pub(crate) fn new(shared: &SdkConfig, config: &Config, mover: Mover) -> Arc<Self> {
        Arc::new(Self {
            sqs: Client::new(shared),
            url: config.queue_url(&config.dead_letters_name()),
            mover,
        })
    }

    /// Moves every message that is in the dead-letter queue.
    pub(crate) async fn all(&self) {
        loop {
            let receive = self
                .sqs
                .receive_message()
                .queue_url(&self.url)
                .max_number_of_messages(10);
            let receive = receive
                .message_system_attribute_names(System::All)
                .message_attribute_names("All");
            let messages = receive.send().await.unwrap().messages.unwrap_or_default();
            if messages.is_empty() {
                return;
            }
            let batch: Vec<Arrived> = messages
                .into_iter()
                .map(|m| Arrived::try_from(m).unwrap())
                .collect();
            assert_eq!(self.mover.accept(&batch).await.again, Vec::<String>::new());
            for message in batch {
                let delete = self.sqs.delete_message().queue_url(&self.url);
                let handle = message.receipt_handle.unwrap();
                delete.receipt_handle(handle).send().await.unwrap();
            }
        }
    }
}

/// Wraps a port, so that the dead-letter queue is drained before calls that read dead letters.
pub(crate) struct Moved<P> {
    pub(crate) port: P,
    pub(crate) moving: Arc<Moving>,
    pub(crate) filing: Arc<Filing>,
}

impl<P> Moved<P> {
    async fn port(&self) -> &P {
        self.moving.all().await;
        &self.port
    }
}

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl Queues for Moved<SqsQueues> {
    async fn receive(&self, queue: &QueueKey, receive: &Receive) -> Result<Vec<Delivery>, StoreError> {
        self.port.receive(queue, receive).await
    }

    async fn acknowledge(&self, queue: &QueueKey, handles: &[String]) -> Result<Vec<Settled>, StoreError> {
        self.port.acknowledge(queue, handles).await
    }

    async fn release(
        &self,
        queue: &QueueKey,
        handles: &[String],
        delay: Duration,
    ) -> Result<Vec<Settled>, StoreError> {
        self.port.release(queue, handles, delay).await
    }

    async fn reject(
        &self,
        queue: &QueueKey,
        handles: &[String],
        reason: &str,
    ) -> Result<Vec<Settled>, StoreError> {
        self.filing.all().await;
        self.port.reject(queue, handles, reason).await
    }

    async fn counts(&self, queue: &QueueKey) -> Result<QueueCounts, StoreError> {
        self.port().await.counts(queue).await
    }

    async fn live_counts(&self, queue: &QueueKey) -> Result<QueueCounts, StoreError> {
        self.port().await.live_counts(queue).await
    }

    async fn depth(&self, queue: &QueueKey) -> Result<u64, StoreError> {
        self.port().await.depth(queue).await
    }
}

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl QueueControl for Moved<SqsQueueControl> {
    async fn oldest(&self, queue: &QueueKey) -> Result<Option<QueuedMessage>, StoreError> {
        self.port.oldest(queue).await
    }

    async fn dead_letter(
        &self,
        queue: &QueueKey,
        message_id: MessageId,
        audit: &AuditEntry,
    ) -> Result<DeadLettering, StoreError> {
        // The time of an operator's order to dead-letter a message is compared with the message's
        // first receive, which the emulator stamps with the real clock. So it must not be earlier
        // than the real time.
        let mut audit = audit.clone();
        audit.at = audit.at.max(super::wall::now());
        self.port.dead_letter(queue, message_id, &audit).await
    }

    async fn peek(
        &self,
        queue: &QueueKey,
        after: Option<u64>,
        limit: usize,
    ) -> Result<Option<Vec<PeekedMessage>>, StoreError> {
        self.port.peek(queue, after, limit).await
    }

    async fn purged_at(&self, queue: &QueueKey) -> Result<Option<Millis>, StoreError> {
        self.port.purged_at(queue).await
    }

    async fn waiting_since(&self, queue: &QueueKey) -> Result<Option<Millis>, StoreError> {
        self.port.waiting_since(queue).await
    }

    async fn first_of_group(
        &self,
        queue: &QueueKey,
        group: CorrelationId,
    ) -> Result<Option<MessageId>, StoreError> {
        self.port.first_of_group(queue, group).await
    }

    async fn was_seen_again(&self, queue: &QueueKey, message: MessageId) -> Result<bool, StoreError> {
        self.port.was_seen_again(queue, message).await
    }

    fn holds_archive(&self, queue: &QueueKey) -> bool {
        self.port.holds_archive(queue)
    }

    async fn events(&self, queue: &QueueKey) -> Result<QueueEvents, StoreError> {
        self.port.events(queue).await
    }

    async fn flow(&self, queue: &QueueKey, now: Millis) -> Option<QueueFlow> {
        self.port.flow(queue, now).await
    }

    async fn measured_age(&self, queue: &QueueKey, now: Millis) -> Option<Duration> {
        self.port.measured_age(queue, now).await
    }

    async fn redeliver(
        &self,
        queue: &QueueKey,
        turn: &Turn,
        mark: &str,
        messages: &[Redelivery],
    ) -> Result<Redelivered, StoreError> {
        self.port.redeliver(queue, turn, mark, messages).await
    }

    async fn purge(&self, queue: &QueueKey, audit: &AuditEntry) -> Result<Option<u64>, StoreError> {
        self.port.purge(queue, audit).await
    }

    async fn trace(
        &self,
        workspace: &WorkspaceId,
        message_id: MessageId,
        publications: &[Position],
    ) -> Result<Vec<QueueTrace>, StoreError> {
        self.port().await.trace(workspace, message_id, publications).await
    }
}

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl DeadLetters for Moved<DynamoDeadLetters> {
    async fn list(
        &self,
        queue: &QueueKey,
        message: Option<MessageId>,
        after: Option<&Position>,
        limits: DeadLetterLimits,
    ) -> Result<(Vec<DeadLetter>, bool), StoreError> {
        self.port().await.list(queue, message, after, limits).await
    }

    async fn take(
        &self,
        queue: &QueueKey,
        turn: &Turn,
        wanted: Wanted,
        after: Option<&Position>,
        limits: DeadLetterLimits,
    ) -> Result<Option<Vec<DeadLetter>>, StoreError> {
        self.port().await.take(queue, turn, wanted, after, limits).await
    }

    async fn delete(
        &self,
        queue: &QueueKey,
        positions: &[Position],
        audit: Option<&AuditEntry>,
    ) -> Result<Vec<Position>, StoreError> {
        self.port.delete(queue, positions, audit).await
    }

    async fn last_times(&self, queue: &QueueKey, limit: usize) -> Result<Vec<Millis>, StoreError> {
        self.port().await.last_times(queue, limit).await
    }

    async fn expired_lately(&self, queue: &QueueKey) -> Result<u64, StoreError> {
        self.port.expired_lately(queue).await
    }

    async fn has_damaged(&self, queue: &QueueKey, wanted: Wanted) -> Result<bool, StoreError> {
        self.port.has_damaged(queue, wanted).await
    }

    async fn remove(&self, queue: &QueueKey, job: &JobId, positions: &[Position]) -> Result<(), StoreError> {
        self.port.remove(queue, job, positions).await
    }

    async fn release(&self, queue: &QueueKey, job: &JobId) -> Result<(), StoreError> {
        self.port.release(queue, job).await
    }

    fn is_position(&self, position: &Position) -> bool {
        self.port.is_position(position)
    }

    async fn heads(
        &self,
        queue: &QueueKey,
        after: Option<&Position>,
        limit: usize,
    ) -> Result<(Vec<DeadLetterHead>, bool), StoreError> {
        self.port().await.heads(queue, after, limit).await
    }
}
