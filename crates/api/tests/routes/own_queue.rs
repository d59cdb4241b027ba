//! A consumer looks after its own queue.

use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};
use storybus_testkit::executor::run;
use storybus_testkit::faulty::{Call, Faulty, Plan};

use crate::world::{Answer, Room, World, ask, snapshot_of};

fn own(world: &World, room: &Room, method: &'static str, call: &str, body: Option<Value>) -> Answer {
    let ask = ask(method, room.pull(call)).of(&room.consumer);
    world.send(match body {
        Some(body) => ask.json(&body),
        None => ask,
    })
}

/// Starts a job as the consumer, and takes it to its end.
fn own_job(world: &World, room: &Room, call: &str, body: Value) -> Value {
    let started = own(world, room, "POST", call, Some(body));
    assert_eq!(started.status, 202, "{}", started.json);
    world.work(room, &started.json);
    own(
        world,
        room,
        "GET",
        &format!("jobs/{}", started.text("/job_id")),
        None,
    )
    .is_ok()
    .json
    .clone()
}

/// The same workspace with a consumer that is created now.
fn joined(world: &World, room: &Room, settings: Value) -> Room {
    Room {
        tenant: room.tenant.clone(),
        producer: room.producer.clone(),
        consumer: world.client(&room.of_tenant("consumers"), settings),
    }
}

fn sorted(mut messages: Vec<Value>) -> Vec<Value> {
    messages.sort_by_key(|it| it["message_id"].to_string());
    messages
}

#[test]
fn a_new_consumer_is_current_after_one_request() {
    let world = World::new();
    let room = world.room();
    for (story, sequence) in (1..=250).flat_map(|story| [(story, 1), (story, 2)]) {
        world.accept(&room, &snapshot_of(story, sequence));
    }
    world.note(&room, 7);
    let room = joined(&world, &room, json!({"name": "new"}));

    let job = own_job(&world, &room, "replays", json!({"latest": true}));
    assert_eq!(
        (&job["state"], &job["moved"], &job["latest"]),
        (&json!("done"), &json!(250), &json!(true))
    );
    assert_eq!(
        sorted(world.drain(&room)),
        Vec::from_iter((1..=250).map(|story| snapshot_of(story, 2)))
    );
    let audit = world.operate("GET", "/v1/admin/audit?limit=1", None);
    assert_eq!(
        (audit.text("/entries/0/action"), audit.text("/entries/0/actor")),
        ("replay.create".to_owned(), room.consumer.id)
    );
}

#[test]
fn the_last_snapshots_can_be_chosen_and_the_filter_applies() {
    let world = World::new();
    let room = world.room();
    let mut killed = snapshot_of(2, 1);
    killed["payload"]["story_type"] = json!("KILLED");
    killed["payload"].as_object_mut().unwrap().remove("lifecycle");
    let all = [snapshot_of(1, 1), killed, snapshot_of(3, 1)];
    all.iter().for_each(|message| drop(world.accept(&room, message)));
    let room = joined(&world, &room, json!({"name": "new"}));

    for (body, expected) in [
        (json!({"latest": true}), vec![0, 1, 2]),
        (json!({"latest": true, "skip_ended": true}), vec![0, 2]),
        (
            json!({"latest": true, "story_ids": ["story-3", "story-9"]}),
            vec![2],
        ),
    ] {
        let preview = world.operate("POST", &room.operated("replay-previews"), Some(body.clone()));
        assert_eq!(preview.is_ok().json["count"], expected.len());
        own_job(&world, &room, "replays", body);
        assert_eq!(
            sorted(world.drain(&room)),
            Vec::from_iter(expected.into_iter().map(|n| all[n].clone()))
        );
    }
    let tellings = joined(
        &world,
        &room,
        json!({"name": "tellings", "message_types": ["telling.*"]}),
    );
    assert_eq!(
        own_job(&world, &tellings, "replays", json!({"latest": true}))["moved"],
        0
    );

    let mixed = json!({"latest": true, "from": world.time(), "message_types": ["*"]});
    own(&world, &room, "POST", "replays", Some(mixed)).is_invalid_at(&["/message_types", "/from"]);
    own(
        &world,
        &room,
        "POST",
        "replays",
        Some(json!({"skip_ended": true})),
    )
    .is_invalid_at(&["/skip_ended", "/from", "/to"]);
}

