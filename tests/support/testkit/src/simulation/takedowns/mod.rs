//! Kills and spikes, with everything that can keep them from a consumer.
//!
//! A seed draws the consumers' filters, and then a sequence of publishes, interruptions, archivings, changes of
//! filters, rejections, purges, deletions, jobs, resets, erasures, failed calls and idle weeks. The truth is
//! what the producer has sent, and what each consumer has acknowledged.

mod screen;
mod unsaved_step;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use storybus_core::domain::delivery::QueueKey;
use storybus_core::domain::filter::Filter;
use storybus_core::domain::record::{Record, RecordKey, RecordState, StoryKey, story_digest};
use storybus_core::domain::time::Millis;
use storybus_core::ops::Caller;
use storybus_core::ops::admin::ConsumerMembers;
use storybus_core::ops::jobs::{RedriveMembers, ReplayMembers};
use storybus_core::ops::publish::PublishRequest;
use storybus_core::ports::EngineStores;
use storybus_core::ports::topic::DEDUPLICATION;
use storybus_core::{Bus, Settings};
use storybus_protocol::rights::{ControlQueue, EraseStory, Redeliver, RepairStory};

use self::screen::Screen;
use super::{Choices, Message};
use crate::faulty::{self, Call, Director, Fault, Plan};
use crate::suite::world::{handles, receive};
use crate::suite::{ports, sample};
use crate::{FakeClock, SeededRandom};

const STORIES: usize = 3;
const EVENTS: usize = 40;
const TOPICS: [&str; 3] = ["som.news", "som.sport", "som.legal"];
/// The consumer whose filter passes no topic of these stories.
const STRANGER: &str = "c-weather";
/// Longer than the round waits for an acknowledgment.
const LONG_WAIT: Duration = Duration::from_mins(16);
/// Longer than a queue keeps a message.
const WEEKS: Duration = Duration::from_hours(15 * 24);

/// What a schedule consists of.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Schedule {
    /// Events, each drawn by itself.
    Events,
    /// Fewer events, and then a job whose step is not saved, with a change before its next try.
    UnsavedStep,
}

/// What the schedules have met, so that a test can tell that they were worth running.
#[derive(Debug, Clone, Copy, Default)]
pub struct Met {
    /// Blank takedowns that consumers have acknowledged.
    pub blanks: usize,
    /// Takedowns that were reported at the end.
    pub reports: usize,
}

/// What the producer knows of a story.
#[derive(Debug, Clone, Copy, Default)]
struct Truth {
    has_ended: bool,
    is_taken_down: bool,
}

struct Newsroom<A> {
    clock: FakeClock,
    stores: EngineStores,
    random: Arc<SeededRandom>,
    choices: Choices,
    producer: Caller,
    screens: BTreeMap<String, Screen>,
    truths: BTreeMap<String, Truth>,
    /// Every message so far, for retries.
    sent: Vec<String>,
    /// Lets an archiver catch up.
    archive: A,
    log: Vec<String>,
}

impl<A: AsyncFn()> Newsroom<A> {
    fn bus(&self, plan: &Arc<Plan>) -> Bus {
        let director: Arc<dyn Director> = plan.clone();
        let stores = faulty::stores(&self.stores, &director);
        let ports = ports(&stores, Arc::new(self.clock.clone()), self.random.clone());
        Bus::new(ports, Settings::default())
    }

    fn plain_bus(&self) -> Bus {
        self.bus(&Arc::new(Plan::new()))
    }

    /// A third of the plans fail one call, before or after its work.
    fn drawn_plan(&mut self) -> Arc<Plan> {
        let fault = [Fault::StopBefore, Fault::StopAfter][self.choices.pick(2)];
        Arc::new(match self.choices.pick(3) {
            0 => Plan::new().at(self.choices.pick(20), fault),
            _ => Plan::new(),
        })
    }

    fn queue(&self, consumer: &str) -> QueueKey {
        QueueKey {
            workspace: self.producer.workspace.id.clone(),
            consumer: consumer.parse().unwrap(),
        }
    }

