//! What a story's state keeps, so that a takedown can reach every consumer that may have the story.

use serde::{Deserialize, Serialize};
use storybus_protocol::admin::Takedown;
use storybus_protocol::id::MessageId;
use storybus_protocol::time::Millis;

/// The most characters of a route's topic. No filter has a longer prefix.
const MAX_TOPIC: usize = 256;

/// The topic and the source of a snapshot, by which filters choose it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Route {
    /// The beginning of the envelope's `topic`.
    #[serde(rename = "t")]
    pub topic: String,
    /// The envelope's `originating_system.system_id`.
    #[serde(rename = "s")]
    pub source: String,
    /// When the story's first snapshot with this route was recorded.
    #[serde(rename = "a")]
    pub since: Millis,
}

impl Route {
    /// The route of a snapshot that is recorded at this time.
    pub fn new(topic: &str, source: &str, since: Millis) -> Self {
        Self {
            topic: cut(topic).to_owned(),
            source: source.to_owned(),
            since,
        }
    }

    pub(super) fn is(&self, topic: &str, source: &str) -> bool {
        self.topic == cut(topic) && self.source == source
    }

    pub(super) fn weight(&self) -> usize {
        32 + self.topic.len() + self.source.len()
    }
}

fn cut(topic: &str) -> &str {
    let end = topic.char_indices().nth(MAX_TOPIC);
    end.map_or(topic, |(end, _)| &topic[..end])
}

/// A story's last kill or spike, unless a live snapshot has followed it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StandingTakedown {
    /// Whether it is a kill or a spike.
    #[serde(rename = "k")]
    pub kind: Takedown,
    /// Its message.
    #[serde(rename = "i")]
    pub message_id: MessageId,
    /// Its own route, with the time at which it was recorded.
    #[serde(rename = "r")]
    pub route: Route,
    /// Set once the story was archived after it.
    #[serde(rename = "v", default, skip_serializing_if = "Option::is_none")]
    pub(super) archivings: Option<Archivings>,
}

/// The archivings that have followed a takedown. Each may bring the story to further consumers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Archivings {
    /// When the first was recorded.
    #[serde(rename = "a")]
    pub(super) since: Millis,
    /// How many routes they have used. Those are the story's last ones.
    #[serde(rename = "n")]
    pub(super) routes: usize,
}
