//! Ids as people paste them from a chat, a log or a mail.

use storybus_protocol::id::MessageId;

use crate::text;

const UUID_LENGTH: usize = 36;

/// What the person may have meant, the most literal reading first: the text as typed, without invisible characters,
/// without one pair of quotes or brackets, a UUID in it, and without all but letters and digits at its ends. An id
/// may itself have such characters, so try them in this order.
pub(crate) fn readings(typed: &str) -> Vec<String> {
    let visible = visible(typed);
    let is_mark = |c: char| !c.is_alphanumeric();
    let unquoted = visible
        .strip_prefix(is_mark)
        .and_then(|rest| rest.strip_suffix(is_mark));
    let trimmed = visible.trim_matches(is_mark);
    let mut readings = vec![typed.trim().to_owned()];
    for reading in [Some(&*visible), unquoted, uuid_in(&visible), Some(trimmed)]
        .into_iter()
        .flatten()
    {
        if !reading.is_empty() && readings.iter().all(|earlier| earlier != reading) {
            readings.push(reading.to_owned());
        }
    }
    readings
}

/// The reading for an id that is a UUID, or begins and ends with a letter or a digit.
pub(crate) fn bare(typed: &str) -> String {
    let visible = visible(typed);
    match uuid_in(&visible) {
        Some(uuid) => uuid.to_owned(),
        None => readings(typed).pop().unwrap_or_default(),
    }
}

fn visible(typed: &str) -> String {
    // Pages keep the soft hyphen and the joiners, which belong to words and emoji.
    let is_invisible = |c| text::is_format(c) || matches!(c, '\u{AD}' | '\u{200C}' | '\u{200D}');
    typed.replace(is_invisible, "").trim().to_owned()
}

fn uuid_in(text: &str) -> Option<&str> {
    let mut candidates = text
        .char_indices()
        .filter_map(|(at, _)| text.get(at..at + UUID_LENGTH));
    candidates.find(|candidate| candidate.parse::<MessageId>().is_ok())
}
