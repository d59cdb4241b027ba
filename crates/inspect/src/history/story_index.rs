//! What a story's events have left open or decided, and where its latest snapshots are.
//!
//! A publish writes nothing for this. A reader goes through the story's messages for a limited time,
//! and saves its progress in a memo for the next one. The memo has positions and digests, never content.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use futures::future::try_join_all;
use serde::{Deserialize, Serialize};
use storybus_core::domain::archived::{Archived, Head, Order, Position};
use storybus_core::domain::kill_notice::is_head_of_erased;
use storybus_core::domain::record::{StoryKey, story_digest};
use storybus_core::domain::time::Millis;
use storybus_core::ports::StoreError;
use storybus_core::ports::archive::HeadQuery;
use storybus_core::ports::stories::NamedStory;
use storybus_json::{Document, Value};
use storybus_protocol::admin::bare_id;
use storybus_protocol::id::{CorrelationId, MessageId};

use super::hold::{self, Effect, HoldEnding, UnclearedHold};
use super::story_routes::IndexedRoutes;
use crate::reader::Reader;

const HEADS_PER_READ: usize = 1000;
const BODIES_AT_ONCE: usize = 25;
/// Keeps the memo well below the 400 kB of a DynamoDB item.
const MAX_OPEN: usize = 1000;
const MAX_DECISIONS: usize = 500;
const MAX_HOLD_IDS: usize = 1000;
const MAX_SNAPSHOTS: usize = 20;
/// For all uncleared holds together. A hold that does not fit is cleared only by its scope.
const MAX_BLOCKED: usize = 6000;
/// Fewer new messages are cheaper to read again than to save.
const MIN_SAVED: u64 = 20;
/// Unless finding them took this long.
const SLOW_READ: Duration = Duration::from_millis(3);
/// An archive that lags may still insert a message before one of this age.
const ARCHIVE_LAG: Duration = Duration::from_secs(60);
/// Such an archive is read again after this time, in case it lagged more.
const LAGGING_LIFETIME: Duration = Duration::from_secs(3600);
pub(super) const WARNING: &str = "skill.warning.raised";
pub(super) const DECISION: &str = "system.audit";

/// The newest message about a link, a skill's rule, or what a hold of that rule blocks.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct OpenEntry {
    pub(super) is_hold: bool,
    ordinal: u64,
    pub(super) position: String,
    /// Of a hold, until it has ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) uncleared: Option<UnclearedHold>,
    /// Of a hold: the position of the last decision that has counted for it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) counted: Option<String>,
    /// Of a hold: the position of the last decision that has not counted, because it does not name the hold.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) uncounted: Option<String>,
}

impl OpenEntry {
    /// The most urgent entry has the greatest. So cleared holds never displace one that stands.
    pub(super) fn urgency(&self) -> (bool, bool, u64) {
        (self.uncleared.is_some(), self.is_hold, self.ordinal)
    }
}

/// What a decision keeps from the audience, the most serious last.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum EditorialRestriction {
    Withheld,
    Suppressed,
}

/// The last decision about an asset, a link or a telling. The most urgent one is the greatest.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct DecisionEntry {
    pub(super) restriction: Option<EditorialRestriction>,
    at: Millis,
    ordinal: u64,
    pub(super) position: String,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct StoryIndex {
    through: Option<Position>,
    through_time: Option<Millis>,
    messages: u64,
    expires_at: Option<Millis>,
    /// The key of a hold begins with the key that other warnings of its rule and scope have.
    pub(super) open: BTreeMap<String, OpenEntry>,
    pub(super) decisions: BTreeMap<String, DecisionEntry>,
    /// The digests of the latest holds' message ids, each with the number of its hold, even if that has ended.
    hold_ids: VecDeque<(u64, u64)>,
    /// Whether entries were dropped, because there were too many.
    pub(super) has_overflowed: bool,
    /// The oldest first.
    pub(super) snapshots: Vec<(Position, MessageId)>,
    pub(super) has_earlier_snapshots: bool,
    pub(super) routes: IndexedRoutes,
    pub(super) last_snapshot_at: Millis,
    /// Links name no story, so those with a later correlation id are not found.
    pub(super) has_other_correlation: bool,
    /// Whether it reaches the story's newest message.
    #[serde(skip)]
    pub(super) is_complete: bool,
}

