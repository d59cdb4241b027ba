//! The requests and answers of relays and operators after the bus was restored from a backup.
//!
//! A restore is named by its time in milliseconds since 1970. 0 stands for no restore, and for no epoch.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::id::{ConnectionId, WorkspaceId};
use crate::time::{Millis, rfc3339};

/// A header of a publish: the newest restore after which the producer has resent its messages. If the
/// bus has had another one, it answers `503 bus.restored`.
pub const KNOWN_RESTORE: &str = "storybus-known-restore";
/// A header of a resend: for each message, the `story_epoch` that the bus gave it the first time. Commas
/// separate the numbers.
pub const STORY_EPOCHS: &str = "storybus-story-epochs";
/// A header of the answer with an access token. It says that this bus answers a [`RestoreCheck`].
pub const CHECK_OFFERED: &str = "storybus-restore-check";

/// The bus remembers a message's id for this time, so an older message cannot be resent safely.
pub const RESEND_REACH: Duration = Duration::from_hours(7 * 24);
/// A resend begins this long before the backup, because clocks differ and a backup takes time.
pub const RESEND_MARGIN: Duration = Duration::from_mins(5);

/// An operator's steps after a restore, in order. The commands, the console and the manual show these.
pub const STEPS_AFTER_RESTORE: [&str; 6] = [
    "Repeat the changes of workspaces, clients and secrets since the backup. Deleted clients and earlier filters are back, and would decide who gets the resent messages.",
    "Erase the stories again that were erased since the backup.",
    "Resume the bus if it is held, and wait until each producer has resent its messages. A relay does that by itself. Ask the other producers to do it. Then erase the stories of step 2 once more, because their resent events without a story id have passed.",
    "Look at each story whose newest snapshot was refused. If that snapshot is right, reset the story, and let its producer save it again.",
    "Take a new backup.",
    "Close the restore.",
];

/// What the commands and the console say about a bus that is held.
pub const HELD_NOTE: &str = "The bus is held: producers and consumers get 503 bus.held, and nothing is pushed, until an admin resumes it.";

/// What they say before an admin resumes it.
pub const RESUME_NOTE: &str = "Waiting and resent messages then go to the consumers as they are now. So first repeat the deletions of clients \
    and the erasures since the backup. Do not resume a copy while the original runs, because both would push.";

/// What to do about a story in [`OpenRestore::reordered_stories`].
pub const REORDERED_ADVICE: &str =
    "ask the system that had the last word to send that event again, with a new id";
/// What [`OpenRestore::has_unchecked_events`] means.
pub const UNCHECKED_EVENTS: &str = "more stories may have events out of order: the bus checks further messages each time you look, and lists at most 100 stories";

/// A producer asks whether the bus has lost its messages, and says how far it has resent them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct RestoreCheck {
    /// The newest restore after which the producer has resent its messages, or 0.
    pub known_restore: u64,
    /// How many messages it could not resend after that restore. Snapshots that a newer one has replaced do not count.
    pub not_resent: u64,
}

impl RestoreCheck {
    /// The check of a producer that has resent its messages after this restore.
    #[must_use]
    pub fn new(known_restore: u64, not_resent: u64) -> Self {
        Self {
            known_restore,
            not_resent,
        }
    }
}

/// The newest restore of a producer's workspace.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct NewestRestore {
    /// The producer's workspace.
    pub tenant: WorkspaceId,
    /// The restore, or 0 if there was none.
    pub restore: u64,
    /// The bus may lack what it has accepted in so many seconds before now. Absent if there is nothing to resend.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lost_seconds: Option<u64>,
}

impl NewestRestore {
    /// The answer to a check.
    #[must_use]
    pub fn new(tenant: WorkspaceId, restore: u64, lost_seconds: Option<u64>) -> Self {
        Self {
            tenant,
            restore,
            lost_seconds,
        }
    }
}

/// A restore that no operator has closed, and what is left to do in one workspace.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct OpenRestore {
    /// When the bus was restored, or repaired with losses. After several restores, the time of the last.
    #[serde(with = "rfc3339")]
    #[cfg_attr(feature = "schema", schemars(with = "Millis"))]
    pub restored_at: Millis,
    /// The time of the backup; after several restores, that of the oldest. Absent if it is unknown, as after a repair.
    #[serde(default, with = "rfc3339::option", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<Millis>"))]
    pub backed_up_at: Option<Millis>,
    /// Whether the bus is held: it serves only operators, and pushes nothing, until an admin resumes it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub held: bool,
    /// The producers whose messages may still be missing.
    pub producers: Vec<UnfinishedResend>,
    /// The stories whose newest snapshot was refused.
    pub stories: Vec<RefusedStory>,
    /// Whether there are more such stories than this list has.
    pub has_more_stories: bool,
    /// The stories in which a resent event follows an event of another system, so that the two may have swapped. For
    /// events without a known story, it has their correlation id. Absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub reordered_stories: Vec<String>,
    /// Whether that list may lack stories, because it is full or the bus has not read all messages yet. Each request reads
    /// further.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_unchecked_events: bool,
}

impl OpenRestore {
    /// A restore without producers and stories.
    #[must_use]
    pub fn new(restored_at: Millis, backed_up_at: Option<Millis>) -> Self {
        Self {
            restored_at,
            backed_up_at,
            held: false,
            producers: Vec::new(),
            stories: Vec::new(),
            has_more_stories: false,
            reordered_stories: Vec::new(),
            has_unchecked_events: false,
        }
    }
}

/// A producer that has not resent everything after a restore.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct UnfinishedResend {
    /// The producer.
    #[cfg_attr(feature = "schema", schemars(with = "crate::schema::ProducerId"))]
    pub client_id: ConnectionId,
    /// Its name.
    pub name: String,
    /// How far it is.
    pub state: ResendState,
}

impl UnfinishedResend {
    /// This producer in this state.
    #[must_use]
    pub fn new(client_id: ConnectionId, name: String, state: ResendState) -> Self {
        Self {
            client_id,
            name,
            state,
        }
    }
}

/// Why a producer's messages may still be missing after a restore.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum ResendState {
    /// Its relay is resending.
    Resending,
    /// Its relay has finished, but could not resend some messages.
    Incomplete,
    /// Its relay has finished, but the backup was more than 7 days old by then.
    BackupTooOld,
    /// No relay of it has reported since the restore.
    #[serde(other)]
    NoReport,
}

impl ResendState {
    /// The advice that the console and the command line give for the producer.
    #[must_use]
    pub fn advice(self) -> &'static str {
        match self {
            Self::NoReport => {
                "has not reported: start its relay, or ask its vendor to send the messages again (only a relay reports)"
            }
            Self::Resending => "is resending: wait, or look at the log of its relay",
            Self::Incomplete => {
                "could not resend every message: its relay has logged why, and when storybus outbox resend --delivered-since helps"
            }
            Self::BackupTooOld => {
                "has resent only the last 7 days, and the backup is older: let it publish the present state of its stories"
            }
        }
    }
}

/// A story whose newest snapshot was refused.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct RefusedStory {
    /// The story.
    pub story_id: String,
    /// The first rule that the snapshot broke.
    pub rule: String,
}

impl RefusedStory {
    /// This story, refused by this rule.
    #[must_use]
    pub fn new(story_id: String, rule: String) -> Self {
        Self { story_id, rule }
    }
}

/// Whether a workspace has an open restore.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct RestoreStatus {
    /// Absent if the bus was never restored, or an operator has closed the restore.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub open: Option<OpenRestore>,
}
