//! Tracks messages that a consumer receives more than once.
//!
//! SQS cannot list the messages in a queue, but an operator needs to know which message blocks a
//! story. So a receive that gets a message again records it in a memo (a small stored value that
//! expires), and the deletion of such a message is recorded in another. A first delivery writes
//! nothing, unless it comes behind a repeated message of its group.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use storybus_core::domain::trace::keeps_failing;

use futures::future::join_all;
use serde::Serialize;
use storybus_core::domain::delivery::{Delivery, QueueKey};
use storybus_core::domain::flow::RedeliveryTimes;
use storybus_core::domain::time::Millis;
use storybus_core::ports::memos::bookkeeping;
use storybus_core::ports::{Clock, Memo, Memos, StoreError};
use storybus_protocol::id::{CorrelationId, MessageId};

use super::memo_kinds::{self, FailingMessage, GRACE, RepeatedMessage};
use super::{Handle, SqsQueues};
use crate::Aws;
use crate::dynamodb::item::Attributes as _;
use crate::dynamodb::keys;

/// A failing message is reported only when it has been in the queue for this long.
const FAILING_AGE: Duration = Duration::from_secs(120);
/// The maximum length of a queue's list of failing messages: two full batches of ten.
const MOST_FAILING: usize = 20;

impl RepeatedMessage {
    fn of(handle: &Handle, now: Millis) -> Self {
        Self {
            message_id: handle.message_id,
            receive_count: handle.receive_count,
            enqueued_at: handle.enqueued_at,
            received_at: Some(now),
            sqs_message_id: handle.sqs_message_id.clone(),
        }
    }

    fn is_old(&self, now: Millis) -> bool {
        self.enqueued_at.until(now) >= FAILING_AGE
    }
}

async fn write_note<T: Serialize>(
    memos: &dyn Memos,
    memo: &Memo<T>,
    note: &T,
    expires_at: Millis,
) -> Result<(), StoreError> {
    let note = serde_json::to_string(note).unwrap_or_default();
    memos.put(&[memo.key().to_owned()], &note, expires_at).await
}

async fn read_failing(
    memos: &dyn Memos,
    queue: &QueueKey,
    now: Millis,
) -> Result<Vec<FailingMessage>, StoreError> {
    let list = memo_kinds::failing_messages(&queue.consumer).get(memos).await?;
    let mut list: Vec<FailingMessage> = list.unwrap_or_default();
    list.retain(|entry| entry.expires_at > now);
    Ok(list)
}

/// Returns the queue's list of failing messages with these added, each with the memo of its group. Two
/// concurrent calls may overwrite each other, but a lost entry is added again at its message's next receive.
async fn extended_list(
    memos: &dyn Memos,
    queue: &QueueKey,
    failing: Vec<(Memo<RepeatedMessage>, RepeatedMessage)>,
    (now, expires_at): (Millis, Millis),
) -> Result<Vec<FailingMessage>, StoreError> {
    if failing.is_empty() {
        return Ok(Vec::new());
    }
    // The memo of a group has the time of a second receive, which the list lacks. One call reads both.
    let list_memo = memo_kinds::failing_messages(&queue.consumer);
    let mut keys = Vec::from_iter(failing.iter().map(|(memo, _)| memo.key().to_owned()));
    keys.push(list_memo.key().to_owned());
    let mut texts = memos.get(&keys).await?;
    let stored = list_memo.decode(texts.pop().flatten().as_deref());
    let mut earlier = stored.unwrap_or_default();
    earlier.retain(|entry| entry.expires_at > now);
    let mut list = Vec::new();
    for ((memo, message), text) in failing.into_iter().zip(texts) {
        let is_same = |other: &RepeatedMessage| other.sqs_message_id == message.sqs_message_id;
        let listed = earlier.extract_if(.., |entry| is_same(&entry.message)).last();
        let noted = memo.decode(text.as_deref()).filter(is_same);
        let times = (listed.and_then(|entry| entry.redeliveries))
            .or_else(|| Some(RedeliveryTimes::after(None, noted?.received_at?)));
        list.push(FailingMessage {
            message,
            expires_at,
            redeliveries: Some(RedeliveryTimes::after(times, now)),
        });
    }
    list.append(&mut earlier);
    // Put old messages first, so that truncation drops young ones. The sort is stable, so within
    // each class the most recently received stay in front.
    list.sort_by_key(|entry| Reverse(entry.message.is_old(now)));
    list.truncate(MOST_FAILING);
    Ok(list)
}

