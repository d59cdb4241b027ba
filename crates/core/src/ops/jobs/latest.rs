//! The steps of a replay of the last snapshot of each story.
//!
//! **Together with live traffic, the consumer's last snapshot of each story is the newest.** The danger
//! is a snapshot that the job has read, and that arrives behind a newer one from the topic.
//!
//! An engine that stores snapshots with their publication skips such a snapshot at its delivery. On one
//! that [lags](crate::ports::Snapshots::lags), the job starts when the store has everything that was published
//! before the job, and [its last phase](super::last_phase) repairs what it has delivered too late.

use std::collections::BTreeSet;

use futures::future::try_join_all;
use storybus_protocol::StoryType;
use storybus_protocol::id::{ConnectionId, MessageId};

use super::last_phase::{AT_ONCE, SKEW};
use super::progress::{Progress, STEP_BYTES, StepFailed, count, failed, from_archive};
use super::touched::story_of;
use super::unsaved_try::tries_may_differ;
use crate::bus::Bus;
use crate::domain::archived::{Archived, Selection};
use crate::domain::connection::{Connection, Consumer, Workspace};
use crate::domain::envelope::{is_archiving, is_takedown, read_story_type};
use crate::domain::filter::Filter;
use crate::domain::job::{Doubtful, Job, JobState, Latest, Walk, Work};
use crate::domain::kill_notice::TOMBSTONE_HEAD;
use crate::domain::record::StoryKey;
use crate::domain::time::Millis;
use crate::ops::takedowns::TakenDown;
use crate::ports::StoreError;
use crate::ports::queue_control::MAX_REDELIVERIES;
use crate::ports::snapshots::SnapshotQuery;

/// Which snapshots a replay delivers.
pub(super) struct WantedSnapshots<'a> {
    workspace: &'a Workspace,
    consumer: Option<&'a ConnectionId>,
    filter: &'a Filter,
    latest: &'a Latest,
    selection: Selection,
    began: Millis,
}

impl<'a> WantedSnapshots<'a> {
    pub(super) fn new(
        workspace: &'a Workspace,
        consumer: Option<&'a ConnectionId>,
        filter: &'a Filter,
        latest: &'a Latest,
        began: Millis,
    ) -> Self {
        let selection = latest.selection(Filter::default());
        Self {
            workspace,
            consumer,
            filter,
            latest,
            selection,
            began,
        }
    }

    pub(super) fn query(&self) -> SnapshotQuery {
        SnapshotQuery {
            stories: self.selection.stories.clone(),
            after: self.latest.after.clone(),
            begun_by: self.began,
            limit: MAX_REDELIVERIES,
            bytes: STEP_BYTES,
        }
    }

    pub(super) async fn has(&self, bus: &Bus, snapshot: &Archived) -> Result<bool, StoreError> {
        if !self.selects(bus, snapshot) {
            return Ok(false);
        }
        if self.filter.matches(&snapshot.head.attributes) {
            return Ok(true);
        }
        let recipients = bus.kill_recipients(&self.workspace.id, &snapshot.head).await?;
        Ok(self.consumer.is_some_and(|id| recipients.contains(id)))
    }

    /// Whether [an unsaved try](super::unsaved_try) may have shown the story, although this one does not deliver it.
    fn may_have_shown(
        &self,
        bus: &Bus,
        role: &Consumer,
        snapshot: &Archived,
        tries_may_differ: bool,
    ) -> bool {
        let head = &snapshot.head;
        // Then that try may have delivered its predecessor behind it.
        let is_new = bus.ports.capabilities.snapshots_lag && head.published_at.plus(SKEW) >= self.began;
        let was_wanted = || {
            role.may_have_taken(&head.attributes, self.began, bus.ports.clock.now())
                && !is_takedown(&snapshot.body)
        };
        (is_new || (tries_may_differ && was_wanted())) && self.selects(bus, snapshot)
    }

    fn selects(&self, bus: &Bus, snapshot: &Archived) -> bool {
        let head = &snapshot.head;
        let is_wanted = match bus.ports.capabilities.snapshots_lag {
            // It came live. (On an engine that lags, a step that was not saved may have delivered its
            // predecessor behind it. So there it is delivered, even if it ends the story.)
            false if head.published_at > self.began => false,
            true if head.published_at.plus(SKEW) >= self.began => true,
            _ => !(self.latest.skip_ended && is_terminal(snapshot)),
        };
        is_wanted
            && bus.keeps_snapshot(self.workspace, snapshot)
            && self.selection.matches(&head.attributes, &head.about)
    }
}

