//! Replays and redrives that could leave a consumer with an outdated story.
//!
//! A seed draws the stories, the consumer's filter, its dead letters and one or two jobs. Between any two calls of
//! a job, a producer may publish, an operator may cancel, and the call may fail before or after its work. A step
//! keeps nothing in memory, so a failed call is also a killed runner. The consumer simply keeps what it gets last.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use storybus_core::domain::blank_takedown::is_blank_takedown;
use storybus_core::domain::delivery::{Delivery, QueueKey};
use storybus_core::domain::envelope::read_payload;
use storybus_core::domain::filter::Filter;
use storybus_core::domain::job::{Job, JobState};
use storybus_core::domain::open_takedown::OpenTakedown;
use storybus_core::domain::time::Millis;
use storybus_core::ops::Caller;
use storybus_core::ops::admin::ConsumerMembers;
use storybus_core::ops::jobs::{RedriveMembers, ReplayMembers, Stepped};
use storybus_core::ops::publish::PublishRequest;
use storybus_core::ports::EngineStores;
use storybus_core::ports::archive::HeadQuery;
use storybus_core::ports::takedowns::TakedownQuery;
use storybus_core::{Bus, Settings};
use storybus_protocol::admin::DeliveryTotal;
use storybus_protocol::id::{JobId, MessageId};
use storybus_protocol::rights::{CancelJob, ControlQueue, Redeliver, ViewQueue};

use super::{Choices, Message};
use crate::faulty::{self, Call, Director, Fault, Plan};
use crate::memory::{Claims, Memory};
use crate::suite::world::{handles, receive};
use crate::suite::{ports, sample};
use crate::{FakeClock, SeededRandom};

/// Publishes, faults and cancellations of one schedule, after which the jobs are left in peace.
const EVENTS: usize = 10;
/// Far more steps than any job here needs.
const STEPS: usize = 2000;
/// So many doubtful stories fit into a job's list.
const LISTED_STORIES: u64 = 200;
const LAG: Duration = Duration::from_secs(8);
const NEWS: &str = "som.news";
const SPORT: &str = "som.sport";

/// An engine in memory that stores messages seconds after their publication, as the one on AWS does.
#[must_use]
pub fn lagging_engine(clock: &FakeClock) -> EngineStores {
    let memory = Arc::new(Memory::with_claims(Arc::new(clock.clone()), Claims::Trusted));
    memory.lag_snapshots(LAG);
    memory.delay_archive(LAG);
    memory.stores()
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Live,
    Killed,
    Archived,
    /// The bus's own takedown.
    Blank,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Snapshot {
    id: MessageId,
    story: u64,
    kind: Kind,
    topic: &'static str,
}

/// What a consumer shows of a story.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Shown {
    last: Option<MessageId>,
    /// Archiving takes no story down.
    is_on_air: bool,
}

impl Shown {
    fn after(self, snapshot: &Snapshot) -> Self {
        Self {
            last: Some(snapshot.id),
            is_on_air: snapshot.kind == Kind::Live || (snapshot.kind == Kind::Archived && self.is_on_air),
        }
    }
}

struct Newsroom {
    clock: FakeClock,
    stores: EngineStores,
    random: Arc<SeededRandom>,
    producer: Caller,
    queue: QueueKey,
    stories: u64,
    script: Mutex<Script>,
}

struct Script {
    choices: Choices,
    events_left: usize,
    sent: BTreeMap<MessageId, Snapshot>,
    last_kinds: BTreeMap<u64, Kind>,
    jobs: Vec<JobId>,
    /// Whether a publish or a cancellation has met a job.
    is_disturbed: bool,
}

impl Newsroom {
    fn bus(&self, director: Arc<dyn Director>) -> Bus {
        let stores = faulty::stores(&self.stores, &director);
        Bus::new(
            ports(&stores, Arc::new(self.clock.clone()), self.random.clone()),
            Settings::default(),
        )
    }

    fn plain_bus(&self) -> Bus {
        self.bus(Arc::new(Plan::new()))
    }

    fn pick(&self, of: usize) -> usize {
        self.script.lock().unwrap().choices.pick(of)
    }

