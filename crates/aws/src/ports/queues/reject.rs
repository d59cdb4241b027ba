//! Turns a message that a consumer rejects into a dead letter.
//!
//! SQS moves a message to a dead-letter queue only because of its receive count, and a FIFO queue
//! does not let us fetch a chosen message. So the bus writes the dead letter to DynamoDB itself,
//! and then deletes the message from the queue. After a crash between the two steps, the message is
//! delivered again, and its next rejection finds that the dead letter already exists.
//!
//! The body comes from memory if the message is among this instance's last 50 deliveries, and
//! otherwise from the archive. If neither has it, and it entered the queue in the last minute, the
//! consumer is told to try again. For an older message, or one from a replay or redrive, the
//! rejection is *deferred*: the bus stores the reason and makes the message visible, and the next
//! receive turns it into a dead letter.
//!
//! The receipt handle says which message is rejected, and a consumer could put another message's id
//! into an unsigned handle. So with an unsigned handle, the message must match the consumer's
//! filter: the consumer cannot obtain a message that its filter excludes. A signed (sealed) handle
//! is trusted, so it can also reject a message that was delivered before the filter changed.

use std::sync::PoisonError;
use std::time::Duration;

use bytes::Bytes;
use storybus_core::domain::archived::Archived;
use storybus_core::domain::blank_takedown::is_blank_takedown;
use storybus_core::domain::connection::Consumer;
use storybus_core::domain::dead_letter::Cause;
use storybus_core::domain::delivery::{Delivery, QueueKey, Settled};
use storybus_core::domain::kill_notice::storable_reason;
use storybus_core::domain::message::Attributes;
use storybus_core::ports::StoreError;

use super::{Handle, SqsQueues};
use crate::ports::dead_letters::Letter;

/// The shortest visibility timeout that a rejection sets, so that it has time to finish.
const LEAST: Duration = Duration::from_secs(60);
/// How many times one request retries a lookup of messages that are not archived yet, and the pause
/// before each retry. Archiving usually takes only a moment.
const LOOKS: u32 = 12;
const BETWEEN: Duration = Duration::from_millis(250);
/// A newly published message that entered the queue less than this long ago, and is missing from
/// the archive, is probably about to be archived.
const ARCHIVE_LAG: Duration = Duration::from_secs(60);
/// How many deliveries an instance keeps in memory. They take 13 MB at most.
const REMEMBERED_DELIVERIES: usize = 50;

impl SqsQueues {
    /// Turns the messages into dead letters with this reason. Returns a result for each handle.
    pub(super) async fn bury(
        &self,
        queue: &QueueKey,
        consumer: &Consumer,
        handles: &[Handle],
        reason: &str,
    ) -> Result<Vec<Settled>, StoreError> {
        // Extend the visibility timeout first. Only SQS can tell whether a receipt handle is still
        // valid, and the handle must stay valid until the message is deleted.
        let visibility = Duration::from_secs(consumer.visibility_seconds.into()).max(LEAST);
        let mut answers = self.hide(queue, handles, visibility).await?;
        let (mut buried, mut deferred, mut looks) = (Vec::new(), Vec::new(), LOOKS);
        for (handle, answer) in handles.iter().zip(&mut answers) {
            let (letters, id) = (&self.dead_letters, &handle.sqs_message_id);
            let reason = storable_reason(handle.message_id, reason);
            if *answer != Settled::Done {
                // SQS refused the handle. This may be a retry of a rejection that has already
                // deleted the message or made it visible, which counts as success. But a handle
                // from an earlier receive than the one that stored the dead letter stays invalid.
                let rejected_at = letters.rejected_at_receive(&queue.consumer, id).await?;
                if rejected_at.is_some_and(|receive| receive <= handle.receive_count)
                    || letters.deferred_rejection(&queue.consumer, id).await?.is_some()
                {
                    *answer = Settled::Done;
                }
                continue;
            }
            let found = match self.remembered(handle) {
                Some(delivery) => Some((delivery.body, delivery.attributes)),
                None => self
                    .archived(queue, handle, &mut looks)
                    .await?
                    .map(|message| (message.body, message.head.attributes)),
            };
            match found {
                Some((body, attributes)) if handle.sealed || consumer.filter.matches(&attributes) => {
                    letters
                        .put(queue, &rejected_letter(handle, body, attributes, reason))
                        .await?;
                    buried.push(handle.clone());
                }
                // No filter passes a blank takedown. A deferred rejection takes the message from the queue itself.
                Some((_, attributes)) if is_blank_takedown(&attributes) => {
                    letters.defer_rejection(&queue.consumer, id, reason).await?;
                    deferred.push(handle.clone());
                }
                None if !self.may_be_on_its_way(handle) => {
                    letters.defer_rejection(&queue.consumer, id, reason).await?;
                    deferred.push(handle.clone());
                }
                Some(_) | None => *answer = Settled::NotArchived,
            }
        }
        self.delete(queue, &buried).await?;
        self.hide(queue, &deferred, Duration::ZERO).await?;
        Ok(answers)
    }

    pub(super) fn remember(&self, deliveries: &[(Handle, Delivery)]) {
        let mut delivered = self.delivered.lock().unwrap_or_else(PoisonError::into_inner);
        delivered.extend(deliveries.iter().cloned());
        let surplus = delivered.len().saturating_sub(REMEMBERED_DELIVERIES);
        delivered.drain(..surplus);
    }

    fn remembered(&self, handle: &Handle) -> Option<Delivery> {
        let delivered = self.delivered.lock().unwrap_or_else(PoisonError::into_inner);
        delivered
            .iter()
            .find(|(known, _)| known.is_same_receive(handle))
            .map(|(_, delivery)| delivery.clone())
    }

    fn may_be_on_its_way(&self, handle: &Handle) -> bool {
        handle.redelivery.is_none() && handle.enqueued_at.until(self.clock.now()) < ARCHIVE_LAG
    }

    /// Reads the message's latest publication from the archive. For a message that was just
    /// published, it polls for a few seconds. `looks` counts the retries that the whole request has
    /// left.
    async fn archived(
        &self,
        queue: &QueueKey,
        handle: &Handle,
        looks: &mut u32,
    ) -> Result<Option<Archived>, StoreError> {
        loop {
            let found = self.archive.newest(&queue.workspace, handle.message_id).await?;
            if found.is_some() || *looks == 0 || !self.may_be_on_its_way(handle) {
                return Ok(found);
            }
            *looks -= 1;
            crate::pace::rest(BETWEEN).await;
        }
    }
}

pub(super) fn rejected_letter(handle: &Handle, body: Bytes, attributes: Attributes, reason: &str) -> Letter {
    Letter {
        sqs_message_id: handle.sqs_message_id.clone(),
        sequence_number: handle.sequence_number.clone(),
        message_id: handle.message_id,
        body,
        attributes,
        receive_count: handle.receive_count,
        enqueued_at: handle.enqueued_at,
        moved_at: None,
        cause: Cause::Rejected(reason.to_owned()),
        redelivery: handle.redelivery.clone(),
    }
}
