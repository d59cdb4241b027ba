//! A hold stays visible until it is cleared: in the list of stories, on the story's page, and in the API.

use std::time::Duration;

use serde_json::{Value, json};
use storybus_core::domain::record::story_digest;
use storybus_core::domain::time::ceil_millis;
use storybus_testkit::executor::run;

use crate::world::{Room, World};

pub(crate) const LINK: &str = "0199a1c4-7a2e-7b31-9c55-00000000000b";

pub(crate) fn warning(rule: &str, severity: &str, scope: &str, blocks: &[impl AsRef<str>]) -> Value {
    let blocks = Vec::from_iter(blocks.iter().map(AsRef::as_ref));
    json!({
        "message_type": "skill.warning.raised", "warning_id": LINK, "skill_id": "s", "skill_version": "1.0.0",
        "story_id": "desk", "scope": scope, "severity": severity, "rule_id": rule, "non_overridable": true,
        "affected_fields": [], "detail": format!("Blocks {}.", blocks.first().unwrap_or(&"all")),
        "blocks": blocks, "skill_warning_ref": "s",
    })
}

pub(crate) fn gate(status: &str) -> Value {
    json!({
        "message_type": "link.gate_changed", "link_id": LINK, "asset_id": "cam", "destination_id": "six",
        "compliance_gate_status": status,
    })
}

/// One story, whose id is `desk`.
struct Story {
    world: World,
    room: Room,
    cookie: String,
}

impl Story {
    fn new() -> Self {
        let world = World::new();
        let (room, cookie) = (world.room("desk"), world.sign_in(&world.admin));
        world.publish(&room, world.snapshot(&room, "Trial"));
        Self { world, room, cookie }
    }

    /// Returns the message's id.
    fn publish(&self, payload: Value, cause: Option<&Value>) -> Value {
        let mut event = self.world.snapshot(&self.room, "");
        (event["message_type"], event["payload"]) = (payload["message_type"].clone(), payload);
        if let Some(cause) = cause {
            event["causation_id"] = cause.clone();
        }
        let id = event["message_id"].clone();
        let answer = self.world.publish(&self.room, event);
        assert_eq!(answer["accepted"], true, "{answer}");
        id
    }

    fn warn(&self, severity: &str, scope: &str, blocks: &[impl AsRef<str>]) -> Value {
        self.publish(warning("court", severity, scope, blocks), None)
    }

    fn hold(&self, blocks: &[impl AsRef<str>]) -> Value {
        self.warn("hold", "story:desk", blocks)
    }

    fn clear(&self, id: &str, cause: Option<&Value>) {
        let kind = if id == LINK { "LINK" } else { "ASSET" };
        let payload = json!({
            "message_type": "system.audit", "audit_id": LINK, "action": "CLEARED", "target": {"kind": kind, "id": id},
            "actor": {"actor_id": "Lena", "actor_type": "user"}, "recorded_at": "2026-09-11T16:42:00Z",
        });
        self.publish(payload, cause);
    }

    fn get(&self, path: &str) -> Value {
        let path = format!("tenants/{}/{path}", self.room.id);
        self.world.manage("GET", &path, json!({}))
    }

    /// The message ids of the uncleared holds. The mark in both lists must agree with them.
    fn standing(&self) -> Vec<Value> {
        let status = self.get("story-status?story_id=desk");
        let open = status["open"].as_array().unwrap().iter();
        let holds = open.filter(|it| it["state"] == "hold" && it["cleared"] == false);
        let ids = Vec::from_iter(holds.map(|it| it["message_id"].clone()));
        let list = self.world.get(&self.cookie, "stories").text_of_list();
        assert_eq!(list.contains("Hold"), !ids.is_empty(), "{list}");
        assert_eq!(
            self.get("stories?mark=hold")["stories"] == json!([]),
            ids.is_empty()
        );
        ids
    }

    /// The page above its timeline.
    fn present(&self) -> String {
        let text = self.world.get(&self.cookie, "story?id=desk").text();
        text.split("Timeline").next().unwrap().to_owned()
    }
}

fn clips(name: &str, count: usize) -> Vec<String> {
    Vec::from_iter((0..count).map(|n| format!("{name}-{n}")))
}

#[test]
fn a_decision_that_names_the_hold_answers_for_the_story_itself() {
    for story_entry in ["air:desk", "publish:desk", "desk"] {
        let story = Story::new();
        let hold = story.hold(&[story_entry, "commit:cut", "commit:photo"]);
        story.clear("cut", Some(&hold));
        assert_eq!(
            story.standing(),
            std::slice::from_ref(&hold),
            "the photo is still held"
        );
        story.clear("photo", None);
        assert_eq!(story.standing(), [] as [Value; 0]);
    }
}

#[test]
fn a_decision_about_a_clip_alone_clears_neither_the_story_nor_another_one() {
    for (blocked, names_hold) in [("air:desk", false), ("air:other-story", true)] {
        let story = Story::new();
        let hold = story.hold(&[blocked, "commit:cut"]);
        story.clear("cut", names_hold.then_some(&hold));
        assert_eq!(story.standing(), [hold]);
    }
}

