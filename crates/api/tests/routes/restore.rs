//! After a restore: the precondition of a publish, resent epochs, and what operators see.

use std::time::Duration;

use serde_json::{Value, json};
use storybus_core::domain::restore::RestoreRecord;
use storybus_protocol::restore::{KNOWN_RESTORE, STORY_EPOCHS};
use storybus_protocol::time::Millis;
use storybus_testkit::executor::run;

use crate::world::{Answer, Room, World, ask, note, snapshot, snapshot_of};

const HOUR: Duration = Duration::from_hours(1);

/// Notes a restore from a backup of this age, as `storybus restore` does. Returns its id.
pub(crate) fn note_restore(world: &World, room: &Room, backup_age: Duration) -> u64 {
    world.clock.advance(Duration::from_secs(1));
    let ports = world.api.bus().ports();
    let found = run(ports.workspaces.get(&room.tenant.parse().expect("an id")));
    let mut workspace = found.expect("a store").expect("the workspace");
    let now = ports.clock.now();
    let restore = RestoreRecord::new(now, Some(now.minus(backup_age)));
    workspace.note_restore(restore);
    workspace.version += 1;
    run(ports.workspaces.update(&workspace, &restore.audit_entry("test"))).expect("an update");
    restore.id()
}

/// Lets time pass, and logs everyone in again.
fn pass(world: &mut World, room: &mut Room, time: Duration) {
    world.clock.advance(time);
    world.operator = world.logged_in(&world.operator.id, &world.operator.secret);
    room.producer = world.logged_in(&room.producer.id, &room.producer.secret);
}

fn publish(world: &World, room: &Room, known: u64, epoch: u64, message: &Value) -> Answer {
    world.clock.advance(Duration::from_millis(10));
    let request = ask("POST", room.publish()).of(&room.producer);
    let request = request.header(KNOWN_RESTORE, known.to_string());
    world.send(request.header(STORY_EPOCHS, epoch.to_string()).json(message))
}

fn check(world: &World, room: &Room, members: Value) -> Value {
    let request = ask("POST", "/v1/jwt/restore-check").of(&room.producer);
    world.send(request.json(&members)).is_ok().json.clone()
}

fn open_restore(world: &World, room: &Room) -> Value {
    world
        .operate("GET", &room.of_tenant("restore"), None)
        .is_ok()
        .json["open"]
        .clone()
}

fn close(world: &World, room: &Room) {
    assert_eq!(
        world
            .operate("POST", &room.of_tenant("restore/close"), None)
            .status,
        204
    );
}

#[test]
fn a_producer_that_names_an_earlier_restore_must_resend_first() {
    let world = World::new();
    let (room, other) = (world.room(), world.room_of("other"));
    assert_eq!(publish(&world, &room, 0, 0, &note(1)).status, 202);
    assert_eq!(
        check(&world, &room, json!({})),
        json!({"tenant": room.tenant, "restore": 0})
    );

    let restore = note_restore(&world, &room, HOUR);
    publish(&world, &room, 0, 0, &note(2)).is_refused(503, "bus.restored");
    let batch = ask("POST", "/v1/jwt/messages:batch").of(&room.producer);
    let batch = world.send(batch.header(KNOWN_RESTORE, "0").json(&note(2)));
    batch.is_refused(503, "bus.restored");
    assert_eq!(world.drain(&room), [note(1)]);

    assert_eq!(publish(&world, &room, restore, 0, &note(2)).status, 202);
    // Older relays and the libraries name no restore.
    world.accept(&room, &note(3));
    assert_eq!(check(&world, &other, json!({}))["restore"], 0);
    // A relay that was away still has to resend.
    close(&world, &room);
    publish(&world, &room, 0, 0, &note(4)).is_refused(503, "bus.restored");
}

#[test]
fn the_resend_reaches_back_to_the_oldest_backup_that_is_new_to_the_producer() {
    let mut world = World::new();
    let mut room = world.room();
    let first = note_restore(&world, &room, 5 * HOUR);
    let second = note_restore(&world, &room, HOUR);
    let hours = |world: &World, room: &Room, known: u64| {
        let answer = check(world, room, json!({"known_restore": known}));
        assert_eq!(answer["restore"], second);
        answer["lost_seconds"].as_u64().map(|seconds| seconds / 3600)
    };
    let lost_record = first + 1;
    let periods = [0, lost_record, first, second].map(|known| hours(&world, &room, known));
    assert_eq!(periods, [Some(5), Some(5), Some(1), None]);

    pass(&mut world, &mut room, 7 * 24 * HOUR);
    assert_eq!(hours(&world, &room, 0), None);
    check(&world, &room, json!({"known_restore": second}));
    assert_eq!(
        open_restore(&world, &room)["producers"][0]["state"],
        "backup_too_old"
    );
    close(&world, &room);
    assert_eq!(publish(&world, &room, 0, 0, &note(1)).status, 202);
}

