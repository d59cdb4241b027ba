//! A header that an operator adds to each push, such as `Authorization`. Its value is a secret.

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};
use storybus_protocol::admin::ClientSecret;

/// The most headers of one endpoint.
pub const MAX_HEADERS: usize = 10;
const LONGEST_NAME: usize = 100;
/// The most bytes of a value.
pub const LONGEST_VALUE: usize = 4096;
/// Headers that the bus sets, or that change how a request or its answer is framed.
const RESERVED: [&str; 14] = [
    "accept-encoding",
    "connection",
    "content-encoding",
    "content-length",
    "content-type",
    "expect",
    "host",
    "keep-alive",
    "te",
    "traceparent",
    "tracestate",
    "trailer",
    "transfer-encoding",
    "upgrade",
];
const RESERVED_PREFIXES: [&str; 2] = ["storybus-", "webhook-"];

/// A stored header.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PushHeader {
    /// Its name, as it was typed.
    pub name: String,
    /// Its value.
    pub value: ClientSecret,
}

impl PushHeader {
    /// Reads `Name: value`, or a name alone.
    ///
    /// # Errors
    ///
    /// What is wrong with it. The text repeats nothing of the line.
    pub fn parse(line: &str) -> Result<(&str, Option<&str>), &'static str> {
        let (name, value) = match line.split_once(':') {
            Some((name, value)) => (name.trim(), Some(value.trim())),
            None => (line.trim(), None),
        };
        // RFC 9110, 5.6.2.
        let is_token = |byte: u8| byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&byte);
        if !(1..=LONGEST_NAME).contains(&name.len()) || !name.bytes().all(is_token) {
            return Err("must be `Name: value`, such as `Authorization: Bearer abc`");
        }
        let lower = name.to_ascii_lowercase();
        if RESERVED.contains(&lower.as_str()) || RESERVED_PREFIXES.iter().any(|own| lower.starts_with(own)) {
            return Err("is a header that the bus sets itself; choose another name");
        }
        let is_valid = |value: &str| {
            (1..=LONGEST_VALUE).contains(&value.len())
                && value.bytes().all(|byte| matches!(byte, b' '..=b'~'))
        };
        match value {
            Some(value) if !is_valid(value) => {
                Err("must have a value of 1 to 4096 printable ASCII characters")
            }
            _ => Ok((name, value)),
        }
    }

    /// What may be shown of a line, valid or not.
    #[must_use]
    pub fn name_in(line: &str) -> &str {
        Self::parse(line).map_or("…", |(name, _)| name)
    }

    /// Tells whether two values of a consumer's header are the same, without showing them.
    #[must_use]
    pub fn digest(consumer: &str, value: &str) -> String {
        let key = hmac::Key::new(hmac::HMAC_SHA256, consumer.as_bytes());
        URL_SAFE_NO_PAD.encode(hmac::sign(&key, value.as_bytes()))
    }
}
