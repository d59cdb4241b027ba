//! The messages that push has left in the queue of a consumer that pulls again.
//!
//! The queue has counted each look of the pusher as a receive, and SQS cannot set a count back. So such
//! a queue has no limit of receives, and the bus applies `max_receives` to the pulls alone.

use std::slice;
use std::time::Duration;

use crate::bus::Bus;
use crate::domain::delivery::{Delivery, QueueKey, Settled};
use crate::domain::time::Millis;
use crate::ports::queues::Receive;
use crate::ports::{Memo, StoreError};

/// How long Lambda may go on receiving after the endpoint is removed.
const PUSH_LINGERS: Duration = Duration::from_secs(300);

impl Bus {
    /// Whether a consumer's queue may have messages.
    pub(crate) async fn may_have_backlog(&self, queue: &QueueKey) -> bool {
        !matches!(self.ports.queues.depth(queue).await, Ok(0))
    }

    /// Receives as the queue would if push, which ended at this time, had never received from it.
    pub(crate) async fn receive_after_push(
        &self,
        queue: &QueueKey,
        mut receive: Receive,
        push_ended_at: Millis,
    ) -> Result<Vec<Delivery>, StoreError> {
        let max_receives = std::mem::replace(&mut receive.max_receives, u32::MAX);
        let deadline = self.ports.clock.now().plus(receive.wait);
        loop {
            let received = self.ports.queues.receive(queue, &receive).await?;
            let (is_empty, mut live) = (received.is_empty(), Vec::new());
            for mut message in received {
                if message.enqueued_at <= push_ended_at.plus(PUSH_LINGERS) {
                    message.receive_count = self.pulls(queue, &message, push_ended_at).await;
                }
                if message.receive_count <= max_receives || !self.give_up(queue, &message, max_receives).await
                {
                    live.push(message);
                }
            }
            let now = self.ports.clock.now();
            if is_empty || !live.is_empty() || now > deadline.plus(Duration::from_secs(1)) {
                return Ok(live);
            }
            receive.wait = now.until(deadline);
        }
    }

    /// How often the message has been pulled. If the store fails, this pull counts as the first.
    async fn pulls(&self, queue: &QueueKey, message: &Delivery, push_ended_at: Millis) -> u32 {
        let copy = message.redelivery.as_deref().unwrap_or_default();
        let memo = Memo::receives_by_push(&queue.consumer, push_ended_at, message.message_id, copy);
        let key = memo.key();
        match memo.get(&*self.ports.memos).await {
            Ok(Some(by_push)) => return message.receive_count.saturating_sub(by_push).max(1),
            Ok(None) => {
                self.put_push_memo(&memo, &message.receive_count.saturating_sub(1))
                    .await
            }
            Err(error) => tracing::warn!(key, %error, "cannot read how often push has received a message"),
        }
        1
    }

    /// Whether the message is now a dead letter. If not, the consumer gets it once more.
    async fn give_up(&self, queue: &QueueKey, message: &Delivery, max_receives: u32) -> bool {
        let reason = format!("not acknowledged after {max_receives} receives");
        let handle = slice::from_ref(&message.receipt_handle);
        match self.ports.queues.reject(queue, handle, &reason).await {
            Ok(settled) => settled == [Settled::Done],
            Err(error) => {
                tracing::error!(consumer = %queue.consumer, %error, "cannot move a message to the dead letters");
                false
            }
        }
    }
}
