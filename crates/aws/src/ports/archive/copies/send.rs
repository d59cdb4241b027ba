//! Sends the copies of one message group to consumers' queues.

use std::collections::{HashMap, HashSet};
use std::sync::{Mutex, MutexGuard, PoisonError};

use aws_sdk_sqs::types::MessageAttributeValue;
use storybus_core::ports::StoreError;
use storybus_protocol::id::{ConnectionId, WorkspaceId};
use tokio::sync::Semaphore;

use crate::arrived::Arrived;
use crate::call::{Failed, Outcome};
use crate::clients::Aws;
use crate::dynamodb::item::unreadable;
use crate::ports::archive::place::Place;
use crate::ports::archive::{DynamoArchive, item_body, item_head};
use crate::sns_attributes;

/// A message as SNS delivers it to a queue.
#[derive(Clone)]
pub(super) struct Envelope {
    group: String,
    deduplication_id: String,
    body: String,
    attributes: HashMap<String, String>,
}

impl Envelope {
    pub(super) fn of_arrived(message: &Arrived) -> Self {
        Self {
            group: message.group.clone(),
            deduplication_id: message.deduplication_id.clone(),
            body: message.body.clone(),
            attributes: message.attributes.clone(),
        }
    }

    /// `None` if the message has been erased, or is damaged.
    pub(super) async fn of_archived(
        aws: &Aws,
        workspace: &WorkspaceId,
        place: &str,
    ) -> Result<Option<Self>, StoreError> {
        let place = Place::parse(place).ok_or_else(|| unreadable("place"))?;
        let item = aws.item_of(&aws.config.archive_table, DynamoArchive::key(workspace, &place));
        Ok(item.await?.and_then(|item| {
            let (head, body) = (item_head(&item).ok()?, item_body(&item).ok()?);
            let attributes = sns_attributes::encode(&head.attributes, body.len()).into_iter();
            Some(Self {
                group: format!("{workspace}.{}", head.attributes.correlation_id.to_lowercase()),
                deduplication_id: format!("{workspace}.{}", head.message_id),
                attributes: attributes
                    .map(|(name, value)| (name.to_owned(), value.into_owned()))
                    .collect(),
                body: String::from_utf8(body).ok()?,
            })
        }))
    }
}

pub(super) struct Sender<'a> {
    aws: &'a Aws,
    permits: &'a Semaphore,
    /// The consumers whose queues have failed. They get no further copy of the group, because the
    /// retries would use up the function's time.
    broken: Mutex<HashSet<ConnectionId>>,
}

impl<'a> Sender<'a> {
    pub(super) fn new(aws: &'a Aws, permits: &'a Semaphore) -> Self {
        Self {
            aws,
            permits,
            broken: Mutex::default(),
        }
    }

    fn broken(&self) -> MutexGuard<'_, HashSet<ConnectionId>> {
        self.broken.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sends a copy, and returns its sequence number in the queue. If SQS drops the copy, that is
    /// the number of the message that it already has. Recorded in
    /// <https://github.com/radkawar/stackd>, `testdata/aws/sqs/fifo_redrive.json`.
    ///
    /// A broken queue must not stop the archiving. So, like SNS, this then puts the message into the
    /// consumer's `-undelivered` queue, which fires an alarm, and returns `None`.
    pub(super) async fn send(&self, consumer: &ConnectionId, envelope: &Envelope) -> Option<u128> {
        let _permit = self.permits.acquire().await;
        if self.broken().contains(consumer) {
            return None;
        }
        let config = &self.aws.config;
        let error = match self.send_to(&config.queue_name(consumer), envelope).await {
            Ok(number) => return number,
            Err(error) => error,
        };
        self.broken().insert(consumer.clone());
        let undelivered = self.send_to(&config.undelivered_name(consumer), envelope).await;
        tracing::error!(
            %consumer,
            message_id = envelope.deduplication_id,
            %error,
            is_in_undelivered = undelivered.is_ok(),
            "cannot send a copy to a consumer whose filter is new; see docs/aws-recover.md#a-consumer-has-missed-messages"
        );
        None
    }

    /// Like [`send`](Self::send), but the message must end up behind the one with the sequence number
    /// `older`. If SNS has delivered it ahead of that one, it is sent once more.
    pub(super) async fn send_behind(
        &self,
        consumer: &ConnectionId,
        envelope: &Envelope,
        older: Option<u128>,
    ) -> Option<u128> {
        let number = self.send(consumer, envelope).await?;
        if Some(number) >= older {
            return Some(number);
        }
        let again = Envelope {
            // A receive reads the message id from the end of the deduplication id.
            deduplication_id: format!("again.{}", envelope.deduplication_id),
            ..envelope.clone()
        };
        self.send(consumer, &again).await
    }

    async fn send_to(&self, queue: &str, envelope: &Envelope) -> Result<Option<u128>, StoreError> {
        let call = || async {
            let mut request = self
                .aws
                .sqs
                .send_message()
                .queue_url(self.aws.config.queue_url(queue))
                .message_group_id(&envelope.group)
                .message_deduplication_id(&envelope.deduplication_id)
                .message_body(&envelope.body);
            for (name, text) in &envelope.attributes {
                let value = MessageAttributeValue::builder().data_type("String");
                let value = value.string_value(text).build();
                let value = value.map_err(|error| Failed::new(Outcome::Refused, error.to_string()))?;
                request = request.message_attributes(name, value);
            }
            Ok(request.send().await?.sequence_number)
        };
        let number = self.aws.caller.write(call).await?;
        Ok(number.and_then(|number| number.parse().ok()))
    }
}
