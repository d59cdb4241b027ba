//! The last snapshot of a story; its reset, its owner and its erasure.

use std::time::Duration;

use serde_json::{Value, json};

use crate::world::{Answer, Room, Who, World, ask, note, snapshot_of};

const DAY: Duration = Duration::from_secs(86_400);

fn path(room: &Room, story: &str) -> String {
    format!("/v1/tenants/{}/stories/{story}/snapshot", room.tenant)
}

fn read(world: &World, room: &Room, who: &Who) -> Answer {
    world.send(ask("GET", path(room, "story-1")).of(&world.logged_in(&who.id, &who.secret)))
}

fn set(world: &World, room: &Room, settings: Value) -> Answer {
    world.operate(
        "PATCH",
        &format!("/v1/admin/tenants/{}", room.tenant),
        Some(settings),
    )
}

fn tolerated(answer: &Answer) -> Vec<&str> {
    let all = answer.json["tolerated"].as_array().into_iter().flatten();
    all.filter_map(|it| it["rule"].as_str()).collect()
}

#[test]
fn the_snapshot_comes_byte_for_byte_with_an_etag() {
    let world = World::new();
    let room = world.room();
    let mut message = snapshot_of(1, 1);
    message["payload"]["story_id"] = json!("a/b c?é%");
    let (bytes, path) = (format!(" {message:#}\r\n"), path(&room, "a%2Fb%20c%3F%C3%A9%25"));
    world.send(ask("POST", room.publish()).of(&room.producer).body(bytes.clone()));

    let get = |tag: &str| world.send(ask("GET", &path).of(&room.consumer).header("if-none-match", tag));
    let first = get("\"other\"");
    assert_eq!(first.is_ok().body, bytes);
    let tag = first.header("etag").unwrap();
    for known in [tag, &format!("\"other\", W/{tag}"), "*"] {
        assert_eq!((get(known).status, get(known).header("etag")), (304, Some(tag)));
    }
    message["message_id"] = snapshot_of(1, 2)["message_id"].clone();
    message["payload"]["sequence_number"] = json!(2);
    world.accept(&room, &message);
    assert_eq!(get(tag).is_ok().json, message);
}

#[test]
fn only_clients_that_could_have_the_message_read_it() {
    let world = World::new();
    let (room, other) = (world.room(), world.room_of("desk-2"));
    world.accept(&room, &snapshot_of(1, 1));
    let client = |kind, settings| world.client(&room.of_tenant(kind), settings);
    let stories = client("consumers", json!({"name": "c", "message_types": ["story.*"]}));
    for who in [&room.producer, &room.consumer, &stories] {
        read(&world, &room, who).is_ok();
    }
    let unknown = world.send(ask("GET", path(&room, "story-2")).of(&room.consumer));
    unknown.is_refused(404, "story.not_found");
    for who in [
        client("consumers", json!({"name": "c", "sources": ["desk-9"]})),
        client(
            "producers",
            json!({"name": "p", "system_ids": ["desk-3"], "message_types": ["telling.*"]}),
        ),
        other.consumer,
        other.producer,
        world.operator.clone(),
    ] {
        assert_eq!(read(&world, &room, &who).json, unknown.json);
    }
    world
        .send(ask("GET", path(&room, "story-1")))
        .is_refused(401, "consumer.unauthenticated");
}

#[test]
fn a_snapshot_is_kept_as_long_as_the_workspace_says() {
    for (days, kept) in [(None, 30), (Some(2), 2), (Some(400), 400)] {
        let world = World::new();
        let room = world.room();
        assert_eq!(
            set(&world, &room, json!({"snapshot_days": days})).json["snapshot_days"],
            json!(days)
        );
        set(&world, &room, json!({"snapshot_days": 0})).is_invalid_at(&["/snapshot_days"]);
        world.accept(&room, &snapshot_of(1, 1));
        world.clock.advance(kept * DAY - Duration::from_secs(1));
        read(&world, &room, &room.consumer).is_ok();
        world.clock.advance(Duration::from_secs(1));
        read(&world, &room, &room.consumer).is_refused(404, "story.not_found");
    }
}

