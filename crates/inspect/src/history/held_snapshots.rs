//! Which snapshot of a story each consumer has, as far as its queue and its replays tell.

use std::collections::BTreeSet;

use futures::future::try_join_all;
use storybus_core::domain::archived::{Archived, Head};
use storybus_core::domain::connection::{Connection, Role};
use storybus_core::domain::envelope::read_story_type;
use storybus_core::domain::filter::Filter;
use storybus_core::domain::job::{Job, JobState, Work};
use storybus_core::domain::kill_notice::is_kill_notice;
use storybus_core::domain::open_takedown::{OpenTakedown, Stage};
use storybus_core::domain::record::{StoryKey, story_digest};
use storybus_core::domain::refusal::Refusal;
use storybus_core::domain::time::Millis;
use storybus_core::ops::interruption::InterruptedHead;
use storybus_core::ops::refused_by_store;
use storybus_core::ports::stories::NamedStory;
use storybus_protocol::StoryType;
use storybus_protocol::admin::{Delivery, DeliveryState, NotRoutedBecause, SnapshotStatus, StoryHolder};

use super::not_routed::why_not_routed;
use super::story_index::StoryIndex;
use super::story_routes::StoryRoutes;
use super::trace::{Audience, QueueStates};
use crate::reader::Reader;

/// Among so many of the newest jobs, replays are looked for.
pub(super) const MAX_JOBS: usize = 200;

/// A consumer that has the snapshot before an interrupted one is not known to be current.
fn note_interruption(holder: &mut StoryHolder) {
    use SnapshotStatus::{Current, Queued, Unknown};
    if matches!(holder.state, Current | Queued | Unknown) {
        holder.state = Unknown;
        holder.reason = Some("the publish of the last snapshot was interrupted".to_owned());
    }
}

/// The story's entry among the open takedowns has the last word on who lacks its takedown.
fn note_takedown(holder: &mut StoryHolder, entry: Option<&OpenTakedown>, sees_waiting: bool) {
    let lacking = entry.and_then(|entry| entry.progress.lacking.get(&holder.client_id));
    let is_filtered = holder.state == SnapshotStatus::Behind && holder.excluded_by.is_some();
    let is_examined = entry.is_none_or(|entry| entry.unexamined.is_none());
    let (state, reason) = match lacking.map(|it| (it.reported, &it.stage)) {
        Some((Some(reason), _)) => (
            SnapshotStatus::Behind,
            format!("its takedown {}", reason.in_words()),
        ),
        Some((None, Stage::Queued(queued))) if queued.iter().all(|it| it.redelivery.is_none()) => return,
        // As for any delivery, such an engine cannot tell whether it waits or was acknowledged.
        Some((None, Stage::Queued(_))) if !sees_waiting => (
            SnapshotStatus::Queued,
            "a job has delivered its takedown".to_owned(),
        ),
        Some((None, _)) => (
            SnapshotStatus::Behind,
            "the bus is delivering its takedown".to_owned(),
        ),
        None if is_filtered && is_examined && !holder.has_joined_later() => {
            let state = if sees_waiting {
                SnapshotStatus::Current
            } else {
                SnapshotStatus::Queued
            };
            (
                state,
                "it has had a takedown, unless an operator has dismissed that".to_owned(),
            )
        }
        None => return,
    };
    holder
        .sequence_number
        .take_if(|_| state != SnapshotStatus::Behind);
    (holder.state, holder.reason, holder.excluded_by) = (state, Some(reason), None);
}

/// What became of one snapshot at one consumer. Of several deliveries, the greatest counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum SnapshotOutcome {
    NotRouted,
    Unknown,
    Queued,
    DeadLetter,
    Pending,
    Acknowledged,
}

impl SnapshotOutcome {
    fn from_deliveries(deliveries: &[Delivery]) -> Self {
        let each = deliveries.iter().map(|delivery| match delivery.state {
            DeliveryState::NotRouted => Self::NotRouted,
            DeliveryState::Gone => Self::Unknown,
            DeliveryState::Delivered => Self::Queued,
            DeliveryState::DeadLettered => Self::DeadLetter,
            DeliveryState::Waiting | DeliveryState::InFlight => Self::Pending,
            DeliveryState::Acknowledged => Self::Acknowledged,
        });
        each.max().unwrap_or(Self::Unknown)
    }
}

