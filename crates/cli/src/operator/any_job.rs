//! A job of any kind: a replay, a redrive, an erasure, or one that only a newer bus knows.

use std::ops::Deref;

use anyhow::anyhow;
use serde::Deserialize as _;
use serde_json::Value;
use storybus_client::Document;
use storybus_protocol::admin::Job;

use crate::exit::Failure;
use crate::output::json::plain;

/// It dereferences to a [`Job`], which has stand-ins for what it cannot hold.
pub(super) struct AnyJob {
    job: Job,
    members: Value,
    json: String,
}

impl AnyJob {
    pub(super) fn from_answer<T>(answer: &Document<T>) -> Result<Self, Failure> {
        let unreadable = |_| anyhow!("cannot read the bus's answer as a job; is the URL right?");
        let mut known: serde_json::Map<_, _> = serde_json::from_str(answer.json()).map_err(unreadable)?;
        let members = Value::from(known.clone());
        if members["consumer"].as_str().is_none_or(str::is_empty) {
            known.insert("consumer".to_owned(), "c0".into());
        }
        Ok(Self {
            job: Job::deserialize(known).map_err(unreadable)?,
            members,
            json: answer.json().to_owned(),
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

    /// The consumers in a list of an erasure: `told` or `tell_by_hand`.
    pub(super) fn consumers(&self, member: &str) -> impl Iterator<Item = &str> {
        self.members[member]
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(Value::as_str)
    }

    /// The id of the snapshot that kills an erased story.
    pub(super) fn kill_message_id(&self) -> Option<&str> {
        self.members["kill_message_id"].as_str()
    }

    /// Whether it puts messages into a queue.
    pub(super) fn delivers(&self) -> bool {
        matches!(self.members["kind"].as_str(), Some("replay" | "redrive"))
    }
}

impl Deref for AnyJob {
    type Target = Job;

    fn deref(&self) -> &Job {
        &self.job
    }
}
