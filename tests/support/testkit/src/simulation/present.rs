//! A replay of the last snapshots, and an erasure, with publishes between any two calls of the job.
//!
//! Before each call of the job, the schedule may publish snapshots, let time pass, or make the call fail
//! before or after its work. A step keeps nothing in memory, so a failed call is also a killed runner.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use storybus_core::domain::delivery::QueueKey;
use storybus_core::domain::filter::Filter;
use storybus_core::domain::job::{Job, JobState};
use storybus_core::domain::kill_notice::is_kill_notice_id;
use storybus_core::domain::message::About;
use storybus_core::domain::time::Millis;
use storybus_core::ops::Caller;
use storybus_core::ops::jobs::{ReplayMembers, Stepped};
use storybus_core::ops::publish::PublishRequest;
use storybus_core::ports::archive::HeadQuery;
use storybus_core::ports::{Connections, Jobs, Queues, Workspaces};
use storybus_core::{Bus, Settings};
use storybus_protocol::rights::{EraseStory, ReadStory, Redeliver};

use super::{Choices, Message};
use crate::faulty::{self, Call, Director, Fault, Plan};
use crate::memory::{Claims, Memory};
use crate::suite::world::handles;
use crate::suite::{ports, sample};
use crate::{FakeClock, SeededRandom};

const STORIES: u64 = 3;
/// Publishes and faults of one schedule, after which the job is left in peace.
const EVENTS: usize = 12;
/// Far more steps than any job here needs.
const STEPS: usize = 500;
const LAG: Duration = Duration::from_secs(8);

/// How the engine stores snapshots.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Storage {
    /// With their publication, as on one machine.
    AtOnce,
    /// Seconds later, as on AWS.
    Lagging,
}

/// What a schedule came to.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counts {
    /// Snapshots that were published while the job ran.
    pub published: usize,
    /// Snapshots that arrived behind a newer one of their story.
    pub overtaken: usize,
}

struct Newsroom {
    clock: FakeClock,
    memory: Arc<Memory>,
    random: Arc<SeededRandom>,
    producer: Caller,
    script: Mutex<Script>,
}

struct Script {
    choices: Choices,
    events: usize,
    sent: Vec<Message>,
}

impl Newsroom {
    async fn check_kill(&self, storage: Storage, seed: u64) {
        let (erased, mut last) = (sample::correlation_id(0), None);
        let queue = QueueKey {
            workspace: self.producer.workspace.id.clone(),
            consumer: "c1".parse().unwrap(),
        };
        loop {
            let received = self
                .memory
                .receive(&queue, &crate::suite::world::receive(10))
                .await
                .unwrap();
            if received.is_empty() {
                break;
            }
            self.memory
                .acknowledge(&queue, &handles(&received))
                .await
                .unwrap();
            last = received
                .into_iter()
                .rfind(|it| it.attributes.correlation_id == erased.to_string())
                .or(last);
        }
        let kill = last.and_then(|last| {
            About::of_message(&last.body, &last.attributes)
                .sequence_number?
                .parse()
                .ok()
        });
        // The nth message has the sequence number n.
        let (taken, sent) = (self.memory.taken(), &self.script.lock().unwrap().sent);
        let is_published = |message: &Message| {
            taken
                .iter()
                .any(|it| it.correlation_id == erased && it.message_id == message.id)
        };
        let highest = sent.iter().rposition(is_published).unwrap() + 1;
        assert!(kill > Some(highest), "{storage:?}, seed {seed}");
    }

    async fn check_kill_and_its_replay(self: &Arc<Self>, storage: Storage, seed: u64) {
        self.check_kill(storage, seed).await;
        let latest = ReplayMembers {
            latest: Some(true),
            ..ReplayMembers::default()
        };
        let bus = self.bus(Arc::new(Plan::new()));
        self.finish(
            &bus.as_host()
                .queue("w1", "c1", Redeliver)
                .await
                .unwrap()
                .replay_start(&latest)
                .await
                .unwrap(),
        )
        .await;
        self.check_kill(storage, seed).await;
    }

