//! The archived messages of a period.

use std::time::Duration;

use serde_json::{Value, json};

use crate::world::{Answer, Room, World, ask, note, snapshot_of};

const FROM: &str = "from=2001-01-01T00:00:00Z";

fn lines(world: &World, room: &Room, query: &str) -> Answer {
    let get = ask("GET", room.of_tenant(&format!("messages?{query}"))).of(&world.operator);
    world.send(get.header("accept", "application/x-ndjson"))
}

/// The envelopes of all pages. Both forms must agree.
fn listed(world: &World, room: &Room, query: &str) -> Vec<Value> {
    let mut envelopes = Vec::new();
    let mut page_query = query.to_owned();
    loop {
        let page = world.operate("GET", &room.of_tenant(&format!("messages?{page_query}")), None);
        let same = lines(world, room, &page_query);
        assert_eq!(page.is_ok().json["messages"], same.json);
        assert_eq!(page.json["next"].as_str(), same.header("storybus-next"));
        let messages = same.json.as_array().expect("lines");
        envelopes.extend(messages.iter().map(|it| it["envelope"].clone()));
        match same.header("storybus-next") {
            Some(next) => page_query = format!("{query}&after={next}"),
            None => return envelopes,
        }
    }
}

#[test]
fn it_selects_as_a_replay_does() {
    let world = World::new();
    let room = world.room();
    let mut event = note(7);
    event["correlation_id"] = snapshot_of(1, 1)["correlation_id"].take();
    let sent = [
        snapshot_of(1, 1),
        event,
        snapshot_of(2, 1),
        note(8),
        snapshot_of(1, 2),
    ];
    let mut times = Vec::new();
    for message in &sent {
        times.push(world.time());
        // A line has none of the producer's line breaks.
        let pretty = format!("{message:#}\r\n");
        assert_eq!(
            world
                .send(ask("POST", room.publish()).of(&room.producer).body(pretty))
                .status,
            202
        );
        world.clock.advance(Duration::from_secs(1));
    }
    let of = |n: usize, member: &str| sent[n][member].as_str().expect("an id");
    for (query, expected) in [
        (FROM.to_owned(), &[0, 1, 2, 3, 4][..]),
        (format!("from={}&to={}", times[1], times[3]), &[1, 2]),
        (format!("{FROM}&message_types=asset.*"), &[1, 3]),
        (format!("{FROM}&story_ids=story-1&story_ids=story-2"), &[0, 2, 4]),
        (format!("{FROM}&story_ids=story-1&with_events=true"), &[0, 1, 4]),
        (
            format!("{FROM}&correlation_ids={}", of(3, "correlation_id")),
            &[3],
        ),
        (
            format!(
                "message_ids={}&message_ids={}",
                of(4, "message_id"),
                of(1, "message_id")
            ),
            &[1, 4],
        ),
    ] {
        let expected = Vec::from_iter(expected.iter().map(|n| sent[*n].clone()));
        for limit in [1, 100] {
            assert_eq!(
                listed(&world, &room, &format!("{query}&limit={limit}")),
                expected,
                "{query}"
            );
        }
    }
    lines(&world, &room, "").is_invalid_at(&["/from"]);
    lines(&world, &room, &format!("{FROM}&after=x")).is_invalid_at(&["/after"]);
    let audit = world.operate("GET", "/v1/admin/audit", None);
    assert_eq!(audit.text("/entries/0/action"), "archive.download");
}

#[test]
fn a_viewer_and_clients_and_other_workspaces_are_refused() {
    let world = World::new();
    let (room, other) = (world.room(), world.room_of("desk-2"));
    world.note(&room, 1);
    let operator = |members| world.client("/v1/admin/operators", members);
    let status = |who| {
        world
            .send(ask("GET", room.of_tenant(&format!("messages?{FROM}"))).of(who))
            .status
    };
    let reader = operator(json!({"name": "a", "role": "reader", "tenants": [room.tenant]}));
    let viewer = operator(json!({"name": "b", "role": "viewer"}));
    let elsewhere = operator(json!({"name": "c", "role": "admin", "tenants": [other.tenant]}));
    assert_eq!(status(&reader), 200);
    let refused = [
        &viewer,
        &elsewhere,
        &room.producer,
        &room.consumer,
        &other.producer,
        &other.consumer,
    ];
    assert_eq!(refused.map(status), [403; 6]);
    let by_id = format!("message_ids={}", note(1)["message_id"].as_str().expect("an id"));
    for query in [FROM, &by_id] {
        assert_eq!(listed(&world, &other, query), [Value::Null; 0]);
    }
}

#[test]
fn an_erased_story_is_gone_as_soon_as_its_erasure_is_ordered() {
    let world = World::new();
    let room = world.room();
    let mut event = note(7);
    event["correlation_id"] = snapshot_of(1, 1)["correlation_id"].take();
    for message in [&snapshot_of(1, 1), &event, &snapshot_of(2, 1)] {
        world.accept(&room, message);
    }
    let by_id = format!("message_ids={}", event["message_id"].as_str().expect("an id"));
    let is_gone = || {
        let mut left = listed(&world, &room, FROM);
        // The bus tells consumers with a kill that has no content.
        left.retain(|it| it["payload"]["story_type"] != "KILLED");
        assert_eq!(left, [snapshot_of(2, 1)]);
        assert_eq!(listed(&world, &room, &by_id), [Value::Null; 0]);
    };
    let erasure = world.operate("DELETE", &room.of_tenant("stories/story-1"), None);
    is_gone();
    world.work(&room, &erasure.json);
    is_gone();
}
