//! What `storybus audit` shows of people, changes and console sessions.

use serde_json::json;

use super::scripted::{Script, TIME};
use super::terminal::on_terminal;
use super::{done, fails, json};
use crate::verbs::{command, with_bus};

#[test]
fn a_name_neither_hides_nor_imitates_the_id_of_a_person() {
    let entry = |actor: &str, person: Option<&str>| json!({"at": TIME, "actor": actor, "person": person, "action": "consumer.update", "subject": [], "details": null});
    let entries = [
        entry("sso:ann", Some("first operator")),
        entry("sso:bob", Some(&format!("sso:ann {}", "x".repeat(100)))),
        entry("o2", None),
    ];
    let operator =
        json!({"client_id": "o2", "name": "sso:eve (Eve, console)", "disabled": false, "created_at": TIME});
    let script = Script::new(&[
        (
            "GET /v1/admin/audit?limit=100",
            &[json!({ "entries": entries }).into()],
        ),
        (
            "GET /v1/admin/operators?limit=1000",
            &[json!({ "operators": [operator] }).into()],
        ),
    ]);
    let (code, shown) = on_terminal(&mut command(&script.home, "audit"), "");
    assert_eq!(code, 0, "{shown}");
    for who in ["sso:ann (first operator, console)", "sso:bob (sso:ann x", "o2 "] {
        assert!(shown.contains(&format!("{TIME}  {who}")), "{who}: {shown}");
    }
}

#[test]
fn a_change_shows_the_earlier_value() {
    let (home, _bus) = with_bus(&["--demo"]);
    done(&home, &["consumers", "create", "web"]);
    done(
        &home,
        &[
            "consumers",
            "update",
            "web",
            "--max-receives",
            "7",
            "--visibility",
            "60",
        ],
    );
    done(&home, &["consumers", "delete", "web", "--yes"]);
    let out = done(&home, &["audit", "--limit", "2"]);
    assert!(
        out.contains("max_receives: 5 -> 7, visibility_seconds: 60"),
        "{out}"
    );
    assert!(out.contains("max_receives: was 7"), "{out}");
}

#[test]
fn signing_everyone_out_needs_a_confirmation() {
    let (home, _bus) = with_bus(&[]);
    let before = json(&home, &["audit"]);
    fails(&home, &["console", "--sign-out-everyone"], 2, &["--yes"]);
    assert_eq!(json(&home, &["audit"]), before);
    assert!(done(&home, &["console", "--sign-out-everyone", "--yes"]).contains("signed everyone out"));
    assert_ne!(json(&home, &["audit"]), before);
}
