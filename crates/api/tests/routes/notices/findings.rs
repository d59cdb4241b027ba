//! Which findings make a notice, for whom, and when.

use std::sync::Arc;
use std::time::Duration;

use serde_json::json;
use storybus_api::Api;
use storybus_protocol::health::BusHealth;
use storybus_testkit::executor::run;

use super::{MINUTE, NONE, Newsroom, OWNERS};
use crate::world::{note, snapshot_of};

#[test]
fn an_ordinary_day_makes_no_notice() {
    let mut desk = Newsroom::new();
    for number in 0..144 {
        desk.world.note(&desk.room, number);
        // The consumer restarts now and then, and the producer makes a typo.
        desk.pass(if number % 10 == 0 { 4 } else { 0 });
        desk.world.drain(&desk.room);
        if number % 7 == 0 {
            let typo = desk.world.publish_as(&desk.room, &desk.room.producer, &json!({}));
            assert_eq!(typo.status, 400);
        }
        desk.wait(9 * MINUTE);
        desk.pass(1);
    }
    for owner in OWNERS {
        assert_eq!(desk.chats.changes(owner), NONE, "{owner}");
    }
}

#[test]
fn dead_letters_begin_at_once_grow_hourly_and_are_repeated_daily() {
    let mut desk = Newsroom::new();
    desk.dead_letter(1);
    desk.pass(1);
    let first = desk.chats.take("consumer").pop().expect("a notice");
    let entry = json!({
        "code": "dead_letters", "client_id": desk.room.consumer.id, "name": "c", "severity": "error",
        "summary": "1 dead letter", "since": desk.world.time(),
    });
    let notice = json!({"tenant": desk.room.tenant, "began": [entry], "ended": [], "open": [entry]});
    assert_eq!(first.body["notice"], notice);
    assert!(!first.body.to_string().contains("Smith") && first.body.get("type").is_none());

    desk.dead_letter(2);
    desk.pass(59);
    assert_eq!(desk.chats.changes("consumer"), NONE);
    desk.pass(1);
    assert!(
        desk.chats.take("consumer")[0]
            .text()
            .contains("Problem: 2 dead letters")
    );
    for _ in 0..49 {
        desk.wait(59 * MINUTE);
        desk.pass(1);
    }
    let reminders = desk.chats.take("consumer");
    assert_eq!(reminders.len(), 2);
    assert_eq!(reminders[1].body["notice"]["open"][0]["since"], entry["since"]);
    assert!(reminders[1].text().contains("Still open: 2 dead letters"));

    desk.redrive();
    desk.pass(1);
    assert_eq!(desk.chats.changes("consumer"), ["-dead_letters"]);
    assert_eq!(desk.chats.changes("producer"), NONE);
}

#[test]
fn a_stall_needs_five_minutes_to_begin_and_to_end_and_a_pause_does_not_end_it() {
    for is_like_aws in [false, true] {
        let mut desk = Newsroom::new();
        if is_like_aws {
            desk.world.act_like_aws(Duration::ZERO);
        }
        desk.world.note(&desk.room, 1);
        for _ in 0..30 {
            if desk.findings("not_reading").is_empty() {
                desk.pass(1);
            }
        }
        desk.pass(4);
        assert_eq!(desk.chats.changes("consumer"), NONE);
        desk.pass(2);
        assert_eq!(desk.chats.changes("consumer"), ["+not_reading"]);

        // A further cause of the same stall.
        let secrets = desk.room.operated("secrets");
        let secret = desk
            .world
            .operate("GET", &secrets, None)
            .text("/secrets/0/secret_id");
        assert_eq!(
            desk.world
                .operate("DELETE", &format!("{secrets}/{secret}"), None)
                .status,
            204
        );
        desk.pass(6);
        assert_eq!(desk.findings("no_secret").len(), 1);
        let secret = desk.world.operate("POST", &secrets, None).text("/client_secret");
        desk.room.consumer = desk.world.logged_in(&desk.room.consumer.id, &secret);

        desk.change("consumer", json!({"paused": true})).is_ok();
        desk.pass(30);
        desk.change("consumer", json!({"paused": false})).is_ok();
        desk.world.drain(&desk.room);
        desk.pass(5);
        assert_eq!(desk.chats.changes("consumer"), NONE);
        desk.pass(1);
        assert_eq!(desk.chats.changes("consumer"), ["-not_reading"]);
        assert_eq!(desk.chats.changes("workspace"), ["+not_reading", "-not_reading"]);
    }
}

