//! Commands against a bus of an older or a newer release.

use serde_json::json;

use super::scripted::{Script, TIME, Turn, dead_letter, message_id};
use super::unlucky::job;
use super::{done, fails, run};

#[test]
fn apply_sends_an_older_bus_only_what_the_file_uses() {
    let create = "POST /v1/admin/tenants";
    let two = json!({"tenant": "w2", "name": "two", "strict_message_types": false, "created_at": TIME});
    let script = Script::new(&[
        (
            "GET /v1/admin/operators?limit=1000",
            &[json!({"operators": []}).into()],
        ),
        (
            "GET /v1/admin/tenants/w1/producers?limit=1000",
            &[json!({"producers": []}).into()],
        ),
        (create, &[Turn::Answer(201, two.to_string())]),
    ]);
    let file = script.home.path("bus.json");
    let mut defined =
        json!({"workspaces": [{"name": "one", "consumers": [{"name": "rundown"}]}, {"name": "two"}]});
    std::fs::write(&file, defined.to_string()).unwrap();
    done(&script.home, &["apply", file.to_str().unwrap()]);
    let writes = script
        .asked()
        .into_iter()
        .filter(|asked| !asked.line.starts_with("GET"));
    assert_eq!(
        Vec::from_iter(writes.map(|asked| asked.body)),
        [json!({"name": "two"})]
    );

    defined["workspaces"][1]["snapshot_days"] = json!(30);
    std::fs::write(&file, defined.to_string()).unwrap();
    fails(
        &script.home,
        &["apply", file.to_str().unwrap(), "--dry-run"],
        2,
        &["snapshot_days", "too old"],
    );
}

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

#[test]
fn a_message_that_fails_at_an_older_bus_leads_to_the_consumers_log() {
    let id = message_id(1);
    for (delivery, has_steps) in [
        (json!({"state": "waiting", "receive_count": 25}), true),
        (json!({"state": "in_flight", "receive_count": 2}), true),
        (json!({"state": "in_flight", "receive_count": 1}), false),
        (json!({"state": "acknowledged", "receive_count": 3}), false),
        (
            json!({"state": "waiting", "receive_count": 3, "waits_behind": message_id(2)}),
            false,
        ),
        (
            json!({"state": "waiting", "receive_count": 3, "reason": "the consumer is paused"}),
            false,
        ),
    ] {
        let trace = json!({"message_id": id, "state": "published", "archived": true, "producer_id": "p1",
            "consumers": [{"client_id": "c1", "name": "rundown", "deliveries": [delivery]}]});
        let script = Script::new(&[(
            &format!("GET /v1/admin/tenants/w1/messages/{id}"),
            &[trace.into()],
        )]);
        let shown = done(&script.home, &["message", "show", &id]);
        for step in ["rundown has not settled it. Read the log", "#free-a-story"] {
            assert_eq!(shown.contains(step), has_steps, "{shown}");
        }
        assert!(!shown.contains("message dead-letter"), "{shown}");
    }
}
