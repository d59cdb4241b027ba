//! Records when each consumer last called, for the views of its health.

use std::time::Duration;

use super::token_cache::locked;
use crate::bus::Bus;
use crate::domain::connection::Connection;
use crate::domain::flow::CallTimes;
use crate::domain::time::Millis;
use crate::ports::memos::bookkeeping;
use crate::ports::{Memo, StoreError};

/// Each kind of call of a consumer is recorded once in this time.
pub const CALL_RESOLUTION: Duration = Duration::from_secs(60);
/// Of so many acknowledgments, the times are kept.
const ACKNOWLEDGMENTS_KEPT: usize = 10;

/// A call of a consumer.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Call {
    Receive,
    /// An extension, a return or a rejection. It shows that the program runs, but not that it takes
    /// the messages that wait.
    Release,
    Acknowledge,
}

impl Bus {
    /// Records a call. A failure must not fail the call, so it is only logged.
    pub(crate) async fn record_call(&self, client: &Connection, call: Call) {
        let consumer = &client.id;
        let memo = match call {
            Call::Receive => Memo::last_receive(consumer),
            Call::Release => Memo::last_release(consumer),
            Call::Acknowledge => Memo::last_acknowledgment(consumer),
        };
        let key = memo.key();
        let now = self.ports.clock.now();
        {
            let mut recorded = locked(&self.recorded_calls);
            if recorded
                .get(key)
                .is_some_and(|at| at.until(now) < CALL_RESOLUTION)
            {
                return;
            }
            if recorded.len() == recorded.capacity() {
                recorded.retain(|_, at| at.until(now) < CALL_RESOLUTION);
            }
            recorded.insert(key.to_owned(), now);
        }
        match bookkeeping(&*self.ports.memos, self.renew_call(call, &memo, now)).await {
            Ok(stored) => drop(locked(&self.recorded_calls).insert(key.to_owned(), stored)),
            Err(error) => tracing::warn!(%consumer, %error, "cannot record the time of a consumer's call"),
        }
    }

    /// Writes the time of a call unless another process has just done so, and returns the stored time.
    /// On AWS many processes serve a consumer, and a write costs five reads.
    async fn renew_call(
        &self,
        call: Call,
        memo: &Memo<CallTimes>,
        now: Millis,
    ) -> Result<Millis, StoreError> {
        let stored = memo.get(&*self.ports.memos).await?;
        let mut times = stored.map(CallTimes::into_vec).unwrap_or_default();
        // A time far ahead comes from a wrong clock, and must not stop the records.
        times.retain(|at| *at < now.plus(CALL_RESOLUTION));
        if let Some(at) = times.last().filter(|at| now.minus(CALL_RESOLUTION) < **at) {
            return Ok(now.min(*at));
        }
        times.push(now);
        let renewed = match call {
            Call::Acknowledge => {
                CallTimes::Several(times.split_off(times.len().saturating_sub(ACKNOWLEDGMENTS_KEPT)))
            }
            Call::Receive | Call::Release => CallTimes::One(now),
        };
        memo.put(&*self.ports.memos, &renewed, now).await?;
        Ok(now)
    }
}
