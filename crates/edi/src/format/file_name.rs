//! The file name in a MIME header: plain, extended (RFC 2231), or in encoded words (RFC 2047).

use encoding_rs::{Encoding, UTF_8};
use percent_encoding::percent_decode_str;

use super::mime::{self, Entity};

const MAX_CHARACTERS: usize = 255;
const MAX_SECTIONS: usize = 64;

/// Decoded, and without control characters. It may still be a path.
pub(crate) fn read(entity: &Entity<'_>) -> Option<String> {
    [("content-disposition", "filename"), ("content-type", "name")]
        .into_iter()
        .find_map(|(header, name)| {
            let parameter = |suffix: &str| {
                entity
                    .parameter(header, &format!("{name}{suffix}"))
                    .ok()
                    .flatten()
            };
            printable(&extended(&parameter).or_else(|| Some(decode_words(&parameter("")?)))?)
        })
}

/// `None`: nothing is left.
pub(crate) fn printable(name: &str) -> Option<String> {
    let name: String = name
        .chars()
        .filter(|char| !char.is_control())
        .take(MAX_CHARACTERS)
        .collect();
    (!name.is_empty()).then_some(name)
}

/// `name*=UTF-8''…`, or the sections `name*0`, `name*1*` and so on.
fn extended(parameter: &dyn Fn(&str) -> Option<String>) -> Option<String> {
    let mut charset = String::new();
    let mut after_charset = |value: &str| {
        value
            .split('\'')
            .next()
            .unwrap_or_default()
            .clone_into(&mut charset);
        percent_decode_str(value.splitn(3, '\'').last().unwrap_or_default()).collect::<Vec<_>>()
    };
    if let Some(value) = parameter("*") {
        let bytes = after_charset(&value);
        return Some(text(&bytes, &charset));
    }
    let sections = (0..MAX_SECTIONS).map_while(|number| match parameter(&format!("*{number}*")) {
        Some(value) if number == 0 => Some(after_charset(&value)),
        Some(value) => Some(percent_decode_str(&value).collect()),
        None => parameter(&format!("*{number}")).map(String::into_bytes),
    });
    let bytes = Vec::from_iter(sections.flatten());
    Some(text(&bytes, &charset)).filter(|name| !name.is_empty())
}

/// The space between two encoded words is no part of the text, and a character may span both.
fn decode_words(value: &str) -> String {
    let (mut name, mut rest) = (String::new(), value);
    // The last words, as long as they follow each other with the same character set.
    let (mut bytes, mut charset) = (Vec::new(), None);
    while let Some((before, after)) = rest.split_once("=?")
        && let Some((word_charset, word, after)) = decode_word(after)
    {
        let follows_word = charset.is_some() && before.trim().is_empty();
        if !follows_word || charset != Some(word_charset) {
            name += &text(&std::mem::take(&mut bytes), charset.unwrap_or_default());
        }
        if !follows_word {
            name += before;
        }
        bytes.extend(word);
        (rest, charset) = (after, Some(word_charset));
    }
    name + &text(&bytes, charset.unwrap_or_default()) + rest
}

/// Reads `CHARSET?ENCODING?TEXT?=`, and also returns what follows.
fn decode_word(word: &str) -> Option<(&str, Vec<u8>, &str)> {
    let (charset, rest) = word.split_once('?')?;
    let (encoding, rest) = rest.split_once('?')?;
    let (encoded, rest) = rest.split_once("?=")?;
    let bytes = match encoding {
        "B" | "b" => mime::base64(encoded.as_bytes()),
        "Q" | "q" => mime::quoted_printable(encoded.replace('_', " ").as_bytes()),
        _ => return None,
    };
    Some((charset, bytes.ok()?, rest))
}

fn text(bytes: &[u8], charset: &str) -> String {
    let encoding = Encoding::for_label_no_replacement(charset.as_bytes()).unwrap_or(UTF_8);
    encoding.decode(bytes).0.into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_read_in_its_declared_character_set() {
        for (parameter, name) in [
            ("filename*=Shift_JIS''%90%BF%8B%81.csv", "請求.csv"),
            ("filename*=ISO-2022-KR''a.csv", "a.csv"),
            ("filename*0*=iso-8859-2''%B3; filename*1=a.csv", "ła.csv"),
            (
                "filename=\"=?ISO-8859-1?Q?M=E4?= =?UTF-8?Q?=C3?= =?UTF-8?Q?=9F?=.csv\"",
                "Mäß.csv",
            ),
        ] {
            let header = (
                "content-disposition".to_owned(),
                format!("attachment; {parameter}"),
            );
            let entity = Entity {
                headers: vec![header],
                body: &[],
            };
            assert_eq!(read(&entity).as_deref(), Some(name));
        }
    }
}
