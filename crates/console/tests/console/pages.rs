//! What the pages show and do.

use serde_json::{Value, json};

use crate::world::{Client, Room, World, unescape};

fn desk() -> (World, Room, String) {
    let world = World::new();
    let (room, cookie) = (world.room("rundown"), world.sign_in(&world.admin));
    (world, room, cookie)
}

#[test]
fn the_overview_names_the_cause_in_the_chosen_zone() {
    let (world, room, cookie) = desk();
    world.get(&cookie, "overview").says("No consumer needs attention");
    world.dead_letter(&room, "one", "no");
    let time = world
        .clock
        .now()
        .plus(std::time::Duration::from_secs(9 * 3600))
        .to_rfc3339();
    world.publish(&room, world.snapshot(&room, "two"));
    world.wait(300);
    let zone = world.post(&cookie, "zone", &[("zone", "Asia/Tokyo")]).cookie();
    let sentences = format!(
        "rundown has not received since {} JST; 1 message waits. rundown could not process 1 message.",
        &time[11..16]
    );
    world
        .get(&format!("{zone}; {cookie}"), "overview")
        .says(&sentences);
}

#[test]
fn the_overview_leads_to_the_message_that_blocks_a_consumer() {
    let (world, room, cookie) = desk();
    let first = world.publish(&room, world.snapshot(&room, "one"));
    world.publish(&room, world.snapshot(&room, "two"));
    let messages = format!("tenants/{}/consumers/{}/messages", room.id, room.consumer.id);
    for _ in 0..2 {
        world.wait(61);
        world.call(&room.consumer, "GET", &messages, json!({}));
    }
    let overview = world.get(&cookie, "overview");
    overview.says("rundown is behind: its oldest message has had 2 attempts");
    world
        .get(&cookie, &overview.link("Open the message"))
        .says(first["message_id"].as_str().unwrap());
}

#[test]
fn all_means_all_that_were_there_when_the_page_was_loaded() {
    for (verb, action) in [("Redrive", "redrive.create"), ("Delete", "dead_letters.delete")] {
        let (world, room, cookie) = desk();
        world.dead_letter(&room, "other", "no font");
        for _ in 0..52 {
            world.dead_letter(&room, "seen", "no map");
        }
        let list = world.get(
            &cookie,
            &world.get(&cookie, &room.page("dead-letters")).link("no map"),
        );
        assert_eq!(list.html.matches("type=\"checkbox\"").count(), 50);
        assert_eq!(
            world
                .get(&cookie, &list.link("Next page"))
                .html
                .matches("type=\"checkbox\"")
                .count(),
            2
        );
        world.dead_letter(&room, "later", "no map");

        let file: Vec<Value> =
            serde_json::from_str(&world.get(&cookie, &list.link("Download all")).html).unwrap();
        assert_eq!(file.len(), 52);
        let address = list.link(&format!("{verb} all"));
        let form = world.get(&cookie, &address);
        form.says(&format!("{verb} 52 dead letters of rundown?"));
        // The later snapshot has replaced all of them.
        let ticked = Vec::from_iter((verb == "Redrive").then_some(("with_outdated", "on")));
        assert_eq!(world.submit(&cookie, &form, &ticked).status, 303);
        world.finish_jobs();
        world
            .get(&cookie, &room.page("dead-letters"))
            .says("has 2 dead letters")
            .says(": later")
            .says(": other");
        let entry = &world.audit()[0];
        assert_eq!(
            [&entry["action"], &entry["actor"], &entry["person"], &entry["via"]],
            [action, &world.admin.id, "Ada", "console"]
        );
    }
}

#[test]
fn all_on_a_later_page_counts_the_whole_queue() {
    let (world, room, cookie) = desk();
    for _ in 0..60 {
        world.dead_letter(&room, "seen", "no map");
    }
    let first = world.get(&cookie, &room.page("dead-letters"));
    let second = world.get(&cookie, &first.link("Next page"));
    for (verb, words) in [
        ("Redrive", "59 snapshots are older"),
        ("Delete", "Delete 60 dead letters"),
    ] {
        world
            .get(&cookie, &second.link(&format!("{verb} all")))
            .says(words);
    }
}

#[test]
fn an_empty_or_unknown_selection_is_never_all() {
    let (world, room, cookie) = desk();
    world.dead_letter(&room, "one", "no");
    for page in ["redrive", "dead-letters-delete", "dead-letters-download"] {
        for (query, status) in [
            ("", 400),
            ("&until=x", 400),
            ("&m=", 400),
            ("&until=9999999999999&reason=gone", 404),
        ] {
            assert_eq!(
                world.post(&cookie, &(room.page(page) + query), &[]).status,
                status,
                "{page} {query}"
            );
        }
    }
}

