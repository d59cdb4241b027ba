//! Writes a statement for PostgreSQL with literals in place of its parameters.
//!
//! A server logs the text of a query that fails, so bytes are no literals. One statement with a parameter stores them
//! in settings of the transaction first, and the query names those.

use super::{Arg, Statement};

/// The most statements of one query, and their most bytes.
const MAX_STATEMENTS: usize = 256;
const MAX_BYTES: usize = 1024 * 1024;

/// Stores an array of byte strings in the settings that [`write()`] names.
pub(super) const STAGE_BYTES: &str =
    "SELECT count(set_config('storybus.bytes_' || number, encode(bytes, 'hex'), true))
    FROM unnest($1) WITH ORDINALITY AS staged(bytes, number)";

fn bytes_of((_, args): &Statement<'_>) -> usize {
    let length = |arg: &Arg<'_>| {
        if let Arg::Bytes(bytes) = arg {
            bytes.len()
        } else {
            0
        }
    };
    args.iter().map(length).sum()
}

/// Whether literals are all that it needs.
pub(super) fn is_plain(statement: &Statement<'_>) -> bool {
    !statement.0.is_bound && bytes_of(statement) == 0
}

/// How many of the first statements become one query. With 0, the first is sent with parameters.
pub(super) fn joinable(statements: &[Statement<'_>]) -> usize {
    let mut bytes = 0;
    let fitting = statements.iter().take(MAX_STATEMENTS).take_while(|statement| {
        bytes += bytes_of(statement);
        !statement.0.is_bound && bytes <= MAX_BYTES
    });
    match fitting.count() {
        1 if !is_plain(&statements[0]) => 0,
        count => count,
    }
}

/// The statement's text. Its bytes are added to `staged`.
pub(super) fn write<'a>((sql, args): &Statement<'a>, staged: &mut Vec<&'a [u8]>) -> String {
    let literals = Vec::from_iter(args.iter().map(|arg| literal(*arg, staged)));
    let (mut text, mut rest, mut quote) = (String::new(), &*sql.postgres, None);
    while let Some(next) = rest.chars().next() {
        rest = &rest[next.len_utf8()..];
        match (next, quote) {
            ('\'' | '"', None) => quote = Some(next),
            (_, Some(open)) if next == open => quote = None,
            // The name of a schema may have a dollar sign.
            ('$', None)
                if !text.ends_with(|last: char| last.is_alphanumeric() || last == '_' || last == '$') =>
            {
                let after = rest.trim_start_matches(|digit: char| digit.is_ascii_digit());
                let number = rest[..rest.len() - after.len()].parse::<usize>().ok();
                if let Some(literal) = number.and_then(|number| literals.get(number.checked_sub(1)?)) {
                    text.push_str(literal);
                    rest = after;
                    continue;
                }
            }
            _ => {}
        }
        text.push(next);
    }
    text
}

fn literal<'a>(arg: Arg<'a>, staged: &mut Vec<&'a [u8]>) -> String {
    match arg {
        Arg::Int(number) | Arg::IntOrNull(Some(number)) => format!("CAST('{number}' AS BIGINT)"),
        Arg::IntOrNull(None) => "CAST(NULL AS BIGINT)".to_owned(),
        Arg::Text(text) | Arg::TextOrNull(Some(text)) => {
            // An `E` string means the same under every setting. The server refuses a NUL, as in a parameter.
            let escaped = text
                .replace('\\', r"\\")
                .replace('\'', "''")
                .replace('\0', r"\000");
            format!("CAST(E'{escaped}' AS TEXT)")
        }
        Arg::TextOrNull(None) => "CAST(NULL AS TEXT)".to_owned(),
        Arg::Bytes([]) => "CAST('' AS BYTEA)".to_owned(),
        Arg::Bytes(bytes) => {
            staged.push(bytes);
            // A setting that was not stored is empty, and must not pass for empty bytes.
            format!(
                "decode(NULLIF(current_setting('storybus.bytes_{}'), ''), 'hex')",
                staged.len()
            )
        }
    }
}
