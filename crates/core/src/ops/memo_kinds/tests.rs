//! Today's types keep every member of the memos that the releases have stored.

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::*;

include!("../../../../../tests/compatibility/released_memos.rs");

#[test]
fn a_released_memo_is_read_whole() {
    for (key, text) in &released_memos() {
        let rewrite = match Vec::from_iter(key.split('/'))[..] {
            ["reset", ..] => rewritten::<EndedRefusals>,
            ["received" | "released" | "acknowledged", ..] => rewritten::<CallTimes>,
            ["signed-out", "everyone"] => rewritten::<Millis>,
            // The bus no longer reads it.
            ["recovered", ..] => continue,
            // `storybus-inspect` tests its own.
            ["traffic" | "depth" | "notices" | "restricted-stories", ..] => continue,
            [kind, ..] if kind.starts_with("story-index-") => continue,
            ["resend", ..] => rewritten::<ResendReport>,
            ["reordered-events", ..] => rewritten::<ReorderSearch>,
            ["ticket", ..] => rewritten::<StoredTicket>,
            ["push-receives" | "push-instances", ..] => rewritten::<u32>,
            ["push", ..] => rewritten::<EndpointState>,
            ["push-waiting", ..] => rewritten::<WaitingMessage>,
            ["push-order", _] => rewritten::<String>,
            ["push-order", _, _] => rewritten::<PlacedOrder>,
            ["push-log", ..] => rewritten::<Vec<PushAttempt>>,
            ["erased", ..] => rewritten::<bool>,
            // Plain texts.
            ["deleted" | "signed-out" | "form", ..] => continue,
            // Those of the engine for AWS, which the recording of a stack covers.
            [
                "dead-letter-order" | "failing" | "repeated" | "repeated-message" | "repeated-deleted",
                ..,
            ] => continue,
            _ => unreachable!("add the type of {key} to this test"),
        };
        assert_keeps(&serde_json::from_str(text).unwrap(), &rewrite(text), key);
    }
}
