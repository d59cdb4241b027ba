//! How many refusals mark their stories, and for how long.

use std::time::Duration;

use serde_json::{Value, json};
use storybus_testkit::executor::run;

use crate::world::{Room, World, snapshot_of};

const MS: Duration = Duration::from_millis(1);

/// Only stories that exist are listed, so these two show where a limit cuts.
fn with_two_stories() -> (World, Room) {
    let world = World::new();
    let room = world.room();
    world.accept(&room, &snapshot_of(1, 1));
    world.accept(&room, &snapshot_of(2, 1));
    (world, room)
}

/// Writes to the log of refusals, which saves the time of so many requests.
fn refuse(world: &World, room: &Room, story: u64, ending: Option<&str>) {
    world.clock.advance(MS);
    let entry = json!({
        "at": world.clock.now(), "workspace": room.tenant, "producer": room.producer.id,
        "kind": "invalid", "rules": ["story-context.additionalProperties"],
        "message_type": "story.context", "story_id": format!("story-{story}"), "ending": ending,
    });
    let log = &world.api.bus().ports().activity;
    log.note(serde_json::from_value(entry).expect("an entry"));
}

fn marked(world: &World, room: &Room, mark: &str) -> Vec<Value> {
    let answer = world.operate("GET", &room.of_tenant(&format!("stories?mark={mark}")), None);
    let stories = answer.is_ok().json["stories"].as_array().expect("a list");
    stories.iter().map(|story| story["story_id"].clone()).collect()
}

#[test]
fn one_refusal_too_many_costs_the_oldest_mark_but_archivings_go_before_kills() {
    for (limit, oldest, others, mark, kept) in [
        (1_000, None, None, "refused", "story-2"),
        (500, Some("KILLED"), Some("KILLED"), "kill_refused", "story-2"),
        (500, Some("SPIKED"), Some("ARCHIVED"), "kill_refused", "story-1"),
    ] {
        let (world, room) = with_two_stories();
        refuse(&world, &room, 1, oldest);
        (2..=limit + 1).for_each(|story| refuse(&world, &room, story, others));
        assert_eq!(marked(&world, &room, mark), [kept], "{others:?}");
    }
}

#[test]
fn behind_a_flood_a_producers_newest_thousand_refusals_are_read() {
    let (world, mut room) = with_two_stories();
    (1..=1_001).for_each(|number| refuse(&world, &room, number.min(3), None));
    room.producer = world.producer(&room.tenant, "noisy");
    (0..2_500).for_each(|_| refuse(&world, &room, 3, None));
    assert_eq!(marked(&world, &room, "refused"), ["story-2"]);
}

#[test]
fn a_mark_lasts_thirty_days() {
    let (mut world, room) = with_two_stories();
    refuse(&world, &room, 1, Some("KILLED"));
    let end = world.clock.now().plus(Duration::from_hours(30 * 24));
    refuse(&world, &room, 2, Some("KILLED"));
    world.clock.advance(Duration::from_secs(120));
    run(storybus_inspect::health::sample_queues(
        world.api.bus(),
        Duration::from_secs(10),
    ))
    .expect("a round");
    world.clock.set(end);
    world.operator = world.logged_in(&world.operator.id, &world.operator.secret);
    assert_eq!(marked(&world, &room, "kill_refused"), ["story-2"]);
}
