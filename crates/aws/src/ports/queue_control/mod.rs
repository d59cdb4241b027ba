//! Implements [`QueueControl`]: what operators and jobs do with the consumers' SQS queues.
//!
//! SQS cannot list the messages in a queue, so the trace of a message shows only its dead letters
//! and the purges of queues.

mod redeliver;

pub(crate) use redeliver::send_blanks;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use storybus_core::domain::archived::Position;
use storybus_core::domain::delivery::QueueKey;
use storybus_core::domain::flow::{FLOW_HISTORY, QueueEvents, QueueFlow};
use storybus_core::domain::job::Turn;
use storybus_core::domain::time::Millis;
use storybus_core::domain::trace::{QueueTrace, QueuedMessage, Trace, TraceState};
use storybus_core::ports::audit::AuditEntry;
use storybus_core::ports::queue_control::{DeadLettering, Redelivered, Redelivery};
use storybus_core::ports::{Clock, QueueControl, StoreError};
use storybus_protocol::id::{ConnectionId, CorrelationId, MessageId, WorkspaceId};

use crate::Aws;
use crate::call::{Failed, Outcome};
use crate::dynamodb::item::{Attributes as _, n};
use crate::dynamodb::keys;
use crate::dynamodb::query::Range;
use crate::dynamodb::writes::Action;
use crate::ports::dead_letters::DynamoDeadLetters;
use crate::ports::{audit, queues};

/// A purge can take 60 seconds, and SQS may also delete messages that arrive meanwhile. The rest allows for the
/// calls before it.
/// <https://docs.aws.amazon.com/AWSSimpleQueueService/latest/APIReference/API_PurgeQueue.html>
pub(crate) const PURGE_LASTS: Duration = Duration::from_secs(70);
/// How far back to look for the CloudWatch metric of the oldest message's age. CloudWatch is some
/// minutes late, but a still older value says nothing about the queue now.
const AGE_LOOKBACK: Duration = Duration::from_secs(5 * 60);
/// How long a request, such as for a page of the console, waits for a metric.
const METRIC_TIMEOUT: Duration = Duration::from_secs(1);

/// Waits a moment for CloudWatch. A failure is only logged, because a finding can do without a metric.
async fn read_metric<T>(
    queue: &QueueKey,
    subject: &str,
    read: impl Future<Output = Result<T, StoreError>>,
) -> Option<T> {
    let error = match tokio::time::timeout(METRIC_TIMEOUT, read).await {
        Ok(Ok(value)) => return Some(value),
        Ok(Err(error)) => error.to_string(),
        Err(_) => "CloudWatch did not answer in time".to_owned(),
    };
    tracing::warn!(consumer = %queue.consumer, error, "cannot read {subject}");
    None
}

/// [`QueueControl`] on SQS.
#[derive(Clone)]
pub struct SqsQueueControl {
    aws: Aws,
    clock: Arc<dyn Clock>,
    dead_letters: DynamoDeadLetters,
}

impl Aws {
    /// Creates the [`QueueControl`] port.
    #[must_use]
    pub fn queue_control(&self, clock: Arc<dyn Clock>) -> SqsQueueControl {
        SqsQueueControl {
            aws: self.clone(),
            dead_letters: self.dead_letters(clock.clone()),
            clock,
        }
    }
}

#[async_trait]
impl QueueControl for SqsQueueControl {
    async fn redeliver(
        &self,
        queue: &QueueKey,
        turn: &Turn,
        mark: &str,
        messages: &[Redelivery],
    ) -> Result<Redelivered, StoreError> {
        self.send_all(queue, turn, mark, messages).await
    }

    async fn dead_letter(
        &self,
        queue: &QueueKey,
        message_id: MessageId,
        entry: &AuditEntry,
    ) -> Result<DeadLettering, StoreError> {
        let order = queues::place_order(queue, message_id, entry.at);
        audit::write_with(&self.aws, vec![order], entry).await?;
        Ok(DeadLettering::Ordered)
    }

    async fn first_of_group(
        &self,
        queue: &QueueKey,
        group: CorrelationId,
    ) -> Result<Option<MessageId>, StoreError> {
        let repeated = self.aws.repeated_in_group(&self.clock, queue, group).await?;
        Ok(repeated.map(|it| it.message_id))
    }

    async fn was_seen_again(&self, queue: &QueueKey, message: MessageId) -> Result<bool, StoreError> {
        let repeated = self.aws.repeated_message(&self.clock, queue, message).await?;
        Ok(repeated.is_some())
    }

    async fn oldest(&self, queue: &QueueKey) -> Result<Option<QueuedMessage>, StoreError> {
        let failing = self.aws.oldest_failing(&self.clock, queue).await?;
        Ok(failing.map(|it| QueuedMessage {
            message_id: it.message_id,
            receive_count: it.receive_count,
            enqueued_at: it.enqueued_at,
            received_at: it.received_at,
        }))
    }

    async fn measured_age(&self, queue: &QueueKey, now: Millis) -> Option<Duration> {
        let name = self.aws.config().queue_name(&queue.consumer);
        let end = now.plus(Duration::from_secs(60));
        let read = self.aws.queue_ages(&name, now.minus(AGE_LOOKBACK), end);
        let ages = read_metric(queue, "the age of a queue's oldest message", read).await?;
        ages.into_iter().max_by_key(|it| it.minute).map(|it| it.age)
    }

