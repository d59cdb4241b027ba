//! A story's page after a replay, on an engine whose filters take time to come into effect.

use std::time::Duration;

use serde_json::{Value, json};

use crate::world::{Room, World, snapshot};

/// A consumer whose filter has just been widened. The topic may not have given it the story's snapshot.
fn after_a_change_of_the_filter() -> (World, Room) {
    let mut world = World::new();
    world.act_like_aws(Duration::ZERO);
    world.api = world.with(|ports| ports.capabilities.filter_settles_in = Duration::from_mins(15));
    let room = world.room();
    let consumer = room.of_tenant(&format!("consumers/{}", room.consumer.id));
    for prefixes in [json!(["som.other"]), json!([])] {
        world.clock.advance(Duration::from_secs(1));
        let filter = json!({"topic_prefixes": prefixes});
        world.operate("PATCH", &consumer, Some(filter)).is_ok();
    }
    world.clock.advance(Duration::from_secs(1));
    world.accept(&room, &snapshot(1, 1));
    world.drain(&room);
    world.clock.advance(Duration::from_secs(1));
    (world, room)
}

fn state(world: &World, room: &Room) -> Value {
    let page = world.operate("GET", &room.of_tenant("story-status?story_id=story-1"), None);
    page.is_ok().json["consumers"][0]["state"].clone()
}

#[test]
fn a_replay_ends_the_doubt_because_it_does_not_pass_the_topic() {
    for kind in 0..3 {
        let (world, room) = after_a_change_of_the_filter();
        let since = world.clock.now().minus(Duration::from_mins(1)).to_rfc3339();
        let members = &[
            json!({"from": since, "to": world.time()}),
            json!({"message_ids": [snapshot(1, 1)["message_id"]]}),
            json!({"latest": true}),
        ][kind];
        assert_eq!(state(&world, &room), "not_known");
        let job = world.operate("POST", &room.operated("replays"), Some(members.clone()));
        world.clock.advance(Duration::from_mins(16));
        assert_eq!(world.work(&room, &job.json)["state"], "done", "{members}");
        assert_eq!(world.drain(&room).len(), 1, "{members}");
        assert_eq!(state(&world, &room), "put_in_the_queue", "{members}");
    }
}

#[test]
fn a_replay_of_other_messages_leaves_the_doubt() {
    let (world, room) = after_a_change_of_the_filter();
    let since = world.clock.now().minus(Duration::from_mins(1)).to_rfc3339();
    world.job(
        &room,
        "replays",
        json!({"from": since, "to": world.time(), "message_types": ["link.*"]}),
    );
    assert_eq!(state(&world, &room), "not_known");
}
