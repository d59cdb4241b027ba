//! Guesses the message type behind a slip in a filter.

use crate::Family;

/// The pattern that was probably meant by one that is free for types of one's own, but looks like a type
/// of SOM: a topic, a family without its `.*`, a type without its family, or one with other separators.
#[must_use]
pub fn probably_meant_type(pattern: &str) -> Option<String> {
    let is_known = |pattern: &str| match pattern.strip_suffix('*') {
        Some(prefix) => Family::TYPES.iter().any(|known| known.starts_with(prefix)),
        None => Family::TYPES.contains(&pattern),
    };
    if is_known(pattern) {
        return None;
    }
    let bare = pattern.strip_prefix("som.").unwrap_or(pattern);
    let letters = |text: &str| text.replace(['.', '_'], "");
    let alike = Family::TYPES
        .into_iter()
        .find(|known| letters(known) == letters(bare) || known.ends_with(&format!(".{bare}")));
    let candidates = [
        Some(bare.to_owned()),
        Some(format!("{bare}.*")),
        alike.map(str::to_owned),
    ];
    candidates
        .into_iter()
        .flatten()
        .find(|candidate| is_known(candidate))
}