    /// Publishes the story's next snapshot. The answer does not matter: the rules look at the archive.
    async fn publish(&self, story: u64, plan: Plan) {
        let (draw, topic) = (self.pick(6), [NEWS, NEWS, NEWS, SPORT][self.pick(4)]);
        let message = {
            let script = &mut *self.script.lock().unwrap();
            let kind = match (script.last_kinds.get(&story), draw) {
                (Some(Kind::Killed | Kind::Archived), _) | (Some(Kind::Live), 0) => Kind::Archived,
                (Some(Kind::Live), 1 | 2) => Kind::Killed,
                _ => Kind::Live,
            };
            script.last_kinds.insert(story, kind);
            let message = Message::snapshot_of(story, script.sent.len() as u64 + 1);
            let id = message.id;
            script.sent.insert(
                id,
                Snapshot {
                    id,
                    story,
                    kind,
                    topic,
                },
            );
            let story_type = match kind {
                Kind::Live => "PLANNED",
                Kind::Killed | Kind::Blank => "KILLED",
                Kind::Archived => "ARCHIVED",
            };
            let body = std::str::from_utf8(&message.body).unwrap();
            body.replace("PLANNED", story_type).replace("som.x", topic)
        };
        let request = PublishRequest {
            body: bytes::Bytes::from(message).into(),
            idempotency_key: None,
            trace: None,
            known_restore: None,
            story_epochs: Vec::new(),
            deadline: Millis(i64::MAX),
        };
        self.clock.advance(Duration::from_millis(1));
        let plan = Arc::new(plan);
        plan.run(self.bus(plan.clone()).publish(&self.producer, &request))
            .await;
        self.clock.advance(Duration::from_millis(1));
    }

    /// Empties the queue. Returns what the consumer has handled, each with whether a job has delivered it.
    async fn handle_queue(&self, rejects: impl Fn() -> bool) -> Vec<(Snapshot, bool)> {
        let (queues, mut handled) = (&self.stores.queues, Vec::new());
        loop {
            let received = queues.receive(&self.queue, &receive(10)).await.unwrap();
            if received.is_empty() {
                return handled;
            }
            for message in received.chunks(1) {
                if rejects() {
                    queues.reject(&self.queue, &handles(message), "no").await.unwrap();
                    continue;
                }
                queues.acknowledge(&self.queue, &handles(message)).await.unwrap();
                let sent = self
                    .script
                    .lock()
                    .unwrap()
                    .sent
                    .get(&message[0].message_id)
                    .copied();
                let snapshot = sent.unwrap_or_else(|| blank(&message[0]));
                handled.push((snapshot, message[0].redelivery.is_some()));
            }
        }
    }

    /// The published snapshots with their times, the oldest first.
    async fn published(&self) -> Vec<(Snapshot, Millis)> {
        self.clock.advance(LAG);
        let heads = (self.stores.archive).heads(&self.queue.workspace, HeadQuery::Newest(None), 100_000);
        let mut heads = heads.await.unwrap();
        heads.retain(|head| !is_blank_takedown(&head.attributes));
        // An emulator dates its messages by the real time.
        if let Some(newest) = heads.first() {
            self.clock.set(newest.published_at.plus(LAG));
        }
        let sent = &self.script.lock().unwrap().sent;
        Vec::from_iter(
            heads
                .iter()
                .rev()
                .map(|it| (sent[&it.message_id], it.published_at)),
        )
    }

