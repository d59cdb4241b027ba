//! Refused producers on the overview, and stories whose newest snapshot was refused.

use std::time::Duration;

use serde_json::{Value, json};
use storybus_testkit::executor::run;

use crate::world::{Room, World};

/// Returns the names of the producers whose refusals persist.
fn pass(world: &World, minutes: u64) -> Vec<String> {
    let mut refused = Vec::new();
    for _ in 0..minutes {
        world.wait(60);
        refused = run(storybus_inspect::health::sample_queues(
            world.api.bus(),
            Duration::from_secs(10),
        ))
        .unwrap();
    }
    refused.into_iter().map(|health| health.name).collect()
}

/// Publishes a snapshot with these members a second later. Returns whether it was accepted.
pub(crate) fn send(world: &World, room: &Room, members: Value) -> bool {
    world.wait(1);
    let mut message = world.snapshot(room, "Trial");
    for (name, value) in members.as_object().unwrap() {
        message["payload"][name] = value.clone();
    }
    world.publish(room, message)["accepted"] == true
}

fn refusals(world: &World, room: &Room) -> Value {
    let path = format!("tenants/{}/producer-health", room.id);
    world.manage("GET", &path, json!({}))["producers"][0]["refusals"].take()
}

fn is_green(world: &World) -> bool {
    let page = world.get(&world.sign_in(&world.admin), "overview");
    page.html.contains("note good") && page.html.contains("<title>Overview")
}

/// Whether the list, the page and the API mark the room's story. They must agree.
fn is_marked(world: &World, room: &Room, story: &str) -> bool {
    let cookie = world.sign_in(&world.admin);
    let says = |page: &str, words| world.get(&cookie, page).text().contains(words);
    let path = format!("tenants/{}/story-status?story_id={story}", room.id);
    let refused = world.manage("GET", &path, json!({}))["refused_snapshot"].take();
    let in_api = refused.is_object();
    let (badge, note) = match refused["ending"].as_str() {
        Some(_) => ("Kill refused", "The kill of this story was refused"),
        None => ("Snapshot refused", "newest snapshot was refused"),
    };
    assert_eq!(
        world.get(&cookie, "stories").text_of_list().contains(badge),
        in_api
    );
    assert_eq!(says(&format!("story?id={story}"), note), in_api);
    in_api
}

#[test]
fn refusals_count_once_until_a_message_is_accepted() {
    let world = World::new();
    let room = world.room("wire");
    assert!(send(&world, &room, json!({})));
    world.settle_all(&room, &room.consumer, None);
    for count in 1..=6 {
        assert!(!send(&world, &room, json!({"desk": "sport"})));
        assert_eq!(refusals(&world, &room)["count"], count);
        assert!(!is_green(&world));
        assert_eq!(pass(&world, 1), [""; 0]);
    }
    assert_eq!(pass(&world, 4), ["wire"]);
    world
        .get(&world.sign_in(&world.admin), "overview")
        .says("wire Refused The bus has refused 6 messages since")
        .says("story-context.additionalProperties");

    let producer = format!("tenants/{}/producers/{}", room.id, room.producer.id);
    world.manage("PATCH", &producer, json!({"disabled": true}));
    assert!(pass(&world, 1).is_empty() && is_green(&world));
    world.manage("PATCH", &producer, json!({"disabled": false}));
    assert!(send(&world, &room, json!({})));
    world.settle_all(&room, &room.consumer, None);
    assert!(is_green(&world));
    assert!(pass(&world, 2).is_empty() && is_green(&world));
}

#[test]
fn one_typo_is_shown_and_wakes_no_operator() {
    let world = World::new();
    let room = world.room("wire");
    assert!(!send(&world, &room, json!({"story_type": "KILED"})));
    assert!(pass(&world, 30).is_empty() && !is_green(&world));
}

#[test]
fn a_request_that_the_bus_cannot_read_counts_too() {
    let world = World::new();
    let room = world.room("wire");
    let token = world.token(&room.producer)["access_token"].take();
    let bearer = format!("Bearer {}", token.as_str().unwrap());
    let headers = [("authorization", bearer.as_str()), ("content-encoding", "gzip")];
    for path in ["/v1/jwt/messages", "/v1/jwt/messages:batch"] {
        assert_eq!(world.send("POST", path, &headers, "{}").status, 415);
    }
    assert_eq!(
        world
            .send("POST", "/v1/jwt/messages:batch", &headers[..1], "")
            .status,
        400
    );
    assert_eq!(refusals(&world, &room)["count"], 3);
}

