//! Recognises a message that takes a story down.

use serde::{Deserialize, Serialize};
use storybus_protocol::StoryType;

/// A snapshot that kills or spikes its story. Consumers that do not get it keep showing the story.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct StoryTakedown {
    /// The story that it takes down.
    pub story_id: String,
    /// `KILLED` or `SPIKED`.
    pub story_type: StoryType,
}

#[derive(Deserialize)]
struct Envelope {
    message_type: String,
    payload: StoryTakedown,
}

impl StoryTakedown {
    /// Reads a message's bytes, which may be anything.
    pub(crate) fn read(message: &[u8]) -> Option<Self> {
        let envelope: Envelope = serde_json::from_slice(message).ok()?;
        let is_takedown =
            envelope.message_type == "story.context" && envelope.payload.story_type.is_takedown();
        is_takedown.then_some(envelope.payload)
    }
}
