//! Makes text from other systems safe for logs, terminals and databases.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

/// The most characters of a detail.
const MAX: usize = 1_000;

/// Replaces control characters, line breaks and changes of the text direction by spaces, and cuts
/// the text to 1,000 characters.
#[must_use]
pub fn clean(text: &str) -> String {
    text.chars()
        .map(|c| if is_plain(c) { c } else { ' ' })
        .take(MAX)
        .collect()
}

fn is_plain(c: char) -> bool {
    !c.is_control()
        && !matches!(c, '\u{2028}' | '\u{2029}' | '\u{202A}'..='\u{202E}' | '\u{2066}'..='\u{2069}' | '\u{FEFF}')
}

/// Hides every occurrence of these secrets: a server may repeat what it was sent.
#[must_use]
pub fn without(text: String, secrets: &[&str]) -> String {
    let hidden = |text: String, secret: &&str| {
        if secret.is_empty() || !text.contains(secret) {
            text
        } else {
            text.replace(secret, "[hidden]")
        }
    };
    secrets.iter().fold(text, hidden)
}

/// Whether this can be a JSON object. serde would also read a list into a structure.
#[must_use]
pub fn is_object(json: &[u8]) -> bool {
    json.trim_ascii_start().first() == Some(&b'{')
}

/// Encodes every byte except the unreserved characters of RFC 3986 as `%XX`.
#[must_use]
pub fn percent_encoded(text: &str) -> String {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC
        .remove(b'-')
        .remove(b'.')
        .remove(b'_')
        .remove(b'~');
    utf8_percent_encode(text, RESERVED).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_terminal_would_obey_is_taken_out() {
        assert_eq!(clean("a\x1b[31m\r\nb\u{202e}c\u{85}d é"), "a [31m  b c d é");
        assert_eq!(clean(&"é".repeat(2_000)).chars().count(), 1_000);
    }

    #[test]
    fn secrets_are_taken_out_wherever_they_stand() {
        let text = without("Bearer abc.def and abc.def, x".to_owned(), &["abc.def", "", "zz"]);
        assert_eq!(text, "Bearer [hidden] and [hidden], x");
    }

    #[test]
    fn encoding_leaves_only_what_means_nothing() {
        assert_eq!(percent_encoded("aZ0-._~"), "aZ0-._~");
        assert_eq!(percent_encoded("a b/c:?é"), "a%20b%2Fc%3A%3F%C3%A9");
    }
}
