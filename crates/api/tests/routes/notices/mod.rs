//! Notices: their settings, and rounds against scripted chats on the fake clock.

mod delivery;
mod findings;
mod settings;
mod simulation;

use std::collections::HashMap;
use std::sync::Mutex;
use std::time::Duration;

use async_trait::async_trait;
use serde_json::{Value, json};
use storybus_core::domain::time::Millis;
use storybus_core::domain::webhook::{Reply, Request};
use storybus_core::ports::{Clock as _, Endpoints};
use storybus_inspect::health::{sample_queues, send_notices};
use storybus_testkit::FakeClock;

use crate::push::status;
use crate::world::{Answer, Room, USUAL_SEED, World, snapshot_of};

const MINUTE: Duration = Duration::from_secs(60);
const ROUND_TIME: Duration = Duration::from_secs(50);
const SECRET: &str = "whsec_MDEyMzQ1Njc4OTAxMjM0NTY3ODkwMTIzNDU2Nzg5MDE=";
/// The key in each address.
const KEY: &str = "KEY0123456789";

fn url_of(chat: &str) -> String {
    format!("https://chat.example/{KEY}/{chat}")
}

/// How a chat treats a post.
#[derive(Debug, Clone, Copy, PartialEq)]
enum ChatState {
    Up,
    Refuses(u16),
    Hangs,
    /// It shows the post, and its answer is lost.
    LosesAnswer,
}

/// A post that a chat has shown.
#[derive(Debug, Clone)]
struct Post {
    at: Millis,
    headers: HashMap<&'static str, String>,
    body: Value,
}

impl Post {
    /// The codes in the list `began`, `ended` or `open`.
    fn codes(&self, list: &str) -> Vec<&str> {
        let entries = self.body["notice"][list].as_array().expect("a list");
        Vec::from_iter(entries.iter().map(|it| it["code"].as_str().expect("a code")))
    }

    fn text(&self) -> &str {
        self.body["text"].as_str().expect("a text")
    }
}

/// All chats, each by the last part of its address.
struct Chats {
    clock: FakeClock,
    states: Mutex<HashMap<String, ChatState>>,
    posts: Mutex<HashMap<String, Vec<Post>>>,
}

impl Chats {
    fn set(&self, chat: &str, state: ChatState) {
        self.states.lock().expect("a lock").insert(chat.to_owned(), state);
    }

    /// The posts since the last call.
    fn take(&self, chat: &str) -> Vec<Post> {
        self.posts
            .lock()
            .expect("a lock")
            .remove(chat)
            .unwrap_or_default()
    }

    /// The same, each as `+began -ended`.
    fn changes(&self, chat: &str) -> Vec<String> {
        Vec::from_iter(self.take(chat).iter().map(|post| {
            let signed = |(sign, list)| {
                post.codes(list)
                    .into_iter()
                    .map(move |code| format!("{sign}{code}"))
            };
            Vec::from_iter([("+", "began"), ("-", "ended")].into_iter().flat_map(signed)).join(" ")
        }))
    }
}

#[async_trait]
impl Endpoints for Chats {
    async fn post(&self, request: Request<'_>, timeout: Duration) -> Reply {
        let chat = request.url.strip_prefix(&url_of("")).expect("a whole address");
        let state = self.states.lock().expect("a lock").get(chat).copied();
        let state = state.unwrap_or(ChatState::Up);
        if matches!(state, ChatState::Up | ChatState::LosesAnswer) {
            let post = Post {
                at: self.clock.now(),
                headers: request.headers.into_iter().collect(),
                body: serde_json::from_slice(&request.body).expect("JSON"),
            };
            let mut posts = self.posts.lock().expect("a lock");
            posts.entry(chat.to_owned()).or_default().push(post);
        }
        match state {
            ChatState::Up => status(200),
            ChatState::Refuses(status) => Reply::Answered {
                status,
                retry_after: None,
                body: format!("no such hook: {}", request.url),
            },
            ChatState::Hangs | ChatState::LosesAnswer => {
                self.clock.sleep(timeout).await;
                Reply::Silent("no answer".to_owned())
            }
        }
    }
}

