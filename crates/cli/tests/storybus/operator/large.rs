//! Lists and queues of ten times the usual size, and work that takes the bus long.

use std::time::Duration;

use serde_json::{Value, json};

use super::scripted::{Script, TIME, Turn, dead_letter, message_id, producer};
use super::{done, json};
use crate::bus::wait_for;
use crate::verbs::command;

/// What a command prints. It has to end within the time that [`wait_for`] gives.
fn ends(script: &Script, words: &[&str]) -> String {
    let out = script.home.path("listed");
    let (noun, rest) = words.split_first().unwrap();
    let mut child = command(&script.home, noun)
        .args(rest)
        .stdout(std::fs::File::create(&out).unwrap())
        .spawn()
        .unwrap();
    let ended = wait_for("end of the list", || child.try_wait().unwrap());
    assert!(ended.success());
    std::fs::read_to_string(out).unwrap()
}

#[test]
fn a_table_takes_time_in_proportion_to_its_rows() {
    const ROWS: usize = 100_000;
    let stories: Vec<Value> = (0..ROWS)
        .map(|n| {
            json!({"story_id": format!("story-{n}"), "story_type": "ACTIVE", "sequence_number": n.to_string(),
            "head": message_id(1), "correlation_id": "k"})
        })
        .collect();
    let producers: Vec<Value> = (0..5_000)
        .map(|n| producer(&format!("p{n}"), &format!("producer {n}")))
        .collect();
    let entries: Vec<Value> = (0..ROWS)
        .map(|n| json!({"time": TIME, "status": 202, "producer_id": format!("p{}", n % 5_000)}))
        .collect();
    let script = Script::new(&[
        (
            "GET /v1/admin/tenants/w1/stories?limit=1000",
            &[json!({ "stories": stories }).into()],
        ),
        (
            "GET /v1/admin/tenants/w1/producers?limit=1000",
            &[json!({ "producers": producers }).into()],
        ),
        (
            "GET /v1/admin/tenants/w1/activity?limit=1000",
            &[json!({ "activity": entries }).into()],
        ),
    ]);
    let out = ends(&script, &["stories", "list", "--all"]);
    assert_eq!(out.lines().count(), ROWS + 1);
    assert!(out.lines().last().unwrap().starts_with("story-99999"));
    let out = ends(&script, &["activity", "--all"]);
    assert!(out.lines().count() > ROWS && out.contains("producer 4999"));
}

#[test]
fn a_purge_that_takes_long_is_waited_for() {
    // Longer than any other request may take.
    let slow = Turn::Slow(Duration::from_secs(17), json!({"purged": 600_000}).to_string());
    let script = Script::new(&[("POST /v1/admin/tenants/w1/consumers/c1/purge", &[slow])]);
    let out = done(&script.home, &["queue", "purge", "c1", "--yes"]);
    assert!(out.contains("600000 messages"), "{out}");
}

#[test]
fn a_dead_letter_is_asked_for_by_its_id() {
    const ID: &str = "0199b3d0-1111-7000-8000-00000000ABCD";
    let letter = dead_letter(&ID.to_lowercase());
    let route = format!("GET /v1/admin/tenants/w1/consumers/c1/dead-letters?max=100&message_id={ID}");
    let script = Script::new(&[(&route, &[json!({ "messages": [letter] }).into()])]);
    assert_eq!(
        json(&script.home, &["dead-letters", "show", "c1", ID])["message_id"],
        ID.to_lowercase()
    );
}
