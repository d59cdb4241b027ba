//! Numbers, spans and foreign text, as people read them.

use std::fmt::{Display, Write as _};

use sha2::{Digest, Sha256};
use storybus_protocol::admin::DeliveryTotal;

/// A whole number with separators: `1,204`.
pub(crate) fn number(value: impl Display) -> String {
    let mut digits = value.to_string();
    for at in (1..digits.len()).rev().skip(2).step_by(3) {
        digits.insert(at, ',');
    }
    digits
}

/// `1 message`, `2 messages`.
pub(crate) fn count(value: impl Display, noun: &str) -> String {
    let value = number(value);
    format!("{value} {noun}{}", if value == "1" { "" } else { "s" })
}

/// `2 messages`, or `at least 2 messages`.
pub(crate) fn total(total: &DeliveryTotal) -> String {
    format!("{}{}", total.bound(), count(total.messages, "message"))
}

/// Seconds in the unit that suits them.
pub(crate) fn span(seconds: &u64) -> String {
    match seconds {
        0..120 => format!("{seconds} s"),
        120..7200 => format!("{} min", seconds / 60),
        7200..172_800 => format!("{} h", seconds / 3600),
        _ => format!("{} days", seconds / 86_400),
    }
}

/// The start of a text.
pub(crate) fn cut(text: &str, characters: usize) -> String {
    match text.char_indices().nth(characters) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}

/// The text with a capital first letter.
pub(crate) fn capitalised(text: &str) -> String {
    let mut characters = text.chars();
    let first = characters.next().into_iter().flat_map(char::to_uppercase);
    first.chain(characters).collect()
}

/// A message of the core as a sentence.
pub(crate) fn sentence(text: &str) -> String {
    capitalised(text.trim_end_matches('.')) + "."
}

/// A term of SOM in words: `READY_TO_AIR` is "Ready to air".
pub(crate) fn term(text: &str) -> String {
    capitalised(&cut(text, 40).to_lowercase().replace('_', " "))
}

/// A short name for a text, for use in an address.
pub(crate) fn digest(text: &str) -> String {
    Sha256::digest(text)[..12]
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect()
}

/// Whether a character is invisible, and may hide or reverse text.
pub(crate) fn is_format(c: char) -> bool {
    matches!(c, '\u{061C}' | '\u{200B}' | '\u{200E}' | '\u{200F}' | '\u{2028}'..='\u{202E}' | '\u{2060}'..='\u{2069}' | '\u{FEFF}')
}

/// Replaces control and bidirectional characters in a rendered page by their code points, so that
/// no value can hide or reverse text. Attributes and text areas stay as they are, because forms
/// send them back. Templates escape `<` and `>` in values, so each of them here belongs to a tag.
pub(crate) fn reveal_controls(html: &str) -> String {
    let mut revealed = String::with_capacity(html.len());
    for part in html.split_inclusive('<') {
        let end_of_tag = if part.starts_with("textarea") {
            part.len()
        } else {
            part.find('>').unwrap_or(0)
        };
        let (tag, text) = part.split_at(end_of_tag);
        revealed.push_str(tag);
        // Right-to-left text needs these marks, and they cannot reverse a run of letters.
        let is_right_to_left = text
            .chars()
            .any(|c| matches!(c, '\u{05D0}'..='\u{05F2}' | '\u{0620}'..='\u{08FF}'));
        for c in text.chars() {
            if is_right_to_left && matches!(c, '\u{061C}' | '\u{200E}' | '\u{200F}') {
                revealed.push(c);
                continue;
            }
            if is_format(c) || (c.is_control() && !matches!(c, '\n' | '\r' | '\t')) {
                let _ = write!(revealed, "[U+{:04X}]", u32::from(c));
            } else {
                revealed.push(c);
            }
        }
    }
    revealed
}
