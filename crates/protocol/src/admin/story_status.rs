//! What holds for a story now, and which consumers have it.

use serde::{Deserialize, Serialize};

use super::Activity;
use crate::id::{ConnectionId, MessageId};
#[cfg(feature = "schema")]
use crate::schema::ProducerId;
use crate::time::{Millis, rfc3339};

/// What the console says above a story's timeline.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct StoryStatus {
    /// The headline of its last snapshot. Not for viewers.
    pub headline: Option<String>,
    /// Present from the refusal of its newest snapshot until a snapshot is accepted. A refused kill
    /// stays until the story ends, or until its producer's next snapshot is accepted. Deleting the
    /// producer ends it too, and so does a reset of a story that the producer does not own.
    pub refused_snapshot: Option<RefusedSnapshot>,
    /// The message of its last snapshot, if that publish was interrupted: it is recorded, but not known
    /// to be published.
    #[serde(default)]
    pub interrupted_snapshot: Option<MessageId>,
    /// The producer that must send that message again. Absent after 7 days, when a retry no longer works.
    #[serde(default)]
    #[cfg_attr(feature = "schema", schemars(with = "Option<ProducerId>"))]
    pub interrupted_producer_id: Option<ConnectionId>,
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
}

/// The refusal of a snapshot that consumers lack.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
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
        Some(match self.ending.as_deref()? {
            "KILLED" => "kill",
            "SPIKED" => "spike",
            "ARCHIVED" => "archiving",
            _ => "end",
        })
    }
}

/// A skill's warning, a link, an editorial gate or a compliance flag that is open.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct OpenItem {
    /// `warning`, `link`, `gate` or `flag`; `unknown` if its message has left the archive.
    pub kind: String,
    /// Its severity or status as sent, such as `hold` or `BLOCKED`.
    pub state: Option<String>,
    /// Its detail, asset or type, cut to 300 characters.
    pub subject: Option<String>,
    /// Whether it is a hold that a later decision has cleared.
    pub cleared: bool,
    /// The message that reports it.
    pub message_id: Option<MessageId>,
}

/// A `system.audit`. Its texts are cut to 300 characters.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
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
}

/// A consumer with what it has of a story.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct StoryHolder {
    /// The consumer.
    pub client_id: ConnectionId,
    /// Its name.
    pub name: String,
    /// `no_snapshot`, `behind`, `tell_by_hand`, `not_known`, `put_in_the_queue`, `current` or `filtered_out`.
    pub state: String,
    /// The number of the snapshot that it has, if that is known.
    pub sequence_number: Option<String>,
    /// Why it lacks the last snapshot, or may lack it, for people.
    pub reason: Option<String>,
}
