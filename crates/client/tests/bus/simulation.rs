//! A queue that counts receives, behind HTTP, on a clock that jumps to the next timer.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use futures::FutureExt as _;
use serde_json::{Value, json};
use storybus_client::ports::Clock;
use storybus_client::{BusConfig, Consumer, Secret};
use tokio::net::TcpListener;
use tokio::sync::oneshot;

use crate::server::{Counting, SECRET, Seen, TOKEN, Turn, issued, serve};

/// More turns of the runtime than a request or an answer needs on its way through loopback.
const QUIET_TURNS: u32 = 12;

#[derive(Default)]
pub(crate) struct JumpingClock {
    millis: AtomicU64,
    /// Counts timers and requests, which show that some task is still at work.
    events: AtomicU64,
    timers: Mutex<BTreeMap<(u64, u64), oneshot::Sender<()>>>,
}

#[async_trait]
impl Clock for JumpingClock {
    fn elapsed(&self) -> Duration {
        Duration::from_millis(self.millis.load(Relaxed))
    }

    fn since_epoch(&self) -> Duration {
        Duration::from_secs(1_789_144_860) + self.elapsed()
    }

    async fn sleep(&self, span: Duration) {
        let (wake, woken) = oneshot::channel();
        let at = self
            .elapsed()
            .saturating_add(span)
            .as_millis()
            .try_into()
            .unwrap_or(u64::MAX);
        let key = (at, self.events.fetch_add(1, Relaxed));
        self.timers.lock().unwrap().insert(key, wake);
        woken.await.unwrap();
    }
}

impl JumpingClock {
    pub(crate) fn seconds(&self) -> f64 {
        self.elapsed().as_secs_f64()
    }

    /// Keeps the time from moving for some more turns.
    pub(crate) fn note_activity(&self) {
        self.events.fetch_add(1, Relaxed);
    }

    /// Runs the work, and moves the time whenever all tasks wait.
    pub(crate) async fn drive<T>(&self, work: impl Future<Output = T>) -> T {
        let (mut work, mut quiet) = (pin!(work.fuse()), 0);
        let jump = async {
            loop {
                let events = self.events.load(Relaxed);
                tokio::task::yield_now().await;
                quiet = if events == self.events.load(Relaxed) {
                    quiet + 1
                } else {
                    0
                };
                while quiet >= QUIET_TURNS {
                    let ((at, _), wake) = self.timers.lock().unwrap().pop_first().unwrap();
                    if wake.send(()).is_ok() {
                        assert!(at < 100_000_000, "the test waits for ever");
                        self.millis.store(at, Relaxed);
                        quiet = 0;
                    }
                }
            }
        };
        // Side by side, so that the turns of the clock do not poll the work.
        let both = [work.as_mut().left_future(), jump.right_future()];
        let mut both = futures::stream::FuturesUnordered::from_iter(both);
        futures::StreamExt::next(&mut both).await.unwrap()
    }
}

#[derive(Default)]
pub(crate) struct QueueState {
    /// By number: when a message is visible, and how often it was received.
    pub(crate) entries: BTreeMap<usize, (f64, u64)>,
    /// By number, with their reasons.
    pub(crate) dead: BTreeMap<usize, Value>,
    pub(crate) open_receives: usize,
    /// So many messages in a row are one story. 0 is like 1.
    pub(crate) story_length: usize,
    pub(crate) round_trip: Option<f64>,
    pub(crate) away: std::ops::Range<f64>,
    pub(crate) expired_handles: usize,
}

pub(crate) struct SimulatedQueue {
    pub(crate) clock: Arc<JumpingClock>,
    pub(crate) state: Mutex<QueueState>,
    max_receives: u64,
    url: String,
}

