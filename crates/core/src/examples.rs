//! A valid message of each type that SOM 1.0 defines, for people who try the bus.

use serde_json::Value;

use crate::domain::time::Millis;
use crate::ports::Random;

/// The message types, each with a description.
pub fn types() -> impl Iterator<Item = (&'static str, &'static str)> {
    EXAMPLES.iter().map(|(name, about, _)| (*name, *about))
}

/// A message of this type from this system, with new ids.
pub fn example(message_type: &str, system_id: &str, now: Millis, random: &dyn Random) -> Option<String> {
    let (name, _, payload) = EXAMPLES.iter().find(|(name, ..)| *name == message_type)?;
    Some(message(name, payload, system_id, &now.to_rfc3339(), random))
}

fn message(name: &str, payload: &str, system_id: &str, now: &str, random: &dyn Random) -> String {
    let system = Value::from(system_id);
    let text = format!(
        r#"{{
  "som_version": "1.0.0",
  "message_id": "$uuid",
  "correlation_id": "$uuid",
  "message_type": "{name}",
  "timestamp": "$now",
  "originating_system": {{ "system_id": $system, "system_type": "ncs" }},
  "topic": "som.{name}",
  "payload": {payload}
}}
"#
    );
    let mut parts = text.split("$uuid");
    let mut filled = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        filled.push_str(&uuid(random));
        filled.push_str(part);
    }
    filled
        .replace("$now", now)
        .replace("$system", &system.to_string())
}

/// A version 4 UUID.
pub fn uuid(random: &dyn Random) -> String {
    let mut bytes = [0; 16];
    random.fill(&mut bytes);
    uuid::Builder::from_random_bytes(bytes).into_uuid().to_string()
}

/// Type, description and payload; `$uuid` is a new UUID each time, `$now` the current time.
const EXAMPLES: &[(&str, &str, &str)] = &[
    (
        "story.context",
        "the whole state of a story",
        r#"{
    "story_id": "example-$uuid",
    "slug": "HARBOUR",
    "headline": "Harbour reopens after the storm",
    "story_type": "PLANNED",
    "sequence_number": 1,
    "updated_at": "$now"
  }"#,
    ),
    (
        "telling.started",
        "a linked asset went on air",
        r#"{
    "message_type": "telling.started",
    "telling_id": "$uuid",
    "link_id": "$uuid",
    "exposure_start": "$now"
  }"#,
    ),
    (
        "telling.ended",
        "a linked asset went off air",
        r#"{
    "message_type": "telling.ended",
    "telling_id": "$uuid",
    "link_id": "$uuid",
    "exposure_end": "$now"
  }"#,
    ),
    (
        "telling.exposed",
        "a linked asset was shown",
        r#"{
    "message_type": "telling.exposed",
    "telling_id": "$uuid",
    "link_id": "$uuid",
    "exposure_start": "$now",
    "exposure_end": "$now"
  }"#,
    ),
    (
        "link.committed",
        "an asset was tied to a destination",
        r#"{
    "message_type": "link.committed",
    "link_id": "$uuid",
    "asset_id": "harbour-cam",
    "destination_id": "evening-news",
    "committed_by": "planning desk",
    "committed_at": "$now",
    "compliance_gate_status": "PENDING"
  }"#,
    ),
    (
        "link.gate_changed",
        "the compliance gate of a link changed",
        r#"{
    "message_type": "link.gate_changed",
    "link_id": "$uuid",
    "asset_id": "harbour-cam",
    "destination_id": "evening-news",
    "compliance_gate_status": "CLEARED"
  }"#,
    ),
    (
        "link.withdrawn",
        "an asset was taken from a destination",
        r#"{
    "message_type": "link.withdrawn",
    "link_id": "$uuid",
    "asset_id": "harbour-cam",
    "destination_id": "evening-news",
    "compliance_gate_status": "CLEARED",
    "withdrawn": { "withdrawn_by": "planning desk", "withdrawn_at": "$now", "reason": "replaced" }
  }"#,
    ),
    (
        "delivery.media_available",
        "media arrived in a store",
        r#"{
    "message_type": "delivery.media_available",
    "delivery_id": "$uuid",
    "asset_id": "harbour-cam",
    "source": "tams://harbour-store/cam-3",
    "arrived_in": "harbour-store",
    "arrived_at": "$now"
  }"#,
    ),
    (
        "skill.warning.raised",
        "a skill found fault with a story",
        r#"{
    "warning_id": "$uuid",
    "skill_id": "fact-check",
    "skill_version": "1.0.0",
    "story_id": "harbour",
    "scope": "story",
    "severity": "flag",
    "rule_id": "headline.unsourced",
    "non_overridable": false,
    "affected_fields": ["headline"],
    "detail": "The headline has no source",
    "blocks": [],
    "skill_warning_ref": "fact-check/headline.unsourced"
  }"#,
    ),
    (
        "system.audit",
        "a link, asset or telling was cleared or withheld",
        r#"{
    "audit_id": "$uuid",
    "action": "CLEARED",
    "target": { "kind": "ASSET", "id": "harbour-cam" },
    "actor": { "actor_id": "planning desk", "actor_type": "system" },
    "recorded_at": "$now"
  }"#,
    ),
];
