//! Ids as people paste them from a chat, a log or a mail.

pub(crate) const QUOTES: [char; 14] = [
    '"', '\'', '`', '“', '”', '„', '‘', '’', '‚', '«', '»', '‹', '›', '\u{200B}',
];
const PUNCTUATION: [char; 6] = [',', ';', '.', ':', '!', '?'];

/// What the person may have meant: the text as typed, without one pair of quotes, and without all that copying
/// may have added. An id may itself begin or end with such a character, so try them in this order.
pub(crate) fn readings(typed: &str) -> Vec<&str> {
    let typed = typed.trim();
    let unquoted = typed
        .trim_end_matches(PUNCTUATION)
        .strip_prefix(QUOTES)
        .and_then(|rest| rest.strip_suffix(QUOTES));
    let mut readings = vec![typed, unquoted.unwrap_or(typed), bare(typed)];
    readings.dedup();
    readings
}

/// The last of the [`readings`], for an id that cannot have such characters.
pub(crate) fn bare(typed: &str) -> &str {
    let is_around = |c: char| QUOTES.contains(&c) || c.is_whitespace() || "()<>[]".contains(c);
    let bare = typed
        .trim_start_matches(is_around)
        .trim_end_matches(|c| is_around(c) || PUNCTUATION.contains(&c));
    if bare.is_empty() { typed.trim() } else { bare }
}
