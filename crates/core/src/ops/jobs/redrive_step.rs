//! The steps of a redrive, before [its last phase](super::last_phase).

use std::collections::{BTreeSet, HashMap};

use futures::future::join_all;
use storybus_protocol::id::MessageId;

use super::last_phase::AT_ONCE;
use super::progress::{Progress, STEP_BYTES, StepFailed, count, failed, from_dead_letter, mark};
use super::touched::Touched;
use super::unsaved_try::has_changed_filter;
use crate::bus::Bus;
use crate::domain::archived::Position;
use crate::domain::connection::Connection;
use crate::domain::dead_letter::{Cause, DeadLetter, DeadLetterFilter, reason_digest};
use crate::domain::delivery::QueueKey;
use crate::domain::envelope::is_archiving;
use crate::domain::job::{Job, JobState, Work};
use crate::domain::record::StoryKey;
use crate::ops::scan::CHUNK;
use crate::ports::StoreError;
use crate::ports::dead_letters::{DeadLetterLimits, Wanted};
use crate::ports::queue_control::MAX_REDELIVERIES;

/// The members of [`Work::Redrive`] that select its dead letters.
pub(super) struct Redrive<'a> {
    pub(super) chosen: Option<&'a [MessageId]>,
    pub(super) filter: &'a DeadLetterFilter,
    pub(super) reason_digest: Option<&'a str>,
}

impl Bus {
    /// One step. `None`: the turn is over.
    pub(super) async fn redrive(
        &self,
        job: &Job,
        (queue, consumer): (&QueueKey, &Connection),
        redrive: Redrive<'_>,
    ) -> Result<Option<Progress>, StepFailed> {
        let (mut filter, mut is_exhausted) = (redrive.filter.clone(), job.exhausted);
        if let Some(digest) = redrive.reason_digest.filter(|_| !is_exhausted) {
            filter.cause = self.cause_with_digest(job, queue, digest).await?;
            is_exhausted = filter.cause.is_none();
        }
        let (ending, chosen) = (job.cancel_requested || is_exhausted, redrive.chosen);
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
        self.deliver_letters(job, consumer, taken, position).await
    }

    /// Delivers the letters that a step has taken up to `position`, unless the job leaves them out as outdated.
    pub(super) async fn deliver_letters(
        &self,
        job: &Job,
        consumer: &Connection,
        mut taken: Vec<DeadLetter>,
        position: Option<Position>,
    ) -> Result<Option<Progress>, StepFailed> {
        let (scanned, met) = (
            count(taken.len()),
            taken.iter().map(|letter| letter.message_id).collect(),
        );
        let mut touched = Touched::default();
        if matches!(
            job.work,
            Work::Redrive {
                skip_outdated: true,
                ..
            }
        ) {
            // A try that was not saved may have needed other letters under the former filter.
            if has_changed_filter(job, consumer) {
                let stories = taken.iter().filter_map(DeadLetter::story).collect();
                for story in self.taken_down_among(job, stories).await? {
                    touched.unknown(story.key.digest);
                }
            }
            // They stay taken until the job ends and releases them.
            let skipped = self.skip_replaced(job, consumer, &mut taken).await;
            for story in skipped.map_err(failed("stories.get"))? {
                touched.unknown(story);
            }
        }
        let uncertain = touched.stories();
        for letter in &taken {
            if let Some(story) = letter.story().filter(|story| !uncertain.contains(story)) {
                touched.delivered_singly(job, story, letter.message_id, is_archiving(&letter.body));
            }
        }
        let progress = Progress {
            scanned,
            moved: count(taken.len()),
            position,
            unremoved: taken.iter().map(|letter| letter.position.clone()).collect(),
            met,
            touched,
            ..Progress::default()
        };
        let messages = taken
            .into_iter()
            .map(from_dead_letter)
            .collect::<Result<_, _>>()?;
        self.redeliver(job, messages, progress).await
    }

    /// Leaves out the snapshots that the consumer does not need any more. It does need the newest one that its filter
    /// passes, and a kill whose story was only archived since.
    ///
    /// Returns the stories that have changed since the job began, or whose newest snapshot is not stored yet. A step
    /// that was not saved may have judged those otherwise, so they are left to the last phase. So are the stories whose
    /// newest snapshot was not routed to the consumer.
    async fn skip_replaced(
        &self,
        job: &Job,
        consumer: &Connection,
        letters: &mut Vec<DeadLetter>,
    ) -> Result<Vec<[u8; 16]>, StoreError> {
        let outdated = self.outdated(&job.workspace, letters).await?;
        let stories = letters
            .iter()
            .zip(&outdated)
            .filter(|(_, is_outdated)| **is_outdated);
        let snapshots = Vec::from_iter(stories.filter_map(|(it, _)| Some((it.story()?, it.message_id))));
        let heads = self.newest_published_of(&job.workspace, &snapshots).await?;
        let stories = BTreeSet::from_iter(snapshots.into_iter().map(|(story, _)| story));
        let (mut ends, mut uncertain) = (HashMap::new(), Vec::new());
        for digests in Vec::from_iter(stories).chunks(AT_ONCE) {
            let reads = digests.iter().map(|&digest| async move {
                let workspace = job.workspace.clone();
                self.newest_snapshots(consumer, &StoryKey { workspace, digest }, None)
                    .await
            });
            for (story, read) in digests.iter().zip(join_all(reads).await) {
                let newest = match read {
                    // A damaged snapshot must not stop the other stories.
                    Err(error @ StoreError::Internal { .. }) => {
                        tracing::warn!(job_id = %job.id, %error, "cannot read a story's newest snapshot");
                        continue;
                    }
                    read => read?,
                };
                let is_settled = newest.last.as_ref().is_none_or(|last| {
                    heads.get(story) == Some(&last.message_id)
                        && self.allowing_for_skew(last.published_at) <= job.created_at
                });
                let (has_content, needed) = (newest.content.is_some(), newest.needed());
                let is_lacking = needed.iter().any(|it| {
                    !self.was_routed_to(consumer, &it.head)
                        && letters
                            .iter()
                            .all(|letter| letter.message_id != it.head.message_id)
                });
                uncertain.extend((!is_settled || is_lacking).then_some(*story));
                let needed = Vec::from_iter(needed.into_iter().map(|it| it.head.message_id));
                ends.insert(*story, (has_content, needed));
            }
        }
        let mut outdated = outdated.into_iter();
        letters.retain(|letter| {
            outdated.next() != Some(true)
                || match letter.story().and_then(|story| ends.get(&story)) {
                    Some((_, needed)) if needed.contains(&letter.message_id) => true,
                    Some((true, _)) => false,
                    _ => letter.takedown().is_some(),
                }
        });
        Ok(uncertain)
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
}
