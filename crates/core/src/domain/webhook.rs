//! A message as a request to a consumer's endpoint, and what the answer means.
//!
//! Headers and signatures follow [Standard Webhooks](https://www.standardwebhooks.com) 1.0.

use std::time::Duration;

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use storybus_protocol::admin::ClientSecret;
use storybus_protocol::id::MessageId;
use storybus_protocol::pull::STORY_EPOCH;
use storybus_protocol::push::PushResult;

use super::push_header::PushHeader;
use super::push_oauth2::TokenSource;
use super::time::Millis;
use storybus_protocol::trace_context::{TRACEPARENT, TRACESTATE, TraceContext};

/// The longest time that an endpoint has for its answer.
pub const LONGEST_TIMEOUT: Duration = Duration::from_secs(30);
/// How many bytes of an answer's body are kept.
pub const ANSWER_KEPT: usize = 1024;

const SECRET_PREFIX: &str = "whsec_";

/// A key that signs webhooks.
pub struct SigningKey(hmac::Key);

impl SigningKey {
    /// The secret for these bytes, as consumers get it.
    #[must_use]
    pub fn secret_of(bytes: &[u8]) -> ClientSecret {
        ClientSecret(format!("{SECRET_PREFIX}{}", STANDARD.encode(bytes)))
    }

    /// A secret that follows from another one and does not reveal it.
    #[must_use]
    pub fn secret_derived_from(other: &str) -> ClientSecret {
        let key = hmac::Key::new(hmac::HMAC_SHA256, other.as_bytes());
        Self::secret_of(hmac::sign(&key, b"webhook secret").as_ref())
    }

    /// The key of a secret. `None` unless it is `whsec_` and 24 to 64 bytes in base64.
    #[must_use]
    pub fn of(secret: &ClientSecret) -> Option<Self> {
        let bytes = STANDARD.decode(secret.0.strip_prefix(SECRET_PREFIX)?).ok()?;
        let key = hmac::Key::new(hmac::HMAC_SHA256, &bytes);
        (24..=64).contains(&bytes.len()).then_some(Self(key))
    }

    fn sign(&self, id: &str, timestamp: &str, body: &[u8]) -> String {
        let mut signed = hmac::Context::with_key(&self.0);
        for part in [id.as_bytes(), b".", timestamp.as_bytes(), b".", body] {
            signed.update(part);
        }
        format!("v1,{}", STANDARD.encode(signed.sign()))
    }
}

/// A message for an endpoint.
#[derive(Debug, Clone)]
pub struct Webhook {
    /// The message id.
    pub message_id: MessageId,
    /// The producer's bytes.
    pub body: Bytes,
    /// `replay:<job>` or `redrive:<job>`, if a job delivered it.
    pub redelivery: Option<String>,
    /// The trace context of its publish.
    pub trace: Option<TraceContext>,
    /// The epoch of a snapshot, if its story was reset.
    pub story_epoch: Option<u64>,
}

/// A signed `POST`.
pub struct Request<'a> {
    /// Where to.
    pub url: &'a str,
    /// Its headers.
    pub headers: Vec<(&'static str, String)>,
    /// Those that an operator has added.
    pub secret_headers: &'a [PushHeader],
    /// Certificates in PEM that replace the authorities of this machine.
    pub trust: Option<&'a str>,
    /// The source of its bearer token, if the endpoint demands one.
    pub oauth2: Option<TokenSource<'a>>,
    /// Its body.
    pub body: Bytes,
}

impl Webhook {
    /// The request for an attempt at this time, with a signature by each key.
    #[must_use]
    pub fn signed<'a>(&self, url: &'a str, keys: &[SigningKey], now: Millis) -> Request<'a> {
        let (id, timestamp) = (self.message_id.to_string(), (now.0 / 1000).to_string());
        let signatures: Vec<_> = keys
            .iter()
            .map(|key| key.sign(&id, &timestamp, &self.body))
            .collect();
        let trace = self.trace.as_ref();
        let headers = [
            ("content-type", Some("application/json".to_owned())),
            ("webhook-id", Some(id)),
            ("webhook-timestamp", Some(timestamp)),
            (
                "webhook-signature",
                (!keys.is_empty()).then(|| signatures.join(" ")),
            ),
            ("storybus-redelivery", self.redelivery.clone()),
            (STORY_EPOCH, self.story_epoch.map(|epoch| epoch.to_string())),
            (TRACEPARENT, trace.map(|trace| trace.parent().to_owned())),
            (TRACESTATE, trace.and_then(TraceContext::state).map(str::to_owned)),
        ];
        let given = headers
            .into_iter()
            .filter_map(|(name, value)| Some((name, value?)));
        Request {
            url,
            headers: given.collect(),
            secret_headers: &[],
            trust: None,
            oauth2: None,
            body: self.body.clone(),
        }
    }
}

/// How a request to an endpoint ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reply {
    /// The endpoint answered.
    Answered {
        /// The HTTP status.
        status: u16,
        /// How long it asks to wait.
        retry_after: Option<Duration>,
        /// The beginning of its body, as text, without the values of the secret headers.
        body: String,
    },
    /// There was no answer, for this reason. It names neither the path nor the query of the URL.
    Silent(String),
}

/// What a reply means.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Outcome {
    /// The endpoint has the message.
    Delivered,
    /// The endpoint does not take this message. Only this counts towards the dead letters.
    Rejected,
    /// The endpoint takes no messages any more.
    Gone,
    /// The endpoint asks for fewer requests.
    Throttled,
    /// The endpoint is away, broken or set up wrongly.
    Failed,
}

impl From<Outcome> for PushResult {
    fn from(outcome: Outcome) -> Self {
        match outcome {
            Outcome::Delivered => Self::Delivered,
            Outcome::Rejected => Self::Rejected,
            Outcome::Gone | Outcome::Throttled | Outcome::Failed => Self::Failed,
        }
    }
}

impl Reply {
    /// The HTTP status, if there was an answer.
    #[must_use]
    pub fn status(&self) -> Option<u16> {
        match self {
            Self::Answered { status, .. } => Some(*status),
            Self::Silent(_) => None,
        }
    }

    /// How long the endpoint asks to wait.
    #[must_use]
    pub fn retry_after(&self) -> Option<Duration> {
        match self {
            Self::Answered { retry_after, .. } => *retry_after,
            Self::Silent(_) => None,
        }
    }

    /// Why there was no answer.
    #[must_use]
    pub fn error(&self) -> Option<&str> {
        match self {
            Self::Answered { .. } => None,
            Self::Silent(why) => Some(why),
        }
    }

    /// What it means.
    #[must_use]
    pub fn outcome(&self) -> Outcome {
        let Self::Answered {
            status, retry_after, ..
        } = self
        else {
            return Outcome::Failed;
        };
        match status {
            200..=299 => Outcome::Delivered,
            410 => Outcome::Gone,
            429 => Outcome::Throttled,
            // A wrong secret, a missing route or a slow network says nothing about the message.
            400..=499 if !matches!(status, 401 | 404 | 405 | 407 | 408) => Outcome::Rejected,
            _ if retry_after.is_some() => Outcome::Throttled,
            _ => Outcome::Failed,
        }
    }
}

/// The reason of a dead letter that an endpoint has rejected with this status.
#[must_use]
pub fn rejection_reason(status: u16) -> String {
    format!("the endpoint rejected it with HTTP {status}")
}
