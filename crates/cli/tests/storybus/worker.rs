//! The loop and the concurrent publishes of the Rust client, against a bus.

use std::future::{pending, ready};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use futures::future::join_all;
use serde_json::Value;
use storybus_client::ports::{Clock, SystemClock, SystemRandom};
use storybus_client::{
    BusConfig, Consumer, ConsumerState, Error, Message, Operator, Producer, Secret, Worker,
};

use crate::bus::{Bus, Home};
use crate::client::snapshot;
use crate::verbs::with_bus;

const SECOND: Duration = Duration::from_secs(1);
const SPEED: u32 = 20;

/// The loop's time passes faster than that of the bus, so a slow machine ends no visibility timeout.
struct FastClock;

#[async_trait]
impl Clock for FastClock {
    fn elapsed(&self) -> Duration {
        SystemClock.elapsed() * SPEED
    }

    fn since_epoch(&self) -> Duration {
        SystemClock.since_epoch()
    }

    async fn sleep(&self, span: Duration) {
        SystemClock.sleep(span / SPEED).await;
    }
}

struct Newsroom {
    bus: Bus,
    home: Home,
    /// The story and the number of each call of the handler.
    calls: Mutex<Vec<(u64, u64)>>,
}

impl Newsroom {
    /// Publishes all snapshots at once. The bus refuses one that was overtaken.
    async fn with_stories(stories: u32, each: u32) -> Self {
        let (home, bus) = with_bus(&["--demo"]);
        let room = Self {
            bus,
            home,
            calls: Mutex::default(),
        };
        let producer = Producer::new(room.config("producer")).unwrap();
        for story in 0..stories {
            let snapshots = (1..=each).map(|number| snapshot(&story.to_string(), number).to_string());
            for published in join_all(snapshots.map(|snapshot| producer.publish(snapshot))).await {
                published.unwrap();
            }
        }
        room
    }

    fn config(&self, who: &str) -> BusConfig {
        let text = |member| self.bus.text(&format!("/{who}/{member}"));
        BusConfig::new(
            self.bus.text("/base_url"),
            text("client_id"),
            Secret::new(text("client_secret")),
        )
    }

    fn worker(&self) -> Worker {
        let consumer = Consumer::with_ports(
            self.config("consumer"),
            Arc::new(FastClock),
            Arc::new(SystemRandom),
        );
        Worker::new(consumer.unwrap().timeout(SECOND * 60 * SPEED)).retry_delay(Duration::ZERO)
    }

    /// Notes a call. Returns its story, and how many calls there were.
    fn called(&self, message: &Message) -> (u64, usize) {
        let payload = &message.parse::<Value>().unwrap()["payload"];
        let story = payload["story_id"].as_str().unwrap().parse().unwrap();
        let mut calls = self.calls.lock().unwrap();
        calls.push((story, payload["sequence_number"].as_u64().unwrap()));
        (story, calls.len())
    }

    fn numbers(&self, story: u64) -> Vec<u64> {
        self.calls
            .lock()
            .unwrap()
            .iter()
            .filter(|call| call.0 == story)
            .map(|call| call.1)
            .collect()
    }

    /// Waits until so many messages are left, and returns the number of dead letters.
    async fn left(&self, count: u64) -> u64 {
        let operator = Operator::new(self.config("operator")).unwrap();
        for _ in 0..2400 {
            let queue = operator
                .queue(self.bus.text("/tenant"), self.bus.text("/consumer/client_id"))
                .await
                .unwrap();
            if queue.visible + queue.in_flight == count {
                return queue.dead_lettered;
            }
            FastClock.sleep(SECOND).await;
        }
        unreachable!("the queue did not shrink to {count}");
    }
}

async fn until(condition: impl Fn() -> bool) {
    for _ in 0..2400 {
        if condition() {
            return;
        }
        FastClock.sleep(SECOND).await;
    }
    unreachable!("it did not happen within two minutes");
}

#[tokio::test]
async fn an_outage_makes_four_dead_letters_and_keeps_each_story_in_order() {
    let room = Newsroom::with_stories(10, 3).await;
    let worker = room.worker();
    let is_back = AtomicBool::new(false);
    let handle = |message| {
        room.called(&message);
        ready(
            is_back
                .load(Ordering::Relaxed)
                .then_some(())
                .ok_or("the database is away"),
        )
    };
    let outage = async {
        until(|| worker.health().state == ConsumerState::Paused).await;
        is_back.store(true, Ordering::Relaxed);
        room.left(0).await
    };
    worker.run(handle, outage).await.unwrap();
    assert_eq!(room.left(0).await, 4);
    assert!((0..10).all(|story| room.numbers(story).is_sorted()));
}

