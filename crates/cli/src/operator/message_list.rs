//! `storybus message list`: archived messages as JSON Lines.

use clap::{ArgGroup, Args};

use super::api::Api;
use super::selection::SelectionArgs;
use crate::exit::Failure;
use crate::output;

pub(super) const HELP: &str = "It prints one line of JSON for each message, oldest first: {message_id, published_at, producer_id, envelope}. Letters that the
producer has escaped, such as \\u00fc, are printed as themselves, so that grep finds them. It needs the role reader, and the audit
records it. The times and filters are those of storybus replay.

Examples:
  storybus message list --last 2h | grep -i harbour
  storybus message list --from 2026-09-11 --type 'link.*' | jq -r 'select(.envelope.payload.asset_id == \"a-17\") | .message_id'";

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("begin").required(true).args(["message_ids", "from", "last"]).multiple(true)))]
pub struct ListArgs {
    #[command(flatten)]
    selection: SelectionArgs,
}

/// Holds one page at a time, and stops when its reader has gone.
pub(super) fn run(api: &Api, args: &ListArgs) -> Result<(), Failure> {
    let selection = args.selection.members()?;
    let mut pager = api.operator.messages(api.workspace_id()?, &selection);
    let mut is_empty = true;
    let mut is_incomplete = false;
    while let Some(page) = api.call(pager.next_page())? {
        is_incomplete |= page.is_incomplete();
        for message in page {
            is_empty = false;
            if !output::read_on(&output::line(&unescaped(message.json())))? {
                return Ok(());
            }
        }
    }
    if is_incomplete {
        output::note(
            "some messages of this time are damaged or were trimmed from the archive, and are left out",
        );
    }
    if is_empty {
        output::note("the archive has no such message");
    }
    for warning in args.selection.warnings() {
        output::note(&warning);
    }
    Ok(())
}

/// The same JSON without the escapes that it does not need. Python escapes every letter beyond ASCII, and
/// PHP each slash.
fn unescaped(json: &str) -> String {
    let mut text = String::with_capacity(json.len());
    let mut rest = json;
    while let Some(at) = rest.find('\\') {
        text.push_str(&rest[..at]);
        rest = &rest[at..];
        let length = match needless_escape(rest) {
            Some((letter, length)) => {
                text.push(letter);
                length
            }
            None => {
                // Both characters, so that an escaped backslash begins no escape.
                let kept = rest.get(..2).unwrap_or("\\");
                text.push_str(kept);
                kept.len()
            }
        };
        rest = &rest[length..];
    }
    text + rest
}

/// The character of the escape that the text begins with, and the escape's length.
fn needless_escape(text: &str) -> Option<(char, usize)> {
    if text.starts_with("\\/") {
        return Some(('/', 2));
    }
    let unit = |at: usize| u16::from_str_radix(text.get(at..at + 6)?.strip_prefix("\\u")?, 16).ok();
    let letter = char::decode_utf16([unit(0)?].into_iter().chain(unit(6)))
        .next()?
        .ok()?;
    let is_needed = letter.is_control() || matches!(letter, '"' | '\\' | '\u{2028}' | '\u{2029}');
    (!is_needed).then_some((letter, 6 * letter.len_utf16()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_needless_escapes_go() {
        let sent =
            r#"["Z\u00fcrich \ud83d\ude42 a\/b \u003c", "\\u00fc \u0022 \u005c \u000a \n \"", 1.0e400]"#;
        let shown = r#"["Zürich 🙂 a/b <", "\\u00fc \u0022 \u005c \u000a \n \"", 1.0e400]"#;
        assert_eq!(unescaped(sent), shown);
        assert_eq!(unescaped(r#""\ud83d \ude42""#), r#""\ud83d \ude42""#);
    }
}
