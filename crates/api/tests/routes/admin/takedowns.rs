//! A takedown reaches every consumer that has the story, or a finding names it.

use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};
use storybus_testkit::executor::run;
use storybus_testkit::faulty::{self, Call, Director, Fault, Plan};

use crate::messages::Mute;
use crate::world::{Room, World, ask, snapshot_of};

const SECOND: Duration = Duration::from_secs(1);
const DAY: Duration = Duration::from_hours(24);
const SPORT: &str = "som.story.sport";
const LEGAL: &str = "som.story.legal.whitlock";

fn snapshot(story: u64, sequence: u64, story_type: &str, topic: &str) -> Value {
    let mut message = snapshot_of(story, sequence);
    message["topic"] = json!(topic);
    message["payload"]["story_type"] = json!(story_type);
    if story_type != "ACTIVE" {
        message["payload"]
            .as_object_mut()
            .expect("a payload")
            .remove("lifecycle");
    }
    message
}

/// A bus whose consumer takes only sport, and has acknowledged story 1.
fn sports_site() -> (World, Room) {
    let world = World::new();
    let room = world.room();
    change(&world, &room, json!({"topic_prefixes": [SPORT]}));
    world.accept(&room, &snapshot(1, 1, "ACTIVE", SPORT));
    assert_eq!(world.drain(&room).len(), 1);
    (world, room)
}

fn change(world: &World, room: &Room, members: Value) {
    let path = room.of_tenant(&format!("consumers/{}", room.consumer.id));
    world.operate("PATCH", &path, Some(members)).is_ok();
    world.clock.advance(2 * SECOND);
}

/// Takes a round, and runs its jobs. Returns how many it has started.
fn round(world: &World) -> usize {
    let bus = world.api.bus();
    world.clock.advance(2 * SECOND);
    run(bus.follow_takedowns(SECOND)).expect("a round");
    let jobs = run(bus.jobs_unfinished()).expect("jobs");
    for job in &jobs {
        while run(bus.job_step(job)).expect("a step") == storybus_core::ops::jobs::Stepped::Goes {}
    }
    jobs.len()
}

fn pass(world: &mut World, room: &mut Room, time: Duration) {
    world.clock.advance(time);
    for client in [&mut room.producer, &mut room.consumer] {
        *client = world.logged_in(&client.id, &client.secret);
    }
    world.operator = world.logged_in(&world.operator.id, &world.operator.secret);
}

/// The stories and reasons of the finding, after checking that the story's page and the list agree.
fn missing(world: &World, room: &Room) -> Vec<(String, String)> {
    let get = |path: &str| world.operate("GET", path, None).is_ok().json.clone();
    let findings = get("/v1/admin/findings")["findings"].take();
    let mut findings = findings.as_array().expect("a list").iter();
    let finding = findings.find(|it| it["cause"]["code"] == "takedown_missing");
    let stories = finding.map_or(Vec::new(), |it| {
        assert_eq!(it["severity"], "critical");
        it["cause"]["stories"].as_array().expect("a list").clone()
    });
    let listed = get(&room.of_tenant("stories?mark=takedown_missing"))["stories"].take();
    assert_eq!(listed.as_array().expect("a list").len(), stories.len());
    let text = |value: &Value| value.as_str().expect("a text").to_owned();
    Vec::from_iter(stories.iter().map(|story| {
        let status = get(&room.of_tenant(&format!("story-status?story_id={}", text(&story["story_id"]))));
        assert_eq!(status["missing_takedowns"], json!([story]));
        assert_eq!(status["consumers"][0]["state"], "behind");
        (text(&story["story_id"]), text(&story["reason"]))
    }))
}

fn lacks(reason: &str) -> [(String, String); 1] {
    [("story-1".to_owned(), reason.to_owned())]
}

fn open_entries(world: &World) -> usize {
    run(world.api.bus().open_takedowns(None, &[]))
        .expect("the list")
        .len()
}

