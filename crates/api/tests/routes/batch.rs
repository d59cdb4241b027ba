//! `…/messages:batch`.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use serde_json::{Value, json};
use storybus_core::domain::message::Publication;
use storybus_core::ports::topic::PublishError;
use storybus_core::ports::{Clock as _, Topic};
use storybus_testkit::FakeClock;

use crate::world::{Answer, Ask, Room, World, ask, note, snapshot};

fn batch(room: &Room, body: impl Into<bytes::Bytes>) -> Ask {
    ask("POST", format!("{}:batch", room.publish()))
        .of(&room.producer)
        .body(body)
}

fn lines(messages: &[Value]) -> String {
    messages.iter().map(|message| format!("{message}\n")).collect()
}

/// The status of each line, with its first rule.
fn results(answer: &Answer) -> Vec<String> {
    let short = |line: &Value| {
        let rule = line["body"]["violations"][0]["rule"].as_str().unwrap_or_default();
        format!("{} {rule}", line["status"]).trim().to_owned()
    };
    answer.is_ok().json["results"]
        .as_array()
        .expect("results")
        .iter()
        .map(short)
        .collect()
}

/// A note of the story with this number.
fn of_story(story: u64, number: u64) -> Value {
    let mut message = note(number);
    message["correlation_id"] = note(story)["correlation_id"].clone();
    message
}

/// Receives and acknowledges everything.
fn drain(world: &World, room: &Room) -> Vec<Value> {
    let mut all = Vec::new();
    loop {
        let messages = world.receive(room, "");
        if messages.is_empty() {
            return all;
        }
        let handles: Vec<_> = messages.iter().map(|m| m["receipt_handle"].clone()).collect();
        let ack = ask("POST", room.pull("ack")).of(&room.consumer);
        world.send(ack.json(&json!({"receipt_handles": handles}))).is_ok();
        all.extend(messages.iter().map(|m| m["envelope"].clone()));
    }
}

#[test]
fn a_hundred_lines_get_the_answers_of_single_publishes() {
    // Line 1 is a duplicate, line 41 is invalid, line 61 is a stale snapshot.
    let mut messages: Vec<Value> = (0..100).map(|n| of_story(n % 10, n)).collect();
    messages[0] = note(1000);
    messages[40]["timestamp"] = json!("yesterday");
    (messages[60], messages[70]) = (snapshot(60, 4), snapshot(70, 6));
    let prepared = || {
        let world = World::new();
        let room = world.room();
        world.note(&room, 1000);
        world.send(
            ask("POST", room.publish())
                .of(&room.producer)
                .json(&snapshot(1001, 5)),
        );
        drain(&world, &room);
        (world, room)
    };
    let ((world, room), (twin, twin_room)) = (prepared(), prepared());
    let answer = world.send(batch(&room, lines(&messages)));
    let got = results(&answer);
    assert_eq!(got.len(), 100);
    let mut accepted = Vec::new();
    for (n, message) in messages.iter().enumerate() {
        if [50, 70, 80, 90].contains(&n) {
            assert_eq!(got[n], "503 batch.not_attempted", "line {n}");
            continue;
        }
        let single = twin.send(
            ask("POST", twin_room.publish())
                .of(&twin_room.producer)
                .json(message),
        );
        let line = &answer.json["results"][n];
        assert_eq!(
            (&line["status"], &line["body"]),
            (&json!(single.status), &single.json)
        );
        accepted.extend((single.status == 202).then(|| message.clone()));
    }
    assert_eq!(got[0], "200");
    assert_eq!(got[40], "400 envelope.format.date-time");
    assert_eq!(got[60], "409 sequence_number.not_increasing");

    // The answer was lost, so the producer sends it all again.
    let again = results(&world.send(batch(&room, lines(&messages))));
    assert_eq!(
        again,
        got.iter()
            .map(|line| line.replace("202", "200"))
            .collect::<Vec<_>>()
    );
    let mut delivered = drain(&world, &room);
    for all in [&mut delivered, &mut accepted] {
        all.sort_by_key(|message| message["correlation_id"].to_string());
    }
    assert_eq!((delivered.len(), delivered), (93, accepted));
}

#[test]
fn a_line_is_delivered_byte_for_byte_without_its_line_end() {
    let world = World::new();
    let room = world.room();
    let spaced = note(1).to_string().replace(',', " ,\t");
    let body = format!("{spaced}\r\n\r\n{}\r\n\r\n \n", note(2));
    let answer = world.send(
        ask("POST", "/v1/jwt/messages:batch")
            .of(&room.producer)
            .body(body),
    );
    assert_eq!(results(&answer), ["202", "400 message.not_json", "202"]);
    let received = world.send(ask("GET", room.pull("messages")).of(&room.consumer));
    assert!(String::from_utf8_lossy(&received.body).contains(&format!("\"envelope\":{spaced}}}")));
}

