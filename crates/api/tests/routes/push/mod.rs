//! Push delivery: the operator's routes, and pushers against a scripted endpoint on the fake clock.

mod alerts;
mod answers;
mod budget;
mod delivery;
mod oauth2;
mod outages;
mod settings;
mod simulation;
mod steering;

use std::collections::HashSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use futures::future::{join_all, select};
use serde_json::{Value, json};
use storybus_api::Api;
use storybus_core::domain::delivery::QueueKey;
use storybus_core::domain::webhook::{Reply, Request};
use storybus_core::ops::push::{Budget, PushMapping, Pusher};
use storybus_core::ports::queues::Receive;
use storybus_core::ports::{Clock as _, Endpoints};
use storybus_testkit::FakeClock;
use storybus_testkit::clock::START;
use storybus_testkit::executor::run;

use crate::world::{Answer, Room, USUAL_SEED, World, ask, note};

pub(crate) const CERTIFICATE: &str = include_str!("../../../../cli/tests/storybus/sender/tls/ca.pem");
pub(crate) const URL: &str = "https://cms.example/hook";
const SECOND: Duration = Duration::from_secs(1);
/// The number of a test request.
const TEST: u64 = u64::MAX;

/// A request that the endpoint got.
#[derive(Debug, Clone)]
struct Seen {
    number: u64,
    /// Seconds since the start.
    at: u64,
    reply: Reply,
    /// How many ran with it, itself included.
    side_by_side: usize,
    /// `false` while it runs, and if the end of the bus cut it off.
    has_ended: bool,
    headers: Vec<(String, String)>,
    body: bytes::Bytes,
}

impl Seen {
    fn is_accepted(&self) -> bool {
        self.has_ended && self.reply == status(204)
    }

    fn header(&self, name: &str) -> Option<&str> {
        let found = self.headers.iter().find(|(other, _)| other == name);
        found.map(|(_, value)| value.as_str())
    }
}

/// The reply to the message with this number, at this second.
type Script = Box<dyn Fn(u64, u64) -> Reply + Send + Sync>;

struct Endpoint {
    clock: FakeClock,
    script: Script,
    answers_after: Duration,
    seen: Mutex<Vec<Seen>>,
    busy: Mutex<HashSet<String>>,
}

/// A story that has a request running.
struct Busy<'a>(&'a Endpoint, String);

impl Drop for Busy<'_> {
    fn drop(&mut self) {
        self.0.busy.lock().map(|mut busy| busy.remove(&self.1)).ok();
    }
}

#[async_trait]
impl Endpoints for Endpoint {
    async fn post(&self, request: Request<'_>, timeout: Duration) -> Reply {
        let message: Value = serde_json::from_slice(&request.body).expect("JSON");
        let number = message["payload"]["n"].as_u64().unwrap_or(TEST);
        let story = Busy(self, message["correlation_id"].to_string());
        let side_by_side = {
            let mut busy = self.busy.lock().expect("a lock");
            assert!(busy.insert(story.1.clone()), "two requests of one story");
            busy.len()
        };
        let at = START.until(self.clock.now()).as_secs();
        let reply = (self.script)(number, at);
        let own = request
            .headers
            .into_iter()
            .map(|(name, value)| (name.to_owned(), value));
        let added = request
            .secret_headers
            .iter()
            .map(|h| (h.name.clone(), h.value.0.clone()));
        let place = {
            let mut seen = self.seen.lock().expect("a lock");
            seen.push(Seen {
                number,
                at,
                reply: reply.clone(),
                side_by_side,
                has_ended: false,
                headers: own.chain(added).collect(),
                body: request.body,
            });
            seen.len() - 1
        };
        match reply {
            // The API is called without a driver of the clock.
            _ if number == TEST => {}
            Reply::Silent(_) => self.clock.sleep(timeout).await,
            Reply::Answered { .. } => self.clock.sleep(self.answers_after).await,
        }
        self.seen.lock().expect("a lock")[place].has_ended = true;
        reply
    }
}