async fn write_list(
    memos: &dyn Memos,
    queue: &QueueKey,
    list: Vec<FailingMessage>,
) -> Result<(), StoreError> {
    let Some(expires_at) = list.iter().map(|entry| entry.expires_at).max() else {
        return Ok(());
    };
    let memo = memo_kinds::failing_messages(&queue.consumer);
    write_note(memos, &memo, &list, expires_at).await
}

impl SqsQueues {
    /// Writes memos for each message group whose first message in this batch was received before. A
    /// failure is only logged.
    pub(super) async fn note_repeated(
        &self,
        queue: &QueueKey,
        received: &[(Handle, Delivery)],
        visibility: Duration,
    ) {
        let now = self.clock.now();
        let expires_at = now.plus(visibility + GRACE);
        let mut firsts = HashMap::new();
        let mut notes = Vec::new();
        let mut failing = Vec::new();
        for (handle, delivery) in received {
            let Ok(group) = delivery.attributes.correlation_id.parse::<CorrelationId>() else {
                continue;
            };
            let first: &Handle = firsts.entry(group).or_insert(handle);
            if first.receive_count <= 1 {
                continue;
            }
            let message = RepeatedMessage::of(handle, now);
            let is_first = first == handle;
            if is_first {
                notes.push((
                    memo_kinds::repeated_in_group(&queue.consumer, group),
                    message.clone(),
                ));
            }
            if !is_first || handle.redelivery.is_some() {
                notes.push((
                    memo_kinds::repeated_message(&queue.consumer, handle.message_id),
                    message.clone(),
                ));
            }
            if is_first && keeps_failing(handle.receive_count) {
                failing.push((memo_kinds::repeated_in_group(&queue.consumer, group), message));
            }
        }
        if notes.is_empty() {
            return;
        }
        let memos = self.aws.memos(self.clock.clone());
        let writes = async {
            let list = extended_list(&memos, queue, failing, (now, expires_at)).await;
            let notes = notes
                .iter()
                .map(|(memo, message)| write_note(&memos, memo, message, expires_at));
            let (noted, listed) =
                futures::join!(join_all(notes), async { write_list(&memos, queue, list?).await });
            noted.into_iter().chain([listed]).collect::<Result<(), _>>()
        };
        if let Err(error) = bookkeeping(&memos, writes).await {
            tracing::warn!(consumer = %queue.consumer, %error, "cannot note a message that was received again");
        }
    }

    /// Records the deletion of each of these messages that was received more than once. A failure
    /// is only logged.
    pub(super) async fn note_deleted(&self, queue: &QueueKey, deleted: &[&Handle]) {
        let repeated = deleted.iter().filter(|handle| handle.receive_count > 1);
        let marks = Vec::from_iter(
            repeated.map(|handle| memo_kinds::repeated_deleted(&queue.consumer, &handle.sqs_message_id)),
        );
        let Some(first) = marks.first() else { return };
        let expires_at = first.expires_at(self.clock.now());
        let keys = Memo::keys(&marks);
        let memos = self.aws.memos(self.clock.clone());
        if let Err(error) = bookkeeping(&memos, memos.put(&keys, "deleted", expires_at)).await {
            tracing::warn!(consumer = %queue.consumer, %error, "cannot note that a repeated message has left the queue");
        }
    }
}

impl Aws {
    /// Returns the first message of a group, if it was received more than once and is still in the
    /// queue.
    pub(crate) async fn repeated_in_group(
        &self,
        clock: &Arc<dyn Clock>,
        queue: &QueueKey,
        group: CorrelationId,
    ) -> Result<Option<RepeatedMessage>, StoreError> {
        let memo = memo_kinds::repeated_in_group(&queue.consumer, group);
        let note = memo.get(&self.memos(clock.clone())).await?;
        self.first_in_queue(clock, queue, Vec::from_iter(note)).await
    }

