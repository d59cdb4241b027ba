//! Which snapshot each consumer has, what is open, and the marks in the list of stories.

use serde_json::{Value, json};

use crate::world::{Room, World};

const ID: &str = "0199a1c4-7a2e-7b31-9c55-00000000000b";

fn event(world: &World, room: &Room, payload: Value) {
    let mut event = world.snapshot(room, "");
    (event["message_type"], event["payload"]) = (payload["message_type"].clone(), payload);
    let answer = world.publish(room, event);
    assert_eq!(answer["accepted"], true, "{answer}");
}

fn warning(story: &str, rule: &str, severity: &str) -> Value {
    json!({
        "message_type": "skill.warning.raised", "warning_id": ID, "skill_id": "s", "skill_version": "1.0.0",
        "story_id": story, "scope": "story", "severity": severity, "rule_id": rule, "non_overridable": false,
        "affected_fields": [], "detail": rule, "blocks": [], "skill_warning_ref": "s",
    })
}

fn gate(status: &str) -> Value {
    json!({
        "message_type": "link.gate_changed", "link_id": ID, "asset_id": "cam", "destination_id": "six",
        "compliance_gate_status": status,
    })
}

#[test]
fn each_consumer_is_current_behind_without_a_snapshot_or_not_known() {
    let world = World::new();
    let (room, cookie) = (world.room("desk"), world.sign_in(&world.admin));
    let act = |id: &str, verb, members| {
        world.manage(
            "POST",
            &format!("tenants/{}/consumers/{id}/{verb}", room.id),
            members,
        )
    };
    let [slow, purged, _] =
        ["slow", "purged", "idle"].map(|name| world.consumer(&room, json!({"name": name})));
    world.consumer(&room, json!({"name": "links", "message_types": ["link.*"]}));
    world.publish(&room, world.snapshot(&room, "first"));
    world.settle_all(&room, &slow, None);
    world.publish(&room, world.snapshot(&room, "second"));
    world.wait(1);
    let late = world.consumer(&room, json!({"name": "late"}));
    event(&world, &room, gate("CLEARED"));
    world.settle_all(&room, &late, None);
    world.settle_all(&room, &room.consumer, None);
    act(&purged.id, "purge", json!({}));
    let page = || world.get(&cookie, "story?id=desk");
    page()
        .says("No snapshot: idle, late (joined later, so only from a replay).")
        .says("Behind: slow (has snapshot 1). Not known: purged.")
        .says("Current: desk. Filtered out: links.");
    assert!(
        !world
            .get(&cookie, "stories")
            .text_of_list()
            .contains("Consumer behind")
    );

    act(&late.id, "replays", json!({"latest": true}));
    world.finish_jobs();
    page().says("Current: desk.");
    world.settle_all(&room, &late, None);
    world.wait(3600);
    page().says("Current: desk, late.");
    world.settle_all(&room, &slow, Some("no"));
    world
        .get(&cookie, "stories")
        .says("second Dead letter Consumer behind");

    // The dead letter stays. Only a replay that is acknowledged makes up for it.
    for (reason, holders) in [
        (Some("no"), "Current: desk, late."),
        (None, "Current: desk, late, slow."),
    ] {
        world.wait(1);
        act(&slow.id, "replays", json!({"latest": true}));
        world.finish_jobs();
        page().says("Current: desk, late.");
        world.settle_all(&room, &slow, reason);
        world.wait(600);
        page().says(holders);
    }
}

#[test]
fn what_is_open_stays_until_it_is_closed() {
    let world = World::new();
    let (room, cookie) = (world.room("desk"), world.sign_in(&world.admin));
    let present = |cookie: &str| {
        world
            .get(cookie, "story?id=desk")
            .text()
            .split("Timeline")
            .next()
            .unwrap()
            .to_owned()
    };
    world.publish(&room, world.snapshot(&room, "Trial"));
    event(&world, &room, warning("another story", "not ours", "hold"));
    assert!(present(&cookie).contains("No gate or warning is open"));
    event(&world, &room, warning("desk", "names a minor", "hold"));
    event(&world, &room, gate("BLOCKED"));
    for n in 0..110 {
        event(&world, &room, warning("desk", &format!("rule {n}"), "inform"));
    }
    assert!(present(&cookie).contains("cam For six Gate blocked names a minor"));
    event(&world, &room, gate("CLEARED"));
    assert!(
        present(&cookie).contains("Open gates and warnings names a minor")
            && present(&cookie).contains("107 more")
    );
    world.get(&cookie, "stories").says("Trial Hold");

    world.wait(31 * 86_400);
    world.publish(&room, world.snapshot(&room, "Trial"));
    let later = present(&world.sign_in(&world.admin));
    assert!(
        later.contains("older than the archive") && !later.contains("No gate or warning is open"),
        "{later}"
    );
}

