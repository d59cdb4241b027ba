//! The words and the next steps that the command line makes of a consumer's health.

use serde_json::{Value, json};

use super::done;
use super::scripted::{Script, TIME, message_id};

/// What `queue` prints for a consumer with 900 messages, whose health has these further members.
fn printed(members: Value) -> String {
    let queue = json!({"visible": 899, "in_flight": 1, "dead_lettered": 0, "oldest_age_seconds": 300});
    let mut health =
        json!({"client_id": "c1", "tenant": "w1", "name": "rundown", "queue": queue, "depth": []});
    health
        .as_object_mut()
        .unwrap()
        .extend(members.as_object().unwrap().clone());
    let script = Script::new(&[
        ("GET /v1/admin/tenants/w1/consumers/c1/queue", &[queue.into()]),
        ("GET /v1/admin/tenants/w1/consumers/c1/health", &[health.into()]),
    ]);
    done(&script.home, &["queue", "c1"])
}

fn failing(pattern: &str) -> Value {
    json!({"client_id": "c1", "message_id": message_id(1), "attempts": 3, "pattern": pattern})
}

#[test]
fn a_blocked_consumer_leads_to_its_message_with_the_bus_s_advice() {
    let oldest = json!({"message_id": message_id(1), "receive_count": 3});
    for (failing, words) in [
        (failing("among_successes"), "keeps failing while others succeed"),
        (failing("nothing_succeeds"), "give up no message during an outage"),
        (failing("held"), "hangs or works for long"),
        (failing("awaits_retry"), "Wait for its next attempt"),
        (failing("known to a newer bus"), "Wait for its next attempt"),
    ] {
        let said = printed(json!({"problems": ["not_acknowledging"], "oldest": oldest, "failing": failing}));
        assert!(said.contains(words), "{said}");
        assert!(
            said.contains(&format!("storybus message show {}", message_id(1))),
            "{said}"
        );
    }
}

#[test]
fn a_consumer_that_is_behind_gets_the_remedy_and_the_trend() {
    let depth = json!([{"at": TIME, "messages": 10}]);
    let active = json!({"state": "active", "failures": 0});
    for (problem, push) in [("not_reading", Value::Null), ("push_stalled", active)] {
        let said = printed(json!({"problems": [problem], "behind": true, "push": push, "depth": depth}));
        for words in ["behind, oldest 5", "concurrency", "its queue grows"] {
            assert!(said.contains(words), "{words}: {said}");
        }
    }
}

#[test]
fn an_endpoint_that_fails_every_request_does_not_fail_for_some() {
    let push = json!({"state": "retrying", "failures": 4, "last_failure": {"at": TIME, "message_id": message_id(1), "status": 503}});
    for (pattern, words) in [
        ("nothing_succeeds", "has failed every recent request"),
        ("among_successes", "fails for some messages"),
    ] {
        let said = printed(json!({"problems": ["push_stalled"], "push": push, "failing": failing(pattern)}));
        assert!(said.contains(words) && !said.contains("concurrency"), "{said}");
    }
}
