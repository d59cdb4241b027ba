//! What an editor reads about stories.

use serde_json::{Value, json};

use crate::world::{Page, Room, World, encoded};

fn publish(world: &World, room: &Room, headline: &str, members: Value) -> Value {
    world.wait(1);
    let mut message = world.snapshot(room, headline);
    message["payload"]["slug"] = json!("SLUG");
    for (name, value) in members.as_object().unwrap() {
        message["payload"][name] = value.clone();
    }
    world.publish(room, message)
}

fn active(story: &str, phase: &str, priority: &str) -> Value {
    json!({
        "story_id": story, "story_type": "ACTIVE", "priority": {"level": priority},
        "lifecycle": {"phase": phase, "phase_entered_at": "2026-09-11T10:00:00Z"},
    })
}

fn listed(page: &Page) -> Vec<String> {
    let stories = page.links().filter(|(link, _)| link.starts_with("story?"));
    stories
        .map(|(link, _)| link.rsplit('=').next().unwrap().to_owned())
        .collect()
}

#[test]
fn a_story_says_what_it_is_now_and_what_happened() {
    let world = World::new();
    let (room, cookie) = (world.room("desk"), world.sign_in(&world.admin));
    let state = |status, gate| {
        let mut state = active("desk", "BREAKING", "URGENT");
        state["story_meaning"] = json!({"summary": "The ferries stay in port.", "why": status});
        state["assets"] = json!([{
            "asset_id": "cam", "asset_type": "VIDEO", "status": status, "evidential_position": "PRIMARY",
            "media_refs": [{"source": "tams://store/cam", "label": "Harbour camera"}],
        }]);
        state["editorial_gates"] = json!([{
            "gate_id": "g", "gate_type": "LEGAL_REVIEW", "status": gate,
            "blocks": [{"kind": "ASSET", "ref": "cam"}],
        }]);
        state
    };
    let first = publish(
        &world,
        &room,
        "Strike may end today",
        state("PREPARED", "APPROVED"),
    );
    assert_eq!(first["accepted"], true, "{first}");
    publish(
        &world,
        &room,
        "Strike will not end today",
        state("READY", "PENDING"),
    );
    let link = "0199a1c4-7a2e-7b31-9c55-00000000000b";
    for payload in [
        json!({"message_type": "link.committed", "link_id": link, "asset_id": "cam", "destination_id": "news at six",
               "committed_by": "eve", "committed_at": "2026-09-11T10:00:00Z", "compliance_gate_status": "CLEARED"}),
        json!({"message_type": "telling.started", "telling_id": link, "link_id": link, "exposure_start": "2026-09-11T10:00:00Z"}),
    ] {
        let mut event = world.snapshot(&room, "");
        (event["message_type"], event["payload"]) = (payload["message_type"].clone(), payload);
        assert_eq!(world.publish(&room, event)["accepted"], true);
    }
    publish(
        &world,
        &room,
        "An embargoed name",
        json!({"story_type": "EMBARGOED"}),
    );

    let page = world.get(&cookie, "story?id=desk");
    page.says("Strike will not end today Breaking Active Priority urgent The ferries stay in port.")
        .says("Harbour camera Video Held Ready")
        .says("Legal review Holds Harbour camera Gate pending")
        .says("Why it happened:")
        .says("Harbour camera was committed to news at six by eve; its gate is cleared")
        .says("Harbour camera went out on news at six")
        .says("Refused snapshot")
        .says("found other text. story-context.enum at /payload/story_type");
    assert!(
        page.html
            .contains("Strike <del>may</del><ins>will not</ins> end today"),
        "{}",
        page.html
    );
    assert!(!page.html.to_lowercase().contains("embargoed"));

    let viewer = world.create("operators", json!({"name": "v", "role": "viewer"}));
    let page = world.get(&world.sign_in(&viewer), "story?id=desk");
    for text in ["Strike", "ferries", "Harbour camera", "urgent", "news at six"] {
        assert!(!page.says("Breaking").html.contains(text), "{text}");
    }
}

#[test]
fn a_gate_holds_an_asset_whose_id_has_a_prefix() {
    let world = World::new();
    let (room, cookie) = (world.room("desk"), world.sign_in(&world.admin));
    let asset = |id, label| {
        json!({
            "asset_id": id, "asset_type": "VIDEO", "status": "READY", "evidential_position": "PRIMARY",
            "media_refs": [{"source": "tams://store/cam", "label": label}],
        })
    };
    let mut state = active("desk", "BREAKING", "URGENT");
    state["assets"] = json!([asset("asset:cam", "Harbour camera"), asset("asset:map", "Map")]);
    state["editorial_gates"] = json!([{
        "gate_id": "g", "gate_type": "LEGAL_REVIEW", "status": "PENDING",
        "blocks": [{"kind": "ASSET", "ref": "asset:cam"}],
    }]);
    publish(&world, &room, "Strike", state);
    world
        .get(&cookie, "story?id=desk")
        .says("Harbour camera Video Held Ready")
        .says("Map Video Ready")
        .says("Holds Harbour camera");
}