pub(super) fn is_terminal(snapshot: &Archived) -> bool {
    read_story_type(&snapshot.body).is_some_and(StoryType::is_terminal)
}

impl Bus {
    /// One step. `None`: the turn is over.
    pub(super) async fn replay_latest(
        &self,
        job: &Job,
        (consumer, role): (&Connection, &Consumer),
        latest: &Latest,
    ) -> Result<Option<Progress>, StepFailed> {
        let (mut next, mut progress) = (latest.clone(), Progress::default());
        let lags = self.ports.capabilities.snapshots_lag;
        let may_walk = match latest.walk {
            Walk::Over => false,
            _ if job.cancel_requested || latest.after.is_some() => true,
            Walk::All => self.has_snapshots_until(job, job.created_at).await?,
        };
        let mut snapshots = match may_walk {
            true => {
                self.walk_on(job, (consumer, role), &mut next, &mut progress)
                    .await?
            }
            false => Vec::new(),
        };
        if job.cancel_requested {
            // A step that was not saved may have delivered these, or their predecessors behind them.
            let heads = snapshots.drain(..).map(|snapshot| snapshot.head);
            let (heads, listed) = (Vec::from_iter(heads.filter(|_| lags)), progress.touched);
            next = latest.clone();
            progress = Progress::end(JobState::Cancelled);
            progress.touched = self.perhaps_delivered(job, &heads).await?;
            progress.touched.0.extend(listed.0);
            let changed = heads
                .iter()
                .filter(|it| it.published_at.plus(SKEW) >= job.created_at);
            changed
                .filter_map(story_of)
                .for_each(|story| progress.touched.unknown(story));
        } else {
            progress.end = (next.walk == Walk::Over).then_some(JobState::Done);
        }
        let hidden = self.with_hidden_kill(job, consumer, &snapshots).await?;
        // The last phase delivers those after their kill. An inbox would skip a kill that came second.
        snapshots.retain(|it| story_of(&it.head).is_none_or(|story| !hidden.contains(&story)));
        progress.moved = count(snapshots.len());
        for snapshot in snapshots.iter().filter(|_| lags) {
            progress.touched.delivered_message(&snapshot.head);
        }
        let stored = next.doubtful.drain(..).map(|doubtful| doubtful.story);
        hidden
            .into_iter()
            .chain(stored)
            .for_each(|story| progress.touched.unknown(story));
        progress.work = Some(Work::Latest(next));
        let messages = snapshots
            .into_iter()
            .map(from_archive)
            .collect::<Result<_, _>>()?;
        self.redeliver(job, messages, progress).await
    }

    /// The archived stories among these that were killed or spiked first. A consumer that has missed that still shows them.
    async fn with_hidden_kill(
        &self,
        job: &Job,
        consumer: &Connection,
        snapshots: &[Archived],
    ) -> Result<Vec<[u8; 16]>, StepFailed> {
        let archived = snapshots.iter().filter(|it| is_archiving(&it.body));
        let archived =
            archived.filter_map(|it| Some(Doubtful::new(story_of(&it.head)?, None, job.created_at)));
        let mut hidden = Vec::new();
        for stories in Vec::from_iter(archived).chunks(AT_ONCE) {
            let needed = self
                .needed_snapshots(job, consumer, stories, &mut Progress::default())
                .await?;
            let with_kill = stories
                .iter()
                .zip(needed)
                .filter(|(_, needed)| needed.snapshots.len() > 1);
            hidden.extend(with_kill.map(|(doubtful, _)| doubtful.story));
        }
        Ok(hidden)
    }

    /// Leaves out the snapshots of stories that are taken down, and returns those stories. Such a snapshot is still
    /// the last one if the takedown was never published, is on its way to the store, or belongs to a running erasure.
    async fn withhold_taken_down(
        &self,
        job: &Job,
        snapshots: &mut Vec<Archived>,
    ) -> Result<BTreeSet<[u8; 16]>, StepFailed> {
        let stories = snapshots.iter().filter_map(|it| story_of(&it.head)).collect();
        let heads = self.story_heads(&job.workspace, stories).await;
        let heads = heads.map_err(failed("stories.heads"))?;
        let replaced_story = |it: &Archived| {
            let is_replaced =
                |story: &_| heads.get(story) != Some(&it.head.message_id) && !is_takedown(&it.body);
            story_of(&it.head).filter(is_replaced)
        };
        let replaced = snapshots.iter().filter_map(replaced_story).collect();
        let taken_down = self.taken_down_among(job, replaced).await?;
        let mut withheld = BTreeSet::from_iter(taken_down.iter().map(|it| it.key.digest));
        let tombstones = heads
            .iter()
            .filter(|(_, head)| **head == MessageId::from_bytes(TOMBSTONE_HEAD));
        withheld.extend(tombstones.map(|(story, _)| story));
        snapshots.retain(|it| story_of(&it.head).is_none_or(|story| !withheld.contains(&story)));
        Ok(withheld)
    }

