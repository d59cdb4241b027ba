//! Messages that a consumer receives again and again.
//!
//! SQS shows nothing of what a queue holds. But an operator must learn which message holds up its story.
//! So a receive that gets a message again notes it in a memo, and so does the deletion of such a message.
//! A first delivery and its acknowledgement write nothing.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use storybus_core::domain::delivery::{Delivery, QueueKey};
use storybus_core::domain::time::Millis;
use storybus_core::ports::queues::MAX_VISIBILITY;
use storybus_core::ports::{Clock, Memos as _, StoreError};
use storybus_protocol::id::{CorrelationId, MessageId};

use super::{Handle, SqsQueues};
use crate::Aws;
use crate::dynamodb::item::Attributes as _;
use crate::dynamodb::keys;

/// How long a note outlasts the visibility timeout. A consumer that runs has asked again by then.
const GRACE: Duration = Duration::from_secs(600);

/// A message at its last receive.
#[derive(Serialize, Deserialize)]
pub(crate) struct RepeatedMessage {
    pub(crate) message_id: MessageId,
    pub(crate) receive_count: u32,
    pub(crate) enqueued_at: Millis,
    sqs_message_id: String,
}

/// Without a group: the note about the whole queue.
fn key(queue: &QueueKey, group: Option<CorrelationId>) -> String {
    match group {
        Some(group) => format!("repeated/{}/{group}", queue.consumer),
        None => format!("repeated/{}", queue.consumer),
    }
}

fn deleted_key(queue: &QueueKey, sqs_message_id: &str) -> String {
    format!("repeated-deleted/{}/{sqs_message_id}", queue.consumer)
}

impl SqsQueues {
    /// Notes the first message of each group, if it was received before. A failure is only logged.
    pub(super) async fn note_repeated(
        &self,
        queue: &QueueKey,
        received: &[(Handle, Delivery)],
        visibility: Duration,
    ) {
        let mut groups = HashSet::new();
        let mut firsts = Vec::new();
        for (handle, delivery) in received {
            if let Ok(group) = delivery.attributes.correlation_id.parse::<CorrelationId>()
                && groups.insert(group)
                && handle.receive_count > 1
            {
                firsts.push((handle, group));
            }
        }
        firsts.sort_by_key(|(handle, _)| handle.enqueued_at);
        let expires_at = self.clock.now().plus(visibility + GRACE);
        for (place, (handle, group)) in firsts.into_iter().enumerate() {
            let mut keys = vec![key(queue, Some(group))];
            if place == 0 {
                keys.push(key(queue, None));
            }
            let repeated = RepeatedMessage {
                message_id: handle.message_id,
                receive_count: handle.receive_count,
                enqueued_at: handle.enqueued_at,
                sqs_message_id: handle.sqs_message_id.clone(),
            };
            let note = serde_json::to_string(&repeated).unwrap_or_default();
            self.put_notes(queue, &keys, &note, expires_at).await;
        }
    }

    /// Notes that those of these messages are gone that were received before.
    pub(super) async fn note_deleted(&self, queue: &QueueKey, deleted: &[&Handle]) {
        let repeated = deleted.iter().filter(|handle| handle.receive_count > 1);
        let keys: Vec<_> = repeated
            .map(|handle| deleted_key(queue, &handle.sqs_message_id))
            .collect();
        let expires_at = self.clock.now().plus(MAX_VISIBILITY + GRACE);
        self.put_notes(queue, &keys, "deleted", expires_at).await;
    }

    async fn put_notes(&self, queue: &QueueKey, keys: &[String], note: &str, expires_at: Millis) {
        if let Err(error) = self
            .aws
            .memos(self.clock.clone())
            .put(keys, note, expires_at)
            .await
        {
            tracing::warn!(consumer = %queue.consumer, %error, "cannot note a message that was received again");
        }
    }
}

impl Aws {
    /// The message of a group, or of the whole queue, that was last received again and is still there.
    pub(crate) async fn repeated(
        &self,
        clock: &Arc<dyn Clock>,
        queue: &QueueKey,
        group: Option<CorrelationId>,
    ) -> Result<Option<RepeatedMessage>, StoreError> {
        let memos = self.memos(clock.clone());
        let note = memos.get(&[key(queue, group)]).await?.pop().flatten();
        let Some(repeated) = note.and_then(|note| serde_json::from_str::<RepeatedMessage>(&note).ok()) else {
            return Ok(None);
        };
        let id = &repeated.sqs_message_id;
        let deleted = memos.get(&[deleted_key(queue, id)]).await?.pop().flatten();
        if deleted.is_some()
            || self
                .dead_letters(clock.clone())
                .has_died(&queue.consumer, id)
                .await?
        {
            return Ok(None);
        }
        let is_purged = match self.item(keys::purged(queue)).await? {
            Some(purge) => Millis(purge.need_number("at")?) >= repeated.enqueued_at,
            None => false,
        };
        Ok((!is_purged).then_some(repeated))
    }
}