#[test]
fn a_large_download_comes_in_parts_that_lack_nothing() {
    let (world, room, cookie) = desk();
    let ids: Vec<_> = (0..20)
        .map(|_| world.dead_letter(&room, &"x".repeat(110_000), "no"))
        .collect();
    let first = world.get(
        &cookie,
        &world
            .get(&cookie, &room.page("dead-letters"))
            .link("Download all"),
    );
    let last = world.get(&cookie, &first.link("Next part"));
    let files = [&first, last.says("the last part")].map(|part| {
        serde_json::from_str::<Vec<Value>>(&world.get(&cookie, &part.link("messages")).html).unwrap()
    });
    assert_eq!(
        files
            .iter()
            .flatten()
            .map(|m| m["message_id"].as_str().unwrap())
            .collect::<Vec<_>>(),
        ids
    );
}

#[test]
fn a_replay_delivers_what_its_preview_showed() {
    let (world, room, cookie) = desk();
    let from = world.clock.now().to_rfc3339();
    world.dead_letter(&room, "one", "no");
    world.wait(1);
    let preview = world.get(
        &cookie,
        &format!(
            "{}&preview=yes&zone=UTC&from={}",
            room.page("replay"),
            &from[..19]
        ),
    );
    world.dead_letter(&room, "later", "no");
    world.wait(1);
    let action = preview
        .says("Replay 1 message to rundown")
        .html
        .rsplit("action=\"")
        .next()
        .unwrap()
        .split('"')
        .next()
        .unwrap();
    let started = world.post(&cookie, &unescape(action), &[]);
    world.finish_jobs();
    world
        .get(&cookie, started.header("location"))
        .says("Done")
        // The snapshot that was published after the preview follows.
        .says("2 messages 1 of them at the end");
    for from in ["", "yesterday", "2001-01-01T00:00", "9999-01-01T00:00"] {
        assert_eq!(
            world
                .get(
                    &cookie,
                    &format!("{}&preview=yes&from={from}", room.page("replay"))
                )
                .says("From (UTC): ")
                .status,
            400
        );
    }
}