    async fn events(&self, queue: &QueueKey) -> Result<QueueEvents, StoreError> {
        Ok(QueueEvents {
            redelivered: self.aws.redelivered(&self.clock, queue).await?,
            ..QueueEvents::default()
        })
    }

    async fn flow(&self, queue: &QueueKey, now: Millis) -> Option<QueueFlow> {
        let name = self.aws.config().queue_name(&queue.consumer);
        let since = now.minus(FLOW_HISTORY + AGE_LOOKBACK);
        let read = self.aws.queue_flow(&name, since, now);
        read_metric(queue, "the traffic of a queue", read).await?
    }

    /// A purge takes up to 60 s, and SQS refuses another one meanwhile, which gives
    /// [`StoreError::Unavailable`]. A queue that was deleted by hand gives
    /// [`StoreError::QueueGone`].
    async fn purge(&self, queue: &QueueKey, audit: &AuditEntry) -> Result<Option<u64>, StoreError> {
        let Some((visible, in_flight)) = queues::waiting(&self.aws, queue).await? else {
            self.has_never_been(queue).await?;
            return Ok(None);
        };
        // Write the audit entry first, so that no purge goes unrecorded.
        self.note(queue, audit).await?;
        let url = self
            .aws
            .config()
            .queue_url(&self.aws.config().queue_name(&queue.consumer));
        let purged = self
            .aws
            .caller
            .write(|| async {
                match self.aws.sqs.purge_queue().queue_url(&url).send().await {
                    Ok(_) => Ok(true),
                    Err(error) => match Failed::from(error) {
                        failed if failed.is_absent() => Ok(false),
                        failed if is_at_work(&failed) => {
                            Err(Failed::new(Outcome::Throttled, "the queue is being purged"))
                        }
                        failed => Err(failed),
                    },
                }
            })
            .await?;
        Ok(purged.then_some(visible + in_flight))
    }

    async fn purged_at(&self, queue: &QueueKey) -> Result<Option<Millis>, StoreError> {
        let item = self.aws.item(keys::purged(queue)).await?;
        item.map(|item| item.need_number("at").map(Millis)).transpose()
    }

    async fn trace(
        &self,
        workspace: &WorkspaceId,
        message_id: MessageId,
        _publications: &[Position],
    ) -> Result<Vec<QueueTrace>, StoreError> {
        let mut traces: BTreeMap<ConnectionId, QueueTrace> = BTreeMap::new();
        for (consumer, letter) in self.dead_letters.of_message(workspace, message_id).await? {
            let trace = Trace {
                state: TraceState::DeadLettered(letter.cause),
                receive_count: letter.receive_count,
                redelivery: letter.redelivery,
                at: Some(letter.dead_at),
            };
            of(&mut traces, consumer).deliveries.push(trace);
        }
        // List the original delivery before those from replays and redrives.
        for trace in traces.values_mut() {
            trace.deliveries.sort_by_key(|trace| trace.redelivery.is_some());
        }
        for (consumer, at) in self.purges(workspace).await? {
            of(&mut traces, consumer).purged_at = Some(at);
        }
        Ok(traces.into_values().collect())
    }
}

fn of(traces: &mut BTreeMap<ConnectionId, QueueTrace>, consumer: ConnectionId) -> &mut QueueTrace {
    traces.entry(consumer.clone()).or_insert_with(|| QueueTrace {
        consumer,
        deliveries: Vec::new(),
        purged_at: None,
    })
}

/// Whether SQS refused a purge because an earlier one is still in progress.
/// <https://docs.aws.amazon.com/AWSSimpleQueueService/latest/APIReference/API_PurgeQueue.html>
fn is_at_work(failed: &Failed) -> bool {
    failed
        .code
        .as_deref()
        .is_some_and(|code| code.ends_with("PurgeQueueInProgress"))
}

impl SqsQueueControl {
    /// Checks why a queue is missing. It returns `Ok` if the consumer does not exist either.
    /// Otherwise the queue was deleted by hand, and it returns `QueueGone`; the sweeper will create
    /// the queue again.
    async fn has_never_been(&self, queue: &QueueKey) -> Result<(), StoreError> {
        let connection = keys::connection(queue.consumer.as_str());
        if self.aws.item(connection).await?.is_none() {
            return Ok(());
        }
        Err(StoreError::QueueGone {
            queue: self.aws.config().queue_name(&queue.consumer),
        })
    }

    /// Stores the time of a purge and its audit entry, in one transaction.
    async fn note(&self, queue: &QueueKey, audit: &AuditEntry) -> Result<(), StoreError> {
        let mut item = keys::purged(queue);
        item.insert("at".to_owned(), n(audit.at.0));
        audit::write_with(&self.aws, vec![Action::put(item)], audit).await
    }

    /// Returns the time of the last purge, for each queue of the workspace that has been purged.
    async fn purges(&self, workspace: &WorkspaceId) -> Result<Vec<(ConnectionId, Millis)>, StoreError> {
        let items = self.aws.range(Range::of(keys::purges(workspace))).await?;
        let entries = items.iter().map(|item| {
            let at = item.need_number("at").map(Millis)?;
            Ok((item.need_parsed("sk")?, at))
        });
        entries.collect()
    }
}
