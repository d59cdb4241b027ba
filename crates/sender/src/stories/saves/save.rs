//! A row of `storybus_saves`, and how its texts are read.

use serde::Deserialize;
use serde_json::{Value, json};
use storybus_client::text::is_object;
use storybus_protocol::time::Millis;
use storybus_protocol::trace_context::TraceContext;
use storybus_protocol::{StoryType, rule};

use super::INVALID_ROW;
use crate::envelope::SIZE_ADVICE;
use crate::outbox::SaveState;
use crate::stories::SaveError;
use crate::stories::state::{Members, SNAPSHOT_TYPE, StoryState, empty_form};

/// Why a save has its result.
#[derive(Debug, Clone)]
pub(super) struct SaveReason {
    pub(super) rule: String,
    pub(super) detail: String,
}

impl SaveReason {
    pub(super) fn new(rule: &str, detail: impl AsRef<str>) -> Self {
        Self {
            rule: rule.to_owned(),
            detail: storybus_client::text::clean(detail.as_ref()),
        }
    }
}

impl From<SaveError> for SaveReason {
    fn from(error: SaveError) -> Self {
        let detail = error.to_string();
        match &error {
            SaveError::Violation { rule, .. } => Self::new(rule, detail),
            SaveError::Conflict { rule, .. } => Self::new(rule, detail),
            _ if detail.ends_with(SIZE_ADVICE) => Self::new(rule::MESSAGE_TOO_LARGE, detail),
            _ => Self::new(INVALID_ROW, detail),
        }
    }
}

/// The fields are the columns of the same names.
pub(super) struct SaveRow {
    pub(super) id: i64,
    pub(super) save_key: String,
    pub(super) story_id: String,
    pub(super) state: SaveState,
    pub(super) message_type: String,
    pub(super) originating_system: Vec<u8>,
    pub(super) topic: Option<String>,
    pub(super) created_at: Millis,
    pub(super) message_id: Option<String>,
    pub(super) refusals: i64,
    pub(super) refused_at: Option<Millis>,
    pub(super) fault: Option<String>,
    pub(super) payload: Vec<u8>,
    /// From `traceparent` and `tracestate`.
    pub(super) trace: Option<TraceContext>,
}

/// The members of a payload that decide whether it is a takedown of its row's story.
#[derive(Deserialize)]
struct StoryMembers {
    story_id: Option<Value>,
    story_type: Option<Value>,
}

impl SaveRow {
    pub(super) fn is_event(&self) -> bool {
        self.message_type != SNAPSHOT_TYPE
    }

    pub(super) fn system(&self) -> Result<Value, SaveReason> {
        let advice = r#"give an object such as {"system_id": "demo-ncs", "system_type": "ncs"}"#;
        let system = parse_object("originating_system", &self.originating_system);
        system
            .map(Value::Object)
            .map_err(|reason| SaveReason::new(INVALID_ROW, format!("{}; {advice}", reason.detail)))
    }

    pub(super) fn members(&self) -> Result<Members, SaveReason> {
        if let Some(fault) = &self.fault {
            return Err(SaveReason::new(INVALID_ROW, fault));
        }
        let members = parse_object("payload", &self.payload)?;
        if self.is_other_story(members.get("story_id")) {
            let detail = "the payload has another story_id than the row: give both the same text";
            return Err(SaveReason::new(INVALID_ROW, detail));
        }
        Ok(members)
    }

    pub(super) fn story_state(&self) -> Result<StoryState, SaveReason> {
        let mut members = self.members()?;
        for (name, value) in &mut members {
            // PHP writes an empty map as a list.
            if *value == json!([]) && empty_form(name) == Some(json!({})) {
                *value = json!({});
            }
        }
        members.insert("story_id".to_owned(), self.story_id.clone().into());
        Ok(StoryState::from_members(members)?)
    }

    /// `KILLED` or `SPIKED`, if the payload says so. It also reads a payload that is too deep, or not in UTF-8.
    pub(super) fn takedown(&self) -> Option<StoryType> {
        let text = String::from_utf8_lossy(without_byte_order_mark(&self.payload));
        if self.is_event() || !is_object(text.as_bytes()) {
            return None;
        }
        let members: StoryMembers = serde_json::from_str(&text).ok()?;
        let story_type = StoryType::parse(members.story_type?.as_str()?)?;
        (story_type.is_takedown() && !self.is_other_story(members.story_id.as_ref())).then_some(story_type)
    }

    /// A payload may leave the id out, or have a CMS's number for it.
    fn is_other_story(&self, story_id: Option<&Value>) -> bool {
        match story_id {
            None | Some(Value::Null) => false,
            Some(Value::String(text)) => *text != self.story_id,
            Some(other) => other.as_u64().is_none_or(|it| self.story_id.parse() != Ok(it)),
        }
    }
}

fn without_byte_order_mark(bytes: &[u8]) -> &[u8] {
    bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes)
}

fn parse_object(column: &str, bytes: &[u8]) -> Result<Members, SaveReason> {
    let problem = match serde_json::from_slice(without_byte_order_mark(bytes)) {
        Ok(Value::Object(members)) => return Ok(members),
        Ok(_) => "is not a JSON object".to_owned(),
        Err(_) if bytes.trim_ascii().is_empty() => "is empty".to_owned(),
        Err(_) if str::from_utf8(bytes).is_err() => "is not text in UTF-8".to_owned(),
        // The text of a syntax error has a place, and does not quote the input.
        Err(error) => format!("is not JSON: {error}"),
    };
    Err(SaveReason::new(INVALID_ROW, format!("{column} {problem}")))
}