#[tokio::test]
async fn a_message_that_fails_panics_or_hangs_becomes_a_dead_letter_after_its_receives() {
    let room = &Newsroom::with_stories(6, 1).await;
    let handle = |message| async move {
        match room.called(&message).0 {
            0 => Err("bad".to_owned()),
            1 => panic!("bad"),
            2 => pending().await,
            _ => Ok(()),
        }
    };
    room.worker()
        .handler_timeout(SECOND * 4)
        .run(handle, room.left(0))
        .await
        .unwrap();
    let calls = Vec::from_iter((0..6).map(|story| room.numbers(story).len()));
    assert_eq!((calls, room.left(0).await), (vec![5, 5, 5, 1, 1, 1], 3));
}

#[tokio::test]
async fn a_slow_handler_holds_only_its_own_story_and_a_stop_waits_for_it() {
    let room = &Newsroom::with_stories(10, 1).await;
    let worker = &room.worker();
    let slow = |message| async move {
        room.called(&message);
        let quick = |message| ready(Ok::<_, Error>(room.called(&message)));
        room.worker().run(quick, room.left(1)).await?;
        until(|| worker.health().state == ConsumerState::Slow).await;
        until(|| room.bus.metric("storybus_released_total") >= 2.0).await;
        Ok::<_, Error>(())
    };
    worker
        .run(slow, until(|| worker.health().in_progress == 1))
        .await
        .unwrap();
    assert_eq!((room.left(0).await, room.calls.lock().unwrap().len()), (0, 10));
    assert_eq!(worker.health().state, ConsumerState::Stopped);
}

#[tokio::test]
async fn what_a_handler_has_settled_is_neither_extended_nor_acknowledged() {
    let room = &Newsroom::with_stories(1, 1).await;
    let handle = |message: Message| async move {
        message.nack(SECOND * 600).await?;
        let released = room.bus.metric("storybus_released_total");
        FastClock.sleep(SECOND * 30).await;
        assert_eq!(room.bus.metric("storybus_released_total"), released);
        Ok::<_, Error>(room.called(&message))
    };
    room.worker()
        .run(handle, until(|| room.numbers(0) == [1]))
        .await
        .unwrap();
    assert_eq!(room.bus.metric("storybus_acknowledged_total"), 0.0);
}

#[tokio::test]
async fn a_loop_outlasts_its_bus_but_says_why_it_ends() {
    let room = Newsroom::with_stories(1, 50).await;
    let handle = |_| ready(Ok::<_, Error>(()));
    let stranger = BusConfig::new(room.bus.text("/base_url"), "c1", Secret::new("wrong"));
    let refused = Worker::new(Consumer::new(stranger).unwrap());
    let spawned = refused.clone();
    let ended = tokio::spawn(async move { spawned.run(handle, pending::<()>()).await })
        .await
        .unwrap();
    let health = refused.health();
    assert_eq!(
        (health.state, health.reason),
        (ConsumerState::Failed, Some(ended.unwrap_err().to_string()))
    );

    let worker = room.worker();
    let _port = room.bus.kill_and_reserve_port();
    worker
        .run(
            handle,
            until(|| worker.health().state == ConsumerState::Disconnected),
        )
        .await
        .unwrap();
}

#[tokio::test]
async fn a_spawned_loop_with_an_inbox_has_one_effect_for_a_message_that_comes_twice() {
    let room = Newsroom::with_stories(2, 2).await;
    let url = format!("sqlite://{}?mode=rwc", room.home.path("vendor.db").display());
    let work = async move {
        let (inbox, pool) = (
            &storybus_sender::Inbox::new("site"),
            &sqlx::SqlitePool::connect(&url).await?,
        );
        inbox.create_table(&mut *pool.acquire().await?).await?;
        sqlx::query("CREATE TABLE received (envelope TEXT)")
            .execute(pool)
            .await?;
        let handle = |message: Message| async move {
            let save = sqlx::query("INSERT INTO received VALUES ($1)").bind(message.envelope());
            let mut conn = pool.acquire().await?;
            inbox
                .handle(&mut *conn, message.envelope(), async |tx| save.execute(tx).await)
                .await?;
            anyhow::ensure!(message.receive_count > 1, "a failure after the commit");
            Ok(())
        };
        room.worker().concurrency(2).run(handle, room.left(0)).await?;
        anyhow::Ok(sqlx::query("SELECT 1 FROM received").fetch_all(pool).await?.len())
    };
    assert_eq!(tokio::spawn(work).await.unwrap().unwrap(), 4);
}