fn decision(action: &str, kind: &str, id: &str, recorded_at: &str) -> Value {
    json!({
        "message_type": "system.audit", "audit_id": ID, "action": action, "target": {"kind": kind, "id": id},
        "actor": {"actor_id": "Lena <legal>", "actor_type": "user"}, "recorded_at": recorded_at,
    })
}

#[test]
fn the_last_decision_stands_beside_its_asset_and_its_hold() {
    let world = World::new();
    let (room, cookie) = (world.room("desk"), world.sign_in(&world.admin));
    let page = || world.get(&cookie, "story?id=desk");
    let present = || page().text().split("Timeline").next().unwrap().to_owned();
    let mut snapshot = world.snapshot(&room, "Trial");
    let asset = |id| json!({"asset_id": id, "asset_type": "SCRIPT", "evidential_position": "PRIMARY", "status": "READY"});
    snapshot["payload"]["assets"] = json!(["a", "b", "c", "d", "intro", "cam"].map(asset));
    assert_eq!(world.publish(&room, snapshot)["accepted"], true);
    world.settle_all(&room, &room.consumer, None);
    page().says("Snapshot 1, published").says("Owner: desk");
    let mut hold = warning("desk", "names a minor", "hold");
    hold["blocks"] = json!(["intro"]);
    event(&world, &room, hold);
    event(&world, &room, gate("PENDING"));

    event(
        &world,
        &room,
        decision("SUPPRESSED", "ASSET", "cam", "2020-01-02T10:00:00Z"),
    );
    // It arrives late, and is not the last decision.
    event(
        &world,
        &room,
        decision("CLEARED", "ASSET", "cam", "2020-01-02T09:00:00Z"),
    );
    event(
        &world,
        &room,
        decision("CLEARED", "LINK", ID, "2020-01-02T11:00:00Z"),
    );
    event(
        &world,
        &room,
        decision("WITHHELD", "ASSET", "intro", "2999-01-01T00:00:00Z"),
    );
    event(
        &world,
        &room,
        decision("CLEARED", "ASSET", "intro", "2998-01-01T00:00:00Z"),
    );
    event(
        &world,
        &room,
        decision("WITHHELD", "TELLING", "unlinked", "2020-01-02T10:00:00Z"),
    );
    for n in 0..150 {
        event(
            &world,
            &room,
            warning("another story", &format!("rule {n}"), "inform"),
        );
    }
    for _ in 0..2 {
        let text = present();
        for expected in [
            "Assets cam Script Ready Suppressed by Lena <legal>, 2 Jan 2020",
            "Cleared for its link to six by Lena",
            "intro Script Ready Cleared by Lena",
            "Hold Cleared by Lena",
            "a Script Ready b Script Ready",
            "Other decisions unlinked Withheld for the telling by",
        ] {
            assert!(text.contains(expected), "{expected}: {text}");
        }
        assert!(text.find("names a minor") < text.find("Current: desk"), "{text}");
    }
    let viewer = world.create("operators", json!({"name": "guest", "role": "viewer"}));
    assert!(
        !world
            .get(&world.sign_in(&viewer), "story?id=desk")
            .html
            .contains("Lena")
    );
}