#[test]
fn a_dead_letter_is_named_first_among_many_consumers_and_behind_the_first_page() {
    let world = World::new();
    let (room, cookie) = (world.room("web"), world.sign_in(&world.admin));
    for n in 0..9 {
        world.create(
            &format!("tenants/{}/consumers", room.id),
            json!({"name": format!("archive {n}")}),
        );
    }
    world.dead_letter(&room, "first", "no");
    for _ in 0..25 {
        publish(&world, &room, "later", json!({}));
    }
    world
        .get(&cookie, "story?id=web")
        .says("Dead letter: web (snapshot 1). Waiting: archive 0, archive 1")
        .says("and 1 more.");
}

#[test]
fn stories_are_listed_by_their_last_change_and_filtered() {
    let world = World::new();
    let (room, cookie) = (world.room("desk"), world.sign_in(&world.admin));
    for n in (0..60).chain([3]) {
        let (phase, priority) = (
            ["BREAKING", "DEVELOPING"][n % 2],
            ["FLASH", "HIGH", "ROUTINE"][n % 3],
        );
        publish(
            &world,
            &room,
            &"long ".repeat(50),
            active(&n.to_string(), phase, priority),
        );
    }
    let first = world.get(&cookie, "stories");
    assert_eq!(listed(first.says("lo…"))[..3], ["3", "59", "58"]);
    let rest = listed(&world.get(&cookie, &first.link("Older stories")));
    assert_eq!(rest, ["10", "9", "8", "7", "6", "5", "4", "2", "1", "0"]);
    let filtered = listed(&world.get(&cookie, "stories?phase=DEVELOPING&priority=FLASH"));
    assert_eq!(
        filtered,
        ["3", "57", "51", "45", "39", "33", "27", "21", "15", "9"]
    );
    assert_eq!(
        listed(&world.get(&cookie, &first.link("Show all stories")))[0],
        "59"
    );
}

#[test]
fn a_search_finds_words_as_people_type_them() {
    let world = World::new();
    let (room, cookie) = (world.room("desk"), world.sign_in(&world.admin));
    let searches = [
        ("istanbul limani", "İstanbul limanı kapalı"),
        ("σεισμός", "ΣΕΙΣΜΟΣ στην Κρήτη"),
        ("mayor's", "Mayor’s budget fails"),
        ("café", "Fire in a cafe\u{301}"),
        ("STRASSE tromso", "Straße in Tromsø"),
        ("احمد", "أَحْمَد يفوز"),
        ("ガス nhk", "ＮＨＫ：ｶﾞｽ漏れ"),
    ];
    for (n, (_, headline)) in searches.iter().enumerate() {
        publish(&world, &room, headline, json!({"story_id": n.to_string()}));
    }
    for (n, (words, _)) in searches.iter().enumerate() {
        for order in ["", "begun"] {
            let page = world.get(
                &cookie,
                &format!("stories?{}", encoded(&[("q", words), ("order", order)])),
            );
            assert_eq!(listed(&page), [n.to_string()], "{words}");
        }
    }
}

#[test]
fn a_right_to_left_headline_keeps_its_direction_on_every_page() {
    let world = World::new();
    let (room, cookie) = (world.room("desk"), world.sign_in(&world.admin));
    let [old, new] =
        [40, 55].map(|n| world.dead_letter(&room, &format!("وصول (UN)\u{200F}: {n} شاحنة!"), "no"));
    let compare = format!("compare?old={old}&new={new}");
    for address in ["stories", "story?id=desk", &room.page("dead-letters"), &compare] {
        let page = world.get(&cookie, address);
        let main = page.says("وصول").html.split_once("<main").unwrap().1;
        for (at, _) in main.match_indices("وصول") {
            let tag = main[..at].rsplit('<').next().unwrap();
            assert!(
                tag.ends_with('>') && (tag.starts_with("bdi") || tag.contains("dir=")),
                "{address}: {tag}"
            );
        }
        assert!(!main.contains("U+200F"));
    }
    assert!(
        world
            .get(&cookie, &format!("message?id={new}"))
            .html
            .contains("Message: <bdi>وصول")
    );
}