/// Stories may share a correlation id, so a search by one can find the messages of another.
pub(super) fn is_about(head: &Head, story: &StoryKey) -> bool {
    head.about.story.is_none_or(|digest| digest == story.digest)
}

/// Whether a message can open, close or decide something.
fn may_be_open(head: &Head) -> bool {
    let message_type = &head.attributes.message_type;
    message_type == WARNING || message_type == DECISION || message_type.starts_with("link.")
}

fn subject_key(subject: &[Option<&str>]) -> String {
    let digest = story_digest(&serde_json::json!(subject).to_string());
    format!("{:032x}", u128::from_be_bytes(digest))
}

fn id_digest(id: MessageId) -> u64 {
    hold::short_digest(story_digest(&id.to_string()))
}

fn first_correlation(story: Option<&NamedStory>) -> Option<CorrelationId> {
    story?.story.state.correlation_id().parse().ok()
}

impl StoryIndex {
    fn advance_to(&mut self, head: &Head) {
        (self.through, self.through_time) = (Some(head.position.clone()), Some(head.published_at));
    }

    fn add_snapshot(&mut self, head: &Head, first: Option<CorrelationId>) {
        self.has_other_correlation |= head.attributes.correlation_id.parse().ok() != first;
        self.last_snapshot_at = head.published_at;
        self.routes.add(head);
        self.snapshots.push((head.position.clone(), head.message_id));
        if self.snapshots.len() > MAX_SNAPSHOTS {
            self.snapshots.remove(0);
            self.has_earlier_snapshots = true;
        }
    }

    /// The only place where a hold ends. `decision` is the message's position, if it is a decision.
    fn end_holds(&mut self, ending: &HoldEnding, decision: Option<&String>) {
        let cause = ending.cause.map(id_digest);
        let named = self.hold_ids.iter().rfind(|(id, _)| Some(*id) == cause);
        let mut entries = Vec::from_iter(self.open.values_mut().filter(|open| open.uncleared.is_some()));
        let mut holds = Vec::from_iter(entries.iter_mut().filter_map(|open| open.uncleared.as_mut()));
        let effects = ending.apply(&mut holds, named.map(|(_, number)| *number));
        for (open, effect) in entries.into_iter().zip(effects) {
            match effect {
                Effect::None => {}
                Effect::Ambiguous => open.uncounted = decision.cloned(),
                Effect::Part | Effect::Ended => (open.counted, open.uncounted) = (decision.cloned(), None),
            }
            open.uncleared.take_if(|_| effect == Effect::Ended);
        }
    }

    /// Reads a hold, and takes over from its earlier copy.
    fn read_hold(
        &mut self,
        story: &StoryKey,
        key: &str,
        head: &Head,
        envelope: Value<'_>,
    ) -> Option<UnclearedHold> {
        let earlier = self.open.remove(key).and_then(|open| open.uncleared);
        let holds = self.open.values().filter_map(|open| open.uncleared.as_ref());
        let room = MAX_BLOCKED.saturating_sub(holds.map(UnclearedHold::size).sum());
        let mut hold = UnclearedHold::from_envelope(story, head, envelope, (self.messages, room))?;
        if let Some(earlier) = &earlier {
            hold.repeat(earlier);
        }
        if self.hold_ids.len() == MAX_HOLD_IDS {
            self.hold_ids.pop_front();
        }
        self.hold_ids.push_back((id_digest(head.message_id), hold.number));
        Some(hold)
    }