#[test]
fn a_resend_is_expected_until_the_end_of_the_seventh_day() {
    let mut world = World::new();
    let mut room = world.room();
    world.accept(&room, &snapshot(1, 9));
    let restore = note_restore(&world, &room, HOUR);
    pass(&mut world, &mut room, 7 * 24 * HOUR - Duration::from_secs(1));
    assert_eq!(
        check(&world, &room, json!({}))["lost_seconds"],
        (7 * 24 + 1) * 3600 - 1
    );
    assert_eq!(publish(&world, &room, restore, 0, &snapshot(2, 3)).status, 409);
    assert_eq!(open_restore(&world, &room)["stories"][0]["story_id"], "story-1");
    assert_eq!(
        publish(&world, &room, restore, restore - 1, &snapshot(3, 1)).status,
        202
    );
}

#[test]
fn the_older_backup_of_two_open_restores_is_too_old_after_seven_days() {
    for (age, state) in [
        (7 * 86_400, Value::Null),
        (7 * 86_400 + 1, json!("backup_too_old")),
    ] {
        let world = World::new();
        let room = world.room();
        // The second restore comes a second later.
        note_restore(&world, &room, Duration::from_secs(age - 1));
        let second = note_restore(&world, &room, HOUR);
        check(&world, &room, json!({"known_restore": second}));
        assert_eq!(open_restore(&world, &room)["producers"][0]["state"], state);
    }
}

#[test]
fn a_resent_snapshot_keeps_its_epoch() {
    let world = World::new();
    let room = world.room();
    world.accept(&room, &snapshot(1, 9));
    let restore = note_restore(&world, &room, HOUR);
    let lost_reset = restore - 500;
    let resend = |epoch, message: &Value| publish(&world, &room, restore, epoch, message);

    let first = resend(lost_reset, &snapshot(2, 1));
    assert_eq!(
        (first.status, &first.json["story_epoch"]),
        (202, &json!(lost_reset))
    );
    resend(lost_reset, &snapshot(3, 1)).is_refused(409, "sequence_number.not_increasing");
    resend(lost_reset - 1, &snapshot(4, 20)).is_refused(409, "sequence_number.not_increasing");

    // The operator's own reset is for the next new snapshot.
    world
        .operate("POST", &room.of_tenant("stories/story-1/reset"), None)
        .is_ok();
    assert_eq!(
        resend(lost_reset, &snapshot(5, 2)).json["story_epoch"],
        lost_reset
    );
}

#[test]
fn each_line_of_a_resent_batch_keeps_its_own_epoch() {
    let world = World::new();
    let room = world.room();
    let restore = note_restore(&world, &room, HOUR);
    let lines = format!("{}\n{}\n{}", snapshot_of(1, 1), note(1), snapshot_of(2, 1));
    let batch = ask("POST", "/v1/jwt/messages:batch")
        .of(&room.producer)
        .header(KNOWN_RESTORE, restore.to_string());
    let answer = world.send(batch.header(STORY_EPOCHS, "5,0,7").body(lines));
    let epochs = [0, 2].map(|line| answer.json["results"][line]["body"]["story_epoch"].as_u64());
    assert_eq!(epochs, [Some(5), Some(7)]);
}

#[test]
fn a_resend_of_an_earlier_epoch_counts_as_outdated_only_after_the_restore_is_closed() {
    let world = World::new();
    let room = world.room();
    let restore = note_restore(&world, &room, HOUR);
    assert_eq!(
        publish(&world, &room, restore, restore - 500, &snapshot(1, 1)).status,
        202
    );
    let is_outdated = || {
        let resent = publish(&world, &room, restore, restore - 501, &snapshot(2, 2));
        resent.is_refused(409, "sequence_number.not_increasing");
        let (log, workspace) = (
            world.memory.stores().activity,
            room.tenant.parse().expect("an id"),
        );
        let newest = run(log.list(&workspace, Millis(0), None, 1)).expect("a list");
        newest[0].1.is_outdated
    };
    assert!(!is_outdated());
    close(&world, &room);
    assert!(is_outdated());
}

#[test]
fn a_duplicate_has_the_epoch_of_its_first_publish() {
    let world = World::new();
    let room = world.room();
    let reset = || {
        world
            .operate("POST", &room.of_tenant("stories/story-1/reset"), None)
            .status
    };
    let epoch = |number| publish(&world, &room, 0, 0, &snapshot(number, 1)).json["story_epoch"].clone();
    let epochs = [1, 2, 3].map(|number| (epoch(number), reset()).0);
    assert!(epochs[0].is_null() && epochs[1].as_u64() < epochs[2].as_u64());
    assert_eq!([1, 2, 3].map(epoch), epochs);
    let plain = world.publish_as(&room, &room.producer, &snapshot(3, 1));
    assert_eq!((plain.status, plain.json.get("story_epoch")), (200, None));
}

