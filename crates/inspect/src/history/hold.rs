//! What a skill's hold or a blocked link holds back, and which messages end it.
//!
//! A hold ends only by a message that is about it and is not older. When in doubt, it stays.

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

/// The time that a message gives itself. A time in the future would outlast every later message.
pub(super) fn own_time(head: &Head, time: Option<Value<'_>>) -> Millis {
    let time = time.and_then(Value::as_str).and_then(ceil_millis);
    time.map_or(head.published_at, |at| head.published_at.min(Millis(at)))
}

/// The digest of a warning's skill and rule. A link's event has none.
fn rule_digest(payload: Value<'_>) -> Option<u64> {
    let text = |name| payload.get(name).and_then(Value::as_str);
    let rule = serde_json::json!([text("skill_id")?, text("rule_id")]);
    Some(short_digest(story_digest(&rule.to_string())))
}

/// A warning's scope, or the link of a link's event.
fn scope(payload: Value<'_>) -> &str {
    let scope = payload.get("scope").or(payload.get("link_id"));
    scope.and_then(Value::as_str).unwrap_or_default()
}

fn is_story(id: &str, story: &StoryKey) -> bool {
    let id = bare_id(id);
    let own = |id| story_digest(id) == story.digest;
    id == "story" || own(id) || id.strip_prefix("story:").is_some_and(own)
}

/// What a message that can end holds is about. Ids are digests.
#[derive(Clone, Copy)]
enum EndingSubject {
    /// A decision that clears or overrides.
    Decision {
        target: u64,
        is_about_link: bool,
        is_override: bool,
        /// Whether no decision about its target was recorded later.
        is_last: bool,
    },
    /// A link's event that does not block it.
    Link(u64),
    /// A warning with the severity `inform`.
    Inform {
        rule: u64,
        scope: u64,
        is_about_story: bool,
    },
}

/// A message that can end holds.
pub(super) struct HoldEnding {
    subject: EndingSubject,
    at: Millis,
    story: u64,
    /// Its `causation_id`, which usually names a snapshot or a link's booking.
    pub(super) cause: Option<MessageId>,
}

impl HoldEnding {
    fn new(story: &StoryKey, envelope: Value<'_>, subject: EndingSubject, at: Millis) -> Self {
        let cause = envelope.get("causation_id").and_then(Value::as_str);
        Self {
            subject,
            at,
            story: short_digest(story.digest),
            cause: cause.and_then(|id| id.parse().ok()),
        }
    }

    /// `None` for a decision that neither clears nor overrides.
    pub(super) fn from_decision(
        story: &StoryKey,
        envelope: Value<'_>,
        recorded_at: Millis,
        is_last: bool,
    ) -> Option<Self> {
        let payload = envelope.get("payload")?;
        let target = payload.get("target")?;
        let subject = EndingSubject::Decision {
            target: target_digest(target.get("id")?.as_str()?),
            is_about_link: target.get("kind").and_then(Value::as_str) == Some("LINK"),
            is_override: match payload.get("action")?.as_str()? {
                "CLEARED" => false,
                "OVERRIDDEN" => true,
                _ => return None,
            },
            is_last,
        };
        Some(Self::new(story, envelope, subject, recorded_at))
    }

    /// For a warning or a link's event that is no hold. `None` for a flag, which ends nothing.
    pub(super) fn from_event(story: &StoryKey, head: &Head, envelope: Value<'_>) -> Option<Self> {
        let payload = envelope.get("payload")?;
        let scope = scope(payload);
        let subject = match rule_digest(payload) {
            None => EndingSubject::Link(target_digest(scope)),
            Some(rule) if payload.get("severity")?.as_str()? == "inform" => EndingSubject::Inform {
                rule,
                scope: target_digest(scope),
                is_about_story: scope.starts_with("story:") || is_story(scope, story),
            },
            Some(_) => return None,
        };
        let at = own_time(head, envelope.get("timestamp"));
        Some(Self::new(story, envelope, subject, at))
    }

    /// Applies it to all holds of a story, and returns its effect on each. `named` is the number of the hold
    /// that its cause names, which may have ended.
    pub(super) fn apply(&self, holds: &mut [&mut UnclearedHold], named: Option<u64>) -> Vec<Effect> {
        let concerned = holds.iter().filter(|hold| hold.is_concerned(self, false));
        let rules = BTreeSet::from_iter(concerned.filter_map(|hold| hold.rule));
        let effects = holds.iter_mut().map(|hold| match named {
            Some(number) if number == hold.number && hold.yields_to(self, true) => hold.release(self, true),
            Some(_) => Effect::None,
            None if !hold.yields_to(self, false) => Effect::None,
            None if hold.rule.is_some() && rules.len() > 1 => Effect::Ambiguous,
            None => hold.release(self, false),
        });
        effects.collect()
    }
}