    /// Systems publish with different delays, so the last decision is the one that was recorded last.
    fn add_decision(&mut self, story: &StoryKey, head: &Head, envelope: Value<'_>) -> Option<()> {
        let payload = envelope.get("payload")?;
        let (target, action) = (payload.get("target")?, payload.get("action")?.as_str()?);
        let text = |name| target.get(name).and_then(Value::as_str);
        let key = subject_key(&[text("kind"), text("id").map(bare_id)]);
        let entry = DecisionEntry {
            restriction: match action {
                "SUPPRESSED" => Some(EditorialRestriction::Suppressed),
                "WITHHELD" => Some(EditorialRestriction::Withheld),
                _ => None,
            },
            at: hold::own_time(head, payload.get("recorded_at")),
            ordinal: self.messages,
            position: head.position.0.clone(),
        };
        let is_last = self.decisions.get(&key).is_none_or(|last| last.at <= entry.at);
        if let Some(ending) = HoldEnding::from_decision(story, envelope, entry.at, is_last) {
            self.end_holds(&ending, Some(&entry.position));
        }
        if is_last {
            self.decisions.insert(key, entry);
        }
        if self.decisions.len() > MAX_DECISIONS {
            let least = self.decisions.iter().min_by_key(|(_, entry)| *entry)?.0.clone();
            self.decisions.remove(&least);
            self.has_overflowed = true;
        }
        Some(())
    }

    fn add_event(&mut self, story: &StoryKey, event: &Archived) -> Option<()> {
        let document = Document::parse(&event.body).ok()?;
        let payload = document.root().get("payload")?;
        let text = |name| payload.get(name).and_then(Value::as_str);
        let (subject, state) = match event.head.attributes.message_type.as_str() {
            DECISION => return self.add_decision(story, &event.head, document.root()),
            WARNING => (
                [text("skill_id"), text("rule_id"), text("scope")],
                text("severity")?,
            ),
            "link.withdrawn" => ([None, None, text("link_id")], "CLEARED"),
            _ => ([None, None, text("link_id")], text("compliance_gate_status")?),
        };
        let mut key = subject_key(&subject);
        let is_hold = matches!(state, "hold" | "BLOCKED");
        let mut uncleared = None;
        if is_hold {
            // One rule can hold several things, with a warning for each.
            self.open.remove(&key);
            key += &subject_key(&Vec::from_iter(hold::blocks(payload).into_iter().map(Some)));
            uncleared = Some(self.read_hold(story, &key, &event.head, document.root())?);
        } else {
            if let Some(ending) = HoldEnding::from_event(story, &event.head, document.root()) {
                self.end_holds(&ending, None);
            }
            // The event replaces the earlier ones about its subject, except holds that still last.
            self.open
                .retain(|earlier, open| !earlier.starts_with(&key) || open.uncleared.is_some());
            // A link has one state, and this event has not ended its block.
            let is_link = event.head.attributes.message_type != WARNING;
            if state == "CLEARED" || (is_link && self.open.keys().any(|earlier| earlier.starts_with(&key))) {
                return Some(());
            }
        }
        let entry = OpenEntry {
            is_hold,
            uncleared,
            counted: None,
            uncounted: None,
            ordinal: self.messages,
            position: event.head.position.0.clone(),
        };
        self.open.insert(key, entry);
        if self.open.len() > MAX_OPEN {
            let least = self
                .open
                .iter()
                .min_by_key(|(_, entry)| entry.urgency())?
                .0
                .clone();
            self.open.remove(&least);
            self.has_overflowed = true;
        }
        Some(())
    }
}

impl Reader {
    /// How long a page reads stories' messages. Each read of a remote archive takes some milliseconds.
    pub(super) fn reading_time(&self) -> Duration {
        Duration::from_millis(if self.ports().capabilities.snapshots_lag {
            1500
        } else {
            120
        })
    }

