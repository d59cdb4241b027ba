//! How Lambda hands a consumer's queue to the function that pushes.
//!
//! SQS fills a batch from one story if it can, and a story is sent in order. So with a backlog, an
//! instance makes one request at a time, however large its batch is.
//! <https://docs.aws.amazon.com/AWSSimpleQueueService/latest/SQSDeveloperGuide/FIFO-queues-understanding-logic.html>

use storybus_protocol::id::ConnectionId;
use storybus_protocol::push::ConcurrencyLimit;

use crate::bus::Bus;
use crate::domain::connection::{Connection, Push};
use crate::domain::time::Millis;
use crate::ports::{Memo, Memos, StoreError};

/// The consumer's `push_concurrency`, if Lambda may have too few instances for it, and the
/// memo that says how many it got.
fn grant_memo(consumer: &ConnectionId, push: &Push) -> Option<(u32, Memo<u32>)> {
    let wanted = PushMapping::for_concurrency(push.concurrency);
    let memo = Memo::push_instances(consumer, wanted.instances);
    wanted.exceeds_default().then_some((wanted.instances, memo))
}

/// The settings of a push consumer's event source mapping.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PushMapping {
    /// `MaximumConcurrency`: the most instances of the function at a time.
    pub instances: u32,
    /// `BatchSize`: the most messages of one invocation.
    pub batch_size: u32,
}

impl PushMapping {
    /// Few instances, because a new account may have only ten. The function keeps any
    /// `push_concurrency` from 5 up with it.
    pub const DEFAULT: Self = Self {
        instances: 5,
        batch_size: 10,
    };

    /// The mapping that reaches a consumer's `push_concurrency` with every kind of backlog.
    #[must_use]
    pub fn for_concurrency(concurrency: Option<u32>) -> Self {
        match concurrency {
            None => Self::DEFAULT,
            // Lambda takes no limit below 2, so the two instances share one seat.
            Some(1) => Self {
                instances: 2,
                ..Self::DEFAULT
            },
            // In a larger batch, stories would wait for each other while instances are idle.
            Some(instances) => Self {
                instances,
                batch_size: 1,
            },
        }
    }

    /// Whether it may take more instances than a consumer without the setting.
    #[must_use]
    pub fn exceeds_default(self) -> bool {
        self.instances > Self::DEFAULT.instances
    }

    /// Records for operators that a consumer with this endpoint has this mapping. A failure is only logged.
    pub async fn record(self, memos: &dyn Memos, consumer: &ConnectionId, push: &Push, now: Millis) {
        let Some((_, memo)) = grant_memo(consumer, push) else {
            return;
        };
        if let Err(error) = memo.put(memos, &self.instances, now).await {
            tracing::warn!(%consumer, %error, "cannot record how many instances a push consumer has");
        }
    }
}

impl Bus {
    /// Present if a consumer has fewer instances than its `push_concurrency` asks for.
    pub async fn concurrency_limit(
        &self,
        consumer: &Connection,
    ) -> Result<Option<ConcurrencyLimit>, StoreError> {
        let Some((requested, memo)) = consumer.push().and_then(|push| grant_memo(&consumer.id, push)) else {
            return Ok(None);
        };
        let granted = memo.get(&*self.ports.memos).await?;
        let granted = granted.filter(|granted| *granted < requested);
        Ok(granted.map(|granted| ConcurrencyLimit::new(requested, granted)))
    }
}
