//! The values of a payload as a person reads them, with the times in that person's zone.

use storybus_core::domain::time::{Millis, ceil_millis};
use storybus_json::{Document, Kind, Value};

use crate::zone::Zone;

/// Prints JSON: a string without its quotes, a list of strings with commas, and an object with a line for each member.
/// Without a zone, times stay as they were sent.
pub(crate) fn printed(json: &str, zone: Option<&Zone>) -> String {
    let Ok(document) = Document::parse(json.as_bytes()) else {
        return json.to_owned();
    };
    let plain = |value: Value<'_>| {
        let text = value.as_str()?;
        Some(local_time(text, zone).unwrap_or_else(|| text.to_owned()))
    };
    let root = document.root();
    let printed = match root.kind() {
        Kind::Object(members) => {
            let lines = members
                .iter()
                .map(|(name, value)| format!("{name}: {}\n", nested(value, zone)));
            let mut lines = Vec::from_iter(lines);
            lines.sort_unstable();
            Some(lines.concat())
        }
        Kind::Array(entries) => {
            Option::<Vec<_>>::from_iter(entries.iter().map(plain)).map(|it| it.join(", "))
        }
        _ => return plain(root).unwrap_or_else(|| nested(root, zone)),
    };
    printed
        .filter(|it| !it.is_empty())
        .unwrap_or_else(|| nested(root, zone))
}

fn local_time(text: &str, zone: Option<&Zone>) -> Option<String> {
    Some(zone?.full(&Millis(ceil_millis(text)?)))
}

/// Like JSON, except for its times.
fn nested(value: Value<'_>, zone: Option<&Zone>) -> String {
    match value.kind() {
        Kind::Number(number) => number.text().to_owned(),
        Kind::Array(entries) => {
            format!(
                "[{}]",
                Vec::from_iter(entries.iter().map(|it| nested(it, zone))).join(", ")
            )
        }
        Kind::Object(members) => {
            let members = members
                .iter()
                .map(|(name, value)| format!("{name}: {}", nested(value, zone)));
            format!("{{{}}}", Vec::from_iter(members).join(", "))
        }
        _ => value
            .as_str()
            .and_then(|text| local_time(text, zone))
            .unwrap_or_else(|| {
                let mut json = Vec::new();
                value.write_canonical(&mut json);
                String::from_utf8_lossy(&json).into_owned()
            }),
    }
}
