//! The consumers' dead letters.

use async_trait::async_trait;
use storybus_protocol::id::{JobId, MessageId};

use super::StoreError;
use super::audit::AuditEntry;
use super::page::PageBudget;
use crate::domain::archived::Position;
use crate::domain::dead_letter::{Cause, DeadLetter, DeadLetterHead};
use crate::domain::delivery::QueueKey;
use crate::domain::job::Turn;
use crate::domain::time::Millis;

/// Which dead letters a redrive wants.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Wanted {
    /// All that were dead letters at this time.
    All {
        /// The time, inclusive.
        until: Millis,
    },
    /// Those of them that have this cause.
    Caused {
        /// The time, inclusive.
        until: Millis,
        /// The cause, with its exact reason.
        cause: Cause,
    },
    /// Those of them that have [used up their receives](Cause::is_exhaustion).
    Exhausted {
        /// The time, inclusive.
        until: Millis,
    },
    /// The dead letters of these messages.
    Messages(Vec<MessageId>),
    /// Only those that the job has taken already.
    Held,
}

impl Wanted {
    /// Whether the redrive wants this letter, which no job has taken.
    #[must_use]
    pub fn matches(&self, letter: &DeadLetter) -> bool {
        match self {
            Self::All { until } => letter.dead_at <= *until,
            Self::Caused { until, cause } => letter.dead_at <= *until && letter.cause == *cause,
            Self::Exhausted { until } => letter.dead_at <= *until && letter.cause.is_exhaustion(),
            Self::Messages(ids) => ids.contains(&letter.message_id),
            Self::Held => false,
        }
    }
}

/// The most that one call returns. At least one dead letter is returned, if there is one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DeadLetterLimits {
    /// Dead letters.
    pub letters: usize,
    /// Bytes of their bodies together.
    pub bytes: usize,
}

/// The dead letters of one call, which an engine adds in order.
pub struct DeadLetterPage {
    /// Those that fit.
    pub letters: Vec<DeadLetter>,
    /// Whether one did not fit.
    pub has_more: bool,
    budget: PageBudget,
}

impl DeadLetterPage {
    /// An empty page.
    #[must_use]
    pub fn new(limits: DeadLetterLimits) -> Self {
        Self {
            letters: Vec::new(),
            has_more: false,
            budget: PageBudget::new(limits.letters, limits.bytes),
        }
    }

    /// Adds a letter if it fits, and says whether it did.
    pub fn add(&mut self, letter: DeadLetter) -> bool {
        self.has_more = !self.budget.take(letter.body.len());
        self.letters.extend((!self.has_more).then_some(letter));
        !self.has_more
    }
}

/// The dead letters of all consumers. They are kept for [`RETENTION`](super::queues::RETENTION),
/// and for as long as a job has taken them.
#[async_trait]
pub trait DeadLetters: Send + Sync {
    /// Lists dead letters after `after`, in the order of their positions, and returns whether there
    /// are more. With a message id, it lists only those of that message, in a time that does not
    /// depend on the others.
    async fn list(
        &self,
        queue: &QueueKey,
        message: Option<MessageId>,
        after: Option<&Position>,
        limits: DeadLetterLimits,
    ) -> Result<(Vec<DeadLetter>, bool), StoreError>;

    /// Like [`list`](Self::list), without the messages. It may return fewer than `limit` even if
    /// there are more.
    async fn heads(
        &self,
        queue: &QueueKey,
        after: Option<&Position>,
        limit: usize,
    ) -> Result<(Vec<DeadLetterHead>, bool), StoreError> {
        let limits = DeadLetterLimits {
            letters: limit,
            bytes: 16 * 1024 * 1024,
        };
        let (letters, more) = self.list(queue, None, after, limits).await?;
        Ok((letters.iter().map(DeadLetter::head).collect(), more))
    }

    /// When each of the last `limit` dead letters of a queue became one, the last first.
    async fn last_times(&self, queue: &QueueKey, limit: usize) -> Result<Vec<Millis>, StoreError> {
        let (mut times, mut after) = (Vec::new(), None);
        loop {
            let (heads, more) = self.heads(queue, after.as_ref(), 500).await?;
            times.extend(heads.iter().map(|head| head.dead_at));
            match heads.last() {
                Some(last) if more => after = Some(last.position.clone()),
                _ => return Ok(times.into_iter().rev().take(limit).collect()),
            }
        }
    }

    /// Deletes the dead letters at these positions, except those that a job has taken, and returns
    /// the positions that it deleted. None is deleted unless the audit entry is written.
    async fn delete(
        &self,
        queue: &QueueKey,
        positions: &[Position],
        audit: Option<&AuditEntry>,
    ) -> Result<Vec<Position>, StoreError>;

    /// Takes dead letters after `after` for a job, in the order of their positions. No other job
    /// can take them. They stay visible as dead letters until they are removed.
    ///
    /// If the job has already taken some after `after`, the call returns those and nothing else. So
    /// a repeated step delivers exactly what the step before it may have delivered. The list is
    /// empty if there are none for the job. `None` if another runner has written the job: each
    /// transaction that takes a letter checks the job's version. Also `None` if all letters that the
    /// call had chosen went meanwhile. Either way, the step is taken again.
    async fn take(
        &self,
        queue: &QueueKey,
        turn: &Turn,
        wanted: Wanted,
        after: Option<&Position>,
        limits: DeadLetterLimits,
    ) -> Result<Option<Vec<DeadLetter>>, StoreError>;

    /// Whether [`take`](Self::take) has left a wanted letter out, because its message is damaged. Ask
    /// when it returns no more.
    async fn has_damaged(&self, _queue: &QueueKey, _wanted: Wanted) -> Result<bool, StoreError> {
        Ok(false)
    }

    /// How many letters have expired, until a day after the last one did. 0 if the engine does not
    /// delete them itself.
    async fn expired_lately(&self, _queue: &QueueKey) -> Result<u64, StoreError> {
        Ok(0)
    }

    /// Removes letters that the job has taken, after they have arrived in the queue. Skips those
    /// that are gone or that the job has not taken.
    async fn remove(&self, queue: &QueueKey, job: &JobId, positions: &[Position]) -> Result<(), StoreError>;

    /// Gives back all letters that the job has taken and not removed.
    async fn release(&self, queue: &QueueKey, job: &JobId) -> Result<(), StoreError>;

    /// Whether the text is a position of this engine.
    fn is_position(&self, position: &Position) -> bool;
}
