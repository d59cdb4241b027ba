//! What happens at the bus, for operators.

use serde::{Deserialize, Serialize};
use storybus_protocol::admin::RulePath;
use storybus_protocol::id::{ConnectionId, WorkspaceId};
use storybus_protocol::rule::{self, About, Fault, Retry};
use storybus_protocol::{StoryType, Violation};

use super::refusal::RefusalKind;
use super::time::Millis;

/// A publish that was refused: who, what about, why. Never its payload.
///
/// What is told of the message is as it was sent, checked or not, and cut at [`MAX_TEXT`] characters.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RefusedPublish {
    /// When.
    pub at: Millis,
    /// The producer's workspace.
    pub workspace: WorkspaceId,
    /// The producer.
    pub producer: ConnectionId,
    /// What kind of refusal.
    pub kind: RefusalKind,
    /// The rules, each once, in the order of the answer; at most [`MAX_RULES`].
    pub rules: Vec<String>,
    /// Where the first [`MAX_PATHS`] violations are.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub paths: Vec<RulePath>,
    /// The first [`MAX_PATHS`] violations with their sentences, which name members and never quote a value.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub violations: Vec<Violation>,
    /// Whether it had more violations than those.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_more_violations: bool,
    /// The envelope's `message_id`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message_id: Option<String>,
    /// Its `message_type`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message_type: Option<String>,
    /// Its `correlation_id`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub correlation_id: Option<String>,
    /// Its `originating_system.system_id`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub system_id: Option<String>,
    /// Its `payload.story_id`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub story_id: Option<String>,
    /// Whether it is a snapshot that a newer one has replaced.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_outdated: bool,
    /// Its `payload.story_type`, if that ends a story.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ending: Option<StoryType>,
    /// How many earlier refusals of its producer, by the same rules, have
    /// [no entry of their own](super::refusal_fold).
    #[serde(default, skip_serializing_if = "is_zero")]
    pub folded: u64,
}

fn is_zero(number: &u64) -> bool {
    *number == 0
}

impl RefusedPublish {
    /// How many refusals it stands for.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.folded.saturating_add(1)
    }

    /// The id of the story that it marks, if it is a snapshot that consumers lack.
    #[must_use]
    pub fn marked_story(&self) -> Option<&str> {
        let is_snapshot = self.message_type.as_deref() == Some("story.context");
        (self.story_id.as_deref()).filter(|_| is_snapshot && self.lasting_rule().is_some())
    }

    /// Its first rule, if consumers lack news until someone acts. A retry mends other refusals, or
    /// consumers have a newer snapshot.
    #[must_use]
    pub fn lasting_rule(&self) -> Option<&str> {
        let first = self.rules.first().filter(|_| !self.is_outdated)?;
        // Consumers are meant to lack a late event of an erased story.
        if first == rule::STORY_ERASED && self.message_type.as_deref() != Some("story.context") {
            return None;
        }
        let passes = |about: &About| about.retry != Retry::No || about.fault == Fault::Nobody;
        (!rule::about(first).is_some_and(passes)).then_some(first)
    }
}

/// The most rules of one entry.
pub const MAX_RULES: usize = 20;
/// The most characters of a text of an entry.
pub const MAX_TEXT: usize = 256;
/// The most characters of a sentence of an entry.
pub const MAX_SENTENCE: usize = 400;
/// The most paths of one entry.
pub const MAX_PATHS: usize = 5;
