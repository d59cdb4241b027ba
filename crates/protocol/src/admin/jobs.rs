//! Replays and redrives.

use super::Takedowns;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::members::members;
use super::stories::StoryMessage;
use crate::id::{ConnectionId, CorrelationId, JobId, MessageId, WorkspaceId};
use crate::newer::{StandIn, or_stand_in};
#[cfg(feature = "schema")]
use crate::schema::{TypePattern, UniqueList};
use crate::time::{Millis, rfc3339};

/// The note of the console and the command line on a replay to a consumer with an inbox.
pub const INBOX_NOTE: &str = "A consumer with an inbox skips a message that it has handled, and any snapshot that is older than its own copy. \
    To have it handled again, let the producer publish a new snapshot, or send the event with a new id.";

/// A replay or a redrive, which works in the background.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Job {
    /// Its id.
    pub job_id: JobId,
    /// What it does.
    ///
    /// One that only a newer bus knows is read as `Replay`.
    #[serde(deserialize_with = "or_stand_in")]
    pub kind: JobKind,
    /// The workspace.
    pub tenant: WorkspaceId,
    /// The consumer into whose queue it delivers.
    pub consumer: ConnectionId,
    /// Its state.
    ///
    /// One that only a newer bus knows is read as `Running`.
    #[serde(deserialize_with = "or_stand_in")]
    pub state: JobState,
    /// How many messages it has delivered.
    pub moved: u64,
    /// How many snapshots it has delivered besides those, so that no story stays outdated. Absent if none.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub newest_snapshots: u64,
    /// How many messages it has looked at.
    pub scanned: u64,
    /// How far it is, from 0 to 1.
    #[cfg_attr(feature = "schema", schemars(range(min = 0, max = 1)))]
    pub progress: f64,
    /// The messages that were chosen by their ids. Absent: all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message_ids: Option<Vec<MessageId>>,
    /// Once it is done: the chosen messages that it did not deliver. Of a redrive, they were not dead
    /// letters, or another redrive holds them. Of a replay, the archive lacks them, or a filter left
    /// them out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub missing: Option<Vec<MessageId>>,
    /// Of a replay: the beginning of the range, inclusive.
    #[serde(default, with = "rfc3339::option", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<Millis>"))]
    pub from: Option<Millis>,
    /// Of a replay: the end of the range, exclusive.
    #[serde(default, with = "rfc3339::option", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<Millis>"))]
    pub to: Option<Millis>,
    /// Of a replay: the chosen message types. Empty: all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message_types: Option<Vec<String>>,
    /// Of a replay: the chosen stories. Empty: all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub story_ids: Option<Vec<String>>,
    /// Of a replay: the chosen correlation ids. Empty: all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub correlation_ids: Option<Vec<CorrelationId>>,
    /// Whether it is a replay of the last snapshot of each story, which has no range.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub latest: bool,
    /// Whether such a replay leaves out killed, spiked and archived stories.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skip_ended: bool,
    /// Whether a redrive leaves out outdated snapshots.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skip_outdated: bool,
    /// When it was made.
    #[serde(with = "rfc3339")]
    #[cfg_attr(feature = "schema", schemars(with = "Millis"))]
    pub created_at: Millis,
    /// When its first step was done.
    #[serde(default, with = "rfc3339::option")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<Millis>"))]
    pub started_at: Option<Millis>,
    /// When it ended.
    #[serde(default, with = "rfc3339::option")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<Millis>"))]
    pub finished_at: Option<Millis>,
    /// The operator or the consumer that made it.
    pub created_by: String,
    /// Whether an operator has asked it to end.
    pub cancel_requested: bool,
    /// Why it failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<JobError>,
}

fn is_zero(count: &u64) -> bool {
    *count == 0
}

