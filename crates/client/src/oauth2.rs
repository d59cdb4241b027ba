//! Gets bearer tokens from any server, with the client credentials grant of OAuth 2 (RFC 6749, 4.4).
//!
//! The sender uses it for partners, and the bus for push endpoints. A client of a bus does not need it.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use http::Method;
use http::header::{ACCEPT, CONTENT_TYPE};
use serde_json::Value;
use tokio::sync::Mutex;

use crate::http::{Http, NoReply, Reply, Url};
use crate::ports::Clock;
use crate::secret::Secret;
use crate::text;

const MAX_ANSWER: usize = 64 * 1024;
/// The attempts that have waited for a token request share its failure.
const FAILURE_SHARED: Duration = Duration::from_secs(1);
/// A token endpoint's `Retry-After` is obeyed up to this time.
const LONGEST_WAIT: Duration = Duration::from_mins(5);

/// A request for a token, without the client's secret.
#[derive(Debug, Clone)]
pub struct TokenRequest {
    /// The token endpoint.
    pub url: Url,
    /// The client's name there.
    pub client_id: String,
    /// Scopes, separated by spaces.
    pub scope: Option<String>,
    /// Further parameters, such as `audience`.
    pub parameters: BTreeMap<String, String>,
}

/// A bearer token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OAuth2Token {
    /// Its text.
    pub value: Secret,
    /// When it was asked for, by [`Clock::elapsed`].
    pub requested_at: Duration,
}

/// Why there is no token. It has no part of an answer but the status and the `error` code.
#[derive(Debug, Clone)]
pub enum TokenError {
    /// The caller could not supply the secret or the HTTP client, for this reason.
    Unprepared(String),
    /// The token endpoint has not answered.
    NoReply(NoReply),
    /// Its answer has no token.
    Answered {
        /// The HTTP status.
        status: u16,
        /// The beginning of the answer's member `error`.
        code: Option<String>,
        /// How long it asks to wait.
        retry_after: Option<Duration>,
    },
}

impl TokenError {
    /// Whether the same settings may get a token later.
    #[must_use]
    pub fn is_temporary(&self) -> bool {
        matches!(
            self,
            Self::NoReply(_)
                | Self::Answered {
                    status: 408 | 429 | 500..,
                    ..
                }
        )
    }

    /// How long the token endpoint asks to wait.
    #[must_use]
    pub fn retry_after(&self) -> Option<Duration> {
        match self {
            Self::Answered { retry_after, .. } => *retry_after,
            Self::Unprepared(_) | Self::NoReply(_) => None,
        }
    }
}

impl fmt::Display for TokenError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unprepared(why) => f.write_str(why),
            Self::NoReply(failed) => f.write_str(&failed.detail),
            Self::Answered { status, code, .. } => {
                write!(f, "the token endpoint answers {status}")?;
                if let Some(code) = code {
                    write!(f, " {code}")?;
                }
                match status {
                    200..=299 => f.write_str(" without an access_token"),
                    _ => Ok(()),
                }
            }
        }
    }
}

impl std::error::Error for TokenError {}

/// Servers differ in where they want the secret, and refuse a request that has it twice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ClientAuthentication {
    /// Percent-encoded, as the RFC asks.
    Basic,
    Form,
    BasicUnencoded,
}

#[derive(Debug, Default)]
struct TokenCache {
    /// The latest result, and until when it is used.
    result: Option<(Result<OAuth2Token, TokenError>, Duration)>,
    /// The form of authentication that the server has accepted before.
    authentication: Option<ClientAuthentication>,
}

/// Keeps one token for all attempts.
pub struct OAuth2Client {
    request: TokenRequest,
    clock: Arc<dyn Clock>,
    cache: Mutex<TokenCache>,
}

impl fmt::Debug for OAuth2Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OAuth2Client").finish_non_exhaustive()
    }
}

impl OAuth2Client {
    /// It asks for no token yet.
    #[must_use]
    pub fn new(request: TokenRequest, clock: Arc<dyn Clock>) -> Self {
        Self {
            request,
            clock,
            cache: Mutex::default(),
        }
    }

