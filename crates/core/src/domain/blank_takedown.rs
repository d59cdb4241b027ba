//! The takedown that the bus makes for a consumer that cannot get the producer's.
//!
//! It is made from the story's state alone. So it has no text of the story, and every attempt to deliver
//! it has the same bytes. It is archived, but no filter passes it, and it is never a story's last snapshot.

use bytes::Bytes;
use sha2::{Digest as _, Sha256};
use storybus_protocol::StoryType;
use storybus_protocol::id::{CorrelationId, MessageId};

use super::bare_snapshot::BareSnapshot;
use super::message::{Attributes, BLANK_TAKEDOWN_PRODUCER};

/// So many bytes of its id depend only on the story's head.
const BYTES_OF_HEAD: usize = 10;

/// A blank takedown that is ready to be archived and delivered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BlankTakedown {
    /// The digest of its story's id.
    pub story: [u8; 16],
    /// The story's last accepted snapshot, from which it was made.
    pub head: MessageId,
    /// The same for all consumers that get it under one route.
    pub message_id: MessageId,
    /// The story's first, so that it queues behind the earlier snapshots.
    pub correlation_id: CorrelationId,
    /// Its envelope.
    pub body: Bytes,
    /// Its attributes.
    pub attributes: Attributes,
}

/// What tells a blank takedown from the bus's other snapshots.
pub(crate) fn bare_snapshot(story_type: StoryType) -> BareSnapshot {
    BareSnapshot {
        producer: BLANK_TAKEDOWN_PRODUCER,
        story_type,
        slug: "WITHDRAWN",
        headline: "Withdrawn",
    }
}

/// The id of the blank takedown that is made from this head, under this topic and source.
pub(crate) fn blank_takedown_id(head: MessageId, topic: &str, source: &str) -> MessageId {
    let of_head = Sha256::new_with_prefix(BLANK_TAKEDOWN_PRODUCER).chain_update(head.as_bytes());
    let of_route = of_head.clone().chain_update(topic).chain_update([0]);
    let mut id = [0; 16];
    id.copy_from_slice(&of_route.chain_update(source).finalize()[..16]);
    id[..BYTES_OF_HEAD].copy_from_slice(&of_head.finalize()[..BYTES_OF_HEAD]);
    // Version 8 and the variant of RFC 9562, for consumers whose UUID type checks them.
    id[6] = (id[6] & 0x0f) | 0x80;
    id[8] = (id[8] & 0x3f) | 0x80;
    MessageId::from_bytes(id)
}

/// Whether a blank takedown was made from this head. Otherwise its story has changed since.
#[must_use]
pub fn is_made_from(blank: MessageId, head: MessageId) -> bool {
    blank.as_bytes()[..BYTES_OF_HEAD] == blank_takedown_id(head, "", "").as_bytes()[..BYTES_OF_HEAD]
}

/// Whether a message is a blank takedown.
#[must_use]
pub fn is_blank_takedown(attributes: &Attributes) -> bool {
    attributes.producer_id.as_str() == BLANK_TAKEDOWN_PRODUCER
}
