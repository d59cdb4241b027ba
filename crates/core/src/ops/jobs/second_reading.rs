//! Finds the doubtful stories of a replay that had too many to list them for [its last phase](super::last_phase).
//!
//! It reads the heads of the delivered messages again, the newest first. So the first snapshot of a story that it
//! meets is the one that the consumer got last.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::try_join_all;

use super::last_phase::AT_ONCE;
use super::progress::{Progress, StepFailed, failed};
use super::touched::story_of;
use crate::bus::Bus;
use crate::domain::archived::{Head, Order, Position, Selection, TimeRange};
use crate::domain::connection::{Connection, Role};
use crate::domain::filter::Filter;
use crate::domain::job::{Doubtful, Job, SecondReading, Work};
use crate::domain::time::Millis;
use crate::ops::scan::{CHUNK, Scan};
use crate::ports::StoreError;
use crate::ports::archive::HeadQuery;

/// The limits of one step. After a restart, a story that several steps meet costs a look-up in each, so steps are long.
const STEP_HEADS: usize = 200_000;
const STEP_TIME: Duration = Duration::from_secs(2);
/// A step ends when it has found so many stories. With its last chunk, they fit into an item of DynamoDB.
const STEP_STORIES: usize = 500;
/// If no more messages have followed the replay's last one, only their stories can be outdated.
const FEW_LATER: usize = 1000;
/// How many messages of a story it lists at a time, in search of a later delivery.
const FOLLOWING: usize = 4;

/// What a replay has delivered.
struct Replayed<'a> {
    job: &'a Job,
    /// Its last message.
    end: &'a Position,
    from: Millis,
    selection: Selection,
    /// False if the consumer's filter has changed since the job began. `selection` then has no filter, and any
    /// message of it may or may not have been delivered.
    is_certain: bool,
}

impl Replayed<'_> {
    fn selects(&self, head: &Head) -> bool {
        story_of(head).is_some() && self.selection.matches(&head.attributes, &head.about)
    }
}

impl Bus {
    /// One step.
    pub(super) async fn read_period_again(
        &self,
        job: &Job,
        consumer: &Connection,
    ) -> Result<Progress, StepFailed> {
        let mut phase = job.last_phase.clone();
        if let (Some(reading), Some(ending), Some(end), Work::Replay { from, .. }, Role::Consumer(role)) = (
            phase.second_reading.take(),
            phase.ending,
            &job.position,
            &job.work,
            &consumer.role,
        ) {
            if !self
                .has_snapshots_until(job, self.allowing_for_skew(ending.at))
                .await?
            {
                return Ok(Progress::default());
            }
            let is_certain = role.former_filters.iter().all(|it| it.until < job.created_at);
            let filter = if is_certain {
                role.filter.clone()
            } else {
                Filter::default()
            };
            let replayed = Replayed {
                job,
                end,
                from: *from,
                selection: job.work.selection(filter),
                is_certain,
            };
            let (mut heads, before) = (self.outdated_deliveries(&replayed, reading.before).await)
                .map_err(failed("archive.heads"))?;
            heads.retain(|it| role.may_have_taken(&it.attributes, job.created_at, ending.at));
            phase.doubtful.extend(heads.iter().filter_map(|head| {
                let delivered = is_certain.then_some(head.message_id);
                Some(Doubtful::new(story_of(head)?, delivered, ending.at))
            }));
            phase.second_reading = before.map(|before| SecondReading { before: Some(before) });
        }
        Ok(Progress {
            last_phase: Some(phase),
            ..Progress::default()
        })
    }