#[test]
fn only_a_consumer_of_the_demo_waits_for_the_demo() {
    for (workspace, consumer, is_demo) in [
        ("Coast News (demo)", "graphics", true),
        ("Coast News (demo)", "mine", false),
        ("Coast News", "graphics", false),
    ] {
        let world = World::new();
        let (room, cookie) = (world.room(workspace), world.sign_in(&world.admin));
        let id = world.consumer(&room, json!({"name": consumer})).id;
        assert_eq!(
            world.publish(&room, world.snapshot(&room, "Trial"))["accepted"],
            true
        );
        world.wait(120);
        let text = world
            .get(&cookie, &format!("consumer?w={}&id={id}", room.id))
            .text();
        assert_eq!(text.contains("storybus demo --receive"), is_demo, "{text}");
        assert_eq!(text.contains("Stalled"), !is_demo, "{text}");
    }
}

#[test]
fn the_list_finds_a_hold_that_follows_its_last_look() {
    let world = World::new();
    let (room, cookie) = (world.room("desk"), world.sign_in(&world.admin));
    for _ in 0..25 {
        world.publish(&room, world.snapshot(&room, "Trial"));
    }
    world.wait(1);
    let mut other = world.snapshot(&room, "Ferry");
    (other["payload"]["story_id"], other["correlation_id"]) = (json!("ferry"), json!(ID));
    world.publish(&room, other);
    world.get(&cookie, "stories").says("Trial Trial");
    event(&world, &room, warning("desk", "names a minor", "hold"));
    world.get(&cookie, "stories").says("Trial Hold");
}

#[test]
fn empty_pages_name_the_demo_and_try_has_an_example() {
    let world = World::new();
    let (room, cookie) = (world.room("desk"), world.sign_in(&world.admin));
    for page in [
        "overview",
        "stories",
        "activity",
        "jobs",
        &room.page("dead-letters"),
    ] {
        world.get(&cookie, page).says("storybus demo");
    }
    world
        .submit(&cookie, &world.get(&cookie, "try"), &[])
        .says("would accept");
}

#[test]
fn the_list_follows_the_decisions() {
    let world = World::new();
    let (room, cookie) = (world.room("desk"), world.sign_in(&world.admin));
    let viewer = world.sign_in(&world.create("operators", json!({"name": "guest", "role": "viewer"})));
    world.publish(&room, world.snapshot(&room, "Trial"));
    let marks = |cookie: &str| {
        let text = world.get(cookie, "stories").text_of_list();
        let all = ["Hold", "Suppressed", "Withheld"].into_iter();
        Vec::from_iter(all.filter(|mark| text.contains(mark))).join(" ")
    };
    let decide = |action, kind, id| {
        event(
            &world,
            &room,
            decision(action, kind, id, &world.clock.now().to_rfc3339()),
        );
        assert_eq!(marks(&viewer), "");
        marks(&cookie)
    };
    let mut hold = warning("desk", "names a minor", "hold");
    hold["blocks"] = json!(["asset:intro", "cam"]);
    event(&world, &room, hold.clone());
    assert_eq!(decide("CLEARED", "ASSET", "another"), "Hold");
    assert_eq!(decide("CLEARED", "ASSET", "intro"), "Hold");
    assert_eq!(decide("WITHHELD", "ASSET", "cam"), "Hold Withheld");
    assert_eq!(decide("SUPPRESSED", "ASSET", "cam"), "Hold Suppressed");
    assert_eq!(decide("WITHHELD", "ASSET", "another"), "Hold Suppressed Withheld");
    assert_eq!(decide("CLEARED", "ASSET", "asset:another"), "Hold Suppressed");
    assert_eq!(decide("OVERRIDDEN", "ASSET", "cam"), "");

    // Earlier decisions do not clear a new hold.
    hold["non_overridable"] = json!(true);
    event(&world, &room, hold);
    assert_eq!(decide("CLEARED", "ASSET", "intro"), "Hold");
    assert_eq!(decide("OVERRIDDEN", "ASSET", "cam"), "Hold");
    assert_eq!(decide("CLEARED", "ASSET", "cam"), "");

    event(&world, &room, gate("BLOCKED"));
    assert_eq!(marks(&cookie), "Hold");
    assert_eq!(decide("CLEARED", "LINK", ID), "");

    event(&world, &room, warning("desk", "whole story", "hold"));
    assert_eq!(marks(&cookie), "Hold");
    let status = || {
        world.manage(
            "GET",
            &format!("tenants/{}/story-status?story_id=desk", room.id),
            json!({}),
        )
    };
    let mut answer = world.snapshot(&room, "");
    answer["message_type"] = json!("system.audit");
    answer["causation_id"] = status()["open"][0]["message_id"].take();
    answer["payload"] = decision("CLEARED", "ASSET", "script", "2020-01-02T10:00:00Z");
    world.publish(&room, answer);
    assert_eq!(marks(&cookie), "");
    assert_eq!(status()["open"][0]["cleared"], true);
}

