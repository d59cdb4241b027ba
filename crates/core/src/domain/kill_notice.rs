//! The last snapshot of an erased story, which kills it at the consumers.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use storybus_protocol::StoryType;
use storybus_protocol::id::{CorrelationId, MessageId};

use super::bare_snapshot::{BareSnapshot, DEFAULT_TOPIC, SYSTEM, StoryFacts, number_after};
use super::message::Attributes;
use super::time::Millis;

/// The `producer_id` of every notice.
pub const PRODUCER: &str = "p-storybus-erasure";
/// The end of a notice's message id. A queue has only the id when a consumer rejects a message.
const ID_SUFFIX: &[u8; 6] = b"erased";
/// What the ledger has as the last snapshot of an erased story without a published kill.
pub(crate) const TOMBSTONE_HEAD: [u8; 16] = [0; 16];
/// Stored in place of a reason that may quote an erased story.
pub const WITHHELD_REASON: &str = "the reason is not kept, because the story was erased";

/// A snapshot with `story_type: KILLED` and no content.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KillNotice {
    /// The same for every consumer.
    pub message_id: MessageId,
    /// That of the story's last snapshot, so that it is delivered after that one.
    pub correlation_id: CorrelationId,
    /// A JSON number above those of the story's snapshots.
    pub sequence_number: String,
    /// Not before the story's own `updated_at`.
    pub updated_at: Millis,
    /// A topic that passes the same filters as that of the story's last snapshot, if that is known.
    #[serde(default)]
    pub topic: Option<String>,
    /// The source of that snapshot. Filters take it for the kill's, while the envelope names the bus.
    #[serde(default)]
    pub source: Option<String>,
    /// The story's epoch.
    #[serde(default)]
    pub story_epoch: Option<u64>,
}

impl KillNotice {
    /// The notice that follows `highest_number`. `uuid` is random.
    #[must_use]
    pub fn new(
        uuid: [u8; 16],
        correlation_id: CorrelationId,
        highest_number: &str,
        updated_at: Millis,
    ) -> Self {
        Self {
            message_id: kill_notice_id(uuid),
            correlation_id,
            sequence_number: number_after(highest_number),
            updated_at,
            topic: None,
            source: None,
            story_epoch: None,
        }
    }

    /// Its envelope and attributes.
    #[must_use]
    pub fn message(&self, story_id: &str) -> Option<(Bytes, Attributes)> {
        let kind = BareSnapshot {
            producer: PRODUCER,
            story_type: StoryType::Killed,
            slug: "ERASED",
            headline: "Erased",
        };
        kind.message(&StoryFacts {
            message_id: self.message_id,
            correlation_id: self.correlation_id,
            story_id,
            sequence_number: &self.sequence_number,
            updated_at: &self.updated_at.to_rfc3339(),
            story_epoch: self.story_epoch,
            topic: self.topic.as_deref().unwrap_or(DEFAULT_TOPIC),
            source: self.source.as_deref().unwrap_or(SYSTEM),
        })
    }
}

/// The id of a notice. `uuid` is random.
#[must_use]
pub fn kill_notice_id(mut uuid: [u8; 16]) -> MessageId {
    uuid[10..].copy_from_slice(ID_SUFFIX);
    MessageId::from_bytes(uuid)
}

/// The correlation id for the kill of a story whose own is not known. `uuid` is random.
pub(crate) fn invented_correlation(uuid: [u8; 16]) -> CorrelationId {
    CorrelationId::from_bytes(*kill_notice_id(uuid).as_bytes())
}

pub(crate) fn is_invented_correlation(id: &str) -> bool {
    id.parse().is_ok_and(is_kill_notice_id)
}

/// Whether a message is a notice.
#[must_use]
pub fn is_kill_notice(attributes: &Attributes) -> bool {
    attributes.producer_id.as_str() == PRODUCER
}

/// Whether an id is that of a notice. A producer can imitate one, so it must grant nothing.
#[must_use]
pub fn is_kill_notice_id(message_id: MessageId) -> bool {
    message_id.as_bytes().ends_with(ID_SUFFIX)
}

/// Whether a story with this last snapshot has had none from a producer since its erasure.
#[must_use]
pub fn is_head_of_erased(head: MessageId) -> bool {
    *head.as_bytes() == TOMBSTONE_HEAD || is_kill_notice_id(head)
}

/// What an engine stores of a consumer's reason for rejecting this message.
#[must_use]
pub fn storable_reason(message_id: MessageId, reason: &str) -> &str {
    if is_kill_notice_id(message_id) {
        WITHHELD_REASON
    } else {
        reason
    }
}
