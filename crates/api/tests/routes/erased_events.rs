//! An erased story's text does not come back in a late event.

use std::time::Duration;

use serde_json::{Value, json};
use storybus_testkit::FakeClock;
use storybus_testkit::memory::{Claims, Memory};

use crate::world::{Answer, Room, World, ask, note, snapshot_of};

fn event_of(story: u64, number: u64) -> Value {
    let mut event = note(number);
    event["correlation_id"] = snapshot_of(story, 1)["correlation_id"].take();
    event["payload"]["story_id"] = json!(format!("story-{story}"));
    event
}

/// With one transaction for a publish, and with separate steps as on AWS.
fn worlds() -> [World; 2] {
    [Claims::Checked, Claims::Trusted].map(|claims| {
        let clock = FakeClock::new();
        World::on(
            Memory::with_claims(std::sync::Arc::new(clock.clone()), claims),
            clock,
            1,
        )
    })
}

fn erase(world: &World, room: &Room) {
    let started = world.operate("DELETE", &room.of_tenant("stories/story-1"), None);
    world.work(room, &started.json);
    world.drain(room);
}

fn assert_discarded(answer: &Answer) {
    let tolerated = answer.json["tolerated"].as_array().expect("a list");
    assert!(answer.status == 202 && tolerated.iter().any(|it| it["rule"] == "story.erased"));
}

#[test]
fn only_new_events_with_its_story_id_are_discarded_and_no_alert_fires() {
    for world in worlds() {
        let room = world.room();
        world.accept(&room, &snapshot_of(1, 1));
        world.accept(&room, &event_of(1, 1));
        erase(&world, &room);
        world.clock.advance(Duration::from_secs(1));

        for number in 2..6 {
            let late = world.publish_as(&room, &room.producer, &event_of(1, number));
            assert_discarded(&late);
        }
        let dry_run = ask("POST", format!("/v1/tenants/{}/validate", room.tenant)).of(&room.producer);
        assert_discarded(&world.send(dry_run.json(&event_of(1, 2))));
        let health = world.operate("GET", &room.of_tenant("producer-health"), None);
        assert_eq!(health.json["producers"][0]["refusals"], Value::Null);

        let retry = world.publish_as(&room, &room.producer, &event_of(1, 1));
        assert_eq!(retry.json["duplicate"], true);
        let mut off_air = event_of(1, 6);
        off_air["payload"] = json!({});
        let innocent = [off_air, event_of(2, 7)];
        innocent.iter().for_each(|event| drop(world.accept(&room, event)));
        assert_eq!(world.drain(&room), innocent);
    }
}

#[test]
fn the_same_holds_for_a_story_of_events_alone_until_its_reset() {
    for world in worlds() {
        let room = world.room();
        world.accept(&room, &event_of(1, 1));
        erase(&world, &room);
        let late = world.publish_as(&room, &room.producer, &event_of(1, 2));
        assert_discarded(&late);
        world
            .operate("POST", &room.of_tenant("stories/story-1/reset"), None)
            .is_ok();
        world.accept(&room, &event_of(1, 2));
        world.accept(&room, &snapshot_of(1, 1));
    }
}
