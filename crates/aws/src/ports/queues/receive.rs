//! Receives messages from a consumer's SQS queue, and converts them to deliveries.

use std::collections::HashSet;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use aws_sdk_sqs::types::{Message, MessageSystemAttributeName as System};
use aws_smithy_types::timeout::TimeoutConfig;
use bytes::Bytes;
use sha2::{Digest as _, Sha256};
use storybus_core::domain::connection::Connection;
use storybus_core::domain::delivery::{Delivery, QueueKey};
use storybus_core::domain::time::Millis;
use storybus_core::ports::StoreError;
use storybus_core::ports::queues::{RECEIVE_ATTEMPT_LIFETIME, Receive};

use super::orders::DeadLetterOrders;
use super::{Handle, Seal, SqsQueues};
use crate::arrived::Arrived;
use crate::call::{Failed, Outcome};
use crate::damage::is_sound_in_queue;
use crate::dynamodb::item::unreadable;
use crate::dynamodb::keys::hex;

/// The interval at which a waiting receive checks whether its consumer is still paused.
const LOOK_AGAIN: Duration = Duration::from_secs(1);
/// How much longer than its long poll (at most 20 s) a `ReceiveMessage` call may take. The sum must
/// stay below the Lambda function's timeout of 27 s.
const BEYOND_WAIT: Duration = Duration::from_secs(4);

/// If all messages of a batch are filtered out, for example because they were erased, a receive
/// calls SQS again. It goes on for this long, or for its wait time if that is longer.
const SKIPPING: Duration = Duration::from_secs(5);
/// How many replacement attempt ids a receive derives from its `attempt` while SQS refuses them.
/// After that it uses a random id: a client that sends the same `attempt` with every receive can
/// use up many ids within SQS's five minutes.
const MOST_REFUSED: u32 = 10;

/// Whether a consumer may receive, according to its stored settings.
enum Gate {
    Open(Box<Connection>),
    /// The consumer is paused: the receive waits, and returns no messages.
    Paused,
    /// The consumer does not exist, is disabled, or has lost a secret since the receive began: the
    /// receive returns at once, without messages.
    Closed,
}

impl SqsQueues {
    /// The first call of a receive keeps the consumer's entry in `at_start`.
    async fn gate(
        &self,
        queue: &QueueKey,
        at_start: &mut Option<Box<Connection>>,
    ) -> Result<Gate, StoreError> {
        let Some((connection, consumer)) = self.consumer(queue).await? else {
            return Ok(Gate::Closed);
        };
        let at_start = at_start.get_or_insert_with(|| Box::new(connection.clone()));
        Ok(
            if connection.disabled || connection.has_lost_secret_of(at_start) {
                Gate::Closed
            } else if consumer.paused {
                Gate::Paused
            } else {
                Gate::Open(Box::new(connection))
            },
        )
    }

    pub(super) async fn receive_by(
        &self,
        queue: &QueueKey,
        receive: &Receive,
    ) -> Result<Vec<Delivery>, StoreError> {
        let (mut left, mut at_start) = (receive.wait, None);
        let consumer = loop {
            match self.gate(queue, &mut at_start).await? {
                Gate::Closed => return Ok(Vec::new()),
                Gate::Open(consumer) => break consumer,
                Gate::Paused if left.is_zero() => return Ok(Vec::new()),
                Gate::Paused => {
                    let span = left.min(LOOK_AGAIN);
                    crate::pace::rest(span).await;
                    left -= span;
                }
            }
        };
        // A receive with an attempt id may be a retry of one from up to five minutes ago. SQS
        // treats both as one receive, so the messages may have been in flight for that long.
        let mut hidden_since = self.clock.now();
        if receive.attempt.is_some() {
            hidden_since = hidden_since.minus(RECEIVE_ATTEMPT_LIFETIME);
        }
        let seal = self.seal().await?;
        let (mut kept, mut spent) = (Vec::new(), Duration::ZERO);
        // If `screen` removes a whole batch, the queue may still have more messages: receive again.
        while kept.is_empty() && spent < left.max(SKIPPING) {
            let wait = left.saturating_sub(spent);
            let (batch, took) = crate::pace::timed(async {
                let receiving = self.receive_message(queue, receive, wait);
                let (messages, ()) = futures::join!(receiving, Box::pin(self.read_erasures_ahead(queue)));
                let received: Vec<_> = sound(messages?)
                    .filter_map(|message| ours(queue, message, hidden_since, seal))
                    .collect();
                if received.is_empty() {
                    return Ok(None);
                }
                // A long poll must not prolong the time for which a former filter is used.
                let present = match wait.is_zero() {
                    true => None,
                    false => self.connections.get(&queue.consumer).await?,
                };
                let consumer = present.as_ref().unwrap_or(&consumer);
                let orders = Box::pin(self.orders(queue, &received)).await?;
                Box::pin(self.screen(queue, consumer, received, &orders))
                    .await
                    .map(Some)
            })
            .await;
            let Some(batch) = batch? else { break };
            (kept, spent) = (batch, spent + took);
        }
        Box::pin(self.note_repeated(queue, &kept, receive.visibility)).await;
        let (handles, deliveries): (Vec<_>, Vec<_>) = kept.into_iter().unzip();
        if left.is_zero()
            || deliveries.is_empty()
            || matches!(self.gate(queue, &mut at_start).await?, Gate::Open(_))
        {
            return Ok(deliveries);
        }
        // The consumer was paused or disabled during the long poll, or has lost a secret: make the
        // messages visible again.
        self.hide(queue, &handles, Duration::ZERO).await?;
        Ok(Vec::new())
    }

