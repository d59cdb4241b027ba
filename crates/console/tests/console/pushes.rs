//! The pages of a push endpoint.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use serde_json::{Value, json};
use storybus_core::domain::delivery::QueueKey;
use storybus_core::domain::webhook::{Reply, Request};
use storybus_core::ops::push::Pusher;
use storybus_core::ports::Endpoints;
use storybus_core::ports::queues::Receive;
use storybus_testkit::executor::run;

use crate::world::{Room, World};

/// Answers 500 with the request's body, unless that has the word `fine`.
pub(crate) struct Quoting;

#[async_trait]
impl Endpoints for Quoting {
    async fn post(&self, request: Request<'_>, _: Duration) -> Reply {
        let envelope: Value = serde_json::from_slice(&request.body).unwrap();
        let headline = envelope["payload"]["headline"].as_str().unwrap_or("a test");
        Reply::Answered {
            status: if headline == "fine" { 204 } else { 500 },
            retry_after: None,
            body: format!("cannot store {headline} at {}", request.url),
        }
    }
}

impl World {
    /// Pushes what a consumer's queue hands out a minute later.
    pub(crate) fn push(&self, room: &Room, consumer: &str) {
        self.push_to(room, consumer, Arc::new(Quoting));
    }

    pub(crate) fn push_to(&self, room: &Room, consumer: &str, endpoint: Arc<dyn Endpoints>) {
        self.wait(60);
        let (bus, minute) = (self.api.bus(), Duration::from_secs(60));
        let queue = QueueKey {
            workspace: room.id.parse().unwrap(),
            consumer: consumer.parse().unwrap(),
        };
        let receive = Receive {
            max: 10,
            wait: Duration::ZERO,
            visibility: minute,
            max_receives: u32::MAX,
            attempt: None,
        };
        let messages = run(bus.ports().queues.receive(&queue, &receive)).unwrap();

        run(Pusher::new(bus.clone(), endpoint, queue).push_batch(&messages, self.clock.now().plus(minute)));
    }
}

pub(crate) fn pushed_room(world: &World) -> Room {
    let room = world.room("news");
    let path = format!("tenants/{}/consumers/{}", room.id, room.consumer.id);
    world.manage("PATCH", &path, json!({"push_url": "https://cms.example/hook"}));
    room
}

#[test]
fn an_operator_finds_why_a_story_waits_and_frees_it() {
    let world = World::new();
    let room = pushed_room(&world);
    for headline in ["<Harbour> fire", "fine"] {
        world.publish(&room, world.snapshot(&room, headline));
    }
    (0..2).for_each(|_| world.push(&room, &room.consumer.id));
    let cookie = world.sign_in(&world.create("operators", json!({"name": "o", "role": "operator"})));
    let consumer = world.get(&cookie, &room.page("consumer"));
    let attempts = world.get(
        &cookie,
        &consumer
            .says("(last failure: HTTP 500)")
            .link("Show the attempts"),
    );
    attempts
        .says("Holding up a story")
        .says("cannot store <Harbour> fire");

    let confirmation = world.get(&cookie, &attempts.link("Move to the dead letters"));
    let ordered = world.submit(&cookie, &confirmation, &[]);
    world
        .get(&cookie, ordered.header("location"))
        .says("moves to the dead letters");
    world.push(&room, &room.consumer.id);
    let consumer = world.get(&cookie, &room.page("consumer"));
    assert!(!consumer.says("HTTP 204").text().contains("Stalled"));
    world
        .get(&cookie, &room.page("dead-letters"))
        .says("by hand after its push had failed with HTTP 500");
}

#[test]
fn a_viewer_sees_attempts_without_their_answers() {
    let world = World::new();
    let room = pushed_room(&world);
    world.publish(&room, world.snapshot(&room, "embargoed"));
    world.push(&room, &room.consumer.id);
    let cookie = world.sign_in(&world.create("operators", json!({"name": "v", "role": "viewer"})));
    let all = world.get(&cookie, &room.page("push-attempts"));
    for page in [
        &world.get(&cookie, &all.link("Its attempts and whole answers")),
        &all,
    ] {
        assert!(!page.says("HTTP 500").html.contains("embargoed"));
    }
}

#[test]
fn a_test_request_shows_its_answer() {
    let world = World::new();
    let (room, cookie) = (pushed_room(&world), world.sign_in(&world.admin));
    let sent = world.submit(&cookie, &world.get(&cookie, &room.page("push-test")), &[]);
    let shown = world.get(&cookie, sent.header("location"));
    shown
        .says("Test request")
        .says("HTTP 500")
        .says("cannot store a test");
}