    async fn start_job(&self, published: &[(Snapshot, Millis)]) -> (Job, Request, Option<DeliveryTotal>) {
        let any = || published[self.pick(published.len())];
        let (mut replay, mut redrive) = (ReplayMembers::default(), RedriveMembers::default());
        let ids = || {
            Some(Vec::from_iter(BTreeSet::from_iter(
                (0..3).map(|_| any().0.id.to_string()),
            )))
        };
        let request = match self.pick(8) {
            0..=2 => {
                let (one, other) = (any().1, any().1);
                let from = [published[0].1, one.min(other)][self.pick(2)];
                let to = [Millis(one.max(other).0 + 1), self.clock.now()][self.pick(3) / 2];
                (replay.from, replay.to) = (Some(from.to_rfc3339()), Some(to.to_rfc3339()));
                Request::Period(from, to)
            }
            3 => {
                replay.message_ids = ids();
                Request::Other
            }
            4 => {
                replay.latest = Some(true);
                Request::Other
            }
            draw => {
                redrive.skip_outdated = Some(self.pick(2) == 0);
                redrive.message_ids = ids().filter(|_| draw == 5);
                [Request::Other, Request::AllDeadLetters][usize::from(draw > 5)]
            }
        };
        let host = self.plain_bus().as_host();
        let viewed = host.queue("w1", "c1", ViewQueue).await.unwrap();
        let queue = host.queue("w1", "c1", Redeliver).await.unwrap();
        let mut total = None;
        // Many events would make any preview wrong.
        if self.script.lock().unwrap().events_left < EVENTS {
            let before = self.stored().await;
            total = match redrive.skip_outdated {
                Some(_) => viewed.redrive_preview(&redrive).await.unwrap().total,
                None => Some(viewed.replay_preview(&replay).await.unwrap().total),
            };
            assert!(total.is_some());
            assert_eq!(self.stored().await, before, "a preview has written something");
        }
        let job = match redrive.skip_outdated {
            Some(_) => queue.redrive_start(&redrive).await,
            None => queue.replay_start(&replay).await,
        };
        let job = job.unwrap();
        self.script.lock().unwrap().jobs.push(job.id.clone());
        (job, request, total)
    }

    /// The depth of the queue, and the open takedowns.
    async fn stored(&self) -> (u64, Vec<OpenTakedown>) {
        let query = TakedownQuery {
            workspace: None,
            only_unexamined: false,
            after: None,
            limit: 1000,
        };
        let depth = self.stores.queues.depth(&self.queue).await.unwrap();
        (depth, self.stores.takedowns.list(&query).await.unwrap())
    }

    async fn finish_jobs(self: &Arc<Self>, archive: &impl AsyncFn()) {
        let (bus, mut unfinished) = (self.bus(self.clone()), self.script.lock().unwrap().jobs.clone());
        for _ in 0..STEPS {
            let next = self.pick(unfinished.len());
            if matches!(bus.job_step(&unfinished[next]).await, Ok(Stepped::Over)) {
                unfinished.remove(next);
            }
            if unfinished.is_empty() {
                return;
            }
            self.clock.advance(Duration::from_secs(1));
            archive().await;
        }
        unreachable!("a job does not end");
    }