#[test]
fn a_named_epoch_does_not_evade_the_order_of_a_story() {
    let mut world = World::new();
    let mut room = world.room();
    world.accept(&room, &snapshot(1, 9));
    let earlier = snapshot(2, 1);
    assert_eq!(
        publish(&world, &room, 0, 5, &earlier).status,
        409,
        "without a restore"
    );
    let restore = note_restore(&world, &room, HOUR);
    for epoch in [restore, restore + 1, u64::MAX] {
        assert_eq!(
            publish(&world, &room, restore, epoch, &earlier).status,
            409,
            "{epoch}"
        );
    }
    pass(&mut world, &mut room, 7 * 24 * HOUR);
    assert_eq!(
        publish(&world, &room, restore, 5, &earlier).status,
        409,
        "too late for a resend"
    );

    let restore = note_restore(&world, &room, HOUR);
    let erasure = world.operate("DELETE", &room.of_tenant("stories/story-1"), None);
    world.work(&room, &erasure.json);
    publish(&world, &room, restore, restore - 1, &earlier).is_refused(409, "story.erased");
}

#[test]
fn an_open_restore_names_the_producers_and_the_stories_that_are_left() {
    let world = World::new();
    let room = world.room();
    world.accept(&room, &snapshot(1, 9));
    assert_eq!(publish(&world, &room, 0, 0, &snapshot(2, 3)).status, 409);
    assert_eq!(open_restore(&world, &room), Value::Null);

    let restore = note_restore(&world, &room, HOUR);
    let state = || open_restore(&world, &room)["producers"][0]["state"].clone();
    assert_eq!(state(), "no_report");
    assert_eq!(
        open_restore(&world, &room)["stories"],
        json!([]),
        "an outdated snapshot marks no story"
    );
    check(&world, &room, json!({}));
    assert_eq!(state(), "resending");
    assert_eq!(publish(&world, &room, restore, 0, &snapshot(3, 4)).status, 409);
    assert_eq!(open_restore(&world, &room)["stories"][0]["story_id"], "story-1");
    assert_eq!(publish(&world, &room, restore, 0, &snapshot(4, 10)).status, 202);
    assert_eq!(open_restore(&world, &room)["stories"], json!([]));

    check(&world, &room, json!({"known_restore": restore}));
    assert_eq!(state(), Value::Null);
    // More outboxes with the same login.
    check(&world, &room, json!({}));
    assert_eq!(state(), "resending");
    check(&world, &room, json!({"known_restore": restore, "not_resent": 2}));
    check(&world, &room, json!({"known_restore": restore}));
    assert_eq!(state(), "incomplete");

    note_restore(&world, &room, HOUR);
    assert_eq!(state(), "no_report");
    close(&world, &room);
    assert_eq!(open_restore(&world, &room), Value::Null);
}

#[test]
fn a_restore_that_nobody_closes_marks_outdated_snapshots_only_for_seven_days() {
    let mut world = World::new();
    let mut room = world.room();
    world.accept(&room, &snapshot(1, 9));
    let restore = note_restore(&world, &room, HOUR);
    pass(&mut world, &mut room, 6 * 24 * HOUR);
    assert_eq!(publish(&world, &room, restore, 0, &snapshot(2, 3)).status, 409);
    assert_eq!(open_restore(&world, &room)["stories"][0]["story_id"], "story-1");
    assert_eq!(publish(&world, &room, restore, 0, &snapshot(3, 10)).status, 202);

    pass(&mut world, &mut room, 25 * HOUR);
    assert_eq!(publish(&world, &room, restore, 0, &snapshot(4, 4)).status, 409);
    assert_eq!(open_restore(&world, &room)["stories"], json!([]));
}

#[test]
fn headers_and_members_that_are_not_whole_numbers_are_refused() {
    let world = World::new();
    let room = world.room();
    let many = vec!["1"; 101].join(",");
    let known = ["", "-1", "1,2", "x", "18446744073709551616"].map(|value| (KNOWN_RESTORE, value));
    for (name, value) in known
        .into_iter()
        .chain([(STORY_EPOCHS, "1,,2"), (STORY_EPOCHS, &many)])
    {
        let request = ask("POST", room.publish()).of(&room.producer).header(name, value);
        world
            .send(request.json(&note(1)))
            .is_refused(400, "request.invalid");
    }
    for wrong in [json!(-1), json!("2"), json!(1_u64 << 63)] {
        let request = ask("POST", "/v1/jwt/restore-check").of(&room.producer);
        let answer = world.send(request.json(&json!({"known_restore": wrong, "not_resent": wrong})));
        answer.is_invalid_at(&["/known_restore", "/not_resent"]);
    }
}