#[test]
fn the_form_keeps_a_header_whose_value_it_does_not_show() {
    let world = World::new();
    let (room, cookie) = (pushed_room(&world), world.sign_in(&world.admin));
    let form = || world.get(&cookie, &room.page("consumer-form"));
    let pem = include_str!("../../../cli/tests/storybus/sender/tls/ca.pem").replace('\n', "\r\n");
    world.submit(
        &cookie,
        &form(),
        &[("push_headers", "Authorization: SECRET"), ("push_trust", &pem)],
    );
    assert!(!form().html.contains("SECRET"));
    world.submit(
        &cookie,
        &form(),
        &[("push_headers", "Authorization\r\nX-Desk: 7")],
    );
    let consumer = world.get(&cookie, &room.page("consumer"));
    consumer.says("Authorization, X-Desk").says("SHA-256");
    let moved = world.submit(&cookie, &form(), &[("push_url", "https://other.example/")]);
    moved.says("give them again with their values");
}

#[test]
fn a_vendor_reads_the_failing_message_next_to_its_folded_attempts() {
    let world = World::new();
    let room = pushed_room(&world);
    world.publish(&room, world.snapshot(&room, "Harbour fire"));
    (0..3).for_each(|_| world.push(&room, &room.consumer.id));
    let cookie = world.sign_in(&room.consumer);
    let all = world.get(&cookie, &room.page("push-attempts"));
    all.says("What to do Harbour fire").says("3 times since");
    let one = world.get(&cookie, &all.link("Its attempts and whole answers"));
    one.says("cannot store").says("The message").says("PLANNED");
}

#[test]
fn an_answer_never_shows_the_key_of_a_present_or_former_url() {
    for (path, quoted) in [
        ("hook/k7Qw2Zr9", r"\/hook\/k7qw2zr9"),
        ("api?code=k7Qw%2F2Zr9%3D%3D", "bad code k7Qw/2Zr9=="),
        ("T01/k7Qw-2Zr9", "&#x2F;T01&#x2F;k7Qw&#45;2Zr9"),
        ("hook/sesame", "%2Fhook%2Fsesame"),
    ] {
        let world = World::new();
        let room = world.room("news");
        let consumer = format!("tenants/{}/consumers/{}", room.id, room.consumer.id);
        world.manage(
            "PATCH",
            &consumer,
            json!({"push_url": format!("https://cms.example/{path}")}),
        );
        world.publish(&room, world.snapshot(&room, &format!("this hook: {quoted}")));
        world.push(&room, &room.consumer.id);
        world.manage("POST", &format!("{consumer}/push-tests"), json!({}));
        world.manage("PATCH", &consumer, json!({"push_url": "https://cms.example/"}));
        let attempts = world
            .manage("GET", &format!("{consumer}/push-attempts"), json!({}))
            .to_string()
            .to_lowercase();
        assert!(attempts.contains("cannot store this hook") && attempts.contains("cannot store a test"));
        assert!(
            ["k7qw", "2zr9", "sesame"]
                .iter()
                .all(|key| !attempts.contains(key)),
            "{attempts}"
        );
    }
}

#[test]
fn the_page_of_a_failing_message_shows_the_last_response() {
    let world = World::new();
    let room = pushed_room(&world);
    let accepted = world.publish(&room, world.snapshot(&room, "<Harbour> fire"));
    let address = format!("message?id={}", accepted["message_id"].as_str().unwrap());
    let admin = world.sign_in(&world.admin);
    assert!(!world.get(&admin, &address).text().contains("Failing"));
    world.push(&room, &room.consumer.id);

    let page = world.get(&admin, &address);
    page.says("Failing at 1 consumer")
        .says("HTTP 500")
        .says("cannot store <Harbour> fire");
    assert!(!page.text().contains("In flight") && !page.html.contains("<Harbour>"));
    world
        .get(&admin, &page.link("Push attempts"))
        .says("Holding up a story");
    world
        .get(&world.sign_in(&room.consumer), &address)
        .says("HTTP 500");
    let viewer = world.create("operators", json!({"name": "v", "role": "viewer"}));
    for cookie in [world.sign_in(&viewer), world.sign_in(&room.producer)] {
        assert!(!world.get(&cookie, &address).text().contains("cannot store"));
    }
}

#[test]
fn sending_all_waiting_messages_keeps_the_last_failure() {
    let world = World::new();
    let (room, cookie) = (pushed_room(&world), world.sign_in(&world.admin));
    world.publish(&room, world.snapshot(&room, "<Harbour> fire"));
    (0..2).for_each(|_| world.push(&room, &room.consumer.id));
    let sent = world.submit(&cookie, &world.get(&cookie, &room.page("push-retry-all")), &[]);
    let page = world.get(&cookie, sent.header("location"));
    let text = page.says("is behind (last failure: HTTP 500)").text();
    assert!(
        !text.contains("Resumed") && !text.contains("concurrency"),
        "{text}"
    );
}