#[test]
fn a_shared_range_keeps_its_zone_and_covers_both_of_a_repeated_hour() {
    let (world, _, cookie) = desk();
    let page = world.get(
        &cookie,
        "activity?zone=Europe/Oslo&from=2026-10-25T02:30&to=2026-10-25T02:30",
    );
    assert!(
        page.html.contains(r#"value="2026-10-25T00:30:00""#)
            && page.html.contains(r#"value="2026-10-25T01:30:00""#)
    );
}

#[test]
fn the_outline_of_a_large_message_is_short_and_leads_to_the_rest() {
    let (world, room, cookie) = desk();
    let mut message = world.snapshot(&room, "large");
    (message["message_type"], message["payload"]) = (
        json!("asset.note"),
        json!({"list": (0..40_000).collect::<Vec<_>>()}),
    );
    let page = world.get(
        &cookie,
        &format!(
            "message?id={}",
            world.publish(&room, message.clone())["message_id"]
                .as_str()
                .unwrap()
        ),
    );
    assert!(page.html.len() < 300_000);
    world
        .get(&cookie, &page.link("Show 39,900 more"))
        .says("Part of /payload/list")
        .says("199: 199");
    assert_eq!(
        world.get(&cookie, &page.link("Download")).html,
        message.to_string()
    );
}

#[test]
fn a_violation_is_marked_at_its_line_and_only_a_producer_publishes() {
    let (world, room, operator) = desk();
    let producer = world.sign_in(&room.producer);
    let send = |cookie: &str, page: &str, text: &str| {
        let headers = [
            ("cookie", cookie),
            ("sec-fetch-site", "same-origin"),
            ("content-type", "text/plain"),
        ];
        world.send(
            "POST",
            &format!("/console/{page}"),
            &headers,
            &format!("message={text}\n").replace('\n', "\r\n"),
        )
    };
    let message = world.snapshot(&room, &"Æ".repeat(150));
    let valid = format!("{message:#}");
    let line = valid.lines().position(|line| line.contains("PLANNED")).unwrap() + 1;
    send(&producer, "try", &valid.replace("PLANNED", "SOON")).says(&format!(
        "Line {line} \"story_type\": \"SOON\", story-context.enum"
    ));
    send(&operator, "try", &valid.replace("\"PLANNED\"", "soon"))
        .says(&format!("Line {line} \"story_type\": soon, message.not_json"));
    send(&producer, "try", &message.to_string().replace("PLANNED", "SOON")).says("Line 1 …");
    send(&producer, "try", &format!("\u{FEFF}{valid}")).says("byte-order mark");
    send(&producer, "try", &valid.replace("story_type", "typo"))
        .says("\"typo\": \"PLANNED\", story-context.additionalProperties");
    for end in (0..valid.len()).step_by(37) {
        send(&producer, "try", &valid[..valid.floor_char_boundary(end)]).says("400: refused");
    }

    assert_eq!(send(&operator, "try?publish=yes", &valid).status, 403);
    send(&producer, "try", &valid).says("would accept");
    world.get(&producer, "activity").says("Nothing was published yet");
    let published = world.get(
        &producer,
        &send(&producer, "try?publish=yes", &valid).link("Open the message"),
    );
    assert_eq!(world.get(&producer, &published.link("Download")).html, valid);
    send(&producer, "try?publish=yes", &valid).says("a duplicate");
}

#[test]
fn a_refused_form_keeps_its_input_and_a_secret_is_rotated_in_steps() {
    let (world, _, cookie) = desk();
    let create = |types| {
        world.post(
            &cookie,
            "producer-form",
            &[
                ("name", "graphics"),
                ("system_ids", " a \r\n\r\nb"),
                ("message_types", types),
            ],
        )
    };
    assert!(
        create("*\r\nNot A Type")
            .says("Message types, entry 2: must be")
            .says("Not A Type")
            .html
            .contains("value=\"graphics\"")
    );
    let shown = |html: &str| {
        let [id, secret] = ["client-id", "secret"].map(|id| {
            html.split(&format!("id=\"{id}\">"))
                .nth(1)
                .unwrap()
                .split('<')
                .next()
                .unwrap()
                .to_owned()
        });
        Client { id, secret }
    };
    let old = shown(&create("*").html);
    let page = || world.get(&cookie, &format!("producer?id={}", old.id));
    let new = shown(
        &world
            .post(&cookie, &page().says("a, b").link("Create a new secret"), &[])
            .html,
    );
    assert_eq!(
        [&old, &new].map(|client| world.token(client).get("access_token").is_some()),
        [true, true]
    );
    world.post(&cookie, &page().link("Delete the old secret"), &[]);
    assert_eq!(
        [&old, &new].map(|client| world.token(client).get("access_token").is_some()),
        [false, true]
    );
    world
        .post(
            &cookie,
            "operator-form",
            &[("name", "editor"), ("role", "reader")],
        )
        .says("tick either all workspaces or some");
}

#[test]
fn every_write_is_in_the_audit_with_the_person() {
    let (world, room, cookie) = desk();
    let producer = format!("producer-delete?id={}", room.producer.id);
    let writes = [
        (room.page("pause"), "consumer.update"),
        (room.page("resume"), "consumer.update"),
        (room.page("purge"), "consumer.purge"),
        (room.page("consumer-form"), "consumer.update"),
        (room.page("consumer-secret-new"), "secret.create"),
        (room.page("consumer-delete"), "consumer.delete"),
        (producer, "producer.delete"),
        (room.page("workspace-form"), "tenant.update"),
        (room.page("workspace-delete"), "tenant.delete"),
        ("workspace-new".to_owned(), "tenant.create"),
        ("consumer-form".to_owned(), "consumer.create"),
        ("operator-form".to_owned(), "operator.create"),
    ];
    for (address, action) in writes {
        world.wait(1);
        world.post(
            &cookie,
            &address,
            &[("name", "new"), ("role", "viewer"), ("tenants", "all")],
        );
        let entry = &world.audit()[0];
        assert_eq!(
            [&entry["action"], &entry["at"], &entry["person"], &entry["via"]],
            [action, &world.clock.now().to_rfc3339(), "Ada", "console"]
        );
    }
}

#[test]
fn the_audit_shows_the_subject_of_a_user_next_to_the_chosen_name() {
    let (world, room, cookie) = desk();
    world
        .provider
        .set(|p| p.id_token = json!({"sub": "u-17", "name": "Ada", "groups": ["staff"]}));
    world.post(&world.sso().cookie(), &room.page("pause"), &[]);
    world.get(&cookie, "audit").says("Ada sso:u-17 via console");
}

#[test]
fn unknown_things_get_a_404_page_with_a_way_back() {
    let (world, _, cookie) = desk();
    for page in [
        "nothing",
        "consumer?id=c1",
        "message?id=%ff",
        "story?id=",
        "job?id=j1",
        "rule?id=a.b",
        "jobs?w=w1",
    ] {
        let answer = world.get(&cookie, page);
        assert_eq!(
            (answer.status, answer.link("first page").as_str()),
            (404, "overview"),
            "{page}"
        );
    }
}
