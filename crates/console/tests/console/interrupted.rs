//! What the bus says of a publish that ended after its record, and whose producer has given up.

use serde_json::{Value, json};
use storybus_api::Api;
use storybus_testkit::faulty::FaultSwitch;

use crate::world::{Room, World};

const DAY: u64 = 86_400;

fn kill(world: &World, room: &Room) -> Value {
    let mut kill = world.snapshot(room, "second");
    kill["payload"]["story_type"] = json!("KILLED");
    kill
}

/// Leaves the message recorded, and not marked as published.
fn publish_with(fault: FaultSwitch, world: &mut World, room: &Room, message: &Value) {
    let faulty = world.api.bus().with_ports(|ports| fault.apply(ports, || ()));
    let sound = std::mem::replace(&mut world.api, Api::new(faulty));
    let answer = world.publish(room, message.clone());
    assert_eq!(answer["violations"][0]["rule"], "bus.publish_failed");
    world.api = sound;
}

fn id(message: &Value) -> &str {
    message["message_id"].as_str().unwrap()
}

/// For each view of the story, whether it reports an interruption.
fn story_warnings(world: &World, room: &Room) -> [bool; 8] {
    let cookie = world.sign_in(&world.admin);
    let get = |path: &str| world.manage("GET", &format!("tenants/{}/{path}", room.id), json!({}));
    [
        world.get(&cookie, "story?id=desk").text().contains("interrupted"),
        world
            .get(&cookie, "stories")
            .text_of_list()
            .contains("interrupted"),
        world
            .get(&cookie, "stories?order=begun")
            .text_of_list()
            .contains("interrupted"),
        get("story-status?story_id=desk")["interrupted_snapshot"].is_string(),
        get("stories")["stories"][0]["marks"][0] == "interrupted",
        get("stories?search=desk")["stories"][0]["marks"][0] == "interrupted",
        get("stories/desk").to_string().contains("interrupted"),
        get("stories?mark=interrupted")["stories"][0].is_object(),
    ]
}

/// The same for the message's page, its trace, and its state for the producer.
fn message_warnings(world: &World, room: &Room, message: &Value) -> [bool; 3] {
    let page = world.get(
        &world.sign_in(&world.admin),
        &format!("message?id={}", id(message)),
    );
    let path = format!("tenants/{}/messages/{}", room.id, id(message));
    [
        page.text().contains("interrupted"),
        world.manage("GET", &path, json!({}))["interrupted"] == true,
        world.call(&room.producer, "GET", &path, json!({}))["interrupted"] == true,
    ]
}

/// The refusal of the same snapshot under a new id.
fn refusal_of_rebuilt(world: &World, room: &Room, message: &Value) -> String {
    let mut rebuilt = world.snapshot(room, "");
    rebuilt["payload"] = message["payload"].clone();
    let answer = world.publish(room, rebuilt);
    answer["violations"][0]["message"].as_str().unwrap().to_owned()
}

#[test]
fn every_view_warns_from_the_end_of_the_window_until_the_retry() {
    let mut world = World::new();
    let room = world.room("desk");
    world.publish(&room, world.snapshot(&room, "first"));
    world.settle_all(&room, &room.consumer, None);
    let kill = kill(&world, &room);
    publish_with(FaultSwitch::FailPublishAndRemove, &mut world, &room, &kill);
    assert_eq!(story_warnings(&world, &room), [false; 8]);
    assert_eq!(message_warnings(&world, &room, &kill), [false; 3]);

    world.wait(30);
    assert_eq!(story_warnings(&world, &room), [true; 8]);
    assert_eq!(message_warnings(&world, &room, &kill), [true; 3]);
    let page = world.get(&world.sign_in(&world.admin), "story?id=desk");
    page.says("Not known: desk. The publish of the last snapshot was interrupted.");
    assert!(!page.text().contains("Killed"));

    assert_eq!(world.publish(&room, kill.clone())["accepted"], true);
    assert_eq!(message_warnings(&world, &room, &kill), [false; 3]);
    for days in [0, 8, 40] {
        world.wait(days * DAY);
        assert_eq!(story_warnings(&world, &room), [false; 8], "{days}");
        assert!(!refusal_of_rebuilt(&world, &room, &kill).contains("interrupted"));
    }
}

