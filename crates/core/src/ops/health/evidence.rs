//! Records what a queue's counts do not say: a consumer's last calls, and earlier depths.

use std::time::Duration;

use storybus_protocol::health::Depth;
use storybus_protocol::id::ConnectionId;

use crate::bus::Bus;
use crate::domain::time::Millis;
use crate::ops::token_cache::locked;
use crate::ports::memos::bookkeeping;
use crate::ports::{Memo, StoreError};

/// Each kind of call of a consumer is recorded once in this time.
pub(super) const RESOLUTION: Duration = Duration::from_secs(60);
/// How far back the depth of a queue is kept.
pub const DEPTH_HISTORY: Duration = Duration::from_secs(3 * 3600);
/// How many queues are asked at a time.
pub(super) const AT_ONCE: usize = 16;

/// A call of a consumer.
#[derive(Clone, Copy)]
pub(crate) enum Call {
    Receive,
    Acknowledge,
}

/// What was recorded about a consumer.
pub(super) struct Evidence {
    pub(super) received_at: Option<Millis>,
    pub(super) acknowledged_at: Option<Millis>,
    pub(super) depth: Vec<Depth>,
}

impl Bus {
    /// Records a call. A failure must not fail the call, so it is only logged.
    pub(crate) async fn record_call(&self, consumer: &ConnectionId, call: Call) {
        let memo = match call {
            Call::Receive => Memo::last_receive(consumer),
            Call::Acknowledge => Memo::last_acknowledgment(consumer),
        };
        let key = memo.key();
        let now = self.ports.clock.now();
        {
            let mut recorded = locked(&self.recorded_calls);
            if recorded.get(key).is_some_and(|at| at.until(now) < RESOLUTION) {
                return;
            }
            if recorded.len() == recorded.capacity() {
                recorded.retain(|_, at| at.until(now) < RESOLUTION);
            }
            recorded.insert(key.to_owned(), now);
        }
        match bookkeeping(&*self.ports.memos, self.renew_call(&memo, now)).await {
            Ok(stored) => drop(locked(&self.recorded_calls).insert(key.to_owned(), stored)),
            Err(error) => tracing::warn!(%consumer, %error, "cannot record the time of a consumer's call"),
        }
    }

    /// Writes the time of a call unless another process has just done so, and returns the stored time.
    /// On AWS many processes serve a consumer, and a write costs five reads.
    async fn renew_call(&self, memo: &Memo<Millis>, now: Millis) -> Result<Millis, StoreError> {
        let stored = memo.get(&*self.ports.memos).await?;
        // A time far ahead comes from a wrong clock, and must not stop the records.
        if let Some(at) = stored.filter(|at| now.minus(RESOLUTION) < *at && *at < now.plus(RESOLUTION)) {
            return Ok(at.min(now));
        }
        memo.put(&*self.ports.memos, &now, now).await?;
        Ok(now)
    }

    pub(super) async fn evidence(&self, consumer: &ConnectionId) -> Result<Evidence, StoreError> {
        let received = Memo::last_receive(consumer);
        let acknowledged = Memo::last_acknowledgment(consumer);
        let depths = Memo::queue_depths(consumer);
        let keys = [received.key(), acknowledged.key(), depths.key()].map(str::to_owned);
        let texts = self.ports.memos.get(&keys).await?;
        let text = |index: usize| texts.get(index)?.as_deref();
        let received_at = received.decode(text(0));
        let acknowledged_at = acknowledged.decode(text(1));
        let depth = depths.decode(text(2)).into_iter().flatten();
        let depth = depth.map(|(seconds, messages)| Depth {
            at: Millis(seconds * 1000),
            messages,
        });
        Ok(Evidence {
            received_at,
            acknowledged_at,
            depth: depth.collect(),
        })
    }

    /// Adds a sample if the depth has changed, so an idle bus writes nothing.
    pub(super) async fn record_depth(&self, consumer: &ConnectionId, depth: u64) -> Result<(), StoreError> {
        let memo = Memo::queue_depths(consumer);
        let mut samples = memo.get(&*self.ports.memos).await?.unwrap_or_default();
        if samples.last().is_some_and(|(_, last)| *last == depth) {
            return Ok(());
        }
        let now = self.ports.clock.now();
        // The last sample before the period says how the period began.
        let old = samples.partition_point(|(at, _)| *at < now.minus(DEPTH_HISTORY).0 / 1000);
        samples.drain(..old.saturating_sub(1));
        samples.push((now.0 / 1000, depth));
        memo.put(&*self.ports.memos, &samples, now).await
    }
}