    fn has_event(&self, odds: usize) -> bool {
        let script = &mut *self.script.lock().unwrap();
        let has_event = script.events_left > 0 && script.choices.pick(odds) == 0;
        script.events_left -= usize::from(has_event);
        has_event
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Request {
    Period(Millis, Millis),
    AllDeadLetters,
    Other,
}

#[async_trait]
impl Director for Newsroom {
    async fn before(&self, call: Call) -> Fault {
        // Most events come where they hurt: between the job's read and its next write.
        let odds = match call {
            Call::Redeliver | Call::JobUpdate => 2,
            _ => 6,
        };
        while self.has_event(odds * (1 + self.stories as usize / 100)) {
            let story = self.pick(self.stories as usize) as u64;
            let event = self.pick(12);
            // This comes first, because the failure of a concurrent call can interrupt the event.
            self.script.lock().unwrap().is_disturbed |= event > 4;
            match event {
                0 | 1 => return Fault::Before,
                2 | 3 => return Fault::After,
                4 => self.clock.advance(LAG),
                5 => {
                    let jobs = self.script.lock().unwrap().jobs.clone();
                    let (host, job) = (self.plain_bus().as_host(), &jobs[self.pick(jobs.len())]);
                    // The job may be over.
                    let _ = host
                        .workspace("w1", CancelJob)
                        .await
                        .unwrap()
                        .job_cancel(job.as_str().parse())
                        .await;
                }
                6 => (self.publish(story, Plan::new().next(Call::Publish, Fault::StopBefore))).await,
                7 => (self.publish(story, Plan::new().next(Call::Publish, Fault::StopAfter))).await,
                _ => self.publish(story, Plan::new()).await,
            }
        }
        Fault::None
    }
}

/// Runs the schedule of this seed on an empty engine, with so many stories. Returns how many snapshots the jobs
/// have delivered without counting them as `moved`. Between two steps, `archive` lets an archiver catch up.
///
/// # Panics
///
/// - Unless each story that a job has touched ends with the newest snapshot that the filter passes, and is off air if
///   it was killed. A killed story may end with a blank takedown instead. After a whole redrive, that holds for every story.
/// - Unless the preview of an undisturbed job, and its own total, count the messages that the queue receives.
///   With many stories and an archive that lags, the preview may give a lower bound, if it says so.
/// - If an undisturbed replay of a period delivers a snapshot that this does not need.
pub async fn check(
    stores: EngineStores,
    clock: FakeClock,
    stories: u64,
    seed: u64,
    archive: impl AsyncFn(),
) -> u64 {
    let (now, mut choices) = (clock.now(), Choices::drawn(seed));
    let (workspace, entry) = (sample::workspace("w1", now), sample::audit("create", &[], now));
    let mut filter = Filter::default();
    filter
        .topic_prefixes
        .extend((choices.pick(2) == 0).then(|| NEWS.to_owned()));
    let consumer = sample::consumer("c1", &workspace.id, filter.clone(), now);
    stores.workspaces.create(&workspace, &entry).await.unwrap();
    stores.connections.create(&consumer, &entry).await.unwrap();
    let newsroom = Arc::new(Newsroom {
        queue: QueueKey {
            workspace: workspace.id.clone(),
            consumer: consumer.id,
        },
        producer: Caller::new(
            workspace.clone(),
            sample::producer("p1", &workspace.id, &["ncs"], now),
        ),
        random: Arc::new(SeededRandom::new(seed)),
        script: Mutex::new(Script {
            events_left: [0, 2, EVENTS, EVENTS][choices.pick(4)],
            choices,
            sent: BTreeMap::new(),
            last_kinds: BTreeMap::new(),
            jobs: Vec::new(),
            is_disturbed: false,
        }),
        clock,
        stores,
        stories,
    });
    for _ in 0..stories * 4 {
        let story = newsroom.pick(stories as usize) as u64;
        newsroom.publish(story, Plan::new()).await;
    }
    let mut handled = newsroom.handle_queue(|| newsroom.pick(2) == 0).await;
    let is_widened = !filter.topic_prefixes.is_empty() && newsroom.pick(4) == 0;
    if is_widened {
        filter = Filter::default();
        let members = ConsumerMembers {
            topic_prefixes: Some(Vec::new()),
            ..ConsumerMembers::default()
        };
        let host = newsroom.plain_bus().as_host();
        host.queue("w1", "c1", ControlQueue)
            .await
            .unwrap()
            .consumer_update(&members)
            .await
            .unwrap();
    }

    let (earlier, mut jobs) = (newsroom.published().await, Vec::new());
    for _ in 0..=newsroom.pick(4) / 3 {
        jobs.push(newsroom.start_job(&earlier).await);
    }
    newsroom.finish_jobs(&archive).await;
    handled.extend(newsroom.handle_queue(|| false).await);
    for (job, ..) in &mut jobs {
        *job = newsroom.stores.jobs.get(&job.id).await.unwrap().unwrap();
        assert_ne!(job.state, JobState::Failed, "seed {seed}");
    }

    let mut passing = newsroom.published().await;
    passing.retain(|(it, _)| filter.topic_prefixes.is_empty() || it.topic == NEWS);
    let expected = shown(passing.iter().map(|(snapshot, _)| snapshot));
    let actual = shown(handled.iter().map(|(snapshot, _)| snapshot));
    let redelivered = Vec::from_iter(
        handled
            .iter()
            .filter(|(_, by_job)| *by_job)
            .map(|(it, _)| it.story),
    );
    let blanked = handled.iter().filter(|(it, _)| it.kind == Kind::Blank);
    let blanked = BTreeSet::from_iter(blanked.map(|(it, _)| it.story));
    let has_everything = !is_widened
        && matches!(&jobs[..], [(job, Request::AllDeadLetters, _)] if job.state == JobState::Done);
    for (story, expected) in &expected {
        if has_everything || redelivered.contains(story) {
            let actual = actual.get(story).copied().unwrap_or_default();
            if blanked.contains(story) {
                let sent = &newsroom.script.lock().unwrap().sent;
                let was_killed = sent
                    .values()
                    .any(|it| it.story == *story && it.kind == Kind::Killed);
                assert!(
                    was_killed && !actual.is_on_air,
                    "seed {seed}, story {story}: {jobs:?}"
                );
                continue;
            }
            assert_eq!(actual.last, expected.last, "seed {seed}, story {story}: {jobs:?}");
            assert!(
                expected.is_on_air
                    || !actual.is_on_air
                    || !redelivered_live(&handled, *story) && !has_everything,
                "seed {seed}: the killed story {story} is on air: {jobs:?}"
            );
        }
    }

    let moved: u64 = jobs.iter().map(|(job, ..)| job.moved).sum();
    let further = (redelivered.len() as u64).saturating_sub(moved);
    if let [(job, _, Some(total))] = &jobs[..]
        && !newsroom.script.lock().unwrap().is_disturbed
    {
        let received = redelivered.len() as u64;
        assert_eq!(job.delivered(), received, "seed {seed}: {job:?}");
        // On AWS, a preview can count a rejected kill and its archiving where the job sends one blank takedown.
        let is_on_aws = newsroom.stores.capabilities.queue_url.is_some();
        let may_depend_on_lag = newsroom.stores.capabilities.snapshots_lag && stories > LISTED_STORIES;
        if may_depend_on_lag && !total.exact {
            let bounds = job.moved..=received;
            assert!(
                bounds.contains(&total.messages),
                "seed {seed}: {total:?}, {job:?}"
            );
        } else if !is_on_aws || blanked.is_empty() {
            assert_eq!(
                (total.messages, total.exact),
                (received, true),
                "seed {seed}: {job:?}"
            );
        }
    }
    if let [(_, Request::Period(from, to), _)] = jobs[..]
        && !newsroom.script.lock().unwrap().is_disturbed
        && blanked.is_empty()
    {
        assert_eq!(further, needed_after(&passing, from, to), "seed {seed}");
    }
    further
}

fn blank(delivery: &Delivery) -> Snapshot {
    assert!(is_blank_takedown(&delivery.attributes));
    let payload = read_payload(&delivery.body);
    Snapshot {
        id: delivery.message_id,
        story: payload["story_id"].as_str().unwrap()[1..].parse().unwrap(),
        kind: Kind::Blank,
        topic: NEWS,
    }
}

fn shown<'a>(snapshots: impl Iterator<Item = &'a Snapshot>) -> BTreeMap<u64, Shown> {
    let mut stories = BTreeMap::<u64, Shown>::new();
    for snapshot in snapshots {
        let story = stories.entry(snapshot.story).or_default();
        *story = story.after(snapshot);
    }
    stories
}

/// Whether a job has put the story on air. Otherwise its kill may still be a dead letter.
fn redelivered_live(handled: &[(Snapshot, bool)], story: u64) -> bool {
    let mut by_jobs = handled.iter().filter(|(_, by_job)| *by_job);
    by_jobs.any(|(it, _)| it.story == story && it.kind == Kind::Live)
}

/// How many snapshots must follow the replay of a period: each story's newest, and a kill that this hides.
fn needed_after(passing: &[(Snapshot, Millis)], from: Millis, to: Millis) -> u64 {
    let replayed = passing.iter().filter(|(_, at)| (from..to).contains(at));
    let stories = BTreeSet::from_iter(replayed.map(|(it, _)| it.story));
    let mut later = BTreeMap::<u64, Vec<Kind>>::new();
    for (snapshot, _) in passing
        .iter()
        .filter(|(it, at)| *at >= to && stories.contains(&it.story))
    {
        later.entry(snapshot.story).or_default().push(snapshot.kind);
    }
    let hides_kill = |kinds: &Vec<Kind>| kinds.contains(&Kind::Killed) && kinds.ends_with(&[Kind::Archived]);
    later.values().map(|kinds| 1 + u64::from(hides_kill(kinds))).sum()
}
