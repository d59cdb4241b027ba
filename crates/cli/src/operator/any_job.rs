//! A job of any kind: a replay, a redrive, an erasure, or one that only a newer bus knows.

use anyhow::anyhow;
use serde::{Deserialize, Deserializer};
use serde_json::Value;
use storybus_client::Document;
use storybus_protocol::admin::{Job, JobError, JobState};
use storybus_protocol::id::JobId;
use storybus_protocol::time::{Millis, ceil_millis};

use crate::exit::Failure;
use crate::output::json::plain;

/// It has the members that jobs of all kinds share.
#[derive(Deserialize)]
pub(super) struct AnyJob {
    pub(super) job_id: JobId,
    #[serde(deserialize_with = "known_state")]
    pub(super) state: JobState,
    pub(super) moved: u64,
    pub(super) scanned: u64,
    pub(super) progress: f64,
    #[serde(deserialize_with = "time")]
    pub(super) created_at: Millis,
    pub(super) created_by: String,
    pub(super) cancel_requested: bool,
    pub(super) error: Option<JobError>,
    /// The whole job, if it is a replay or a redrive.
    #[serde(skip)]
    pub(super) delivery: Option<Job>,
    #[serde(skip)]
    members: Value,
    #[serde(skip)]
    json: String,
}

/// A state that only a newer bus knows counts as running.
fn known_state<'de, D: Deserializer<'de>>(from: D) -> Result<JobState, D::Error> {
    Ok(JobState::deserialize(Value::deserialize(from)?).unwrap_or(JobState::Running))
}

fn time<'de, D: Deserializer<'de>>(from: D) -> Result<Millis, D::Error> {
    let time = ceil_millis(&String::deserialize(from)?).map(Millis);
    time.ok_or_else(|| serde::de::Error::custom("not a time"))
}

impl AnyJob {
    pub(super) fn from_answer<T>(answer: &Document<T>) -> Result<Self, Failure> {
        let unreadable = |_| anyhow!("cannot read the bus's answer as a job; is the URL right?");
        let members: Value = serde_json::from_str(answer.json()).map_err(unreadable)?;
        let delivers = matches!(members["kind"].as_str(), Some("replay" | "redrive"));
        let shared = Self::deserialize(&members).map_err(unreadable)?;
        Ok(Self {
            delivery: delivers
                .then(|| Job::deserialize(&members))
                .transpose()
                .map_err(unreadable)?,
            members,
            json: answer.json().to_owned(),
            ..shared
        })
    }

    pub(super) fn json(&self) -> &str {
        &self.json
    }

    /// A member in the bus's own words, unless it is absent or empty.
    pub(super) fn text(&self, member: &str) -> Option<String> {
        self.members[member]
            .as_str()
            .filter(|text| !text.is_empty())
            .map(plain)
    }

    /// A time that the job has only after it has started or ended.
    pub(super) fn time(&self, member: &str) -> Option<Millis> {
        time(&self.members[member]).ok()
    }

    /// The consumers in a list of an erasure: `told` or `tell_by_hand`.
    pub(super) fn consumers(&self, member: &str) -> impl Iterator<Item = &str> {
        self.members[member]
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(Value::as_str)
    }
}
