//! Any two snapshots of a story can be compared, no change is invented or hidden, and a pasted id finds its story.

use serde_json::{Value, json};

use crate::world::{Page, Room, World, encoded};

struct Desk {
    world: World,
    room: Room,
    cookie: String,
}

impl Desk {
    fn new() -> Self {
        let world = World::new();
        let (room, cookie) = (world.room("desk"), world.sign_in(&world.admin));
        Self { world, room, cookie }
    }

    /// Publishes the next snapshot with these members, and returns its id.
    fn publish(&self, members: Value) -> String {
        let mut snapshot = self.world.snapshot(&self.room, "Storm");
        snapshot["payload"]
            .as_object_mut()
            .unwrap()
            .extend(members.as_object().unwrap().clone());
        let answer = self.world.publish(&self.room, snapshot);
        assert_eq!(answer["accepted"], true, "{answer}");
        answer["message_id"].as_str().unwrap().to_owned()
    }

    fn get(&self, page: &str) -> Page {
        self.world.get(&self.cookie, page)
    }
}

/// The texts that a page marks as removed or added.
fn marks(page: &Page) -> Vec<&str> {
    let marked = page
        .html
        .split('<')
        .filter_map(|part| part.strip_prefix("del>").or(part.strip_prefix("ins>")));
    marked.collect()
}

#[test]
fn both_ends_of_a_long_text_are_compared() {
    for (sentences, expected) in [(63, &["Three", "Ten", "released", "charged"][..]), (2000, &[])] {
        let desk = Desk::new();
        let middle = "The harbour lies still at dawn. ".repeat(sentences);
        for (first, last) in [("Three", "released"), ("Ten", "charged")] {
            desk.publish(
                json!({"premise": {"expected_outcome": format!("{first} came. {middle}He was {last}")}}),
            );
        }
        let story = desk.get("story?id=desk");
        assert_eq!(marks(&story), expected);
        assert_eq!(
            story.text().contains("too many places to mark"),
            expected.is_empty()
        );
        desk.get(&story.link("All changes"))
            .says("He was released")
            .says("He was charged");
    }
}

#[test]
fn snapshots_on_different_pages_are_compared_by_their_numbers() {
    let desk = Desk::new();
    for number in 1..=25 {
        desk.publish(json!({"headline": format!("Storm, part {number}.")}));
    }
    assert!(
        desk.get("story?id=desk")
            .html
            .contains("name=\"story\" value=\"desk\"")
    );
    desk.get("compare?story=desk&old=1&new=25")
        .says("part 1.")
        .says("part 25.");
    desk.get("compare?story=desk&old=1&new=26").says("no snapshot 26");
}

#[test]
fn a_new_primary_tag_is_a_change() {
    let desk = Desk::new();
    let tags = |values: &[&str]| json!({"tags": Vec::from_iter(values.iter().map(|it| json!({"scheme": "newsroom", "value": it})))});
    desk.publish(tags(&["sport", "local"]));
    desk.publish(tags(&["sport", "local", "weather"]));
    assert!(!desk.get("story?id=desk").text().contains("Primary tag"));
    desk.publish(tags(&["local", "sport", "weather"]));
    assert_eq!(
        marks(desk.get("story?id=desk").says("Primary tag")),
        ["sport", "local"]
    );
}

#[test]
fn a_timeline_leaves_out_another_story_with_its_correlation_id() {
    let desk = Desk::new();
    let own = desk.publish(json!({}));
    let mut other = String::new();
    for _ in 0..120 {
        other = desk.publish(json!({"story_id": "other"}));
    }
    let first = desk.get("story?id=desk");
    assert!(!first.html.contains(&other));
    assert!(first.html.contains(&own) || desk.get(&first.link("Older messages")).html.contains(&own));
    let timeline = desk.world.manage(
        "GET",
        &format!("tenants/{}/stories/desk", desk.room.id),
        json!({}),
    );
    assert_eq!(timeline["messages"].as_array().unwrap().len(), 1);
}

#[test]
fn a_comparison_has_numbers_as_sent_and_times_in_the_chosen_zone() {
    let desk = Desk::new();
    let old = desk.publish(json!({}));
    let new = desk.publish(
        json!({"updated_at": "2026-09-11T11:00:00Z", "extensions": {"com.example.a": {"score": 0.85}}}),
    );
    let cookie = format!("{}; storybus-zone=Europe/Berlin", desk.cookie);
    desk.world
        .get(&cookie, &format!("compare?old={old}&new={new}"))
        .says("0.85")
        .says("13:00:00 CEST");
}

