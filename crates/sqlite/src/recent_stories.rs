//! The stories that were published last, so that their next snapshot needs no read.
//!
//! An entry may be out of date: the transaction that relies on it checks its version.

use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};

use storybus_core::domain::record::{Story, StoryKey};

/// About how much memory the entries may take: some thousand stories.
const MOST_BYTES: usize = 8 * 1024 * 1024;
/// What an entry takes besides its state.
const ENTRY_BYTES: usize = 512;

#[derive(Default)]
pub(crate) struct RecentStories(Mutex<Entries>);

#[derive(Default)]
struct Entries {
    stories: HashMap<StoryKey, (Story, usize)>,
    bytes: usize,
}

impl RecentStories {
    pub(crate) fn get(&self, key: &StoryKey) -> Option<Story> {
        let entries = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        entries.stories.get(key).map(|(story, _)| story.clone())
    }

    /// When it is full it begins again, which costs each live story one read.
    pub(crate) fn insert(&self, key: StoryKey, story: Story, state_bytes: usize) {
        let mut entries = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if entries.bytes > MOST_BYTES {
            *entries = Entries::default();
        }
        let bytes = state_bytes + ENTRY_BYTES;
        entries.bytes += bytes;
        if let Some((_, replaced)) = entries.stories.insert(key, (story, bytes)) {
            entries.bytes -= replaced;
        }
    }
}
