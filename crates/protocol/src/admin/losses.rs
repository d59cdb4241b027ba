//! The kills among messages that an operator is about to delete or give up.

use serde::{Deserialize, Serialize};

use crate::StoryType;
use crate::id::JobId;
use crate::time::{Millis, rfc3339};

/// How a snapshot takes its story down.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Takedown {
    /// Its `story_type` is `KILLED`.
    Kill,
    /// Its `story_type` is `SPIKED`.
    Spike,
}

impl Takedown {
    /// That of a snapshot with this `story_type`, if it is one.
    #[must_use]
    pub fn of_story_type(story_type: &str) -> Option<Self> {
        StoryType::parse(story_type)?.takedown()
    }

    /// `kill` or `spike`.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Kill => "kill",
            Self::Spike => "spike",
        }
    }

    /// What the console and the command line say of giving such a message up.
    #[must_use]
    pub fn warning(self) -> String {
        format!(
            "This message {}s its story. Without it, the consumer goes on showing the story: redrive it once the \
             consumer is fixed, or take the story down there by hand.",
            self.name()
        )
    }
}

/// The kills and spikes among some messages.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Takedowns {
    /// How many the bus has found.
    pub count: u64,
    /// Whether it has read every message. It cannot read those in an SQS queue.
    pub complete: bool,
    /// The first five of their stories.
    pub story_ids: Vec<String>,
    /// A time before all of them were published, if that is known.
    #[serde(default, with = "rfc3339::option", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<Millis>"))]
    pub published_after: Option<Millis>,
}

impl Takedowns {
    /// What the console and the command line say before a deletion. `None` if there is certainly none.
    #[must_use]
    pub fn warning(&self) -> Option<String> {
        let mut text = match (self.count, self.complete) {
            (0, true) => return None,
            (0, false) => "The bus cannot check them all, and some may kill or spike a story".to_owned(),
            (1, true) => "1 of them kills or spikes a story".to_owned(),
            (count, true) => format!("{count} of them kill or spike a story"),
            (count, false) => format!("Kills and spikes are among them, at least {count}"),
        };
        if !self.story_ids.is_empty() {
            let are_all = self.count <= self.story_ids.len() as u64;
            text += if are_all { ": " } else { ", such as " };
            text += &self.story_ids.join(", ");
        }
        Some(text + ". The consumer may go on showing such a story.")
    }
}

/// What a purge would delete now.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct PurgePreview {
    /// The messages that wait or are in flight.
    pub messages: u64,
    /// The kills and spikes among them.
    pub takedowns: Takedowns,
    /// A replay from this time on delivers them again, but those of a job may need an earlier time. Absent for an
    /// empty queue, and on AWS.
    #[serde(default, with = "rfc3339::option", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<Millis>"))]
    pub replay_from: Option<Millis>,
    /// The replays and redrives that would fill the queue again.
    pub unfinished_jobs: Vec<JobId>,
}
