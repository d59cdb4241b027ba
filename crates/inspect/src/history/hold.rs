//! What a skill's hold or a blocked link holds back, and which decisions clear it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use storybus_core::domain::archived::Head;
use storybus_core::domain::record::{StoryKey, story_digest};
use storybus_core::domain::time::{Millis, ceil_millis};
use storybus_json::Value;
use storybus_protocol::admin::bare_id;
use storybus_protocol::id::MessageId;

/// The clocks of a skill and of the system that decides may differ by so much.
const CLOCK_SKEW: Duration = Duration::from_mins(5);

/// The first half of a digest, which is enough to tell apart the ids of one story.
pub(super) fn short_digest(digest: [u8; 16]) -> u64 {
    u64::from_be_bytes(digest.first_chunk().copied().unwrap_or_default())
}

fn target_digest(id: &str) -> u64 {
    short_digest(story_digest(bare_id(id)))
}

/// The entries of a warning's `blocks`, as they are written.
pub(super) fn blocks(payload: Value<'_>) -> BTreeSet<&str> {
    let entries = payload.get("blocks").and_then(Value::as_array);
    let entries = entries.iter().flat_map(|entries| entries.iter());
    entries.filter_map(Value::as_str).collect()
}

/// A `system.audit`, as far as it concerns holds.
pub(super) struct HoldDecision<'a> {
    action: &'a str,
    story: u64,
    target: u64,
    is_about_link: bool,
    cause: Option<MessageId>,
    recorded_at: Millis,
    /// Whether no decision about its target was recorded later.
    is_last: bool,
}

impl<'a> HoldDecision<'a> {
    pub(super) fn from_envelope(
        story: &StoryKey,
        envelope: Value<'a>,
        recorded_at: Millis,
        is_last: bool,
    ) -> Option<Self> {
        let payload = envelope.get("payload")?;
        let target = payload.get("target")?;
        let cause = envelope.get("causation_id").and_then(Value::as_str);
        Some(Self {
            action: payload.get("action")?.as_str()?,
            story: short_digest(story.digest),
            target: target_digest(target.get("id")?.as_str()?),
            is_about_link: target.get("kind").and_then(Value::as_str) == Some("LINK"),
            cause: cause.and_then(|id| id.parse().ok()),
            recorded_at,
            is_last,
        })
    }
}

/// What a decision must be about to clear a hold. Ids are digests.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct UnclearedHold {
    message: MessageId,
    /// A warning's scope, or a link.
    scope: u64,
    /// What it blocks, each with whether a decision has cleared it. Absent if the index had no room.
    blocked: Option<BTreeMap<u64, bool>>,
    is_overridable: bool,
    /// Its own `timestamp`. A hold may be published late, like a decision.
    at: Millis,
}

/// What a decision does to a hold.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Effect {
    None,
    /// It clears one of several things.
    Part,
    Cleared,
}

impl UnclearedHold {
    /// `room` is the most blocked things that it may keep.
    pub(super) fn from_envelope(head: &Head, envelope: Value<'_>, payload: Value<'_>, room: usize) -> Self {
        let sent_at = envelope
            .get("timestamp")
            .and_then(Value::as_str)
            .and_then(ceil_millis);
        let scope = payload.get("scope").or(payload.get("link_id"));
        let ids = blocks(payload).into_iter();
        let blocked: BTreeMap<_, _> = ids.map(|id| (target_digest(id), false)).collect();
        Self {
            message: head.message_id,
            // A time in the future would outlast every decision.
            at: sent_at.map_or(head.published_at, |at| head.published_at.min(Millis(at))),
            scope: target_digest(scope.and_then(Value::as_str).unwrap_or_default()),
            blocked: (blocked.len() <= room).then_some(blocked),
            is_overridable: payload.get("non_overridable").and_then(Value::as_bool) != Some(true),
        }
    }

    /// How many blocked things it keeps.
    pub(super) fn size(&self) -> usize {
        self.blocked.as_ref().map_or(0, BTreeMap::len)
    }

    /// Whether no decision has cleared this entry of its `blocks`.
    pub(super) fn still_blocks(&self, id: &str) -> bool {
        self.blocked
            .as_ref()
            .is_none_or(|blocked| blocked.get(&target_digest(id)) != Some(&true))
    }

    /// Applies a decision. One that names the hold always counts. Any other cannot answer a later hold, or undo a
    /// later decision.
    pub(super) fn apply(&mut self, decision: &HoldDecision<'_>) -> Effect {
        let clears = decision.action == "CLEARED" || (decision.action == "OVERRIDDEN" && self.is_overridable);
        let names_hold = decision.cause == Some(self.message);
        let is_in_time = decision.is_last && decision.recorded_at.plus(CLOCK_SKEW) >= self.at;
        if !clears || !(names_hold || is_in_time) {
            return Effect::None;
        }
        let is_about_scope = decision.target == self.scope;
        let whole_if = |is_cleared| if is_cleared { Effect::Cleared } else { Effect::None };
        // Without the list, a decision that names the hold may be about only one of its assets.
        let Some(blocked) = &mut self.blocked else {
            return whole_if(is_about_scope);
        };
        // No decision can have a story as its target. So one that names the hold answers for `air:STORY`.
        if let Some(is_cleared) = blocked.get_mut(&decision.story) {
            *is_cleared |= names_hold;
        }
        match blocked.get_mut(&decision.target) {
            // A hold on a link often lists that link too, with the fields that it keeps from there.
            Some(_) if is_about_scope && decision.is_about_link => Effect::Cleared,
            Some(is_cleared) => {
                *is_cleared = true;
                match blocked.values().all(|is_cleared| *is_cleared) {
                    true => Effect::Cleared,
                    false => Effect::Part,
                }
            }
            None => whole_if(is_about_scope || names_hold),
        }
    }
}