#[test]
fn a_range_begins_at_the_consumers_creation() {
    let world = World::new();
    let (room, from) = (world.room(), world.time());
    world.note(&room, 1);
    world.clock.advance(Duration::from_secs(10));
    let (room, created) = (joined(&world, &room, json!({"name": "new"})), world.time());
    let later = world.note(&room, 2);
    world.drain(&room);
    world.clock.advance(Duration::from_secs(10));

    let range = json!({"from": from, "to": world.time()});
    assert_eq!(own_job(&world, &room, "replays", range.clone())["from"], created);
    assert_eq!(world.drain(&room), [later]);
    own(
        &world,
        &room,
        "POST",
        "replays",
        Some(json!({"from": from, "to": created})),
    )
    .is_invalid_at(&["/to"]);
    assert_eq!(
        world.job(&room, "replays", range)["moved"],
        2,
        "an operator has no such limit"
    );
}

#[test]
fn of_two_jobs_that_it_starts_at_once_one_begins() {
    let (world, plan) = (World::new(), Plan::new());
    let (room, creation) = (world.room(), plan.hold(Call::JobCreate));
    let api = world.with(|ports| ports.jobs = Arc::new(Faulty::new(ports.jobs.clone(), Arc::new(plan))));
    let start = || world.answer(&api, ask("POST", room.pull("redrives")).of(&room.consumer));
    let meanwhile = async {
        creation.reached().await;
        start().await.is_refused(409, "job.limit");
        creation.release();
    };
    let (first, ()) = run(futures::future::join(start(), meanwhile));
    assert_eq!(first.status, 202);
}

#[test]
fn it_has_one_job_at_a_time_and_cancels_only_its_own() {
    let world = World::new();
    let (room, latest) = (world.room(), json!({"latest": true}));
    let operators = world
        .operate("POST", &room.operated("replays"), Some(latest.clone()))
        .text("/job_id");
    let first = own(&world, &room, "POST", "replays", Some(latest.clone()));
    let second = own(&world, &room, "POST", "redrives", None);
    second.is_refused(409, "job.limit");
    assert!(
        second
            .text("/violations/0/message")
            .contains(&first.text("/job_id"))
    );

    own(&world, &room, "GET", &format!("jobs/{operators}"), None).is_ok();
    own(&world, &room, "DELETE", &format!("jobs/{operators}"), None)
        .is_refused(403, "consumer.not_registered");
    let (other, job) = (
        joined(&world, &room, json!({"name": "other"})),
        format!("jobs/{}", first.text("/job_id")),
    );
    for method in ["GET", "DELETE"] {
        own(&world, &other, method, &job, None).is_refused(404, "job.not_found");
    }
    for (method, call) in [
        ("GET", "queue"),
        ("GET", "dead-letters"),
        ("POST", "redrives"),
        ("POST", "redrive-previews"),
        ("POST", "replay-previews"),
        ("POST", "replays"),
        ("GET", &job),
    ] {
        world
            .send(ask(method, room.pull(call)).of(&other.consumer))
            .is_refused(403, "consumer.not_registered");
    }

    assert_eq!(own(&world, &room, "DELETE", &job, None).status, 202);
    assert_eq!(world.work(&room, &first.json)["state"], "cancelled");
    assert_eq!(own(&world, &room, "POST", "replays", Some(latest)).status, 202);
}

