//! Outdated snapshots among dead letters, and at the end of a replay.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};

use crate::messages::Mute;
use crate::world::{Room, World, ask, snapshot_of};

/// Deletes the outdated letters, and returns their number, which the preview must have known.
#[track_caller]
fn delete_outdated(world: &World, room: &Room, mut members: Value) -> Value {
    members["only_outdated"] = json!(true);
    let post = |call| world.operate("POST", &room.operated(call), Some(members.clone()));
    post("redrives").is_invalid_at(&["/only_outdated"]);
    let counted = post("redrive-previews").json["count"].take();
    assert_eq!(post("dead-letter-deletions").is_ok().json["deleted"], counted);
    counted
}

fn on_topic(topic: &str, mut message: Value) -> Value {
    message["topic"] = json!(topic);
    message
}

#[test]
fn a_deletion_takes_only_the_snapshots_whose_successor_went_to_the_consumer() {
    let world = World::new();
    let room = world.room();
    let set_filter = |prefix: &str| {
        world.clock.advance(Duration::from_secs(1));
        let path = room.of_tenant(&format!("consumers/{}", room.consumer.id));
        world
            .operate("PATCH", &path, Some(json!({"topic_prefixes": [prefix]})))
            .is_ok();
        world.clock.advance(Duration::from_secs(1));
    };
    for story in 1..=5 {
        world.accept(&room, &snapshot_of(story, 1));
    }
    let note = world.note(&room, 9);
    world.reject_all(&room, "no");
    set_filter("som.sport");
    for (story, topic) in [(1, "som.sport"), (2, "som.sport"), (3, "som.news")] {
        world.accept(&room, &on_topic(topic, snapshot_of(story, 2)));
    }
    let mute = world.with(|ports| ports.topic = Arc::new(Mute));
    for story in [2, 4] {
        let message = on_topic("som.sport", snapshot_of(story, 3));
        let interrupted = ask("POST", room.publish()).of(&room.producer).json(&message);
        world
            .send_to(&mute, interrupted)
            .is_refused(503, "bus.publish_failed");
    }
    world.drain(&room);

    assert_eq!(delete_outdated(&world, &room, json!({"reason": "another"})), 0);
    let chosen = [1, 5].map(|story| snapshot_of(story, 1)["message_id"].take());
    assert_eq!(delete_outdated(&world, &room, json!({"message_ids": chosen})), 1);
    assert_eq!(delete_outdated(&world, &room, json!({})), 1);
    // A wider filter does not deliver what the former one has left out.
    set_filter("som.");
    assert_eq!(delete_outdated(&world, &room, json!({})), 0);
    world.job(&room, "redrives", json!({}));
    assert_eq!(
        world.drain(&room),
        [
            snapshot_of(3, 1),
            on_topic("som.news", snapshot_of(3, 2)),
            snapshot_of(4, 1),
            snapshot_of(5, 1),
            note
        ]
    );
}

#[test]
fn a_preview_names_the_stories_that_a_replay_leaves_outdated() {
    let world = World::new();
    let room = world.room();
    let publish = |snapshots: &[(u64, u64)]| {
        for &(story, number) in snapshots {
            world.accept(&room, &snapshot_of(story, number));
            world.clock.advance(Duration::from_secs(1));
        }
        world.time()
    };
    let from = publish(&[(4, 1)]);
    let to = publish(&[(1, 1), (2, 1), (2, 2), (3, 1)]);
    let now = publish(&[(1, 2), (4, 2)]);
    let id = |number| snapshot_of(2, number)["message_id"].take();
    for (members, outdated) in [
        (json!({"from": from, "to": to}), json!(["story-1"])),
        (json!({"from": from, "to": now}), json!([])),
        (
            json!({"from": from, "to": to, "story_ids": ["story-3"]}),
            json!([]),
        ),
        (
            json!({"from": from, "to": to, "message_types": ["asset.*"]}),
            json!([]),
        ),
        (json!({"message_ids": [id(1)]}), json!(["story-2"])),
        (json!({"message_ids": [id(2), id(1)]}), json!([])),
    ] {
        let own = ask("POST", room.pull("replay-previews")).of(&room.consumer);
        let operators = ask("POST", room.operated("replay-previews")).of(&world.operator);
        for request in [own, operators] {
            let preview = world.send(request.json(&members));
            assert_eq!(preview.is_ok().json["outdated_story_ids"], outdated, "{members}");
        }
    }
}

/// They are more than a job can list.
#[test]
fn a_preview_names_hundreds_of_outdated_stories_where_the_archive_lags() {
    let mut world = World::new();
    world.act_like_aws(Duration::ZERO);
    let (room, stories) = (world.room(), 0..300);
    let publish = |number| {
        for story in stories.clone() {
            world.accept(&room, &snapshot_of(story, number));
        }
        world.clock.advance(Duration::from_secs(60));
        world.time()
    };
    let members = json!({"from": world.time(), "to": publish(1)});
    publish(2);
    let preview = world.operate("POST", &room.operated("replay-previews"), Some(members));
    let preview = &preview.is_ok().json;
    assert_eq!(preview["total"], json!({"messages": 600, "exact": true}));
    assert_eq!(
        serde_json::from_value(preview["outdated_story_ids"].clone()).ok(),
        Some(BTreeSet::from_iter(stories.map(|story| format!("story-{story}"))))
    );
}

