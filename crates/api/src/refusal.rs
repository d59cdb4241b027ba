//! Refusals in the two forms that clients see: that of docs/http-api.md, and that of RFC 6749 for token
//! requests.

use std::borrow::Cow;

use bytes::Bytes;
use http::header::{ALLOW, CACHE_CONTROL, HeaderName, HeaderValue, PRAGMA, RETRY_AFTER, WWW_AUTHENTICATE};
use http::{Method, Response, StatusCode};
use serde::Serialize;
use storybus_core::domain::refusal::{Refusal, RefusalKind};
use storybus_core::ops::token::TokenRefusal;
use storybus_protocol::{answer, rule};

use crate::answer::raw;
use crate::extract::Outcome;

/// Answers a request that the host itself refuses, in the form that its path has: that of RFC 6749
/// for a token request, the bus's for every other. The response carries an [`Outcome`] as an
/// extension.
///
/// A host calls this for what happens before or around the routes, such as an unreadable request or
/// a panic. It may change the status and add headers.
pub fn refuse(method: &Method, path: &str, refusal: Refusal) -> Response<Bytes> {
    let mut outcome = Outcome::default();
    let refused = Refused::from(refusal);
    refused.note(&mut outcome);
    let mut response = if method == Method::POST && matches!(path, "/v1/oauth/token" | "/v1/iam/token") {
        let error = TokenError::from(refused.refusal);
        outcome.rule = Some(error.error.into());
        error.into_response()
    } else {
        refused.into_response()
    };
    response
        .headers_mut()
        .insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response.extensions_mut().insert(outcome);
    response
}

/// `404 route.not_found`.
#[must_use]
pub fn not_found() -> Refusal {
    Refusal::policy(
        RefusalKind::NotFound,
        rule::ROUTE_NOT_FOUND,
        "there is no such path; to publish, POST to /v1/jwt/messages. /v1/openapi.json lists all routes",
    )
}

/// A refusal with the headers that HTTP asks for.
pub(crate) struct Refused {
    refusal: Refusal,
    /// The methods of a path, for a 405.
    allow: Option<String>,
}

impl From<Refusal> for Refused {
    fn from(refusal: Refusal) -> Self {
        Self { refusal, allow: None }
    }
}

