//! Push delivery: the operator's routes, and pushers against a scripted endpoint on the fake clock.

use std::collections::HashSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use serde_json::{Value, json};
use storybus_core::domain::delivery::QueueKey;
use storybus_core::domain::webhook::{Reply, Request};
use storybus_core::ops::push::Pusher;
use storybus_core::ports::queues::Receive;
use storybus_core::ports::{Clock as _, Endpoints};
use storybus_testkit::FakeClock;
use storybus_testkit::clock::START;

use crate::world::{Answer, Room, World, ask, note};

const URL: &str = "https://cms.example/hook";
const SECOND: Duration = Duration::from_secs(1);

/// A request that the endpoint got.
#[derive(Debug, Clone)]
struct Seen {
    number: u64,
    /// Seconds since the start.
    at: u64,
    is_accepted: bool,
    headers: Vec<(&'static str, String)>,
}

/// The reply to the message with this number, at this second.
type Script = Box<dyn Fn(u64, u64) -> Reply + Send + Sync>;

struct Endpoint {
    clock: FakeClock,
    script: Script,
    seen: Mutex<Vec<Seen>>,
    busy: Mutex<HashSet<String>>,
}

#[async_trait]
impl Endpoints for Endpoint {
    async fn post(&self, request: Request<'_>, timeout: Duration) -> Reply {
        let message: Value = serde_json::from_slice(&request.body).expect("JSON");
        let (number, story) = (
            message["payload"]["n"].as_u64().expect("n"),
            message["correlation_id"].to_string(),
        );
        assert!(
            self.busy.lock().expect("a lock").insert(story.clone()),
            "two requests of one story"
        );
        let at = START.until(self.clock.now()).as_secs();
        let reply = (self.script)(number, at);
        self.seen.lock().expect("a lock").push(Seen {
            number,
            at,
            is_accepted: reply == status(204),
            headers: request.headers,
        });
        let took = if matches!(reply, Reply::Silent(_)) {
            timeout
        } else {
            SECOND / 10
        };
        self.clock.sleep(took).await;
        self.busy.lock().expect("a lock").remove(&story);
        reply
    }
}

fn status(status: u16) -> Reply {
    Reply::Answered {
        status,
        retry_after: None,
    }
}

/// A consumer with an endpoint. Message `n` belongs to story `n / 100`.
struct Pushed {
    world: World,
    room: Room,
    endpoint: Arc<Endpoint>,
}

impl Pushed {
    fn new(script: impl Fn(u64, u64) -> Reply + Send + Sync + 'static) -> Self {
        let world = World::on(FakeClock::new());
        let endpoint = Arc::new(Endpoint {
            clock: world.clock.clone(),
            script: Box::new(script),
            seen: Mutex::default(),
            busy: Mutex::default(),
        });
        let room = world.room();
        let pushed = Self {
            world,
            room,
            endpoint,
        };
        pushed.change(json!({"push_url": URL, "max_receives": 3})).is_ok();
        pushed
    }