#[test]
fn a_consumer_that_a_snapshot_no_longer_reaches_is_behind_with_the_reason() {
    let world = World::new();
    let (room, cookie) = (world.room("desk"), world.sign_in(&world.admin));
    let change =
        |kind, id: &str, members| world.manage("PATCH", &format!("tenants/{}/{kind}/{id}", room.id), members);
    let consumers = [
        json!({"name": "scores", "topic_prefixes": ["som.story.context"]}),
        json!({"name": "local", "sources": ["desk"]}),
        json!({"name": "links"}),
        json!({"name": "widened", "sources": ["desk"]}),
    ]
    .map(|members| world.consumer(&room, members));
    world.publish(&room, world.snapshot(&room, "Striker"));
    for consumer in consumers.iter().chain([&room.consumer]) {
        world.settle_all(&room, consumer, None);
    }
    world.wait(1);
    change(
        "consumers",
        &consumers[2].id,
        json!({"message_types": ["link.*"]}),
    );
    change(
        "producers",
        &room.producer.id,
        json!({"system_ids": ["desk", "court"]}),
    );
    world.wait(1);
    let mut moved = world.snapshot(&room, "Striker");
    moved["topic"] = json!("som.story.crime");
    moved["originating_system"]["system_id"] = json!("court");
    world.publish(&room, moved);
    world.wait(1);
    change("consumers", &consumers[3].id, json!({"sources": []}));
    world
        .get(&cookie, "story?id=desk")
        .says("Behind: desk (has snapshot 1),")
        .says("links (has snapshot 1; its filter no longer takes snapshots)")
        .says("local (has snapshot 1; its filter leaves out the source")
        .says("scores (has snapshot 1; its filter leaves out the topic")
        .says("widened (has snapshot 1; its former filter");
}

#[test]
fn a_replay_of_a_story_has_its_events_and_no_other_story() {
    let world = World::new();
    let (room, cookie) = (world.room("desk"), world.sign_in(&world.admin));
    let suppression = decision("SUPPRESSED", "ASSET", "cam", "2020-01-02T10:00:00Z");
    world.publish(&room, world.snapshot(&room, "Trial"));
    event(&world, &room, suppression.clone());
    // The story changes its correlation id, and another one shares its first.
    for (message_type, payload) in [("story.context", None), ("system.audit", Some(suppression))] {
        let mut message = world.snapshot(&room, "Trial");
        message["correlation_id"] = json!(ID);
        message["message_type"] = json!(message_type);
        message["payload"] = payload.unwrap_or(message["payload"].take());
        world.publish(&room, message);
    }
    let own = world.settle_all(&room, &room.consumer, None);
    event(&world, &room, warning("another story", "not ours", "hold"));
    world.settle_all(&room, &room.consumer, None);
    world.wait(1);

    let from = world
        .clock
        .now()
        .minus(std::time::Duration::from_secs(60))
        .to_rfc3339();
    let page = format!("{}&preview=yes&story_ids=desk&from={from}", room.page("replay"));
    let preview = world.get(&cookie, &page);
    world.submit(&cookie, preview.says("Replay 4 messages"), &[]);
    world.finish_jobs();
    assert_eq!(world.settle_all(&room, &room.consumer, None), own);

    let members = json!({"from": from, "to": "2999-01-01T00:00:00Z", "story_ids": ["desk"]});
    let path = format!(
        "tenants/{}/consumers/{}/replay-previews",
        room.id, room.consumer.id
    );
    assert_eq!(world.manage("POST", &path, members)["count"], 2);
}

