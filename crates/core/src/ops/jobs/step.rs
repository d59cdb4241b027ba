//! One step of a job: deliver messages, save the progress, and remove delivered dead letters.
//!
//! **A crash at any point skips nothing and counts nothing twice.** A step delivers first and saves
//! the progress afterwards. If it ends in between, the next step delivers the same messages again.
//! The queue takes each once, because it knows the job and the position, and then they are counted.
//! A cancellation or a new filter [makes the two tries differ](super::unsaved_try).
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
//!
//! **No story stays outdated.** However a job ends, [its last phase](super::last_phase) comes first.
//! If the filter changes between two tries of a step, that holds only for stories that are taken down.

use storybus_protocol::id::JobId;

use super::MAX_ATTEMPTS;
use super::progress::{Progress, STEP_BYTES, StepFailed, Stepped, count, failed, from_archive};
use super::redrive_step::Redrive;
use super::touched::Touched;
use super::unsaved_try::filters_during;
use crate::bus::Bus;
use crate::domain::archived::{Archived, Selection, TimeRange};
use crate::domain::connection::{Connection, Role};
use crate::domain::delivery::QueueKey;
use crate::domain::filter::Filter;
use crate::domain::job::{ChosenMessages, Job, JobState, Work};
use crate::ports::archive::PartLimits;
use crate::ports::ledger::Written;
use crate::ports::queue_control::MAX_REDELIVERIES;

/// The most messages that one step of a replay looks at.
const STEP_SCANNED: usize = 10_000;

/// A replay's period, and its messages if they were chosen by their ids.
type ReplaySource<'a> = (TimeRange, Option<&'a ChosenMessages>);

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
        if let Work::Erasure(erasure) = &job.work {
            return self.erase(job, erasure.clone()).await;
        }
        let Some(queue) = job.queue() else {
            return Ok(Some(Progress::no_queue(job)));
        };
        let consumer = self.ports.connections.get(&queue.consumer).await;
        let consumer = consumer.map_err(failed("connections.get"))?;
        let Some(consumer) = &consumer else {
            return Ok(Some(Progress::no_queue(job)));
        };
        let is_being_purged = self.is_being_purged(&queue).await;
        if is_being_purged.map_err(failed("queue_control.purged_at"))? {
            return Ok(Some(Progress::default()));
        }
        let Some(mut progress) = self.next_delivery(job, consumer).await? else {
            return Ok(None);
        };
        self.note_doubtful(job, &mut progress).await?;
        Ok(Some(progress))
    }

    /// One step of a replay or a redrive. `None`: the turn is over.
    pub(super) async fn next_delivery(
        &self,
        job: &Job,
        consumer: &Connection,
    ) -> Result<Option<Progress>, StepFailed> {
        let (Some(queue), Role::Consumer(role)) = (job.queue(), &consumer.role) else {
            return Ok(Some(Progress::no_queue(job)));
        };
        match &job.work {
            _ if job.last_phase.has_turn() => self.last_phase_step(job, consumer).await,
            Work::Redrive {
                message_ids,
                filter,
                reason_digest,
                ..
            } => {
                let redrive = Redrive {
                    chosen: message_ids.as_deref(),
                    filter,
                    reason_digest: reason_digest.as_deref(),
                };
                self.redrive(job, (&queue, consumer), redrive).await
            }
            Work::Latest(latest) => self.replay_latest(job, (consumer, role), latest).await,
            Work::Erasure(_) => Ok(None),
            Work::Replay { from, to, chosen, .. } => {
                let source = (TimeRange { from: *from, to: *to }, chosen.as_ref());
                let (progress, messages) = self.next_of_replay(job, source, &role.filter).await?;
                let mut unsure = Touched::default();
                for former in filters_during(job, role) {
                    let former = former.widest().cloned().unwrap_or_default();
                    let (_, earlier) = self.next_of_replay(job, source, &former).await?;
                    let listed =
                        self.under_former_filter(job, (&former, &earlier), (&role.filter, &messages));
                    unsure.0.extend(listed.await?.0);
                }
                let mut progress = self.replay(job, progress, messages).await?;
                if let Some(progress) = &mut progress {
                    progress.touched.0.extend(unsure.0);
                }
                Ok(progress)
            }
        }
    }

    /// The next messages of a replay that pass this filter.
    async fn next_of_replay(
        &self,
        job: &Job,
        (range, chosen): ReplaySource<'_>,
        filter: &Filter,
    ) -> Result<(Progress, Vec<Archived>), StepFailed> {
        let selection = job.work.selection(filter.clone());
        match chosen {
            Some(chosen) => self.next_chosen(job, chosen, &selection).await,
            None => self.next_of_period(job, range, &selection).await,
        }
    }

    /// The next messages of a period, and the progress that their delivery makes.
    async fn next_of_period(
        &self,
        job: &Job,
        range: TimeRange,
        selection: &Selection,
    ) -> Result<(Progress, Vec<Archived>), StepFailed> {
        let limits = PartLimits {
            messages: MAX_REDELIVERIES,
            scanned: STEP_SCANNED,
            bytes: STEP_BYTES,
        };
        let (archive, after) = (&self.ports.archive, job.position.as_ref());
        let part = match job.cancel_requested || !job.is_saved() {
            true => archive.read_stored(&job.workspace, range, after, selection, limits),
            false => archive.read(&job.workspace, range, after, selection, limits),
        };
        let part = part.await.map_err(failed("archive.read"))?;
        let mut progress = Progress {
            scanned: part.scanned,
            moved: count(part.messages.len()),
            position: part.last,
            position_at: part.last_at,
            has_gap: part.has_gap,
            end: part.end.then_some(JobState::Done),
            ..Progress::default()
        };
        for message in &part.messages {
            progress.touched.delivered_message(&message.head);
        }
        Ok((progress, part.messages))
    }

    /// Delivers the messages of a replay's step, unless the job is cancelled.
    async fn replay(
        &self,
        job: &Job,
        progress: Progress,
        messages: Vec<Archived>,
    ) -> Result<Option<Progress>, StepFailed> {
        if job.cancel_requested {
            let heads = Vec::from_iter(messages.into_iter().map(|message| message.head));
            return Ok(Some(Progress {
                touched: self.perhaps_delivered(job, &heads).await?,
                ..Progress::end(JobState::Cancelled)
            }));
        }
        let messages = messages.into_iter().map(from_archive).collect::<Result<_, _>>()?;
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
