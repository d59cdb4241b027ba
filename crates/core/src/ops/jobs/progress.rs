//! What the steps of all jobs share: their progress, their failure, and the delivery into a queue.

use storybus_protocol::id::MessageId;
use storybus_protocol::rule;

use super::touched::Touched;
use crate::bus::Bus;
use crate::domain::archived::{Archived, Position};
use crate::domain::dead_letter::DeadLetter;
use crate::domain::delivery::QueueKey;
use crate::domain::job::{Job, JobError, JobState, LastPhase, Work};
use crate::domain::message::Attributes;
use crate::domain::time::Millis;
use crate::ports::queue_control::{Redelivered, Redelivery};
use crate::ports::{BusEvent, StoreError};

/// The most bytes of bodies in one step, unless a single message has more.
pub(super) const STEP_BYTES: usize = 4 * 1024 * 1024;

/// The result of a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stepped {
    /// There is more to do.
    Goes,
    /// The job has ended, or does not exist.
    Over,
}

/// A step has failed. It can be repeated later.
#[derive(Debug, Clone, thiserror::Error)]
#[error("the job's step was not done: {operation}: {reason}")]
pub struct StepFailed {
    /// The call that failed.
    operation: &'static str,
    /// For the log.
    reason: String,
}

pub(super) fn failed(operation: &'static str) -> impl Fn(StoreError) -> StepFailed {
    move |error| StepFailed {
        operation,
        reason: error.to_string(),
    }
}

/// What a step has done.
#[derive(Default)]
pub(super) struct Progress {
    pub(super) scanned: u64,
    pub(super) moved: u64,
    pub(super) position: Option<Position>,
    pub(super) position_at: Option<Millis>,
    pub(super) unremoved: Vec<Position>,
    pub(super) met: Vec<MessageId>,
    pub(super) exhausted: bool,
    /// The step left messages out. The job goes on, and ends as failed.
    pub(super) has_gap: bool,
    pub(super) end: Option<JobState>,
    pub(super) error: Option<JobError>,
    /// The work with the progress that is kept in it.
    pub(super) work: Option<Work>,
    /// The stories whose snapshots it has delivered. They are checked before the progress is saved.
    pub(super) touched: Touched,
    pub(super) last_phase: Option<LastPhase>,
}

impl Progress {
    pub(super) fn end(state: JobState) -> Self {
        Self {
            end: Some(state),
            ..Self::default()
        }
    }

    /// The consumer was deleted.
    pub(super) fn no_queue(job: &Job) -> Self {
        if job.cancel_requested {
            return Self::end(JobState::Cancelled);
        }
        Self {
            error: Some(JobError {
                rule: rule::CONSUMER_NOT_FOUND.to_owned(),
                message: "the consumer was deleted; what was moved before went with its queue".to_owned(),
            }),
            ..Self::end(JobState::Failed)
        }
    }

    pub(super) fn apply(&self, job: &mut Job, now: Millis) {
        job.scanned += self.scanned;
        job.moved += self.moved;
        if self.position.is_some() {
            job.position.clone_from(&self.position);
        }
        if self.position_at.is_some() {
            job.position_at = self.position_at;
        }
        if let Some(work) = &self.work {
            job.work.clone_from(work);
        }
        if let Some(phase) = &self.last_phase {
            job.last_phase.clone_from(phase);
        }
        job.unremoved.clone_from(&self.unremoved);
        job.exhausted |= self.exhausted;
        job.unmet.retain(|id| !self.met.contains(id));
        job.started_at = job.started_at.or(Some(now));
        let gap = self.has_gap.then(|| JobError {
            rule: rule::BUS_INTERNAL_ERROR.to_owned(),
            message: "some messages are damaged or were trimmed from the archive, and are left out; all others are delivered. The bus's log names damaged ones".to_owned(),
        });
        job.error = self.error.clone().or(gap).or(job.error.take());
        job.state = match self.end {
            Some(JobState::Done) if job.error.is_some() => JobState::Failed,
            end => end.unwrap_or(JobState::Running),
        };
        job.finished_at = self.end.map(|_| now);
        job.steps += 1;
        job.version += 1;
    }
}

impl Bus {
    /// Appends a job's messages to a queue, and reports their number.
    pub(super) async fn append_to_queue(
        &self,
        queue: &QueueKey,
        job: &Job,
        mark: &str,
        messages: &[Redelivery],
    ) -> Result<Redelivered, StoreError> {
        if !job.is_saved() {
            return Ok(Redelivered::Done);
        }
        let control = &self.ports.queue_control;
        let mut turn = job.turn();
        turn.last_phase_step = job.last_phase.has_turn().then_some(job.steps);
        let outcome = control.redeliver(queue, &turn, mark, messages).await?;
        if outcome == Redelivered::Done {
            self.notify(BusEvent::Redelivered(messages.len()));
        }
        Ok(outcome)
    }

    /// Puts messages into the queue, and returns the progress that this makes.
    pub(super) async fn redeliver(
        &self,
        job: &Job,
        messages: Vec<Redelivery>,
        mut progress: Progress,
    ) -> Result<Option<Progress>, StepFailed> {
        let Some(queue) = job.queue().filter(|_| !messages.is_empty()) else {
            return Ok(Some(progress));
        };
        let mark = mark(job);
        let redelivered = self.append_to_queue(&queue, job, &mark, &messages).await;
        Ok(match redelivered.map_err(failed("queue_control.redeliver"))? {
            Redelivered::Done => {
                let need_blanks = self.note_job_deliveries(job, (&queue, &mark), &messages).await;
                for story in need_blanks.map_err(failed("takedowns.write"))? {
                    progress.touched.unknown(story);
                }
                Some(progress)
            }
            Redelivered::NoQueue => Some(Progress::no_queue(job)),
            Redelivered::Overtaken => None,
        })
    }
}

/// The `redelivery` of the job's messages.
pub(super) fn mark(job: &Job) -> String {
    format!("{}:{}", job.kind(), job.id)
}

pub(super) fn count(len: usize) -> u64 {
    u64::try_from(len).unwrap_or(u64::MAX)
}

pub(super) fn from_dead_letter(letter: DeadLetter) -> Result<Redelivery, StepFailed> {
    redelivery(letter.position, letter.message_id, letter.body, letter.attributes)
}

pub(super) fn from_archive(message: Archived) -> Result<Redelivery, StepFailed> {
    let Archived { head, body } = message;
    redelivery(head.position, head.message_id, body, head.attributes)
}

fn redelivery(
    position: Position,
    message_id: MessageId,
    body: bytes::Bytes,
    attributes: Attributes,
) -> Result<Redelivery, StepFailed> {
    let correlation_id = attributes.correlation_id.parse().map_err(|_| StepFailed {
        operation: "correlation id",
        reason: format!("message {message_id} is stored with one that is no UUID"),
    })?;
    Ok(Redelivery {
        position,
        message_id,
        correlation_id,
        body,
        attributes,
    })
}
