//! The story epochs of the received messages that this process holds.
//!
//! An inbox is given only a message's envelope, which has no epoch, and finds it here. Only snapshots of
//! stories that were reset have an entry, and it goes with the last clone of its message.

use std::collections::BTreeMap;
#[cfg(feature = "http")]
use std::collections::btree_map::Entry;
use std::sync::{Mutex, MutexGuard, PoisonError};

use storybus_protocol::id::MessageId;

/// The epoch of each message, and how many receives of it are held.
type Epochs = BTreeMap<MessageId, (u64, usize)>;

fn epochs() -> MutexGuard<'static, Epochs> {
    static EPOCHS: Mutex<Epochs> = Mutex::new(BTreeMap::new());
    EPOCHS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The `story_epoch` of a received [`Message`](crate::Message) that has not been dropped yet.
#[must_use]
pub fn held_story_epoch(message_id: MessageId) -> Option<u64> {
    epochs().get(&message_id).map(|(epoch, _)| *epoch)
}

/// Keeps a message's epoch known.
#[cfg(feature = "http")]
pub(crate) struct HeldEpoch(MessageId);

#[cfg(feature = "http")]
impl HeldEpoch {
    pub(crate) fn new(envelope: &str, epoch: u64) -> Option<Self> {
        let message_id = crate::message_id_of(envelope.as_bytes())?.parse().ok()?;
        let mut epochs = epochs();
        let held = epochs.entry(message_id).or_default();
        *held = (epoch, held.1 + 1);
        Some(Self(message_id))
    }
}

#[cfg(feature = "http")]
impl Drop for HeldEpoch {
    fn drop(&mut self) {
        if let Entry::Occupied(mut held) = epochs().entry(self.0) {
            held.get_mut().1 -= 1;
            if held.get().1 == 0 {
                held.remove();
            }
        }
    }
}