#[test]
fn the_warning_outlives_the_record_and_a_higher_number_ends_it() {
    let mut world = World::new();
    let room = world.room("desk");
    world.publish(&room, world.snapshot(&room, "first"));
    let interrupted = kill(&world, &room);
    publish_with(FaultSwitch::FailPublishAndRemove, &mut world, &room, &interrupted);
    let refused_kills = || {
        let path = format!("tenants/{}/stories?mark=kill_refused", room.id);
        world.manage("GET", &path, json!({}))["stories"]
            .as_array()
            .unwrap()
            .len()
    };
    for seconds in [30, 8 * DAY] {
        world.wait(seconds);
        assert_eq!(story_warnings(&world, &room), [true; 8]);
        assert!(refusal_of_rebuilt(&world, &room, &interrupted).contains("was interrupted"));
        assert_eq!(refused_kills(), 1, "{seconds}");
    }
    world.wait(1);
    assert_eq!(world.publish(&room, kill(&world, &room))["accepted"], true);
    assert_eq!(story_warnings(&world, &room)[1..], [false; 7]);
    assert_eq!(refused_kills(), 0);
}

#[test]
fn a_snapshot_that_went_out_before_the_interruption_raises_no_warning() {
    let mut world = World::new();
    let room = world.room("desk");
    world.publish(&room, world.snapshot(&room, "first"));
    let kill = kill(&world, &room);
    publish_with(FaultSwitch::PublishAnswerLost, &mut world, &room, &kill);
    world.wait(30);
    assert_eq!(story_warnings(&world, &room), [false; 8]);
    assert!(!refusal_of_rebuilt(&world, &room, &kill).contains("interrupted"));
}

#[test]
fn an_interrupted_first_snapshot_is_reported() {
    let mut world = World::new();
    let room = world.room("desk");
    let first = world.snapshot(&room, "first");
    publish_with(FaultSwitch::FailPublishAndRemove, &mut world, &room, &first);
    world.wait(30);
    let page = world.get(&world.sign_in(&world.admin), "story?id=desk");
    page.says("The bus has recorded snapshot 1, but cannot confirm");
    assert!(refusal_of_rebuilt(&world, &room, &first).contains("was interrupted"));
}

#[test]
fn an_interrupted_snapshot_does_not_outdate_the_last_published_one() {
    let mut world = World::new();
    let room = world.room("desk");
    world.dead_letter(&room, "outdated", "no");
    let newest = world.dead_letter(&room, "newest", "no");
    let kill = kill(&world, &room);
    publish_with(FaultSwitch::FailPublishAndRemove, &mut world, &room, &kill);
    world.wait(30);
    let resend = world.get(
        &world.sign_in(&world.admin),
        &format!("{}&m={newest}", room.page("resend")),
    );
    assert!(!resend.says("Resend to desk").text().contains("outdated"));

    let path = format!("tenants/{}/consumers/{}/redrives", room.id, room.consumer.id);
    world.manage("POST", &path, json!({"skip_outdated": true}));
    world.finish_jobs();
    let redriven = world.settle_all(&room, &room.consumer, None);
    // The interrupted snapshot is a kill, so the job ends with a blank takedown.
    assert_eq!((redriven.len(), id(&redriven[0])), (2, newest.as_str()));
}

fn stories_with(mark: &str, world: &World, room: &Room) -> Vec<Value> {
    let mut ids = Vec::new();
    let mut after = String::new();
    loop {
        let path = format!("tenants/{}/stories?mark={mark}&limit=2{after}", room.id);
        let page = world.manage("GET", &path, json!({}));
        ids.extend(
            page["stories"]
                .as_array()
                .unwrap()
                .iter()
                .map(|it| it["story_id"].clone()),
        );
        match page["next"].as_str() {
            Some(next) => after = format!("&after={next}"),
            None => return ids,
        }
    }
}

