//! Filters a received batch before the consumer sees it. It removes messages that were erased, that
//! the consumer's filter bars, that the consumer has already rejected, or that an operator has
//! ordered to become dead letters.

use std::sync::Arc;

use futures::future::try_join_all;
use storybus_core::domain::connection::Connection;
use storybus_core::domain::delivery::{Delivery, QueueKey};
use storybus_core::ports::StoreError;
use storybus_core::ports::memos::bookkeeping;
use storybus_core::ports::queue_control::MOVED_BY_HAND;

use super::orders::DeadLetterOrders;
use super::reject::rejected_letter;
use super::{Handle, SqsQueues};
use crate::erasures::RecentErasures;

impl SqsQueues {
    /// Returns the messages that the consumer should get, and deletes the others from the queue.
    pub(super) async fn screen(
        &self,
        queue: &QueueKey,
        consumer: &Connection,
        received: Vec<(Handle, Delivery)>,
        orders: &DeadLetterOrders,
    ) -> Result<Vec<(Handle, Delivery)>, StoreError> {
        let erasures = self.cached_erasures(queue).await?;
        let mut checks = Vec::new();
        for (handle, delivery) in &received {
            checks.push(async {
                if self.is_barred(queue, consumer, delivery).await? {
                    return Ok(true);
                }
                self.is_withdrawn(queue, &erasures, orders, handle, delivery)
                    .await
            });
        }
        let verdicts = try_join_all(checks).await?;
        let (mut kept, mut withdrawn) = (Vec::new(), Vec::new());
        for ((handle, delivery), is_withdrawn) in received.into_iter().zip(verdicts) {
            if is_withdrawn {
                withdrawn.push(handle);
            } else {
                kept.push((handle, delivery));
            }
        }
        self.delete(queue, &withdrawn).await?;
        self.remember(&kept);
        Ok(kept)
    }

    /// Fills the cache of erasures during the long poll, so that the read does not delay the
    /// delivery. If this read fails or is slow, [`screen`](Self::screen) reads the erasures again.
    pub(super) async fn read_erasures_ahead(&self, queue: &QueueKey) {
        if !self.aws.cache_time.is_zero() {
            let memos = self.aws.memos(self.clock.clone());
            drop(bookkeeping(&memos, self.cached_erasures(queue)).await);
        }
    }

    async fn cached_erasures(&self, queue: &QueueKey) -> Result<Arc<RecentErasures>, StoreError> {
        let read =
            async { Ok::<_, StoreError>(Some(Arc::new(self.aws.recent_erasures(&queue.workspace).await?))) };
        let cached = self.erasures.or(queue.workspace.clone(), self.clock.now(), read);
        Ok(cached.await?.unwrap_or_default())
    }

    /// Whether the consumer must not get this message: it was erased, its rejection is waiting for
    /// this receive (`reject.rs`), or an operator has ordered it to become a dead letter. In the
    /// last two cases, this function also stores the dead letter.
    async fn is_withdrawn(
        &self,
        queue: &QueueKey,
        erasures: &RecentErasures,
        orders: &DeadLetterOrders,
        handle: &Handle,
        delivery: &Delivery,
    ) -> Result<bool, StoreError> {
        let is_erased = erasures
            .cover(&self.aws, delivery.into(), self.clock.now())
            .await?;
        if handle.receive_count <= 1 {
            return Ok(is_erased);
        }
        let (letters, id) = (&self.dead_letters, &handle.sqs_message_id);
        let deferred = letters.deferred_rejection(&queue.consumer, id).await?;
        let reason = match &deferred {
            Some(reason) => reason.as_str(),
            None if orders.cover(handle) => MOVED_BY_HAND,
            None => return Ok(is_erased),
        };
        let mut letter = rejected_letter(handle, delivery.body.clone(), delivery.attributes.clone(), reason);
        letter.receive_count -= 1;
        // `put` checks for erasures itself, and stores nothing if the message was erased.
        letters.put(queue, &letter).await?;
        if deferred.is_some() {
            letters.clear_deferred_reason(&queue.consumer, id).await?;
        }
        Ok(true)
    }
}