    /// The present token, or a new one after nine tenths of its lifetime. Concurrent calls share one request.
    ///
    /// `prepare` supplies the HTTP client and the client's secret, and is called only if a new token is needed.
    /// The caller limits the time.
    pub async fn token(
        &self,
        prepare: impl FnOnce() -> Result<(Http, Secret), String>,
    ) -> Result<OAuth2Token, TokenError> {
        let mut cache = self.cache.lock().await;
        let requested_at = self.clock.elapsed();
        if let Some((result, until)) = &cache.result
            && requested_at < *until
        {
            return result.clone();
        }
        let answer = match prepare() {
            Ok((http, secret)) => (self.log_in(&http, secret.expose(), &mut cache.authentication)).await,
            Err(why) => Err(TokenError::Unprepared(why)),
        };
        let (result, until) = match answer {
            Ok((value, life)) => (
                Ok(OAuth2Token { value, requested_at }),
                requested_at.saturating_add(life - life / 10),
            ),
            Err(error) => {
                let wait = error.retry_after().unwrap_or(FAILURE_SHARED).min(LONGEST_WAIT);
                (Err(error), self.clock.elapsed() + wait)
            }
        };
        cache.result = Some((result.clone(), until));
        result
    }

    /// Forgets a token that a server has rejected. Many rejections of one token lead to one request for a new one.
    pub async fn forget(&self, rejected: &Secret) {
        let mut cache = self.cache.lock().await;
        (cache.result).take_if(|(result, _)| result.as_ref().is_ok_and(|token| token.value == *rejected));
    }

    async fn log_in(
        &self,
        http: &Http,
        secret: &str,
        known: &mut Option<ClientAuthentication>,
    ) -> Result<(Secret, Duration), TokenError> {
        use ClientAuthentication::{Basic, BasicUnencoded, Form};
        let is_plain = [self.request.client_id.as_str(), secret]
            .into_iter()
            .all(|it| text::percent_encoded(it) == it);
        let mut used = known.unwrap_or(Basic);
        let mut reply = self.ask(http, used, secret).await?;
        for other in [Some(Form), (!is_plain).then_some(BasicUnencoded)]
            .into_iter()
            .flatten()
        {
            if known.is_none() && matches!(reply.status, 400 | 401 | 403) {
                let next = self.ask(http, other, secret).await?;
                // Of several refusals, that of the standard's form is reported.
                if !matches!(next.status, 400 | 401 | 403) {
                    (used, reply) = (other, next);
                }
            }
        }
        read_token(&reply, secret).inspect(|_| *known = Some(used))
    }

    async fn ask(
        &self,
        http: &Http,
        authentication: ClientAuthentication,
        secret: &str,
    ) -> Result<Reply, TokenError> {
        let TokenRequest {
            url,
            client_id,
            scope,
            parameters,
        } = &self.request;
        let mut request = http.request(Method::POST, url.clone());
        let mut form = vec![("grant_type", "client_credentials")];
        form.extend(scope.as_deref().map(|scope| ("scope", scope)));
        match authentication {
            ClientAuthentication::Basic => {
                let password = text::percent_encoded(secret);
                request = request.basic_auth(text::percent_encoded(client_id), Some(password));
            }
            ClientAuthentication::BasicUnencoded => request = request.basic_auth(client_id, Some(secret)),
            ClientAuthentication::Form => {
                form.extend([("client_id", client_id.as_str()), ("client_secret", secret)]);
            }
        }
        form.extend((parameters.iter()).map(|(name, value)| (name.as_str(), value.as_str())));
        let request = request
            .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
            .header(ACCEPT, "application/json")
            .body(form_body(&form))
            .build();
        let request = request.map_err(|error| TokenError::NoReply(error.into()))?;
        (http.exchange(request, MAX_ANSWER).await).map_err(TokenError::NoReply)
    }
}

fn form_body(pairs: &[(&str, &str)]) -> String {
    let encoded = |text: &str| text::percent_encoded(text).replace("%20", "+");
    let pairs = (pairs.iter()).map(|(name, value)| format!("{}={}", encoded(name), encoded(value)));
    Vec::from_iter(pairs).join("&")
}

/// The token and its lifetime. Without `expires_in`, it is used until a server rejects it.
fn read_token(reply: &Reply, secret: &str) -> Result<(Secret, Duration), TokenError> {
    let body: Value = serde_json::from_slice(&reply.body).unwrap_or_default();
    let is_token = |token: &&str| !token.is_empty() && token.bytes().all(|byte| matches!(byte, b' '..=b'~'));
    if let (200..=299, Some(token)) = (reply.status, body["access_token"].as_str().filter(is_token)) {
        // Some servers write the number as a string, or with a fraction.
        let life = &body["expires_in"];
        let seconds = life.as_f64().or_else(|| life.as_str()?.parse().ok());
        let life =
            (seconds.filter(|seconds| *seconds > 0.0)).and_then(|it| Duration::try_from_secs_f64(it).ok());
        return Ok((Secret::new(token), life.unwrap_or(Duration::MAX)));
    }
    let shown = |code: &str| text::clean(&format!("{:.60}", text::without(code.to_owned(), &[secret])));
    Err(TokenError::Answered {
        status: reply.status,
        code: body["error"].as_str().map(shown),
        retry_after: reply.retry_after,
    })
}
