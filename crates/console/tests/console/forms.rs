//! A form writes only what was edited, and acts once. The audit says what it replaced.

use serde_json::{Value, json};
use storybus_core::ops::submission::Submission;
use storybus_testkit::executor::run;

use crate::world::World;

#[test]
fn a_rename_keeps_what_others_changed_while_the_form_was_open() {
    let world = World::new();
    let (room, cookie) = (world.room("news"), world.sign_in(&world.admin));
    let operator = world
        .create("operators", json!({"name": "leaver", "role": "admin"}))
        .id;
    let (workspace, producer, consumer) = (
        format!("tenants/{}", room.id),
        &room.producer.id,
        &room.consumer.id,
    );
    for (form, id, path, meanwhile) in [
        (
            "operator",
            &operator,
            format!("operators/{operator}"),
            json!({"disabled": true, "role": "viewer", "tenants": [room.id]}),
        ),
        (
            "producer",
            producer,
            format!("{workspace}/producers/{producer}"),
            json!({"disabled": true, "system_ids": [], "message_types": ["story.*"], "rate": {"per_second": 1, "burst": 2}}),
        ),
        (
            "consumer",
            consumer,
            format!("{workspace}/consumers/{consumer}"),
            json!({"disabled": true, "sources": ["a", "b"], "max_receives": 9, "push_url": "https://cms.example/hook"}),
        ),
        (
            "workspace",
            &room.id,
            workspace.clone(),
            json!({"strict_message_types": true}),
        ),
    ] {
        let open = world.get(&cookie, &format!("{form}-form?w={}&id={id}", room.id));
        let mut expected = world.manage("PATCH", &path, meanwhile);
        // The form comes back once, and still knows what was edited.
        let refused = world.submit(&cookie, &open, &[("name", " ")]);
        assert_eq!(
            world.submit(&cookie, &refused, &[("name", "renamed")]).status,
            303,
            "{form}"
        );
        expected["name"] = "renamed".into();
        assert_eq!(world.manage("GET", &path, Value::Null), expected);
        assert_eq!(world.audit()[0]["details"], json!({"name": "renamed"}));
    }
    world
        .get(&cookie, "audit")
        .says("name: \"leaver\" name: \"renamed\"");
}

#[test]
fn a_field_that_two_people_changed_needs_a_second_look() {
    let world = World::new();
    let (room, cookie) = (world.room("news"), world.sign_in(&world.admin));
    let path = format!("tenants/{}/consumers/{}", room.id, room.consumer.id);
    let open = world.get(&cookie, &room.page("consumer-form"));
    world.manage("PATCH", &path, json!({"sources": ["theirs"]}));
    let refused = world.submit(&cookie, &open, &[("sources", "mine")]);
    refused.says("someone changed it to “theirs”");
    assert_eq!(
        world.manage("GET", &path, Value::Null)["sources"],
        json!(["theirs"])
    );
    world.submit(&cookie, &refused, &[]);
    assert_eq!(
        world.manage("GET", &path, Value::Null)["sources"],
        json!(["mine"])
    );
}

#[test]
fn a_form_that_is_sent_twice_acts_once() {
    let world = World::new();
    let (room, cookie) = (world.room("news"), world.sign_in(&world.admin));
    let message = world.dead_letter(&room, "Fire", "no template");
    world.wait(1);
    let entries = || {
        world.manage("GET", "audit?limit=1000", Value::Null)["entries"]
            .as_array()
            .unwrap()
            .len()
    };
    for (page, typed, status) in [
        (
            room.page("replay")
                + "&preview=yes&from="
                + &world
                    .clock
                    .now()
                    .minus(std::time::Duration::from_secs(60))
                    .to_rfc3339(),
            None,
            303,
        ),
        (room.page("redrive") + "&m=" + &message, None, 303),
        (room.page("purge"), None, 303),
        ("workspace-new".to_owned(), Some(("name", "sport")), 303),
        (format!("consumer-form?w={}", room.id), Some(("name", "web")), 409),
        (room.page("consumer-secret-new"), None, 409),
        (room.page("consumer-delete"), None, 303),
    ] {
        let (open, before) = (world.get(&cookie, &page), entries());
        let [first, second] = [(); 2].map(|()| world.submit(&cookie, &open, typed.as_slice()));
        assert_eq!(
            (second.status, entries()),
            (status, before + 1),
            "{page}: {}",
            second.text()
        );
        if status == 303 {
            let next = second.header("location");
            assert!(next.starts_with(first.header("location")), "{page}");
            world.get(&cookie, next).says("This form was sent already");
        }
    }
}

#[test]
fn a_form_whose_first_request_never_ends_does_not_act_again() {
    let world = World::new();
    let begin = || run(world.api.bus().submission_begin("form")).unwrap();
    assert_eq!([begin(), begin()], [Submission::First, Submission::Unknown]);
}

#[test]
fn a_form_that_sets_a_state_sets_it_again() {
    let world = World::new();
    let (room, cookie) = (world.room("news"), world.sign_in(&world.admin));
    let path = format!("tenants/{}/consumers/{}", room.id, room.consumer.id);
    for (page, member, value) in [
        ("pause", "paused", true),
        ("resume", "paused", false),
        ("enable", "disabled", false),
    ] {
        let cached = world.get(&cookie, &room.page(page));
        for _ in 0..2 {
            world.manage("PATCH", &path, json!({member: !value}));
            let answer = world.submit(&cookie, &cached, &[]);
            assert!(
                !world
                    .get(&cookie, answer.header("location"))
                    .text()
                    .contains("sent already")
            );
            assert_eq!(
                world.manage("GET", &path, Value::Null)[member] == true,
                value,
                "{page}"
            );
        }
    }
}

