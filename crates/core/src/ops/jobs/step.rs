//! One step of a job: deliver messages, save the progress, and remove delivered dead letters.
//!
//! **A crash at any point skips nothing and counts nothing twice.** A step delivers first and saves
//! the progress afterwards. If it ends in between, the next step delivers the same messages again.
//! The queue takes each once, because it knows the job and the position, and then they are counted.
//!
//! **A dead letter is removed only when it has arrived.** The saved progress lists the delivered
//! letters, and the next step begins by removing them. Until then they belong to the job, so that
//! no other redrive delivers them too. Before a redrive ends, cancelled or not, it delivers what it
//! has taken, because a step that was not saved may have delivered it already.
//!
//! **Two runners of one job do no harm.** A step works under its
//! [`Turn`](crate::domain::job::Turn). The first runner that saves its progress ends the turns of
//! the others, and two runners in the same turn deliver the same messages.
//!
//! **A cancellation may be written during a step.** Then saving the progress fails on the version.
//! The runner reads the job again, sees that no other step was saved, and saves on top. The next
//! step sees the cancellation. If the step was the last, the job is done.

use storybus_protocol::id::{JobId, MessageId};

use super::MAX_ATTEMPTS;
use super::progress::{
    Progress, STEP_BYTES, StepFailed, Stepped, count, failed, from_archive, from_dead_letter, mark,
};
use crate::bus::Bus;
use crate::domain::archived::{Selection, TimeRange};
use crate::domain::connection::{Connection, Role};
use crate::domain::dead_letter::DeadLetterFilter;
use crate::domain::dead_letter::{Cause, reason_digest};
use crate::domain::delivery::QueueKey;
use crate::domain::job::{Job, JobState, Work};
use crate::ops::scan::CHUNK;
use crate::ports::archive::PartLimits;
use crate::ports::dead_letters::{DeadLetterLimits, Wanted};
use crate::ports::ledger::Written;
use crate::ports::queue_control::MAX_REDELIVERIES;

/// The most messages that one step of a replay looks at.
const STEP_SCANNED: usize = 10_000;

impl Bus {
    /// Takes the next step of a job: at most 100 messages or about 4 MiB.
    ///
    /// # Errors
    ///
    /// A store has failed. Any runner can repeat the step, even while another one takes it: the
    /// queue takes each message once.
    pub async fn job_step(&self, id: &JobId) -> Result<Stepped, StepFailed> {
        let Some(job) = self.ports.jobs.get(id).await.map_err(failed("jobs.get"))? else {
            return Ok(Stepped::Over);
        };
        if job.is_over() {
            return Ok(Stepped::Over);
        }
        let redriven = job.queue().filter(|_| matches!(job.work, Work::Redrive { .. }));
        if let Some(queue) = redriven.as_ref().filter(|_| !job.unremoved.is_empty()) {
            let removed = self.ports.dead_letters.remove(queue, id, &job.unremoved).await;
            removed.map_err(failed("dead_letters.remove"))?;
        }
        let Some(progress) = self.advance(&job).await? else {
            return Ok(Stepped::Goes); // another runner has the turn
        };
        if let Some(queue) = redriven.as_ref().filter(|_| progress.end.is_some()) {
            self.letters_release(queue, id).await?;
        }
        let stepped = self.write_down(job, &progress).await?;
        if let Some(queue) = redriven.filter(|_| stepped == Stepped::Over) {
            // a runner in the same turn may have taken some since; from now on none can
            self.letters_release(&queue, id).await?;
        }
        Ok(stepped)
    }

    async fn letters_release(&self, queue: &QueueKey, id: &JobId) -> Result<(), StepFailed> {
        let released = self.ports.dead_letters.release(queue, id).await;
        released.map_err(failed("dead_letters.release"))
    }

    /// Delivers the next messages. `None`: the turn is over.
    async fn advance(&self, job: &Job) -> Result<Option<Progress>, StepFailed> {
        if job.cancel_requested && matches!(job.work, Work::Replay { .. } | Work::Latest(_)) {
            return Ok(Some(Progress::end(JobState::Cancelled)));
        }
        if let Work::Erasure(erasure) = &job.work {
            return self.erase(job, erasure.clone()).await;
        }
        let Some(queue) = job.queue() else {
            return Ok(Some(Progress::no_queue(job)));
        };
        let consumer = self.ports.connections.get(&queue.consumer).await;
        let Some(Connection {
            role: Role::Consumer(consumer),
            ..
        }) = consumer.map_err(failed("connections.get"))?
        else {
            return Ok(Some(Progress::no_queue(job)));
        };
        match &job.work {
            Work::Redrive {
                message_ids,
                filter,
                reason_digest,
                skip_outdated,
            } => {
                let (mut filter, mut is_exhausted) = (filter.clone(), job.exhausted);
                if let Some(digest) = reason_digest.as_ref().filter(|_| !is_exhausted) {
                    filter.cause = self.cause_with_digest(job, &queue, digest).await?;
                    is_exhausted = filter.cause.is_none();
                }
                let ending = job.cancel_requested || is_exhausted;
                self.redrive(
                    job,
                    &queue,
                    message_ids.as_deref(),
                    &filter,
                    *skip_outdated,
                    ending,
                )
                .await
            }
            Work::Latest(latest) => self.replay_latest(job, &consumer.filter, latest).await,
            Work::Erasure(_) => Ok(None),
            Work::Replay {
                chosen: Some(chosen), ..
            } => {
                let selection = job.work.selection(consumer.filter);
                self.replay_chosen(job, chosen, &selection).await
            }
            Work::Replay { from, to, .. } => {
                let selection = job.work.selection(consumer.filter);
                let range = TimeRange { from: *from, to: *to };
                self.replay(job, range, &selection).await
            }
        }
    }

