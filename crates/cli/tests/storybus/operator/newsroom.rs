//! A bus in this process, on a fake clock, which the program reaches over HTTP.

use std::cell::Cell;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use serde_json::{Value, json};
use storybus_api::{Api, Body, Context, Iam};
use storybus_console::Console;
use storybus_core::domain::delivery::QueueKey;
use storybus_core::domain::restore::RestoreRecord;
use storybus_core::domain::webhook::{Reply, Request};
use storybus_core::ops::push::Pusher;
use storybus_core::ports::Endpoints;
use storybus_core::ports::queues::Receive;
use storybus_core::{Bus, Settings};
use storybus_testkit::executor::run;
use storybus_testkit::{FakeClock, Memory, SeededRandom};

use crate::bus::Home;

const MINUTE: Duration = Duration::from_secs(60);

fn send(
    api: &Api,
    method: &str,
    path: &str,
    headers: &[(String, String)],
    body: Vec<u8>,
) -> http::Response<String> {
    let request = headers.iter().fold(
        http::Request::builder().method(method).uri(path),
        |request, (name, value)| request.header(name, value),
    );
    let context = Context {
        source: "192.0.2.1".to_owned(),
        deadline: api.bus().ports().clock.now().plus(MINUTE / 4),
        iam: Iam::Unchecked,
    };
    run(api.handle(request.body(Body::Complete(body.into())).unwrap(), context))
        .map(|body| String::from_utf8(body.into()).unwrap())
}

/// Answers one request, and closes the connection.
fn serve(api: &Api, mut stream: &TcpStream) -> Option<()> {
    let mut reader = BufReader::new(stream);
    let head = Vec::from_iter(
        reader
            .by_ref()
            .lines()
            .map_while(Result::ok)
            .take_while(|line| !line.is_empty()),
    );
    let (first, rest) = head.split_first()?;
    let headers = Vec::from_iter(
        rest.iter()
            .filter_map(|line| line.split_once(": "))
            .map(|(name, value)| (name.to_lowercase(), value.to_owned())),
    );
    let length = headers.iter().find(|(name, _)| name == "content-length");
    let mut body = vec![0; length.map_or(0, |(_, value)| value.parse().unwrap())];
    reader.read_exact(&mut body).ok()?;
    let words = Vec::from_iter(first.split(' '));
    let answer = send(api, words[0], words[1], &headers, body);
    let (status, body) = (answer.status(), answer.body());
    write!(stream, "HTTP/1.1 {status}\r\ncontent-type: application/json\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}", body.len()).ok()
}

/// Answers each push with the status and the `Retry-After` for its story.
struct Endpoint(fn(&str) -> (u16, Option<u64>));

#[async_trait]
impl Endpoints for Endpoint {
    async fn post(&self, request: Request<'_>, _: Duration) -> Reply {
        let envelope: Value = serde_json::from_slice(&request.body).unwrap();
        let (status, seconds) = self.0(envelope["payload"]["story_id"].as_str().unwrap());
        Reply::Answered {
            status,
            retry_after: seconds.map(Duration::from_secs),
            body: String::new(),
        }
    }
}

/// One workspace with a producer, and the consumer `rundown`.
pub(super) struct Newsroom {
    api: Api,
    clock: FakeClock,
    admin: Value,
    producer: Value,
    consumer: Value,
    messages: Cell<u64>,
    pub(super) tenant: String,
    pub(super) home: Home,
    /// How many requests the program has made.
    pub(super) requests: Arc<AtomicUsize>,
}

