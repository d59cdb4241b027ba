//! Notes in the entries what jobs and dead letters do to a takedown.
//!
//! A job that delivers a story again may bring it back at the consumer, until the takedown behind it is
//! acknowledged. So that delivery is followed like the first one.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::try_join_all;
use storybus_protocol::StoryType;
use storybus_protocol::admin::MissingReason;
use storybus_protocol::id::{ConnectionId, MessageId};

use super::change_entries;
use super::standing::{Publication, TakenDown};
use crate::bus::Bus;
use crate::domain::blank_takedown::{is_blank_takedown, is_made_from};
use crate::domain::connection::Connection;
use crate::domain::delivery::QueueKey;
use crate::domain::envelope::{read_story_type, read_takedown};
use crate::domain::job::{Job, Work};
use crate::domain::message::{About, Attributes};
use crate::domain::open_takedown::{Lacking, OpenTakedown, Stage, TakedownDelivery, Unexamined};
use crate::domain::record::{StoryKey, Token};
use crate::domain::time::Millis;
use crate::ops::story::READS_AT_ONCE;
use crate::ports::queue_control::Redelivery;
use crate::ports::{StoreError, Stories, Takedowns};

/// What one step of a job has delivered of a story that is taken down.
struct Delivered {
    story: TakenDown,
    /// Its takedowns and archivings, in their order.
    messages: Vec<(MessageId, StoryType)>,
    publication: Publication,
}

/// One step of a job, as far as it concerns takedowns.
struct Step<'a> {
    bus: &'a Bus,
    job: &'a Job,
    consumer: &'a Connection,
    mark: &'a str,
    now: Millis,
}

impl Step<'_> {
    /// Whether it walks through the last snapshots, and so has not brought the story back. Where those lag, a try
    /// that was not saved may have delivered the story behind a takedown that is newer than the job.
    fn is_harmless_walk(&self, story: &TakenDown) -> bool {
        let (bus, job) = (self.bus, self.job);
        let may_race =
            bus.ports.capabilities.snapshots_lag && bus.allowing_for_skew(story.at()) >= job.created_at;
        matches!(job.work, Work::Latest(_)) && !job.last_phase.has_turn() && !may_race
    }

    fn needs_blank(&self) -> Stage {
        Stage::NeedsBlank {
            job: Some(self.job.id.clone()),
        }
    }

    /// The consumer's stage after the delivery of a takedown.
    fn after_takedown(
        &self,
        story: &TakenDown,
        message_id: MessageId,
        stage: Option<&Stage>,
    ) -> Option<Stage> {
        let delivery = TakedownDelivery {
            message_id,
            redelivery: Some(self.mark.to_owned()),
            // An earlier try of this step may have delivered it.
            after: self.job.created_at,
            by: self.now,
        };
        let is_redrive = matches!(self.job.work, Work::Redrive { .. }) && !self.job.last_phase.has_turn();
        Some(match stage {
            None if self.is_harmless_walk(story) => return None,
            None => Stage::Queued(vec![delivery]),
            Some(_) if story.is_newest(message_id) => Stage::Queued(vec![delivery]),
            // Behind the archiving it cannot replace the delivery that an inbox needs.
            Some(Stage::Queued(queued)) if !is_redrive => {
                Stage::Queued(queued.iter().take(1).cloned().chain([delivery]).collect())
            }
            Some(_) => self.needs_blank(),
        })
    }

    /// The same after the delivery of the story's archiving, which must not hide its takedown.
    fn after_archiving(&self, delivered: &Delivered, stage: Option<&Stage>) -> Option<Stage> {
        let Delivered {
            story, publication, ..
        } = delivered;
        let has_covered = match &self.job.work {
            _ if self.job.last_phase.has_turn() => true,
            Work::Replay { from, chosen, .. } => {
                chosen.is_none() && matches!(publication, Publication::At(at) if from <= at)
            }
            _ => false,
        };
        let could_deliver = story.passes(self.consumer) && *publication != Publication::Never;
        let has_takedown = match stage {
            Some(Stage::Queued(_)) => {
                could_deliver || delivered.messages.iter().any(|(id, _)| *id == story.message_id)
            }
            Some(Stage::Lost(_) | Stage::NeedsBlank { .. }) => false,
            None => could_deliver && (has_covered || story.was_followed_to(self.consumer, *publication)),
        };
        (!has_takedown && *publication != Publication::Undecided).then(|| self.needs_blank())
    }
}