#[test]
fn a_story_is_held_back_however_its_lines_are_linked() {
    let world = World::new();
    let room = world.room();
    let mut large = of_story(1, 1);
    large["payload"]["text"] = json!("x".repeat(240_000));
    let mut upper = snapshot(2, 1);
    upper["correlation_id"] = json!(large["correlation_id"].as_str().expect("an id").to_uppercase());
    let answer = world.send(batch(&room, lines(&[large, upper, snapshot(3, 2), note(4)])));
    let held = "503 batch.not_attempted";
    assert_eq!(results(&answer), ["413 message.too_large", held, held, "202"]);
}

#[test]
fn a_line_that_links_two_groups_waits_for_all_lines_of_both() {
    let world = World::new();
    let room = world.room();
    let mut invalid = of_story(2, 3);
    invalid["timestamp"] = json!("yesterday");
    let mut link = snapshot(4, 2);
    link["correlation_id"] = invalid["correlation_id"].clone();
    let answer = world.send(batch(&room, lines(&[snapshot(1, 1), note(2), invalid, link])));
    assert_eq!(
        results(&answer),
        [
            "202",
            "202",
            "400 envelope.format.date-time",
            "503 batch.not_attempted"
        ]
    );
}

#[test]
fn each_line_counts_towards_the_rate() {
    let world = World::new();
    let room = world.room();
    let producer = format!("/v1/admin/tenants/{}/producers/{}", room.tenant, room.producer.id);
    world.operate(
        "PATCH",
        &producer,
        Some(json!({"rate": {"per_second": 1, "burst": 2}})),
    );
    let messages: Vec<_> = (0..4).map(|n| of_story(1, n)).collect();
    let answer = world.send(batch(&room, lines(&messages)));
    assert_eq!(
        results(&answer),
        ["202", "202", "429 rate.exceeded", "503 batch.not_attempted"]
    );
    assert_eq!(answer.json["results"][2]["retry_after"], 1);
}

#[test]
fn a_batch_past_a_limit_publishes_nothing() {
    let world = World::new();
    let room = world.room();
    let many: Vec<_> = (0..101).map(note).collect();
    world
        .send(batch(&room, lines(&many)))
        .is_refused(413, "batch.too_large");
    let padded =
        |bytes: usize| format!("{}\n", note(1)) + &"\n".repeat(bytes - note(1).to_string().len() - 1);
    world
        .send(batch(&room, padded(1_000_001)))
        .is_refused(413, "batch.too_large");
    world
        .send(batch(&room, "").too_large())
        .is_refused(413, "batch.too_large");
    world
        .send(batch(&room, " \r\n"))
        .is_refused(400, "request.invalid");
    for mark in [&b"\xEF\xBB\xBF"[..], b"\xFF\xFE", b"\xFE\xFF"] {
        world
            .send(batch(&room, [mark, lines(&many[..2]).as_bytes()].concat()))
            .is_refused(400, "request.invalid");
    }
    let foreign = ask("POST", format!("/v1/tenants/{}/messages:batch", world.tenant()));
    world
        .send(foreign.of(&room.producer).json(&note(1)))
        .is_refused(403, "producer.not_registered");
    assert_eq!(drain(&world, &room).len(), 0);
    assert_eq!(results(&world.send(batch(&room, padded(1_000_000)))), ["202"]);
}

#[test]
fn the_answer_to_many_violations_stays_small() {
    let world = World::new();
    let room = world.room();
    let mut message = snapshot(1, 1);
    message["payload"]["assets"] = json!(vec![json!({}); 3000]);
    let answer = world.send(batch(&room, lines(&[message])));
    let violations = answer.json["results"][0]["body"]["violations"]
        .as_array()
        .expect("violations");
    assert!(
        violations.len() > 10 && answer.body.len() < 20_000,
        "{}",
        answer.body.len()
    );
}

/// Takes a second for each publication.
struct Slow(Arc<dyn Topic>, FakeClock);

#[async_trait]
impl Topic for Slow {
    async fn publish(&self, publication: &Publication, timeout: Duration) -> Result<(), PublishError> {
        self.1.sleep(Duration::from_secs(1)).await;
        self.0.publish(publication, timeout).await
    }
}

#[test]
fn a_line_that_could_not_finish_in_time_is_not_begun() {
    let world = World::new();
    let room = world.room();
    let slow = world.with(|ports| ports.topic = Arc::new(Slow(ports.topic.clone(), world.clock.clone())));
    let messages: Vec<_> = (0..12).map(|n| of_story(1, n)).collect();
    let got = results(&world.send_to(&slow, batch(&room, lines(&messages))));
    assert_eq!(got[..9], ["202"; 9]);
    assert_eq!(got[9..], ["503 batch.not_attempted"; 3]);
    world.send_to(&slow, batch(&room, lines(&messages)));
    assert_eq!(drain(&world, &room), messages);
}