#[test]
fn a_second_hold_of_a_rule_does_not_hide_the_first() {
    for count in [1, 25] {
        let story = Story::new();
        let first = story.hold(&clips("witness", count));
        story.hold(&clips("jury", count));
        for clip in clips("jury", count) {
            story.clear(&clip, None);
        }
        assert_eq!(story.standing(), [first]);
        let page = story.present();
        assert!(
            page.contains("Open gates and warnings Blocks witness-0."),
            "{page}"
        );
    }
}

#[test]
fn a_restated_hold_replaces_itself_in_any_order() {
    for count in [2, 25] {
        let story = Story::new();
        let (mut blocks, mut last) = (clips("clip", count), Value::Null);
        for _ in 0..100 {
            blocks.rotate_left(1);
            last = story.hold(&blocks);
        }
        assert_eq!(story.standing(), [last]);
        for clip in blocks {
            story.clear(&clip, None);
        }
        assert!(story.standing().is_empty());
    }
}

#[test]
fn a_hold_that_grows_a_hundred_times_ends_with_its_assets() {
    let story = Story::new();
    for count in 1..=100 {
        story.hold(&clips("clip", count));
    }
    for clip in clips("clip", 100) {
        story.clear(&clip, None);
    }
    assert!(story.standing().is_empty());
}

#[test]
fn an_inform_ends_the_holds_of_its_scope_except_those_on_assets_and_a_flag_ends_none() {
    let story = Story::new();
    let elsewhere = story.warn("hold", "link:web", &["witness"]);
    let of_clip = story.hold(&["witness"]);
    story.hold(&["air:desk"]);
    story.warn("inform", "story:desk", &["jury"]);
    assert_eq!(story.standing(), [of_clip.clone(), elsewhere]);
    story.warn("flag", "link:web", &["judge"]);
    assert_eq!(story.standing().len(), 2);
    story.warn("inform", "link:web", &["jury"]);
    assert_eq!(story.standing(), [of_clip]);
    story.hold(&["judge"]);
    story.warn("hold", "link:web", &["judge"]);
    assert!(!story.present().contains("Blocks jury."));
}

#[test]
fn cleared_holds_do_not_displace_one_that_stands() {
    let story = Story::new();
    let first = story.hold(&["witness"]);
    // More than a page shows, and more than the bus keeps.
    for n in 0..1010 {
        story.warn("hold", "link:web", &[format!("clip-{n}")]);
        if n % 101 == 100 {
            story.clear("link:web", None);
        }
    }
    assert_eq!(story.standing(), [first]);
    assert!(story.present().contains("Blocks witness."));
}

#[test]
fn the_clearance_of_one_asset_clears_no_other() {
    let prefixes = [
        "",
        "asset:",
        "air:",
        "publish:",
        "commit:",
        "distribute:",
        "air:asset:",
    ];
    for prefix in prefixes {
        for count in [2, 25] {
            let story = Story::new();
            let ids = clips("https://mam.example/clip", count);
            let hold = story.hold(&Vec::from_iter(ids.iter().map(|id| format!("{prefix}{id}"))));
            for id in &ids[1..] {
                story.clear(id, Some(&hold));
            }
            assert_eq!(story.standing(), [hold], "{prefix}");
            story.clear(&ids[0], None);
            assert!(story.standing().is_empty(), "{prefix}");
            assert!(story.present().contains("Hold Cleared by Lena"), "{prefix}");
        }
    }
}

#[test]
fn an_id_is_not_cut_at_another_colon() {
    let story = Story::new();
    let hold = story.hold(&["archive:clip"]);
    story.clear("clip", None);
    story.clear("live:clip", None);
    assert_eq!(story.standing(), [hold]);
    assert!(!story.present().contains("Hold Cleared"));
}

#[test]
fn the_clearance_of_a_link_clears_the_holds_of_its_scope() {
    for prefix in ["link:", "publish:", "publish:link:"] {
        let story = Story::new();
        let blocks = [&format!("{prefix}{LINK}"), "assertions[].value"];
        story.warn("hold", &format!("link:{LINK}"), &blocks);
        let of_story = story.hold(&blocks);
        story.clear(LINK, None);
        assert_eq!(story.standing(), [of_story], "{prefix}");
    }
}

#[test]
fn a_hold_that_blocks_too_much_is_cleared_only_by_its_scope() {
    let story = Story::new();
    let hold = story.hold(&clips("clip", 6001));
    story.clear("clip-0", Some(&hold));
    assert_eq!(story.standing(), [hold]);
    story.clear("story:desk", None);
    assert!(story.standing().is_empty());
}

