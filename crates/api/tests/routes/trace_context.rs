//! `traceparent` and `tracestate`, from the producer to the consumer.

use serde_json::{Value, json};

use crate::world::{Room, World, ask, note};

pub(crate) const PARENT: &str = "00-7d0c1e52a6f34b8c9e21d5a4b3c2f190-5e8a41c07b9d2f63-01";

/// The status of a publish with these headers.
fn publish(world: &World, room: &Room, message: &Value, headers: &[(&'static str, &str)]) -> u16 {
    let mut request = ask("POST", room.publish()).of(&room.producer).json(message);
    for (name, value) in headers {
        request = request.header(name, value);
    }
    world.send(request).status
}

/// Both members of the one message in the queue.
#[track_caller]
fn received(world: &World, room: &Room) -> Value {
    let messages = world.receive(room, "");
    assert_eq!(messages.len(), 1);
    json!([messages[0]["traceparent"], messages[0]["tracestate"]])
}

#[test]
fn a_retry_in_another_span_is_a_duplicate() {
    let world = World::new();
    let room = world.room();
    let first = [("traceparent", PARENT), ("tracestate", "desk=1")];
    assert_eq!(publish(&world, &room, &note(1), &first), 202);
    let other = PARENT.replace("5e8a", "0001");
    assert_eq!(publish(&world, &room, &note(1), &[("traceparent", &other)]), 200);
    assert_eq!(received(&world, &room), json!([PARENT, "desk=1"]));
}

#[test]
fn a_redriven_message_keeps_its_trace() {
    let world = World::new();
    let room = world.room();
    assert_eq!(publish(&world, &room, &note(1), &[("traceparent", PARENT)]), 202);
    world.reject_all(&room, "not now");
    world.job(&room, "redrives", json!({}));
    assert_eq!(received(&world, &room), json!([PARENT, null]));
}

#[test]
fn a_traceparent_that_is_not_valid_is_ignored_with_its_state() {
    let world = World::new();
    let room = world.room();
    let invalid = [
        String::new(),
        PARENT[..52].to_owned(),
        PARENT.to_uppercase(),
        format!("{PARENT}-more"),
        format!("{PARENT},{PARENT}"),
        format!("ff{}", &PARENT[2..]),
        format!("01{}more", &PARENT[2..]),
        format!("{}\u{e9}", &PARENT[..54]),
        format!("00-{:032}-5e8a41c07b9d2f63-01", 0),
        format!("{}{:016}-01", &PARENT[..36], 0),
    ];
    for (number, parent) in (1..).zip(&invalid) {
        let headers = [("traceparent", parent.as_str()), ("tracestate", "desk=1")];
        assert_eq!(publish(&world, &room, &note(number), &headers), 202, "{parent}");
        assert_eq!(received(&world, &room), json!([null, null]), "{parent}");
    }
}

#[test]
fn a_later_version_and_a_long_state_are_cut() {
    let world = World::new();
    let room = world.room();
    let later = format!("07{}-more", &PARENT[2..]);
    let long = format!("long={}", "x".repeat(250));
    let states = [
        (["a=1 , ,b=2", "c=3"], "a=1,b=2,c=3".to_owned()),
        (["a=1", "b=\u{e9},c=3"], "a=1,c=3".to_owned()),
        ([&long.repeat(3), "b=2"], "b=2".to_owned()),
        ([&long, &format!("{long},c=3")], format!("{long},{long}")),
    ];
    for (number, ([first, second], kept)) in (1..).zip(states) {
        let headers = [
            ("traceparent", later.as_str()),
            ("tracestate", first),
            ("tracestate", second),
        ];
        assert_eq!(publish(&world, &room, &note(number), &headers), 202);
        assert_eq!(received(&world, &room), json!([PARENT, kept]));
    }
}

#[test]
fn a_message_without_room_for_its_trace_is_published_without() {
    let world = World::new();
    let room = world.room();
    // The topic counts twice, in the body and as an attribute.
    let mut message = note(1);
    message["topic"] = json!(format!("som.{}", "x".repeat(130_700)));
    let state = format!("a={0},b={0}", "x".repeat(250));
    let headers = [("traceparent", PARENT), ("tracestate", &state)];
    assert_eq!(publish(&world, &room, &message, &headers), 202);
    assert_eq!(received(&world, &room), json!([null, null]));
}

#[test]
fn each_line_of_a_batch_has_its_own_context_unless_the_entries_are_miscounted() {
    let world = World::new();
    let room = world.room();
    let own = PARENT.replace("5e8a", "0001");
    let of_batch = json!([PARENT, null]);
    let cases = [
        (
            format!("{own};a=1%2Cb=x%3By, ,nonsense,{own}"),
            vec![
                json!([own, "a=1,b=x;y"]),
                of_batch.clone(),
                of_batch.clone(),
                json!([own, null]),
            ],
        ),
        (format!("{own},{own},{own}"), vec![of_batch; 4]),
    ];
    for (first, (header, expected)) in [1, 5].into_iter().zip(cases) {
        let lines = Vec::from_iter((first..first + 4).map(note));
        let request = ask("POST", format!("{}:batch", room.publish()))
            .of(&room.producer)
            .header("traceparent", PARENT)
            .header("storybus-trace-contexts", &header)
            .body(Vec::from_iter(lines.iter().map(Value::to_string)).join("\n"));
        world.send(request).is_ok();
        let messages = world.receive(&room, "?max=10");
        let context_of = |line: &Value| {
            let found = messages
                .iter()
                .find(|it| it["envelope"]["message_id"] == line["message_id"]);
            found.map(|it| json!([it["traceparent"], it["tracestate"]]))
        };
        assert_eq!(Vec::from_iter(lines.iter().filter_map(context_of)), expected);
    }
}
