//! What `storybus audit` shows of people, changes and console sessions.

use serde_json::json;

use super::scripted::{Script, TIME};
use super::terminal::on_terminal;
use super::{done, fails, json, run, text};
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

#[test]
fn a_filtered_list_says_that_it_is_cut() {
    let (home, bus) = with_bus(&["--demo"]);
    let id = bus.text("/consumer/client_id");
    for number in ["7", "8", "9"] {
        done(&home, &["consumers", "update", id, "--max-receives", number]);
        done(&home, &["workspaces", "create", number]);
    }
    for filter in [["-w", "demo"], ["--of", id], ["--action", "consumer.update"]] {
        let audit = |flags: &[&'static str]| [&["audit"], &filter[..], flags].concat();
        for flags in [&["--limit", "2"][..], &["--limit", "2", "--json"]] {
            assert!(
                run(&home, &audit(flags)).2.contains("the list is longer"),
                "{filter:?}"
            );
        }
        let (cut, whole) = (json(&home, &audit(&["--limit", "2"])), json(&home, &audit(&[])));
        assert_eq!(cut["entries"], json!(whole["entries"].as_array().unwrap()[..2]));
        assert_eq!(whole.get("next"), None);
        let path = format!("/v1/admin/audit?before={}", text(&cut, "/next"));
        let rest = bus.log_in(&bus.credentials, "operator").get(&path).body;
        assert_eq!(rest["entries"][0], whole["entries"][2]);
    }
    let (_, _, said) = run(&home, &["audit", "--action", "consumer.update", "--limit", "3"]);
    assert_eq!(said, "");
}