    /// Looks up a message by its id, and returns it unless it is known to have left the queue. It
    /// finds only a message from a replay or redrive that was received more than once, or a message
    /// that was received behind a repeated one of its group.
    pub(crate) async fn repeated_message(
        &self,
        clock: &Arc<dyn Clock>,
        queue: &QueueKey,
        message: MessageId,
    ) -> Result<Option<RepeatedMessage>, StoreError> {
        let memo = memo_kinds::repeated_message(&queue.consumer, message);
        let note = memo.get(&self.memos(clock.clone())).await?;
        self.first_in_queue(clock, queue, Vec::from_iter(note)).await
    }

    /// Returns the oldest failing message that is still in the queue, if it has been there for at
    /// least [`FAILING_AGE`].
    pub(crate) async fn oldest_failing(
        &self,
        clock: &Arc<dyn Clock>,
        queue: &QueueKey,
    ) -> Result<Option<RepeatedMessage>, StoreError> {
        let now = clock.now();
        let list = read_failing(&self.memos(clock.clone()), queue, now).await?;
        let messages = list.into_iter().map(|entry| entry.message);
        let mut old: Vec<_> = messages.filter(|message| message.is_old(now)).collect();
        old.sort_by_key(|message| message.enqueued_at);
        self.first_in_queue(clock, queue, old).await
    }

    /// The redeliveries of the failing messages that are still in the queue.
    pub(crate) async fn redelivered(
        &self,
        clock: &Arc<dyn Clock>,
        queue: &QueueKey,
    ) -> Result<Vec<(MessageId, RedeliveryTimes)>, StoreError> {
        let list = read_failing(&self.memos(clock.clone()), queue, clock.now()).await?;
        let messages = Vec::from_iter(list.iter().map(|entry| entry.message.clone()));
        let present = self.in_queue(clock, queue, messages, MOST_FAILING).await?;
        let is_present = |entry: &&FailingMessage| {
            (present.iter()).any(|it| it.sqs_message_id == entry.message.sqs_message_id)
        };
        let times = |entry: &FailingMessage| Some((entry.message.message_id, entry.redeliveries?));
        Ok(list.iter().filter(is_present).filter_map(times).collect())
    }

    async fn first_in_queue(
        &self,
        clock: &Arc<dyn Clock>,
        queue: &QueueKey,
        messages: Vec<RepeatedMessage>,
    ) -> Result<Option<RepeatedMessage>, StoreError> {
        Ok(self.in_queue(clock, queue, messages, 1).await?.pop())
    }

    /// Returns the first `most` of these messages that were not deleted, purged or turned into dead
    /// letters.
    async fn in_queue(
        &self,
        clock: &Arc<dyn Clock>,
        queue: &QueueKey,
        messages: Vec<RepeatedMessage>,
        most: usize,
    ) -> Result<Vec<RepeatedMessage>, StoreError> {
        let mut present = Vec::new();
        if messages.is_empty() {
            return Ok(present);
        }
        let ids = messages.iter().map(|message| &message.sqs_message_id);
        let marks = ids.map(|id| memo_kinds::repeated_deleted(&queue.consumer, id));
        let keys = Memo::keys(&Vec::from_iter(marks));
        let deletions = self.memos(clock.clone()).get(&keys).await?;
        let purged_at = match self.item(keys::purged(queue)).await? {
            Some(purge) => Some(Millis(purge.need_number("at")?)),
            None => None,
        };
        let letters = self.dead_letters(clock.clone());
        for (message, deletion) in messages.into_iter().zip(deletions) {
            let is_gone = deletion.is_some()
                || purged_at.is_some_and(|at| at >= message.enqueued_at)
                || letters.has_died(&queue.consumer, &message.sqs_message_id).await?;
            if !is_gone {
                present.push(message);
            }
            if present.len() == most {
                break;
            }
        }
        Ok(present)
    }
}