    fn admin(&self, method: &'static str, path: &str, body: Option<Value>) -> Answer {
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

    fn change(&self, members: Value) -> Answer {
        self.admin("PATCH", "", Some(members))
    }

    fn health(&self) -> Value {
        self.admin("GET", "/health", None).json
    }

    fn publish(&self, numbers: impl IntoIterator<Item = u64>) {
        for number in numbers {
            let mut message = note(number);
            message["correlation_id"] = note(number / 100)["correlation_id"].clone();
            let publish = ask("POST", self.room.publish()).of(&self.room.producer);
            assert_eq!(self.world.send(publish.json(&message)).status, 202);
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

    /// Pushes as a process does.
    fn run(&self, seconds: u32) {
        self.world
            .clock
            .drive(self.pusher().run(self.world.clock.sleep(SECOND * seconds)));
    }

    /// Pushes as functions do, which are handed batches and have a minute for each.
    fn run_batches(&self, seconds: u32) {
        let (clock, queues) = (&self.world.clock, &self.world.api.bus().ports().queues);
        let end = clock.now().plus(SECOND * seconds);
        let receive = Receive {
            max: 10,
            wait: Duration::ZERO,
            visibility: SECOND * 90,
            max_receives: u32::MAX,
            attempt: None,
        };
        while clock.now() < end {
            let messages = clock
                .drive(queues.receive(&self.queue(), &receive))
                .expect("messages");
            if messages.is_empty() {
                clock.advance(SECOND);
                continue;
            }
            let deadline = clock.now().plus(SECOND * 60);
            self.world
                .clock
                .drive(self.pusher().push_batch(&messages, deadline));
            assert!(clock.now() <= deadline);
        }
    }

    fn seen(&self) -> Vec<Seen> {
        self.endpoint.seen.lock().expect("a lock").clone()
    }

    /// The accepted messages by story, each story in the order of arrival.
    fn accepted(&self) -> Vec<u64> {
        let mut numbers: Vec<_> = self
            .seen()
            .iter()
            .filter(|s| s.is_accepted)
            .map(|s| s.number)
            .collect();
        numbers.sort_by_key(|number| number / 100);
        numbers
    }

    fn attempts(&self, number: u64) -> usize {
        self.seen().iter().filter(|seen| seen.number == number).count()
    }
}

const HOSTS: [fn(&Pushed, u32); 2] = [Pushed::run, Pushed::run_batches];

fn stories(count: u64, each: u64) -> Vec<u64> {
    (0..count)
        .flat_map(|story| story * 100..story * 100 + each)
        .collect()
}

#[test]
fn an_endpoint_that_is_away_for_an_hour_gets_everything_once_and_in_order() {
    let silent = Reply::Silent("no answer".to_owned());
    for away in [
        silent,
        status(500),
        status(503),
        status(301),
        status(401),
        status(404),
    ] {
        for host in HOSTS {
            let reply = away.clone();
            let pushed = Pushed::new(move |_, at| if at < 3600 { reply.clone() } else { status(204) });
            pushed.publish(stories(30, 3));
            host(&pushed, 3500);
            let health = pushed.health();
            assert_eq!(health["problems"], json!(["push_stalled"]), "{away:?}");
            assert!(health["push"]["failures"].as_u64() > Some(5), "{health}");
            assert!(pushed.seen().len() < 800, "{} requests", pushed.seen().len());
            host(&pushed, 600);
            assert_eq!(pushed.accepted(), stories(30, 3), "{away:?}");
            let health = pushed.health();
            assert_eq!(
                (&health["problems"], &health["push"]["state"]),
                (&json!([]), &json!("active"))
            );
        }
    }
}

#[test]
fn stories_go_side_by_side() {
    let pushed = Pushed::new(|_, _| status(204));
    pushed.publish(stories(16, 10));
    // One after the other they would take 16 s.
    pushed.run(3);
    assert_eq!(pushed.accepted(), stories(16, 10));
}

#[test]
fn repeated_failure_pauses_the_endpoint() {
    let pushed = Pushed::new(|_, _| status(502));
    pushed.publish(stories(100, 1));
    pushed.run(2);
    assert!(pushed.seen().len() <= 21, "{} requests", pushed.seen().len());
    let push = &pushed.health()["push"];
    assert_eq!(
        (&push["state"], &push["last_answer"]["status"]),
        (&json!("paused"), &json!(502))
    );
    assert!(
        push["next_attempt_at"].as_str() > Some(&pushed.world.clock.now().to_rfc3339()),
        "{push}"
    );
}

#[test]
fn only_rejections_count_towards_the_dead_letters() {
    for host in HOSTS {
        let pushed = Pushed::new(|number, at| match (number, at) {
            (_, ..100) => status(500),
            (1, _) => status(422),
            _ => status(204),
        });
        pushed.publish([1, 2]);
        host(&pushed, 2000);
        assert_eq!(
            pushed
                .seen()
                .iter()
                .filter(|seen| seen.number == 1 && seen.at >= 100)
                .count(),
            3
        );
        assert_eq!(pushed.accepted(), [2]);
        let dead = pushed.admin("GET", "/dead-letters", None);
        assert_eq!(
            dead.text("/messages/0/reason"),
            "the endpoint rejected it with HTTP 422"
        );

        // A redrive has its own attempts, and says what it is.
        let before = pushed.attempts(1);
        let job = pushed.admin("POST", "/redrives", Some(json!({}))).text("/job_id");
        for _ in 0..3 {
            pushed
                .world
                .clock
                .drive(pushed.world.api.bus().job_step(&job.parse().expect("an id")))
                .expect("a step");
        }
        host(&pushed, 60);
        assert_eq!(pushed.attempts(1), before + 3);
        let last = pushed.seen().pop().expect("a request");
        assert!(
            last.headers
                .contains(&("storybus-redelivery", format!("redrive:{job}")))
        );
    }
}

#[test]
fn messages_that_always_fail_hold_up_only_their_stories() {
    for host in HOSTS {
        let pushed = Pushed::new(|number, _| status(if number < 2000 { 500 } else { 204 }));
        pushed.publish(stories(20, 2));
        host(&pushed, 1800);
        pushed.publish([2000, 2001]);
        host(&pushed, 3);
        assert_eq!(pushed.accepted(), [2000, 2001]);
        let failure = &pushed.health()["push"]["last_failure"];
        assert_eq!(failure["status"], 500);
        assert!((0..20).any(|story| failure["message_id"] == note(story * 100)["message_id"]));
        assert_eq!(
            (pushed.attempts(1), &pushed.health()["queue"]["dead_lettered"]),
            (0, &json!(0))
        );
    }
}

#[test]
fn retry_after_holds_back_every_story() {
    for (host, code) in HOSTS.into_iter().flat_map(|host| [(host, 429), (host, 503)]) {
        let pushed = Pushed::new(move |_, at| match at {
            0 => Reply::Answered {
                status: code,
                retry_after: Some(SECOND * 200),
            },
            _ => status(204),
        });
        pushed.publish([1]);
        host(&pushed, 5);
        assert_eq!(pushed.health()["push"]["state"], "throttled");
        pushed.publish([100, 200]);
        host(&pushed, 194);
        assert_eq!(pushed.seen().len(), 1);
        host(&pushed, 5);
        assert_eq!(pushed.accepted(), [1, 100, 200]);
    }
}

#[test]
fn after_410_or_a_pause_messages_wait_for_an_operator() {
    let resumes = [
        json!({"paused": false}),
        json!({"push_url": "https://other.example/"}),
    ];
    for (host, resume) in HOSTS
        .into_iter()
        .flat_map(|host| resumes.clone().map(|r| (host, r)))
    {
        let pushed = Pushed::new(|_, at| status(if at == 0 { 410 } else { 204 }));
        pushed.publish([1, 2]);
        host(&pushed, 600);
        pushed.change(json!({"name": "renamed", "push_url": URL})).is_ok();
        host(&pushed, 600);
        assert_eq!(
            (pushed.seen().len(), &pushed.health()["problems"]),
            (1, &json!(["push_gone"]))
        );
        pushed.change(resume).is_ok();
        host(&pushed, 62);
        assert_eq!(pushed.accepted(), [1, 2]);

        for setting in ["paused", "disabled"] {
            let (number, before) = (setting.len() as u64, pushed.seen().len());
            pushed.change(json!({setting: true})).is_ok();
            pushed.publish([number]);
            host(&pushed, 600);
            assert_eq!(pushed.seen().len(), before);
            pushed.change(json!({setting: false})).is_ok();
            host(&pushed, 62);
            assert_eq!(pushed.attempts(number), 1);
        }
    }
}

#[test]
fn two_secrets_sign_during_a_rotation() {
    let pushed = Pushed::new(|_, _| status(204));
    let signatures = |number| {
        pushed.publish([number]);
        pushed.run(1);
        let headers = pushed.seen().pop().expect("a request").headers;
        let (_, value) = headers
            .iter()
            .find(|(name, _)| *name == "webhook-signature")
            .expect("a header");
        value
            .split(' ')
            .filter(|signature| signature.starts_with("v1,"))
            .count()
    };
    let first = pushed.admin("GET", "/push-secrets", None);
    let delete = |id: String| pushed.admin("DELETE", &format!("/push-secrets/{id}"), None);
    delete(first.text("/secrets/0/secret_id")).is_refused(400, "request.invalid");
    delete("s0".to_owned()).is_refused(404, "secret.not_found");
    assert_eq!(signatures(1), 1);
    let second = pushed.admin("POST", "/push-secrets", None);
    pushed
        .admin("POST", "/push-secrets", None)
        .is_refused(409, "secret.limit");
    assert_eq!(signatures(2), 2);
    assert_eq!(delete(first.text("/secrets/0/secret_id")).status, 204);
    pushed
        .change(json!({"push_url": "https://other.example/"}))
        .is_ok();
    assert_eq!(signatures(3), 1);
    assert_eq!(
        pushed.admin("GET", "/push-secrets", None).json,
        json!({"secrets": [second.json]})
    );

    let audit = pushed.world.operate("GET", "/v1/admin/audit", None);
    for shown in [
        audit,
        pushed.admin("GET", "", None),
        pushed.admin("GET", "/health", None),
    ] {
        assert!(!shown.is_ok().json.to_string().contains("whsec_"));
    }
}

#[test]
fn a_consumer_pulls_or_is_pushed_to() {
    let pushed = Pushed::new(|_, _| status(204));
    let (world, room) = (&pushed.world, &pushed.room);
    for url in [
        "",
        "cms.example",
        "http://cms.example/",
        "https://10.0.0.1/",
        "https://localhost/",
    ] {
        pushed
            .change(json!({"push_url": url}))
            .is_invalid_at(&["/push_url"]);
    }
    pushed.publish([1]);
    let receive = ask("GET", room.pull("messages")).of(&room.consumer);
    world.send(receive).is_refused(409, "consumer.push_enabled");
    assert_eq!(
        pushed.change(json!({"push_url": null})).json["push_url"],
        Value::Null
    );
    pushed.run(5);
    assert_eq!((pushed.seen().len(), world.receive(room, "").len()), (0, 1));
    assert_eq!(
        pushed.admin("GET", "/push-secrets", None).json,
        json!({"secrets": []})
    );
    pushed
        .admin("POST", "/push-secrets", None)
        .is_refused(400, "request.invalid");
}