#[test]
fn an_id_is_tried_as_typed_and_then_without_its_quotes() {
    let desk = Desk::new();
    let message = desk.publish(json!({}));
    for id in ["'68-riots.", "68-riots"] {
        desk.publish(json!({"story_id": id}));
    }
    let found = |typed: &str| {
        desk.get(&format!("search?{}", encoded(&[("q", typed)])))
            .header("location")
            .to_owned()
    };
    for form in [
        "'ID'",
        "“ID”",
        "„ID“",
        "\"ID\",",
        "(ID)",
        "**ID**",
        "「ID」",
        "\u{200E}ID\u{2060}",
    ] {
        assert!(found(&form.replace("ID", &message)).ends_with(&message), "{form}");
        assert!(
            found(&form.replace("ID", "68-riots")).ends_with("id=68-riots"),
            "{form}"
        );
    }
    assert!(found(&format!("message_id={message}&x=1")).ends_with(&message));
    for typed in ["'68-riots.", "\"'68-riots.\""] {
        assert!(found(typed).ends_with("id=%2768-riots."), "{typed}");
    }
    for page in ["activity?id=%22desk%22", "stories?q=%22desk%22"] {
        assert!(desk.get(page).header("location").ends_with("=desk"), "{page}");
    }
}

#[test]
#[ignore = "long: just test-long"]
fn a_search_goes_on_with_an_id_that_ends_with_a_bracket() {
    let desk = Desk::new();
    let mut event = desk.world.snapshot(&desk.room, "");
    (event["message_type"], event["payload"]) = (json!("com.example.note"), json!({}));
    desk.publish(json!({"story_id": "vote (live)"}));
    for number in 0..10_000 {
        event["message_id"] = json!(format!("0199a1c4-7a2e-7b31-9c66-{number:012}"));
        desk.world.publish(&desk.room, event.clone());
    }
    let first = desk.get(&format!("activity?{}", encoded(&[("id", "vote (live)")])));
    let older = desk.get(&first.says("Continue with older ones").link("Older messages"));
    assert!(!older.text().contains("Nothing matches"), "{}", older.text());
}

#[test]
fn a_correlation_id_leads_to_its_story_after_many_events() {
    let desk = Desk::new();
    desk.publish(json!({}));
    let search = "search?q=0199a1c4-7a2e-7b31-9c55-000000000001";
    assert!(!desk.get(search).text().contains("more messages"));
    for _ in 0..520 {
        let mut event = desk.world.snapshot(&desk.room, "");
        (event["message_type"], event["payload"]) = (json!("com.example.note"), json!({}));
        desk.world.publish(&desk.room, event);
    }
    desk.get(search)
        .says("Story desk")
        .says("more messages with this correlation id");
}

#[test]
fn times_are_local_at_any_depth_and_in_the_timeline() {
    let desk = Desk::new();
    let embargo = |time: &str| json!({"com.example.a": {"embargo": {"until": [time]}}});
    let old = desk.publish(json!({"priority": {"level": "STANDARD", "reason": "2026-09-11T10:00:00Z"}}));
    let new = desk.publish(json!({
        "priority": {"level": "STANDARD", "reason": "2026-09-11T11:00:00Z"},
        "extensions": embargo("2026-09-11T12:00:00Z"),
    }));
    let cookie = format!("{}; storybus-zone=Asia/Tokyo", desk.cookie);
    let compared = desk.world.get(&cookie, &format!("compare?old={old}&new={new}"));
    compared.says("{until: [11 Sep 2026, 21:00:00 JST]}");
    let timeline = desk.world.get(&cookie, "story?id=desk");
    assert_eq!(marks(&timeline), ["19:00:00", "20:00:00"]);
}

#[test]
fn a_comparison_has_the_new_order_of_assets() {
    let desk = Desk::new();
    let asset = |id| json!({"asset_id": id, "asset_type": "SCRIPT", "evidential_position": "PRIMARY", "status": "READY"});
    let [old, same, swapped] = [&["a", "b"][..], &["a", "c", "b"], &["b", "a", "c"]]
        .map(|ids| desk.publish(json!({"assets": Vec::from_iter(ids.iter().map(asset))})));
    let page = |new| desk.get(&format!("compare?old={old}&new={new}"));
    assert!(!page(&same).text().contains("The order"));
    page(&swapped).says("assets The order of its entries a, b b, a");
}

#[test]
fn a_correction_after_many_events_shows_its_change() {
    let desk = Desk::new();
    desk.publish(json!({"headline": "Two dead"}));
    for _ in 0..105 {
        let mut event = desk.world.snapshot(&desk.room, "");
        (event["message_type"], event["payload"]) = (json!("com.example.note"), json!({}));
        desk.world.publish(&desk.room, event);
    }
    desk.publish(json!({"headline": "Three dead"}));
    assert_eq!(marks(&desk.get("story?id=desk")), ["Two", "Three"]);
}
