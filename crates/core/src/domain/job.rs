//! Jobs: replays, redrives and erasures, which work in the background.

use serde::{Deserialize, Serialize};
pub use storybus_protocol::admin::{JobError, JobState};
use storybus_protocol::id::{ConnectionId, CorrelationId, JobId, MessageId, WorkspaceId};

use super::archived::{Position, Selection};
use super::dead_letter::DeadLetterFilter;
use super::delivery::QueueKey;
use super::filter::{Filter, TypePattern};
use super::kill_notice::KillNotice;
use super::record::story_digest;
use super::time::Millis;

/// How long a job is kept after its end: 30 days.
pub const JOB_RETENTION: std::time::Duration = std::time::Duration::from_secs(30 * 24 * 3600);

/// The name of the bus itself, where it acts without a client.
pub(crate) const BUS_ACTOR: &str = "storybus";

/// A job with its progress.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Job {
    /// Its id.
    pub id: JobId,
    /// The workspace.
    pub workspace: WorkspaceId,
    /// The consumer into whose queue it delivers. An erasure has none.
    pub consumer: Option<ConnectionId>,
    /// What it does.
    pub work: Work,
    /// The id of the operator or the consumer that made it.
    pub created_by: String,
    /// When it was made.
    pub created_at: Millis,
    /// When its first step was done.
    pub started_at: Option<Millis>,
    /// When it ended.
    pub finished_at: Option<Millis>,
    /// Its state.
    pub state: JobState,
    /// Why it failed.
    pub error: Option<JobError>,
    /// Whether an operator has cancelled it.
    pub cancel_requested: bool,
    /// How many messages were looked at.
    pub scanned: u64,
    /// How many were put into the queue, or erased.
    pub moved: u64,
    /// How many messages there were when it was made, if that is known.
    pub total: Option<u64>,
    /// The last message that was looked at. The next step continues after it.
    pub position: Option<Position>,
    /// Of a replay: when that message was published. With chosen messages: the time from which the next
    /// step reads.
    pub position_at: Option<Millis>,
    /// How many steps were saved. A cancellation writes the job too, but is not a step.
    pub steps: u64,
    /// Dead letters that have arrived in the queue. The next step begins by removing them.
    pub unremoved: Vec<Position>,
    /// A redrive has found no more dead letters. It delivers what it has taken, and ends.
    #[serde(default)]
    pub exhausted: bool,
    /// The chosen messages that were not found yet.
    pub unmet: Vec<MessageId>,
    /// What it must still deliver, so that no story stays outdated.
    #[serde(default, skip_serializing_if = "LastPhase::is_unused")]
    pub last_phase: LastPhase,
    /// Grows with every write; an update names the one it read.
    pub version: u64,
}

/// The right to take the next step of a job. It ends when the job is written: by another runner's
/// step or by a cancellation. So a runner that was paused does nothing when it continues.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Turn {
    /// The job.
    pub job: JobId,
    /// Its version when it was read.
    pub version: u64,
    /// The number of the step, if that delivers for [the last phase](LastPhase).
    pub last_phase_step: Option<u64>,
}

/// What a job does.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "lowercase")]
pub enum Work {
    /// Moves dead letters back into the queue.
    Redrive {
        /// The dead letters of these messages. `None`: all that there were when the job was made.
        message_ids: Option<Vec<MessageId>>,
        /// Narrows "all".
        #[serde(default)]
        filter: DeadLetterFilter,
        /// Only dead letters with this reason. It may quote a story, so the job has only its digest.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        reason_digest: Option<String>,
        /// Whether outdated snapshots stay dead letters.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        skip_outdated: bool,
    },
    /// Delivers archived messages again.
    Replay {
        /// Inclusive.
        from: Millis,
        /// Exclusive.
        to: Millis,
        /// Empty: all.
        message_types: Vec<TypePattern>,
        /// Empty: all.
        story_ids: Vec<String>,
        /// Empty: all.
        correlation_ids: Vec<CorrelationId>,
        /// See [`Selection::event_correlations`].
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        event_correlations: Vec<CorrelationId>,
        /// `None`: all of the range.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        chosen: Option<ChosenMessages>,
    },
    /// Delivers the last snapshot of each story.
    Latest(Latest),
    /// Erases a story.
    Erasure(Erasure),
}