impl SimulatedQueue {
    /// A message arrives at each of these times.
    pub(crate) async fn start(arrivals: impl Iterator<Item = f64>, max_receives: u64) -> Arc<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let queue = Arc::new(Self {
            clock: Arc::default(),
            state: Mutex::default(),
            max_receives,
            url: format!("http://{}/v1/", listener.local_addr().unwrap()),
        });
        queue.state.lock().unwrap().entries = arrivals.map(|at| (at, 0)).enumerate().collect();
        let served = queue.clone();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let queue = served.clone();
                queue.clock.note_activity();
                tokio::spawn(serve(stream, Arc::default(), move |request| {
                    queue.clone().answer(request)
                }));
            }
        });
        queue
    }

    pub(crate) fn consumer(&self) -> Consumer {
        let config = BusConfig::new(self.url.clone(), "c1", Secret::new(SECRET));
        Consumer::with_ports(config, self.clock.clone(), Arc::new(Counting::default())).unwrap()
    }

    async fn answer(self: Arc<Self>, (line, body): Seen) -> Turn {
        let round_trip = self.state.lock().unwrap().round_trip.unwrap_or(0.01);
        self.clock.sleep(Duration::from_secs_f64(round_trip)).await;
        if self.state.lock().unwrap().away.contains(&self.clock.seconds()) {
            return Turn::Answer(503, String::new());
        }
        if line.ends_with("/oauth/token") {
            return issued(TOKEN);
        }
        if line.starts_with("GET") {
            let wait = if line.contains("wait=0") { 0.0 } else { 20.0 };
            self.state.lock().unwrap().open_receives += 1;
            let messages = Vec::from_iter(self.receive(self.clock.seconds() + wait).await);
            self.state.lock().unwrap().open_receives -= 1;
            return Turn::Messages(json!({"messages": messages}).to_string(), self.max_receives);
        }
        let body: Value = serde_json::from_str(&body).unwrap();
        let mut state = self.state.lock().unwrap();
        for handle in body["receipt_handles"].as_array().unwrap() {
            let (number, receives) = handle.as_str().unwrap().split_once('/').unwrap();
            let number = number.parse().unwrap();
            let is_valid =
                |(until, count): &(f64, u64)| *until > self.clock.seconds() && count.to_string() == receives;
            if !state.entries.get(&number).is_some_and(is_valid) {
                // An extension can be on its way when its message is settled.
                state.expired_handles += usize::from(state.entries.contains_key(&number));
            } else if let Some(delay) = body["delay_seconds"].as_f64() {
                state.entries.get_mut(&number).unwrap().0 = self.clock.seconds() + delay;
            } else {
                state.entries.remove(&number);
                state
                    .dead
                    .extend(body.get("reason").map(|reason| (number, reason.clone())));
            }
        }
        Turn::Answer(200, r#"{"ok":[],"failed":[]}"#.to_owned())
    }

    async fn receive(&self, end: f64) -> Option<Value> {
        loop {
            let (now, message) = (self.clock.seconds(), self.take());
            if message.is_some() || now >= end {
                return message;
            }
            let times = Vec::from_iter(self.state.lock().unwrap().entries.values().map(|entry| entry.0));
            let next = times.into_iter().filter(|at| *at > now).fold(now + 0.5, f64::min);
            self.clock
                .sleep(Duration::from_secs_f64((next - now).max(0.002)))
                .await;
        }
    }

    fn take(&self) -> Option<Value> {
        let (now, mut state) = (self.clock.seconds(), self.state.lock().unwrap());
        loop {
            let length = state.story_length.max(1);
            let mut last_story = None;
            let mut firsts = (state.entries.iter_mut())
                .filter(|(number, _)| last_story.replace(**number / length) != Some(**number / length));
            let (&number, entry) = firsts.find(|(_, entry)| entry.0 <= now)?;
            *entry = (now + 60.0, entry.1 + 1);
            if entry.1 <= self.max_receives {
                return Some(
                    json!({"receipt_handle": format!("{number}/{}", entry.1), "message_type": "acme.note",
                    "correlation_id": "k", "topic": "t", "producer_id": "p1", "receive_count": entry.1,
                    "enqueued_at": "2026-09-11T10:00:00.000Z",
                    "envelope": {"message_id": format!("0199a1c4-7a2e-7b31-8c55-{number:012}")}}),
                );
            }
            state.entries.remove(&number);
            state.dead.insert(number, Value::Null);
        }
    }
}