    /// The next snapshots that were delivered last and are not their story's head, and where to go on.
    async fn outdated_deliveries(
        &self,
        replayed: &Replayed<'_>,
        before: Option<Position>,
    ) -> Result<(Vec<Head>, Option<Position>), StoreError> {
        let (archive, workspace) = (&self.ports.archive, &replayed.job.workspace);
        let changed = self.stories_changed_since(replayed).await?;
        if changed.as_ref().is_some_and(BTreeSet::is_empty) {
            return Ok((Vec::new(), None));
        }
        let is_first_step = before.is_none();
        let earlier = before
            .as_ref()
            .and_then(|before| self.met_stories.take(&replayed.job.id, before));
        let knows_all_met = is_first_step || earlier.is_some();
        let mut heads = match is_first_step {
            true => Vec::from_iter(archive.get(workspace, replayed.end).await?.map(|it| it.head)),
            false => Vec::new(),
        };
        let mut before = Some(before.unwrap_or_else(|| replayed.end.clone()));
        let mut scan = Scan::within(&*self.ports.clock, STEP_HEADS, STEP_TIME);
        let (mut met, mut outdated) = (earlier.unwrap_or_default(), Vec::new());
        loop {
            let mut older = archive.heads(workspace, HeadQuery::Newest(before), CHUNK).await?;
            older.retain(|head| head.published_at >= replayed.from);
            before = older.get(CHUNK - 1).map(|head| head.position.clone());
            heads.append(&mut older);
            heads.retain(|head| {
                let is_suspect = |story| changed.as_ref().is_none_or(|changed| changed.contains(&story));
                let story = story_of(head).filter(|_| replayed.selects(head));
                story.is_some_and(|story| (!replayed.is_certain || met.insert(story)) && is_suspect(story))
            });
            let newest = self
                .story_heads(workspace, heads.iter().filter_map(story_of).collect())
                .await?;
            heads.retain(|head| story_of(head).and_then(|it| newest.get(&it)) != Some(&head.message_id));
            if replayed.is_certain && !knows_all_met {
                heads = self.without_later_delivery(replayed, heads).await?;
            }
            outdated.append(&mut heads);
            if before.is_none() || outdated.len() >= STEP_STORIES || !scan.continues_after(CHUNK) {
                if let Some(before) = before.as_ref().filter(|_| knows_all_met) {
                    self.met_stories.keep(&replayed.job.id, before, met);
                }
                return Ok((outdated, before));
            }
        }
    }

    /// The only stories that can be outdated, if a short read tells. Usually a replay ends with the newest message.
    async fn stories_changed_since(
        &self,
        replayed: &Replayed<'_>,
    ) -> Result<Option<BTreeSet<[u8; 16]>>, StoreError> {
        // A story can change its correlation id within the period.
        let is_whole = replayed.is_certain && replayed.selection.correlations.is_empty();
        let Some(from) = replayed.job.position_at.filter(|_| is_whole) else {
            return Ok(None);
        };
        let to = Millis(self.allowing_for_skew(self.ports.clock.now()).0 + 1);
        let query = HeadQuery::Range(TimeRange { from, to }, Order::OldestFirst);
        let heads = self
            .ports
            .archive
            .heads(&replayed.job.workspace, query, FEW_LATER)
            .await?;
        let later = heads
            .iter()
            .rev()
            .take_while(|head| head.position != *replayed.end);
        Ok((heads.len() < FEW_LATER).then(|| later.filter_map(story_of).collect()))
    }

    /// Leaves out the stories that an earlier step has met. One that stays in error only gets its newest snapshot twice.
    async fn without_later_delivery(
        &self,
        replayed: &Replayed<'_>,
        heads: Vec<Head>,
    ) -> Result<Vec<Head>, StoreError> {
        let job = replayed.job;
        let was_delivered = |it: &Head| {
            replayed.selects(it) && (Some(it.published_at) < job.position_at || it.position == *replayed.end)
        };
        let mut last_ones = Vec::new();
        for heads in heads.chunks(AT_ONCE) {
            let checks = heads.iter().map(|head| async move {
                let (story, mut after) = (story_of(head).unwrap_or_default(), head.position.clone());
                loop {
                    let query = HeadQuery::Story(story, None, Order::OldestFirst, Some(after));
                    let mut following = self.ports.archive.heads(&job.workspace, query, FOLLOWING).await?;
                    if following.iter().any(was_delivered) {
                        return Ok::<_, StoreError>(None);
                    }
                    match following
                        .pop()
                        .filter(|it| Some(it.published_at) < job.position_at)
                    {
                        Some(last) => after = last.position,
                        None => return Ok(Some(head.clone())),
                    }
                }
            });
            last_ones.extend(try_join_all(checks).await?.into_iter().flatten());
        }
        Ok(last_ones)
    }
}