pub(crate) fn status(status: u16) -> Reply {
    Reply::Answered {
        status,
        retry_after: None,
        body: if status < 300 {
            String::new()
        } else {
            format!("<b>error {status}</b>")
        },
    }
}

pub(crate) fn retry_after(status: u16, seconds: u32) -> Reply {
    Reply::Answered {
        status,
        retry_after: Some(SECOND * seconds),
        body: String::new(),
    }
}

fn silence() -> Reply {
    Reply::Silent("no answer".to_owned())
}

/// The two deployments.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Host {
    Process,
    /// Functions that are handed batches, and have a minute for each.
    Functions,
}

const HOSTS: [Host; 2] = [Host::Process, Host::Functions];

/// A consumer with an endpoint. Message `n` belongs to story `n / 100`.
pub(crate) struct Pushed {
    pub(crate) world: World,
    pub(crate) room: Room,
    endpoint: Arc<Endpoint>,
}

impl Pushed {
    fn new(script: impl Fn(u64, u64) -> Reply + Send + Sync + 'static) -> Self {
        Self::seeded(USUAL_SEED, script)
    }

    fn seeded(seed: u64, script: impl Fn(u64, u64) -> Reply + Send + Sync + 'static) -> Self {
        let pushed = Self::still_pulling(seed, SECOND / 10, script);
        pushed.change(json!({"push_url": URL, "max_receives": 3})).is_ok();
        pushed
    }

    /// The consumer pulls until it gets the push URL [`URL`].
    pub(crate) fn still_pulling(
        seed: u64,
        answers_after: Duration,
        script: impl Fn(u64, u64) -> Reply + Send + Sync + 'static,
    ) -> Self {
        let mut world = World::seeded(FakeClock::new(), seed);
        let endpoint = Arc::new(Endpoint {
            clock: world.clock.clone(),
            script: Box::new(script),
            answers_after,
            seen: Mutex::default(),
            busy: Mutex::default(),
        });
        world.api = Api::new(world.api.bus().clone().with_test_endpoints(endpoint.clone()));
        let room = world.room();
        Self {
            world,
            room,
            endpoint,
        }
    }

    pub(crate) fn admin(&self, method: &'static str, path: &str, body: Option<Value>) -> Answer {
        let Room { tenant, consumer, .. } = &self.room;
        let path = format!("/v1/admin/tenants/{tenant}/consumers/{}{path}", consumer.id);
        // A token lasts an hour.
        let operator = self
            .world
            .logged_in(&self.world.operator.id, &self.world.operator.secret);
        let ask = ask(method, path).of(&operator);
        self.world
            .send(body.into_iter().fold(ask, |ask, body| ask.json(&body)))
    }

    pub(crate) fn change(&self, members: Value) -> Answer {
        self.admin("PATCH", "", Some(members))
    }

    pub(crate) fn health(&self) -> Value {
        self.admin("GET", "/health", None).json
    }

    fn dead_letters(&self) -> u64 {
        self.health()["queue"]["dead_lettered"]
            .as_u64()
            .expect("a number")
    }

    pub(crate) fn publish(&self, numbers: impl IntoIterator<Item = u64>) {
        let producer = self
            .world
            .logged_in(&self.room.producer.id, &self.room.producer.secret);
        let numbers: Vec<_> = numbers.into_iter().collect();
        for batch in numbers.chunks(100) {
            let line = |number: &u64| {
                let mut message = note(*number);
                message["correlation_id"] = note(number / 100)["correlation_id"].clone();
                message.to_string() + "\n"
            };
            let lines: String = batch.iter().map(line).collect();
            let publish = ask("POST", self.room.publish() + ":batch").of(&producer);
            let lines = self.world.send(publish.body(lines)).outcome.lines;
            assert_eq!(lines, vec![(http::StatusCode::ACCEPTED, None); batch.len()]);
        }
    }