/// The status of a kind of refusal.
#[must_use]
pub fn status(kind: RefusalKind) -> StatusCode {
    match kind {
        RefusalKind::Invalid => StatusCode::BAD_REQUEST,
        RefusalKind::Unauthenticated => StatusCode::UNAUTHORIZED,
        RefusalKind::Forbidden => StatusCode::FORBIDDEN,
        RefusalKind::NotFound => StatusCode::NOT_FOUND,
        RefusalKind::MethodNotAllowed => StatusCode::METHOD_NOT_ALLOWED,
        RefusalKind::Conflict => StatusCode::CONFLICT,
        RefusalKind::TooLarge => StatusCode::PAYLOAD_TOO_LARGE,
        RefusalKind::Unsupported => StatusCode::UNSUPPORTED_MEDIA_TYPE,
        RefusalKind::RateExceeded => StatusCode::TOO_MANY_REQUESTS,
        RefusalKind::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        RefusalKind::Internal => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

/// The seconds of `Retry-After`. A 429 and a 503 always have it.
pub(crate) fn retry_after(refusal: &Refusal) -> Option<u64> {
    match refusal.kind {
        RefusalKind::Unavailable | RefusalKind::RateExceeded => Some(refusal.retry_after.unwrap_or(1).max(1)),
        _ => refusal.retry_after,
    }
}

impl Refused {
    /// `405 method.not_allowed`, with the methods that the path has.
    pub(crate) fn method(allow: String) -> Self {
        Self {
            refusal: Refusal::policy(
                RefusalKind::MethodNotAllowed,
                rule::METHOD_NOT_ALLOWED,
                format!("this path allows only {allow}"),
            ),
            allow: Some(allow),
        }
    }

    /// Writes its first rule, the client and the message into the outcome.
    pub(crate) fn note(&self, outcome: &mut Outcome) {
        let refusal = &self.refusal;
        outcome.rule = refusal.violations.first().map(|v| v.rule.clone());
        if let Some(client) = &refusal.client {
            outcome.connection = Some(client.clone());
        }
        if let Some(message) = refusal.message_id {
            outcome.message_id = Some(message.to_string());
        }
    }

    pub(crate) fn into_response(self) -> Response<Bytes> {
        let Self { refusal, allow } = self;
        let retry_after = retry_after(&refusal);
        let Refusal { kind, violations, .. } = refusal;
        let body = serde_json::to_vec(&answer::Refused {
            accepted: false,
            violations,
        });
        // The members are plain texts, so writing them cannot fail.
        let mut response = raw(status(kind), body.unwrap_or_default());
        let mut header = |name: HeaderName, value: Option<HeaderValue>| {
            if let Some(value) = value {
                response.headers_mut().insert(name, value);
            }
        };
        header(RETRY_AFTER, retry_after.map(HeaderValue::from));
        header(
            ALLOW,
            allow.and_then(|methods| HeaderValue::try_from(methods).ok()),
        );
        if kind == RefusalKind::Unauthenticated {
            header(
                WWW_AUTHENTICATE,
                Some(HeaderValue::from_static("Bearer error=\"invalid_token\"")),
            );
        }
        response
    }
}

/// A refused token request.
#[derive(Debug, Serialize)]
pub(crate) struct TokenError {
    #[serde(skip)]
    status: StatusCode,
    #[serde(skip)]
    retry_after: Option<u64>,
    /// The error code of RFC 6749.
    pub(crate) error: &'static str,
    /// ASCII without quotes and backslashes, as the RFC wants it.
    error_description: Cow<'static, str>,
}

impl TokenError {
    fn new(status: StatusCode, error: &'static str, error_description: impl Into<Cow<'static, str>>) -> Self {
        Self {
            status,
            retry_after: None,
            error,
            error_description: error_description.into(),
        }
    }

    pub(crate) fn invalid_request(error_description: &'static str) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "invalid_request", error_description)
    }

    pub(crate) fn invalid_client(error_description: &'static str) -> Self {
        Self::new(StatusCode::UNAUTHORIZED, "invalid_client", error_description)
    }

    pub(crate) fn unsupported_grant_type() -> Self {
        let why = "only client_credentials is supported";
        Self::new(StatusCode::BAD_REQUEST, "unsupported_grant_type", why)
    }

    pub(crate) fn into_response(self) -> Response<Bytes> {
        // The members are plain texts, so writing them cannot fail.
        let body = serde_json::to_vec(&self).unwrap_or_default();
        let mut response = raw(self.status, body);
        let headers = response.headers_mut();
        headers.insert(PRAGMA, HeaderValue::from_static("no-cache"));
        if self.status == StatusCode::UNAUTHORIZED {
            headers.insert(
                WWW_AUTHENTICATE,
                HeaderValue::from_static("Basic realm=\"storybus\""),
            );
        }
        if let Some(seconds) = self.retry_after {
            headers.insert(RETRY_AFTER, HeaderValue::from(seconds));
        }
        response
    }
}

impl From<TokenRefusal> for TokenError {
    fn from(refusal: TokenRefusal) -> Self {
        match refusal {
            TokenRefusal::InvalidClient => {
                Self::invalid_client("unknown client, wrong secret, or the client is disabled")
            }
            TokenRefusal::InvalidScope => Self::new(
                StatusCode::BAD_REQUEST,
                "invalid_scope",
                "an unknown scope, or one that this client cannot have",
            ),
            TokenRefusal::SlowDown(seconds) => Self {
                retry_after: Some(seconds.max(1)),
                ..Self::new(
                    StatusCode::TOO_MANY_REQUESTS,
                    "slow_down",
                    "too many failed attempts, or too many attempts at once; try again after Retry-After",
                )
            },
            TokenRefusal::Unavailable => Self {
                retry_after: Some(1),
                ..Self::new(
                    StatusCode::SERVICE_UNAVAILABLE,
                    "temporarily_unavailable",
                    "the bus cannot reach its store; try again after Retry-After",
                )
            },
            TokenRefusal::Internal => Self {
                retry_after: Some(1),
                ..Self::new(
                    StatusCode::INTERNAL_SERVER_ERROR,
                    "server_error",
                    "the bus failed; the fault is its own and is in its log",
                )
            },
        }
    }
}

/// A refusal of the host.
impl From<Refusal> for TokenError {
    fn from(refusal: Refusal) -> Self {
        let error = match refusal.kind {
            RefusalKind::Unavailable => "temporarily_unavailable",
            RefusalKind::Internal => "server_error",
            RefusalKind::RateExceeded => "slow_down",
            _ => "invalid_request",
        };
        let message = refusal.violations.into_iter().next().map(|v| v.message);
        let foreign = |c: char| !matches!(c, ' '..='~') || c == '"' || c == '\\';
        Self {
            retry_after: refusal.retry_after,
            ..Self::new(
                status(refusal.kind),
                error,
                message.unwrap_or_default().replace(foreign, "'"),
            )
        }
    }
}