    /// Converts the messages that Lambda has received from one consumer's queue to deliveries.
    ///
    /// Each delivery comes with its SQS message id. As in a receive, the result leaves out messages
    /// that the bus did not send, and erased, barred or already rejected ones.
    ///
    /// # Errors
    ///
    /// The messages are not from an existing consumer's queue, or a request to DynamoDB or SQS
    /// failed.
    pub async fn handed(
        &self,
        messages: Vec<Arrived>,
    ) -> Result<(QueueKey, Vec<(String, Delivery)>), StoreError> {
        let source = messages
            .first()
            .and_then(|message| message.event_source.as_deref());
        let consumer = source.and_then(|arn| self.aws.config.consumer_of_queue(arn));
        let consumer = consumer.ok_or_else(|| unreadable("eventSourceARN"))?;
        let connection = self.connections.get(&consumer).await?;
        let found = connection.and_then(|connection| Some((connection.workspace.clone()?, connection)));
        let (workspace, connection) = found.ok_or_else(|| StoreError::QueueGone {
            queue: self.aws.config.queue_name(&consumer),
        })?;
        let (queue, now, seal) = (
            QueueKey { workspace, consumer },
            self.clock.now(),
            self.seal().await?,
        );
        let handed = messages.into_iter().filter_map(|message| {
            let sqs_message_id = message.sqs_message_id.clone();
            match delivery(&queue, message, now, seal) {
                Ok(delivery) => Some(delivery),
                Err(error) => {
                    tracing::warn!(consumer = %queue.consumer, sqs_message_id, %error, "a message in the queue is none of the bus: it is dropped");
                    None
                }
            }
        });
        let handed = handed.collect();
        // An operator can order that a message become a dead letter. For a push consumer, the
        // core's `Pusher` stores and carries out such orders itself, so none are passed here.
        let orders = DeadLetterOrders::default();
        let handed = Box::pin(self.screen(&queue, &connection, handed, &orders))
            .await?
            .into_iter();
        let handed = handed
            .map(|(handle, delivery)| (handle.sqs_message_id, delivery))
            .collect();
        Ok((queue, handed))
    }

