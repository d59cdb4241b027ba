//! Finding one message, freeing its story and sending it again.

use std::process::Command;

use serde_json::{Value, json};

use super::{done, fails, json, run, text};
use crate::bus::{BINARY, Bus, Home, wait_for};
use crate::client::snapshot;
use crate::verbs::{told, with_bus};

/// Runs a command with the consumer's own credentials, and returns what it prints.
fn as_consumer(home: &Home, bus: &Bus, words: &[&str]) -> String {
    let mut command = Command::new(BINARY);
    command.args(words).env_clear().env("HOME", home.folder.path());
    command.env("STORYBUS_URL", bus.text("/base_url"));
    command.env("STORYBUS_CLIENT_ID", bus.text("/consumer/client_id"));
    command.env("STORYBUS_CLIENT_SECRET", bus.text("/consumer/client_secret"));
    let (code, out, err) = told(&command.output().unwrap());
    assert_eq!(code, 0, "{words:?}: {out}{err}");
    out + &err
}

#[test]
fn from_a_word_to_the_message_that_holds_back_its_story() {
    let (home, bus) = with_bus(&["--demo"]);
    let (tenant, consumer) = (bus.text("/tenant"), bus.text("/consumer/client_id"));
    done(&home, &["consumers", "create", "links", "--type", "link.*"]);
    let mut producer = bus.log_in(&bus.credentials, "producer");
    let mut reader = bus.log_in(&bus.credentials, "consumer");
    let sent = [1, 2].map(|n| snapshot("s", n));
    for message in &sent {
        assert_eq!(producer.publish(message).status, 202);
    }
    let [first, second] = sent.each_ref().map(|it| text(it, "/message_id"));
    reader.get(&format!(
        "/v1/tenants/{tenant}/consumers/{consumer}/messages?max=1&visibility=600"
    ));

    let lines = done(&home, &["message", "list", "--last", "1h"]);
    let listed = lines
        .lines()
        .map(|line| serde_json::from_str::<Value>(line).unwrap()["envelope"].take());
    assert_eq!(Vec::from_iter(listed), sent);
    assert_eq!(
        done(&home, &["message", "list", "--last", "1h", "--type", "link.*"]),
        ""
    );
    fails(&home, &["message", "list"], 2, &["--from", "--last", "--message"]);

    let shown = done(&home, &["message", "show", second]);
    assert!(shown.contains(&format!("waits behind {first}")), "{shown}");
    assert!(
        shown.contains("the message types of its filter leave out this type"),
        "{shown}"
    );
    let shown = done(&home, &["message", "show", first]);
    assert!(
        shown.contains(&format!("storybus message dead-letter {consumer} {first}")),
        "{shown}"
    );
    fails(
        &home,
        &["message", "dead-letter", consumer, second],
        3,
        &["has not received this message"],
    );
    let freed = as_consumer(&home, &bus, &["message", "dead-letter", first]);
    assert!(freed.contains("its story goes on"), "{freed}");
    assert_eq!(reader.drain(tenant, consumer).len(), 1);
    let own = as_consumer(&home, &bus, &["queue"]);
    assert!(own.contains("storybus dead-letters list"), "{own}");

    fails(
        &home,
        &["redrive", consumer, "--message", second, "--wait"],
        8,
        &["storybus replay"],
    );
    let (code, out, err) = run(&home, &["replay", consumer, "--message", second, "--wait"]);
    assert!(code == 0 && err.contains("inbox"), "{out}{err}");
    assert_eq!(reader.drain(tenant, consumer).len(), 1);
}

#[test]
fn status_names_a_story_whose_kill_was_refused() {
    let (home, bus) = with_bus(&["--demo"]);
    let mut producer = bus.log_in(&bus.credentials, "producer");
    assert_eq!(producer.publish(&snapshot("trial", 1)).status, 202);
    let mut kill = snapshot("trial", 2);
    kill["payload"]["story_type"] = json!("KILLED");
    kill["payload"]["desk"] = json!("sport");
    assert_eq!(producer.publish(&kill).status, 400);
    assert_eq!(producer.publish(&snapshot("ferry", 1)).status, 202);
    let story = wait_for("the mark", || json(&home, &["status"])["stories"].get(0).cloned());
    assert_eq!(
        (text(&story, "/story_id"), text(&story, "/hints/0/code")),
        ("trial", "kill_refused")
    );
    let list = done(&home, &["stories", "list", "--mark", "kill_refused"]);
    assert!(list.contains("trial") && !list.contains("ferry"), "{list}");
}

#[test]
fn apply_says_that_a_new_endpoint_has_a_new_signing_secret() {
    let (home, _bus) = with_bus(&["--demo", "--push-allow", "127.0.0.1/32"]);
    done(
        &home,
        &["consumers", "create", "web", "--push", "http://127.0.0.1:9/hook"],
    );
    std::fs::write(home.path("bus.yaml"), done(&home, &["export"])).unwrap();
    let notes = || run(&home, &["apply", "bus.yaml"]).2;
    assert!(!notes().contains("signing secret"));
    done(&home, &["consumers", "delete", "web", "--yes"]);
    let said = notes();
    assert!(
        said.contains("a new signing secret") && said.contains("--push"),
        "{said}"
    );
}