    /// Brings a story's index up to date, or as far as it gets until the deadline.
    ///
    /// `archive_end` is the workspace's newest message before the call. The next call starts there,
    /// and so does not search the messages of other stories again.
    pub(super) async fn story_index(
        &self,
        key: &StoryKey,
        story: Option<&NamedStory>,
        archive_end: Option<&Head>,
        deadline: Millis,
    ) -> Result<StoryIndex, StoreError> {
        let (archive, clock, lags) = (
            &self.ports().archive,
            &self.ports().clock,
            self.ports().capabilities.snapshots_lag,
        );
        let lifetime = if lags {
            LAGGING_LIFETIME
        } else {
            archive.retention()
        };
        // An erasure voids what was read. The story has no memo then, and another one in its next epoch.
        let live = story.filter(|named| !is_head_of_erased(named.story.head));
        let memo = live.map(|named| {
            let epoch = named.story.state.epoch().unwrap_or_default();
            Self::story_index_memo(key, named.begun_at.unwrap_or_default(), epoch, lifetime)
        });
        let mut index = match &memo {
            Some(memo) => memo.get(&*self.ports().memos).await?.unwrap_or_default(),
            None => StoryIndex::default(),
        };
        let (stored_messages, now, mut settled) = (index.messages, clock.now(), None);
        let stored_through = index.through.clone();
        'read: while !index.is_complete {
            let query = HeadQuery::Story(
                key.digest,
                first_correlation(story),
                Order::OldestFirst,
                index.through.clone(),
            );
            let heads = archive.heads(&key.workspace, query, HEADS_PER_READ).await?;
            for (n, part) in heads.chunks(BODIES_AT_ONCE).enumerate() {
                if n > 0 && part.iter().any(may_be_open) && clock.now() >= deadline {
                    break 'read;
                }
                if lags && part.iter().any(|head| head.published_at.plus(ARCHIVE_LAG) > now) {
                    settled.get_or_insert_with(|| index.clone());
                }
                self.add_to_index(&mut index, key, story, part).await?;
            }
            index.is_complete = heads.len() < HEADS_PER_READ;
            if clock.now() >= deadline {
                break;
            }
        }
        if let Some(end) =
            archive_end.filter(|end| index.is_complete && index.through_time < Some(end.published_at))
        {
            index.advance_to(end);
        }
        let saved = settled.as_mut().unwrap_or(&mut index);
        let was_slow = saved.through != stored_through && now.until(clock.now()) >= SLOW_READ;
        if let Some(memo) = memo
            && (saved.messages >= stored_messages + MIN_SAVED || was_slow)
        {
            // Where the archive lags, the lifetime counts from the first save.
            let since = match lags {
                true => saved
                    .expires_at
                    .get_or_insert(memo.expires_at(now))
                    .minus(lifetime),
                false => now,
            };
            if let Err(error) = memo.put(&*self.ports().memos, saved, since).await {
                tracing::warn!(%error, "cannot save what a story has open; its next page reads the messages again");
            }
        }
        Ok(index)
    }

    /// Adds the newest messages to an incomplete index, so that a new hold shows at once.
    pub(super) async fn skip_to_newest(
        &self,
        index: &mut StoryIndex,
        key: &StoryKey,
        story: Option<&NamedStory>,
    ) -> Result<(), StoreError> {
        let query = HeadQuery::Story(key.digest, first_correlation(story), Order::NewestFirst, None);
        let mut heads = self
            .ports()
            .archive
            .heads(&key.workspace, query, BODIES_AT_ONCE)
            .await?;
        heads.reverse();
        (index.snapshots, index.has_earlier_snapshots) = (Vec::new(), true);
        self.add_to_index(index, key, story, &heads).await
    }

    async fn add_to_index(
        &self,
        index: &mut StoryIndex,
        key: &StoryKey,
        story: Option<&NamedStory>,
        heads: &[Head],
    ) -> Result<(), StoreError> {
        let own: Vec<_> = heads.iter().filter(|head| is_about(head, key)).collect();
        let reads: Vec<_> = own
            .iter()
            .filter(|head| may_be_open(head))
            .map(|head| self.ports().archive.get(&key.workspace, &head.position))
            .collect();
        let mut events = try_join_all(reads).await?.into_iter();
        index.messages += (heads.len() - own.len()) as u64;
        for head in own {
            index.messages += 1;
            if head.attributes.is_snapshot() {
                index.add_snapshot(head, first_correlation(story));
            } else if may_be_open(head)
                && let Some(event) = events.next().flatten()
            {
                index.add_event(key, &event);
            }
        }
        if let Some(last) = heads.last() {
            index.advance_to(last);
        }
        Ok(())
    }
}
