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
fn an_unfinished_job_is_named_with_the_repair() {
    let repair = "storybus jobs wait j7\n    storybus jobs wait j1\n    storybus replay c1 --latest --wait";
    let (period, latest) = (
        json!({"kind": "replay"}),
        json!({"kind": "replay", "latest": true}),
    );
    let (redrive, current) = (json!({}), json!({"skip_outdated": true}));
    for (words, new, earlier, needs_repair) in [
        (&["replay", "rundown", "--latest"][..], &latest, &period, true),
        (
            &["replay", "rundown", "--latest", "--json"],
            &latest,
            &redrive,
            true,
        ),
        (&["replay", "rundown", "--last", "1h"], &period, &latest, true),
        (&["redrive", "rundown", "--all"], &redrive, &current, true),
        (
            &["redrive", "rundown", "--all", "--skip-outdated"],
            &current,
            &latest,
            false,
        ),
    ] {
        for state in ["queued", "running"] {
            let said = start(words, new, list_of(state, earlier.clone()));
            assert!(said.contains("the job j7") && said.contains("to do"), "{said}");
            let commands = said
                .lines()
                .filter_map(|line| line.split(" --credentials-file").next());
            assert_eq!(
                Vec::from_iter(commands).join("\n").contains(repair),
                needs_repair,
                "{said}"
            );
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