#[test]
fn a_conflict_with_an_expired_snapshot_says_how_to_go_on() {
    for (days, kept) in [(None, 30), (Some(2), 2), (Some(400), 400)] {
        let world = World::new();
        let room = world.room();
        set(&world, &room, json!({"snapshot_days": days}));
        world.accept(&room, &snapshot_of(1, 7));
        let publish = |sequence| {
            let producer = world.logged_in(&room.producer.id, &room.producer.secret);
            world.publish_as(&room, &producer, &snapshot_of(1, sequence))
        };
        let says_expired = || {
            let answer = publish(1);
            assert_eq!(answer.status, 409);
            answer
                .json
                .to_string()
                .contains("has expired, so it cannot be read")
        };
        assert!(!says_expired());
        world.clock.advance(kept * DAY - Duration::from_secs(1));
        assert!(!says_expired());
        world.clock.advance(Duration::from_secs(1));
        assert!(says_expired());
        assert_eq!(publish(8).status, 202);
        assert!(!says_expired());
    }
}

#[test]
fn a_time_far_ahead_is_tolerated_and_never_blocks() {
    let world = World::new();
    let mut room = world.room();
    let dated = |sequence, days| {
        let mut message = snapshot_of(1, sequence);
        message["payload"]["updated_at"] = json!(world.clock.now().plus(days * DAY).to_rfc3339());
        message
    };
    assert_eq!(
        tolerated(&world.accept(&room, &dated(1, 370))),
        ["updated_at.future"]
    );
    // By now it is less than a year ahead.
    world.clock.advance(60 * DAY);
    room.producer = world.logged_in(&room.producer.id, &room.producer.secret);
    assert_eq!(tolerated(&world.accept(&room, &dated(2, 0))), [""; 0]);
    assert_eq!(tolerated(&world.accept(&room, &dated(3, 360))), [""; 0]);
    world
        .publish_as(&room, &room.producer, &dated(4, 0))
        .is_refused(409, "updated_at.backwards");
}

#[test]
fn a_prefixed_type_is_named_and_a_strict_workspace_refuses_it() {
    let world = World::new();
    let room = world.room();
    let mut message = note(1);
    message["message_type"] = json!("som.link.committed");
    let answer = world.accept(&room, &message);
    assert_eq!(
        tolerated(&answer),
        ["message_type.prefixed", "payload.unvalidated"]
    );
    assert!(answer.text("/tolerated/0/message").contains(" link.committed"));
    set(&world, &room, json!({"strict_message_types": true})).is_ok();
    let refused = world.publish_as(&room, &room.producer, &message);
    refused.is_refused(400, "message_type.unknown");
    assert!(refused.text("/violations/0/message").contains(" link.committed"));
}

#[test]
fn a_reset_frees_a_story_for_one_first_snapshot() {
    let world = World::new();
    let room = world.room();
    world.accept(&room, &snapshot_of(1, 59));
    assert_eq!(
        world.publish_as(&room, &room.producer, &snapshot_of(1, 6)).status,
        409
    );

    let reset = |story| world.operate("POST", &room.of_tenant(&format!("stories/{story}/reset")), None);
    assert!(reset("story-1").is_ok().text("/note").contains("sequence_number"));
    let entry = &world.operate("GET", "/v1/admin/audit?limit=1", None).json["entries"][0];
    assert_eq!(
        (&entry["action"], &entry["details"], &entry["previous"]),
        (
            &json!("story.reset"),
            &json!({"story_id": "story-1"}),
            &json!({"sequence_number": "59"})
        )
    );
    assert_eq!(read(&world, &room, &room.consumer).json, snapshot_of(1, 59));

    world.accept(&room, &snapshot_of(1, 6));
    assert_eq!(read(&world, &room, &room.consumer).json, snapshot_of(1, 6));
    assert_eq!(
        world.publish_as(&room, &room.producer, &snapshot_of(1, 5)).status,
        409
    );
    reset("story-2").is_refused(404, "story.not_found");
}