/// An event of a story from one system, made at this time.
fn event(number: u64, story: u64, system: &str, made_at: Millis) -> Value {
    let mut event = note(number);
    event["correlation_id"] = snapshot_of(story, 1)["correlation_id"].take();
    event["originating_system"]["system_id"] = json!(system);
    event["timestamp"] = json!(made_at.to_rfc3339());
    event
}

#[test]
fn an_open_restore_names_the_stories_whose_events_may_have_swapped() {
    let world = World::new();
    let room = world.room();
    let compliance = world.producer(&room.tenant, "compliance");
    let send = |number, story, system: &str, made_at| {
        let producer = if system == "compliance" {
            &compliance
        } else {
            &room.producer
        };
        let answer = world.publish_as(&room, producer, &event(number, story, system, made_at));
        assert_eq!(answer.status, 202);
    };
    for story in 1..=5 {
        world.accept(&room, &snapshot_of(story, 1));
    }
    let lost = world.clock.now();
    send(1, 5, "compliance", lost);
    note_restore(&world, &room, HOUR);
    world.clock.advance(Duration::from_secs(1));
    let new = world.clock.now();
    let named = || open_restore(&world, &room)["reordered_stories"].clone();

    // Two new events, a new one after a resent one, and one after an event that the backup has.
    send(2, 3, "compliance", new);
    send(3, 3, "desk-1", new);
    send(4, 4, "desk-1", lost);
    send(5, 4, "compliance", new);
    send(6, 5, "desk-1", lost);
    send(7, 5, "desk-1", lost);
    send(8, 1, "compliance", lost);
    assert_eq!(named(), Value::Null);

    // A resent event after a resent one, after a new one, and in a story without a snapshot.
    send(9, 1, "desk-1", lost);
    send(10, 2, "compliance", new);
    send(11, 2, "desk-1", lost);
    send(12, 6, "compliance", lost);
    send(13, 6, "desk-1", lost);
    let unknown = snapshot_of(6, 1)["correlation_id"].take();
    assert_eq!(named(), json!([unknown, "story-1", "story-2"]));
    close(&world, &room);
    note_restore(&world, &room, HOUR);
    assert_eq!(named(), Value::Null);
}

#[test]
fn an_event_that_reaches_the_archive_late_is_found_by_the_next_reader() {
    let mut world = World::new();
    let room = world.room();
    let compliance = world.producer(&room.tenant, "compliance");
    let lost = world.clock.now();
    note_restore(&world, &room, HOUR);
    for story in 1..=2 {
        world.accept(&room, &snapshot_of(story, 1));
        world.publish_as(&room, &compliance, &event(2 * story, story, "compliance", lost));
        world.accept(&room, &event(2 * story + 1, story, "desk-1", lost));
    }
    let late = note(3)["message_id"].as_str().and_then(|id| id.parse().ok());
    let whole = world.api.clone();
    world.act_like_aws_without(Duration::ZERO, late);
    world.clock.advance(Duration::from_secs(120));
    assert_eq!(
        open_restore(&world, &room)["reordered_stories"],
        json!(["story-2"])
    );

    world.api = whole;
    world.act_like_aws(Duration::ZERO);
    let open = open_restore(&world, &room);
    assert_eq!(open["reordered_stories"], json!(["story-1", "story-2"]));
    assert_ne!(open["has_unchecked_events"], true);
}

#[test]
fn a_search_that_took_several_readers_stays_complete() {
    let mut world = World::new();
    let mut room = world.room();
    let lost = world.clock.now();
    note_restore(&world, &room, HOUR);
    for number in 0..600 {
        world.accept(&room, &event(number, 1, "desk-1", lost));
    }
    world.act_like_aws(Duration::from_secs(60));
    pass(&mut world, &mut room, HOUR);
    assert_eq!(open_restore(&world, &room)["has_unchecked_events"], true);
    for hour in 0..3 {
        assert_ne!(
            open_restore(&world, &room)["has_unchecked_events"],
            true,
            "{hour}"
        );
        pass(&mut world, &mut room, HOUR);
    }
}

#[test]
fn a_full_list_of_such_stories_says_that_there_are_more() {
    let world = World::new();
    let room = world.room();
    let compliance = world.producer(&room.tenant, "compliance");
    let lost = world.clock.now();
    note_restore(&world, &room, HOUR);
    for story in 0..300 {
        world.publish_as(&room, &compliance, &event(2 * story, story, "compliance", lost));
        world.accept(&room, &event(2 * story + 1, story, "desk-1", lost));
    }
    let open = open_restore(&world, &room);
    assert_eq!(open["reordered_stories"].as_array().map(Vec::len), Some(100));
    assert_eq!(open["has_unchecked_events"], true);
}
