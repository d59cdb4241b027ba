//! A replay or a redrive that starts while another job of its consumer runs.

use serde_json::{Value, json};

use super::run;
use super::scripted::{Script, Turn, refusal};
use super::unlucky::job;

/// Starts a job while the bus lists this one, and returns what the command says.
fn start(words: &[&str], new: &Value, listed: Turn) -> String {
    let started = format!("POST /v1/admin/tenants/w1/consumers/c1/{}s", words[0]);
    let script = Script::new(&[
        (&started, &[job("queued", new)]),
        ("GET /v1/admin/tenants/w1/jobs?limit=1000", &[listed]),
    ]);
    let (code, out, err) = run(&script.home, words);
    assert_eq!(code, 0, "{out}{err}");
    err
}

/// A list with the job `j7`.
fn list_of(state: &str, mut members: Value) -> Turn {
    members["job_id"] = json!("j7");
    match job(state, &members) {
        Turn::Answer(status, body) => Turn::Answer(status, format!(r#"{{"jobs":[{body}]}}"#)),
        other => other,
    }
}

#[test]
fn an_unfinished_job_is_named() {
    let (replay, redrive) = (json!({"kind": "replay"}), json!({}));
    for (words, new, earlier) in [
        (&["replay", "rundown", "--last", "1h"][..], &replay, &redrive),
        (&["replay", "rundown", "--last", "1h", "--json"], &replay, &replay),
        (&["redrive", "rundown", "--all"], &redrive, &replay),
    ] {
        for state in ["queued", "running"] {
            let said = start(words, new, list_of(state, earlier.clone()));
            assert!(said.contains("the job j7") && said.contains("to do"), "{said}");
        }
    }
}

#[test]
fn other_jobs_and_a_list_that_fails_cause_no_warning() {
    for listed in [
        list_of("done", json!({})),
        list_of("cancelled", json!({})),
        list_of("failed", json!({})),
        list_of("running", json!({"consumer": "c2"})),
        Turn::Answer(403, refusal("operator.not_registered", "no")),
    ] {
        let latest = json!({"kind": "replay", "latest": true});
        assert_eq!(start(&["replay", "rundown", "--latest"], &latest, listed), "");
    }
}
