//! A refused request. It knows nothing of HTTP.

use serde::{Deserialize, Serialize};
use storybus_protocol::id::{ConnectionId, MessageId};
use storybus_protocol::{Source, Violation, rule};

/// The kind of a refusal. `storybus-api` maps it to an HTTP status.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RefusalKind {
    /// The request or the message is wrong.
    Invalid,
    /// The credentials are missing or invalid.
    Unauthenticated,
    /// The caller may not do this.
    Forbidden,
    /// There is no such thing.
    NotFound,
    /// The route does not have this method.
    MethodNotAllowed,
    /// The request conflicts with what the bus has stored.
    Conflict,
    /// The message is too large.
    TooLarge,
    /// The bus cannot read this form of request.
    Unsupported,
    /// The caller exceeds its rate limit.
    RateExceeded,
    /// The bus cannot do it now. It is safe to send the same request again.
    Unavailable,
    /// The bus failed.
    Internal,
}

/// Why a request was refused.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refusal {
    /// The kind.
    pub kind: RefusalKind,
    /// The rules that it broke, at least one.
    pub violations: Vec<Violation>,
    /// When to send the request again, in whole seconds.
    pub retry_after: Option<u64>,
    /// The client that is refused, if its credentials were valid. For logs; the client is not told.
    pub client: Option<ConnectionId>,
    /// The message that is refused, if it has a well-formed id. For logs; the client is not told.
    pub message_id: Option<MessageId>,
    /// Whether it refuses a snapshot that a newer one has replaced. For the health of producers.
    pub is_outdated: bool,
}

impl Refusal {
    /// A refusal for several reasons.
    #[must_use]
    pub fn of(kind: RefusalKind, violations: Vec<Violation>) -> Self {
        Self {
            kind,
            violations,
            retry_after: None,
            client: None,
            message_id: None,
            is_outdated: false,
        }
    }

    /// A refusal by one rule of the bus.
    pub fn policy(kind: RefusalKind, rule: &'static str, message: impl Into<String>) -> Self {
        Self::of(kind, vec![Violation::new(Source::Policy, rule, message)])
    }

    /// The rules in their order, without repetitions.
    pub fn rules(&self) -> impl Iterator<Item = &str> {
        self.violations.iter().enumerate().filter_map(|(n, violation)| {
            let rule: &str = &violation.rule;
            let seen = self.violations.iter().take(n).any(|v| v.rule == *rule);
            (!seen).then_some(rule)
        })
    }

    /// Sets the place of the first violation.
    #[must_use]
    pub fn at(mut self, path: impl Into<String>) -> Self {
        if let Some(first) = self.violations.first_mut() {
            first.path = Some(path.into());
        }
        self
    }

    /// Sets when to send the request again.
    #[must_use]
    pub fn after(mut self, seconds: u64) -> Self {
        self.retry_after = Some(seconds.max(1));
        self
    }

    /// Sets the client that is refused.
    #[must_use]
    pub fn of_client(mut self, client: &ConnectionId) -> Self {
        self.client = Some(client.clone());
        self
    }

    /// Sets the message that is refused.
    #[must_use]
    pub fn of_message(mut self, message: Option<MessageId>) -> Self {
        self.message_id = message;
        self
    }

    /// `503 bus.unavailable`: a store cannot be reached or has no room; nothing was written.
    #[must_use]
    pub fn unavailable() -> Self {
        Self::policy(
            RefusalKind::Unavailable,
            rule::BUS_UNAVAILABLE,
            "the bus cannot reach its store or has no room; nothing was written: send the same request again later",
        )
        .after(1)
    }

    /// `503 bus.unavailable`: a consumer's queue was deleted outside the bus.
    #[must_use]
    pub fn queue_gone() -> Self {
        Self::policy(
            RefusalKind::Unavailable,
            rule::BUS_UNAVAILABLE,
            "the consumer's queue is not there: somebody has deleted it outside the bus, which makes it anew within some ten minutes; nothing was done: send the same request again then",
        )
        .after(60)
    }

    /// `500 bus.internal_error`: the bus failed.
    #[must_use]
    pub fn internal() -> Self {
        Self::policy(
            RefusalKind::Internal,
            rule::BUS_INTERNAL_ERROR,
            "the bus has failed, and has logged why; send the same request again, and tell the operator if it keeps failing",
        )
    }

    /// `400 request.invalid` at a place of the request.
    pub fn request_invalid(path: impl Into<String>, message: impl Into<String>) -> Self {
        Self::policy(RefusalKind::Invalid, rule::REQUEST_INVALID, message).at(path)
    }
}
