//! Two relays send a newsroom's stories, while a seed draws their settings and faults.
//!
//! The rules: the bus gets each valid message once, and each story in order. It never has a message before an earlier one
//! of its story. Only invalid messages are refused, none is parked, and a relay that was stopped leaves no claim.
//!
//! The seed fixes the episodes, but not how the tasks interleave. `STORYBUS_SEEDS` gives more seeds.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use storybus_sender::ports::{Clock as _, SystemClock};
use tokio::sync::{Notify, oneshot};
use tokio::task::JoinHandle;

use super::model_bus::{Fault, ModelBus, id_of};
use super::{count, enqueue, message_in, relay};
use crate::support::{Db, HandClock, SOON};

const EPISODES: usize = 6;
const TICK: Duration = Duration::from_millis(200);
/// Longer than a lease.
const LEASE: Duration = Duration::from_secs(31);

/// SplitMix64.
struct Dice(u64);

impl Dice {
    fn below(&mut self, bound: u32) -> u32 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        u32::try_from((mixed ^ (mixed >> 31)) % u64::from(bound)).unwrap()
    }

    fn one_of<T: Clone>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len().try_into().unwrap()) as usize].clone()
    }
}

struct RunningRelay {
    clock: HandClock,
    stop: oneshot::Sender<()>,
    task: JoinHandle<()>,
}

struct Newsroom {
    seed: u64,
    dice: Dice,
    db: Db,
    bus: ModelBus,
    /// The clocks of these go on.
    relays: Vec<RunningRelay>,
    /// The numbers of each story's valid messages.
    stories: BTreeMap<u32, Vec<u32>>,
    enqueued: u32,
    history: Vec<String>,
}

impl Newsroom {
    fn start_relay(&mut self) {
        let (clock, (stop, stopped)) = (HandClock::default(), oneshot::channel());
        let relay = relay(&self.db, &self.bus, &clock)
            .concurrency(self.dice.one_of(&[2, 16, 64]))
            .bytes(self.dice.one_of(&[3_000, 1 << 20]))
            .application_elsewhere(self.seed % 4 == 2)
            .restore_check(Duration::from_secs(1));
        let task = tokio::spawn(async move { relay.run(async { drop(stopped.await) }).await.unwrap() });
        self.relays.push(RunningRelay { clock, stop, task });
    }

    async fn tick(&self) {
        self.relays.iter().for_each(|it| it.clock.advance(TICK));
        self.db.outbox.advance(TICK);
        SystemClock.sleep(Duration::from_millis(2)).await;
        let mut counts = BTreeMap::<u32, usize>::new();
        for (story, number) in self.bus.all_published() {
            let count = counts.entry(story).or_default();
            let expected = self.stories[&story].get(*count);
            assert_eq!(Some(&number), expected, "story {story}, {}", self.report());
            *count += 1;
        }
    }

    fn report(&self) -> String {
        format!("seed {}: {:#?}", self.seed, self.history)
    }

    async fn pass_time_until(&self, is_so: impl AsyncFn() -> bool) {
        let waiting = async {
            while !is_so().await {
                self.tick().await;
            }
        };
        let waited = tokio::time::timeout(SOON, waiting).await;
        assert!(waited.is_ok(), "the relays are stuck, {}", self.report());
    }

    async fn drain(&self) {
        self.pass_time_until(async || count(&self.db, "state = 'pending'").await == 0)
            .await;
    }

    /// Enqueues many messages of a few stories, and one each of many new ones.
    async fn write_stories(&mut self) {
        let mut messages = Vec::new();
        for _ in 0..self.dice.one_of(&[20, 120]) {
            self.enqueued += 1;
            let (number, new_story) = (self.enqueued, 10 + self.enqueued);
            let story = self.dice.one_of(&[1, 1, 1, 2, 3, new_story, new_story]);
            let is_valid = self.dice.below(40) > 0;
            // The stories 2 and 3 share an order group.
            let mut message = message_in(if story == 3 { 2 } else { story }, story, number, is_valid);
            if self.dice.below(40) == 0 {
                message.body.insert(1, b'\n');
            }
            if self.dice.below(25) == 0 {
                let faults = [
                    Fault::Throttled,
                    Fault::LineFails,
                    Fault::TimeIsOver,
                    Fault::RequestIsLost,
                    Fault::AnswerIsLost,
                ];
                self.bus.fail_at(id_of(story, number), self.dice.one_of(&faults));
            }
            self.stories
                .entry(story)
                .or_default()
                .extend(is_valid.then_some(number));
            messages.push(message);
        }
        enqueue(&self.db, messages).await;
    }

    /// Waits until the bus has published some of the waiting messages.
    async fn work_a_while(&mut self) {
        let wanted = self.bus.all_published().len() + self.dice.below(60) as usize;
        self.pass_time_until(async || {
            self.bus.all_published().len() >= wanted || count(&self.db, "state = 'pending'").await == 0
        })
        .await;
    }

    async fn end_relays(&mut self, is_killed: bool) {
        for RunningRelay { stop, task, .. } in self.relays.drain(..) {
            match is_killed {
                true => task.abort(),
                false => drop(stop),
            }
            assert!(task.await.err().is_none_or(|it| it.is_cancelled()));
        }
    }

