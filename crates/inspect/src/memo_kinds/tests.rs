//! Today's types keep every member of the memos that the releases have stored.

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::*;

include!("../../../../tests/compatibility/released_memos.rs");

#[test]
fn a_released_memo_is_read_whole() {
    for (key, text) in &released_memos() {
        let rewrite = match key.split('/').next().unwrap() {
            "traffic" => rewritten::<Traffic>,
            "notices" => rewritten::<NoticeState>,
            "depth" => rewritten::<Vec<(i64, u64)>>,
            "restricted-stories" => rewritten::<RestrictedStories>,
            "story-index-5" => rewritten::<StoryIndex>,
            // An earlier index can hide a hold, so the bus reads the story's messages again. The core tests
            // the other kinds.
            _ => continue,
        };
        assert_keeps(&serde_json::from_str(text).unwrap(), &rewrite(text), key);
    }
}