/// The messages that a replay has chosen by their ids.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChosenMessages {
    /// As the request has them.
    pub message_ids: Vec<MessageId>,
    /// When those that the archive has were published, the oldest first. The replay reads only these
    /// milliseconds, however far apart they are.
    pub times: Vec<Millis>,
}

/// A replay of the last snapshot of each story, with its progress.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Latest {
    /// Empty: all.
    pub story_ids: Vec<String>,
    /// Empty: all.
    pub correlation_ids: Vec<CorrelationId>,
    /// Whether killed, spiked and archived stories are left out.
    pub skip_ended: bool,
    /// Whether it has seen every story.
    pub walk: Walk,
    /// The last snapshot that the walk has looked at.
    pub after: Option<Position>,
    /// How far the walk is, in thousandths.
    pub permille: u16,
    /// Where releases up to 0.14 stored [`LastPhase::doubtful`]. The next step moves them there.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub doubtful: Vec<Doubtful>,
}

/// A walk through the snapshots of a workspace.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Walk {
    /// It is under way. Releases up to 0.14 had a second walk, whose rest this one covers.
    #[default]
    #[serde(alias = "missed")]
    All,
    /// It has ended.
    Over,
}

/// The last phase of a replay or a redrive, which delivers the newest snapshots.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LastPhase {
    /// The stories that may be outdated, the oldest entry first.
    pub doubtful: Vec<Doubtful>,
    /// Set if they were too many, until the job has read its period again.
    pub second_reading: Option<SecondReading>,
    /// Set when only this phase is left.
    pub ending: Option<Ending>,
    /// How many snapshots this phase has delivered.
    pub delivered: u64,
    /// Whether a full list waits for the job's end. Only a preview, which stores no list, can do that.
    #[serde(skip)]
    pub is_unbounded: bool,
}

impl LastPhase {
    fn is_unused(&self) -> bool {
        *self == Self::default()
    }
}

/// How far a replay has read its period again.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SecondReading {
    /// The oldest message that it has read.
    pub before: Option<Position>,
}

/// How a job ends after its last phase.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ending {
    /// Its final state.
    pub state: JobState,
    /// A time after the job's other deliveries.
    pub at: Millis,
}

/// A story of which a job has delivered a snapshot, when the story had accepted a newer one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Doubtful {
    /// The story's digest.
    pub story: [u8; 16],
    /// The snapshot that was delivered last, if that is known.
    pub delivered: Option<MessageId>,
    /// A time after its delivery.
    pub at: Millis,
    /// Whether the next step delivers the story again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_due: bool,
}

impl Doubtful {
    /// A story on which the last phase has yet to decide.
    #[must_use]
    pub fn new(story: [u8; 16], delivered: Option<MessageId>, at: Millis) -> Self {
        Self {
            story,
            delivered,
            at,
            is_due: false,
        }
    }
}

/// The erasure of a story, with its progress.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Erasure {
    /// The story.
    pub story_id: String,
    /// The correlation ids of its snapshots.
    pub correlation_ids: Vec<CorrelationId>,
    /// A time after the ledger began to refuse the story's snapshots, and after the kill was published.
    pub closed_at: Option<Millis>,
    /// Where the pass that is under way continues.
    pub after: Option<Position>,
    /// Whether the first pass is over.
    pub is_repeating: bool,
    /// What the next step does, once the story is closed.
    pub stage: ErasureStage,
    /// What the consumers get. A story without a snapshot has none.
    pub notice: Option<KillNotice>,
    /// Whether the topic has taken the notice.
    pub is_published: bool,
    /// The consumers that still have to get it in this stage.
    pub recipients: Vec<ConnectionId>,
    /// The consumers in whose queues it has arrived.
    pub told: Vec<ConnectionId>,
    /// The consumers that get no notice and may have the story's events. Releases up to 0.5 did not
    /// record them.
    pub tell_by_hand: Option<Vec<ConnectionId>>,
    /// Whether an older snapshot may arrive after the notice, which is then sent again at the end.
    pub may_be_overtaken: bool,
}

/// The stages of an erasure, in their order.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ErasureStage {
    /// Delivers the kill notice to the consumers that the topic has not reached.
    Notify,
    /// Removes the story's push attempts at the consumers after this one.
    PushAttempts(Option<ConnectionId>),
    /// The engine erases the messages. Jobs of release 0.3 have no other stage.
    #[default]
    Messages,
    /// Delivers the kill notice again.
    NotifyAgain,
}

