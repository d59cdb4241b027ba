//! Push delivery: the secrets that sign webhooks, and how a consumer's endpoint answers.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::admin::ClientSecret;
use crate::id::{MessageId, SecretId};
use crate::time::{Millis, rfc3339};

/// A secret that signs a consumer's webhooks. The engines store it in this form, too.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PushSecret {
    /// Its id.
    pub secret_id: SecretId,
    /// `whsec_` and the key in base64, as the Standard Webhooks libraries take it.
    pub secret: ClientSecret,
    /// When it was made.
    #[serde(with = "rfc3339")]
    pub created_at: Millis,
}

/// How a consumer's endpoint answers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PushStatus {
    /// What the bus does now.
    pub state: PushState,
    /// How many requests in a row have failed.
    pub failures: u32,
    /// The result of the last request. While all succeed, it is updated once a minute.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_answer: Option<LastAnswer>,
    /// The last request that delivered nothing. Other stories may have gone on since.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_failure: Option<LastAnswer>,
    /// When the bus tries again after a failure.
    #[serde(default, with = "rfc3339::option", skip_serializing_if = "Option::is_none")]
    pub next_attempt_at: Option<Millis>,
}

/// What the bus does with an endpoint.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PushState {
    /// It sends each message as it comes.
    Active,
    /// The last request failed. Its story waits, and the others go on.
    Retrying,
    /// The endpoint has asked it to wait.
    Throttled,
    /// Many requests failed, so it waits before it tries again.
    Paused,
    /// The endpoint answered 410. Nothing is sent until an operator resumes the consumer.
    Gone,
}

impl fmt::Display for PushState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Active => "active",
            Self::Retrying => "retrying",
            Self::Throttled => "throttled",
            Self::Paused => "paused after repeated failures",
            Self::Gone => "stopped by 410 Gone",
        })
    }
}

/// The result of a request to an endpoint. The answer's body is never kept.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastAnswer {
    /// When the request ended.
    #[serde(with = "rfc3339")]
    pub at: Millis,
    /// The message that was sent.
    pub message_id: MessageId,
    /// The HTTP status, if there was an answer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status: Option<u16>,
    /// Why there was none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

impl fmt::Display for LastAnswer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.status {
            Some(status) => write!(f, "HTTP {status}"),
            None => f.write_str(self.error.as_deref().unwrap_or("no answer")),
        }
    }
}
