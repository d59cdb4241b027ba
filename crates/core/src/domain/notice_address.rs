//! Where the bus posts the notices of a workspace, a producer or a consumer.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use storybus_protocol::admin::{ClientSecret, HIDDEN_NOTICE_SECRET, NoticeSettings};
use storybus_protocol::id::MessageId;

use super::networks::origin_of;
use super::push_header::PushHeader;
use super::time::Millis;
use super::webhook::{Request, SigningKey, Webhook};

/// The form of a notice's body.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum NoticeFormat {
    /// A `text` for Slack and Mattermost, and the entries for programs.
    #[default]
    Json,
    /// An Adaptive Card for Microsoft Teams.
    Teams,
}

impl NoticeFormat {
    /// Its name in the setting `notice_format`.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Json => "json",
            Self::Teams => "teams",
        }
    }

    /// The format with this name.
    #[must_use]
    pub fn parse(name: &str) -> Option<Self> {
        [Self::Json, Self::Teams].into_iter().find(|it| it.name() == name)
    }
}

/// A stored address for notices.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoticeAddress {
    /// The whole URL. It is a secret, because a chat accepts any post to it.
    pub url: ClientSecret,
    /// The form of the body.
    #[serde(default)]
    pub format: NoticeFormat,
    /// The secret that signs each notice.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret: Option<ClientSecret>,
    /// The version of its workspace or client that last changed it. Each revision gets a first notice.
    pub revision: u64,
}

impl NoticeAddress {
    /// The part of the URL that may be shown.
    #[must_use]
    pub fn origin(&self) -> String {
        origin_of(&self.url.0)
    }

    /// Whether a request's `notice_url` is only an origin, as in an answer. Such a text is never stored.
    #[must_use]
    pub fn is_origin(url: &str) -> bool {
        origin_of(url) == url
    }

    /// Removes the secrets, so that its [settings](Self::settings) have no digests.
    pub fn redact(&mut self) {
        self.url.0 = self.origin();
        if let Some(secret) = &mut self.secret {
            secret.0.clear();
        }
    }

    /// Its settings in an answer about the workspace or client with the id `owner`.
    #[must_use]
    pub fn settings(&self, owner: &str) -> NoticeSettings {
        let is_redacted = Self::is_origin(&self.url.0);
        let digest = |secret: &ClientSecret| (!is_redacted).then(|| PushHeader::digest(owner, &secret.0));
        NoticeSettings {
            notice_url: Some(self.origin()),
            notice_format: Some(self.format.name().to_owned()),
            notice_secret: self.secret.as_ref().map(|_| HIDDEN_NOTICE_SECRET.to_owned()),
            notice_url_digest: digest(&self.url),
            notice_secret_digest: self.secret.as_ref().and_then(digest),
        }
    }

    /// The request that posts a notice. With a secret, it is signed like a push.
    #[must_use]
    pub fn request(&self, id: MessageId, body: Bytes, now: Millis) -> Request<'_> {
        let webhook = Webhook {
            message_id: id,
            body,
            redelivery: None,
            trace: None,
            story_epoch: None,
        };
        let key = self.secret.as_ref().and_then(SigningKey::of);
        webhook.signed(&self.url.0, key.as_slice(), now)
    }
}
