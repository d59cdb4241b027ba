//! Reads a message that the bus has accepted.
//!
//! `serde_json` cannot read every such message: it refuses a number such as `1e999`, and gives one member
//! name a meaning of its own. So these functions use the reader that has accepted the message.

use serde_json::Value;
use storybus_json::{Document, Kind};
use storybus_protocol::admin::Takedown;

use super::activity::{ARCHIVED, is_urgent};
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

/// The `story_type` of a snapshot.
#[must_use]
pub fn read_story_type(body: &[u8]) -> Option<String> {
    let document = Document::parse(body).ok()?;
    let payload = document.root().get("payload")?;
    payload.get("story_type")?.as_str().map(str::to_owned)
}

/// Whether a snapshot kills or spikes its story.
#[must_use]
pub fn is_takedown(body: &[u8]) -> bool {
    is_urgent(read_story_type(body).as_deref())
}

/// How a message takes its story down, if it is a snapshot that does.
#[must_use]
pub fn read_takedown(attributes: &Attributes, body: &[u8]) -> Option<Takedown> {
    let snapshot = attributes.is_snapshot().then_some(body)?;
    Takedown::of_story_type(&read_story_type(snapshot)?)
}

/// Whether a snapshot archives its story.
#[must_use]
pub fn is_archiving(body: &[u8]) -> bool {
    read_story_type(body).as_deref() == Some(ARCHIVED)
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
