//! Whether a file's content shows that more of it is to come. Pure.

use encoding_rs::UTF_8;
use serde::de::IgnoredAny;

const MARKS: [&[u8]; 3] = [b"\xef\xbb\xbf", b"\xff\xfe", b"\xfe\xff"];

/// The text without its byte-order mark, and without a character that is only half written.
fn lossy_text(bytes: &[u8]) -> String {
    let (text, _, _) = UTF_8.decode(bytes);
    text.trim_end_matches(char::REPLACEMENT_CHARACTER).to_owned()
}

/// Whether more bytes could make it a JSON object. A copy may set the size first, which fills it with zeros.
pub(super) fn is_unfinished_json(bytes: &[u8]) -> bool {
    let end = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |at| at + 1);
    if MARKS.iter().any(|mark| mark.starts_with(&bytes[..end])) {
        return true;
    }
    let text = lossy_text(bytes);
    let written = text.split('\0').next().unwrap_or_default();
    if !matches!(written.trim_ascii_start().bytes().next(), None | Some(b'{')) {
        return false;
    }
    match serde_json::from_str::<IgnoredAny>(written) {
        Ok(_) => written.len() < text.len(),
        // The parser calls a number such as `1.` invalid.
        Err(error) => {
            error.is_eof()
                || serde_json::from_str::<IgnoredAny>(&format!("{written}0")).is_err_and(|it| it.is_eof())
        }
    }
}

/// How a file that is no interchange ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Ending {
    /// It is XML, and its root element is closed.
    Closed,
    /// It is XML, and ends too early.
    Cut,
    /// Its format has no mark at the end.
    Unknown,
}

/// It follows only the tags with the root's name, so it also reads HTML.
pub(super) fn ending(bytes: &[u8]) -> Ending {
    let is_xml = |text: &str| {
        let name = text.trim_ascii_start().strip_prefix('<');
        name.is_some_and(|it| {
            it.starts_with(|first: char| first.is_alphabetic() || "?!_\u{fffd}".contains(first))
        })
    };
    let start = lossy_text(&bytes[..bytes.len().min(1024)]);
    // Stock quotes, for example, have the header `<TICKER>,<DATE>`.
    let is_table = start
        .split_once('>')
        .is_some_and(|(_, rest)| rest.starts_with([',', ';', '|']));
    if !is_xml(&start) || is_table {
        return Ending::Unknown;
    }
    let text = lossy_text(bytes);
    // The zeros of a file that a copy has not filled yet.
    if text.trim_end_matches('\0').contains("\0\0\0\0") {
        return Ending::Cut;
    }
    let (mut rest, mut root, mut depth) = (text.as_str(), None, 0_usize);
    loop {
        let (before, markup) = rest.split_at(rest.find('<').unwrap_or(rest.len()));
        let is_outside = depth == 0 && root.is_some();
        if is_outside && !before.chars().all(|it| it.is_whitespace() || it.is_control()) {
            return Ending::Unknown;
        }
        if markup.is_empty() {
            return if is_outside { Ending::Closed } else { Ending::Cut };
        }
        let Some(end) = markup_end(markup) else {
            return Ending::Cut;
        };
        let tag;
        (tag, rest) = markup.split_at(end);
        if tag.starts_with("<?") || tag.starts_with("<!") {
            continue;
        }
        let mut words = tag
            .trim_start_matches(['<', '/'])
            .split(|it: char| it.is_whitespace() || "/>".contains(it));
        let name = words.next();
        if depth == 0 {
            root = name;
        }
        if name == root && !tag.ends_with("/>") {
            depth = if tag.starts_with("</") {
                depth.saturating_sub(1)
            } else {
                depth + 1
            };
        }
    }
}

/// The length of the tag, comment or declaration at the start. A `DOCTYPE` ends where its subset begins.
fn markup_end(markup: &str) -> Option<usize> {
    for (start, end) in [("<!--", "-->"), ("<![CDATA[", "]]>"), ("<?", "?>")] {
        if let Some(content) = markup.strip_prefix(start) {
            return Some(start.len() + content.find(end)? + end.len());
        }
    }
    let mut quote = None;
    let last = markup.bytes().position(|byte| {
        match (quote, byte) {
            (None, b'"' | b'\'') => quote = Some(byte),
            (Some(open), _) if open == byte => quote = None,
            _ => {}
        }
        quote.is_none() && (byte == b'>' || (byte == b'[' && markup.starts_with("<!")))
    });
    last.map(|at| at + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// As UTF-8, with a mark, and as UTF-16 in both orders.
    fn savings(text: &str) -> [Vec<u8>; 4] {
        let marked = format!("\u{feff}{text}");
        [
            text.into(),
            marked.clone().into(),
            marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        ]
    }

    #[test]
    fn json_is_unfinished_wherever_it_is_cut_also_before_zeros() {
        for whole in savings(r#" {"a": "東京 😀 \u00e9\n", "b": [-1.5e+3, true, null]}"#) {
            assert!(!is_unfinished_json(&whole));
            for end in 0..whole.len() {
                assert!(is_unfinished_json(&whole[..end]), "{:?}", &whole[..end]);
                let padded = [&whole[..end], &[0; 64]].concat();
                assert!(is_unfinished_json(&padded), "{padded:?}");
            }
        }
    }

    #[test]
    fn junk_is_not_unfinished_json() {
        for junk in [
            &b"call me"[..],
            b"tru",
            b"[1,",
            b"{a",
            b"{} {",
            b"%PDF\0",
            b"{\"a\": \"\xe9\"}",
        ] {
            assert!(!is_unfinished_json(junk), "{junk:?}");
        }
    }

    #[test]
    fn xml_is_closed_only_at_the_end_of_its_root() {
        let text = "<?xml version='1.0'?><!DOCTYPE a [<!ENTITY e '<a>'>]><!-- <a/> -->\n\
                    <a x='/>'><a>東京</a><a/><![CDATA[</a>]]><!-- </a> --><br></a >";
        for whole in savings(text) {
            assert_eq!(ending(&whole), Ending::Closed);
            for end in 8..whole.len() {
                assert_eq!(ending(&whole[..end]), Ending::Cut, "{:?}", &whole[..end]);
            }
        }
        assert_eq!(ending(b"<a/>\r\n<!-- end -->\x1a"), Ending::Closed);
        assert_eq!(ending(b"<a>\0\0\0\0\0\0</a>"), Ending::Cut);
    }

    #[test]
    fn other_formats_have_no_known_end() {
        for text in [
            "",
            "a;b\n<1;2",
            "<5;small\n",
            "<<HEAD>>",
            "<TICKER>,<DATE>\nA,1\n",
            "<head/>\n1;2\n",
        ] {
            assert_eq!(ending(text.as_bytes()), Ending::Unknown, "{text}");
        }
    }
}
