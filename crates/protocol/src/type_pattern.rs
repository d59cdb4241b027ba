//! The message types of a producer's grants and a consumer's filter.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// Message types: one exactly, a family at any depth, or all.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum TypePattern {
    /// `*`
    Any,
    /// `family.*`: the prefix with its dot.
    Family(String),
    /// One type.
    Exact(String),
}

/// The text is not a pattern of message types.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct InvalidPattern;

impl fmt::Display for InvalidPattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("not a message type, `family.*` or `*`")
    }
}

impl std::error::Error for InvalidPattern {}

impl TypePattern {
    /// Whether it takes this type.
    #[must_use]
    pub fn matches(&self, message_type: &str) -> bool {
        match self {
            Self::Any => true,
            Self::Family(prefix) => message_type.starts_with(prefix.as_str()),
            Self::Exact(name) => name == message_type,
        }
    }
}

/// SOM's own pattern for a message type: `^[a-z][a-z0-9_.]*$`.
fn is_message_type(text: &str) -> bool {
    let bytes = text.as_bytes();
    bytes.first().is_some_and(u8::is_ascii_lowercase)
        && bytes
            .iter()
            .all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || *b == b'_' || *b == b'.')
}

impl FromStr for TypePattern {
    type Err = InvalidPattern;
    fn from_str(text: &str) -> Result<Self, InvalidPattern> {
        // SNS takes filter values of at most 256 characters with comfort; no real type comes near.
        if text.len() > 256 {
            return Err(InvalidPattern);
        }
        match text.strip_suffix('*') {
            Some("") => Ok(Self::Any),
            Some(prefix) if prefix.ends_with('.') && is_message_type(prefix) => {
                Ok(Self::Family(prefix.to_owned()))
            }
            None if is_message_type(text) => Ok(Self::Exact(text.to_owned())),
            _ => Err(InvalidPattern),
        }
    }
}

impl TryFrom<String> for TypePattern {
    type Error = InvalidPattern;
    fn try_from(text: String) -> Result<Self, InvalidPattern> {
        text.parse()
    }
}

impl fmt::Display for TypePattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Any => f.write_str("*"),
            Self::Family(prefix) => write!(f, "{prefix}*"),
            Self::Exact(name) => f.write_str(name),
        }
    }
}

impl From<TypePattern> for String {
    fn from(pattern: TypePattern) -> String {
        pattern.to_string()
    }
}
