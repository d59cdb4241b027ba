//! The checks that a bus makes of one message by itself, with the bus's own validator.

use storybus_json::Document;
use storybus_protocol::rule;

use super::error::SaveError;
use crate::envelope::MAX_BUS_MESSAGE;

/// The deepest nesting that a bus takes.
const MAX_DEPTH: usize = 128;
/// Of how many faults after the first an error names the place.
const MAX_FURTHER_FAULTS: usize = 5;

/// Fails with [`SaveError::Violation`] for an envelope that any bus would refuse.
///
/// It cannot know the producer's permissions, a workspace's settings or a story's earlier snapshots.
pub fn validate(envelope: &[u8]) -> Result<(), SaveError> {
    if envelope.len() > MAX_BUS_MESSAGE {
        let text =
            format!("a bus takes at most {MAX_BUS_MESSAGE} bytes: put references into it, not content");
        return violation(rule::MESSAGE_TOO_LARGE, "", text);
    }
    let document = match Document::parse(envelope) {
        Ok(document) => document,
        Err(error) => {
            return violation(
                rule::MESSAGE_NOT_JSON,
                "",
                format!("it {}", error.explain(envelope)),
            );
        }
    };
    check_characters(&document)?;
    if let Some(pointer) = document.duplicate_member() {
        return violation(
            rule::MESSAGE_DUPLICATE_MEMBER,
            pointer,
            "an object has this member twice",
        );
    }
    if document.depth() > MAX_DEPTH {
        let text = format!("arrays and objects may nest at most {MAX_DEPTH} deep");
        return violation(rule::MESSAGE_TOO_DEEP, "", text);
    }
    let refused = storybus_som::validate(document.root(), storybus_som::Options::default()).err();
    let mut faults = refused.into_iter().flatten();
    let Some(first) = faults.next() else {
        return Ok(());
    };
    let further = Vec::from_iter(faults.filter_map(|it| it.path).take(MAX_FURTHER_FAULTS));
    let text = match further.is_empty() {
        true => first.message,
        false => format!("{}. Further faults are at {}", first.message, further.join(", ")),
    };
    violation(&first.rule, first.path.unwrap_or_default(), text)
}

fn check_characters(document: &Document<'_>) -> Result<(), SaveError> {
    if document.illegal_character().is_some() {
        return violation(
            rule::MESSAGE_ILLEGAL_CHARACTER,
            "",
            "remove U+FFFE and U+FFFF from its texts",
        );
    }
    let root = document.root();
    let system_id = root.get("originating_system").and_then(|it| it.get("system_id"));
    for (value, path) in [
        (root.get("topic"), "/topic"),
        (system_id, "/originating_system/system_id"),
    ] {
        if value
            .and_then(|it| it.as_str())
            .is_some_and(|it| it.contains(super::state::is_illegal_in_attribute))
        {
            return violation(
                rule::MESSAGE_ILLEGAL_CHARACTER,
                path,
                "remove its control characters",
            );
        }
    }
    Ok(())
}

fn violation(rule: &str, path: impl Into<String>, text: impl Into<String>) -> Result<(), SaveError> {
    Err(SaveError::Violation {
        rule: rule.to_owned(),
        path: path.into(),
        text: text.into(),
    })
}