    fn restore_bus(&mut self) {
        let published = u32::try_from(self.bus.all_published().len()).unwrap();
        let kept = published.saturating_sub(self.dice.one_of(&[5, 30, 200]));
        self.history.push(format!("the bus keeps {kept} of {published}"));
        self.bus.restore(kept as usize);
    }

    async fn await_resend(&self) {
        let known = "SELECT COALESCE(max(known_restore), 0) FROM sender_buses";
        let has_resent =
            async || self.db.caller().await.int(known).await.unsigned_abs() == self.bus.restores();
        self.pass_time_until(has_resent).await;
    }

    /// A relay freezes after the bus has accepted its run. Meanwhile another one fails with that run's first message.
    async fn freeze(&mut self, restores_first: bool) {
        self.drain().await;
        self.end_relays(false).await;
        self.start_relay();
        let (first, answer) = (self.enqueued + 1, Arc::new(Notify::new()));
        self.enqueued += 12;
        self.stories.entry(1).or_default().extend(first..first + 12);
        let late = id_of(1, first + 1);
        (self.bus).fail_at(late.clone(), Fault::Late(answer.clone(), Box::new(Fault::None)));
        enqueue(
            &self.db,
            (first..first + 12).map(|number| message_in(1, 1, number, true)),
        )
        .await;
        self.pass_time_until(async || !self.bus.will_fail_at(&late)).await;
        let frozen = self.relays.remove(0);
        drop(frozen.stop);

        let first = id_of(1, first);
        self.start_relay();
        if restores_first {
            self.restore_bus();
            self.await_resend().await;
        } else {
            self.bus.fail_at(first.clone(), Fault::Throttled);
            self.db.outbox.advance(LEASE);
            let is_pending = async || self.db.show(&first).await.finished_at.is_none();
            self.pass_time_until(async || !self.bus.will_fail_at(&first) || !is_pending().await)
                .await;
        }
        self.end_relays(false).await;
        answer.notify_one();
        frozen.task.await.unwrap();
        if !restores_first {
            self.restore_bus();
        }
        self.start_relay();
        self.await_resend().await;
    }

    /// The database loses what the relays have written since a moment.
    async fn fail_over(&mut self) {
        let mut caller = self.db.caller().await;
        let lock = match self.db.is_postgres() {
            true => "BEGIN; SELECT pg_advisory_xact_lock(1935832435, 1024)",
            false => "BEGIN IMMEDIATE",
        };
        caller
            .run(&format!(
                "{lock}; CREATE TABLE standby AS SELECT * FROM sender_log; COMMIT"
            ))
            .await;
        self.work_a_while().await;
        let promote =
            "DELETE FROM sender_log; INSERT INTO sender_log SELECT * FROM standby; DROP TABLE standby;
            UPDATE sender_database SET identity = '1/1/1'";
        caller.run(&format!("{lock}; {promote}; COMMIT")).await;
    }

    async fn episode(&mut self, kind: &str) {
        self.history.push(kind.to_owned());
        self.write_stories().await;
        self.work_a_while().await;
        match kind {
            "kill" => {
                self.end_relays(true).await;
                self.db.outbox.advance(LEASE);
            }
            "stop" => {
                self.end_relays(false).await;
                // After other faults, a claim can be left that its relay does not know of.
                if self.history.iter().all(|it| it == "stop") {
                    assert_eq!(
                        count(&self.db, "lease_owner IS NOT NULL").await,
                        0,
                        "{}",
                        self.report()
                    );
                }
            }
            "restore" => {
                self.restore_bus();
                self.await_resend().await;
            }
            "freeze, restore" => self.freeze(true).await,
            "freeze, takeover, restore" => self.freeze(false).await,
            _ => self.fail_over().await,
        }
        while self.relays.len() < self.dice.one_of(&[1, 2]) {
            self.start_relay();
        }
    }
}

async fn simulate(seed: u64) {
    let db = match seed % 2 {
        0 => Db::sqlite().await,
        _ => Db::postgres().await,
    };
    let mut room = Newsroom {
        seed,
        dice: Dice(seed),
        db,
        bus: ModelBus::start().await,
        relays: Vec::new(),
        stories: BTreeMap::new(),
        enqueued: 0,
        history: Vec::new(),
    };
    room.start_relay();
    room.episode("stop").await;
    let kinds = [
        "kill",
        "stop",
        "restore",
        "freeze, restore",
        "freeze, takeover, restore",
        "failover",
    ];
    for _ in 0..EPISODES {
        let kind = room.dice.one_of(&kinds);
        room.episode(kind).await;
    }
    room.drain().await;
    room.end_relays(false).await;

    for (story, valid) in &room.stories {
        assert_eq!(
            &room.bus.published(*story),
            valid,
            "story {story}, {}",
            room.report()
        );
    }
    let valid = room.stories.values().map(Vec::len).sum::<usize>();
    let delivered = count(&room.db, "state = 'delivered'").await;
    let refused = count(&room.db, "state = 'refused'").await;
    assert_eq!(usize::try_from(delivered), Ok(valid), "{}", room.report());
    assert_eq!(delivered + refused, i64::from(room.enqueued), "{}", room.report());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_story_arrives_whole_and_in_order() {
    let seeds = std::env::var("STORYBUS_SEEDS").map_or(4, |it| it.parse().unwrap());
    for seed in 0..seeds {
        simulate(seed).await;
    }
}
