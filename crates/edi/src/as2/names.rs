//! AS2 names.

use crate::error::ConfigError;
use crate::names::is_printable;

/// RFC 4130, 6.2.
pub(crate) fn check(setting: &'static str, name: &str) -> Result<(), ConfigError> {
    if (1..=128).contains(&name.len()) && is_printable(name) {
        return Ok(());
    }
    Err(ConfigError::new(
        setting,
        "an AS2 name has 1 to 128 printable ASCII characters",
    ))
}

pub(crate) fn quote(name: &str) -> String {
    if !name.contains([' ', '"', '\\']) {
        return name.to_owned();
    }
    format!("\"{}\"", name.replace('\\', "\\\\").replace('"', "\\\""))
}

pub(crate) fn unquote(text: &str) -> String {
    let Some(inner) = text.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) else {
        return text.to_owned();
    };
    let mut escapes = false;
    inner
        .chars()
        .filter(|char| {
            escapes = !escapes && *char == '\\';
            !escapes
        })
        .collect()
}