    fn drawn_prefixes(&mut self) -> Vec<String> {
        let choice: [&[&str]; 5] = [&[], &TOPICS[..1], &TOPICS[1..2], &TOPICS[..2], &TOPICS[2..]];
        Vec::from_iter(choice[self.choices.pick(5)].iter().map(|it| (*it).to_owned()))
    }

    async fn add_consumer(&mut self, id: &str, topic_prefixes: Vec<String>) {
        self.log.push(format!("{id} is created with {topic_prefixes:?}"));
        let (now, filter) = (
            self.clock.now(),
            Filter {
                topic_prefixes,
                ..Filter::default()
            },
        );
        let consumer = sample::consumer(id, &self.producer.workspace.id, filter, now);
        let entry = sample::audit("create", &[], now);
        self.stores.connections.create(&consumer, &entry).await.unwrap();
        self.screens.insert(id.to_owned(), Screen::default());
    }

    async fn send(&self, body: &str, plan: Plan) {
        let request = PublishRequest {
            body: bytes::Bytes::from(body.to_owned()).into(),
            idempotency_key: None,
            trace: None,
            known_restore: None,
            story_epochs: Vec::new(),
            deadline: Millis(i64::MAX),
        };
        let plan = Arc::new(plan);
        plan.run(self.bus(&plan).publish(&self.producer, &request)).await;
    }

    /// Sends a story's next snapshot. It counts once the ledger has it, even if it is never published.
    async fn publish(&mut self, story: usize, topic: &str, plan: Plan) {
        let id = format!("s{story}");
        let truth = self.truths.get(&id).copied();
        let story_type = match (truth.map(|it| it.has_ended), self.choices.pick(6)) {
            (Some(true), 0..=3) | (Some(false), 0) => "ARCHIVED",
            (Some(_), 1 | 4) => "KILLED",
            (Some(_), 5) => "SPIKED",
            _ => "PLANNED",
        };
        let message = Message::snapshot_of(story as u64, self.sent.len() as u64 + 1);
        let body = std::str::from_utf8(&message.body).unwrap();
        let body = body.replace("PLANNED", story_type).replace("som.x", topic);
        self.send(&body, plan).await;
        self.sent.push(body);
        let key = StoryKey {
            workspace: self.producer.workspace.id.clone(),
            digest: story_digest(&id),
        };
        let stored = self.stores.stories.get(&key).await.unwrap();
        if stored.is_some_and(|it| it.story.head == message.id) {
            self.log.push(format!(
                "{id} is {story_type} under {topic}, as {}",
                self.sent.len()
            ));
            let truth = self.truths.entry(id).or_default();
            truth.has_ended = story_type != "PLANNED";
            if story_type != "ARCHIVED" {
                truth.is_taken_down = truth.has_ended;
            }
        }
    }

    /// Handles up to `most` messages, and rejects each with a chance of `rejects` in 4.
    async fn handle(&mut self, consumer: &str, most: usize, rejects: usize) -> bool {
        let (queues, queue) = (self.stores.queues.clone(), self.queue(consumer));
        for count in 0..most {
            let received = queues.receive(&queue, &receive(1)).await.unwrap();
            let Some(delivery) = received.first() else {
                return count > 0;
            };
            let is_rejected = self.choices.pick(4) < rejects;
            let payload = storybus_core::domain::envelope::read_payload(&delivery.body);
            let [story, story_type, number] =
                ["story_id", "story_type", "sequence_number"].map(|it| &payload[it]);
            self.log.push(format!(
                "{consumer} gets {story} {story_type} {number}, rejected: {is_rejected}"
            ));
            if is_rejected {
                queues.reject(&queue, &handles(&received), "no").await.unwrap();
            } else {
                queues.acknowledge(&queue, &handles(&received)).await.unwrap();
                self.screens.get_mut(consumer).unwrap().handle(delivery);
            }
        }
        true
    }

