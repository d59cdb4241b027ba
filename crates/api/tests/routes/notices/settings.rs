//! The three settings, for each of the three kinds that have them.

use serde_json::{Value, json};

use super::{KEY, Newsroom, OWNERS, SECRET, url_of};
use crate::world::{USUAL_SEED, ask};

#[test]
fn no_answer_and_no_audit_entry_has_the_address_or_the_secret() {
    for owner in OWNERS {
        let mut desk = Newsroom::without_addresses(USUAL_SEED);
        let set = desk.change(
            owner,
            json!({"notice_url": url_of(owner), "notice_secret": SECRET}),
        );
        let shown = json!({"notice_url": "https://chat.example", "notice_format": "json", "notice_secret": "whsec_…"});
        for (name, value) in shown.as_object().expect("an object") {
            assert_eq!(set.is_ok().json[name], *value);
        }
        // An answer that is sent back changes nothing.
        assert_eq!(desk.change(owner, shown).json, set.json);
        desk.pass(1);
        assert!(
            desk.chats.take(owner)[0]
                .headers
                .contains_key("webhook-signature")
        );

        let operator = desk
            .world
            .client("/v1/admin/operators", json!({"name": "o", "role": "operator"}));
        let get = |path: &str| {
            desk.world
                .send(ask("GET", path).of(&operator))
                .is_ok()
                .json
                .to_string()
        };
        let path = desk.path(owner);
        for seen in [get(&path), get(path.rsplit_once('/').expect("a list").0)] {
            assert!(
                seen.contains("chat.example") && !seen.contains("digest") && !seen.contains(KEY),
                "{seen}"
            );
        }
        let removal = json!({"notice_url": null});
        assert_eq!(
            desk.world
                .send(ask("PATCH", &path).of(&operator).json(&removal))
                .status,
            403
        );

        let removed = desk.change(owner, removal);
        assert!(!removed.is_ok().json.to_string().contains("notice_"));
        let audit = desk.world.operate("GET", "/v1/admin/audit", None).json;
        assert_eq!(
            audit["entries"][0]["previous"]["notice_url"],
            "https://chat.example"
        );
        for text in [audit.to_string(), set.json.to_string()] {
            assert!(!text.contains(KEY) && !text.contains(SECRET), "{text}");
        }
        assert!(!audit.to_string().contains("digest"));
    }
}

#[test]
fn a_setting_that_cannot_work_is_refused() {
    let url = url_of("chat");
    let cases: [(Value, &str); 9] = [
        (json!({"notice_url": "https://10.0.0.1/hook"}), "/notice_url"),
        (json!({"notice_url": "http://chat.example/hook"}), "/notice_url"),
        (json!({"notice_url": "chat"}), "/notice_url"),
        // As in the export of another bus.
        (json!({"notice_url": "https://chat.example"}), "/notice_url"),
        (
            json!({"notice_url": url, "notice_secret": "whsec_…"}),
            "/notice_secret",
        ),
        (
            json!({"notice_url": url, "notice_secret": "hunter2"}),
            "/notice_secret",
        ),
        (
            json!({"notice_url": url, "notice_format": "slack"}),
            "/notice_format",
        ),
        (json!({"notice_format": "teams"}), "/notice_format"),
        (json!({"notice_secret": SECRET}), "/notice_secret"),
    ];
    let desk = Newsroom::without_addresses(USUAL_SEED);
    for owner in OWNERS {
        for (members, path) in &cases {
            desk.change(owner, members.clone()).is_invalid_at(&[path]);
        }
        desk.change(owner, json!({"notice_url": "https://chat.example/"}))
            .is_ok();
    }
}
