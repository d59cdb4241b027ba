//! The kill of an erased story, which stays as its last snapshot.
//!
//! The bus publishes it so that it passes the same filters as the story's last snapshot.
//! A consumer may also have the story by a former filter, or by an earlier snapshot with another
//! topic or source. The job puts the kill into such a queue itself, and the tombstone lists all recipients.

use storybus_protocol::id::{ConnectionId, WorkspaceId};

use super::erasure_survey::StorySurvey;
use crate::bus::Bus;
use crate::domain::archived::{Head, Position};
use crate::domain::connection::{Connection, Role};
use crate::domain::delivery::QueueKey;
use crate::domain::job::{Erasure, ErasureStage, Job, Work};
use crate::domain::kill_notice::{KillNotice, is_kill_notice, kill_notice_id};
use crate::domain::open_takedown::TakedownDelivery;
use crate::domain::record::{Story, StoryKey, story_digest};
use crate::domain::time::{Millis, ceil_millis};
use crate::ports::StoreError;
use crate::ports::ledger::Written;
use crate::ports::queue_control::{Redelivered, Redelivery};
use crate::ports::snapshots::SnapshotQuery;

/// Among so many of the newest jobs, it looks for an earlier erasure.
const SEARCHED_JOBS: usize = 500;
const CONSUMERS_PER_STEP: usize = 20;

impl Bus {
    /// Decides on the kill and its recipients. A story without a snapshot gets none.
    pub(super) async fn plan_kill(
        &self,
        key: &StoryKey,
        mut survey: StorySurvey,
        erasure: &mut Erasure,
    ) -> Result<(), StoreError> {
        if let Some(earlier) = self.earlier_kill(key, &erasure.story_id).await? {
            survey.add_number(&earlier.sequence_number);
        }
        let mut consumers = self.read_consumers(&key.workspace).await?;
        let with_events = consumers.iter().filter(|it| survey.events_may_have_reached(it));
        let tell_by_hand = erasure
            .tell_by_hand
            .insert(with_events.map(|it| it.id.clone()).collect());
        let (Some(named), Some(number), Some(correlation)) =
            (&survey.story, &survey.highest_number, survey.last_correlation)
        else {
            return Ok(());
        };
        let route = match survey.last_route.clone() {
            // It may outlive the archive. A damaged one must not stop the erasure.
            None => (self.ports.snapshots.get(key).await.ok().flatten()).map(|last| last.head.attributes),
            route => route,
        };
        let (state, now) = (&named.story.state, self.ports.clock.now());
        let updated_at = (state.updated_at().and_then(ceil_millis)).map_or(now, |at| now.max(Millis(at)));
        let (topic, source) = route
            .map(|route| (kill_topic(&route.topic, &consumers), route.system_id))
            .unzip();
        let workspace = self.ports.workspaces.get(&key.workspace).await?;
        // The bus makes the kill itself, so it is later than any restore, whatever the clock says.
        let least_epoch = workspace.and_then(|workspace| workspace.least_epoch(Millis(i64::MAX)));
        erasure.notice = Some(KillNotice {
            topic,
            source,
            story_epoch: state.epoch().max(least_epoch),
            ..KillNotice::new(self.random_uuid(), correlation, number, updated_at)
        });
        consumers.retain(|it| survey.may_have_reached(it) || state.kill_recipients().contains(&it.id));
        erasure.recipients = consumers.into_iter().map(|consumer| consumer.id).collect();
        tell_by_hand.retain(|id| !erasure.recipients.contains(id));
        Ok(())
    }

    /// The kill of this story's newest erasure. The archive may not have it.
    async fn earlier_kill(&self, key: &StoryKey, story_id: &str) -> Result<Option<KillNotice>, StoreError> {
        let jobs = self.ports.jobs.list(&key.workspace, None, SEARCHED_JOBS).await?;
        Ok(jobs.into_iter().find_map(|job| match job.work {
            Work::Erasure(earlier) if earlier.story_id == story_id => earlier.notice,
            _ => None,
        }))
    }

    /// Publishes the kill. The recipients that are left then are those that the topic may have missed.
    pub(super) async fn publish_and_route_kill(
        &self,
        key: &StoryKey,
        erasure: &mut Erasure,
    ) -> Result<(), StoreError> {
        let exists = self.ports.workspaces.get(&key.workspace).await?.is_some();
        let Some(notice) = erasure.notice.as_ref().filter(|_| exists) else {
            (erasure.notice, erasure.recipients) = (None, Vec::new());
            return Ok(());
        };
        self.note_kill(key, erasure).await?;
        self.publish_kill(&key.workspace, &erasure.story_id, notice)
            .await?;
        let (now, settles_in) = (self.ports.clock.now(), self.ports.capabilities.filter_settles_in);
        let attributes = notice
            .message(&erasure.story_id)
            .map(|(_, attributes)| attributes);
        // An earlier try of this step may have published it, at any time since the story was closed.
        let times = [erasure.closed_at.unwrap_or(now), now];
        let took = |client: &Connection| match (&client.role, &attributes) {
            (Role::Consumer(role), Some(kill)) => {
                role.filter.matches(kill)
                    && (times.iter()).all(|at| role.took(kill, *at, settles_in) == Some(true))
            }
            _ => false,
        };
        let mut reached = self.read_consumers(&key.workspace).await?;
        reached.retain(took);
        let is_reached = |id: &mut ConnectionId| reached.iter().any(|client| client.id == *id);
        let reached: Vec<_> = erasure.recipients.extract_if(.., is_reached).collect();
        let delivery = self.delivery_by_topic(notice.message_id, times[0], now);
        self.note_erasure_deliveries(key, &reached, delivery).await?;
        if erasure.stage == ErasureStage::Notify {
            erasure.told.extend(reached);
        }
        (erasure.is_published, erasure.closed_at) = (true, Some(now));
        Ok(())
    }