    /// A step of each unfinished job. Returns whether there was any.
    async fn step_jobs(&self, plan: &Arc<Plan>) -> bool {
        (self.archive)().await;
        let unfinished = self.stores.jobs.unfinished(None).await.unwrap();
        for job in &unfinished {
            plan.run(self.bus(plan).job_step(job)).await;
        }
        !unfinished.is_empty()
    }

    async fn change_filter(&mut self, consumer: &str) {
        let members = ConsumerMembers {
            topic_prefixes: Some(self.drawn_prefixes()),
            ..ConsumerMembers::default()
        };
        let host = self.plain_bus().as_host();
        let control = host.queue("w1", consumer, ControlQueue).await.unwrap();
        if control.consumer_update(&members).await.is_ok() {
            let filter = members.topic_prefixes;
            self.log.push(format!("{consumer} has the filter {filter:?}"));
        }
    }

    /// An operator's action on a queue. The bus may refuse it.
    async fn operate(&mut self, consumer: &str) {
        let host = self.plain_bus().as_host();
        let control = host.queue("w1", consumer, ControlQueue).await.unwrap();
        let jobs = host.queue("w1", consumer, Redeliver).await.unwrap();
        let (mut replay, now) = (ReplayMembers::default(), self.clock.now());
        let what = match self.choices.pick(7) {
            0 => control.purge().await.map(|_| "a purge".to_owned()),
            1 => {
                let all = RedriveMembers {
                    until: Some(now.to_rfc3339()),
                    ..RedriveMembers::default()
                };
                let deleted = control.dead_letter_delete(&all, None).await.unwrap();
                Ok(format!("a deletion of {}", deleted.deleted))
            }
            2 => return self.change_filter(consumer).await,
            3 | 4 => (jobs.redrive_start(&RedriveMembers::default()).await).map(|_| "a redrive".to_owned()),
            5 => {
                replay.latest = Some(true);
                jobs.replay_start(&replay).await.map(|_| "the latest".to_owned())
            }
            _ => {
                let ago = [0, 2, 60, 1000].map(Duration::from_secs);
                let from = now.minus([LONG_WAIT * 10, ago[2], ago[3]][self.choices.pick(3)]);
                let to = now.minus(ago[self.choices.pick(3)]);
                (replay.from, replay.to) = (Some(from.to_rfc3339()), Some(to.to_rfc3339()));
                let started = jobs.replay_start(&replay).await;
                started.map(|_| format!("a replay from {} to {}", from.0, to.0))
            }
        };
        self.log
            .extend(what.ok().map(|what| format!("{consumer} has {what}")));
    }

    async fn repair(&mut self, story: usize) {
        let (host, id) = (self.plain_bus().as_host(), format!("s{story}"));
        if self.choices.pick(2) == 0 {
            let stories = host.workspace("w1", RepairStory).await.unwrap();
            if stories.story_reset(&id).await.is_ok() {
                self.log.push(format!("{id} is reset"));
                self.truths.entry(id).or_default().has_ended = false;
            }
        } else if host
            .workspace("w1", EraseStory)
            .await
            .unwrap()
            .erasure_start(&id)
            .await
            .is_ok()
        {
            // Its first step closes the story.
            self.step_jobs(&Arc::new(Plan::new())).await;
            self.log.push(format!("{id} is erased"));
            self.truths.entry(id).or_default().is_taken_down = true;
        }
    }