    /// The stories among these that end with a blank takedown. The filter has left out their last snapshot.
    async fn needing_blanks(
        &self,
        job: &Job,
        consumer: &Connection,
        stories: &[[u8; 16]],
    ) -> Result<Vec<[u8; 16]>, StoreError> {
        let mut found = Vec::new();
        for stories in stories.chunks(AT_ONCE) {
            let checks = stories.iter().map(|&digest| async move {
                let key = StoryKey {
                    workspace: job.workspace.clone(),
                    digest,
                };
                let Some(story) = TakenDown::read(&*self.ports.stories, &key).await? else {
                    return Ok::<_, StoreError>(None);
                };
                let doubtful = Doubtful::new(digest, None, job.created_at);
                let blank = self.blank_for(job, consumer, &doubtful, &story).await?;
                Ok(blank.map(|_| digest))
            });
            found.extend(try_join_all(Vec::from_iter(checks)).await?.into_iter().flatten());
        }
        Ok(found)
    }

    /// Reads the next part of the walk, and returns what is to be delivered of it.
    async fn walk_on(
        &self,
        job: &Job,
        (consumer, role): (&Connection, &Consumer),
        latest: &mut Latest,
        progress: &mut Progress,
    ) -> Result<Vec<Archived>, StepFailed> {
        let workspace = self.ports.workspaces.get(&job.workspace).await;
        let Some(workspace) = workspace.map_err(failed("workspaces.get"))? else {
            latest.walk = Walk::Over;
            return Ok(Vec::new());
        };
        let wanted = WantedSnapshots::new(
            &workspace,
            job.consumer.as_ref(),
            &role.filter,
            latest,
            job.created_at,
        );
        let part = self.ports.snapshots.read(&job.workspace, &wanted.query()).await;
        let part = part.map_err(failed("snapshots.read"))?;
        let last = part.snapshots.last().map(|last| last.head.position.clone());
        progress.scanned = count(part.snapshots.len());
        progress.has_gap = part.has_gap;
        let (mut snapshots, mut left_out, mut unsure) = (Vec::new(), Vec::new(), BTreeSet::new());
        for snapshot in part.snapshots {
            let is_wanted = wanted.has(self, &snapshot).await.map_err(failed("stories.get"))?;
            if (job.cancel_requested || !is_wanted)
                && wanted.may_have_shown(self, role, &snapshot, tries_may_differ(job, consumer))
            {
                unsure.extend(story_of(&snapshot.head));
            }
            if is_wanted {
                snapshots.push(snapshot);
            } else if wanted.selects(self, &snapshot) && is_terminal(&snapshot) {
                left_out.extend(story_of(&snapshot.head));
            }
        }
        if !job.cancel_requested {
            let blanks = self.needing_blanks(job, consumer, &left_out).await;
            let blanks = blanks.map_err(failed("takedowns.get"))?;
            let withheld = self.withhold_taken_down(job, &mut snapshots).await?;
            (withheld.into_iter().chain(blanks)).for_each(|story| progress.touched.unknown(story));
        }
        for story in self.taken_down_among(job, unsure).await? {
            progress.touched.unknown(story.key.digest);
        }
        let takes_lost = !latest.skip_ended && latest.correlation_ids.is_empty() && !job.cancel_requested;
        if let Some(queue) = job.queue().filter(|_| last.is_none() && takes_lost) {
            let lost = self
                .assign_lost_takedowns(job, &queue, &wanted.selection.stories)
                .await;
            for story in lost.map_err(failed("takedowns.write"))? {
                progress.touched.unknown(story);
            }
        }
        latest.permille = latest.permille.max(part.permille);
        if last.is_none() {
            latest.walk = Walk::Over;
        }
        latest.after = last;
        Ok(snapshots)
    }
}