    /// A workspace whose stories have two snapshots each, and a consumer that came after them.
    async fn new(storage: Storage, seed: u64) -> Arc<Self> {
        let clock = FakeClock::automatic();
        let claims = if storage == Storage::AtOnce {
            Claims::Checked
        } else {
            Claims::Trusted
        };
        let memory = Arc::new(Memory::with_claims(Arc::new(clock.clone()), claims));
        if storage != Storage::AtOnce {
            memory.lag_snapshots(LAG);
        }
        let (now, entry) = (clock.now(), sample::audit("create", &[], clock.now()));
        let workspace = sample::workspace("w1", now);
        Workspaces::create(&*memory, &workspace, &entry).await.unwrap();
        let consumer = sample::consumer("c1", &workspace.id, Filter::default(), now);
        let script = Script {
            choices: Choices::drawn(seed),
            events: 0,
            sent: Vec::new(),
        };
        let newsroom = Arc::new(Self {
            producer: Caller::new(
                workspace.clone(),
                sample::producer("p1", &workspace.id, &["ncs"], now),
            ),
            random: Arc::new(SeededRandom::new(seed)),
            script: Mutex::new(script),
            clock,
            memory,
        });
        for story in (0..STORIES).chain(0..STORIES) {
            newsroom.publish(story, Plan::new()).await;
        }
        Connections::create(&*newsroom.memory, &consumer, &entry)
            .await
            .unwrap();
        newsroom
    }

    fn bus(&self, director: Arc<dyn Director>) -> Bus {
        let stores = faulty::stores(&self.memory.stores(), &director);
        Bus::new(
            ports(&stores, Arc::new(self.clock.clone()), self.random.clone()),
            Settings::default(),
        )
    }

    fn pick(&self, of: usize) -> usize {
        self.script.lock().unwrap().choices.pick(of)
    }

    async fn publish(&self, story: u64, plan: Plan) {
        let message = {
            let sent = &mut self.script.lock().unwrap().sent;
            sent.push(Message::snapshot_of(story, sent.len() as u64 + 1));
            sent[sent.len() - 1].clone()
        };
        self.send(&message, plan).await;
    }

    /// The answer does not matter: the invariants look at what the topic took.
    async fn send(&self, message: &Message, plan: Plan) {
        let request = PublishRequest {
            body: message.body.clone().into(),
            idempotency_key: None,
            trace: None,
            known_restore: None,
            story_epochs: Vec::new(),
            deadline: Millis(i64::MAX),
        };
        let plan = Arc::new(plan);
        plan.run(self.bus(plan.clone()).publish(&self.producer, &request))
            .await;
    }

    async fn finish(self: &Arc<Self>, job: &Job) {
        let bus = self.bus(self.clone());
        for _ in 0..STEPS {
            if matches!(bus.job_step(&job.id).await, Ok(Stepped::Over)) {
                let job = Jobs::get(&*self.memory, &job.id).await.unwrap().unwrap();
                return assert_eq!(job.state, JobState::Done);
            }
            self.clock.advance(Duration::from_secs(1));
        }
        unreachable!("the job does not end");
    }
}

#[async_trait]
impl Director for Newsroom {
    async fn before(&self, call: Call) -> Fault {
        // Most events come where they hurt: between the job's read and its next write.
        let odds = if matches!(
            call,
            Call::Redeliver | Call::StoryGet | Call::StoryReplace | Call::Erase
        ) {
            2
        } else {
            12
        };
        while self.script.lock().unwrap().events < EVENTS && self.pick(odds) == 0 {
            self.script.lock().unwrap().events += 1;
            let story = self.pick(STORIES as usize) as u64;
            match self.pick(10) {
                0 => return Fault::Before,
                1 | 2 => return Fault::After,
                3 => self.clock.advance(LAG),
                4 => {
                    self.publish(story, Plan::new().next(Call::Publish, Fault::StopBefore))
                        .await
                }
                5 => {
                    self.publish(story, Plan::new().next(Call::Publish, Fault::StopAfter))
                        .await
                }
                _ => self.publish(story, Plan::new()).await,
            }
        }
        Fault::None
    }
}