#[test]
fn a_filtered_kill_arrives_blank_and_tells_nothing_else() {
    let (world, room) = sports_site();
    let mut kill = snapshot(1, 2, "SPIKED", LEGAL);
    kill["payload"]["headline"] = json!("Our source is Whitlock");
    world.accept(&room, &kill);
    assert_eq!(round(&world), 1);

    let [blank] = &world.drain(&room)[..] else {
        unreachable!("one message");
    };
    let payload = json!({
        "story_id": "story-1", "slug": "WITHDRAWN", "headline": "Withdrawn", "story_type": "SPIKED",
        "sequence_number": 2, "updated_at": kill["payload"]["updated_at"],
    });
    assert_eq!((&blank["payload"], &blank["topic"]), (&payload, &json!(SPORT)));
    assert_eq!(blank["correlation_id"], kill["correlation_id"]);
    let as_new = ask("POST", format!("/v1/tenants/{}/validate", room.tenant)).of(&room.producer);
    // Only its sender is wrong for this producer, and that is checked after the schemas.
    world
        .send(as_new.json(blank))
        .is_refused(403, "producer.system_id_not_allowed");

    assert_eq!((round(&world), open_entries(&world)), (0, 0));
    let get = |part| world.operate("GET", &room.of_tenant(part), None).json;
    assert_eq!(get("stories/story-1/snapshot")["message_id"], kill["message_id"]);
    assert_eq!(
        get("story-status?story_id=story-1")["consumers"][0]["state"],
        "current"
    );
}

#[test]
fn a_consumer_is_current_as_soon_as_it_has_acknowledged_a_takedown_from_a_job() {
    for topic in [SPORT, LEGAL] {
        let (world, room) = sports_site();
        world.accept(&room, &snapshot(1, 2, "KILLED", topic));
        round(&world);
        world.drain(&room);
        round(&world);
        let state = || {
            let page = world.operate("GET", &room.of_tenant("story-status?story_id=story-1"), None);
            page.json["consumers"][0]["state"].clone()
        };
        world.job(
            &room,
            "replays",
            json!({"message_ids": [snapshot(1, 1, "ACTIVE", SPORT)["message_id"]]}),
        );
        assert_eq!(state(), "behind", "{topic}");
        world.drain(&room);
        assert_eq!(state(), "current", "{topic}");
    }
}

/// The step's second try no longer selects the live snapshot that its first try has delivered.
#[test]
fn a_kill_follows_a_replay_whose_filter_was_narrowed_between_two_tries_of_a_step() {
    for is_period in [true, false] {
        let (world, room) = sports_site();
        let from = world.time();
        let live = snapshot(1, 2, "ACTIVE", SPORT);
        world.accept(&room, &live);
        world.clock.advance(SECOND);
        let request = match is_period {
            true => json!({"from": from, "to": world.time()}),
            false => json!({"message_ids": [live["message_id"]]}),
        };
        world.accept(&room, &snapshot(1, 3, "KILLED", SPORT));
        world.drain(&room);
        round(&world);

        world.operate("POST", &room.operated("replays"), Some(request));
        let plan: Arc<dyn Director> = Arc::new(Plan::new().always(Call::JobUpdate, Fault::Before));
        let failing = world.with(|ports| ports.stores = faulty::stores(&ports.stores, &plan));
        let jobs = run(failing.bus().jobs_unfinished()).expect("jobs");
        assert!(run(failing.bus().job_step(&jobs[0])).is_err());
        assert_eq!(world.drain(&room).pop(), Some(live));
        world.clock.advance(SECOND);
        change(&world, &room, json!({"topic_prefixes": ["som.story.weather"]}));
        round(&world);
        let types = world
            .drain(&room)
            .into_iter()
            .map(|it| it["payload"]["story_type"].clone());
        assert_eq!(Vec::from_iter(types), ["KILLED"], "a period: {is_period}");
    }
}

