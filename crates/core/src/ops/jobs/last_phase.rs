//! The last phase of a replay or a redrive: it delivers the newest snapshot of each story that the job has left
//! outdated, also after a cancellation.
//!
//! 1. After each delivery the job reads the ledger. If the story's head is the delivered snapshot, any newer one is
//!    recorded later, and so arrives later. Otherwise the story is *doubtful*, and the job saves it.
//! 2. The last phase waits until the archive has all that was published before that delivery. A story is in order if
//!    the consumer got its [newest snapshot](crate::ops::newest_snapshots) last, from the job or from the topic.
//!    Otherwise it is *due*. The job saves that before it delivers, so a crash cannot hide the delivery.
//! 3. The next step delivers the newest snapshots of the due stories, and checks them as in 1.
//!
//! The list is stored with the job, so it is short. When it is full, the last phase runs at once, and the job goes
//! on afterwards. In the middle of a period, a story's newest snapshot is usually still to come. So the replay of a
//! period drops its list instead, and [reads the period again](super::second_reading) at its end.

use std::time::Duration;

use futures::future::join_all;

use super::progress::{Progress, STEP_BYTES, StepFailed, count, failed, from_archive};
use super::touched::{Touched, story_of};
use crate::bus::Bus;
use crate::domain::archived::{Archived, Head};
use crate::domain::connection::Connection;
use crate::domain::job::{Doubtful, Ending, Job, LastPhase, SecondReading, Work};
use crate::domain::record::StoryKey;
use crate::domain::time::Millis;
use crate::ports::StoreError;
use crate::ports::queue_control::MAX_REDELIVERIES;

/// How far the clocks of two hosts may differ (docs/guarantees.md).
pub(super) const SKEW: Duration = Duration::from_secs(5);
/// The most doubtful stories with which a job goes on.
const MAX_DOUBTFUL: usize = 200;
/// How many stories one step decides on. Each may need two deliveries.
const STORIES_PER_STEP: usize = MAX_REDELIVERIES / 2;
/// How many stories are read at a time, with their bodies.
pub(super) const AT_ONCE: usize = 8;

impl LastPhase {
    /// Whether the job's next step belongs to this phase.
    pub(super) fn has_turn(&self) -> bool {
        self.ending.is_some()
            || self.doubtful.len() > MAX_DOUBTFUL
            || self.doubtful.iter().any(|it| it.is_due)
    }
}

impl Bus {
    /// The latest time of publication that may lie before this time of the job's clock.
    pub(super) fn allowing_for_skew(&self, time: Millis) -> Millis {
        match self.ports.capabilities.snapshots_lag {
            true => time.plus(SKEW),
            false => time,
        }
    }

    /// Lists the doubtful stories of a step, and postpones the job's end while there are any.
    pub(super) async fn note_doubtful(&self, job: &Job, progress: &mut Progress) -> Result<(), StepFailed> {
        let mut phase = progress
            .last_phase
            .take()
            .unwrap_or_else(|| job.last_phase.clone());
        let (mut touched, now) = (std::mem::take(&mut progress.touched).0, self.ports.clock.now());
        if phase.second_reading.is_some() && phase.ending.is_none() {
            touched.retain(|_, delivered| delivered.is_none());
        }
        let known = touched.iter().filter(|(_, delivered)| delivered.is_some());
        let heads = self.story_heads(&job.workspace, known.map(|(story, _)| *story).collect());
        let heads = heads.await.map_err(failed("stories.heads"))?;
        phase.doubtful.retain(|it| !touched.contains_key(&it.story));
        touched.retain(|story, delivered| delivered.is_none() || heads.get(story) != delivered.as_ref());
        let doubtful = touched
            .into_iter()
            .map(|(story, id)| Doubtful::new(story, id, now));
        phase.doubtful.extend(doubtful);

        phase.ending = phase
            .ending
            .or(progress.end.map(|state| Ending { state, at: now }));
        let is_period = matches!(job.work, Work::Replay { chosen: None, .. });
        if is_period && phase.ending.is_none() && phase.doubtful.len() > MAX_DOUBTFUL {
            (phase.doubtful, phase.second_reading) = (Vec::new(), Some(SecondReading::default()));
        }
        let is_over = phase.doubtful.is_empty() && phase.second_reading.is_none();
        progress.end = phase.ending.filter(|_| is_over).map(|ending| ending.state);
        progress.last_phase = Some(phase);
        Ok(())
    }

    /// For a cancelled job: a step that was not saved may have delivered these messages, or the first of them.
    pub(super) async fn perhaps_delivered(&self, job: &Job, heads: &[Head]) -> Result<Touched, StepFailed> {
        let stories = self.story_heads(&job.workspace, heads.iter().filter_map(story_of).collect());
        let (newest, mut touched) = (
            stories.await.map_err(failed("stories.heads"))?,
            Touched::default(),
        );
        for head in heads {
            if let Some(story) = story_of(head).filter(|story| newest.get(story) != Some(&head.message_id)) {
                touched.unknown(story);
            }
        }
        Ok(touched)
    }

