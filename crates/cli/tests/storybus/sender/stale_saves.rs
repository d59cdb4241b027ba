//! The desk's pending snapshots, after another system has taken the number of the first.

use serde_json::{Value, json};

use super::resend::change_outbox;
use super::restored_bus::{log_in, run};
use super::{as_producer, id, states};
use crate::client::snapshot;
use crate::verbs::{command, told, with_bus};

fn with_gate(mut envelope: Value) -> Value {
    envelope["payload"]["editorial_gates"] =
        json!([{"gate_id": "legal-1", "gate_type": "LEGAL", "status": "PENDING"}]);
    envelope
}

#[test]
fn only_a_save_that_would_remove_another_systems_gate_is_refused() {
    let (home, bus) = with_bus(&["--demo"]);
    let mut update = command(&home, "producers");
    update.args(["update", bus.text("/producer/client_id")]);
    update.args(["--system-id", "demo-ncs", "--system-id", "legal"]);
    let (code, _, err) = told(&update.output().unwrap());
    assert_eq!(code, 0, "{err}");
    run(&home, &["outbox", "migrate"]);
    let mut expected = Vec::new();
    for (story, state) in [
        ("stale", "refused"),
        ("merged", "delivered"),
        ("killed", "delivered"),
        ("nothing-added", "delivered"),
        ("own-gate", "delivered"),
        ("in-doubt", "delivered"),
    ] {
        let (mut theirs, mut follower) = (with_gate(snapshot(story, 2)), snapshot(story, 3));
        theirs["originating_system"]["system_id"] = json!("legal");
        match story {
            "merged" => follower = with_gate(follower),
            "killed" => {
                follower["payload"]["story_type"] = json!("KILLED");
                follower["payload"].as_object_mut().unwrap().remove("lifecycle");
            }
            "nothing-added" => theirs["payload"]["editorial_gates"] = json!([]),
            "own-gate" => theirs["originating_system"]["system_id"] = json!("demo-ncs"),
            _ => {}
        }
        if story != "merged" {
            follower["payload"]["editorial_gates"] = json!([]);
        }
        assert_eq!(log_in(&home, &bus, "producer").publish(&theirs).status, 202);
        for envelope in [&snapshot(story, 2), &follower] {
            let values = format!("'bus', '{}', '{story}', '{envelope}'", id(envelope));
            let insert =
                format!("INSERT INTO sender_log (target, key, order_group, payload) VALUES ({values})");
            change_outbox(&home, &insert);
        }
        expected.extend(["refused", state]);
    }
    change_outbox(
        &home,
        "UPDATE sender_log SET unsure_since = enqueued_at WHERE id = (SELECT max(id) FROM sender_log)",
    );
    let mut relay = as_producer(&home, &["relay", "--no-listen", "--until-empty"]);
    let (_, _, log) = told(&relay.output().unwrap());
    assert_eq!(states(&home), expected, "{log}");
    assert!(log.contains("legal-1"), "{log}");
}
