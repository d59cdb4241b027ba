//! The round that follows each open takedown. A host takes it every few seconds or minutes.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use futures::future::join_all;
use storybus_protocol::admin::{MAX_STORY_ID, MissingReason};
use storybus_protocol::id::{ConnectionId, JobId, WorkspaceId};

use super::PAGE;
use super::evidence::{DrainedUntil, Evidence, Outcome};
use super::standing::{Publication, TakenDown, route_to};
use crate::bus::Bus;
use crate::domain::connection::Connection;
use crate::domain::delivery::QueueKey;
use crate::domain::job::Job;
use crate::domain::open_takedown::{Lacking, OpenTakedown, Stage, Unexamined};
use crate::domain::record::StoryKey;
use crate::domain::time::Millis;
use crate::ports::ledger::Written;
use crate::ports::takedowns::TakedownQuery;
use crate::ports::{Memo, StoreError};

/// A takedown that is not acknowledged for so long is reported.
const PATIENCE: Duration = Duration::from_mins(15);
/// How many entries or queues are examined at a time.
const AT_ONCE: usize = 16;
/// The shortest pause before the round repeats a job that has not delivered a blank takedown.
const JOB_PAUSE: Duration = Duration::from_secs(5);

/// What a round reads once for a workspace.
struct WorkspaceView {
    consumers: Vec<Connection>,
    drained: DrainedUntil,
}

/// An entry as the round leaves it.
struct Examined {
    entry: OpenTakedown,
    story_id: Option<String>,
}

/// The stories whose blank takedowns one job delivers, each with its id.
type Order = (JobId, Vec<([u8; 16], Option<String>)>);

impl Bus {
    /// Takes one round: first through the new entries, and then through the others. After `time` it begins no
    /// further page of either, and the next round continues there. A bus that is held takes none.
    ///
    /// # Errors
    ///
    /// A store has failed. The next round repeats what is left.
    pub async fn follow_takedowns(&self, time: Duration) -> Result<(), StoreError> {
        let deadline = self.ports.clock.now().plus(time);
        let mut query = TakedownQuery {
            workspace: None,
            only_unexamined: false,
            after: None,
            limit: 1,
        };
        if self.ports.takedowns.list(&query).await?.is_empty() || self.is_held().await.unwrap_or(true) {
            return Ok(());
        }
        let (memo, memos) = (Memo::takedown_round(), &*self.ports.memos);
        let (mut views, mut seen) = (HashMap::new(), BTreeSet::new());
        (query.only_unexamined, query.limit) = (true, PAGE);
        self.follow_pages(&mut query, &mut views, &mut seen, deadline)
            .await?;
        let saved = memo.get(memos).await?.flatten();
        query.only_unexamined = false;
        query.after = (saved.clone()).map(|(workspace, digest)| StoryKey { workspace, digest });
        self.follow_pages(&mut query, &mut views, &mut seen, deadline)
            .await?;
        let next = query.after.map(|key| (key.workspace, key.digest));
        match next == saved {
            true => Ok(()),
            false => memo.put(memos, &next, self.ports.clock.now()).await,
        }
    }

    /// Follows at least one page, and leaves the query where the next one begins.
    async fn follow_pages(
        &self,
        query: &mut TakedownQuery,
        views: &mut HashMap<WorkspaceId, WorkspaceView>,
        seen: &mut BTreeSet<StoryKey>,
        deadline: Millis,
    ) -> Result<(), StoreError> {
        loop {
            let mut page = self.ports.takedowns.list(query).await?;
            query.after = page.get(PAGE - 1).map(|entry| entry.story.clone());
            page.retain(|entry| seen.insert(entry.story.clone()));
            for entries in page.chunk_by(|a, b| a.story.workspace == b.story.workspace) {
                let workspace = &entries[0].story.workspace;
                if let Err(error) = self.follow_entries(workspace, entries, views).await {
                    tracing::error!(%workspace, %error, "cannot follow a workspace's takedowns; the next round tries again");
                }
            }
            if query.after.is_none() || self.ports.clock.now() >= deadline {
                return Ok(());
            }
        }
    }