    async fn event(&mut self, has_weeks: bool) {
        let consumers = Vec::from_iter(self.screens.keys().filter(|id| *id != STRANGER).cloned());
        let consumer = &consumers[self.choices.pick(consumers.len())];
        let story = self.choices.pick(STORIES);
        match self.choices.pick(32) {
            0..=7 => {
                let topic = TOPICS[[0, 0, 0, 1, 2][self.choices.pick(5)]];
                let faults = [Fault::StopBefore, Fault::StopAfter, Fault::Before];
                let plan = match faults.get(self.choices.pick(12)) {
                    Some(fault) => Plan::new().always(Call::Publish, *fault),
                    None => Plan::new(),
                };
                self.publish(story, topic, plan).await;
            }
            8..=13 => {
                let (most, rejects) = (1 + self.choices.pick(6), [0, 0, 1, 4][self.choices.pick(4)]);
                self.handle(consumer, most, rejects).await;
            }
            14..=18 => self.operate(consumer).await,
            19..=22 => {
                let plan = self.drawn_plan();
                self.log.push("a step".to_owned());
                self.step_jobs(&plan).await;
            }
            23..=26 => {
                let plan = self.drawn_plan();
                self.log.push("a round".to_owned());
                (self.archive)().await;
                plan.run(self.bus(&plan).follow_takedowns(LONG_WAIT)).await;
            }
            29 if !self.sent.is_empty() => {
                let number = self.sent.len() - self.choices.pick(self.sent.len().min(4));
                let message = Message::snapshot_of(story as u64, number as u64);
                let key = RecordKey {
                    workspace: self.producer.workspace.id.clone(),
                    message_id: message.id,
                };
                // Only a message that the ledger has. Any other would be a new snapshot.
                let known = self
                    .stores
                    .ledger
                    .read(&key, None, self.clock.now())
                    .await
                    .unwrap();
                // The emulator's topic and archive follow the real time. That topic would drop a late retry
                // which SNS delivers, and that archive would not find the first publication.
                let is_late = |it: &Record| {
                    it.state == RecordState::Recorded
                        && it.first_attempt_at().plus(DEDUPLICATION) <= self.clock.now()
                };
                if known.record.is_some_and(|it| has_weeks || !is_late(&it)) {
                    self.log.push(format!("{number} is retried"));
                    self.send(&self.sent[number - 1], Plan::new()).await;
                }
            }
            27 => self.repair(story).await,
            28 if consumers.len() < 4 => {
                let prefixes = self.drawn_prefixes();
                self.add_consumer(&format!("c{}", consumers.len()), prefixes)
                    .await;
            }
            _ => {
                let spans = [Duration::from_secs(40), Duration::from_secs(90), LONG_WAIT, WEEKS];
                let span = spans[self.choices.pick(if has_weeks { 4 } else { 3 })];
                self.log.push(format!("{span:?} pass"));
                self.clock.advance(span);
            }
        }
        self.clock.advance(Duration::from_millis(700));
    }

    /// Without faults, lets the bus and these consumers work until nothing happens any more.
    async fn come_to_rest(&mut self, working: &[String]) {
        let (plan, mut quiet_turns) = (Arc::new(Plan::new()), 0);
        for _ in 0..200 {
            (self.archive)().await;
            self.plain_bus().follow_takedowns(LONG_WAIT).await.unwrap();
            let mut has_worked = self.step_jobs(&plan).await;
            for consumer in working {
                has_worked |= self.handle(consumer, 1000, 0).await;
            }
            quiet_turns = if has_worked { 0 } else { quiet_turns + 1 };
            match quiet_turns {
                0 => self.clock.advance(Duration::from_secs(20)),
                1 | 2 => self.clock.advance(LONG_WAIT),
                _ => return,
            }
        }
        unreachable!("the bus does not come to rest:\n{}", self.log.join("\n"));
    }

    /// Each consumer with a story that it is reported to lack.
    async fn reports(&self) -> BTreeSet<(String, String)> {
        let (bus, mut reports) = (self.plain_bus(), BTreeSet::new());
        for entry in bus.open_takedowns(None, &[]).await.unwrap() {
            let missing = bus.missing_takedowns(&entry).await.unwrap();
            reports.extend(
                missing
                    .into_iter()
                    .map(|it| (it.client_id.to_string(), it.story_id)),
            );
        }
        reports
    }

