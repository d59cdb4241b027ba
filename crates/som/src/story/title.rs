//! How a story appears in a list.

use serde::{Deserialize, Serialize};
use storybus_json::Value;

/// The start of a snapshot's headline and slug, and its phase. A store writes it with every
/// snapshot, so it is short. A text that was cut ends in an ellipsis.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Title {
    /// At most 160 bytes of `headline`.
    #[serde(rename = "h", default, skip_serializing_if = "Option::is_none")]
    pub headline: Option<String>,
    /// At most 64 bytes of `slug`.
    #[serde(rename = "s", default, skip_serializing_if = "Option::is_none")]
    pub slug: Option<String>,
    /// At most 32 bytes of `lifecycle.phase`.
    #[serde(rename = "p", default, skip_serializing_if = "Option::is_none")]
    pub phase: Option<String>,
}

impl Title {
    /// The title in a snapshot's payload.
    pub fn of(payload: Value<'_>) -> Self {
        let start = |value: Option<Value<'_>>, bytes: usize| {
            let text = value?.as_str()?;
            if text.len() <= bytes {
                return Some(text.to_owned());
            }
            let end = text.floor_char_boundary(bytes - '…'.len_utf8());
            Some(format!("{}…", text[..end].trim_end()))
        };
        Self {
            headline: start(payload.get("headline"), 160),
            slug: start(payload.get("slug"), 64),
            phase: start(payload.get("lifecycle").and_then(|l| l.get("phase")), 32),
        }
    }

    pub(super) fn weight(&self) -> usize {
        let texts = [&self.headline, &self.slug, &self.phase];
        texts.into_iter().flatten().map(String::len).sum()
    }
}