impl Newsroom {
    pub(super) fn new() -> Self {
        let clock = FakeClock::automatic();
        let engine = Arc::new(Memory::new(Arc::new(clock.clone())));
        let ports = storybus_testkit::ports(
            &engine.stores(),
            Arc::new(clock.clone()),
            Arc::new(SeededRandom::new(7)),
        );
        let bus = Bus::new(ports, Settings::default());
        let first = run(bus.registry().operator_bootstrap("Ada", Default::default()))
            .unwrap()
            .unwrap();
        let console = Console::new(bus.clone(), None);
        let mut room = Self {
            api: Api::new(bus).with(console.pages()).with(console.sign_in()),
            clock,
            admin: json!({"client_id": first.connection.id, "client_secret": first.secret.secret}),
            producer: Value::Null,
            consumer: Value::Null,
            messages: Cell::new(0),
            tenant: String::new(),
            home: Home::new(),
            requests: Arc::default(),
        };
        let workspace = room.call(&room.admin, "POST", "admin/tenants", &json!({"name": "news"}));
        room.tenant = workspace["tenant"].as_str().unwrap().to_owned();
        room.producer = room.manage(
            "POST",
            "producers",
            &json!({"name": "ncs", "system_ids": ["ncs"], "message_types": ["*"]}),
        );
        room.consumer = room.manage(
            "POST",
            "consumers",
            &json!({"name": "rundown", "max_receives": 1000}),
        );

        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let base_url = format!("http://{}/v1/", listener.local_addr().unwrap());
        let credentials = json!({"base_url": base_url, "operator": room.admin, "tenant": room.tenant});
        std::fs::write(room.home.path("kept.json"), credentials.to_string()).unwrap();
        let (api, requests) = (room.api.clone(), room.requests.clone());
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                requests.fetch_add(1, Ordering::Relaxed);
                serve(&api, &stream.unwrap());
            }
        });
        room
    }

    pub(super) fn consumer_id(&self) -> &str {
        self.consumer["client_id"].as_str().unwrap()
    }

    fn log_in(&self, path: &str, client: &Value) -> http::Response<String> {
        let [id, secret] = ["client_id", "client_secret"].map(|name| client[name].as_str().unwrap());
        let form = format!("grant_type=client_credentials&client_id={id}&client_secret={secret}");
        let headers = [
            ("content-type", "application/x-www-form-urlencoded"),
            ("sec-fetch-site", "same-origin"),
        ];
        send(
            &self.api,
            "POST",
            path,
            &headers.map(|(name, value)| (name.to_owned(), value.to_owned())),
            form.into(),
        )
    }

    fn call(&self, client: &Value, method: &str, path: &str, body: &Value) -> Value {
        let token: Value = serde_json::from_str(self.log_in("/v1/oauth/token", client).body()).unwrap();
        let bearer = (
            "authorization".to_owned(),
            format!("Bearer {}", token["access_token"].as_str().unwrap()),
        );
        let answer = send(
            &self.api,
            method,
            &format!("/v1/{path}"),
            &[bearer],
            body.to_string().into(),
        );
        serde_json::from_str(answer.body()).unwrap()
    }

    pub(super) fn manage(&self, method: &str, path: &str, body: &Value) -> Value {
        self.call(
            &self.admin,
            method,
            &format!("admin/tenants/{}/{path}", self.tenant),
            body,
        )
    }

    pub(super) fn change(&self, members: &Value) {
        self.manage("PATCH", &format!("consumers/{}", self.consumer_id()), members);
    }

    pub(super) fn findings(&self) -> Value {
        self.call(&self.admin, "GET", "admin/findings", &json!({}))["findings"].take()
    }

    /// The HTML of a page of the console.
    pub(super) fn page(&self, page: &str) -> String {
        let session = self.log_in("/console/session", &self.admin);
        let cookie = session.headers()["set-cookie"]
            .to_str()
            .unwrap()
            .split(';')
            .next()
            .unwrap();
        send(
            &self.api,
            "GET",
            &format!("/console/{page}"),
            &[("cookie".to_owned(), cookie.to_owned())],
            Vec::new(),
        )
        .into_body()
    }

    pub(super) fn wait(&self, seconds: u64) {
        self.clock.advance(Duration::from_secs(seconds));
    }

    /// Leaves the workspace as a restore does.
    pub(super) fn hold_after_restore(&self) {
        let workspaces = &self.api.bus().ports().workspaces;
        let mut workspace = run(workspaces.get(&self.tenant.parse().unwrap()))
            .unwrap()
            .unwrap();
        let restore = RestoreRecord::new(self.clock.now(), None).held(true);
        workspace.note_restore(restore);
        workspace.version += 1;
        run(workspaces.update(&workspace, &restore.audit_entry("test"))).unwrap();
    }

    pub(super) fn sample(&self) {
        run(storybus_inspect::health::sample_queues(self.api.bus(), MINUTE)).unwrap();
    }

    pub(super) fn now(&self) -> String {
        self.api.bus().ports().clock.now().to_rfc3339()
    }

    /// Publishes a message about the story with this number, and returns the answer.
    pub(super) fn publish(
        &self,
        story: u64,
        message_type: &str,
        payload: Value,
        cause: Option<&Value>,
    ) -> Value {
        self.messages.set(self.messages.get() + 1);
        let mut envelope = json!({
            "som_version": "1.0.0",
            "message_id": format!("0199a1c4-7a2e-7b31-8c55-{:012}", self.messages.get()),
            "correlation_id": format!("0199a1c4-7a2e-7b31-9c55-{story:012}"),
            "message_type": message_type,
            "timestamp": self.now(),
            "originating_system": {"system_id": "ncs", "system_type": "ncs"},
            "topic": "som.story",
            "payload": payload,
        });
        if let Some(cause) = cause {
            envelope["causation_id"] = cause.clone();
        }
        self.call(&self.producer, "POST", "jwt/messages", &envelope)
    }

    /// Publishes the next snapshot of each story `sNUMBER`.
    pub(super) fn snapshots(&self, stories: impl IntoIterator<Item = u64>, story_type: &str) {
        for story in stories {
            let payload = json!({
                "story_id": format!("s{story}"), "slug": "S", "headline": "Trial", "story_type": story_type,
                "sequence_number": self.messages.get() + 1, "updated_at": self.now(),
            });
            let answer = self.publish(story, "story.context", payload, None);
            assert_eq!(answer["accepted"], true, "{answer}");
        }
    }

    /// Receives up to `max` messages, and settles each with the verb for its story, if there is one.
    pub(super) fn work(&self, max: u64, verb: fn(&str) -> Option<&'static str>) {
        let queue = format!("tenants/{}/consumers/{}", self.tenant, self.consumer_id());
        let received = self.call(
            &self.consumer,
            "GET",
            &format!("{queue}/messages?max={max}"),
            &json!({}),
        );
        for message in received["messages"].as_array().unwrap() {
            let Some(verb) = verb(
                message["envelope"]["payload"]["story_id"]
                    .as_str()
                    .unwrap_or_default(),
            ) else {
                continue;
            };
            let mut body = json!({"receipt_handles": [message["receipt_handle"]]});
            match verb {
                "nack" => body["delay_seconds"] = json!(15),
                "reject" => body["reason"] = json!("no template"),
                _ => {}
            }
            self.call(&self.consumer, "POST", &format!("{queue}/{verb}"), &body);
        }
    }

    /// Pushes what the queue hands out.
    pub(super) fn push(&self, answer: fn(&str) -> (u16, Option<u64>)) {
        let bus = self.api.bus();
        let queue = QueueKey {
            workspace: self.tenant.parse().unwrap(),
            consumer: self.consumer_id().parse().unwrap(),
        };
        let receive = Receive {
            max: 10,
            wait: Duration::ZERO,
            visibility: MINUTE,
            max_receives: u32::MAX,
            attempt: None,
        };
        let messages = run(bus.ports().queues.receive(&queue, &receive)).unwrap();
        let deadline = bus.ports().clock.now().plus(MINUTE);
        run(Pusher::new(bus.clone(), Arc::new(Endpoint(answer)), queue).push_batch(&messages, deadline));
    }
}