#[test]
fn the_overview_names_a_story_while_it_is_both_interrupted_and_refused() {
    let mut world = World::new();
    let room = world.room("desk");
    let is_named = |world: &World| {
        let overview = world.get(&world.sign_in(&world.admin), "overview");
        let is_named = overview.text().contains("they must build on: desk");
        assert_eq!(
            stories_with("interrupted_and_refused", world, &room).len(),
            usize::from(is_named)
        );
        world.wait(1);
        is_named
    };
    let first = world.snapshot(&room, "first");
    world.publish(&room, first.clone());
    world.wait(1);
    refusal_of_rebuilt(&world, &room, &first);
    assert!(!is_named(&world));

    let lost = world.snapshot(&room, "lost");
    publish_with(FaultSwitch::FailPublishAndRemove, &mut world, &room, &lost);
    assert!(!is_named(&world), "it is still in flight");
    world.wait(30);
    assert!(is_named(&world));
    world
        .get(&world.sign_in(&world.admin), "story?id=desk")
        .says("The producer desk must send");
    world.manage(
        "POST",
        &format!("tenants/{}/stories/desk/dismiss-refusals", room.id),
        json!({}),
    );
    assert!(!is_named(&world));

    refusal_of_rebuilt(&world, &room, &lost);
    world.wait(7 * DAY + 7200);
    assert!(is_named(&world), "the record has expired");
    assert!(refusal_of_rebuilt(&world, &room, &lost).contains("too old for a retry"));
    world.wait(1);
    world.publish(&room, world.snapshot(&room, "next"));
    assert!(!is_named(&world));
}

#[test]
fn the_list_has_exactly_the_interrupted_stories_among_many() {
    let mut world = World::new();
    let room = world.room("desk");
    let interrupted = [229, 130, 129, 128, 127, 0];
    for number in 0..230 {
        let [first, second] = ["first", "second"].map(|headline| {
            let mut snapshot = world.snapshot(&room, headline);
            snapshot["payload"]["story_id"] = json!(number.to_string());
            snapshot
        });
        world.publish(&room, first);
        if interrupted.contains(&number) {
            publish_with(FaultSwitch::FailPublishAndRemove, &mut world, &room, &second);
        }
    }
    for seconds in [30, 8 * DAY] {
        world.wait(seconds);
        assert_eq!(
            stories_with("interrupted", &world, &room),
            interrupted.map(|it| it.to_string())
        );
    }
}

#[test]
fn the_advice_of_each_rule_gets_the_next_snapshot_accepted() {
    let asset = |id, kind| json!({"asset_id": id, "asset_type": kind, "status": "READY"});
    for (member, value, needs_reset) in [
        ("headline", json!("lost"), false),
        ("updated_at", json!("2026-09-11T11:00:00Z"), false),
        ("assets", json!([asset("a", "STILL"), asset("b", "STILL")]), true),
        ("tags", json!([]), true),
        ("story_type", json!("KILLED"), true),
    ] {
        let mut world = World::new();
        let room = world.room("desk");
        let [first, mut lost, mut next] = ["first", "lost", "next"].map(|headline| {
            let mut snapshot = world.snapshot(&room, headline);
            snapshot["payload"]["assets"] = json!([asset("a", "STILL")]);
            snapshot
        });
        world.publish(&room, first);
        lost["payload"][member] = value;
        publish_with(FaultSwitch::FailPublishAndRemove, &mut world, &room, &lost);
        world.wait(30);
        next["payload"]["sequence_number"] = json!(2);
        let advice = refusal_of_rebuilt(&world, &room, &next);
        assert_eq!(advice.contains("stories reset"), needs_reset, "{advice}");
        assert_eq!(advice.contains("sequence_number above"), !needs_reset, "{advice}");
        if needs_reset {
            world.manage(
                "POST",
                &format!("tenants/{}/stories/desk/reset", room.id),
                json!({}),
            );
        } else {
            next["payload"]["sequence_number"] = json!(3);
        }
        if advice.contains("a later updated_at") {
            next["payload"]["updated_at"] = json!("2026-09-11T12:00:00Z");
        }
        assert_eq!(world.publish(&room, next)["accepted"], true, "{advice}");
    }
}

#[test]
fn no_advice_leads_a_producer_past_an_interrupted_kill() {
    let mut world = World::new();
    let room = world.room("desk");
    world.publish(&room, world.snapshot(&room, "first"));
    let mut snapshot = kill(&world, &room);
    publish_with(FaultSwitch::FailPublishAndRemove, &mut world, &room, &snapshot);
    world.wait(30);
    for (story_type, loses_kill) in [("PLANNED", true), ("ARCHIVED", true), ("SPIKED", false)] {
        snapshot["payload"]["story_type"] = json!(story_type);
        let advice = refusal_of_rebuilt(&world, &room, &snapshot);
        assert_eq!(
            advice.contains("Only if the takedown was a mistake"),
            loses_kill,
            "{advice}"
        );
        assert_eq!(advice.contains("sequence_number above"), !loses_kill, "{advice}");
    }
}
