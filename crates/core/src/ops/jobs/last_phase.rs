//! The last phase of a replay or a redrive: it delivers the newest snapshot of each story that the job has left
//! outdated, also after a cancellation.
//!
//! 1. After each delivery the job reads the ledger. If the story's head is the delivered snapshot, any newer one is
//!    recorded later, and so arrives later. Otherwise the story is *doubtful*, and the job saves it.
//! 2. The last phase waits until the archive has all that was published before that delivery, unless the ledger
//!    confirms the story's stored snapshot. A story is in order if the consumer got [what it needs](super::needed)
//!    last, from the job or from the topic.
//!    Otherwise it is *due*. The job saves that before it delivers, so a crash cannot hide the delivery.
//! 3. The next step delivers the newest snapshots of the due stories, and checks them as in 1.
//!
//! The list is stored with the job, so it is short. When it is full, the last phase runs at once, and the job goes
//! on afterwards. In the middle of a period, a story's newest snapshot is usually still to come. So the replay of a
//! period drops its list instead, and [reads the period again](super::second_reading) at its end.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;

use super::progress::{Progress, STEP_BYTES, StepFailed, count, failed, from_archive};
use crate::bus::Bus;
use crate::domain::archived::Archived;
use crate::domain::blank_takedown::BlankTakedown;
use crate::domain::connection::Connection;
use crate::domain::job::{Doubtful, Ending, Job, LastPhase, SecondReading, Work};
use crate::domain::record::StoryKey;
use crate::domain::time::Millis;
use crate::ops::story::READS_AT_ONCE;
use crate::ports::queue_control::{MAX_REDELIVERIES, Redelivery};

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
    pub(crate) fn has_turn(&self) -> bool {
        self.ending.is_some()
            || (self.is_full() && !self.is_unbounded)
            || self.doubtful.iter().any(|it| it.is_due)
    }

    pub(super) fn is_full(&self) -> bool {
        self.doubtful.len() > MAX_DOUBTFUL
    }
}

impl Bus {
    /// The latest time of publication that may lie before this time of the job's clock.
    pub(crate) fn allowing_for_skew(&self, time: Millis) -> Millis {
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
        if is_period && phase.ending.is_none() && phase.is_full() {
            (phase.doubtful, phase.second_reading) = (Vec::new(), Some(SecondReading::default()));
        }
        let is_over = phase.doubtful.is_empty() && phase.second_reading.is_none();
        progress.end = phase.ending.filter(|_| is_over).map(|ending| ending.state);
        progress.last_phase = Some(phase);
        Ok(())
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
        let mut progress = Progress::default();
        let oldest = phase.doubtful.iter().take(STORIES_PER_STEP);
        let until = oldest.map(|it| it.at).max().unwrap_or(job.created_at);
        let is_complete = self
            .has_snapshots_until(job, self.allowing_for_skew(until))
            .await?;
        let candidates = match is_complete {
            true => phase.doubtful.iter().take(STORIES_PER_STEP).cloned().collect(),
            false => self.with_stored_head(job, &phase.doubtful).await?,
        };
        let mut decided = BTreeMap::new();
        for stories in candidates.chunks(AT_ONCE) {
            let needed = self
                .needed_snapshots(job, consumer, stories, &mut progress)
                .await?;
            for (doubtful, needed) in stories
                .iter()
                .zip(needed)
                .filter(|(_, it)| (is_complete || it.is_certain) && !it.is_undecided)
            {
                let came_later = |it: &Archived| {
                    it.head.published_at > self.allowing_for_skew(doubtful.at)
                        && self.was_routed_to(consumer, &it.head)
                };
                let is_missing =
                    |it: &Archived| Some(it.head.message_id) != doubtful.delivered && !came_later(it);
                let lacks_blank = needed
                    .blank
                    .is_some_and(|it| Some(it.message_id) != doubtful.delivered);
                decided.insert(
                    doubtful.story,
                    lacks_blank || needed.snapshots.iter().any(is_missing),
                );
            }
            if decided.len() >= STORIES_PER_STEP {
                break;
            }
        }
        phase.doubtful.retain_mut(|it| {
            it.is_due = decided.get(&it.story) == Some(&true);
            it.is_due || !decided.contains_key(&it.story)
        });
        progress.last_phase = Some(phase);
        Ok(progress)
    }

