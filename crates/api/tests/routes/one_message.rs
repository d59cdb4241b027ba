//! One message: why it has not arrived, how it is sent again, and how its story is freed.

use std::time::Duration;

use serde_json::{Value, json};

use crate::world::{Answer, Room, Who, World, ask, note, snapshot_of};

fn id(message: &Value) -> &str {
    message["message_id"].as_str().expect("an id")
}

fn deployments() -> [World; 2] {
    let mut aws = World::new();
    aws.act_like_aws(Duration::ZERO);
    [World::new(), aws]
}

fn change(world: &World, room: &Room, members: Value) {
    let path = room.of_tenant(&format!("consumers/{}", room.consumer.id));
    world.operate("PATCH", &path, Some(members)).is_ok();
}

fn delivery(world: &World, room: &Room, consumer: &Who, message: &Value) -> Value {
    let trace = world.operate("GET", &room.of_tenant(&format!("messages/{}", id(message))), None);
    let mut consumers = trace.json["consumers"].as_array().expect("a list").iter();
    let own = consumers.find(|it| it["client_id"] == consumer.id);
    own.expect("the consumer")["deliveries"][0].clone()
}

fn give_up(world: &World, room: &Room, message: &str) -> Answer {
    world.operate(
        "POST",
        &room.operated(&format!("messages/{message}/dead-letter")),
        None,
    )
}

/// The consumer receives the first message, and wants it again in five minutes.
fn fail(world: &World, room: &Room) {
    let handle = &world.receive(room, "?max=1")[0]["receipt_handle"];
    let body = json!({"receipt_handles": [handle], "delay_seconds": 300});
    world
        .send(ask("POST", room.pull("nack")).of(&room.consumer).json(&body))
        .is_ok();
}

#[test]
fn a_replay_delivers_the_chosen_messages_once_and_in_their_order() {
    for world in deployments() {
        let room = world.room();
        let sent = Vec::from_iter((1..=6).map(|n| snapshot_of(1, n)));
        for (n, message) in sent.iter().enumerate() {
            world.accept(&room, message);
            // Some share a millisecond.
            world.clock.advance(Duration::from_secs(n as u64 / 3));
        }
        world.drain(&room);
        let unknown = note(99);
        let members = json!({"message_ids": [id(&sent[5]), id(&sent[2]), id(&unknown), id(&sent[0])]});
        let preview = world.operate("POST", &room.operated("replay-previews"), Some(members.clone()));
        assert_eq!(preview.is_ok().json["count"], 3);
        let job = world.job(&room, "replays", members.clone());
        assert_eq!(
            (&job["moved"], &job["missing"]),
            (&json!(3), &json!([id(&unknown)]))
        );
        assert_eq!(job["message_ids"], members["message_ids"]);
        assert_eq!(world.drain(&room), [0, 2, 5].map(|n| sent[n].clone()));
        world.job(&room, "replays", members);
        assert_eq!(world.drain(&room).len(), 3, "the same request resends them again");

        let start = |members| world.operate("POST", &room.operated("replays"), Some(members));
        start(json!({"message_ids": [id(&unknown)]})).is_refused(404, "message.not_found");
        start(json!({"message_ids": []})).is_invalid_at(&["/message_ids"]);
        start(json!({"message_ids": ["x"]})).is_invalid_at(&["/message_ids/0"]);
        assert_eq!(
            start(json!({"message_ids": [id(&sent[0])], "latest": true})).status,
            400
        );
        let many = Vec::from_iter((0..101).map(|n| note(n)["message_id"].take()));
        start(json!({"message_ids": many})).is_invalid_at(&["/message_ids"]);
    }
}

#[test]
fn a_replay_by_id_brings_a_consumer_nothing_that_is_not_for_it() {
    let world = World::new();
    let (mut room, other) = (world.room(), world.room_of("desk-2"));
    let early = world.note(&room, 1);
    world.clock.advance(Duration::from_secs(1));
    room.consumer = world.consumer(&room.tenant);
    change(&world, &room, json!({"message_types": ["asset.*"]}));
    let (taken, filtered) = (world.note(&room, 2), snapshot_of(1, 1));
    world.accept(&room, &filtered);
    world.drain(&room);
    let own = |room: &Room, messages: &[&Value]| {
        let members = json!({"message_ids": Vec::from_iter(messages.iter().map(|it| id(it)))});
        world.send(
            ask("POST", room.pull("replays"))
                .of(&room.consumer)
                .json(&members),
        )
    };
    own(&room, &[&early, &filtered]).is_refused(404, "message.not_found");
    own(&other, &[&taken]).is_refused(404, "message.not_found");
    world.work(&room, &own(&room, &[&early, &taken, &filtered]).json);
    assert_eq!(world.drain(&room), [taken]);
    // An operator may go back further, and not past the filter.
    world.job(
        &room,
        "replays",
        json!({"message_ids": [id(&early), id(&filtered)]}),
    );
    assert_eq!(world.drain(&room), [early]);
}