/// Whether a replay selects a message. A snapshot was its story's last until `replaced_at`.
pub(super) fn replay_selects(job: &Job, snapshot: &Archived, replaced_at: Option<Millis>) -> bool {
    let head = &snapshot.head;
    let is_ended = || read_story_type(&snapshot.body).is_some_and(StoryType::is_terminal);
    let is_in_time = match &job.work {
        Work::Replay { from, to, chosen, .. } => {
            (*from..*to).contains(&head.published_at)
                && chosen
                    .as_ref()
                    .is_none_or(|chosen| chosen.message_ids.contains(&head.message_id))
        }
        Work::Latest(latest) => {
            head.attributes.is_snapshot()
                && !job.is_for_takedowns()
                && head.published_at <= job.created_at
                && replaced_at.is_none_or(|at| job.finished_at.is_some_and(|end| end <= at))
                && !(latest.skip_ended && is_ended())
        }
        _ => false,
    };
    is_in_time && (job.work.selection(Filter::default())).matches(&head.attributes, &head.about)
}

/// `outcomes` begin with the last snapshot. `may_have_earlier` is about those before all of them, and
/// `took_earlier` says that the consumer's filter matched one of those.
fn held_snapshot(
    client: &Connection,
    outcomes: &[(&Head, SnapshotOutcome)],
    may_have_earlier: bool,
    took_earlier: bool,
) -> StoryHolder {
    use SnapshotOutcome::{Acknowledged, DeadLetter, NotRouted, Pending, Queued, Unknown};
    let last = outcomes.first().map(|(head, _)| *head);
    let is_subscribed = took_earlier
        || outcomes.iter().any(|(head, outcome)| {
            *outcome != NotRouted
                || matches!(&client.role, Role::Consumer(role) if role.filter.matches(&head.attributes))
        });
    let newest = outcomes
        .iter()
        .enumerate()
        .find(|(_, (_, outcome))| !matches!(outcome, NotRouted | DeadLetter | Pending));
    let (status, head) = match newest {
        Some((0, (head, Acknowledged))) => (SnapshotStatus::Current, Some(head)),
        Some((0, (_, Queued))) => (SnapshotStatus::Queued, None),
        Some((0, _)) => (SnapshotStatus::Unknown, None),
        Some((_, (head, outcome))) => (SnapshotStatus::Behind, (*outcome != Unknown).then_some(head)),
        None if last.is_none() => (SnapshotStatus::Unknown, None),
        None if !is_subscribed => (SnapshotStatus::NotSubscribed, None),
        None if may_have_earlier || took_earlier => (SnapshotStatus::Behind, None),
        None => (SnapshotStatus::Missing, None),
    };
    let lacks_last = matches!(status, SnapshotStatus::Missing | SnapshotStatus::Behind);
    let not_routed = outcomes
        .first()
        .filter(|(_, outcome)| lacks_last && *outcome == NotRouted);
    let excluded_by = not_routed.map(|(last, _)| why_not_routed(client, last));
    let reason = outcomes.first().and_then(|(_, outcome)| match outcome {
        NotRouted => excluded_by.map(NotRoutedBecause::words),
        Unknown => Some("the last snapshot was purged or deleted, or cannot be traced"),
        DeadLetter => Some("the last snapshot is a dead letter"),
        Pending => Some("the last snapshot waits in its queue"),
        Queued | Acknowledged => None,
    });
    StoryHolder {
        client_id: client.id.clone(),
        name: client.name.clone(),
        state: status,
        sequence_number: head.and_then(|head| head.about.sequence_number.clone()),
        reason: reason.map(str::to_owned),
        excluded_by,
        deleted: false,
    }
}

