//! The result of one attempt to send a message, in words that do not depend on the partner.

use std::time::Duration;

use serde::Serialize;

/// How an attempt ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// The partner has accepted the message now.
    Accepted,
    /// The partner has accepted the message before.
    Duplicate,
    /// The partner, or a proxy in between, rejected the request. [`Answer::retry`] tells whether a
    /// retry can succeed.
    Refused,
    /// No answer: not connected, disconnected, or timed out.
    NetworkError,
    /// No access token, so the message was not sent.
    TokenError,
}

impl Outcome {
    /// As in events and in the outbox.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Accepted => "accepted",
            Self::Duplicate => "duplicate",
            Self::Refused => "refused",
            Self::NetworkError => "network_error",
            Self::TokenError => "token_error",
        }
    }

    /// Whether the partner has the message.
    #[must_use]
    pub fn is_yes(self) -> bool {
        match self {
            Self::Accepted | Self::Duplicate => true,
            Self::Refused | Self::NetworkError | Self::TokenError => false,
        }
    }
}

/// Whether a client retries within one call.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Retry {
    /// No: the answer is final for this call.
    No,
    /// After a pause.
    Backoff,
    /// At once, with a new access token, and only once.
    NewToken,
}

/// What a rejection is about. It decides what an outbox does after the call.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum About {
    /// This message alone. Others may be accepted.
    Message,
    /// The sender's credentials or registration. The partner rejects every message until that is
    /// corrected.
    Sender,
    /// A temporary condition: throttling, a failure, contention. The same bytes may be accepted later.
    Moment,
}

/// Whether the partner may have recorded the message in spite of the answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Left {
    /// Certainly not: it was not sent, or the answer says that nothing was recorded.
    Nothing,
    /// Yes, or unknown.
    Maybe,
}

/// The result of one attempt.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Answer {
    /// How it ended.
    pub outcome: Outcome,
    /// The HTTP status, if there was an answer.
    pub status: Option<u16>,
    /// The first rule of a rejection; `http.<status>` if the answer is not the partner's own.
    pub rule: Option<String>,
    /// What happened, for people. Never a secret, a token or a payload; at most 1,000 characters.
    pub detail: Option<String>,
    /// Whether one call retries.
    pub retry: Retry,
    /// How long the partner asks to wait.
    pub retry_after: Option<Duration>,
    /// What a rejection is about.
    pub about: About,
    /// Whether the partner may have recorded the message.
    pub left: Left,
}

impl Answer {
    /// Whether it refuses the sender with a bare HTTP status that partners also give to single messages,
    /// such as 403 or 404.
    #[must_use]
    pub fn is_ambiguous(&self) -> bool {
        (self.about, self.outcome) == (About::Sender, Outcome::Refused)
            && self.rule.as_deref().is_none_or(|rule| rule.starts_with("http."))
            && matches!(self.status, Some(300..=400 | 402..=406 | 408..=510))
    }
}
