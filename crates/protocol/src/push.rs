//! Push delivery: the secrets that sign webhooks, how a consumer's endpoint answers, and the attempts.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::admin::ClientSecret;
use crate::id::{CorrelationId, MessageId, SecretId};
use crate::newer::{StandIn, or_stand_in};
use crate::time::{Millis, rfc3339};

/// The beginning of the error of an attempt for which the bus has got no token.
pub const NO_OAUTH2_TOKEN: &str = "not sent, because there is no OAuth 2 token";

/// A secret that signs a consumer's webhooks.
///
/// The engines store it in this form, too.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct PushSecret {
    /// Its id.
    pub secret_id: SecretId,
    /// `whsec_` and the key in base64, as the Standard Webhooks libraries take it.
    #[cfg_attr(feature = "schema", schemars(extend("pattern" = "^whsec_")))]
    pub secret: ClientSecret,
    /// When it was made.
    #[serde(with = "rfc3339")]
    #[cfg_attr(feature = "schema", schemars(with = "Millis"))]
    pub created_at: Millis,
}

/// How a consumer's endpoint answers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct PushStatus {
    /// What the bus does now.
    ///
    /// One that only a newer bus knows is read as `Retrying`.
    #[serde(deserialize_with = "or_stand_in")]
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
    #[cfg_attr(feature = "schema", schemars(with = "Option<Millis>"))]
    pub next_attempt_at: Option<Millis>,
    /// Whether the bus was started without pushes. Its state is then `paused`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub switched_off: bool,
    /// On AWS: present while Lambda has too few instances for the consumer's `push_concurrency`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub concurrency_limit: Option<ConcurrencyLimit>,
}

/// A `push_concurrency` that Lambda's quota does not allow.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct ConcurrencyLimit {
    /// The consumer's setting.
    pub requested: u32,
    /// The instances that it has.
    pub granted: u32,
}

impl ConcurrencyLimit {
    /// So many instances in place of the requested ones.
    #[must_use]
    pub fn new(requested: u32, granted: u32) -> Self {
        Self { requested, granted }
    }
}

impl fmt::Display for ConcurrencyLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}, of which Lambda's quota allows {}",
            self.requested, self.granted
        )
    }
}

/// What the bus does with an endpoint.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum PushState {
    /// It sends each message as it comes.
    Active,
    /// The last request failed. Its story waits, and the others go on.
    Retrying,
    /// The endpoint has asked it to wait.
    Throttled,
    /// The endpoint takes no message. Each new story is tried once, and the others wait.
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

/// The result of a request to an endpoint, without the answer's body.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct LastAnswer {
    /// When the request ended.
    #[serde(with = "rfc3339")]
    #[cfg_attr(feature = "schema", schemars(with = "Millis"))]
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

/// One request to a consumer's endpoint.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct PushAttempt {
    /// When the request began.
    #[serde(with = "rfc3339")]
    #[cfg_attr(feature = "schema", schemars(with = "Millis"))]
    pub at: Millis,
    /// How long it took.
    pub duration_ms: u64,
    /// The message that was sent.
    pub message_id: MessageId,
    /// The story that the message names. Absent for a delivery with an empty answer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub story_id: Option<String>,
    /// The message's correlation id. Absent for a delivery with an empty answer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub correlation_id: Option<CorrelationId>,
    /// What the bus made of it.
    pub result: PushResult,
    /// The HTTP status, if there was an answer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status: Option<u16>,
    /// Why there was none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// The first kilobyte of the answer's body. It is a stranger's text: escape it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub answer: Option<String>,
    /// `replay:<job>` or `redrive:<job>`, if a job delivered the message.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub redelivery: Option<String>,
    /// Whether it was a test request.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub test: bool,
    /// Whether this is the newest attempt at a message that still holds up its story.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub waiting: bool,
}

impl PushAttempt {
    /// An attempt without an answer.
    #[must_use]
    pub fn new(at: Millis, duration_ms: u64, message_id: MessageId, result: PushResult) -> Self {
        Self {
            at,
            duration_ms,
            message_id,
            result,
            story_id: None,
            correlation_id: None,
            status: None,
            error: None,
            answer: None,
            redelivery: None,
            test: false,
            waiting: false,
        }
    }

    /// The start of the answer on one line. Of an error page in HTML, only its words.
    #[must_use]
    pub fn answer_in_short(&self, characters: usize) -> String {
        let answer = self.answer.as_deref().unwrap_or_default().trim_start();
        let texts: Vec<_> = match answer.starts_with('<') {
            true => answer
                .split('<')
                .filter_map(|part| Some(part.split_once('>')?.1))
                .collect(),
            false => vec![answer],
        };
        let words: Vec<_> = texts.into_iter().flat_map(str::split_whitespace).collect();
        words.join(" ").chars().take(characters).collect()
    }

    /// The status, or why there was none.
    #[must_use]
    pub fn status_or_error(&self) -> String {
        match self.status {
            Some(status) => format!("HTTP {status}"),
            None => self.error.clone().unwrap_or_else(|| "no answer".to_owned()),
        }
    }
}

/// What the bus made of an attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum PushResult {
    /// The endpoint has the message.
    Delivered,
    /// The endpoint does not take this message.
    Rejected,
    /// Anything else, also a result that only a newer bus knows.
    #[serde(other)]
    Failed,
}

impl PushResult {
    /// Its name on the wire.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Delivered => "delivered",
            Self::Rejected => "rejected",
            Self::Failed => "failed",
        }
    }
}

impl StandIn for PushState {
    const FOR_UNKNOWN: Self = Self::Retrying;
}
