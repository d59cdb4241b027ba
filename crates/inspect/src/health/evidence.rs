//! What a queue's counts do not say: a consumer's last calls, and earlier depths.

use std::time::Duration;

use storybus_core::domain::flow::CallTimes;
use storybus_core::domain::time::Millis;
use storybus_core::ports::{Memo, StoreError};
use storybus_protocol::health::Depth;
use storybus_protocol::id::ConnectionId;

use crate::reader::Reader;

/// A program that runs has called the bus within this time. Its last call is recorded up to a minute too
/// early.
pub(super) const RUNNING_WITHIN: Duration = Duration::from_secs(120);
/// How far back the depth of a queue is kept.
pub const DEPTH_HISTORY: Duration = Duration::from_secs(3 * 3600);
/// How many queues are asked at a time.
pub(super) const AT_ONCE: usize = 16;

/// What was recorded about a consumer.
pub(super) struct Evidence {
    pub(super) received_at: Option<Millis>,
    pub(super) released_at: Option<Millis>,
    /// The last ten that were recorded, the oldest first.
    pub(super) acknowledgments: Vec<Millis>,
    pub(super) depth: Vec<Depth>,
}

impl Evidence {
    pub(super) fn acknowledged_at(&self) -> Option<Millis> {
        self.acknowledgments.last().copied()
    }

    /// The last sign that the consumer's program runs.
    pub(super) fn called_at(&self) -> Option<Millis> {
        self.received_at.max(self.released_at).max(self.acknowledged_at())
    }
}

impl Reader {
    pub(super) async fn evidence(&self, consumer: &ConnectionId) -> Result<Evidence, StoreError> {
        let times = [
            Memo::last_receive(consumer),
            Memo::last_release(consumer),
            Memo::last_acknowledgment(consumer),
        ];
        let depths = Self::queue_depths_memo(consumer);
        let mut keys = Memo::keys(&times);
        keys.push(depths.key().to_owned());
        let texts = self.ports().memos.get(&keys).await?;
        let text = |index: usize| texts.get(index)?.as_deref();
        let [mut receives, mut releases, acknowledgments] = std::array::from_fn(|index| {
            let stored = times[index].decode(text(index));
            stored.map(CallTimes::into_vec).unwrap_or_default()
        });
        let depth = depths.decode(text(times.len())).into_iter().flatten();
        let depth = depth.map(|(seconds, messages)| Depth {
            at: Millis(seconds * 1000),
            messages,
        });
        Ok(Evidence {
            received_at: receives.pop(),
            released_at: releases.pop(),
            acknowledgments,
            depth: depth.collect(),
        })
    }

    /// Adds a sample if the depth has changed, so an idle bus writes nothing.
    pub(super) async fn record_depth(&self, consumer: &ConnectionId, depth: u64) -> Result<(), StoreError> {
        let memo = Self::queue_depths_memo(consumer);
        let mut samples = memo.get(&*self.ports().memos).await?.unwrap_or_default();
        if samples.last().is_some_and(|(_, last)| *last == depth) {
            return Ok(());
        }
        let now = self.ports().clock.now();
        // The last sample before the period says how the period began.
        let old = samples.partition_point(|(at, _)| *at < now.minus(DEPTH_HISTORY).0 / 1000);
        samples.drain(..old.saturating_sub(1));
        samples.push((now.0 / 1000, depth));
        memo.put(&*self.ports().memos, &samples, now).await
    }
}