#[test]
fn a_story_goes_on_when_its_failing_message_is_given_up() {
    for (world, done) in deployments().into_iter().zip([true, false]) {
        let room = world.room();
        let bystander = Room {
            consumer: world.consumer(&room.tenant),
            tenant: room.tenant.clone(),
            producer: room.producer.clone(),
        };
        let [failing, kill] = [1, 2].map(|n| snapshot_of(1, n));
        world.accept(&room, &failing);
        world.accept(&room, &kill);
        fail(&world, &room);
        assert_eq!(world.receive(&room, ""), [Value::Null; 0]);
        give_up(&world, &room, id(&note(99))).is_refused(404, "message.not_found");
        give_up(&world, &room, "x").is_refused(404, "message.not_found");

        let answer = give_up(&world, &room, id(&failing));
        assert_eq!((answer.status, answer.json), (202, json!({"done": done})));
        assert_eq!(give_up(&world, &room, id(&failing)).status, 202);
        assert_eq!(world.drain(&room), std::slice::from_ref(&kill));
        assert_eq!(world.drain(&bystander), [failing.clone(), kill.clone()]);
        assert_eq!(world.job(&room, "redrives", json!({}))["moved"], 1);
        assert_eq!(world.drain(&room), [failing, kill]);
    }
}

#[test]
fn a_message_that_was_never_tried_is_not_given_up() {
    let world = World::new();
    let room = world.room();
    let [failing, kill] = [1, 2].map(|n| snapshot_of(1, n));
    world.accept(&room, &failing);
    world.accept(&room, &kill);
    fail(&world, &room);
    give_up(&world, &room, id(&kill)).is_refused(404, "message.not_found");
    assert_eq!(
        delivery(&world, &room, &room.consumer, &kill)["waits_behind"],
        id(&failing)
    );
    assert_eq!(
        delivery(&world, &room, &room.consumer, &failing)["waits_behind"],
        Value::Null
    );
    let unrelated = world.note(&room, 1);
    assert_eq!(
        delivery(&world, &room, &room.consumer, &unrelated)["waits_behind"],
        Value::Null
    );
}

#[test]
fn only_an_operator_and_the_consumer_itself_give_a_message_up() {
    let world = World::new();
    let (room, other) = (world.room(), world.room_of("desk-2"));
    let message = world.note(&room, 1);
    fail(&world, &room);
    let call = format!("messages/{}/dead-letter", id(&message));
    let status = |path: String, who: &Who| world.send(ask("POST", path).of(who)).status;
    let neighbour = world.consumer(&room.tenant);
    for who in [&neighbour, &room.producer, &other.consumer, &other.producer] {
        assert_eq!(status(room.pull(&call), who), 403);
        assert_eq!(world.send(ask("GET", room.pull("health")).of(who)).status, 403);
    }
    assert_eq!(status(other.pull(&call), &other.consumer), 404);
    let viewer = world.client("/v1/admin/operators", json!({"name": "v", "role": "viewer"}));
    assert_eq!(status(room.operated(&call), &viewer), 403);
    change(&world, &room, json!({"self_service": false}));
    assert_eq!(status(room.pull(&call), &room.consumer), 403);
    change(&world, &room, json!({"self_service": true}));
    assert_eq!(status(room.pull(&call), &room.consumer), 202);
}

#[test]
fn it_is_refused_for_a_consumer_that_reads_sqs_itself() {
    for (world, status) in deployments().into_iter().zip([202, 400]) {
        let room = world.room();
        change(
            &world,
            &room,
            json!({"reader_role_arn": "arn:aws:iam::123456789012:role/reader"}),
        );
        let message = world.note(&room, 1);
        fail(&world, &room);
        let answer = give_up(&world, &room, id(&message));
        assert_eq!(answer.status, status);
        assert_eq!(
            answer.json.to_string().contains("reads SQS itself"),
            status == 400
        );
    }
}

#[test]
fn a_trace_names_the_part_of_a_filter_that_left_the_message_out() {
    for world in deployments() {
        let room = world.room();
        let path = room.of_tenant("consumers");
        let filters = [
            ("message_types", "story.*"),
            ("topic_prefixes", "som.story"),
            ("sources", "desk-9"),
        ];
        let consumers =
            filters.map(|(list, value)| world.client(&path, json!({"name": list, list: [value]})));
        world.clock.advance(Duration::from_secs(1));
        let message = world.note(&room, 1);
        world.clock.advance(Duration::from_secs(1));
        let reason = |who| delivery(&world, &room, who, &message)["excluded_by"].take();
        assert_eq!(
            consumers.each_ref().map(reason),
            filters.map(|(list, _)| json!(list))
        );
        assert_eq!(reason(&room.consumer), Value::Null);
    }
}

#[test]
fn a_type_that_looks_like_a_slip_gets_a_warning_and_a_type_of_one_s_own_does_not() {
    let world = World::new();
    let path = world.room().of_tenant("consumers");
    for (pattern, meant) in [
        ("som.story.context", Some("`story.context`")),
        ("story", Some("`story.*`")),
        ("story_context", Some("`story.context`")),
        ("asset.note", None),
        ("link.*", None),
        ("*", None),
    ] {
        let created = world.operate(
            "POST",
            &path,
            Some(json!({"name": "c", "message_types": [pattern]})),
        );
        let warnings = &created.json["warnings"];
        assert_eq!(created.status, 201, "{pattern}");
        assert!(
            meant.map_or(warnings.is_null(), |it| warnings.to_string().contains(it)),
            "{pattern}: {warnings}"
        );
    }
}
