//! What holds for a story now, and which consumers have it.

use serde::{Deserialize, Serialize};

use super::{Activity, MissingTakedown, NotRoutedBecause, Takedown};
use crate::StoryType;
use crate::id::{ConnectionId, MessageId};
use crate::newer::{StandIn, or_stand_in};
#[cfg(feature = "schema")]
use crate::schema::ProducerId;
use crate::time::{Millis, rfc3339};

/// What the console says above a story's timeline.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct StoryStatus {
    /// The headline of its last snapshot. Not for viewers.
    pub headline: Option<String>,
    /// Present from the refusal of its newest snapshot until a snapshot is accepted. A refused kill
    /// stays until the story is taken down, or until its producer's next live snapshot is accepted, or until an
    /// operator dismisses it.
    pub refused_snapshot: Option<RefusedSnapshot>,
    /// The message of its last snapshot, if that publish was interrupted: it is recorded, but not known
    /// to be published.
    #[serde(default)]
    pub interrupted_snapshot: Option<MessageId>,
    /// The producer that must send that message again. Absent after 7 days, when a retry no longer works.
    #[serde(default)]
    #[cfg_attr(feature = "schema", schemars(with = "Option<ProducerId>"))]
    pub interrupted_producer_id: Option<ConnectionId>,
    /// The consumers that may still show it, although it was killed or spiked.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing_takedowns: Vec<MissingTakedown>,
    /// Its last five refused messages, the newest first.
    pub refusals: Vec<Activity>,
    /// Up to 50 warnings and links, holds first, then the open gates and flags of its last snapshot.
    /// Empty for viewers.
    pub open: Vec<OpenItem>,
    /// The last decision about up to 50 assets, links and tellings, suppressions first. Empty for viewers.
    pub decisions: Vec<EditorialDecision>,
    /// Whether `open` and `decisions` have everything.
    pub complete: bool,
    /// What each consumer has of it, the worst first.
    pub consumers: Vec<StoryHolder>,
    /// Whether the story is erased. Its last snapshot is the kill then.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub erased: bool,
    /// How many more are open than `open` lists.
    #[serde(default)]
    pub more_open: usize,
    /// How many more decisions there are, or have left the archive.
    #[serde(default)]
    pub more_decisions: usize,
    /// Why more may be open than the bus knows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gap: Option<OpenItemsGap>,
}

/// Why more may be open than the bus can list.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum OpenItemsGap {
    /// Not all messages are read yet. The next request continues.
    StillReading,
    /// The story is older than the archive, or than a loss of messages.
    Expired,
    /// Too many were open at a time, or too many things were decided on.
    Overflow,
    /// The story has changed its correlation id.
    OtherCorrelation,
    /// A reason that only a newer bus knows.
    #[serde(other)]
    #[cfg_attr(feature = "schema", schemars(skip))]
    Unknown,
}

impl OpenItemsGap {
    /// What the console and the command line say.
    #[must_use]
    pub fn explanation(self) -> &'static str {
        match self {
            Self::StillReading => "The bus is still reading this long story. Each refresh reads on.",
            Self::Expired => {
                "The story is older than the archive, or the bus has lost messages since it began. Warnings, links \
                 and decisions may be missing."
            }
            Self::Overflow => {
                "The story has more than 1,000 open warnings or 500 decisions. The bus has kept holds, suppressions \
                 and the newest."
            }
            Self::OtherCorrelation => {
                "The story has changed its correlation id, so later links and decisions are missing."
            }
            Self::Unknown => "Warnings, links and decisions may be missing.",
        }
    }
}

/// The refusal of a snapshot that consumers lack.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct RefusedSnapshot {
    /// When.
    #[serde(with = "rfc3339")]
    #[cfg_attr(feature = "schema", schemars(with = "Millis"))]
    pub at: Millis,
    /// The producer that sent it.
    #[cfg_attr(feature = "schema", schemars(with = "ProducerId"))]
    pub producer_id: ConnectionId,
    /// The first rule that it broke.
    pub rule: String,
    /// `KILLED`, `SPIKED` or `ARCHIVED`, if the snapshot would have ended a story that is still live.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ending: Option<String>,
}

impl RefusedSnapshot {
    /// The refusal at this time.
    #[must_use]
    pub fn new(at: Millis, producer_id: ConnectionId, rule: String) -> Self {
        Self {
            at,
            producer_id,
            rule,
            ending: None,
        }
    }

    /// The word for the snapshot in the console and the command line, if it would have ended its story.
    #[must_use]
    pub fn ending_in_words(&self) -> Option<&'static str> {
        Some(
            match (self.takedown(), StoryType::parse(self.ending.as_deref()?)) {
                (Some(takedown), _) => takedown.name(),
                (None, Some(StoryType::Archived)) => "archiving",
                (None, _) => "end",
            },
        )
    }

    /// How the snapshot would have taken its story down, if it is a kill or a spike.
    #[must_use]
    pub fn takedown(&self) -> Option<Takedown> {
        Takedown::of_story_type(self.ending.as_deref()?)
    }
}

