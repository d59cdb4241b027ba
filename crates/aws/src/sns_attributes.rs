//! Escapes message attributes and filter values, so that SNS can filter on them.
//!
//! SNS accepts an attribute with a quote, a backslash or a control character, and then drops the
//! message for every subscription with a filter, whichever attribute the filter names.
//! <https://github.com/aws/aws-sdk-java-v2/issues/5828>
//!
//! It refuses a publish whose attribute has a character above U+FFFF, such as an emoji.
//! <https://github.com/radkawar/stackd>, `testdata/aws/sns/attribute_unicode.json`
//!
//! So each byte of such a character becomes [`ESCAPE`] and two hexadecimal digits, in attributes
//! and filters alike. Equal values stay equal, and a prefix stays a prefix. Other values do not
//! change.
//!
//! On receipt, an escaped value is not decoded but taken from the envelope in the message body.
//! That is also correct for messages from releases that did not escape. The only value that is
//! decoded is the `system_id` of a *kill notice*: the message with which the bus tells consumers to
//! take an erased story down.

use std::borrow::Cow;

use storybus_core::domain::blank_takedown::is_blank_takedown;
use storybus_core::domain::kill_notice::is_kill_notice;
use storybus_core::domain::message::{Attributes, MAX_WITH_ATTRIBUTES};
use storybus_json::Document;
use storybus_protocol::trace_context::TRACESTATE;

/// The escape character. It is a rare one: with `%`, many values that need no escaping would
/// change.
const ESCAPE: char = '`';
/// If escaping makes a message too large, longer attribute values are cut to this many bytes.
///
/// That is longer than any topic prefix or source in a filter, so filters still match. Four values
/// of this length fit next to the largest body.
const TRUNCATED_LEN: usize = 4096;

fn is_unsafe(c: char) -> bool {
    matches!(c, '"' | '\\' | '\u{FFFE}'..) || c.is_control()
}

/// Escapes the value of an attribute or of a filter.
pub(crate) fn escape(value: &str) -> Cow<'_, str> {
    let is_escaped = |c| c == ESCAPE || is_unsafe(c);
    if !value.contains(is_escaped) {
        return Cow::Borrowed(value);
    }
    let mut escaped = String::with_capacity(value.len());
    for c in value.chars() {
        if is_escaped(c) {
            escaped.extend(
                c.encode_utf8(&mut [0; 4])
                    .bytes()
                    .map(|byte| format!("{ESCAPE}{byte:02X}")),
            );
        } else {
            escaped.push(c);
        }
    }
    Cow::Owned(escaped)
}

/// Escapes a message's attributes for SNS, and shortens them if they do not fit next to a body of
/// `body_len` bytes.
pub(crate) fn encode(attributes: &Attributes, body_len: usize) -> Vec<(&'static str, Cow<'_, str>)> {
    let encoded = attributes.pairs().map(|(name, value)| match name {
        // `tracestate` is not in the envelope, so an escaped value could not be restored. Drop its
        // unsafe entries instead, which tracing tolerates.
        TRACESTATE => {
            let entries: Vec<_> = value
                .split(',')
                .filter(|entry| !entry.contains(is_unsafe))
                .collect();
            (name, Cow::Owned(entries.join(",")))
        }
        _ => match value {
            Cow::Borrowed(text) => (name, escape(text)),
            digits @ Cow::Owned(_) => (name, digits),
        },
    });
    // SNS and SQS refuse an empty value.
    let mut encoded: Vec<_> = encoded.filter(|(_, value)| !value.is_empty()).collect();
    if body_len + encoded_len(&encoded) > MAX_WITH_ATTRIBUTES {
        for (_, value) in encoded
            .iter_mut()
            .filter(|(_, value)| value.len() > TRUNCATED_LEN)
        {
            let kept = &value[..value.floor_char_boundary(TRUNCATED_LEN)];
            *value = Cow::Owned(format!("{kept}{ESCAPE}"));
        }
    }
    encoded
}

/// How many bytes these attributes count towards the message size limit.
pub(crate) fn encoded_len(encoded: &[(&'static str, Cow<'_, str>)]) -> usize {
    let sizes = encoded
        .iter()
        .map(|(name, value)| Attributes::size_of([(*name, Some(value.as_ref()))]));
    sizes.sum()
}

/// Undoes [`escape`]. `None` for a value that was cut.
fn unescape(value: &str) -> Option<String> {
    let mut parts = value.split(ESCAPE);
    let mut bytes = parts.next()?.as_bytes().to_vec();
    for part in parts {
        let (digits, rest) = part.split_at_checked(2)?;
        bytes.push(u8::from_str_radix(digits, 16).ok()?);
        bytes.extend(rest.bytes());
    }
    String::from_utf8(bytes).ok()
}

/// Replaces the attribute values that were escaped or cut with the originals from the message's
/// envelope.
pub(crate) fn restore(mut attributes: Attributes, body: &str) -> Attributes {
    // The bus's own snapshots have the bus as `system_id` in their envelopes, but the story's source
    // in their attributes. So decode that attribute instead.
    let is_own = is_kill_notice(&attributes) || is_blank_takedown(&attributes);
    let source = is_own.then(|| unescape(&attributes.system_id));
    for (value, path) in [
        (&mut attributes.message_type, &["message_type"][..]),
        (&mut attributes.topic, &["topic"]),
        (&mut attributes.system_id, &["originating_system", "system_id"]),
        (&mut attributes.som_version, &["som_version"]),
    ] {
        if value.contains(ESCAPE)
            && let Ok(envelope) = Document::parse(body.as_bytes())
            && let Some(member) = path
                .iter()
                .try_fold(envelope.root(), |parent, name| parent.get(name))
            && let Some(original) = member.as_str()
        {
            original.clone_into(value);
        }
    }
    attributes.system_id = source.flatten().unwrap_or(attributes.system_id);
    attributes
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks that no character's encoding is a prefix of another's. Escaping then keeps equality
    /// and prefixes for all strings, so this covers every filter.
    #[test]
    fn the_escapes_of_all_characters_are_safe_and_none_begins_another() {
        let mut codes: Vec<String> = (char::MIN..=char::MAX)
            .map(|c| escape(&c.to_string()).into_owned())
            .collect();
        assert_eq!(escape("som.Zürich 100%/雪"), "som.Zürich 100%/雪");
        assert!(codes.iter().all(|code| {
            code.bytes()
                .all(|b| (b' '..0xF0).contains(&b) && b != b'"' && b != b'\\')
        }));
        codes.sort();
        assert!(codes.windows(2).all(|pair| !pair[1].starts_with(&pair[0])));
    }
}