#[test]
fn an_operator_can_turn_its_jobs_off() {
    let world = World::new();
    let room = joined(&world, &world.room(), json!({"name": "c", "self_service": false}));
    own(&world, &room, "POST", "replays", Some(json!({"latest": true})))
        .is_refused(403, "consumer.self_service_disabled");
    own(&world, &room, "POST", "redrives", None).is_refused(403, "consumer.self_service_disabled");
    own(&world, &room, "GET", "queue", None).is_ok();
    assert_eq!(world.job(&room, "redrives", json!({}))["state"], "done");
}

#[test]
fn a_redrive_names_outdated_snapshots_and_can_leave_them_out() {
    let world = World::new();
    let room = world.room();
    let (old, present) = (snapshot_of(1, 1), snapshot_of(2, 1));
    world.accept(&room, &old);
    world.accept(&room, &present);
    let note = world.note(&room, 9);
    world.reject_all(&room, "no");
    world.accept(&room, &snapshot_of(1, 2));
    world.drain(&room);

    assert_eq!(own(&world, &room, "GET", "queue", None).json["dead_lettered"], 3);
    let listed = own(&world, &room, "GET", "dead-letters", None).json;
    assert_eq!(
        Vec::from_iter(
            listed["messages"]
                .as_array()
                .unwrap()
                .iter()
                .map(|it| it["outdated"] == true)
        ),
        [true, false, false]
    );
    let preview = own(&world, &room, "POST", "redrive-previews", None).json;
    assert_eq!(
        preview,
        json!({"count": 3, "outdated": 1, "outdated_message_ids": [old["message_id"]], "complete": true,
            "total": {"messages": 4, "exact": true},
            "takedowns": {"count": 0, "complete": true, "story_ids": []}})
    );

    let job = own_job(&world, &room, "redrives", json!({"skip_outdated": true}));
    assert_eq!((&job["scanned"], &job["moved"]), (&json!(3), &json!(2)));
    assert_eq!(world.drain(&room), [present, note]);
    own_job(&world, &room, "redrives", json!({}));
    assert_eq!(world.drain(&room), [old, snapshot_of(1, 2)]);
}

#[test]
fn it_reads_the_registrations_that_an_operator_has_stored() {
    let world = World::new();
    let registrations = json!([
        {"skill_id": "fact-check", "skill_version": "1.2.0", "instance_label": "night", "paused": true,
         "values": {"threshold": 0.5, "desks": ["é", null, 9_007_199_254_740_993_u64], "more": {"on": false}}},
        {"skill_id": "fact-check", "instance_label": "day", "values": {}},
    ]);
    let room = joined(
        &world,
        &world.room(),
        json!({"name": "c", "registrations": registrations}),
    );
    assert_eq!(
        own(&world, &room, "GET", "skills", None).json,
        json!({"registrations": registrations})
    );

    let change = |registrations| {
        let path = room.of_tenant(&format!("consumers/{}", room.consumer.id));
        world.operate("PATCH", &path, Some(json!({"registrations": registrations})))
    };
    change(json!([{"skill_id": 1, "values": [], "x": 1}, 7])).is_invalid_at(&[
        "/registrations/0/skill_id",
        "/registrations/0/instance_label",
        "/registrations/0/values",
        "/registrations/0/x",
        "/registrations/1",
    ]);
    change(json!([registrations[1], registrations[1]])).is_invalid_at(&["/registrations/1/instance_label"]);
    let with = |value: Value| json!([{"skill_id": "s", "instance_label": "i", "values": {"v": value}}]);
    change(with(json!("x".repeat(40_000)))).is_invalid_at(&["/registrations"]);
    change(with((0..100).fold(json!(1), |inner, _| json!([inner]))))
        .is_invalid_at(&["/registrations/0/values"]);
    change(json!([])).is_ok();
    assert_eq!(
        own(&world, &room, "GET", "skills", None).json,
        json!({"registrations": []})
    );
}