/// Replays the last snapshots by the schedule of this seed.
///
/// # Panics
///
/// Unless the last snapshot of each story that the consumer got is the last one that was published.
pub async fn replay_latest(storage: Storage, seed: u64) -> Counts {
    let newsroom = Newsroom::new(storage, seed).await;
    let (memory, before) = (&*newsroom.memory, newsroom.memory.taken().len());
    let latest = ReplayMembers {
        latest: Some(true),
        ..ReplayMembers::default()
    };
    let bus = newsroom.bus(Arc::new(Plan::new()));
    let job = bus
        .as_host()
        .queue("w1", "c1", Redeliver)
        .await
        .unwrap()
        .replay_start(&latest)
        .await
        .unwrap();
    newsroom.finish(&job).await;

    let (queue, taken) = (job.queue().unwrap(), memory.taken());
    let (mut last, mut counts) = (
        BTreeMap::new(),
        Counts {
            published: taken.len() - before,
            overtaken: 0,
        },
    );
    loop {
        let received = memory
            .receive(&queue, &crate::suite::world::receive(10))
            .await
            .unwrap();
        if received.is_empty() {
            break;
        }
        memory.acknowledge(&queue, &handles(&received)).await.unwrap();
        for message in received {
            let earlier = last.insert(message.attributes.correlation_id, message.message_id);
            counts.overtaken += usize::from(earlier > Some(message.message_id));
        }
    }
    let newest = taken
        .iter()
        .map(|it| (it.correlation_id.to_string(), it.message_id));
    assert_eq!(last, newest.collect(), "{storage:?}, seed {seed}");
    counts
}

/// Erases a story by the schedule of this seed, and then sends every message again.
///
/// # Panics
///
/// If the archive or the snapshots have anything of the story afterwards, or lack anything of another,
/// or if the job ends while a snapshot may be on its way.
/// Or unless the consumer gets a kill last, with a number above every published snapshot, and again
/// from a replay of the latest.
pub async fn erase(storage: Storage, seed: u64) {
    let newsroom = Newsroom::new(storage, seed).await;
    let bus = newsroom.bus(Arc::new(Plan::new()));
    let job = bus
        .as_host()
        .workspace("w1", EraseStory)
        .await
        .unwrap()
        .erasure_start("s0")
        .await
        .unwrap();
    newsroom.finish(&job).await;
    // On AWS a snapshot that was on its way is archived after the first pass.
    let outlasts_late_snapshots =
        job.created_at.until(newsroom.clock.now()) > Settings::default().window + LAG;
    assert!(
        storage == Storage::AtOnce || outlasts_late_snapshots,
        "seed {seed}"
    );

    newsroom.check_kill_and_its_replay(storage, seed).await;
    let sent = newsroom.script.lock().unwrap().sent.clone();
    for wait in [Duration::from_secs(3600), Duration::from_secs(8 * 86_400)] {
        newsroom.clock.advance(wait);
        for message in &sent {
            newsroom.send(message, Plan::new()).await;
        }
    }
    newsroom.clock.advance(LAG);
    let (workspace, erased) = (&newsroom.producer.workspace, sample::correlation_id(0));
    let archived = bus
        .ports()
        .archive
        .heads(&workspace.id, HeadQuery::Newest(None), usize::MAX)
        .await
        .unwrap();
    let mut others = newsroom.memory.taken();
    others.retain(|it| it.correlation_id != erased || is_kill_notice_id(it.message_id));
    let archived = Vec::from_iter(archived.iter().rev().map(|head| head.message_id));
    assert_eq!(
        archived,
        Vec::from_iter(others.iter().map(|it| it.message_id)),
        "{storage:?}, seed {seed}"
    );
    let workspace = bus.as_host().workspace("w1", ReadStory).await.unwrap();
    assert!(workspace.snapshot("s0").await.is_err() && workspace.snapshot("s1").await.is_ok());
}

/// Erases a story on AWS, where a snapshot that was on its way reaches the topic after the first
/// steps of the job. The seed chooses their number. Returns whether the snapshot followed the kill.
///
/// # Panics
///
/// Unless the consumer gets a kill last, and again from a replay of the latest.
pub async fn erase_before_a_late_snapshot(seed: u64) -> bool {
    let newsroom = Newsroom::new(Storage::Lagging, seed).await;
    let late = Plan::new()
        .next(Call::Publish, Fault::Late)
        .next(Call::Publish, Fault::StopBefore);
    newsroom.publish(0, late.clone()).await;
    let bus = newsroom.bus(Arc::new(Plan::new()));
    let job = bus
        .as_host()
        .workspace("w1", EraseStory)
        .await
        .unwrap()
        .erasure_start("s0")
        .await
        .unwrap();
    for _ in 0..seed % 8 {
        bus.job_step(&job.id).await.unwrap();
        newsroom.clock.advance(Duration::from_secs(1));
    }
    let taken = newsroom.memory.taken();
    let follows_kill = taken.iter().any(|it| is_kill_notice_id(it.message_id));
    late.arrive().await;
    assert_eq!(newsroom.memory.taken().len(), taken.len() + 1, "seed {seed}");
    newsroom.finish(&job).await;
    newsroom.check_kill_and_its_replay(Storage::Lagging, seed).await;
    follows_kill
}