#[test]
fn a_takedown_names_the_consumers_of_its_events() {
    let world = World::new();
    let (room, cookie) = (world.room("desk"), world.sign_in(&world.admin));
    let alerts = world.consumer(&room, json!({"name": "alerts", "message_types": ["skill.*"]}));
    world.consumer(&room, json!({"name": "links", "message_types": ["link.*"]}));
    world.publish(&room, world.snapshot(&room, "Trial"));
    event(&world, &room, warning("desk", "names a minor", "hold"));
    world.settle_all(&room, &alerts, None);
    for round in 0..2 {
        let job = world.manage("DELETE", &format!("tenants/{}/stories/desk", room.id), json!({}));
        world.finish_jobs();
        world.settle_all(&room, &room.consumer, None);
        let job = job["job_id"].as_str().unwrap();
        for page in [format!("job?id={job}"), "story?id=desk".to_owned()] {
            let page = world.get(&cookie, &page);
            page.says("Tell by hand: alerts.").says("Filtered out: links.");
            assert!(page.html.contains("note reach warn"));
        }
        let job = world.manage("GET", &format!("tenants/{}/jobs/{job}", room.id), json!({}));
        assert!(round > 0 || job["tell_by_hand"] == json!([alerts.id]), "{job}");
        world.wait(60);
    }
    world.manage(
        "DELETE",
        &format!("tenants/{}/consumers/{}", room.id, alerts.id),
        json!({}),
    );
    let page = world.get(&cookie, "story?id=desk");
    page.says(&format!("Tell by hand: {} (deleted).", alerts.id));
}

#[test]
fn find_leads_to_an_erased_story() {
    let world = World::new();
    let (room, cookie) = (world.room("news"), world.sign_in(&world.admin));
    let mut snapshot = world.snapshot(&room, "Trial");
    snapshot["payload"]["story_id"] = json!("trial-7");
    world.publish(&room, snapshot);
    world.manage(
        "DELETE",
        &format!("tenants/{}/stories/trial-7", room.id),
        json!({}),
    );
    world.finish_jobs();
    let found = world.get(&cookie, "search?q=trial-7");
    assert_eq!(
        found.header("location"),
        format!("story?w={}&id=trial-7", room.id)
    );
}

#[test]
fn json_that_only_our_own_reader_takes_hides_nothing() {
    let deepest = format!("{}{}", "[".repeat(126), "]".repeat(126));
    for json in [
        "1e999",
        &"7".repeat(400),
        r#"{"$serde_json::private::RawValue":1}"#,
        &deepest,
    ] {
        let world = World::new();
        let room = world.room("desk");
        let bearer = format!(
            "Bearer {}",
            world.token(&room.producer)["access_token"].as_str().unwrap()
        );
        let decision = json!({
            "message_type": "system.audit", "audit_id": ID, "action": "WITHHELD",
            "target": {"kind": "ASSET", "id": "cam"}, "actor": {"actor_id": "legal", "actor_type": "user"},
            "reason": "a court order", "recorded_at": "2026-09-11T10:00:00Z",
        });
        for payload in [
            None,
            Some(decision),
            Some(warning("desk", "a minor is named", "hold")),
        ] {
            let mut message = world.snapshot(&room, "The trial");
            if let Some(payload) = payload {
                message["message_type"] = payload["message_type"].clone();
                message["payload"] = payload;
            }
            message["extensions"] = json!({"com.example.value": "HERE"});
            let body = message.to_string().replace("\"HERE\"", json);
            let answer = world.send("POST", "/v1/jwt/messages", &[("authorization", &bearer)], &body);
            assert_eq!(answer.status, 202, "{}", answer.html);
        }
        let page = world.get(&world.sign_in(&world.admin), "story?id=desk");
        page.says("Withheld by legal").says("a minor is named");
        let status = world.manage(
            "GET",
            &format!("tenants/{}/story-status?story_id=desk", room.id),
            json!({}),
        );
        assert_eq!(
            [
                &status["headline"],
                &status["decisions"][0]["action"],
                &status["open"][0]["state"]
            ],
            ["The trial", "WITHHELD", "hold"]
        );
    }
}