#[test]
fn a_filter_that_changes_during_an_ordinary_replay_brings_only_what_the_new_one_selects() {
    let weather = "som.story.weather";
    for prefixes in [vec![weather], vec![weather, SPORT]] {
        let (world, room) = sports_site();
        world.accept(&room, &snapshot(2, 1, "ACTIVE", weather));
        world.clock.advance(SECOND);
        let from = world.time();
        let period = [
            snapshot(2, 2, "ACTIVE", SPORT),
            snapshot(3, 1, "ACTIVE", LEGAL),
            snapshot(4, 1, "ACTIVE", weather),
            snapshot(2, 3, "ACTIVE", SPORT),
        ];
        for message in &period {
            world.accept(&room, message);
        }
        world.clock.advance(SECOND);
        let request = json!({"from": from, "to": world.time()});
        world.accept(&room, &snapshot(3, 2, "KILLED", LEGAL));
        round(&world);
        world.drain(&room);

        world.operate("POST", &room.operated("replays"), Some(request));
        world.clock.advance(SECOND);
        change(&world, &room, json!({"topic_prefixes": prefixes}));
        round(&world);
        let selected = period
            .iter()
            .filter(|it| prefixes.iter().any(|prefix| it["topic"] == *prefix));
        let ids = |it: &Value| it["message_id"].to_string();
        let (mut got, mut expected) = (
            Vec::from_iter(world.drain(&room).iter().map(ids)),
            Vec::from_iter(selected.map(ids)),
        );
        got.sort();
        expected.sort();
        assert_eq!(got, expected, "{prefixes:?}");
    }
}

#[test]
fn a_partner_learns_of_no_story_that_began_after_its_filter_was_narrowed() {
    let (world, room) = sports_site();
    change(&world, &room, json!({"topic_prefixes": ["som.story.weather"]}));
    world.accept(&room, &snapshot(2, 1, "ACTIVE", SPORT));
    for story in [1, 2] {
        world.accept(&room, &snapshot(story, 2, "KILLED", SPORT));
    }
    round(&world);
    let stories = |got: Vec<Value>| Vec::from_iter(got.iter().map(|it| it["payload"]["story_id"].clone()));
    assert_eq!(stories(world.drain(&room)), ["story-1"]);
    world.job(&room, "replays", json!({"latest": true}));
    assert_eq!(stories(world.drain(&room)), ["story-1"]);
}

#[test]
fn an_often_edited_filter_brings_the_kills_of_its_own_stories_and_no_others() {
    let world = World::new();
    let mut room = world.room();
    let partner = json!({"name": "partner", "topic_prefixes": [SPORT]});
    room.consumer = world.client(&room.of_tenant("consumers"), partner);
    world.accept(&room, &snapshot(1, 1, "ACTIVE", SPORT));
    world.accept(&room, &snapshot(2, 1, "ACTIVE", LEGAL));
    assert_eq!(world.drain(&room).len(), 1);
    for club in 0..25 {
        change(
            &world,
            &room,
            json!({"topic_prefixes": [format!("som.story.club{club}")]}),
        );
    }
    for story in [1, 2] {
        world.accept(&room, &snapshot(story, 2, "KILLED", LEGAL));
    }
    round(&world);
    let stories = Vec::from_iter(
        world
            .drain(&room)
            .iter()
            .map(|it| it["payload"]["story_id"].clone()),
    );
    assert_eq!(stories, ["story-1"]);
}

#[test]
fn the_late_archiving_of_a_spiked_draft_calls_no_operator() {
    let (mut world, mut room) = sports_site();
    world.accept(&room, &snapshot(2, 1, "SPIKED", SPORT));
    world.drain(&room);
    round(&world);
    pass(&mut world, &mut room, 20 * DAY);
    world.accept(&room, &snapshot(2, 2, "ARCHIVED", SPORT));
    round(&world);
    assert_eq!(missing(&world, &room), []);
}

/// Records the kill of story 1, and does not publish it.
fn interrupt_a_kill(world: &mut World, room: &Room) {
    let mute = world.with(|ports| ports.topic = Arc::new(Mute));
    let working = std::mem::replace(&mut world.api, mute);
    let kill = snapshot(1, 2, "KILLED", SPORT);
    assert_eq!(world.publish_as(room, &room.producer, &kill).status, 503);
    world.api = working;
}

#[test]
fn an_interrupted_kill_arrives_blank_after_its_window() {
    let (mut world, room) = sports_site();
    interrupt_a_kill(&mut world, &room);
    assert_eq!(round(&world), 0);
    world.clock.advance(30 * SECOND);
    assert_eq!(round(&world), 1);
    assert_eq!(world.drain(&room)[0]["payload"]["headline"], "Withdrawn");
}