    fn queue(&self) -> QueueKey {
        QueueKey {
            workspace: self.room.tenant.parse().expect("an id"),
            consumer: self.room.consumer.id.parse().expect("an id"),
        }
    }

    /// A new one knows only what is stored, as after a restart.
    fn pusher(&self) -> Pusher {
        Pusher::new(self.world.api.bus().clone(), self.endpoint.clone(), self.queue())
    }

    /// Starts the host. It pushes until it is dropped, which is its sudden end.
    pub(crate) fn start(&self, host: Host) -> Running<'_> {
        let stored = run(self
            .world
            .api
            .bus()
            .ports()
            .connections
            .get(&self.queue().consumer));
        let stored = stored.expect("the registry").expect("the consumer");
        let concurrency = stored.push().and_then(|push| push.concurrency);
        self.start_with(host, PushMapping::for_concurrency(concurrency))
    }

    fn start_with(&self, host: Host, mapping: PushMapping) -> Running<'_> {
        let work = async move {
            match host {
                Host::Process => {
                    self.pusher()
                        .run(&Budget::new(512, 1 << 26), std::future::pending())
                        .await
                }
                Host::Functions => {
                    drop(join_all((0..mapping.instances).map(|_| self.function(mapping))).await)
                }
            }
        };
        Running(&self.world.clock, Box::pin(work))
    }

    /// What Lambda does with one instance. Like SQS, the queue fills a batch from one story if it can.
    async fn function(&self, mapping: PushMapping) {
        let clock = &self.world.clock;
        let queues = self.world.memory.stores().queues;
        let receive = Receive {
            max: mapping.batch_size as usize,
            wait: SECOND * 20,
            visibility: SECOND * 90,
            max_receives: u32::MAX,
            attempt: None,
        };
        loop {
            let messages = queues.receive(&self.queue(), &receive).await.expect("messages");
            if messages.is_empty() {
                clock.sleep(SECOND / 10).await;
                continue;
            }
            let deadline = clock.now().plus(SECOND * 60);
            let failed = self.pusher().push_batch(&messages, deadline).await;
            assert!(clock.now() <= deadline);
            // Lambda deletes every message that the function does not report.
            let mut done = Vec::from_iter(messages.iter().map(|it| it.receipt_handle.clone()));
            done.retain(|handle| failed.iter().all(|it| it.receipt_handle != *handle));
            queues
                .acknowledge(&self.queue(), &done)
                .await
                .expect("a deletion");
        }
    }

    fn seen(&self) -> Vec<Seen> {
        self.endpoint.seen.lock().expect("a lock").clone()
    }

    /// The accepted messages by story, each story in the order of arrival.
    pub(crate) fn accepted(&self) -> Vec<u64> {
        let mut numbers: Vec<_> = self
            .seen()
            .iter()
            .filter(|s| s.is_accepted())
            .map(|s| s.number)
            .collect();
        numbers.sort_by_key(|number| number / 100);
        numbers
    }

    fn attempts(&self, number: u64) -> usize {
        self.seen().iter().filter(|seen| seen.number == number).count()
    }
}

pub(crate) struct Running<'a>(&'a FakeClock, std::pin::Pin<Box<dyn Future<Output = ()> + 'a>>);

impl Running<'_> {
    /// Lets so many seconds pass.
    pub(crate) fn run(&mut self, seconds: u32) {
        self.0
            .drive(select(self.1.as_mut(), self.0.sleep(SECOND * seconds)));
    }
}

fn stories(count: u64, each: u64) -> Vec<u64> {
    (0..count)
        .flat_map(|story| story * 100..story * 100 + each)
        .collect()
}

pub(crate) fn message_id(number: u64) -> String {
    note(number)["message_id"].as_str().expect("an id").to_owned()
}
