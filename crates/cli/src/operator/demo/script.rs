//! Turns the steps of `script.json` into envelopes.
//!
//! A snapshot's step has only the members that change, and `null` removes one. In a payload, `$now`
//! is the time, `$story` the story's id, `$uuid` a new id, and `$link` and `$telling` are the story's.

use std::collections::HashMap;

use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::newsroom::system_id;
use crate::example::new_id;

use crate::output::times;

/// What goes wrong at a step.
#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum DemoFault {
    LostAnswer,
    StaleSnapshot,
    ConsumerFails,
}

#[derive(Deserialize)]
pub(super) struct ScriptStep {
    pub(super) story: String,
    pub(super) says: String,
    pub(super) message_type: String,
    pub(super) fault: Option<DemoFault>,
    payload: Map<String, Value>,
}

pub(super) fn steps() -> serde_json::Result<Vec<ScriptStep>> {
    serde_json::from_str(include_str!("script.json"))
}

struct DemoStory {
    correlation_id: String,
    link_id: String,
    telling_id: String,
    sequence_number: u64,
    snapshot: Map<String, Value>,
}

/// The stories of one pass through the script.
pub(super) struct ScriptRound {
    suffix: String,
    stories: HashMap<String, DemoStory>,
}

impl ScriptRound {
    pub(super) fn new() -> Self {
        Self {
            suffix: new_id()[..8].to_owned(),
            stories: HashMap::new(),
        }
    }

    pub(super) fn story_id(&self, step: &ScriptStep) -> String {
        format!("{}-{}", step.story, self.suffix)
    }

    pub(super) fn envelope(&mut self, step: &ScriptStep) -> serde_json::Result<String> {
        let (story_id, now) = (self.story_id(step), times::now().to_rfc3339());
        let story = self
            .stories
            .entry(step.story.clone())
            .or_insert_with(|| DemoStory {
                correlation_id: new_id(),
                link_id: new_id(),
                telling_id: new_id(),
                sequence_number: 0,
                snapshot: Map::new(),
            });
        let filled = serde_json::to_string(&step.payload)?
            .replace("$now", &now)
            .replace("$story", &story_id)
            .replace("$uuid", &new_id())
            .replace("$link", &story.link_id)
            .replace("$telling", &story.telling_id);
        let mut payload: Value = serde_json::from_str(&filled)?;
        if step.message_type == "story.context" {
            let mut snapshot = story.snapshot.clone();
            snapshot.extend(Map::deserialize(payload)?);
            snapshot.retain(|_, value| !value.is_null());
            if step.fault != Some(DemoFault::StaleSnapshot) {
                story.sequence_number += 1;
                story.snapshot.clone_from(&snapshot);
            }
            payload = snapshot.into();
            payload["story_id"] = story_id.into();
            payload["slug"] = step.story.to_uppercase().into();
            payload["sequence_number"] = story.sequence_number.into();
            payload["updated_at"] = now.as_str().into();
        } else {
            payload["message_type"] = step.message_type.as_str().into();
        }
        let (system, system_type) = match step.message_type.split('.').next() {
            Some("delivery") => ("media", "archive"),
            Some("telling") => ("playout", "automation"),
            Some("skill" | "system") => ("standards", "compliance_engine"),
            _ => ("planning", "ncs"),
        };
        serde_json::to_string(&json!({
            "som_version": "1.0.0",
            "message_id": new_id(),
            "correlation_id": story.correlation_id,
            "message_type": step.message_type,
            "timestamp": now,
            "originating_system": {"system_id": system_id(system), "system_type": system_type},
            "topic": format!("som.{}", step.message_type),
            "payload": payload,
        }))
    }
}