    /// The stories whose last stored snapshot is the ledger's head. They need not wait for the archive.
    async fn with_stored_head(&self, job: &Job, stories: &[Doubtful]) -> Result<Vec<Doubtful>, StepFailed> {
        let mut found = Vec::new();
        for stories in stories.chunks(READS_AT_ONCE) {
            let keys = Vec::from_iter(stories.iter().map(|it| StoryKey {
                workspace: job.workspace.clone(),
                digest: it.story,
            }));
            let stored = self.ports.snapshots.message_ids(&keys).await;
            let stored = stored.map_err(failed("snapshots.message_ids"))?;
            let heads = self.ports.stories.heads(&keys).await;
            let heads = heads.map_err(failed("stories.heads"))?;
            let is_head = stored
                .into_iter()
                .zip(heads)
                .map(|(it, head)| it.is_some() && it == head);
            found.extend(
                stories
                    .iter()
                    .zip(is_head)
                    .filter(|(_, is)| *is)
                    .map(|(it, _)| it.clone()),
            );
        }
        Ok(found)
    }

    async fn deliver_due(
        &self,
        job: &Job,
        consumer: &Connection,
        mut phase: LastPhase,
    ) -> Result<Option<Progress>, StepFailed> {
        let (mut progress, mut snapshots, mut blanks) =
            (Progress::default(), Vec::<Archived>::new(), Vec::new());
        let mut bytes = 0;
        while snapshots.len() + blanks.len() + 2 * AT_ONCE <= MAX_REDELIVERIES
            && bytes < STEP_BYTES
            && let due @ [_, ..] =
                &Vec::from_iter(phase.doubtful.extract_if(.., |it| it.is_due).take(AT_ONCE))[..]
        {
            for mut needed in self.needed_snapshots(job, consumer, due, &mut progress).await? {
                // What the job has delivered last does not come again. The story may have been due for its
                // archiving, or for a blank takedown that another job has delivered since.
                if let [first, ..] = &needed.snapshots[..]
                    && due.iter().any(|it| it.delivered == Some(first.head.message_id))
                {
                    needed.snapshots.remove(0);
                }
                let bodies = needed.snapshots.iter().map(|it| &it.body);
                bytes += bodies
                    .chain(needed.blank.iter().map(|it| &it.body))
                    .map(Bytes::len)
                    .sum::<usize>();
                snapshots.extend(needed.snapshots);
                blanks.extend(needed.blank);
            }
        }
        for snapshot in &snapshots {
            progress.touched.delivered_message(&snapshot.head);
        }
        for blank in &blanks {
            progress.touched.delivered_blank(blank);
        }
        let mut messages: Vec<_> = snapshots
            .into_iter()
            .map(from_archive)
            .collect::<Result<_, _>>()?;
        messages.extend(self.archive_blanks(job, blanks).await?);
        phase.delivered += count(messages.len());
        progress.last_phase = Some(phase);
        self.redeliver(job, messages, progress).await
    }

    async fn archive_blanks(
        &self,
        job: &Job,
        blanks: Vec<BlankTakedown>,
    ) -> Result<Vec<Redelivery>, StepFailed> {
        if blanks.is_empty() {
            return Ok(Vec::new());
        }
        let positions = self.ports.takedowns.archive(&job.workspace, &blanks).await;
        let archived = blanks
            .into_iter()
            .zip(positions.map_err(failed("takedowns.archive"))?);
        let messages = archived.map(|(blank, position)| Redelivery {
            position,
            message_id: blank.message_id,
            correlation_id: blank.correlation_id,
            body: blank.body,
            attributes: blank.attributes,
        });
        Ok(messages.collect())
    }

    pub(super) async fn has_snapshots_until(&self, job: &Job, time: Millis) -> Result<bool, StepFailed> {
        // A preview counts with the snapshots that are stored.
        if !job.is_saved() {
            return Ok(true);
        }
        let is_complete = self.ports.snapshots.is_complete(&job.workspace, time).await;
        is_complete.map_err(failed("snapshots.is_complete"))
    }
}
