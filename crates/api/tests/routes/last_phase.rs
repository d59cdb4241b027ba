//! The edges of a job's last phase that its simulation does not draw.

use std::time::Duration;

use serde_json::{Value, json};

use crate::world::{Room, World, snapshot_of};

const DAY: Duration = Duration::from_hours(24);

fn ended(story: u64, sequence: u64, story_type: &str) -> Value {
    let mut snapshot = snapshot_of(story, sequence);
    snapshot["payload"]["story_type"] = json!(story_type);
    snapshot["payload"]
        .as_object_mut()
        .expect("a payload")
        .remove("lifecycle");
    snapshot
}

fn pass(world: &mut World, room: &mut Room, time: Duration) {
    world.clock.advance(time);
    world.operator = world.logged_in(&world.operator.id, &world.operator.secret);
    room.consumer = world.logged_in(&room.consumer.id, &room.consumer.secret);
}

fn replay(world: &World, room: &Room, message: &Value) -> Value {
    world.drain(room);
    world.job(room, "replays", json!({"message_ids": [message["message_id"]]}))
}

#[test]
fn the_archive_has_the_kill_of_a_story_whose_last_snapshot_has_expired() {
    let mut world = World::new();
    let mut room = world.room();
    let workspace = format!("/v1/admin/tenants/{}", room.tenant);
    world
        .operate("PATCH", &workspace, Some(json!({"snapshot_days": 1})))
        .is_ok();
    let story = [snapshot_of(1, 1), ended(1, 2, "KILLED")];
    story.iter().for_each(|it| drop(world.accept(&room, it)));
    pass(&mut world, &mut room, 2 * DAY);
    let job = replay(&world, &room, &story[0]);
    assert_eq!([&job["moved"], &job["newest_snapshots"]], [1, 1]);
    assert_eq!(world.drain(&room), story);
}

#[test]
fn a_narrowed_filter_hides_no_kill_that_the_consumer_has_had_and_passes_nothing_else() {
    for (story_type, follows) in [("KILLED", true), ("PLANNED", false)] {
        let world = World::new();
        let room = world.room();
        let mut story = [snapshot_of(1, 1), ended(1, 2, story_type)];
        story[1]["topic"] = json!("som.legal");
        story.iter().for_each(|it| drop(world.accept(&room, it)));
        world.clock.advance(Duration::from_secs(1));
        let consumer = room.of_tenant(&format!("consumers/{}", room.consumer.id));
        let narrowed = json!({"topic_prefixes": ["som.story"]});
        world.operate("PATCH", &consumer, Some(narrowed)).is_ok();
        replay(&world, &room, &story[0]);
        assert_eq!(world.drain(&room), story[..=usize::from(follows)]);
    }
}

#[test]
fn a_replay_of_the_latest_delivers_the_kill_of_an_archived_story() {
    let world = World::new();
    let room = world.room();
    let (kill, archived, never_killed) = (
        ended(1, 2, "KILLED"),
        ended(1, 3, "ARCHIVED"),
        ended(2, 2, "ARCHIVED"),
    );
    for snapshot in [
        &snapshot_of(1, 1),
        &kill,
        &archived,
        &snapshot_of(2, 1),
        &never_killed,
    ] {
        world.accept(&room, snapshot);
    }
    world.drain(&room);
    let job = world.job(&room, "replays", json!({"latest": true}));
    assert_eq!([&job["moved"], &job["newest_snapshots"]], [1, 2]);
    let (first, second): (Vec<_>, Vec<_>) =
        (world.drain(&room).into_iter()).partition(|it| it["payload"]["story_id"] == "story-1");
    assert_eq!(first, [kill, archived]);
    assert_eq!(second, [never_killed]);
}

#[test]
fn a_redrive_that_skips_a_snapshot_delivers_the_newer_one_if_a_filter_had_left_that_out() {
    let world = World::new();
    let room = world.room();
    let filter = |types: &[&str]| {
        world.clock.advance(Duration::from_secs(1));
        let consumer = room.of_tenant(&format!("consumers/{}", room.consumer.id));
        world
            .operate("PATCH", &consumer, Some(json!({"message_types": types})))
            .is_ok();
        world.clock.advance(Duration::from_secs(1));
    };
    world.accept(&room, &snapshot_of(1, 1));
    world.reject_all(&room, "no");
    filter(&["link.*"]);
    world.accept(&room, &snapshot_of(1, 2));
    filter(&[]);
    world.job(&room, "redrives", json!({"skip_outdated": true}));
    assert_eq!(world.drain(&room), [snapshot_of(1, 2)]);
}

#[test]
fn a_replay_has_a_message_of_the_millisecond_of_its_request() {
    let world = World::new();
    let room = world.room();
    world.accept(&room, &snapshot_of(1, 1));
    let period = json!({"from": world.time(), "to": "2999-01-01T00:00:00Z"});
    assert_eq!(world.job(&room, "replays", period)["moved"], 1);
}

#[test]
fn a_planned_story_outlasts_the_archive_unless_a_time_is_set() {
    for (snapshot_days, days, expected) in [(None, 399, 1), (None, 400, 0), (Some(30), 31, 0)] {
        let mut world = World::new();
        let mut room = world.room();
        let workspace = format!("/v1/admin/tenants/{}", room.tenant);
        let members = json!({"name": "desk", "snapshot_days": snapshot_days});
        world.operate("PATCH", &workspace, Some(members)).is_ok();
        world.accept(&room, &ended(1, 1, "PLANNED"));
        world.accept(&room, &snapshot_of(2, 1));
        pass(&mut world, &mut room, days * DAY);
        assert_eq!(
            world.job(&room, "replays", json!({"latest": true}))["moved"],
            expected
        );
    }
}