/// The job that erases a story. It has no queue, so it is not a [`Job`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Erasure {
    /// Its id.
    pub job_id: JobId,
    /// The workspace.
    pub tenant: WorkspaceId,
    /// The story that an erasure removes.
    pub story_id: String,
    /// Its state. It cannot be cancelled.
    ///
    /// One that only a newer bus knows is read as `Running`.
    #[serde(deserialize_with = "or_stand_in")]
    pub state: JobState,
    /// How many archived messages it has erased.
    #[serde(rename = "moved")]
    pub erased: u64,
    /// When it was made.
    #[serde(with = "rfc3339")]
    #[cfg_attr(feature = "schema", schemars(with = "Millis"))]
    pub created_at: Millis,
    /// When it ended.
    #[serde(default, with = "rfc3339::option")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<Millis>"))]
    pub finished_at: Option<Millis>,
    /// The admin who made it.
    pub created_by: String,
    /// The consumers in whose queues an erasure has put the snapshot that kills the story.
    #[serde(default)]
    pub told: Vec<ConnectionId>,
    /// The consumers that get no kill, and may have the story's events. Tell their operators yourself.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tell_by_hand: Vec<ConnectionId>,
    /// The id of the snapshot that kills the story, once it is published. Its trace shows who has acknowledged it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kill_message_id: Option<MessageId>,
}

impl Erasure {
    /// An erasure that has not begun.
    #[must_use]
    pub fn new(job_id: JobId, tenant: WorkspaceId, story_id: String, at: Millis, by: String) -> Self {
        Self {
            job_id,
            tenant,
            story_id,
            state: JobState::Queued,
            erased: 0,
            created_at: at,
            finished_at: None,
            created_by: by,
            told: Vec::new(),
            tell_by_hand: Vec::new(),
            kill_message_id: None,
        }
    }
}

/// What an erasure would remove.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct ErasurePreview {
    /// The start of the last snapshot's headline.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub headline: Option<String>,
    /// How many archived messages were counted.
    pub messages: u64,
    /// Whether all were counted.
    pub complete: bool,
    /// Whether the bus knows no such story. Only while a restore is open can it be erased all the same.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unknown: bool,
}

/// The warning of the console and the command line before the erasure of an [unknown](ErasurePreview::unknown) story.
pub const UNKNOWN_STORY_NOTE: &str = "The bus knows no such story, so check its id for typing errors. If the restore has lost the story, \
    the erasure refuses its resent messages, and sends its kill to every consumer of snapshots.";

/// What a job does.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum JobKind {
    /// Moves dead letters back into the queue.
    Redrive,
    /// Delivers archived messages again.
    Replay,
}

/// The state of a job.
///
/// The engines store it in this form, too.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum JobState {
    /// It has not begun.
    Queued,
    /// It is at work.
    Running,
    /// It has ended, and looked at everything.
    Done,
    /// It could not go on.
    Failed,
    /// An operator ended it.
    Cancelled,
}

/// Why a job failed.
///
/// The engines store it in this form, too.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct JobError {
    /// The rule id.
    pub rule: String,
    /// For people.
    pub message: String,
}

members! {
    /// Selects dead letters to redrive or delete. The default selects all.
    RedriveMembers {
        /// Only those of these messages, 1 to 1,000. It excludes `until`, `cause` and `reason`.
        #[schema(with = "Vec<MessageId>", length(min = 1, max = 1000))]
        message_ids: Vec<String>,
        /// Only those that were dead letters at this time, in RFC 3339.
        #[schema(with = "Millis")]
        until: String,
        /// `max_receives`: only those that were received too often, also if a library's loop then
        /// rejected them with `the handler failed: …`. A deletion spares those. `unacknowledged`:
        /// only those that were received too often and never rejected.
        #[schema(extend("enum" = ["max_receives", "unacknowledged"]))]
        cause: String,
        /// Only those that the consumer rejected with exactly this reason.
        #[schema(length(min = 1, max = 1000))]
        reason: String,
        /// Of a redrive: leaves out snapshots whose story has accepted another one since. They stay
        /// dead letters. It still delivers the newest snapshot that the consumer's filter passes, and a kill
        /// or a spike whose story was only archived since.
        skip_outdated: bool,
        /// Of a deletion or a preview: only snapshots whose story has published a newer one to this
        /// consumer. It spares a letter if the consumer's filter leaves out the newer snapshot. It also
        /// spares a kill or a spike, unless the newer snapshot is one too.
        only_outdated: bool,
    }
}