impl Work {
    /// The messages that it selects for a consumer with this filter. Only a replay narrows the filter.
    pub fn selection(&self, filter: Filter) -> Selection {
        match self {
            Self::Replay {
                message_types,
                story_ids,
                correlation_ids,
                event_correlations,
                ..
            } => Selection {
                event_correlations: event_correlations.clone(),
                ..selection(message_types, story_ids, correlation_ids, filter)
            },
            Self::Latest(latest) => latest.selection(filter),
            Self::Redrive { .. } | Self::Erasure(_) => selection(&[], &[], &[], filter),
        }
    }
}

impl Latest {
    pub(crate) fn selection(&self, filter: Filter) -> Selection {
        selection(&[], &self.story_ids, &self.correlation_ids, filter)
    }
}

fn selection(types: &[TypePattern], stories: &[String], ids: &[CorrelationId], filter: Filter) -> Selection {
    Selection {
        types: types.to_vec(),
        stories: stories.iter().map(|id| story_digest(id)).collect(),
        event_correlations: Vec::new(),
        correlations: ids.to_vec(),
        filter,
    }
}

impl Job {
    /// When its retention began, if it is over.
    #[must_use]
    pub fn ended_at(&self) -> Option<Millis> {
        self.is_over()
            .then(|| self.finished_at.unwrap_or(self.created_at))
    }

    /// When engines stop returning it, if it is over.
    #[must_use]
    pub fn expires_at(&self) -> Option<Millis> {
        self.ended_at().map(|at| at.plus(JOB_RETENTION))
    }

    /// Whether the round of takedowns has started it. It has no walk, and delivers only takedowns.
    #[must_use]
    pub fn is_for_takedowns(&self) -> bool {
        let has_no_walk =
            matches!(&self.work, Work::Latest(it) if it.walk == Walk::Over && self.scanned == 0);
        self.created_by == BUS_ACTOR && has_no_walk
    }

    /// Whether it is a stored job, and not the dry run of a preview.
    pub(crate) fn is_saved(&self) -> bool {
        self.version > 0
    }

    /// How many messages it has put into the queue, with those of its last phase. Of an erasure: how many it has erased.
    #[must_use]
    pub fn delivered(&self) -> u64 {
        self.moved + self.last_phase.delivered
    }

    /// Whether it has ended.
    #[must_use]
    pub fn is_over(&self) -> bool {
        !matches!(self.state, JobState::Queued | JobState::Running)
    }

    /// The queue it delivers into.
    #[must_use]
    pub fn queue(&self) -> Option<QueueKey> {
        Some(QueueKey {
            workspace: self.workspace.clone(),
            consumer: self.consumer.clone()?,
        })
    }

    /// The ids that its audit entries name, outermost first.
    pub(crate) fn subject(&self) -> Vec<String> {
        let consumer = self.consumer.iter().map(ToString::to_string);
        let ids = [self.workspace.to_string()].into_iter().chain(consumer);
        ids.chain([self.id.to_string()]).collect()
    }

    /// The turn of a runner that has read this version.
    #[must_use]
    pub fn turn(&self) -> Turn {
        Turn {
            job: self.id.clone(),
            version: self.version,
            last_phase_step: None,
        }
    }

    /// `replay`, `redrive` or `erasure`.
    #[must_use]
    pub fn kind(&self) -> &'static str {
        match self.work {
            Work::Redrive { .. } => "redrive",
            Work::Replay { .. } | Work::Latest(_) => "replay",
            Work::Erasure(_) => "erasure",
        }
    }

    /// How far it is, from 0 to 1.
    #[must_use]
    pub fn progress(&self) -> f64 {
        if self.state == JobState::Done {
            return 1.0;
        }
        match &self.work {
            Work::Latest(latest) => ratio(latest.permille.into(), 1000.0),
            Work::Erasure(erasure) => {
                if erasure.is_repeating {
                    0.5
                } else {
                    0.0
                }
            }
            Work::Replay { from, to, .. } => {
                let at = self.position_at.unwrap_or(*from);
                ratio(from.until(at).as_secs_f64(), from.until(*to).as_secs_f64())
            }
            #[expect(clippy::cast_precision_loss, reason = "a share for people")]
            Work::Redrive { .. } => ratio(self.scanned as f64, self.total.unwrap_or_default() as f64),
        }
    }
}

fn ratio(part: f64, whole: f64) -> f64 {
    if whole > 0.0 {
        (part / whole).clamp(0.0, 1.0)
    } else {
        0.0
    }
}