    /// The reason with this digest, from the next dead letter that has it.
    async fn cause_with_digest(
        &self,
        job: &Job,
        queue: &QueueKey,
        digest: &str,
    ) -> Result<Option<Cause>, StepFailed> {
        let mut after = job.position.clone();
        loop {
            let listed = self.ports.dead_letters.heads(queue, after.as_ref(), CHUNK).await;
            let (heads, more) = listed.map_err(failed("dead_letters.heads"))?;
            after = heads.last().filter(|_| more).map(|head| head.position.clone());
            let mut causes = heads.into_iter().map(|head| head.cause);
            let found = causes.find(|cause| {
                cause
                    .reason()
                    .is_some_and(|reason| reason_digest(reason) == digest)
            });
            if found.is_some() || after.is_none() {
                return Ok(found);
            }
        }
    }

    async fn redrive(
        &self,
        job: &Job,
        queue: &QueueKey,
        chosen: Option<&[MessageId]>,
        filter: &DeadLetterFilter,
        skip_outdated: bool,
        ending: bool,
    ) -> Result<Option<Progress>, StepFailed> {
        let until = filter
            .until
            .map_or(job.created_at, |until| until.min(job.created_at));
        let wanted = match (chosen, filter.cause.clone()) {
            _ if ending => Wanted::Held,
            (Some(chosen), _) => Wanted::Messages(chosen.to_vec()),
            (None, _) if filter.includes_handler_failures => Wanted::Exhausted { until },
            (None, Some(cause)) => Wanted::Caused { until, cause },
            (None, None) => Wanted::All { until },
        };
        let limits = DeadLetterLimits {
            letters: MAX_REDELIVERIES,
            bytes: STEP_BYTES,
        };
        let taken = self
            .ports
            .dead_letters
            .take(queue, &job.turn(), wanted.clone(), job.position.as_ref(), limits)
            .await
            .map_err(failed("dead_letters.take"))?;
        let Some(mut taken) = taken else {
            return Ok(None);
        };
        let Some(last) = taken.last() else {
            return Ok(Some(match job.cancel_requested {
                _ if !ending => Progress {
                    exhausted: true,
                    has_gap: (self.ports.dead_letters.has_damaged(queue, wanted).await)
                        .map_err(failed("dead_letters.has_damaged"))?,
                    ..Progress::default()
                },
                true => Progress::end(JobState::Cancelled),
                false => Progress::end(JobState::Done),
            }));
        };
        let position = Some(last.position.clone());
        // A letter that this job has delivered before stays a dead letter. Otherwise a consumer
        // that rejects it again and again would keep the job running for ever.
        let mark = mark(job);
        taken.retain(|letter| letter.redelivery.as_ref() != Some(&mark));
        let (scanned, met) = (
            count(taken.len()),
            taken.iter().map(|letter| letter.message_id).collect(),
        );
        if skip_outdated {
            // They stay taken until the job ends and releases them.
            let outdated = self.outdated(&job.workspace, &taken).await;
            let mut outdated = outdated.map_err(failed("stories.get"))?.into_iter();
            taken.retain(|_| outdated.next() != Some(true));
        }
        let progress = Progress {
            scanned,
            moved: count(taken.len()),
            position,
            unremoved: taken.iter().map(|letter| letter.position.clone()).collect(),
            met,
            ..Progress::default()
        };
        let messages = taken
            .into_iter()
            .map(from_dead_letter)
            .collect::<Result<_, _>>()?;
        self.redeliver(job, messages, progress).await
    }

    async fn replay(
        &self,
        job: &Job,
        range: TimeRange,
        selection: &Selection,
    ) -> Result<Option<Progress>, StepFailed> {
        let limits = PartLimits {
            messages: MAX_REDELIVERIES,
            scanned: STEP_SCANNED,
            bytes: STEP_BYTES,
        };
        let part = self
            .ports
            .archive
            .read(&job.workspace, range, job.position.as_ref(), selection, limits)
            .await
            .map_err(failed("archive.read"))?;
        let progress = Progress {
            scanned: part.scanned,
            moved: count(part.messages.len()),
            position: part.last,
            position_at: part.last_at,
            has_gap: part.has_gap,
            end: part.end.then_some(JobState::Done),
            ..Progress::default()
        };
        let messages = part
            .messages
            .into_iter()
            .map(from_archive)
            .collect::<Result<_, _>>()?;
        self.redeliver(job, messages, progress).await
    }

    /// Saves the progress.
    async fn write_down(&self, read: Job, progress: &Progress) -> Result<Stepped, StepFailed> {
        let (id, steps) = (read.id.clone(), read.steps);
        let mut current = read;
        for _ in 0..MAX_ATTEMPTS {
            progress.apply(&mut current, self.ports.clock.now());
            let written = self.ports.jobs.update(&current, None).await;
            if written.map_err(failed("jobs.update"))? == Written::Done {
                return Ok(if current.is_over() {
                    Stepped::Over
                } else {
                    Stepped::Goes
                });
            }
            match self.ports.jobs.get(&id).await.map_err(failed("jobs.get"))? {
                // it was cancelled meanwhile
                Some(job) if job.steps == steps && !job.is_over() => current = job,
                // another runner has saved this step
                Some(job) if !job.is_over() => return Ok(Stepped::Goes),
                _ => return Ok(Stepped::Over),
            }
        }
        Ok(Stepped::Goes)
    }
}