    /// One step. `None`: the turn is over.
    pub(super) async fn last_phase_step(
        &self,
        job: &Job,
        consumer: &Connection,
    ) -> Result<Option<Progress>, StepFailed> {
        let phase = job.last_phase.clone();
        if phase.doubtful.is_empty() {
            self.read_period_again(job, consumer).await.map(Some)
        } else if phase.doubtful.iter().any(|it| it.is_due) {
            self.deliver_due(job, consumer, phase).await
        } else {
            self.review(job, consumer, phase).await.map(Some)
        }
    }

    /// Decides on the oldest doubtful stories: they are in order after all, or due.
    async fn review(
        &self,
        job: &Job,
        consumer: &Connection,
        mut phase: LastPhase,
    ) -> Result<Progress, StepFailed> {
        let (mut progress, mut due) = (Progress::default(), Vec::new());
        let oldest = &phase.doubtful[..STORIES_PER_STEP.min(phase.doubtful.len())];
        let until = oldest.iter().map(|it| it.at).max().unwrap_or(job.created_at);
        if !self
            .has_snapshots_until(job, self.allowing_for_skew(until))
            .await?
        {
            return Ok(progress);
        }
        for stories in oldest.chunks(AT_ONCE) {
            let needed = self
                .needed_snapshots(job, consumer, stories, &mut progress)
                .await?;
            for (doubtful, needed) in stories.iter().zip(needed) {
                let came_later = |it: &Archived| {
                    it.head.published_at > self.allowing_for_skew(doubtful.at)
                        && self.was_routed_to(consumer, &it.head)
                };
                let is_missing =
                    |it: &Archived| Some(it.head.message_id) != doubtful.delivered && !came_later(it);
                if needed.iter().any(is_missing) {
                    due.push(Doubtful {
                        is_due: true,
                        ..doubtful.clone()
                    });
                }
            }
        }
        phase.doubtful.splice(..oldest.len(), due);
        progress.last_phase = Some(phase);
        Ok(progress)
    }

    async fn deliver_due(
        &self,
        job: &Job,
        consumer: &Connection,
        mut phase: LastPhase,
    ) -> Result<Option<Progress>, StepFailed> {
        let (mut progress, mut snapshots) = (Progress::default(), Vec::<Archived>::new());
        while snapshots.len() + 2 * AT_ONCE <= MAX_REDELIVERIES
            && snapshots.iter().map(|it| it.body.len()).sum::<usize>() < STEP_BYTES
            && let due @ [_, ..] =
                &Vec::from_iter(phase.doubtful.extract_if(.., |it| it.is_due).take(AT_ONCE))[..]
        {
            for mut needed in self.needed_snapshots(job, consumer, due, &mut progress).await? {
                // A kill that the job has delivered last lacks only its archiving.
                if let [kill, _] = &needed[..]
                    && due.iter().any(|it| it.delivered == Some(kill.head.message_id))
                {
                    needed.remove(0);
                }
                snapshots.extend(needed);
            }
        }
        for snapshot in &snapshots {
            progress.touched.delivered_message(&snapshot.head);
        }
        phase.delivered += count(snapshots.len());
        progress.last_phase = Some(phase);
        let messages = snapshots
            .into_iter()
            .map(from_archive)
            .collect::<Result<_, _>>()?;
        self.redeliver(job, messages, progress).await
    }

    /// What each story needs. A damaged snapshot must not stop the other stories, so it only fails the job at its end.
    pub(super) async fn needed_snapshots(
        &self,
        job: &Job,
        consumer: &Connection,
        stories: &[Doubtful],
        progress: &mut Progress,
    ) -> Result<Vec<Vec<Archived>>, StepFailed> {
        let reads = stories.iter().map(|doubtful| async move {
            let story = StoryKey {
                workspace: job.workspace.clone(),
                digest: doubtful.story,
            };
            self.newest_snapshots(consumer, &story, doubtful.delivered).await
        });
        let needed = join_all(reads).await.into_iter().map(|read| match read {
            Ok(newest) => Ok(newest.needed()),
            Err(error @ StoreError::Internal { .. }) => {
                tracing::warn!(job_id = %job.id, %error, "cannot read a story's newest snapshot, so it stays outdated");
                progress.has_gap = true;
                Ok(Vec::new())
            }
            Err(error) => Err(failed("snapshots.get")(error)),
        });
        needed.collect()
    }

    pub(super) async fn has_snapshots_until(&self, job: &Job, time: Millis) -> Result<bool, StepFailed> {
        let is_complete = self.ports.snapshots.is_complete(&job.workspace, time).await;
        is_complete.map_err(failed("snapshots.is_complete"))
    }
}
