//! The ids of the messages that are built from saves.
//!
//! They all end alike. So a relay that hears of a refusal knows without a query that a save will report it, or cure it.

use storybus_protocol::id::MessageId;
use uuid::Uuid;

use crate::keys::Namespace;
use crate::ports::Random;

const ENDING: [u8; 4] = *b"save";
const EVENTS: Uuid = Uuid::from_u128(0x7d1e_52a4_90c3_4b6f_8e2a_6576_656e_7473);

/// Whether this key of `sender_log` belongs to a message that was built from a save.
#[must_use]
pub fn is_message_of_save(key: &str) -> bool {
    Uuid::try_parse(key).is_ok_and(|id| id.as_bytes().ends_with(&ENDING))
}

/// An event gets the same id in every outbox, so that the bus recognises it after a loss.
pub(super) fn event_id(save_key: &str) -> MessageId {
    let mut bytes = *Namespace::of_uuid(EVENTS).message_id(&[save_key]).as_bytes();
    set_ending(&mut bytes);
    MessageId::from_bytes(bytes)
}

/// The randomness for a snapshot's id. Each build needs a new id, because its content may differ.
pub(super) struct SnapshotIdRandom<'a>(pub(super) &'a dyn Random);

impl Random for SnapshotIdRandom<'_> {
    fn fill(&self, bytes: &mut [u8]) {
        self.0.fill(bytes);
        set_ending(bytes);
    }
}

fn set_ending(bytes: &mut [u8]) {
    if let Some(last) = bytes.last_chunk_mut() {
        *last = ENDING;
    }
}
