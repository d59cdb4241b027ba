//! How Lambda hands a consumer's queue to the function that pushes.
//!
//! SQS fills a batch from one story if it can, and a story is sent in order. So with a backlog, an
//! instance makes one request at a time, however large its batch is.
//! <https://docs.aws.amazon.com/AWSSimpleQueueService/latest/SQSDeveloperGuide/FIFO-queues-understanding-logic.html>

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
}
