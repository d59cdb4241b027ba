//! Names that people cannot tell apart, and the names that a first start uses.

use unicode_normalization::UnicodeNormalization as _;

/// The workspace of `serve --demo`.
pub const DEMO_WORKSPACE: &str = "demo";
/// The producer of `serve --demo`.
pub const DEMO_PRODUCER: &str = "demo producer";
/// The consumer of `serve --demo`.
pub const DEMO_CONSUMER: &str = "demo consumer";
/// The operator that a first start creates.
pub const FIRST_OPERATOR: &str = "first operator";

/// Whether a bus creates something with this name itself, before it sees any definitions.
pub(super) fn is_built_in(name: &str) -> bool {
    [DEMO_WORKSPACE, DEMO_PRODUCER, DEMO_CONSUMER, FIRST_OPERATOR].contains(&name)
}

/// A name as it is printed: without differences in spaces, invisible characters or the encoding of accents.
pub(super) fn as_printed(name: &str) -> String {
    let is_invisible = |c: &char| matches!(c, '\u{AD}' | '\u{34F}' | '\u{61C}' | '\u{180E}' | '\u{200B}'..='\u{200F}' | '\u{202A}'..='\u{202E}' | '\u{2060}'..='\u{206F}' | '\u{FE00}'..='\u{FE0F}' | '\u{FEFF}');
    let visible: String = name.chars().filter(|c| !is_invisible(c)).nfc().collect();
    visible.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// The same, also without differences in case, dashes, quotes, or letters of other scripts (Unicode TS 39).
pub(super) fn skeleton(name: &str) -> String {
    let lower = as_printed(name).nfkc().collect::<String>().to_lowercase();
    unicode_security::skeleton(&lower).collect()
}

/// Whether people could take one name for the other.
#[must_use]
pub fn looks_alike(a: &str, b: &str) -> bool {
    skeleton(a) == skeleton(b)
}

/// A name with its characters beyond ASCII as escapes, which TOML reads too.
pub(super) fn spelled_out(name: &str) -> String {
    let spell = |c: char| match u32::from(c) {
        ..0x80 => c.to_string(),
        code @ ..0x1_0000 => format!("\\u{code:04X}"),
        code => format!("\\U{code:08X}"),
    };
    format!("\"{}\"", name.chars().map(spell).collect::<String>())
}
