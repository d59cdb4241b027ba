//! Messages in the archive.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use storybus_protocol::id::{CorrelationId, MessageId};

use super::filter::{Filter, TypePattern};
use super::message::{About, Attributes};
use super::time::Millis;

/// A position in a list that an engine keeps, such as the archive or a queue's dead letters. Only
/// the engine reads its text.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Position(pub String);

/// A published message without its body.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Head {
    /// Its position in the archive. A message that was published twice (docs/guarantees.md) has two.
    pub position: Position,
    /// The message id.
    pub message_id: MessageId,
    /// When it was published.
    pub published_at: Millis,
    /// Its attributes.
    pub attributes: Attributes,
    /// What it is about.
    pub about: About,
}

/// A published message with its body.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Archived {
    /// Everything but the body.
    pub head: Head,
    /// The producer's bytes, unchanged.
    pub body: Bytes,
}

impl Archived {
    /// 32 hex digits that change with the bytes. A message id would not do: it can be used again.
    #[must_use]
    pub fn fingerprint(&self) -> String {
        let digest = Sha256::digest(&self.body);
        digest[..16].iter().map(|byte| format!("{byte:02x}")).collect()
    }
}

/// A half-open range of publication times.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimeRange {
    /// Inclusive.
    pub from: Millis,
    /// Exclusive.
    pub to: Millis,
}

/// The order of a list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Order {
    /// As published.
    OldestFirst,
    /// The reverse.
    NewestFirst,
}

/// Selects messages: each list must match. An empty list matches everything.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Selection {
    /// Message types.
    pub types: Vec<TypePattern>,
    /// Digests of `payload.story_id`s (see [`story_digest`](super::record::story_digest)).
    pub stories: Vec<[u8; 16]>,
    /// A message that names no story counts as one of `stories` if it has one of these correlation ids.
    pub event_correlations: Vec<CorrelationId>,
    /// Correlation ids.
    pub correlations: Vec<CorrelationId>,
    /// A consumer's filter.
    pub filter: Filter,
}

impl Selection {
    /// Whether it selects this message.
    #[must_use]
    pub fn matches(&self, attributes: &Attributes, about: &About) -> bool {
        let of_type = || self.types.iter().any(|t| t.matches(&attributes.message_type));
        let correlated = |ids: &[CorrelationId]| {
            attributes
                .correlation_id
                .parse()
                .is_ok_and(|id| ids.contains(&id))
        };
        let of_story = || match about.story {
            Some(story) => self.stories.contains(&story),
            None => correlated(&self.event_correlations),
        };
        (self.types.is_empty() || of_type())
            && (self.stories.is_empty() || of_story())
            && (self.correlations.is_empty() || correlated(&self.correlations))
            && self.filter.matches(attributes)
    }
}

/// The next part of a range.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Part {
    /// The selected messages, in the order of publication.
    pub messages: Vec<Archived>,
    /// How many messages were looked at.
    pub scanned: u64,
    /// The last message that was looked at. The next read continues after it. `None` if there was
    /// none.
    pub last: Option<Position>,
    /// When the last one was published.
    pub last_at: Option<Millis>,
    /// Whether this is the end of the range.
    pub end: bool,
    /// Whether messages were left out because they are damaged or were trimmed.
    pub has_gap: bool,
}

impl Part {
    /// A part without messages.
    #[must_use]
    pub fn empty(end: bool) -> Self {
        Self {
            end,
            ..Self::default()
        }
    }
}