/// Whether a consumer may have the events of an erased story. Its erasures know; without them, the
/// filter decides.
fn may_have_events(client: &Connection, key: &StoryKey, jobs: &[Job]) -> bool {
    let lists = jobs.iter().filter_map(|job| match &job.work {
        Work::Erasure(erasure) if story_digest(&erasure.story_id) == key.digest => {
            Some(&erasure.tell_by_hand)
        }
        _ => None,
    });
    let by_filter = || client.ever_had_filter(Filter::takes_events);
    let found = lists.map(|list| {
        list.as_ref()
            .map_or_else(by_filter, |ids| ids.contains(&client.id))
    });
    found.max().unwrap_or_else(by_filter)
}

/// The consumers that an erasure could not tell, and that were deleted since. Their systems may still have the text.
fn deleted_holders(audience: &Audience, key: &StoryKey, jobs: &[Job]) -> Vec<StoryHolder> {
    let lists = jobs.iter().filter_map(|job| match &job.work {
        Work::Erasure(erasure) if story_digest(&erasure.story_id) == key.digest => {
            erasure.tell_by_hand.as_ref()
        }
        _ => None,
    });
    let mut ids = BTreeSet::from_iter(lists.flatten());
    ids.retain(|id| audience.consumers.iter().all(|client| client.id != **id));
    Vec::from_iter(ids.into_iter().map(|id| StoryHolder {
        client_id: id.clone(),
        name: id.to_string(),
        state: SnapshotStatus::TellByHand,
        sequence_number: None,
        reason: Some("the consumer was deleted".to_owned()),
        excluded_by: None,
        deleted: true,
    }))
}

impl Reader {
    pub(super) async fn held_snapshots(
        &self,
        audience: &Audience,
        key: &StoryKey,
        story: &NamedStory,
        index: &StoryIndex,
        interrupted: Option<&InterruptedHead>,
        is_archived_whole: bool,
    ) -> Result<Vec<StoryHolder>, Refusal> {
        let refused = |e| refused_by_store("held_snapshots", &e);
        let last = interrupted
            .and_then(|it| it.last_published)
            .unwrap_or(story.story.head);
        let mut snapshots = Vec::from_iter(self.message_find(&key.workspace, last).await?);
        let (mut outcomes, mut jobs) = (
            self.snapshot_outcomes(audience, &snapshots, &[]).await?,
            Vec::new(),
        );
        let is_settled = |outcome: &SnapshotOutcome| {
            matches!(outcome, SnapshotOutcome::Acknowledged | SnapshotOutcome::Queued)
        };
        let is_erased = story.story.state.is_erased();
        if is_erased || !outcomes.iter().flatten().all(is_settled) {
            let earlier = index
                .snapshots
                .iter()
                .rev()
                .skip_while(|(_, id)| *id != last)
                .skip(1);
            let reads: Vec<_> = earlier
                .map(|(position, _)| self.ports().archive.get(&key.workspace, position))
                .collect();
            snapshots.extend(try_join_all(reads).await.map_err(refused)?.into_iter().flatten());
            jobs = self
                .ports()
                .jobs
                .list(&key.workspace, None, MAX_JOBS)
                .await
                .map_err(refused)?;
            outcomes = self.snapshot_outcomes(audience, &snapshots, &jobs).await?;
        }
        let mut routes = StoryRoutes::default();
        if index.has_earlier_snapshots
            && outcomes
                .first()
                .is_some_and(|all| all.contains(&SnapshotOutcome::NotRouted))
        {
            routes = self.story_routes(key, &index.routes).await.map_err(refused)?;
        }
        let was_erased = snapshots.iter().any(|it| is_kill_notice(&it.head.attributes));
        let has_earlier = was_erased || index.has_earlier_snapshots || !is_archived_whole;
        let takedown = story.story.state.takedown();
        let entry = match takedown {
            Some(_) => self.open_takedown_now(key).await.map_err(refused)?,
            None => None,
        };
        let sees_waiting = self.ports().capabilities.sees_waiting;
        let held = audience.consumers.iter().enumerate().map(|(n, client)| {
            let own: Vec<_> = snapshots
                .iter()
                .zip(&outcomes)
                .map(|(snapshot, all)| (&snapshot.head, all[n]))
                .collect();
            let existed = own
                .last()
                .is_some_and(|(oldest, _)| client.created_at <= oldest.published_at);
            let had_job = || jobs.iter().any(|job| job.consumer.as_ref() == Some(&client.id));
            let took_earlier = routes.reached(client, &jobs);
            let mut held = held_snapshot(
                client,
                &own,
                has_earlier && (existed || had_job()),
                took_earlier == Some(true),
            );
            if held.state == SnapshotStatus::NotSubscribed && took_earlier.is_none() && (existed || had_job())
            {
                held.state = SnapshotStatus::Unknown;
            }
            let may_miss_its_replay = jobs
                .get(MAX_JOBS - 1)
                .is_some_and(|oldest| oldest.created_at >= client.created_at);
            if held.has_joined_later() && may_miss_its_replay {
                held.state = SnapshotStatus::Unknown;
                held.excluded_by = None;
                held.reason = None;
            }
            let gets_no_kill = is_erased && held.state == SnapshotStatus::NotSubscribed;
            let existed_then = own
                .first()
                .is_some_and(|(kill, _)| client.created_at <= kill.published_at);
            if gets_no_kill && existed_then && may_have_events(client, key, &jobs) {
                held.state = SnapshotStatus::TellByHand;
            }
            if interrupted.is_some() {
                note_interruption(&mut held);
            }
            if takedown.is_some() {
                note_takedown(&mut held, entry.as_ref(), sees_waiting);
            }
            held
        });
        let deleted = is_erased.then(|| deleted_holders(audience, key, &jobs));
        Ok(held.chain(deleted.into_iter().flatten()).collect())
    }

