//! The limits of a consumer's skill registrations.

use std::collections::HashSet;

use serde_json::Value;
use storybus_protocol::Violation;
use storybus_protocol::skills::Registration;

use super::limits::{MAX_VALUE, fault, text};

const MAX_REGISTRATIONS: usize = 100;
/// As JSON. Every request of the consumer reads its entry of the registry.
const MAX_BYTES: usize = 32 * 1024;
/// The stored JSON must stay far below the depth that its readers accept.
const MAX_DEPTH: usize = 16;

pub(super) fn check(faults: &mut Vec<Violation>, registrations: &[Registration]) {
    let bytes = serde_json::to_vec(registrations).map_or(usize::MAX, |json| json.len());
    if registrations.len() > MAX_REGISTRATIONS || bytes > MAX_BYTES {
        let why = format!("must have at most {MAX_REGISTRATIONS} entries, and {MAX_BYTES} bytes as JSON");
        faults.push(fault("/registrations", why));
        return;
    }
    let mut seen = HashSet::new();
    for (n, entry) in registrations.iter().enumerate() {
        let path = |member| format!("/registrations/{n}/{member}");
        text(faults, path("skill_id"), &entry.skill_id, MAX_VALUE);
        text(faults, path("instance_label"), &entry.instance_label, MAX_VALUE);
        if let Some(version) = &entry.skill_version {
            text(faults, path("skill_version"), version, MAX_VALUE);
        }
        if entry.values.values().any(|value| depth(value) >= MAX_DEPTH) {
            faults.push(fault(
                path("values"),
                format!("must nest at most {MAX_DEPTH} deep"),
            ));
        }
        if !seen.insert((&entry.skill_id, &entry.instance_label)) {
            faults.push(fault(path("instance_label"), "stands twice for this skill"));
        }
    }
}

fn depth(value: &Value) -> usize {
    match value {
        Value::Array(elements) => 1 + elements.iter().map(depth).max().unwrap_or(0),
        Value::Object(members) => 1 + members.values().map(depth).max().unwrap_or(0),
        _ => 0,
    }
}
