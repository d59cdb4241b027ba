//! Rejecting: a message becomes a dead letter at once.
//!
//! A FIFO queue gives away only the first of a group, and SQS moves messages to a queue of dead letters by their receives alone. So
//! the bus writes the dead letter itself, and deletes the message then: who dies between the two
//! leaves a message that comes again, and whose next rejection finds its dead letter.
//!
//! The bytes come from this instance's memory if it has delivered the message, else from the archive. If neither has
//! them, the rejection is deferred: the message returns to the queue, and the next receive makes it a dead letter.
//!
//! Which message it is, the handle says, and a consumer can write another's id into an open one. So of those only what its filter takes
//! becomes a dead letter of its: nothing that it could not have got anyway. A sealed one is as the bus made it: what was delivered
//! before the filter changed is rejected too.

use std::sync::PoisonError;
use std::time::Duration;

use bytes::Bytes;
use storybus_core::domain::archived::Archived;
use storybus_core::domain::connection::Consumer;
use storybus_core::domain::dead_letter::Cause;
use storybus_core::domain::delivery::{Delivery, QueueKey, Settled};
use storybus_core::domain::kill_notice::storable_reason;
use storybus_core::domain::message::Attributes;
use storybus_core::ports::StoreError;

use super::{Handle, SqsQueues};
use crate::ports::dead_letters::Letter;

/// What a rejection needs of the visibility at least.
const LEAST: Duration = Duration::from_secs(60);
/// How often a message is looked for that is not archived yet, and how long is waited between: it is there in a moment.
const LOOKS: u32 = 12;
const BETWEEN: Duration = Duration::from_millis(250);
/// A younger message is probably on its way to the archive.
const ARCHIVE_LAG: Duration = Duration::from_secs(60);
/// How many deliveries an instance remembers: 13 MB at most.
const REMEMBERED_DELIVERIES: usize = 50;

impl SqsQueues {
    /// Rejects.
    pub(super) async fn bury(
        &self,
        queue: &QueueKey,
        consumer: &Consumer,
        handles: &[Handle],
        reason: &str,
    ) -> Result<Vec<Settled>, StoreError> {
        // SQS alone knows whether a handle lasts, and it must last until the end
        let visibility = Duration::from_secs(consumer.visibility_seconds.into()).max(LEAST);
        let mut answers = self.hide(queue, handles, visibility).await?;
        let (mut buried, mut deferred, mut looks) = (Vec::new(), Vec::new(), LOOKS);
        for (handle, answer) in handles.iter().zip(&mut answers) {
            let (letters, id) = (&self.dead_letters, &handle.sqs_message_id);
            let reason = storable_reason(handle.message_id, reason);
            if *answer != Settled::Done {
                // Rejected before, and deleted or returned since. A handle of an earlier receive rejected nothing.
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

    /// The message as it was published last. What was published just now is waited for, a few seconds in all.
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