/// A skill's warning, a link, an editorial gate or a compliance flag that is open.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct OpenItem {
    /// What it is.
    pub kind: OpenKind,
    /// Its severity or status as sent, such as `hold` or `BLOCKED`.
    pub state: Option<String>,
    /// Its detail, asset or type, cut to 300 characters.
    pub subject: Option<String>,
    /// Whether it is a hold that a later decision has cleared.
    pub cleared: bool,
    /// The message that reports it.
    pub message_id: Option<MessageId>,
    /// Whether it is a hold or a blocked link that no decision has cleared.
    #[serde(default)]
    pub stands: bool,
    /// What such an item, or a gate, still blocks: up to 200 ids of assets, links and tellings, or the story's own.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub blocks: Vec<String>,
    /// Whether it blocks more than those.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub blocks_more: bool,
    /// Of a hold, the last decision that has counted for it. A hold of several things stands until each is
    /// cleared. Of another warning or link, the last decision that names it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub decision: Option<EditorialDecision>,
    /// Of a hold, a decision that has not counted for it: several rules hold its target, and it names no hold.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub uncounted_decision: Option<EditorialDecision>,
    /// The skill of a warning, the destination of a link, the assignee of a gate, or who raised a flag.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub party: Option<String>,
    /// The id of a link.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub link_id: Option<String>,
    /// When its message was published.
    #[serde(default, with = "rfc3339::option", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<Millis>"))]
    pub published_at: Option<Millis>,
}

/// Why an [uncounted decision](OpenItem::uncounted_decision) has not counted, and what would.
pub const UNCOUNTED_DECISION_NOTE: &str =
    "Several rules hold the same thing, so a decision must name its hold in causation_id.";

/// The kind of an open item.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum OpenKind {
    /// A skill's warning or hold.
    Warning,
    /// A link whose gate is not cleared.
    Link,
    /// An editorial gate of the last snapshot that is not approved.
    Gate,
    /// An active compliance flag of the last snapshot.
    Flag,
    /// A warning or a link whose message has left the archive.
    #[default]
    #[serde(other)]
    Unknown,
}

/// What systems write before an id: the action that SOM's reference skill blocks, or the kind of the thing.
const ID_PREFIXES: [&str; 7] = [
    "air:",
    "commit:",
    "distribute:",
    "publish:",
    "asset:",
    "link:",
    "telling:",
];

/// The id of an asset, a link or a telling without its prefixes: `clip` for `commit:asset:clip`.
///
/// Other colons stay, because an id may be a URL.
#[must_use]
pub fn bare_id(mut id: &str) -> &str {
    while let Some(rest) = ID_PREFIXES.iter().find_map(|prefix| id.strip_prefix(prefix)) {
        id = rest;
    }
    id
}

/// A `system.audit`. Its texts are cut to 300 characters.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct EditorialDecision {
    /// Its message.
    pub message_id: MessageId,
    /// Such as `CLEARED` or `SUPPRESSED`.
    pub action: Option<String>,
    /// `ASSET`, `LINK` or `TELLING`.
    pub target_kind: Option<String>,
    /// The id of that.
    pub target_id: Option<String>,
    /// Who decided.
    pub actor: Option<String>,
    /// Its `recorded_at`, as sent.
    pub recorded_at: Option<String>,
    /// Why.
    pub reason: Option<String>,
    /// The message that it answers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub causation_id: Option<MessageId>,
}

/// A consumer with what it has of a story.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct StoryHolder {
    /// The consumer.
    pub client_id: ConnectionId,
    /// Its name.
    pub name: String,
    /// How it compares with the last snapshot.
    ///
    /// One that only a newer bus knows is read as `Unknown`.
    #[serde(deserialize_with = "or_stand_in")]
    pub state: SnapshotStatus,
    /// The number of the snapshot that it has, if that is known.
    pub sequence_number: Option<String>,
    /// Why it lacks the last snapshot, or may lack it, for people.
    pub reason: Option<String>,
    /// Why it lacks the last snapshot, if that never entered its queue.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub excluded_by: Option<NotRoutedBecause>,
    /// Whether the consumer was deleted after the story's erasure. Its name is then its id.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub deleted: bool,
}

impl StoryHolder {
    /// Whether it has no snapshot, and was created after the last one.
    #[must_use]
    pub fn has_joined_later(&self) -> bool {
        self.state == SnapshotStatus::Missing && self.excluded_by == Some(NotRoutedBecause::JoinedLater)
    }
}

/// What a consumer has of a story, the worst first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum SnapshotStatus {
    /// It has acknowledged no snapshot.
    #[serde(rename = "no_snapshot")]
    Missing,
    /// It lacks the last snapshot.
    Behind,
    /// It gets no kill of an erased story, and may have the story's events.
    TellByHand,
    /// Its queue no longer tells, or the last snapshot is not in the archive.
    #[serde(rename = "not_known")]
    Unknown,
    /// The last snapshot was put into its queue. The engine cannot see acknowledgements.
    #[serde(rename = "put_in_the_queue")]
    Queued,
    /// It has acknowledged the last snapshot.
    Current,
    /// Its filter leaves the story's snapshots out.
    #[serde(rename = "filtered_out")]
    NotSubscribed,
}

impl StandIn for SnapshotStatus {
    const FOR_UNKNOWN: Self = Self::Unknown;
}
