//! Today's types keep every member of the memos that the releases have stored.

use std::collections::BTreeMap;
use std::fs;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::*;

const RELEASES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/compatibility/releases");

fn rewritten<T: Serialize + DeserializeOwned>(text: &str) -> Value {
    json!(Memo::<T>::new(String::new(), HOUR).decode(Some(text)))
}

/// A field with a default decodes under any name, so only the value that is written back shows a loss.
fn assert_keeps(old: &Value, new: &Value, path: &str) {
    match old {
        Value::Object(members) => {
            for (name, member) in members {
                let kept = new.get(name);
                assert!(kept.is_some(), "{path} has lost its member {name}");
                assert_keeps(member, &new[name], &format!("{path}/{name}"));
            }
        }
        Value::Array(entries) => {
            for (index, entry) in entries.iter().enumerate() {
                assert_keeps(entry, &new[index], &format!("{path}/{index}"));
            }
        }
        _ => assert_eq!(old, new, "{path}"),
    }
}

#[test]
fn a_released_memo_is_read_whole() {
    let mut memos = BTreeMap::<String, String>::new();
    for release in fs::read_dir(RELEASES).unwrap() {
        // The releases before 0.8.0 have recorded none.
        if let Ok(file) = fs::read(release.unwrap().path().join("memos.json")) {
            memos.append(&mut serde_json::from_slice(&file).unwrap());
        }
    }
    assert!(!memos.is_empty());
    for (key, text) in &memos {
        let rewrite = match Vec::from_iter(key.split('/'))[..] {
            ["traffic", ..] => rewritten::<Traffic>,
            ["reset", ..] => rewritten::<EndedRefusals>,
            ["received" | "released" | "acknowledged" | "recovered", ..] | ["signed-out", "everyone"] => {
                rewritten::<Millis>
            }
            ["depth", ..] => rewritten::<Vec<(i64, u64)>>,
            ["story-index-3", ..] => rewritten::<StoryIndex>,
            // It can hide a hold, so the bus reads the story's messages again.
            ["story-index-2", ..] => continue,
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