    async fn follow_entries(
        &self,
        workspace: &WorkspaceId,
        entries: &[OpenTakedown],
        views: &mut HashMap<WorkspaceId, WorkspaceView>,
    ) -> Result<(), StoreError> {
        // The consumers are read after the entries, so that one which an entry needs is among them.
        let consumers = self.read_consumers(workspace).await?;
        let mut drained = views.remove(workspace).map(|it| it.drained).unwrap_or_default();
        self.measure_queues(workspace, &consumers, &mut drained).await;
        let view = views
            .entry(workspace.clone())
            .or_insert(WorkspaceView { consumers, drained });

        let (mut changed, mut orders) = (Vec::new(), BTreeMap::<ConnectionId, JobId>::new());
        for read in entries.chunks(AT_ONCE) {
            let examined = join_all(read.iter().map(|entry| self.examine(entry.clone(), view))).await;
            for (read, examined) in read.iter().zip(examined) {
                match examined {
                    Ok(Some(mut it)) => {
                        self.assign_jobs(&mut it.entry, &mut orders);
                        changed.extend((it.entry != *read).then_some(it));
                    }
                    Ok(None) => {}
                    Err(error) => {
                        tracing::error!(%workspace, %error, "cannot follow a takedown; the next round tries again");
                    }
                }
            }
        }
        if changed.is_empty() {
            return Ok(());
        }
        let entries = Vec::from_iter(changed.iter().map(|it| it.entry.clone()));
        let written = self.ports.takedowns.write(&entries, self.fresh_token()).await?;
        let saved = changed
            .into_iter()
            .zip(written)
            .filter(|(_, it)| *it == Written::Done);
        let saved = Vec::from_iter(saved.map(|(examined, _)| examined));
        for (consumer, job) in orders {
            let order = order_of(&saved, &consumer, job);
            self.start_blank_takedowns(workspace, consumer, order).await?;
        }
        Ok(())
    }

    /// A queue that cannot be measured counts as full, so that its takedowns are reported in the end.
    async fn measure_queues(
        &self,
        workspace: &WorkspaceId,
        consumers: &[Connection],
        drained: &mut DrainedUntil,
    ) {
        if self.ports.capabilities.sees_waiting {
            return;
        }
        let unknown = Vec::from_iter(consumers.iter().filter(|it| !drained.contains_key(&it.id)));
        for consumers in unknown.chunks(AT_ONCE) {
            let reads = consumers.iter().map(|consumer| async move {
                let queue = QueueKey {
                    workspace: workspace.clone(),
                    consumer: consumer.id.clone(),
                };
                let until = self.drained_until(&queue).await.unwrap_or_else(|error| {
                    tracing::warn!(consumer = %consumer.id, %error, "cannot tell whether a queue still has a takedown");
                    None
                });
                (queue.consumer, until.unwrap_or(Millis(0)))
            });
            drained.extend(join_all(Vec::from_iter(reads)).await);
        }
    }