/// The story and the type of a takedown or an archiving.
fn ended_story(attributes: &Attributes, body: &[u8]) -> Option<([u8; 16], StoryType)> {
    let snapshot = (attributes.is_snapshot() || is_blank_takedown(attributes)).then_some(body)?;
    let story_type = read_story_type(snapshot).filter(|it| it.is_terminal())?;
    Some((About::of_message(body, attributes).story?, story_type))
}

impl Bus {
    /// Follows the takedowns among the messages that a job has just delivered. Returns the stories for
    /// which it must deliver a blank takedown too.
    pub(crate) async fn note_job_deliveries(
        &self,
        job: &Job,
        (queue, mark): (&QueueKey, &str),
        messages: &[Redelivery],
    ) -> Result<BTreeSet<[u8; 16]>, StoreError> {
        let mut ended = BTreeMap::<[u8; 16], Vec<_>>::new();
        for message in messages {
            if let Some((story, story_type)) = ended_story(&message.attributes, &message.body) {
                ended
                    .entry(story)
                    .or_default()
                    .push((message.message_id, story_type));
            }
        }
        let (mut delivered, mut need_blanks) = (BTreeMap::new(), BTreeSet::new());
        for stories in Vec::from_iter(ended).chunks(READS_AT_ONCE) {
            let reads = stories
                .iter()
                .map(|(digest, ids)| self.read_delivered(job, *digest, ids));
            let found = try_join_all(Vec::from_iter(reads)).await?.into_iter().flatten();
            delivered.extend(found.map(|it| (it.story.key.clone(), it)));
        }
        let consumer = match delivered.is_empty() {
            true => None,
            false => self.ports.connections.get(&queue.consumer).await?,
        };
        let Some(consumer) = &consumer else {
            return Ok(need_blanks);
        };
        let now = self.ports.clock.now();
        let step = Step {
            bus: self,
            job,
            consumer,
            mark,
            now,
        };
        let stories = delivered.keys().cloned().collect();
        change_entries(&*self.ports.takedowns, stories, self.fresh_token(), |entry| {
            if let Some(delivered) = delivered.get(&entry.story)
                && self.note_in_entry(&step, delivered, entry)
            {
                need_blanks.insert(entry.story.digest);
            }
        })
        .await?;
        Ok(need_blanks)
    }

    async fn read_delivered(
        &self,
        job: &Job,
        digest: [u8; 16],
        messages: &[(MessageId, StoryType)],
    ) -> Result<Option<Delivered>, StoreError> {
        let key = StoryKey {
            workspace: job.workspace.clone(),
            digest,
        };
        let Some(story) = TakenDown::read(&*self.ports.stories, &key).await? else {
            return Ok(None);
        };
        // Without an archiving, each delivery of the takedown replaces the earlier ones, whatever they were.
        let publication = match story.is_archived() {
            true => self.publication_for(job, &story).await?,
            false => Publication::Undecided,
        };
        Ok(Some(Delivered {
            story,
            messages: messages.to_vec(),
            publication,
        }))
    }

    /// Returns whether the job must deliver a blank takedown.
    fn note_in_entry(&self, step: &Step<'_>, delivered: &Delivered, entry: &mut OpenTakedown) -> bool {
        let (story, id) = (&delivered.story, &step.consumer.id);
        let is_current = entry.progress.is_about(story.message_id);
        let mut lacking = entry.progress.lacking.get(id).filter(|_| is_current).cloned();
        // The round may not have listed the consumers yet.
        let is_unlisted = entry.unexamined.is_some_and(|unexamined| {
            unexamined == Unexamined::Takedown
                || (story.archiving_reaches(step.consumer, step.now)
                    && !story.was_followed_to(step.consumer, delivered.publication))
        });
        if is_unlisted {
            lacking.get_or_insert_with(|| self.first_stage(story, step.consumer, delivered.publication));
        }
        let mut has_changed = false;
        for &(message, story_type) in &delivered.messages {
            let stage = lacking.as_ref().map(|it| &it.stage);
            let next = if message == story.message_id || is_made_from(message, story.head()) {
                step.after_takedown(story, message, stage)
            } else if story_type == StoryType::Archived {
                step.after_archiving(delivered, stage)
            } else if matches!(stage, Some(Stage::Queued(it)) if it.iter().any(|it| it.message_id == message))
            {
                // A blank takedown that was dead, and that the story's archiving has overtaken.
                Some(step.needs_blank())
            } else {
                None
            };
            if let Some(next) = next {
                let new = || Lacking::new(step.now, next.clone());
                lacking.get_or_insert_with(new).try_again(next);
                has_changed = true;
            }
        }
        let Some(lacking) = lacking.filter(|_| has_changed) else {
            return false;
        };
        let needs_blank = lacking.stage == step.needs_blank();
        entry.progress.of(story.message_id).insert(id.clone(), lacking);
        needs_blank
    }