#[test]
fn a_form_from_the_cache_asks_or_names_the_fields_that_keep_another_value() {
    let world = World::new();
    let cookie = world.sign_in(&world.admin);
    let id = world
        .create("operators", json!({"name": "Cleo", "role": "viewer"}))
        .id;
    let role = || world.manage("GET", &format!("operators/{id}"), Value::Null)["role"].take();
    let cached = world.get(&cookie, &format!("operator-form?id={id}"));
    let result = |typed| {
        let answer = world.submit(&cookie, &cached, typed);
        world.get(&cookie, answer.header("location"))
    };
    // A double click.
    for _ in 0..2 {
        assert!(
            !result(&[("role", "admin")])
                .says("Saved.")
                .text()
                .contains("kept")
        );
    }
    result(&[("name", "Chloe")])
        .says("Saved.")
        .says("were changed after your form was opened, and have kept that value: the role.");

    let asked = world.submit(&cookie, &cached, &[]);
    asked.says("Role: someone changed it to “admin”");
    assert_eq!(role(), "admin");
    assert_eq!(world.submit(&cookie, &asked, &[]).status, 303);
    assert_eq!(role(), "viewer");
}

#[test]
fn downloads_are_in_the_audit() {
    let world = World::new();
    let (room, cookie) = (world.room("news"), world.sign_in(&world.admin));
    let message = world.dead_letter(&room, "Fire", "no template");
    world.get(&cookie, &format!("message-download?w={}&id={message}", room.id));
    assert_eq!(
        (&world.audit()[0]["action"], &world.audit()[0]["subject"]),
        (&json!("message.download"), &json!([room.id, message]))
    );
    world.get(
        &cookie,
        &format!("{}&m={message}", room.page("dead-letters-download")),
    );
    assert_eq!(world.audit()[0]["action"], "dead_letters.download");
    world.manage(
        "GET",
        &format!("tenants/{}/messages/{message}/envelope", room.id),
        Value::Null,
    );
    assert_eq!(
        (&world.audit()[0]["action"], &world.audit()[0]["via"]),
        (&json!("message.download"), &Value::Null)
    );
}

#[test]
fn only_admins_see_the_key_in_a_push_url() {
    let world = World::new();
    let room = world.room("news");
    let consumers = format!("tenants/{}/consumers", room.id);
    let path = format!("{consumers}/{}", room.consumer.id);
    world.manage(
        "PATCH",
        &path,
        json!({"push_url": "https://cms.example/KEY/in?code=KEY#KEY"}),
    );
    for role in ["viewer", "reader", "operator", "admin"] {
        let operator = world.create("operators", json!({"name": role, "role": role}));
        let mut seen = vec![world.get(&world.sign_in(&operator), &room.page("consumer")).html];
        seen.extend([&consumers, &path].map(|path| {
            world
                .call(&operator, "GET", &format!("admin/{path}"), Value::Null)
                .to_string()
        }));
        if role == "operator" {
            seen.push(
                world
                    .call(
                        &operator,
                        "PATCH",
                        &format!("admin/{path}"),
                        json!({"paused": true}),
                    )
                    .to_string(),
            );
        }
        for text in seen {
            assert!(
                text.contains("https://cms.example/") && text.contains("KEY") == (role == "admin"),
                "{role}: {text}"
            );
        }
    }
    world.manage("DELETE", &path, Value::Null);
    assert_eq!(world.audit()[0]["previous"]["push_url"], "https://cms.example/…");
    assert!(
        !world
            .manage("GET", "audit", Value::Null)
            .to_string()
            .contains("KEY")
    );
}

#[test]
fn the_page_of_a_new_secret_has_the_commands_to_hand_over() {
    let world = World::new();
    let (room, cookie) = (world.room("Bob's <b>"), world.sign_in(&world.admin));
    let page = format!("producer-secret-new?w={}&id={}", room.id, room.producer.id);
    let (action, fields) = world.get(&cookie, &page).form();
    let fields: Vec<_> = fields
        .iter()
        .map(|(name, value)| (name.as_str(), value.as_str()))
        .collect();
    let headers = [
        ("cookie", &*cookie),
        ("sec-fetch-site", "same-origin"),
        ("origin", "https://bus.example"),
    ];
    world
        .send(
            "POST",
            &format!("/console/{action}"),
            &headers,
            &crate::world::encoded(&fields),
        )
        .says("export STORYBUS_URL='https://bus.example/v1/';")
        .says(&format!("export STORYBUS_CLIENT_ID='{}';", room.producer.id))
        .says(&format!("export STORYBUS_WORKSPACE='{}';", room.id))
        .says(r"--system-id='Bob'\''s <b>' | storybus publish --dry-run -");
}

#[test]
fn a_list_in_one_line_is_warned_of_until_it_is_corrected() {
    let world = World::new();
    let (room, cookie) = (world.room("news"), world.sign_in(&world.admin));
    let save = |field, typed| {
        let form = world.get(&cookie, &room.page("consumer-form"));
        world.submit(&cookie, &form, &[(field, typed)])
    };
    let is_shown = || {
        world
            .get(&cookie, &room.page("consumer"))
            .text()
            .contains("not a list")
    };
    for (field, list, lines) in [
        ("sources", "ncs-1, <b>mam</b>", "ncs-1\r\nmam-1"),
        ("topic_prefixes", "som.story, som.link", "som.story\r\nsom.link"),
    ] {
        save(field, list).says(list).says("one on each line");
        assert!(is_shown());
        assert_eq!(save(field, lines).status, 303);
        assert!(!is_shown());
    }
}
