//! The request of a notice, and addresses that fail.

use serde_json::json;
use storybus_api::Api;
use storybus_core::{Bus, Settings};

use super::{ChatState, KEY, MINUTE, NONE, Newsroom, OWNERS, ROUND_TIME, SECRET, url_of};
use crate::hold::{hold, resume};
use crate::world::USUAL_SEED;

#[test]
fn names_stay_text() {
    let mut desk = Newsroom::new();
    let name = "Zürich-web <!channel> @all [x](https://a.example) *b* {{DATE(1)}} \u{202e}#";
    desk.change("consumer", json!({"name": name})).is_ok();
    desk.change("workspace", json!({"name": "@here"})).is_ok();
    desk.dead_letter(1);
    desk.pass(1);
    let post = &desk.chats.take("workspace")[0];
    assert_eq!(
        post.text(),
        "storybus: workspace here\n\
         Problem: Zürich-web channel all x https a example b DATE 1: 1 dead letter\n\
         The bus's console has the details and the next steps."
    );
    assert_eq!(post.body["notice"]["began"][0]["name"], name);
}

#[test]
fn a_changed_address_gets_a_first_notice_in_its_format() {
    let mut desk = Newsroom::new();
    desk.dead_letter(1);
    desk.pass(1);
    assert!(
        !desk.chats.take("consumer")[0]
            .headers
            .contains_key("webhook-signature")
    );
    desk.change(
        "consumer",
        json!({"notice_format": "teams", "notice_secret": SECRET}),
    )
    .is_ok();
    desk.pass(1);
    // Neither another setting nor the same address is a change.
    desk.change(
        "consumer",
        json!({"max_receives": 9, "notice_url": url_of("consumer")}),
    )
    .is_ok();
    desk.pass(1);
    let [post] = &desk.chats.take("consumer")[..] else {
        unreachable!("not one notice");
    };
    assert!(post.headers["webhook-signature"].starts_with("v1,"));
    let attachment = &post.body["attachments"][0];
    assert_eq!(post.body["type"], "message");
    assert_eq!(
        attachment["contentType"],
        "application/vnd.microsoft.card.adaptive"
    );
    assert_eq!(attachment["content"]["type"], "AdaptiveCard");
    let blocks = attachment["content"]["body"].as_array().expect("a list");
    assert!(
        blocks
            .iter()
            .all(|it| it["type"] == "TextBlock" && it["wrap"] == true)
    );
    assert_eq!(blocks[2]["text"], "Problem: 1 dead letter");
}

#[test]
fn a_notice_lists_twenty_entries_with_kills_first_and_counts_the_rest() {
    let mut desk = Newsroom::new();
    let first = desk.room.consumer.clone();
    let others = Vec::from_iter((0..24).map(|_| desk.world.consumer(&desk.room.tenant)));
    desk.refused_kill(1);
    for consumer in others.into_iter().chain([first]) {
        desk.room.consumer = consumer;
        desk.world.reject_all(&desk.room, "no");
    }
    desk.pass(1);
    let post = &desk.chats.take("workspace")[0];
    assert_eq!(
        (post.codes("began").len(), post.codes("began")[0]),
        (20, "kill_refused")
    );
    assert_eq!(post.body["notice"]["more_began"], 6);
    assert_eq!(post.text().lines().nth(21), Some("Problem: 6 more"));
}

#[test]
fn an_address_that_fails_twice_is_a_finding_until_it_takes_the_notice() {
    for owner in OWNERS {
        let mut desk = Newsroom::new();
        desk.chats.set(owner, ChatState::Refuses(404));
        desk.refused_kill(1);
        desk.world.reject_all(&desk.room, "no");
        desk.pass(1);
        assert_eq!(desk.findings("notices_fail").len(), 0);
        desk.pass(7);
        let findings = desk.findings("notices_fail");
        assert_eq!(
            (findings.len(), &findings[0]["subject"]["kind"]),
            (1, &json!(owner))
        );
        assert_eq!(
            findings[0]["summary"],
            "its notices do not arrive: the address answers HTTP 404"
        );
        assert!(!findings[0].to_string().contains(KEY));
        if owner != "workspace" {
            assert_eq!(desk.chats.changes("workspace")[1], "+notices_fail");
        }

        desk.chats.set(owner, ChatState::Up);
        desk.pass(2);
        let changes = desk.chats.changes(owner);
        assert!(changes.len() == 1 && changes[0].starts_with('+'), "{changes:?}");
        assert_eq!(desk.findings("notices_fail").len(), 0);
    }
}

#[test]
fn a_notice_whose_answer_was_lost_is_put_right() {
    let mut desk = Newsroom::new();
    desk.chats.set("consumer", ChatState::LosesAnswer);
    desk.dead_letter(1);
    desk.pass(1);
    desk.chats.set("consumer", ChatState::Up);
    desk.redrive();
    desk.pass(3);
    let posts = desk.chats.take("consumer");
    assert_eq!((posts.len(), posts[0].codes("open")), (2, vec!["dead_letters"]));
    assert!(posts[1].text().ends_with("No reported problem is open."));
}

#[test]
fn a_hundred_dead_addresses_fit_into_a_round_and_delay_no_other_in_the_next() {
    let mut desk = Newsroom::new();
    for number in 0..100 {
        let chat = format!("dead{number}");
        desk.chats.set(&chat, ChatState::Hangs);
        let members =
            json!({"name": "p", "system_ids": [], "message_types": [], "notice_url": url_of(&chat)});
        let created = desk
            .world
            .operate("POST", &desk.room.of_tenant("producers"), Some(members));
        assert_eq!(created.status, 201);
    }
    desk.pass(1);
    desk.dead_letter(1);
    desk.wait(MINUTE);
    let began = desk.world.clock.now();
    desk.round();
    assert_eq!(desk.chats.take("consumer")[0].at, began);
    assert!(began.until(desk.world.clock.now()) < ROUND_TIME);
    assert_eq!(desk.findings("notices_fail").len(), 100);
}

#[test]
fn a_copy_of_a_bus_posts_nothing() {
    let mut desk = Newsroom::without_addresses(USUAL_SEED);
    desk.change("consumer", json!({"notice_url": url_of("consumer")}))
        .is_ok();
    let live = desk.world.api.bus().clone();
    let settings = Settings {
        pushes: false,
        ..Settings::default()
    };
    desk.world.api = Api::new(Bus::new(live.ports().clone(), settings));
    desk.pass(1);
    desk.world.api = Api::new(live);
    hold(&desk.world, &desk.room.tenant);
    desk.pass(1);
    assert_eq!(desk.chats.changes("consumer"), NONE);
    assert_eq!(resume(&desk.world).status, 204);
    desk.pass(1);
    assert_eq!(desk.chats.changes("consumer"), [""]);
}