    /// Each consumer with a story that it shows, although that is taken down.
    fn on_air(&self) -> BTreeSet<(String, String)> {
        let down = self.truths.iter().filter(|(_, truth)| truth.is_taken_down);
        let pairs =
            down.flat_map(|(story, _)| self.screens.iter().map(move |(id, screen)| (id, screen, story)));
        let shown = pairs.filter(|(_, screen, story)| screen.shows(story));
        shown.map(|(id, _, story)| (id.clone(), story.clone())).collect()
    }
}

/// Runs the schedule of this seed on an empty engine. `has_weeks` says whether its queues follow the fake clock.
///
/// # Panics
///
/// - If a consumer still shows a story that is taken down, and no report names both.
/// - Unless the reports' next step takes every such story down, and closes every entry.
/// - If a consumer gets anything, although its filter has never passed a story.
pub async fn check(
    stores: EngineStores,
    clock: FakeClock,
    has_weeks: bool,
    (schedule, seed): (Schedule, u64),
    archive: impl AsyncFn(),
) -> Met {
    let now = clock.now();
    let workspace = sample::workspace("w1", now);
    stores
        .workspaces
        .create(&workspace, &sample::audit("create", &[], now))
        .await
        .unwrap();
    let producer = sample::producer("p1", &workspace.id, &["ncs"], now);
    let mut room = Newsroom {
        producer: Caller::new(workspace, producer),
        random: Arc::new(SeededRandom::new(seed)),
        choices: Choices::drawn(seed),
        screens: BTreeMap::new(),
        truths: BTreeMap::new(),
        sent: Vec::new(),
        log: vec![format!("{schedule:?}, seed {seed}:")],
        clock,
        stores,
        archive,
    };
    room.add_consumer(STRANGER, vec!["som.weather".to_owned()]).await;
    for id in ["c0", "c1"] {
        let prefixes = room.drawn_prefixes();
        room.add_consumer(id, prefixes).await;
    }
    match schedule {
        Schedule::Events => {
            for _ in 0..EVENTS {
                room.event(has_weeks).await;
            }
        }
        Schedule::UnsavedStep => room.around_an_unsaved_step(has_weeks).await,
    }

    let all = Vec::from_iter(room.screens.keys().cloned());
    let mut working = all.clone();
    working.retain(|_| room.choices.pick(4) > 0);
    room.log.push(format!("the faults end, and {working:?} work"));
    room.come_to_rest(&working).await;
    let reports = room.reports().await;
    let story = |room: &Newsroom<_>| room.log.join("\n");
    let unnoticed = Vec::from_iter(room.on_air().difference(&reports).cloned());
    assert_eq!(unnoticed, [], "{}", story(&room));

    room.log.push("all work".to_owned());
    room.come_to_rest(&all).await;
    for (consumer, story) in room.reports().await {
        room.log.push(format!("{consumer} has the latest of {story}"));
        let members = ReplayMembers {
            latest: Some(true),
            story_ids: Some(vec![story]),
            ..ReplayMembers::default()
        };
        let queue = room
            .plain_bus()
            .as_host()
            .queue("w1", &consumer, Redeliver)
            .await
            .unwrap();
        queue.replay_start(&members).await.unwrap();
    }
    room.come_to_rest(&all).await;
    assert_eq!(room.on_air(), BTreeSet::new(), "{}", story(&room));
    let open = room.plain_bus().open_takedowns(None, &[]).await.unwrap();
    assert_eq!(open, [], "{}", story(&room));
    // An erasure tells every consumer of a story that is older than the archive. If that kill expires, a blank one follows.
    let erased = Vec::from_iter(room.log.iter().filter_map(|line| line.strip_suffix(" is erased")));
    let stranger = &room.screens[STRANGER];
    assert!(
        stranger
            .blanks
            .iter()
            .all(|story| erased.contains(&story.as_str()))
            && (!erased.is_empty() || !stranger.has_had_anything()),
        "{}",
        story(&room)
    );
    Met {
        blanks: room.screens.values().map(|screen| screen.blanks.len()).sum(),
        reports: reports.len(),
    }
}