#[test]
fn a_story_belongs_to_its_first_producer_where_the_workspace_says_so() {
    let world = World::new();
    let room = world.room();
    let rival = world.producer(&room.tenant, "desk-2");
    let as_rival = |mut message: Value| {
        message["originating_system"]["system_id"] = json!("desk-2");
        world.publish_as(&room, &rival, &message)
    };
    world.accept(&room, &snapshot_of(1, 1));
    assert_eq!(as_rival(snapshot_of(1, 2)).status, 202);

    set(&world, &room, json!({"enforce_story_owner": true})).is_ok();
    as_rival(snapshot_of(1, 3)).is_refused(403, "story.not_owner");
    assert_eq!(
        as_rival(snapshot_of(1, 2)).status,
        200,
        "a retry is still a duplicate"
    );
    assert_eq!(as_rival(snapshot_of(2, 1)).status, 202);
    world
        .operate("POST", &room.of_tenant("stories/story-1/reset"), None)
        .is_ok();
    as_rival(snapshot_of(1, 3)).is_refused(403, "story.not_owner");

    let hand_over = |body| world.operate("POST", &room.of_tenant("stories/story-1/handover"), Some(body));
    hand_over(json!({})).is_invalid_at(&["/producer_id"]);
    hand_over(json!({"producer_id": world.room_of("desk-3").producer.id}))
        .is_refused(404, "producer.not_found");
    hand_over(json!({"producer_id": rival.id})).is_ok();
    assert_eq!(as_rival(snapshot_of(1, 3)).status, 202);
    world
        .publish_as(&room, &room.producer, &snapshot_of(1, 4))
        .is_refused(403, "story.not_owner");
    assert_eq!(
        world
            .operate("GET", &room.of_tenant("stories/story-1"), None)
            .text("/owner"),
        rival.id
    );
}

#[test]
fn an_erased_story_is_in_no_list_and_does_not_come_back() {
    let world = World::new();
    let room = world.room();
    let secret = |sequence| {
        let mut message = snapshot_of(1, sequence);
        message["payload"]["headline"] = json!("confidential");
        message
    };
    // The story changes its correlation id, and a message belongs to it only by the new one.
    let (mut second, mut about) = (secret(2), note(5));
    second["correlation_id"] = about["correlation_id"].clone();
    about["payload"] = json!({"text": "confidential"});
    world.accept(&room, &secret(1));
    world.reject_all(&room, "no");
    for message in [&second, &about, &snapshot_of(2, 1)] {
        world.accept(&room, message);
    }

    let (story, reset) = (
        room.of_tenant("stories/story-1"),
        room.of_tenant("stories/story-1/reset"),
    );
    let started = world.operate("DELETE", &story, None);
    assert_eq!(started.status, 202);
    world
        .operate("POST", &reset, None)
        .is_refused(409, "story.erased");
    let job = room.of_tenant(&format!("jobs/{}", started.text("/job_id")));
    world
        .operate("DELETE", &job, None)
        .is_refused(409, "request.invalid");
    let done = world.work(&room, &started.json);
    assert_eq!((&done["state"], &done["moved"]), (&json!("done"), &json!(3)));

    world
        .operate("GET", &story, None)
        .is_refused(404, "story.not_found");
    read(&world, &room, &room.consumer).is_refused(404, "story.not_found");
    for list in [
        room.of_tenant("stories"),
        room.of_tenant("activity"),
        room.of_tenant("jobs"),
        room.operated("dead-letters"),
    ] {
        let text = world.operate("GET", &list, None).is_ok().json.to_string();
        assert!(
            !text.contains("story-1") && !text.contains("confidential"),
            "{text}"
        );
    }
    assert_eq!(
        world.operate("GET", &room.of_tenant("erasures"), None).json["erasures"],
        json!([done])
    );
    assert_eq!(
        world.operate("GET", "/v1/admin/audit?limit=1", None).json["entries"][0]["details"],
        json!({"story_id": "story-1"})
    );

    for retry in [secret(1), second, about] {
        assert_eq!(world.publish_as(&room, &room.producer, &retry).status, 200);
    }
    world
        .publish_as(&room, &room.producer, &secret(3))
        .is_refused(409, "story.erased");
    // The story had two correlation ids, so its kill comes twice.
    let left = world.drain(&room);
    assert_eq!(left, [snapshot_of(2, 1), left[1].clone(), left[1].clone()]);
    assert_eq!(left[1]["payload"]["story_type"], "KILLED");

    let night = world.client(
        "/v1/admin/operators",
        json!({"name": "night", "role": "operator"}),
    );
    world
        .send(ask("POST", &reset).of(&night))
        .is_refused(403, "operator.not_registered");
    world.operate("POST", &reset, None).is_ok();
    world.accept(&room, &snapshot_of(1, 4));
    world
        .operate("DELETE", &room.of_tenant("stories/story-9"), None)
        .is_refused(404, "story.not_found");
}