    /// Follows the kill of an erased story for these consumers. It replaces the story's earlier takedown.
    pub(crate) async fn note_erasure_deliveries(
        &self,
        story: &StoryKey,
        consumers: &[ConnectionId],
        delivery: TakedownDelivery,
    ) -> Result<(), StoreError> {
        let stories = vec![story.clone()];
        change_entries(&*self.ports.takedowns, stories, self.fresh_token(), |entry| {
            entry.unexamined = None;
            let lacking = entry.progress.of(delivery.message_id);
            let queued = Lacking::new(delivery.by, Stage::Queued(vec![delivery.clone()]));
            lacking.extend(consumers.iter().map(|id| (id.clone(), queued.clone())));
        })
        .await
    }

    /// Asks a replay of the latest for the takedowns that its consumer has lost, and that its walk has not
    /// delivered. Returns their stories.
    pub(crate) async fn assign_lost_takedowns(
        &self,
        job: &Job,
        queue: &QueueKey,
        stories: &[[u8; 16]],
    ) -> Result<Vec<[u8; 16]>, StoreError> {
        let assigned = Stage::NeedsBlank {
            job: Some(job.id.clone()),
        };
        let is_lost = |it: &Lacking| matches!(it.stage, Stage::Lost(_)) || it.stage == assigned;
        let mut lost = self.open_takedowns(Some(&queue.workspace), stories).await?;
        lost.retain(|entry| entry.progress.lacking.get(&queue.consumer).is_some_and(is_lost));
        let lost = Vec::from_iter(lost.into_iter().map(|entry| entry.story));
        change_entries(
            &*self.ports.takedowns,
            lost.clone(),
            self.fresh_token(),
            |entry| {
                if let Some(lacking) = entry
                    .progress
                    .lacking
                    .get_mut(&queue.consumer)
                    .filter(|it| is_lost(it))
                {
                    lacking.try_again(assigned.clone());
                }
            },
        )
        .await?;
        // A job's list is short. The round sends the rest when the job is over.
        Ok(lost.iter().take(super::PAGE).map(|story| story.digest).collect())
    }
}

/// For an engine that cannot look into its queues: notes that a message is becoming a dead letter. The
/// round may have taken it for acknowledged, because a queue's measured age leaves out a message that
/// keeps failing. `version` must be new.
///
/// # Errors
///
/// A store has failed, and the call must be repeated.
pub async fn note_dead_takedown(
    (stories, takedowns): (&dyn Stories, &dyn Takedowns),
    queue: &QueueKey,
    (attributes, body): (&Attributes, &[u8]),
    delivery: TakedownDelivery,
    version: Token,
) -> Result<(), StoreError> {
    let Some(digest) =
        read_takedown(attributes, body).and_then(|_| About::of_message(body, attributes).story)
    else {
        return Ok(());
    };
    let key = StoryKey {
        workspace: queue.workspace.clone(),
        digest,
    };
    let story = TakenDown::read(stories, &key).await?;
    let counts = |story: &TakenDown| delivery.message_id == story.message_id || is_blank_takedown(attributes);
    let Some(story) = story.filter(counts) else {
        return Ok(());
    };
    let is_it = |it: &TakedownDelivery| {
        (it.message_id, &it.redelivery) == (delivery.message_id, &delivery.redelivery)
    };
    change_entries(takedowns, vec![key], version, |entry| {
        let new = || Lacking::new(delivery.by, Stage::Queued(vec![delivery.clone()]));
        let lacking = entry.progress.of(story.message_id);
        let lacking = lacking.entry(queue.consumer.clone()).or_insert_with(new);
        // Otherwise a later delivery is followed in its place.
        if matches!(&lacking.stage, Stage::Queued(queued) if queued.iter().any(is_it)) {
            match story.is_newest(delivery.message_id) {
                true => lacking.lose(delivery.clone(), MissingReason::DeadLetter),
                false => lacking.try_again(Stage::NeedsBlank { job: None }),
            }
        }
    })
    .await
}
