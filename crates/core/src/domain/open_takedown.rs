//! An entry in the list of open takedowns: a story that was taken down, with the consumers that lack that.
//!
//! The facts of the takedown are in the story's state. The entry only says that the
//! [round](crate::ops::takedowns) has work left, and how far it is.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use storybus_protocol::admin::MissingReason;
use storybus_protocol::id::{ConnectionId, JobId, MessageId};

use super::kill_notice::is_kill_notice_id;
use super::record::{StoryKey, Token};
use super::time::Millis;

/// An entry. A story has at most one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OpenTakedown {
    /// The story.
    pub story: StoryKey,
    /// The version that was read, or `None` if the entry is not stored.
    pub version: Option<Token>,
    /// What was recorded since the round last listed the consumers.
    pub unexamined: Option<Unexamined>,
    /// Who lacks the takedown.
    pub progress: TakedownProgress,
}

/// A snapshot after which consumers may lack a takedown. Of two, an entry keeps the greater.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Unexamined {
    /// The story was archived after its takedown. That may bring it to further consumers.
    Archiving,
    /// The story was killed or spiked.
    Takedown,
}

impl Unexamined {
    /// The number by which engines store it. They store 0 for none.
    #[must_use]
    pub const fn code(self) -> u8 {
        match self {
            Self::Archiving => 1,
            Self::Takedown => 2,
        }
    }

    /// The value of a stored number.
    #[must_use]
    pub fn of_code(code: u8) -> Option<Self> {
        [Self::Archiving, Self::Takedown]
            .into_iter()
            .find(|it| it.code() == code)
    }
}

/// The consumers that lack a takedown.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TakedownProgress {
    /// The takedown. If the story has another one by now, the list is void.
    pub takedown: Option<MessageId>,
    /// A consumer leaves this list when it has acknowledged the takedown, because its queue forgets that.
    pub lacking: BTreeMap<ConnectionId, Lacking>,
}

/// How far a takedown has come for one consumer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lacking {
    /// Since when the consumer lacks it.
    pub since: Millis,
    /// What the round waits for.
    pub stage: Stage,
    /// Set while the finding `takedown_missing` counts it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reported: Option<MissingReason>,
}

/// What the round waits for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Stage {
    /// The consumer must acknowledge these. There is a second one if a job has delivered the story again
    /// behind its archiving: an inbox needs the first, and a consumer that keeps the last snapshot the second.
    Queued(Vec<TakedownDelivery>),
    /// This delivery has left the queue without an acknowledgment.
    Lost(TakedownDelivery),
    /// A job must deliver a blank takedown.
    NeedsBlank {
        /// The job that was asked to. It may not exist, if the round ended before it could create it.
        job: Option<JobId>,
    },
}

/// A takedown that was put into a consumer's queue.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TakedownDelivery {
    /// The producer's takedown, or a blank one.
    pub message_id: MessageId,
    /// Its `redelivery`, if a job delivered it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub redelivery: Option<String>,
    /// A purge or a deletion after this time may have removed it.
    pub after: Millis,
    /// It was in the queue by this time.
    pub by: Millis,
}

impl OpenTakedown {
    /// The entry of a story that has none.
    #[must_use]
    pub fn absent(story: StoryKey) -> Self {
        Self {
            story,
            version: None,
            unexamined: None,
            progress: TakedownProgress::default(),
        }
    }

    /// Whether nothing is left to do, so that a write deletes it.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.unexamined.is_none() && self.progress.lacking.is_empty()
    }

    /// The consumers that the finding `takedown_missing` names.
    pub fn reported(&self) -> impl Iterator<Item = (&ConnectionId, MissingReason, Millis)> {
        let lacking = self.progress.lacking.iter();
        lacking.filter_map(|(consumer, it)| Some((consumer, it.reported?, it.since)))
    }
}

impl TakedownProgress {
    /// Whether the list holds for this takedown. The kills of an erased story count as one, because two
    /// erasures can run side by side.
    pub(crate) fn is_about(&self, takedown: MessageId) -> bool {
        self.takedown
            .is_some_and(|own| own == takedown || [own, takedown].into_iter().all(is_kill_notice_id))
    }

    /// The consumers that lack this takedown. Those of an earlier one are forgotten.
    pub(crate) fn of(&mut self, takedown: MessageId) -> &mut BTreeMap<ConnectionId, Lacking> {
        if !self.is_about(takedown) {
            self.lacking.clear();
        }
        self.takedown = Some(takedown);
        &mut self.lacking
    }
}

impl Lacking {
    pub(crate) fn new(since: Millis, stage: Stage) -> Self {
        Self {
            since,
            stage,
            reported: None,
        }
    }

    /// The deliveries that the consumer must acknowledge. `None` if there are none, or if a finding names it.
    pub(crate) fn awaited(&self) -> Option<&[TakedownDelivery]> {
        match (&self.stage, self.reported) {
            (Stage::Queued(queued), None) => Some(queued),
            _ => None,
        }
    }

    /// Notes that a takedown is on its way again. A report lasts until the consumer has acknowledged one.
    pub(crate) fn try_again(&mut self, stage: Stage) {
        self.stage = stage;
        self.reported = self.reported.map(|_| MissingReason::Waiting);
    }

    pub(crate) fn lose(&mut self, delivery: TakedownDelivery, reason: MissingReason) {
        self.stage = Stage::Lost(delivery);
        self.reported = Some(reason);
    }
}
