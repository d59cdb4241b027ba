//! The story epochs of the snapshots that this process has received.
//!
//! An inbox is given only a message's envelope, which has no epoch, and finds it here. Only snapshots of
//! stories that were reset have an entry. It outlasts the message, because a program may pass the envelope
//! to a task that is behind the loop.

use std::collections::BTreeMap;
#[cfg(feature = "http")]
use std::collections::btree_map::Entry;
use std::sync::{Mutex, MutexGuard, PoisonError};

use storybus_protocol::id::MessageId;

/// The epochs of dropped messages are forgotten a generation at a time.
#[cfg(feature = "http")]
const GENERATION: usize = 100_000;

struct Epochs {
    held: BTreeMap<MessageId, Held>,
    /// Of dropped messages.
    recent: BTreeMap<MessageId, u64>,
    older: BTreeMap<MessageId, u64>,
}

struct Held {
    epoch: u64,
    #[cfg(feature = "http")]
    receives: usize,
}

fn epochs() -> MutexGuard<'static, Epochs> {
    static EPOCHS: Mutex<Epochs> = Mutex::new(Epochs {
        held: BTreeMap::new(),
        recent: BTreeMap::new(),
        older: BTreeMap::new(),
    });
    EPOCHS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The `story_epoch` of a received [`Message`](crate::Message) that the program still holds, or that is
/// among the last 100,000 with an epoch that it has dropped.
#[must_use]
pub fn held_story_epoch(message_id: MessageId) -> Option<u64> {
    let epochs = epochs();
    let held = epochs.held.get(&message_id).map(|held| &held.epoch);
    held.or_else(|| epochs.recent.get(&message_id))
        .or_else(|| epochs.older.get(&message_id))
        .copied()
}

/// Keeps a message's epoch known.
#[cfg(feature = "http")]
pub(crate) struct HeldEpoch(MessageId);

#[cfg(feature = "http")]
impl HeldEpoch {
    /// Without an epoch it forgets an earlier one: another bus can deliver the same message.
    pub(crate) fn new(envelope: &str, epoch: Option<u64>) -> Option<Self> {
        if epoch.is_none() && !has_dropped_epochs() {
            return None;
        }
        let message_id = crate::message_id_of(envelope.as_bytes())?.parse().ok()?;
        let mut epochs = epochs();
        epochs.recent.remove(&message_id);
        epochs.older.remove(&message_id);
        let epoch = epoch?;
        let receives = epochs.held.get(&message_id).map_or(0, |held| held.receives) + 1;
        epochs.held.insert(message_id, Held { epoch, receives });
        Some(Self(message_id))
    }
}

#[cfg(feature = "http")]
fn has_dropped_epochs() -> bool {
    let epochs = epochs();
    !epochs.recent.is_empty() || !epochs.older.is_empty()
}

#[cfg(feature = "http")]
impl Drop for HeldEpoch {
    fn drop(&mut self) {
        let mut epochs = epochs();
        let Entry::Occupied(mut held) = epochs.held.entry(self.0) else {
            return;
        };
        held.get_mut().receives -= 1;
        if held.get().receives > 0 {
            return;
        }
        let epoch = held.remove().epoch;
        if epochs.recent.len() >= GENERATION {
            epochs.older = std::mem::take(&mut epochs.recent);
        }
        epochs.recent.insert(self.0, epoch);
    }
}