#[test]
fn a_replay_of_the_latest_does_not_show_a_story_whose_kill_was_interrupted() {
    let (mut world, mut room) = sports_site();
    world.accept(&room, &snapshot(2, 1, "ACTIVE", SPORT));
    interrupt_a_kill(&mut world, &room);
    world.clock.advance(30 * SECOND);
    round(&world);
    world.drain(&room);
    let latest = |room: &Room| {
        world.clock.advance(SECOND);
        world.job(room, "replays", json!({"latest": true}));
        let payloads = world.drain(room).into_iter().map(|mut it| it["payload"].take());
        Vec::from_iter(payloads.map(|it| json!([it["story_id"], it["story_type"]])))
    };
    let (live, killed) = (json!(["story-2", "ACTIVE"]), json!(["story-1", "KILLED"]));
    assert_eq!(latest(&room), [live.clone(), killed]);
    room.consumer = world.client(&room.of_tenant("consumers"), json!({"name": "new"}));
    assert_eq!(latest(&room), [live]);
}

#[test]
fn an_ordinary_replay_of_the_latest_that_is_cancelled_delivers_nothing() {
    let (world, room) = sports_site();
    for (story, end) in [(2, "KILLED"), (3, "ARCHIVED")] {
        world.accept(&room, &snapshot(story, 1, "ACTIVE", SPORT));
        world.accept(&room, &snapshot(story, 2, end, SPORT));
    }
    world.drain(&room);
    round(&world);
    let job = world.operate("POST", &room.operated("replays"), Some(json!({"latest": true})));
    world.operate(
        "DELETE",
        &room.of_tenant(&format!("jobs/{}", job.text("/job_id"))),
        None,
    );
    assert_eq!(world.work(&room, &job.json)["state"], "cancelled");
    assert_eq!(world.drain(&room), [] as [Value; 0]);
}

#[test]
fn a_lost_kill_is_reported_until_its_replay_is_acknowledged() {
    for reason in ["purged", "dead_letter", "deleted", "expired", "waiting"] {
        let (mut world, mut room) = sports_site();
        world.accept(&room, &snapshot(1, 2, "KILLED", SPORT));
        world.clock.advance(SECOND);
        match reason {
            "purged" => drop(world.operate("POST", &room.operated("purge"), None)),
            "dead_letter" | "deleted" => world.reject_all(&room, "no"),
            "expired" => pass(&mut world, &mut room, 14 * DAY),
            _ => {
                round(&world);
                assert_eq!(missing(&world, &room), []);
                pass(&mut world, &mut room, 900 * SECOND);
            }
        }
        if reason == "deleted" {
            let all = json!({"until": world.time()});
            world
                .operate("POST", &room.operated("dead-letter-deletions"), Some(all))
                .is_ok();
        }
        assert_eq!(round(&world), 0);
        assert_eq!(missing(&world, &room), lacks(reason));

        world.job(
            &room,
            "replays",
            json!({"latest": true, "story_ids": ["story-1"]}),
        );
        round(&world);
        assert_eq!(missing(&world, &room), lacks("waiting"));
        assert_eq!(world.drain(&room)[0]["payload"]["story_type"], "KILLED");
        round(&world);
        assert_eq!(
            (missing(&world, &room), open_entries(&world)),
            (Vec::new(), 0),
            "{reason}"
        );
    }
}

#[test]
fn a_report_outlasts_the_archive_and_its_next_step_still_works() {
    let (mut world, mut room) = sports_site();
    world.accept(&room, &snapshot(1, 2, "KILLED", SPORT));
    pass(&mut world, &mut room, 60 * DAY);
    round(&world);
    assert_eq!(missing(&world, &room), lacks("expired"));
    world.job(
        &room,
        "replays",
        json!({"latest": true, "story_ids": ["story-1"]}),
    );
    assert_eq!(world.drain(&room)[0]["payload"]["headline"], "Withdrawn");
    round(&world);
    assert_eq!(missing(&world, &room), []);
}