/// A workspace with a producer and a consumer.
struct Newsroom {
    world: World,
    room: Room,
    chats: Chats,
    logged_in_at: Millis,
}

impl Newsroom {
    fn without_addresses(seed: u64) -> Self {
        let world = World::seeded(FakeClock::new(), seed);
        Self {
            room: world.room(),
            chats: Chats {
                clock: world.clock.clone(),
                states: Mutex::default(),
                posts: Mutex::default(),
            },
            logged_in_at: world.clock.now(),
            world,
        }
    }

    /// Each of the three has the chat of its name, which has got its first notice.
    fn new() -> Self {
        Self::seeded(USUAL_SEED)
    }

    fn seeded(seed: u64) -> Self {
        let mut desk = Self::without_addresses(seed);
        for owner in OWNERS {
            desk.change(owner, json!({"notice_url": url_of(owner)})).is_ok();
        }
        desk.pass(1);
        for owner in OWNERS {
            assert_eq!(desk.chats.changes(owner), [""]);
        }
        desk
    }

    fn path(&self, owner: &str) -> String {
        match owner {
            "consumer" => self
                .room
                .of_tenant(&format!("consumers/{}", self.room.consumer.id)),
            "producer" => self
                .room
                .of_tenant(&format!("producers/{}", self.room.producer.id)),
            _ => format!("/v1/admin/tenants/{}", self.room.tenant),
        }
    }

    fn change(&self, owner: &str, members: Value) -> Answer {
        self.world.operate("PATCH", &self.path(owner), Some(members))
    }

    fn round(&self) {
        let (bus, clock) = (self.world.api.bus(), &self.world.clock);
        // A simulation lets the store fail.
        let _ = clock.drive(sample_queues(bus, ROUND_TIME));
        clock
            .drive(send_notices(bus, &self.chats, ROUND_TIME))
            .expect("a round");
    }

    fn wait(&mut self, time: Duration) {
        let Self { world, room, .. } = self;
        world.clock.advance(time);
        if self.logged_in_at.until(world.clock.now()) > 30 * MINUTE {
            self.logged_in_at = world.clock.now();
            for client in [&mut room.producer, &mut room.consumer] {
                *client = world.logged_in(&client.id, &client.secret);
            }
            world.operator = world.logged_in(&world.operator.id, &world.operator.secret);
        }
    }

    /// Lets so many minutes pass, with a round after each.
    fn pass(&mut self, minutes: u32) {
        for _ in 0..minutes {
            self.wait(MINUTE);
            self.round();
        }
    }

    fn dead_letter(&self, number: u64) {
        self.world.note(&self.room, number);
        self.world.reject_all(&self.room, "cannot print Smith arrested");
    }

    fn redrive(&self) {
        self.world.job(&self.room, "redrives", json!({}));
        self.world.drain(&self.room);
    }

    fn kill(&self, story: u64, sequence: u64) -> Answer {
        let mut kill = snapshot_of(story, sequence);
        kill["message_id"] = snapshot_of(story, 500 + sequence)["message_id"].take();
        kill["payload"]["story_type"] = json!("KILLED");
        kill["payload"]
            .as_object_mut()
            .expect("a payload")
            .remove("lifecycle");
        self.world.publish_as(&self.room, &self.room.producer, &kill)
    }

    /// A new story whose kill has an outdated number.
    fn refused_kill(&self, story: u64) {
        self.world.accept(&self.room, &snapshot_of(story, 2));
        self.world.clock.advance(Duration::from_millis(5));
        assert_eq!(self.kill(story, 2).status, 409);
    }

    /// The findings of the API with this code.
    fn findings(&self, code: &str) -> Vec<Value> {
        let answer = self.world.operate("GET", "/v1/admin/findings", None);
        let mut findings = answer.is_ok().json["findings"]
            .as_array()
            .expect("a list")
            .clone();
        findings.retain(|it| it["cause"]["code"] == code);
        findings
    }
}

const OWNERS: [&str; 3] = ["consumer", "producer", "workspace"];
const NONE: [&str; 0] = [];
