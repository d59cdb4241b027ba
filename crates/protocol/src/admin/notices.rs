//! Where the bus posts the notices of a workspace, a producer or a consumer.

use serde::{Deserialize, Serialize};

/// An answer has this text in place of a `notice_secret`. In a request, it keeps the stored secret.
pub const HIDDEN_NOTICE_SECRET: &str = "whsec_…";

/// The settings of notices in an answer. All are absent without an address.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct NoticeSettings {
    /// The origin of the address that the bus posts notices to. Its path and query are never shown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub notice_url: Option<String>,
    /// The format of the notices: `json` or `teams`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub notice_format: Option<String>,
    /// The text `whsec_…`, if the notices are signed. The secret is never shown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub notice_secret: Option<String>,
    /// For admins, a digest of the whole address, which `apply` compares with its file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub notice_url_digest: Option<String>,
    /// For admins, a digest of the secret, which `apply` compares with its file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub notice_secret_digest: Option<String>,
}

impl NoticeSettings {
    /// The settings for people, such as `https://hooks.slack.com (json, signed)`. `None` without an address.
    #[must_use]
    pub fn in_words(&self) -> Option<String> {
        let (origin, format) = (self.notice_url.as_ref()?, self.notice_format.as_ref()?);
        let signed = if self.notice_secret.is_some() {
            ", signed"
        } else {
            ""
        };
        Some(format!("{origin} ({format}{signed})"))
    }
}
