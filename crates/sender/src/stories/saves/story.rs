//! A row of `sender_stories`: what the relay knows of a story.

use serde_json::Value;
use storybus_protocol::time::{Millis, ceil_millis};

use crate::stories::state::{Members, ParsedSnapshot, StoryState, text};

/// A snapshot that the bus has accepted.
pub(super) struct AcceptedSnapshot {
    pub(super) envelope: String,
    pub(super) parsed: ParsedSnapshot,
}

impl AcceptedSnapshot {
    pub(super) fn parse(envelope: String) -> Option<Self> {
        let parsed = ParsedSnapshot::parse(envelope.as_bytes()).ok()?;
        Some(Self { envelope, parsed })
    }

    pub(super) fn number(&self) -> Option<i64> {
        self.parsed.number().ok()
    }

    pub(super) fn is_from(&self, system: &Value) -> bool {
        self.parsed.originating_system["system_id"] == system["system_id"]
    }

    /// When its state was saved. `updated_at` alone can be later, because it never goes back behind the time of
    /// another system's snapshot.
    pub(super) fn saved_at(&self) -> Option<Millis> {
        let updated_at = ceil_millis(text(&self.parsed.payload, "updated_at"))?;
        let timestamp = self.parsed.timestamp.as_str().and_then(ceil_millis);
        Some(Millis(timestamp.map_or(updated_at, |it| it.min(updated_at))))
    }
}

/// The default is a story that the outbox does not know.
#[derive(Default)]
pub(super) struct KnownStory {
    pub(super) snapshot: Option<AcceptedSnapshot>,
    /// The program's last state, with which the next one is compared.
    pub(super) last_state: Members,
    /// When the story was last read from the bus. A lost or restored outbox may have sent any save from before.
    pub(super) read_at: Option<Millis>,
    /// Whether the bus may have a later snapshot: after a refusal, a failover or a restore.
    pub(super) is_stale: bool,
}

impl KnownStory {
    pub(super) fn number(&self) -> Option<i64> {
        self.snapshot.as_ref()?.number()
    }

    /// Continues from the bus's snapshot, unless that is the known one or an earlier one.
    pub(super) fn adopt(&mut self, snapshot: AcceptedSnapshot, own_system: &Value) {
        let is_known = |known: &AcceptedSnapshot| known.parsed.message_id == snapshot.parsed.message_id;
        if snapshot.number() < self.number() || self.snapshot.as_ref().is_some_and(is_known) {
            return;
        }
        if snapshot.is_from(own_system)
            && let Ok(StoryState(mut state)) = StoryState::from_members(snapshot.parsed.payload.clone())
        {
            // These may be another system's, which an earlier save has only kept.
            state.remove("editorial_gates");
            state.remove("compliance");
            self.last_state = state;
        }
        self.snapshot = Some(snapshot);
    }
}