    /// `None`: the story is changing, so the entry stays as it is.
    async fn examine(
        &self,
        mut entry: OpenTakedown,
        view: &WorkspaceView,
    ) -> Result<Option<Examined>, StoreError> {
        let key = entry.story.clone();
        let named = self.ports.stories.get(&key).await?;
        let story = named.clone().and_then(|named| TakenDown::of(&key, named));
        let is_known = story
            .as_ref()
            .is_some_and(|it| entry.progress.is_about(it.message_id));
        let mut head_at = self.ports.clock.now();
        if let Some(named) = named.as_ref().filter(|_| !is_known || entry.unexamined.is_some()) {
            // An erasure takes the entry over. Until then its deletions would look like acknowledgments.
            if named.story.state.is_erased() && self.is_being_erased(&key).await? {
                return Ok(None);
            }
            // A publish that is at work may still fail and put the story back.
            match self.record_of(&key, named.story.head).await? {
                Some(head) if head.in_flight(head_at, self.settings.window) => return Ok(None),
                Some(head) => head_at = head.recorded_at,
                None if self.ports.stories.get(&key).await?.as_ref() != Some(named) => return Ok(None),
                None => {}
            }
        }
        let unexamined = entry.unexamined.take();
        let Some(story) = story else {
            entry.progress.lacking.clear();
            return Ok(Some(Examined {
                entry,
                story_id: None,
            }));
        };
        let lacking = entry.progress.of(story.message_id);
        if let Some(unexamined) = unexamined.filter(|_| story.state().takedown().is_some())
            && !self
                .add_consumers(&story, (unexamined, head_at), view, lacking)
                .await?
        {
            return Ok(None);
        }
        lacking.retain(|id, _| view.consumers.iter().any(|consumer| consumer.id == *id));
        self.advance_consumers(&story, view, lacking).await?;
        Ok(Some(Examined {
            entry,
            story_id: story.named.story_id,
        }))
    }

    /// Lists the consumers that need the takedown. Returns `false` if its publication is undecided.
    async fn add_consumers(
        &self,
        story: &TakenDown,
        (unexamined, head_at): (Unexamined, Millis),
        view: &WorkspaceView,
        lacking: &mut BTreeMap<ConnectionId, Lacking>,
    ) -> Result<bool, StoreError> {
        let publication = self.publication_of(story).await?;
        let until = match publication {
            Publication::At(at) => at.max(story.at()),
            // Until the blank takedown, a job or a read still gives a consumer the live snapshot.
            Publication::Never if !story.is_archived() => self.ports.clock.now(),
            Publication::Never => head_at,
            Publication::Undecided => return Ok(false),
        };
        let routes = self.routes_of(story).await?;
        for consumer in &view.consumers {
            let is_followed = story.was_followed_to(consumer, publication);
            let has_archiving = story.archiving_reaches(consumer, head_at.plus(self.settings.publish_limit));
            let needs_it = match unexamined {
                Unexamined::Archiving => has_archiving && !is_followed,
                Unexamined::Takedown => {
                    has_archiving || is_followed || route_to(consumer, &routes, until).is_some()
                }
            };
            if needs_it && !lacking.contains_key(&consumer.id) {
                lacking.insert(
                    consumer.id.clone(),
                    self.first_stage(story, consumer, publication),
                );
            }
        }
        Ok(true)
    }

    /// Removes the consumers that have the takedown, and moves the others to their next stage.
    async fn advance_consumers(
        &self,
        story: &TakenDown,
        view: &WorkspaceView,
        lacking: &mut BTreeMap<ConnectionId, Lacking>,
    ) -> Result<(), StoreError> {
        let (mut deliveries, mut jobs) = (BTreeSet::new(), HashMap::new());
        for (consumer, it) in lacking.iter() {
            match &it.stage {
                Stage::Queued(queued) => {
                    deliveries.extend(queued.iter().map(|it| (consumer.clone(), it.message_id)))
                }
                Stage::Lost(lost) if it.reported == Some(MissingReason::DeadLetter) => {
                    deliveries.insert((consumer.clone(), lost.message_id));
                }
                Stage::NeedsBlank { job: Some(id) } => {
                    drop(jobs.insert(id.clone(), self.ports.jobs.get(id).await?))
                }
                Stage::Lost(_) | Stage::NeedsBlank { job: None } => {}
            }
        }
        let evidence = self
            .evidence(&story.key.workspace, deliveries, &view.drained)
            .await?;
        let now = self.ports.clock.now();
        lacking.retain(|consumer, it| advance(story, (consumer, it), &evidence, &jobs, now));
        Ok(())
    }

