//! Stories and their messages.

use serde::{Deserialize, Serialize};

use super::members::members;
use super::messages::ConsumerTrace;
use super::story_status::RefusedSnapshot;
use crate::id::{ConnectionId, MessageId};
#[cfg(feature = "schema")]
use crate::schema::ProducerId;
use crate::time::{Millis, rfc3339};

/// A story.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Story {
    /// Its id, if its messages name one.
    pub story_id: Option<String>,
    /// The id of its last accepted snapshot.
    pub head: MessageId,
    /// The snapshot's sequence number: a whole number of any size, as text.
    pub sequence_number: Option<String>,
    /// The snapshot's own time, as sent.
    #[cfg_attr(feature = "schema", schemars(with = "Option<Millis>"))]
    pub updated_at: Option<String>,
    /// The snapshot's story type.
    pub story_type: Option<String>,
    /// The snapshot's headline, cut to 160 bytes with an ellipsis. Not for viewers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub headline: Option<String>,
    /// The first 64 bytes of the snapshot's slug. Not for viewers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub slug: Option<String>,
    /// The snapshot's `lifecycle.phase`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub phase: Option<String>,
    /// The story's first correlation id.
    #[cfg_attr(feature = "schema", schemars(extend("format" = "uuid")))]
    pub correlation_id: String,
    /// When the bus saw it first.
    #[serde(default, with = "rfc3339::option")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<Millis>"))]
    pub begun_at: Option<Millis>,
    /// The producer of its first snapshot, or the one that it was handed over to. Absent if a release
    /// without owners accepted its last snapshot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<ProducerId>"))]
    pub owner: Option<ConnectionId>,
    /// Whether the bus takes its next snapshot as a first one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub reset: bool,
    /// In a list that is filtered by a mark: all its marks. `not_checked` means that the time was too
    /// short to find them all. A story that lacks the wanted mark may have it then.
    /// Elsewhere only `interrupted`, for a kill or a
    /// spike that is not known to be published.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub marks: Vec<String>,
    /// In such a list: the refusal that marks it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refused_snapshot: Option<RefusedSnapshot>,
}

members! {
    /// The new owner of a story.
    HandoverMembers {
        /// A producer of the workspace. Required.
        #[schema(with = "ProducerId", extend("x-create" = "required"))]
        producer_id: String,
    }
}

/// A message of a story.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct StoryMessage {
    /// Its id.
    pub message_id: MessageId,
    /// Its type.
    pub message_type: String,
    /// When it was published.
    #[serde(with = "rfc3339")]
    #[cfg_attr(feature = "schema", schemars(with = "Millis"))]
    pub published_at: Millis,
    /// The producer.
    #[cfg_attr(feature = "schema", schemars(with = "ProducerId"))]
    pub producer_id: ConnectionId,
    /// The system that it came from.
    pub system_id: String,
    /// Its correlation id.
    #[cfg_attr(feature = "schema", schemars(extend("format" = "uuid")))]
    pub correlation_id: String,
    /// The story's id.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub story_id: Option<String>,
    /// Of a snapshot: its sequence number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sequence_number: Option<String>,
}

/// A page of what was published about a story, oldest first.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoryTimeline {
    /// The story.
    #[serde(flatten)]
    pub story: TimelineStory,
    /// The messages.
    pub messages: Vec<StoryMessage>,
    /// Gets the next page, if there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// The story of a timeline.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
#[expect(
    clippy::large_enum_variant,
    reason = "a box would break programs that match on it"
)]
pub enum TimelineStory {
    /// It has a snapshot.
    Known(Story),
    /// There are only messages about it.
    Named {
        /// Its id.
        story_id: String,
    },
}

/// A message of a story, with its deliveries and what it changed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct StoryEvent {
    /// The message.
    pub message: StoryMessage,
    /// Where it is, for each consumer.
    pub consumers: Vec<ConsumerTrace>,
    /// Of a snapshot: its `lifecycle.phase`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub phase: Option<String>,
    /// Of a snapshot: the one before it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous: Option<MessageId>,
    /// The first eight changes since that snapshot, with the first 2,000 bytes of each value. Empty for viewers.
    pub changes: Vec<Change>,
    /// Whether there are more changes.
    pub more_changes: bool,
}

/// What changed from one payload to another.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Difference {
    /// The first 200 changes.
    pub changes: Vec<Change>,
    /// Whether there are more.
    pub more: bool,
    /// The lists whose entries have ids and a new order. Each value is a JSON array of the ids that both lists have.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub reordered: Vec<Change>,
}

/// A value that was added, changed or removed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Change {
    /// The names that lead to it. An entry of a list is named by its id, such as its `asset_id`.
    pub path: Vec<String>,
    /// Its former value, as JSON text. Absent if it was added.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub before: Option<String>,
    /// Its new value, as JSON text. Absent if it was removed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<String>,
}

/// What the API, the command line and the console say about a reset.
pub const RESET_NOTE: &str = "The bus takes the story's next snapshot as a first one, and gives it a higher story_epoch. \
    That snapshot may drop assets, or undo a kill. \
    The libraries' inboxes follow that. Other consumers that keep the highest \
    sequence_number need a reset of their own, or they ignore snapshots with lower numbers.";

/// What the command line and the console say before an erasure.
pub const ERASURE_NOTE: &str = "Its messages leave the archive, the queues and the dead letters for good, and the bus refuses its \
    snapshots. Consumers get a last snapshot that kills it. Backups, consumers' copies and messages in an \
    SQS queue are out of reach. Take a new backup afterwards: a restore from an older one brings the story back.";

/// What an operator should know before the dismissal of a story's refusals.
pub const DISMISSAL_NOTE: &str = "This ends the warnings and alerts for all refusals of this story so far, from every producer. \
    The story stays as it is, so make sure that no refused kill was meant. A later refusal warns again.";

/// The answer to a dismissal of a story's refusals.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct RefusalsDismissed {
    /// The story.
    pub story_id: String,
}

/// The answer to a reset of a story.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct StoryReset {
    /// The story.
    pub story_id: String,
    /// What consumers must do, for people.
    pub note: String,
}

/// The answer to a handover of a story.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct StoryOwner {
    /// The story.
    pub story_id: String,
    /// The producer that it belongs to now.
    #[cfg_attr(feature = "schema", schemars(with = "ProducerId"))]
    pub owner: ConnectionId,
}

impl RefusalsDismissed {
    /// The answer for this story.
    #[must_use]
    pub fn new(story_id: String) -> Self {
        Self { story_id }
    }
}

impl StoryReset {
    /// The answer for this story, with [`RESET_NOTE`].
    #[must_use]
    pub fn new(story_id: String) -> Self {
        let note = RESET_NOTE.to_owned();
        Self { story_id, note }
    }
}

impl StoryOwner {
    /// The answer for this story.
    #[must_use]
    pub fn new(story_id: String, owner: ConnectionId) -> Self {
        Self { story_id, owner }
    }
}

/// What the console and the command line advise if the interrupted message is not sent again.
pub const WITHOUT_RETRY_NOTE: &str = "A producer must send a new snapshot with a higher number. After an interrupted \
    kill or spike, that must be one too. If the bus refuses it for missing assets or members, reset the story first. \
    After a reset the bus begins a new epoch, and takes any snapshot, even one that undoes a kill.";

/// The longest `story_id` that is kept to be shown, in bytes.
pub const MAX_STORY_ID: usize = 1024;
