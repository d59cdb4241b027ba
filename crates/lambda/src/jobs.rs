//! Runs replay, redrive and erasure jobs in a Lambda function.
//!
//! The function takes steps until the job has finished or the invocation is about to time out. In
//! the second case it sends a continuation message to its own queue. That message holds only the
//! job's id; the progress is in the table. The id is also the message group id, and a FIFO queue
//! gives a group to one receiver at a time, so normally only one invocation runs a job.
//!
//! A job survives these failures:
//!
//! - If the function crashes, its message becomes visible again after the visibility timeout.
//! - If it cannot send the continuation message, it reports the current message as failed.
//! - If a job still stalls, the sweeper sends a new message for it.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use serde::Deserialize;
use storybus_core::Bus;
use storybus_core::domain::job::Job;
use storybus_core::domain::time::Millis;
use storybus_core::ops::jobs::Stepped;
use storybus_core::ports::StoreError;
use storybus_protocol::id::JobId;

use crate::metrics::Meter;

/// The runner stops this long before the Lambda timeout, which leaves time to finish the current
/// step and send the continuation message.
const MARGIN: Duration = Duration::from_secs(20);
/// The pause after a step that made no progress, as when a replay waits for the archive. It is also
/// the first pause after a failure.
const REST: Duration = Duration::from_secs(1);
/// The longest pause before a failed step is retried.
const LONGEST_PAUSE: Duration = Duration::from_secs(5);

/// Sends the message that continues a job in the next invocation.
#[async_trait]
pub trait Onward: Send + Sync {
    /// Sends the message to the queue for the job's kind. Two messages for the same job and step
    /// count are deduplicated.
    async fn send(&self, job: &Job) -> Result<(), StoreError>;
}

/// The body of a message in a job queue.
#[derive(Debug, Deserialize)]
struct JobMessage {
    job_id: JobId,
}

/// Why a job's message was not processed. The message stays in the queue, and is delivered again.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum JobFailed {
    /// The message has no valid job id.
    #[error("the message names no job")]
    Unreadable,
    /// A step of the job failed.
    #[error("{0}")]
    Step(String),
    /// A call outside a step failed: reading the job, or sending its continuation message.
    #[error("{0}")]
    Store(String),
}

impl From<StoreError> for JobFailed {
    fn from(error: StoreError) -> Self {
        Self::Store(error.to_string())
    }
}

/// Runs the steps of a job for as long as the invocation has time.
pub struct JobRunner {
    bus: Bus,
    onward: Arc<dyn Onward>,
    meter: Arc<Meter>,
}

impl JobRunner {
    /// Creates a runner that sends its continuation messages through `onward`.
    #[must_use]
    pub fn new(bus: Bus, onward: Arc<dyn Onward>, meter: Arc<Meter>) -> Self {
        Self { bus, onward, meter }
    }

    /// Runs the job that `message` names, until it has finished or `deadline` is near.
    ///
    /// # Errors
    ///
    /// The message has no job id, or the job still failed when the time ran out. The caller must
    /// leave the message in the queue.
    pub async fn go_on(&self, message: &str, deadline: Millis) -> Result<(), JobFailed> {
        let JobMessage { job_id } = serde_json::from_str(message).map_err(|_| JobFailed::Unreadable)?;
        let clock = &self.bus.ports().clock;
        let end = deadline.minus(MARGIN);
        let mut pause = REST;
        // Retry here: a message that is reported as failed comes back only after the visibility
        // timeout of 90 s, which would make a short AWS failure a long delay.
        loop {
            let Err(error) = self.work(&job_id, end).await else {
                return Ok(());
            };
            self.meter.count("JobStepsFailed", 1);
            tracing::error!(job_id = %job_id, %error, "a job's step failed; it is taken again");
            if clock.now().plus(pause) >= end {
                return Err(error);
            }
            clock.sleep(pause).await;
            pause = (pause + REST).min(LONGEST_PAUSE);
        }
    }

    /// Takes steps until the job has finished or a call fails. After `end`, it sends the
    /// continuation message instead.
    async fn work(&self, job_id: &JobId, end: Millis) -> Result<(), JobFailed> {
        let (jobs, clock) = (&self.bus.ports().jobs, &self.bus.ports().clock);
        let Some(mut before) = jobs.get(job_id).await? else {
            return Ok(());
        };
        loop {
            let stepped = self.bus.job_step(job_id).await;
            let stepped = stepped.map_err(|error| JobFailed::Step(error.to_string()))?;
            let Some(after) = jobs.get(job_id).await? else {
                return Ok(());
            };
            self.count(&before, &after);
            if stepped == Stepped::Over || after.is_over() {
                tracing::info!(job_id = %job_id, kind = after.kind(), moved = after.moved, "job is over");
                return Ok(());
            }
            let waits = !moved_on(&before, &after);
            before = after;
            if clock.now() >= end {
                return Ok(self.onward.send(&before).await?);
            }
            if waits {
                clock.sleep(REST).await;
            }
        }
    }

    fn count(&self, before: &Job, after: &Job) {
        let number = |more: u64| usize::try_from(more).unwrap_or(usize::MAX);
        self.meter
            .count("JobSteps", number(after.steps.saturating_sub(before.steps)));
        self.meter
            .count("JobMoved", number(after.moved.saturating_sub(before.moved)));
        self.meter
            .count("JobScanned", number(after.scanned.saturating_sub(before.scanned)));
    }
}

/// Whether a step made progress. A replay makes none while it waits for the archive to catch up.
fn moved_on(before: &Job, after: &Job) -> bool {
    before.scanned != after.scanned
        || before.moved != after.moved
        || before.position != after.position
        || before.unremoved != after.unremoved
        || before.exhausted != after.exhausted
        || before.work != after.work
        || before.last_phase != after.last_phase
}
