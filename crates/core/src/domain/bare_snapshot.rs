//! Builds the bus's own snapshots, which have no text of their story: the kill of an erased story, and
//! the blank takedown.

use bytes::Bytes;
use serde_json::{Value, json};
use storybus_protocol::StoryType;
use storybus_protocol::id::{CorrelationId, MessageId};
use storybus_som::Family;

use super::message::Attributes;

/// The `originating_system` in their envelopes.
pub const SYSTEM: &str = "storybus";
/// Their topic if none of the story's is known.
pub(crate) const DEFAULT_TOPIC: &str = "som.story.context";

/// What all snapshots of one kind have in common.
pub(crate) struct BareSnapshot {
    pub(crate) producer: &'static str,
    pub(crate) story_type: StoryType,
    pub(crate) slug: &'static str,
    pub(crate) headline: &'static str,
}

/// What one of them takes from its story.
pub(crate) struct StoryFacts<'a> {
    pub(crate) message_id: MessageId,
    pub(crate) correlation_id: CorrelationId,
    pub(crate) story_id: &'a str,
    /// A JSON number.
    pub(crate) sequence_number: &'a str,
    pub(crate) updated_at: &'a str,
    pub(crate) story_epoch: Option<u64>,
    pub(crate) topic: &'a str,
    /// The attribute `system_id`, which filters read. The envelope names the bus.
    pub(crate) source: &'a str,
}

impl BareSnapshot {
    /// The envelope and the attributes.
    pub(crate) fn message(&self, story: &StoryFacts<'_>) -> Option<(Bytes, Attributes)> {
        let attributes = Attributes {
            correlation_id: story.correlation_id.to_string(),
            story_epoch: story.story_epoch,
            ..snapshot_attributes(self.producer, story.topic, story.source)?
        };
        let envelope = json!({
            "som_version": attributes.som_version,
            "message_id": story.message_id,
            "correlation_id": story.correlation_id,
            "message_type": attributes.message_type,
            "timestamp": story.updated_at,
            "originating_system": {"system_id": SYSTEM, "system_type": "custom"},
            "topic": attributes.topic,
            "payload": {
                "story_id": story.story_id,
                "slug": self.slug,
                "headline": self.headline,
                "story_type": self.story_type,
                "sequence_number": Value::Null,
                "updated_at": story.updated_at,
            },
        });
        // `Value` would round a long number. Within a string, the quotes would be escaped.
        let number = format!(r#""sequence_number":{}"#, story.sequence_number);
        let body = envelope.to_string().replace(r#""sequence_number":null"#, &number);
        Some((body.into(), attributes))
    }
}

/// The attributes of a snapshot, as far as filters read them.
pub(crate) fn snapshot_attributes(producer: &str, topic: &str, source: &str) -> Option<Attributes> {
    Some(Attributes {
        message_type: "story.context".to_owned(),
        family: Some(Family::StoryContext.name().to_owned()),
        topic: topic.to_owned(),
        correlation_id: String::new(),
        producer_id: producer.parse().ok()?,
        system_id: source.to_owned(),
        som_version: "1.0.0".to_owned(),
        trace: None,
        story_epoch: None,
    })
}

/// A sequence number above this one: the next, unless it is very large.
pub(crate) fn number_after(number: &str) -> String {
    let next = number.parse::<u128>().ok().and_then(|it| it.checked_add(1));
    // SOM sets no limit. A leading digit raises a number of any size and notation.
    next.map_or_else(|| format!("1{number}"), |next| next.to_string())
}
