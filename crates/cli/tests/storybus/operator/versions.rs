//! Commands against a bus of a newer release.

use serde_json::json;

use super::scripted::{Script, TIME, Turn, dead_letter, message_id};
use super::unlucky::job;
use super::{done, run};

#[test]
fn the_words_of_a_newer_bus_are_shown_as_they_are() {
    let paused = job("paused", &json!({"kind": "export", "consumer": null}));
    let Turn::Answer(_, listed) = &paused else {
        unreachable!()
    };
    let mut letter = dead_letter(&message_id(1));
    letter["cause"] = json!("expired");
    let operator =
        json!({"client_id": "o1", "name": "desk", "role": "auditor", "disabled": false, "created_at": TIME});
    let skill = json!({"skill_id": "s", "instance_label": "l", "values": {}, "priority": 1});
    let consumer = json!({"client_id": "c1", "tenant": "w1", "name": "rundown", "paused": false, "disabled": false,
        "message_types": [], "topic_prefixes": [], "sources": [], "max_receives": 5, "visibility_seconds": 60,
        "created_at": TIME, "registrations": [skill]});
    let script = Script::new(&[
        (
            "GET /v1/admin/tenants/w1/jobs?limit=1000",
            &[Turn::Answer(200, format!(r#"{{"jobs":[{listed}]}}"#))],
        ),
        (
            "GET /v1/admin/tenants/w1/erasures?limit=1000",
            &[json!({"erasures": []}).into()],
        ),
        (
            "GET /v1/admin/tenants/w1/jobs/j1",
            &[paused.clone(), job("expired", &json!({"finished_at": TIME}))],
        ),
        ("GET /v1/admin/tenants/w1/consumers/c1", &[consumer.into()]),
        (
            "GET /v1/admin/tenants/w1/consumers/c1/dead-letters?max=100",
            &[json!({"messages": [letter]}).into()],
        ),
        (
            "GET /v1/admin/operators?limit=1000",
            &[json!({"operators": [operator]}).into()],
        ),
    ]);
    for (command, word) in [
        ("jobs list", "export"),
        ("jobs list", "paused"),
        ("dead-letters list c1", "expired"),
        ("operators list", "auditor"),
    ] {
        for flags in ["--all", "--all --json"] {
            let out = done(
                &script.home,
                &Vec::from_iter(command.split(' ').chain(flags.split(' '))),
            );
            assert!(out.contains(word), "{command} {flags}: {out}");
        }
    }
    let (code, out, err) = run(&script.home, &["jobs", "wait", "j1"]);
    assert!(
        code == 6 && out.contains("expired") && err.contains("paused"),
        "{code} {out}{err}"
    );
}