#[test]
fn a_decision_for_a_clip_that_two_rules_hold_must_name_its_hold() {
    let story = Story::new();
    let legal = story.hold(&["commit:witness"]);
    let rights = story.publish(warning("music", "hold", "story:desk", &["witness"]), None);
    story.clear("witness", None);
    assert_eq!(story.standing().len(), 2);
    let page = story.present();
    assert_eq!(
        page.matches("Not counted The decision about witness").count(),
        2,
        "{page}"
    );
    assert!(
        page.contains(legal.as_str().unwrap()) && page.contains("A hold ends when"),
        "{page}"
    );

    // The second decision names a hold that has ended.
    for _ in 0..2 {
        story.clear("witness", Some(&rights));
        assert_eq!(story.standing(), std::slice::from_ref(&legal));
    }
    story.clear("witness", None);
    assert!(story.standing().is_empty());
    assert!(!story.present().contains("Not counted"));
}

#[test]
fn an_index_of_the_earlier_rules_is_not_used() {
    let story = Story::new();
    let hold = story.hold(&["witness"]);
    let begun_at = ceil_millis(story.get("stories")["stories"][0]["begun_at"].as_str().unwrap());
    let digest = u128::from_be_bytes(story_digest("desk"));
    let key = format!(
        "story-index-4/{}/{digest:x}/{}/0",
        story.room.id,
        begun_at.unwrap()
    );
    let without_hold = json!({
        "through": "99999999999999999999", "messages": 2, "open": {}, "decisions": {}, "has_overflowed": false,
        "snapshots": [], "has_earlier_snapshots": false, "last_snapshot_at": 0, "has_other_correlation": false,
    });
    let ports = story.world.api.bus().ports();
    let expires_at = ports.clock.now().plus(Duration::from_secs(60));
    run(ports.memos.put(&[key], &without_hold.to_string(), expires_at)).unwrap();
    assert_eq!(story.standing(), [hold]);
}

#[test]
fn the_list_of_holds_passes_over_the_stories_that_have_had_none() {
    let story = Story::new();
    let Story { world, room, .. } = &story;
    let begin = |number: u64| {
        let mut other = world.snapshot(room, "Other");
        other["payload"]["story_id"] = json!(format!("other-{number}"));
        other["correlation_id"] = json!(format!("0199a1c4-7a2e-7b31-9c66-{number:012}"));
        assert_eq!(world.publish(room, other)["accepted"], true);
    };
    let list = |query: &str| {
        let mut page = story.get(&format!("stories?mark=hold{query}"));
        let ids = page["stories"]
            .as_array()
            .unwrap()
            .iter()
            .map(|it| it["story_id"].clone());
        (json!(Vec::from_iter(ids)), page["next"].take())
    };
    story.hold(&["witness"]);
    // More than one page would look at.
    (0..1100).for_each(begin);
    assert_eq!(list(""), (json!(["desk"]), Value::Null));

    // A link names no story, and may come before its first snapshot.
    world.wait(1);
    let mut link = world.snapshot(room, "");
    link["correlation_id"] = json!("0199a1c4-7a2e-7b31-9c66-000000002000");
    (link["message_type"], link["payload"]) = (json!("link.gate_changed"), gate("BLOCKED"));
    world.publish(room, link);
    assert_eq!(list("").0, json!(["desk"]));
    begin(2000);
    let (first, next) = list("&limit=1");
    assert_eq!(first, json!(["other-2000"]));
    assert_eq!(
        list(&format!("&after={}", next.as_str().unwrap())).0,
        json!(["desk"])
    );
}

#[test]
fn the_list_finds_the_blocked_link_of_a_story_whose_snapshots_have_left_the_archive() {
    let story = Story::new();
    story.world.wait(31 * 86_400);
    story.publish(gate("BLOCKED"), None);
    assert_eq!(story.get("stories?mark=hold")["stories"][0]["story_id"], "desk");
}

#[test]
fn a_list_by_a_mark_searches_the_whole_headline() {
    let story = Story::new();
    let headline = format!("{} verdict", "Trial ".repeat(40));
    story
        .world
        .publish(&story.room, story.world.snapshot(&story.room, &headline));
    story.hold(&["witness"]);
    let finds = |word| {
        story
            .world
            .get(&story.cookie, &format!("stories?mark=hold&q={word}"))
            .text()
            .contains("Trial")
    };
    assert_eq!([finds("verdict"), finds("appeal")], [true, false]);
}

#[test]
fn a_viewer_is_told_that_holds_need_the_role_reader() {
    let story = Story::new();
    story.hold(&["witness"]);
    let world = &story.world;
    let [viewer, reader] = ["viewer", "reader"]
        .map(|role| world.sign_in(&world.create("operators", json!({"name": role, "role": role}))));
    let filters = [
        "mark=hold",
        "mark=suppressed",
        "mark=withheld",
        "mark=open_gate",
        "priority=FLASH",
    ];
    for filter in filters {
        let page = world.get(&viewer, &format!("stories?{filter}"));
        assert!(
            !page
                .says("This filter needs the role reader")
                .html
                .contains("No story matches")
        );
    }
    world
        .get(&viewer, "stories?mark=dead_letter")
        .says("No story matches");
    for page in ["stories", "story?id=desk"] {
        world.get(&viewer, page).says("need the role reader");
        assert!(!world.get(&reader, page).text().contains("the role reader"));
    }
}