members! {
    /// Selects archived messages to replay: a range of time, single messages, or the last snapshot of
    /// each story.
    ReplayMembers {
        /// The start of the range in RFC 3339, inclusive. Required without `latest` and `message_ids`.
        #[schema(with = "Millis")]
        from: String,
        /// The end of the range in RFC 3339, exclusive. Required without `latest` and `message_ids`.
        /// A time in the future means now.
        #[schema(with = "Millis")]
        to: String,
        /// Exact types, `family.*` or `*`. Empty: all.
        #[schema(with = "UniqueList<TypePattern>", length(max = 100))]
        message_types: Vec<String>,
        /// Values of `payload.story_id`. Empty: all.
        #[schema(with = "UniqueList<String>", length(max = 100), inner(length(min = 1, max = 1024)))]
        story_ids: Vec<String>,
        /// With `story_ids` and a range: also delivers the events that name no story and have a
        /// correlation id of these stories, such as links and decisions.
        with_events: bool,
        /// Correlation ids. Empty: all.
        #[schema(with = "UniqueList<CorrelationId>", length(max = 100))]
        correlation_ids: Vec<String>,
        /// Delivers the last snapshot of each story. It excludes `from`, `to`, `message_types` and
        /// `message_ids`.
        latest: bool,
        /// With `latest`: leaves out killed, spiked and archived stories.
        skip_ended: bool,
        /// Only these messages, 1 to 100. They need no range.
        #[schema(with = "UniqueList<MessageId>", length(min = 1, max = 100))]
        message_ids: Vec<String>,
    }
}

/// What a replay would deliver.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct ReplayPreview {
    /// All messages that it would put into the queue. A bus before 0.16.0 does not tell.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub total: Option<DeliveryTotal>,
    /// How many of the counted messages it selects.
    pub count: u64,
    /// How many the selection or the consumer's filter leaves out.
    pub skipped: u64,
    /// Whether all messages of the range were counted.
    pub complete: bool,
    /// `count` by message type.
    pub message_types: BTreeMap<String, u64>,
    /// The first messages.
    pub first: Vec<StoryMessage>,
    /// The last messages that are not among the first.
    pub last: Vec<StoryMessage>,
    /// The stories whose last replayed snapshot is outdated, so that their newest one would follow. Absent if the bus cannot
    /// name them all, because it has run out of time or messages.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outdated_story_ids: Option<Vec<String>>,
}

/// How many messages a job would put into a queue, with the newest snapshots and blank takedowns that follow.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct DeliveryTotal {
    /// Their number, if nothing is published in the meantime.
    pub messages: u64,
    /// False if the job delivers at least so many: the bus has run out of time or messages, or on AWS the
    /// rest depends on timing.
    pub exact: bool,
}

impl DeliveryTotal {
    /// Whether the job would certainly deliver nothing.
    #[must_use]
    pub fn is_nothing(self) -> bool {
        self.exact && self.messages == 0
    }

    /// The words before the number.
    #[must_use]
    pub fn bound(self) -> &'static str {
        if self.exact { "" } else { "at least " }
    }
}

/// Why a deletion of outdated dead letters keeps some, and what to do with them.
pub const KEPT_LETTERS_NOTE: &str = "An outdated letter stays if the consumer may lack the newer snapshot: its filter leaves that \
    out, or the bus has not confirmed its publication. Look at the story, and then delete or redrive that single message. \
    A kill or a spike stays unless the newer snapshot is one too, because an ARCHIVED snapshot does not take a story down. An \
    inbox skips the older kill, so have the producer kill the story again. Or take the story down by hand, and delete that one letter.";

/// What a redrive would find.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct RedrivePreview {
    /// All messages that the redrive would put into the queue. Absent with `only_outdated`, and from a bus before 0.16.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub total: Option<DeliveryTotal>,
    /// How many of the counted dead letters the request selects, outdated ones included.
    pub count: u64,
    /// How many of them are snapshots whose story has accepted another one since.
    pub outdated: u64,
    /// The first 100 of those.
    pub outdated_message_ids: Vec<MessageId>,
    /// Whether all dead letters were counted.
    pub complete: bool,
    /// The kills and spikes among the selected ones, which a deletion would lose. A bus before 0.15.0 does not tell.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub takedowns: Option<Takedowns>,
}

impl StandIn for JobKind {
    const FOR_UNKNOWN: Self = Self::Replay;
}

impl StandIn for JobState {
    const FOR_UNKNOWN: Self = Self::Running;
}