/// What a message must be about to end a hold. Ids are digests.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct UnclearedHold {
    /// Tells it from the story's other holds. The copies that a skill sends while it lasts have the same.
    pub(super) number: u64,
    /// The skill and the rule. A blocked link has none.
    rule: Option<u64>,
    /// A warning's scope, or a link.
    scope: u64,
    /// What it blocks, each with whether a decision has cleared it. Absent if the index had no room.
    blocked: Option<BTreeMap<u64, bool>>,
    blocks_only_story: bool,
    is_overridable: bool,
    /// The latest `timestamp` of its copies. A hold may be published late, like a decision.
    at: Millis,
}

/// What a message does to a hold.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Effect {
    None,
    /// It is a decision that would count if it named the hold, because several rules hold its target.
    Ambiguous,
    /// It clears one of several things.
    Part,
    Ended,
}

impl UnclearedHold {
    /// `room` is the most blocked things that it may keep.
    pub(super) fn from_envelope(
        story: &StoryKey,
        head: &Head,
        envelope: Value<'_>,
        (number, room): (u64, usize),
    ) -> Option<Self> {
        let payload = envelope.get("payload")?;
        let ids = blocks(payload);
        let blocked = BTreeMap::from_iter(ids.iter().map(|id| (target_digest(id), false)));
        Some(Self {
            number,
            rule: rule_digest(payload),
            at: own_time(head, envelope.get("timestamp")),
            scope: target_digest(scope(payload)),
            blocked: (blocked.len() <= room).then_some(blocked),
            blocks_only_story: ids.iter().all(|id| is_story(id, story)),
            is_overridable: payload.get("non_overridable").and_then(Value::as_bool) != Some(true),
        })
    }

    /// Makes it a copy of a hold that still lasts. It blocks everything again that it lists.
    pub(super) fn repeat(&mut self, earlier: &Self) {
        self.number = earlier.number;
        self.at = self.at.max(earlier.at);
    }

    /// How many blocked things it keeps.
    pub(super) fn size(&self) -> usize {
        self.blocked.as_ref().map_or(0, BTreeMap::len)
    }

    /// Whether no decision has cleared this entry of its `blocks`.
    pub(super) fn still_blocks(&self, id: &str) -> bool {
        self.is_cleared(target_digest(id)) != Some(true)
    }

    /// `None` for something that it is not known to block.
    fn is_cleared(&self, target: u64) -> Option<bool> {
        self.blocked.as_ref()?.get(&target).copied()
    }

    /// Whether the message is about it.
    fn is_concerned(&self, ending: &HoldEnding, is_named: bool) -> bool {
        match ending.subject {
            EndingSubject::Decision {
                target,
                is_about_link,
                ..
            } => match self.is_cleared(target) {
                _ if target == self.scope => true,
                Some(is_cleared) => is_named || !is_cleared,
                // Without the list, a decision that names the hold may be about only one of its assets.
                None => is_named && !is_about_link && self.blocked.is_some(),
            },
            EndingSubject::Link(link) => self.rule.is_none() && self.scope == link,
            EndingSubject::Inform {
                rule,
                scope,
                is_about_story,
            } => {
                (self.rule, self.scope) == (Some(rule), scope) && (!is_about_story || self.blocks_only_story)
            }
        }
    }

    /// Whether the message counts for it. One that names it does at any age. Any other cannot answer a later
    /// hold, or undo a later decision.
    fn yields_to(&self, ending: &HoldEnding, is_named: bool) -> bool {
        let (is_override, is_last) = match ending.subject {
            EndingSubject::Decision {
                is_override, is_last, ..
            } => (is_override, is_last),
            EndingSubject::Link(_) | EndingSubject::Inform { .. } => (false, true),
        };
        let is_in_time = is_last && ending.at.plus(CLOCK_SKEW) >= self.at;
        self.is_concerned(ending, is_named)
            && (is_named || is_in_time)
            && (self.is_overridable || !is_override)
    }

    /// Releases what a message that counts is about.
    fn release(&mut self, ending: &HoldEnding, is_named: bool) -> Effect {
        let (
            EndingSubject::Decision {
                target,
                is_about_link,
                ..
            },
            Some(blocked),
        ) = (ending.subject, &mut self.blocked)
        else {
            return Effect::Ended;
        };
        // A hold on a link often lists that link too, with the fields that it keeps from there.
        if !blocked.contains_key(&target) || (is_about_link && target == self.scope) {
            return Effect::Ended;
        }
        blocked.insert(target, true);
        // No decision can have a story as its target. So one that names the hold answers for `air:STORY`.
        if let Some(is_cleared) = blocked.get_mut(&ending.story) {
            *is_cleared |= is_named;
        }
        match blocked.values().all(|is_cleared| *is_cleared) {
            true => Effect::Ended,
            false => Effect::Part,
        }
    }
}
