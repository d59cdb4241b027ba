//! The calls to AWS that a request to a new instance of `publish` causes.

use std::time::Duration;

use serde_json::{Value, json};
use storybus_tests::{Answer, Plan, Stack};

use crate::publish::BINARY;

/// The status, and the calls.
async fn on_a_new_instance(stack: &Stack, event: String) -> (u16, String) {
    let function = stack.function(BINARY, Plan::default()).await;
    let ended = function.invoke(event, Duration::from_secs(15)).await;
    (Answer::of(&ended).unwrap().status, function.calls().join(" "))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_causes_only_the_calls_that_it_needs() {
    let stack = Stack::start(Duration::from_secs(30)).await;
    let id = "00000001-0000-4000-8000-000000000001";
    let event = stack.publish(&Stack::envelope(id, id, "desk.note", &json!({ "text": "one" })));
    let parsed: Value = serde_json::from_str(&event).unwrap();
    let bearer = parsed["headers"]["authorization"].as_str().unwrap();
    let (unsigned, _) = bearer.rsplit_once('.').unwrap();
    let wrongly_signed = format!("{unsigned}.{}", "A".repeat(86));
    let elsewhere = event.replace(&format!("/{}/", stack.workspace), "/w-other/");
    // The three reads are of the signing keys, the client and its workspace.
    for (event, status, calls) in [
        (event.replace(bearer, ""), 401, ""),
        (event.replace(bearer, "Bearer nonsense"), 401, ""),
        (event.replace(bearer, &wrongly_signed), 401, "GetItem"),
        (elsewhere, 403, "GetItem GetItem"),
        (stack.publish("{}"), 400, "GetItem GetItem GetItem"),
        (
            event.clone(),
            202,
            "GetItem GetItem GetItem PutItem Publish UpdateItem",
        ),
        (event.clone(), 200, "GetItem GetItem GetItem PutItem"),
    ] {
        assert_eq!(on_a_new_instance(&stack, event).await, (status, calls.to_owned()));
    }
}
