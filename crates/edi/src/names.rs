//! Message ids and file names.

use crate::error::{ConfigError, Error};
use crate::rule;

/// Many partners take 255 characters. That includes `<`, `@`, `>` and the revision.
const MAX_KEY_AND_DOMAIN: usize = 245;

pub(crate) fn is_printable(text: &str) -> bool {
    text.bytes().all(|byte| matches!(byte, b' '..=b'~'))
}

/// Validates the right side of message ids.
pub(crate) fn domain(setting: &str, domain: &str) -> Result<String, ConfigError> {
    let is_label = |label: &str| !label.is_empty() && file_name(label) == label;
    if domain.len() <= 100 && domain.split('.').all(is_label) {
        return Ok(domain.to_owned());
    }
    Err(ConfigError::new(
        setting,
        "give a domain name such as hub.example",
    ))
}

/// The `Message-ID` or `eb:MessageId`, without angle brackets. Different keys and revisions
/// never share one.
pub(crate) fn message_id(key: &str, revision: i64, domain: &str) -> Result<String, Error> {
    // The key `a-r2` must not meet the second revision of the key `a`.
    let stem = key.trim_end_matches(|char: char| char.is_ascii_digit());
    let false_revision = stem.strip_suffix("-r").map(str::len);
    let mut id = String::with_capacity(key.len());
    for (at, byte) in key.bytes().enumerate() {
        let is_plain = match byte {
            b'-' => Some(at) != false_revision,
            b'.' => at > 0 && at + 1 < key.len() && !id.ends_with('.'),
            _ => byte.is_ascii_alphanumeric() || byte == b'_',
        };
        match is_plain {
            true => id.push(char::from(byte)),
            false => id.push_str(&format!("={byte:02X}")),
        }
    }
    if id.len() + domain.len() > MAX_KEY_AND_DOMAIN {
        let most = MAX_KEY_AND_DOMAIN.saturating_sub(domain.len());
        let detail = format!(
            "the key needs {} characters in a Message-ID @{domain}; {most} fit",
            id.len()
        );
        return Err(Error::refused(rule::KEY_MISMATCH, detail));
    }
    Ok(match revision {
        1 => format!("{id}@{domain}"),
        _ => format!("{id}-r{revision}@{domain}"),
    })
}

/// At most 100 characters of a text as part of a file name: letters, digits, `_`, and `-` inside.
#[must_use]
pub fn file_name(text: &str) -> String {
    let safe = |(at, char): (usize, char)| {
        if char.is_ascii_alphanumeric() || (char == '-' && at > 0) {
            char
        } else {
            '_'
        }
    };
    text.chars().take(100).enumerate().map(safe).collect()
}