#[test]
fn a_dismissal_ends_only_what_is_reported() {
    let (world, room) = sports_site();
    world.accept(&room, &snapshot(1, 2, "KILLED", SPORT));
    world.reject_all(&room, "no");
    for (sequence, story_type) in [(1, "ACTIVE"), (2, "KILLED")] {
        world.accept(&room, &snapshot(2, sequence, story_type, SPORT));
    }
    round(&world);
    let dismiss = |members| world.operate("POST", &room.operated("dismiss-takedowns"), Some(members));
    dismiss(json!({"story_ids": []})).is_invalid_at(&["/story_ids"]);
    assert_eq!(
        dismiss(json!({"story_ids": ["story-2"]})).json,
        json!({"dismissed": 0})
    );
    assert_eq!(dismiss(json!({})).json, json!({"dismissed": 1}));
    round(&world);
    assert_eq!((missing(&world, &room), open_entries(&world)), (Vec::new(), 1));
    let audit = world.operate("GET", "/v1/admin/audit?limit=1", None);
    assert_eq!(audit.json["entries"][0]["action"], "takedowns.dismiss");
}

#[test]
fn an_ordinary_day_has_no_blank_takedown_and_no_finding() {
    let world = World::new();
    let room = world.room();
    let others = (1..30).map(|_| Room {
        tenant: room.tenant.clone(),
        producer: room.producer.clone(),
        consumer: world.consumer(&room.tenant),
    });
    let sites = Vec::from_iter(others);
    for stories in Vec::from_iter(1..=40).chunks(10) {
        for (sequence, story_type) in [(1, "ACTIVE"), (2, "KILLED"), (3, "ARCHIVED")] {
            for story in stories {
                world.accept(&room, &snapshot(*story, sequence, story_type, SPORT));
            }
            assert_eq!(round(&world), 0);
            assert_eq!(missing(&world, &room), []);
            for site in sites.iter().chain([&room]) {
                assert_eq!(world.drain(site).len(), stories.len());
            }
        }
    }
    assert_eq!((round(&world), open_entries(&world)), (0, 0));
}

#[test]
fn only_a_takedown_may_omit_the_parts_of_a_snapshot_and_only_once_that_has_expired() {
    let mut world = World::new();
    let mut room = world.room();
    let mut first = snapshot(1, 1, "ACTIVE", SPORT);
    first["payload"]["newsroom_id"] = json!("harbour");
    world.accept(&room, &first);
    let (live, kill) = (snapshot(1, 2, "ACTIVE", SPORT), snapshot(1, 3, "KILLED", SPORT));
    for days in [0, 8, 21] {
        pass(&mut world, &mut room, days * DAY);
        world
            .publish_as(&room, &room.producer, &kill)
            .is_refused(409, "snapshot.members_missing");
    }
    pass(&mut world, &mut room, 2 * DAY);
    world
        .publish_as(&room, &room.producer, &live)
        .is_refused(409, "snapshot.members_missing");
    for path in [format!("/v1/tenants/{}/validate", room.tenant), room.publish()] {
        let answer = world.send(ask("POST", path).of(&room.producer).json(&kill));
        assert_eq!(answer.status, 202, "{}", answer.json);
        assert!(
            answer.json["tolerated"]
                .to_string()
                .contains("snapshot.members_missing")
        );
    }
}

#[test]
fn a_refused_kill_marks_its_story_whatever_its_size_until_a_takedown_or_a_live_snapshot() {
    for (last, is_marked) in [("ARCHIVED", true), ("KILLED", false), ("ACTIVE", false)] {
        let (world, room) = sports_site();
        let mut kill = snapshot(1, 2, "KILLED", SPORT);
        kill["payload"]["headline"] = json!("word ".repeat(60_000));
        world.clock.advance(SECOND);
        world
            .publish_as(&room, &room.producer, &kill)
            .is_refused(413, "message.too_large");
        let marked = || {
            let list = world.operate("GET", &room.of_tenant("stories?mark=kill_refused"), None);
            list.json["stories"] != json!([])
        };
        world.clock.advance(SECOND);
        world
            .operate("POST", &room.of_tenant("stories/story-1/reset"), None)
            .is_ok();
        assert!(marked());
        world.accept(&room, &snapshot(1, 3, last, SPORT));
        assert_eq!(marked(), is_marked, "{last}");
    }
}