    /// Gives each consumer that needs a blank takedown a job's id. The entries of a page share it.
    fn assign_jobs(&self, entry: &mut OpenTakedown, orders: &mut BTreeMap<ConnectionId, JobId>) {
        for (consumer, lacking) in &mut entry.progress.lacking {
            if let Stage::NeedsBlank { job: job @ None } = &mut lacking.stage {
                *job = orders.get(consumer).cloned().or_else(|| self.fresh_id('j').ok());
                orders.extend(job.clone().map(|id| (consumer.clone(), id)));
            }
        }
    }

    async fn start_blank_takedowns(
        &self,
        workspace: &WorkspaceId,
        consumer: ConnectionId,
        (job, stories): Order,
    ) -> Result<(), StoreError> {
        if stories.is_empty() {
            return Ok(());
        }
        let (digests, ids): (Vec<_>, Vec<_>) = stories.into_iter().unzip();
        let ids = ids.into_iter().flatten().filter(|id| id.len() <= MAX_STORY_ID);
        let queue = QueueKey {
            workspace: workspace.clone(),
            consumer,
        };
        self.start_last_phase(job, queue, digests, ids.collect()).await
    }
}

fn order_of(saved: &[Examined], consumer: &ConnectionId, job: JobId) -> Order {
    let assigned = Stage::NeedsBlank {
        job: Some(job.clone()),
    };
    let own = saved.iter().filter(|it| {
        let lacking = it.entry.progress.lacking.get(consumer);
        lacking.is_some_and(|lacking| lacking.stage == assigned)
    });
    (
        job,
        own.map(|it| (it.entry.story.digest, it.story_id.clone()))
            .collect(),
    )
}

/// Takes one consumer a step further. Returns whether it still lacks the takedown.
fn advance(
    story: &TakenDown,
    (consumer, lacking): (&ConnectionId, &mut Lacking),
    evidence: &Evidence<'_>,
    jobs: &HashMap<JobId, Option<Job>>,
    now: Millis,
) -> bool {
    match lacking.stage.clone() {
        Stage::Queued(mut queued) => {
            queued.retain(|it| evidence.outcome(consumer, it) != Outcome::Acknowledged);
            match evidence.first_lost(consumer, &queued) {
                None if queued.is_empty() => return false,
                None => lacking.stage = Stage::Queued(queued),
                // The blank takedown below makes up for it, so no operator is called.
                Some((lost, _)) if !story.is_newest(lost.message_id) => lacking.stage = Stage::Lost(lost),
                Some((lost, reason)) => lacking.lose(lost, reason),
            }
        }
        Stage::Lost(lost) if lacking.reported == Some(MissingReason::DeadLetter) => {
            if evidence.outcome(consumer, &lost) != Outcome::Lost(MissingReason::DeadLetter) {
                lacking.reported = Some(MissingReason::Deleted);
            }
        }
        Stage::NeedsBlank { job: Some(id) } => {
            if has_given_up(jobs.get(&id).and_then(Option::as_ref), lacking.since, now) {
                lacking.stage = Stage::NeedsBlank { job: None };
            }
        }
        Stage::Lost(_) | Stage::NeedsBlank { job: None } => {}
    }
    // The story was archived since, so an inbox would skip that delivery if it came again.
    if matches!(&lacking.stage, Stage::Lost(lost) if !story.is_newest(lost.message_id)) {
        lacking.try_again(Stage::NeedsBlank { job: None });
    }
    if lacking.since.until(now) >= PATIENCE {
        lacking.reported.get_or_insert(MissingReason::Waiting);
    }
    true
}

/// Whether a job will not deliver the blank takedown that it was asked for. The round waits longer
/// after each of its jobs that has failed.
fn has_given_up(job: Option<&Job>, lacking_since: Millis, now: Millis) -> bool {
    let Some(job) = job else {
        return true;
    };
    let pause = match job.is_for_takedowns() {
        true => lacking_since.until(job.created_at).clamp(JOB_PAUSE, PATIENCE),
        false => Duration::ZERO,
    };
    job.ended_at().is_some_and(|at| at.plus(pause) <= now)
}