    /// Makes the kill the head of the tombstone, with the consumers that have got it so far.
    pub(super) async fn note_kill(&self, key: &StoryKey, erasure: &Erasure) -> Result<(), StoreError> {
        let (stories, notice) = (&self.ports.stories, &erasure.notice);
        let found = stories.get(key).await?.map(|named| named.story);
        let (Some(read), Some(notice)) = (found.filter(|story| story.state.is_erased()), notice) else {
            return Ok(());
        };
        let tombstone = Story {
            state: read
                .state
                .with_kill(&notice.sequence_number, erasure.told.clone()),
            head: notice.message_id,
            version: self.fresh_token(),
        };
        match stories.replace(key, read.version, &tombstone, None).await? {
            Written::Done => Ok(()),
            Written::Lost => Err(StoreError::Unavailable {
                reason: "another job has changed the erased story".to_owned(),
            }),
        }
    }

    /// Puts the notice into the next queues, whatever their filters are now.
    pub(super) async fn deliver_notices(
        &self,
        job: &Job,
        erasure: &mut Erasure,
    ) -> Result<Redelivered, StoreError> {
        let is_first = erasure.stage == ErasureStage::Notify;
        let message = erasure.notice.as_ref().and_then(|notice| {
            let (body, attributes) = notice.message(&erasure.story_id)?;
            Some([Redelivery {
                position: Position(if is_first { "1" } else { "2" }.to_owned()),
                message_id: notice.message_id,
                correlation_id: notice.correlation_id,
                body,
                attributes,
            }])
        });
        let message = message.ok_or_else(|| StoreError::Internal {
            reason: "the erasure has recipients and no kill notice".to_owned(),
        })?;
        // Released clients accept only `replay:` and `redrive:`.
        let mark = format!("replay:{}", job.id);
        let count = erasure.recipients.len().min(CONSUMERS_PER_STEP);
        let mut reached = Vec::new();
        for consumer in Vec::from_iter(erasure.recipients.drain(..count)) {
            let queue = QueueKey {
                workspace: job.workspace.clone(),
                consumer,
            };
            if self.is_being_purged(&queue).await? {
                erasure.recipients.push(queue.consumer);
                continue;
            }
            match self.append_to_queue(&queue, job, &mark, &message).await? {
                Redelivered::Done => reached.push(queue.consumer),
                Redelivered::NoQueue => {}
                Redelivered::Overtaken => return Ok(Redelivered::Overtaken),
            }
        }
        let story = StoryKey {
            workspace: job.workspace.clone(),
            digest: story_digest(&erasure.story_id),
        };
        let delivery = TakedownDelivery {
            message_id: message[0].message_id,
            redelivery: Some(mark),
            after: job.created_at,
            by: self.ports.clock.now(),
        };
        self.note_erasure_deliveries(&story, &reached, delivery).await?;
        if is_first {
            erasure.told.extend(reached);
        }
        Ok(Redelivered::Done)
    }

    /// A snapshot that was in flight may have followed the kill and replaced it. Once that one is erased,
    /// the story has no last snapshot, and needs another kill.
    pub(super) async fn renew_lost_kill(
        &self,
        key: &StoryKey,
        erasure: &mut Erasure,
    ) -> Result<(), StoreError> {
        let Some(notice) = &mut erasure.notice else {
            return Ok(());
        };
        let query = SnapshotQuery {
            stories: vec![key.digest],
            after: None,
            begun_by: self.ports.clock.now(),
            limit: 1,
            bytes: 0,
        };
        let last = self.ports.snapshots.read(&key.workspace, &query).await?;
        if !last
            .snapshots
            .iter()
            .any(|it| is_kill_notice(&it.head.attributes))
        {
            notice.message_id = kill_notice_id(self.random_uuid());
            (erasure.is_published, erasure.may_be_overtaken) = (false, true);
        }
        Ok(())
    }

    /// If a message is the kill that its story ends with: the consumers that got it, whatever their filters.
    pub async fn kill_recipients(
        &self,
        workspace: &WorkspaceId,
        head: &Head,
    ) -> Result<Vec<ConnectionId>, StoreError> {
        let Some(digest) = head.about.story.filter(|_| is_kill_notice(&head.attributes)) else {
            return Ok(Vec::new());
        };
        let key = StoryKey {
            workspace: workspace.clone(),
            digest,
        };
        let story = self.ports.stories.get(&key).await?.map(|named| named.story);
        let story = story.filter(|story| story.head == head.message_id);
        Ok(story.map_or_else(Vec::new, |story| story.state.kill_recipients().to_vec()))
    }
}

/// A topic can quote the story. The kill keeps only the beginning that SOM or a consumer's filter names.
fn kill_topic(topic: &str, consumers: &[Connection]) -> String {
    let roles = consumers.iter().filter_map(|client| match &client.role {
        Role::Consumer(role) => Some(role),
        _ => None,
    });
    let filters = roles.flat_map(|role| {
        let former = role
            .former_filters
            .iter()
            .filter_map(|former| former.filter.as_ref());
        former.chain([&role.filter])
    });
    let prefixes = filters
        .flat_map(|filter| &filter.topic_prefixes)
        .map(String::as_str);
    let named = prefixes.chain(["som.", "som.story.", "som.story.context"]);
    let kept = named
        .filter(|prefix| topic.starts_with(prefix))
        .max_by_key(|prefix| prefix.len());
    match kept.unwrap_or("som.") {
        kept if kept.ends_with('.') => format!("{kept}erased"),
        kept => kept.to_owned(),
    }
}