#[test]
fn only_another_takedown_replaces_a_takedown() {
    for (rejected, newer, deleted) in [
        ("KILLED", "ARCHIVED", 0),
        ("SPIKED", "ARCHIVED", 0),
        ("KILLED", "SPIKED", 1),
        ("SPIKED", "KILLED", 1),
        ("PLANNED", "ARCHIVED", 1),
        ("ARCHIVED", "ARCHIVED", 1),
    ] {
        let world = World::new();
        let room = world.room();
        let publish = |number, story_type| {
            let mut message = snapshot_of(1, number);
            message["payload"]["story_type"] = json!(story_type);
            message["payload"].as_object_mut().unwrap().remove("lifecycle");
            world.accept(&room, &message);
        };
        publish(1, rejected);
        world.reject_all(&room, "no");
        publish(2, newer);
        assert_eq!(
            delete_outdated(&world, &room, json!({})),
            deleted,
            "{rejected}, {newer}"
        );
    }
}

#[test]
fn a_selection_in_the_query_is_refused_and_changes_nothing() {
    let world = World::new();
    let room = world.room();
    world.accept(&room, &snapshot_of(1, 1));
    world.reject_all(&room, "no");
    let latest = Some(json!({"latest": true}));
    for (call, body, member) in [
        ("dead-letter-deletions?only_outdated=true", None, "/only_outdated"),
        ("dead-letter-deletions?reason", Some(json!({})), "/reason"),
        (
            "dead-letter-deletions?message_id=1&message_id=2",
            None,
            "/message_ids",
        ),
        ("redrives?message_ids%5B%5D=1", None, "/message_ids"),
        ("redrives?skip_outdated=true", None, "/skip_outdated"),
        ("redrive-previews?until=now", None, "/until"),
        ("replays?story_ids=a", latest.clone(), "/story_ids"),
        ("replay-previews?skip_ended=true", latest, "/skip_ended"),
    ] {
        world
            .operate("POST", &room.operated(call), body)
            .is_invalid_at(&[member]);
    }
    let own = ask("POST", room.pull("redrives?skip_outdated=true")).of(&room.consumer);
    world.send(own).is_invalid_at(&["/skip_outdated"]);
    let innocent = room.operated("dead-letter-deletions?trace=reason");
    assert_eq!(world.operate("POST", &innocent, None).is_ok().json["deleted"], 1);
}

#[test]
fn the_query_may_repeat_the_selection_of_the_body() {
    let world = World::new();
    let room = world.room();
    world.accept(&room, &snapshot_of(1, 1));
    world.reject_all(&room, "no map");
    let post = |call: &str, body: &Value| world.operate("POST", &room.operated(call), Some(body.clone()));
    let stories = json!({"latest": true, "story_ids": ["a", "b"]});
    for query in ["story_ids=b&story_ids=a", "story_ids=a,b", "latest=True"] {
        post(&format!("replay-previews?{query}"), &stories).is_ok();
    }
    post("replays?story_ids=a", &stories).is_invalid_at(&["/story_ids"]);

    let outdated = "dead-letter-deletions?only_outdated=true";
    post(outdated, &json!({"only_outdated": false})).is_invalid_at(&["/only_outdated"]);
    assert_eq!(
        post(outdated, &json!({"only_outdated": true})).is_ok().json["deleted"],
        0
    );
    let reason = json!({"reason": "no map"});
    post("redrives?reason=other", &reason).is_invalid_at(&["/reason"]);
    assert_eq!(
        post("dead-letter-deletions?reason=no+map", &reason).is_ok().json["deleted"],
        1
    );
}

#[test]
fn the_query_may_repeat_the_default_of_a_flag() {
    let world = World::new();
    let room = world.room();
    world.accept(&room, &snapshot_of(1, 1));
    world.reject_all(&room, "no");
    let post = |call: &str, body| world.operate("POST", &room.operated(call), body);
    post("redrive-previews?skip_outdated=false", None).is_ok();
    post(
        "replay-previews?skip_ended=0&latest=1",
        Some(json!({"latest": true})),
    )
    .is_ok();
    let range = json!({"from": "2026-09-10T00:00:00Z", "to": "2026-09-11T00:00:00Z"});
    post("replay-previews?latest=False", Some(range)).is_ok();

    post("dead-letter-deletions?reason=false", None).is_invalid_at(&["/reason"]);
    for query in [
        "only_outdated",
        "only_outdated=1",
        "only_outdated=false&only_outdated=true",
    ] {
        post(&format!("dead-letter-deletions?{query}"), None).is_invalid_at(&["/only_outdated"]);
    }
    let deletion = post("dead-letter-deletions?only_outdated=false", None);
    assert_eq!(deletion.is_ok().json["deleted"], 1);
}
