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

/// With a wrong prefix, the gateway knows no route and calls `publish`, which cuts the prefix off.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_routes_of_other_functions_get_404_and_cause_no_call() {
    let stack = Stack::start(Duration::from_secs(30)).await;
    for (method, path, status) in [
        ("POST", "/graphics/v1/oauth/token", 404),
        ("GET", "/graphics/v1/.well-known/jwks.json", 404),
        ("GET", "/graphics/v1/tenants/w1/consumers/c1/messages", 404),
        ("GET", "/graphics/v1/admin/tenants", 404),
        ("GET", "/bus/v1/openapi.json", 200),
        ("GET", "/v1/oauth/token", 405),
    ] {
        let mut event: Value = serde_json::from_str(&stack.publish("{}")).unwrap();
        event["rawPath"] = json!(path);
        event["requestContext"]["domainName"] = json!("bus.example.org");
        event["requestContext"]["http"]["method"] = json!(method);
        let answer = on_a_new_instance(&stack, event.to_string()).await;
        assert_eq!(answer, (status, String::new()), "{method} {path}");
    }
}
