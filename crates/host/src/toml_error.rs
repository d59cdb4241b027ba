//! Says what is wrong with a TOML file, in the words of the person who has typed it.

use std::ops::Range;

/// The line and the cause of a parser's error. The parser's own report quotes the line, which may have a secret.
#[must_use]
pub fn explain(text: &str, span: Option<Range<usize>>, message: &str) -> String {
    let Some(before) = span.and_then(|span| text.get(..span.start)) else {
        return wrong_type(message);
    };
    let index = before.matches('\n').count();
    let cause = text.lines().nth(index).and_then(pasted_character);
    format!(
        "line {}: {}",
        index + 1,
        cause.unwrap_or_else(|| wrong_type(message))
    )
}

/// Names a character outside of quotes that only looks like a space or a quote.
fn pasted_character(line: &str) -> Option<String> {
    let (mut quote, mut is_escaped) = (None, false);
    for (column, character) in (1..).zip(line.chars()) {
        let (name, instead) = match (quote, character) {
            (Some(open), _) => {
                quote = quote.filter(|_| is_escaped || character != open);
                is_escaped = !is_escaped && open == '"' && character == '\\';
                continue;
            }
            (None, '"' | '\'') => {
                quote = Some(character);
                continue;
            }
            (None, '#') => return None,
            (None, '\u{a0}' | '\u{202f}') => ("a no-break space", "type a plain space"),
            (None, '\u{200b}' | '\u{2060}' | '\u{feff}') => ("an invisible character", "delete it"),
            (None, '‘' | '’' | '“' | '”' | '„') => ("a typographic quote", "type a straight one"),
            _ if character.is_whitespace() && !character.is_ascii() => {
                ("a special space", "type a plain space")
            }
            _ => continue,
        };
        let code = u32::from(character);
        return Some(format!(
            "column {column} has {name} (U+{code:04X}), as text from a web page or a word processor may: {instead}"
        ));
    }
    None
}

/// Replaces Rust's names of types in an error of serde, and says when quotes are the cause.
#[must_use]
pub fn wrong_type(message: &str) -> String {
    let Some((found, expected)) = message
        .strip_prefix("invalid ")
        .and_then(|it| it.rsplit_once(", expected "))
    else {
        return message.to_owned();
    };
    let (expected, place) = expected.split_at(expected.find(" at line ").unwrap_or(expected.len()));
    let expected = match expected.trim_start_matches("a nonzero ") {
        "i32" | "i64" => "a whole number",
        "u8" | "u16" | "u32" | "u64" | "usize" if found.starts_with("type") => "a whole number",
        "u8" | "u16" | "u32" | "u64" | "usize" => "a whole number that is not negative, and not too large",
        "f32" | "f64" => "a number",
        "a boolean" => "true or false",
        "a string"
            if ["integer", "floating", "boolean"]
                .iter()
                .any(|it| found.starts_with(&format!("type: {it}"))) =>
        {
            return format!("this setting is a text: put its value in quotes{place}");
        }
        _ => return message.to_owned(),
    };
    let advice = if found.starts_with("type: string") {
        ": write it without quotes"
    } else {
        ""
    };
    format!("this setting is {expected}{advice}{place}")
}