#[test]
fn an_ordinary_day_ends_green() {
    let world = World::new();
    let room = world.room("wire");
    let late = [(); 4].map(|()| world.snapshot(&room, "Early"));
    for _ in 0..3 {
        assert!(!send(&world, &room, json!({"story_type": "SOON"})));
        assert!(pass(&world, 3).is_empty());
        let message = world.snapshot(&room, "Trial");
        assert_eq!(world.publish(&room, message.clone())["accepted"], true);
        assert_eq!(world.publish(&room, message)["duplicate"], true);
        world.settle_all(&room, &room.consumer, None);
    }
    // It ends with stale snapshots, dry runs and a producer over its rate.
    world.wait(1);
    for message in late {
        assert_eq!(world.publish(&room, message)["accepted"], false);
        let dry_run = format!("tenants/{}/validate", room.id);
        assert_eq!(
            world.call(&room.producer, "POST", &dry_run, json!({}))["accepted"],
            false
        );
    }
    let producer = format!("tenants/{}/producers/{}", room.id, room.producer.id);
    world.manage("PATCH", &producer, json!({"rate": {"per_second": 1, "burst": 1}}));
    let answers = [(); 5].map(|()| world.publish(&room, world.snapshot(&room, "Trial")));
    assert_eq!(answers[4]["violations"][0]["rule"], "rate.exceeded");
    world.settle_all(&room, &room.consumer, None);
    world.wait(1);
    let message = world.snapshot(&room, "Trial");
    let stale = json!({"sequence_number": 1});
    assert!(!send(&world, &room, stale));
    assert_eq!(
        world.publish(&room, message)["violations"][0]["rule"],
        "rate.exceeded"
    );
    assert!(pass(&world, 30).is_empty() && is_green(&world));
    assert!(!is_marked(&world, &room, "wire"));
}

#[test]
fn a_story_is_marked_until_one_of_its_snapshots_is_accepted() {
    let later = "2026-09-11T11:00:00Z";
    for wrong in [
        json!({"story_type": "KILED"}),
        json!({"sequence_number": 900}),
        json!({"sequence_number": 2, "updated_at": later}),
        json!({"sequence_number": 2, "story_type": "KILLED"}),
    ] {
        let world = World::new();
        let room = world.room("desk");
        assert!(send(&world, &room, json!({"sequence_number": 900})));
        assert!(!send(&world, &room, wrong.clone()));
        assert!(is_marked(&world, &room, "desk"), "{wrong}");
        // Other stories go on, and the bus is stopped before its sampler has seen any of it.
        assert!(send(&world, &room, json!({"story_id": "ferry"})));
        world.wait(86_400);
        pass(&world, 1);
        world.wait(10 * 86_400);
        assert!(is_marked(&world, &room, "desk"), "{wrong}");
        assert!(send(&world, &room, json!({"sequence_number": 901})));
        assert!(!is_marked(&world, &room, "desk"), "{wrong}");
        pass(&world, 2);
        assert!(!is_marked(&world, &room, "desk"), "{wrong}");
    }
}

#[test]
fn the_overview_counts_refused_kills_and_leads_to_their_stories() {
    let world = World::new();
    let room = world.room("desk");
    let cookie = world.sign_in(&world.admin);
    for story in ["ferry", "trial", "flood"] {
        assert!(send(&world, &room, json!({"story_id": story, "headline": story})));
    }
    for story in ["ferry", "trial"] {
        assert!(!send(
            &world,
            &room,
            json!({"story_id": story, "story_type": "KILLED", "desk": "sport"})
        ));
    }
    assert!(send(
        &world,
        &room,
        json!({"story_id": "flood", "headline": "flood"})
    ));
    world.settle_all(&room, &room.consumer, None);
    let overview = world.get(&cookie, "overview");
    overview.says("2 stories are still live after a refused kill");
    assert!(!is_green(&world));
    let list = world
        .get(&cookie, &overview.link("Show the stories"))
        .text_of_list();
    assert_eq!(
        ["ferry", "trial", "flood"].map(|it| list.contains(it)),
        [true, true, false]
    );
    for story in ["ferry", "trial"] {
        assert!(send(
            &world,
            &room,
            json!({"story_id": story, "story_type": "KILLED"})
        ));
    }
    world.settle_all(&room, &room.consumer, None);
    assert!(is_green(&world));
}

#[test]
fn a_refused_event_marks_no_story() {
    let world = World::new();
    let room = world.room("desk");
    assert!(send(&world, &room, json!({})));
    world.wait(1);
    let mut warning = world.snapshot(&room, "Trial");
    warning["message_type"] = json!("skill.warning.raised");
    assert_eq!(world.publish(&room, warning)["accepted"], false);
    assert!(!is_marked(&world, &room, "desk"));
}
