//! Reads a message that the bus has accepted.
//!
//! `serde_json` cannot read every such message: it refuses a number such as `1e999`, and gives one member
//! name a meaning of its own. So these functions use the reader that has accepted the message.

use serde_json::Value;
use storybus_json::{Document, Kind};
use storybus_protocol::StoryType;
use storybus_protocol::admin::Takedown;

use super::blank_takedown::is_blank_takedown;
use super::message::{Attributes, MAX_DEPTH};

/// The whole envelope, to show it to people. A number beyond `f64` becomes its text. `null` if the body is damaged.
#[must_use]
pub fn read_envelope(body: &[u8]) -> Value {
    match Document::parse(body) {
        Ok(document) if document.depth() <= MAX_DEPTH => convert(document.root()),
        _ => Value::Null,
    }
}

/// The same for its payload.
#[must_use]
pub fn read_payload(body: &[u8]) -> Value {
    read_envelope(body)
        .get_mut("payload")
        .map(Value::take)
        .unwrap_or_default()
}

/// The `story_type` of a snapshot, unless SOM 1.0 lacks it.
#[must_use]
pub fn read_story_type(body: &[u8]) -> Option<StoryType> {
    let document = Document::parse(body).ok()?;
    let payload = document.root().get("payload")?;
    StoryType::parse(payload.get("story_type")?.as_str()?)
}

/// Whether a snapshot kills or spikes its story.
#[must_use]
pub fn is_takedown(body: &[u8]) -> bool {
    read_story_type(body).is_some_and(StoryType::is_takedown)
}

/// How a message takes its story down, if it is a snapshot that does.
#[must_use]
pub fn read_takedown(attributes: &Attributes, body: &[u8]) -> Option<Takedown> {
    let snapshot = (attributes.is_snapshot() || is_blank_takedown(attributes)).then_some(body)?;
    read_story_type(snapshot)?.takedown()
}

/// Whether a snapshot archives its story.
#[must_use]
pub fn is_archiving(body: &[u8]) -> bool {
    read_story_type(body) == Some(StoryType::Archived)
}

fn convert(value: storybus_json::Value<'_>) -> Value {
    match value.kind() {
        Kind::Null => Value::Null,
        Kind::Bool(value) => value.into(),
        Kind::Number(number) => number
            .text()
            .parse()
            .map_or_else(|_| number.text().into(), Value::Number),
        Kind::String(text) => text.into(),
        Kind::Array(array) => array.iter().map(convert).collect(),
        Kind::Object(object) => object
            .iter()
            .map(|(name, value)| (name, convert(value)))
            .collect(),
    }
}