    /// For each snapshot, the newest first, its outcome at each consumer.
    async fn snapshot_outcomes(
        &self,
        audience: &Audience,
        snapshots: &[Archived],
        jobs: &[Job],
    ) -> Result<Vec<Vec<SnapshotOutcome>>, Refusal> {
        let (mut reads, mut replaced_at) = (Vec::new(), None);
        for snapshot in snapshots {
            let replays = jobs
                .iter()
                .filter(|job| replay_selects(job, snapshot, replaced_at))
                .collect();
            reads.push(self.outcomes_with_replays(audience, &snapshot.head, replays));
            replaced_at = Some(snapshot.head.published_at);
        }
        try_join_all(reads).await
    }

    async fn outcomes_with_replays(
        &self,
        audience: &Audience,
        head: &Head,
        replays: Vec<&Job>,
    ) -> Result<Vec<SnapshotOutcome>, Refusal> {
        let queues = self
            .queue_states(
                audience,
                head.message_id,
                std::slice::from_ref(&head.position),
                Some(head),
            )
            .await?;
        let outcomes = audience.consumers.iter().map(|client| {
            let deliveries = self.consumer_trace(&queues, client, Some(head)).deliveries;
            let live = SnapshotOutcome::from_deliveries(&deliveries);
            let own = replays
                .iter()
                .filter(|job| job.consumer.as_ref() == Some(&client.id));
            // A queue forgets what is acknowledged. A finished replay counts like a publish at its time.
            let replayed = |queues: &QueueStates, job: &Job| match job.state {
                JobState::Done => {
                    let trace = self.replay_trace(queues, client, head, job.created_at);
                    SnapshotOutcome::from_deliveries(&trace.deliveries)
                }
                _ => SnapshotOutcome::Unknown,
            };
            match live {
                SnapshotOutcome::NotRouted | SnapshotOutcome::Unknown => {
                    own.map(|job| replayed(&queues, job)).fold(live, Ord::max)
                }
                // A dead letter stays when a later replay has brought its message.
                SnapshotOutcome::DeadLetter => {
                    let queues = queues.without_deliveries(&client.id);
                    let is_later = |job: &&&Job| {
                        let mut dead = deliveries
                            .iter()
                            .filter(|it| matches!(it.state, DeliveryState::DeadLettered));
                        dead.all(|it| it.at.is_some_and(|at| at < job.created_at))
                    };
                    let mut later = own.filter(is_later).map(|job| replayed(&queues, job));
                    later
                        .find(|outcome| *outcome >= SnapshotOutcome::Queued)
                        .unwrap_or(live)
                }
                SnapshotOutcome::Queued | SnapshotOutcome::Pending | SnapshotOutcome::Acknowledged => live,
            }
        });
        Ok(outcomes.collect())
    }
}