    async fn receive_message(
        &self,
        queue: &QueueKey,
        receive: &Receive,
        wait: Duration,
    ) -> Result<Vec<Message>, StoreError> {
        // If the client gave no attempt id, generate one. Then our own retry after a lost response
        // gets the same messages.
        let own = || {
            let mut bytes = [0; 16];
            self.random.fill(&mut bytes);
            format!("own.{}", hex(&bytes))
        };
        let attempt = receive.attempt.clone().unwrap_or_else(own);
        // SQS refuses a `ReceiveRequestAttemptId` in two cases: it throttled the receive that first
        // used the id (as it does with the first receive of an idle queue), or that receive's
        // messages have since been deleted or given another visibility timeout. We then derive the
        // next id from the original one, so that a client's retry arrives at the same id.
        let refused = AtomicU32::new(0);
        let attempt_id = || match refused.load(Ordering::Relaxed) {
            0 => attempt.clone(),
            times if times <= MOST_REFUSED => hex(&Sha256::digest(format!("{attempt} {times}"))),
            _ => own(),
        };
        let seconds = |span: Duration| i32::try_from(span.as_millis().div_ceil(1000)).unwrap_or(i32::MAX);
        let limit = wait + BEYOND_WAIT;
        let limits = TimeoutConfig::builder()
            .operation_timeout(limit)
            .operation_attempt_timeout(limit)
            .build();
        let url = self.url(queue);
        let asked = self.aws.caller.read(|| async {
            loop {
                let receive = self
                    .aws
                    .sqs
                    .receive_message()
                    .queue_url(&url)
                    .max_number_of_messages(i32::try_from(receive.max.clamp(1, 10)).unwrap_or(10))
                    .wait_time_seconds(seconds(wait).min(20))
                    .visibility_timeout(seconds(receive.visibility))
                    .receive_request_attempt_id(attempt_id())
                    .message_system_attribute_names(System::All)
                    .message_attribute_names("All")
                    .customize()
                    .config_override(aws_sdk_sqs::config::Config::builder().timeout_config(limits.clone()));
                let failed = match receive.send().await {
                    Ok(answer) => return Ok(Some(answer.messages.unwrap_or_default())),
                    Err(error) => Failed::from(error),
                };
                if failed.is_absent() {
                    return Ok(None);
                }
                let attempt_is_over = failed.says_attempt_is_over();
                if attempt_is_over || failed.outcome == Outcome::Throttled {
                    let times = refused.fetch_add(1, Ordering::Relaxed);
                    if attempt_is_over && times <= MOST_REFUSED {
                        continue;
                    }
                }
                return Err(failed);
            }
        });
        let (received, took) = crate::pace::timed(asked).await;
        if let Some(messages) = received? {
            return Ok(messages);
        }
        // The queue was deleted, either by hand or with a consumer that is still in our cache.
        // Behave like an empty queue: return no messages when the wait time is over.
        tracing::warn!(consumer = %queue.consumer, "the queue of a consumer is not there; if the consumer is, the sweeper makes it anew");
        crate::pace::rest(wait.saturating_sub(took)).await;
        Ok(Vec::new())
    }
}

/// Leaves out each message whose body does not match its MD5 digest, and the later messages of its
/// group. SQS delivers them again after the visibility timeout.
fn sound(messages: Vec<Message>) -> impl Iterator<Item = Message> {
    let mut held_back = HashSet::new();
    messages.into_iter().filter(move |message| {
        let group = message
            .attributes()
            .and_then(|all| all.get(&System::MessageGroupId))
            .cloned();
        let id = message.message_id().unwrap_or_default();
        if !is_sound_in_queue(id, message.body(), message.md5_of_body()) {
            held_back.insert(group.clone());
        }
        !held_back.contains(&group)
    })
}

/// Converts an SQS message to a delivery, or returns `None` if it is not in the bus's format.
///
/// Any principal that may send to the queue can put such a message there. It is skipped, so that
/// the consumer still gets the rest of the batch. It stays in the queue like any message that is
/// never acknowledged.
fn ours(
    queue: &QueueKey,
    message: Message,
    hidden_since: Millis,
    seal: Option<&Seal>,
) -> Option<(Handle, Delivery)> {
    let sqs_message_id = message.message_id.clone().unwrap_or_default();
    let read = Arrived::try_from(message).and_then(|arrived| delivery(queue, arrived, hidden_since, seal));
    match read {
        Ok(delivery) => Some(delivery),
        Err(error) => {
            tracing::warn!(consumer = %queue.consumer, sqs_message_id, %error, "a message in the queue is none of the bus: it is not handed out");
            None
        }
    }
}

fn delivery(
    queue: &QueueKey,
    arrived: Arrived,
    hidden_since: Millis,
    seal: Option<&Seal>,
) -> Result<(Handle, Delivery), StoreError> {
    let message_id = arrived.message_id()?;
    let attributes = arrived.message_attributes()?;
    let redelivery = arrived.redelivery().map(str::to_owned);
    let handle = Handle {
        sqs_handle: arrived.receipt_handle.unwrap_or_default(),
        sqs_message_id: arrived.sqs_message_id,
        sequence_number: arrived.sequence_number,
        message_id,
        hidden_since,
        enqueued_at: arrived.sent_at,
        first_received_at: arrived.first_received,
        receive_count: arrived.receive_count,
        redelivery: redelivery.clone(),
        sealed: seal.is_some(),
    };
    let delivery = Delivery {
        receipt_handle: handle.encode(queue, seal),
        message_id,
        body: Bytes::from(arrived.body),
        attributes,
        receive_count: arrived.receive_count,
        enqueued_at: arrived.sent_at,
        redelivery,
    };
    Ok((handle, delivery))
}