#[test]
fn each_refused_kill_makes_one_notice_without_its_story() {
    let mut desk = Newsroom::new();
    desk.change("consumer", json!({"message_types": ["link.*"]}))
        .is_ok();
    desk.refused_kill(1);
    desk.pass(1);
    // The producer repeats its kill.
    assert_eq!(desk.kill(1, 1).status, 409);
    desk.pass(2);
    desk.refused_kill(2);
    desk.pass(1);
    let posts = desk.chats.take("producer");
    assert_eq!(posts.len(), 2);
    let line =
        "Problem: 2 stories are still live after a refused kill, last by sequence_number.not_increasing";
    assert!(posts[1].text().contains(line), "{}", posts[1].text());
    assert!(!format!("{posts:?}").contains("story-"));

    assert_eq!(desk.kill(1, 3).status, 202);
    desk.pass(1);
    assert_eq!(desk.chats.changes("producer"), NONE);
    assert_eq!(desk.kill(2, 3).status, 202);
    desk.pass(1);
    assert_eq!(desk.chats.changes("producer"), ["-kill_refused"]);
    assert_eq!(
        desk.chats.changes("workspace"),
        ["+kill_refused", "+kill_refused", "-kill_refused"]
    );
    assert_eq!(desk.chats.changes("consumer"), NONE);
}

#[test]
fn refusals_begin_after_three_and_ten_minutes() {
    let mut desk = Newsroom::new();
    for _ in 0..3 {
        let refused = desk.world.publish_as(&desk.room, &desk.room.producer, &json!({}));
        assert_eq!(refused.status, 400);
    }
    desk.pass(9);
    assert_eq!(desk.chats.changes("producer"), NONE);
    desk.pass(1);
    assert_eq!(desk.chats.changes("producer"), ["+refused"]);
    desk.world.accept(&desk.room, &note(1));
    desk.world.drain(&desk.room);
    desk.pass(6);
    assert_eq!(desk.chats.changes("producer"), ["-refused"]);
}

#[test]
fn a_missing_takedown_is_counted_and_not_named() {
    let mut desk = Newsroom::new();
    desk.world.accept(&desk.room, &snapshot_of(1, 1));
    desk.world.drain(&desk.room);
    assert_eq!(desk.kill(1, 2).status, 202);
    desk.world
        .operate("POST", &desk.room.operated("purge"), None)
        .is_ok();
    desk.wait(MINUTE);
    run(desk.world.api.bus().follow_takedowns(MINUTE)).expect("a round");
    desk.pass(1);
    assert!(
        desk.findings("takedown_missing")[0]
            .to_string()
            .contains("story-1")
    );
    for owner in ["consumer", "workspace"] {
        let posts = desk.chats.take(owner);
        assert_eq!(posts[0].codes("began"), ["takedown_missing"]);
        assert!(
            posts[0]
                .text()
                .contains("may still show 1 story that was taken down")
        );
        assert!(!posts[0].body.to_string().contains("story-1"));
    }
}

#[test]
fn only_a_workspace_hears_of_the_bus() {
    let mut desk = Newsroom::new();
    let mut health = BusHealth::default();
    (health.last_backup_at, health.backup_overdue) = (Some(desk.world.clock.now()), true);
    let bus = desk
        .world
        .api
        .bus()
        .clone()
        .with_host_health(Arc::new(move || health));
    desk.world.api = Api::new(bus);
    desk.pass(6);
    assert_eq!(desk.chats.changes("workspace"), ["+backup_overdue"]);
    assert_eq!(desk.chats.changes("producer"), NONE);
    assert_eq!(desk.chats.changes("consumer"), NONE);
}

#[test]
fn a_disabled_client_gets_no_notice() {
    let mut desk = Newsroom::new();
    desk.dead_letter(1);
    desk.change("consumer", json!({"disabled": true})).is_ok();
    desk.pass(2);
    assert_eq!(desk.chats.changes("consumer"), NONE);
    assert_eq!(desk.chats.changes("workspace"), ["+dead_letters"]);
}
