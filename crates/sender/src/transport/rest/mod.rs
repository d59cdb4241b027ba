//! Any REST partner: one request a message, the key in `Idempotency-Key`.
//!
//! The key is sent as the draft of that header asks, as a structured-field string (RFC 8941): in quotes. What an answer means is a
//! matter of its status and a few headers ([`RestAnswers`] lists them): a partner's body has no form that one could rely on. There is one
//! exception, for people: the `type` and `title` of a problem (RFC 9457) come into the detail of an answer, its `detail` does not,
//! since that may repeat what was sent.

mod answers;
mod config;
mod span;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use http::header::{CACHE_CONTROL, CONTENT_TYPE, HeaderName};
use http::{HeaderValue, Method};
use serde::Deserialize;
use storybus_client::http::{Http, LONGEST_WAIT, NoReply, Reply, Request, Sending, seconds, within};
use storybus_client::text;
use url::Url;

pub use super::connection::header::HeaderText;
pub use answers::{RestAnswers, Status};
pub use config::{KeyForm, RestConfig, RestConfigError};
pub use span::Span;

use self::answers::{Meaning, Table, Word};
use super::connection::{
    ConnectionSettings, CredentialHeaders, PartnerCredentials, is_put_off, prevent_retry, probe_result,
};
use super::{Attempt, Claimed, Delivery, Outgoing, Transport};
use crate::answer::{About, Answer, Left, Outcome, Retry};
use crate::outbox::{MAY_REPEAT, PartnerResponse};
use crate::ports::Clock;

/// How much of an answer is read.
const MAX_ANSWER: usize = 64 * 1024;
/// Where the key stands in a URL.
const KEY: &str = "{key}";

/// A REST partner.
pub struct RestTransport {
    http: Http,
    method: Method,
    url: String,
    credentials: PartnerCredentials,
    key_header: Option<HeaderName>,
    key_form: KeyForm,
    content_type: String,
    table: Table,
    memory: Duration,
    timeout: Option<Duration>,
    concurrency: Option<usize>,
    dedupes: bool,
    trusts_retry_after: bool,
}

/// How one request ended.
struct RequestOutcome {
    answer: Answer,
    response: Option<PartnerResponse>,
    /// The partner repeats its refusal of the first request with this key.
    is_replayed_refusal: bool,
}

impl From<Answer> for RequestOutcome {
    fn from(answer: Answer) -> Self {
        Self {
            answer,
            response: None,
            is_replayed_refusal: false,
        }
    }
}

impl RestTransport {
    /// A transport to this partner; the variables that the headers name are those of the process. Nothing is sent before the first
    /// attempt.
    pub fn new(config: RestConfig, clock: Arc<dyn Clock>) -> Result<Self, RestConfigError> {
        Self::with_variables(config, clock, &|name| std::env::var(name).ok())
    }

    /// The same, with variables from elsewhere.
    pub fn with_variables(
        config: RestConfig,
        clock: Arc<dyn Clock>,
        variable: &dyn Fn(&str) -> Option<String>,
    ) -> Result<Self, RestConfigError> {
        config.build(ConnectionSettings::default(), clock, variable)
    }

    /// [`new`](Self::new) with the settings that every kind of partner has.
    pub fn with_connection(
        config: RestConfig,
        connection: ConnectionSettings,
        clock: Arc<dyn Clock>,
    ) -> Result<Self, RestConfigError> {
        config.build(connection, clock, &|name| std::env::var(name).ok())
    }

    /// Gets a token, if the partner has OAuth 2 settings. It sends no message.
    pub async fn check_credentials(&self) -> Result<(), Answer> {
        self.credentials.check().await
    }

    /// Whether it sends a message again after 503 with `Retry-After`, although the partner does not deduplicate.
    #[must_use]
    pub fn risks_copies(&self) -> bool {
        self.trusts_retry_after && !self.dedupes
    }

    async fn exchange(&self, message: Outgoing<'_>, how: Attempt) -> RequestOutcome {
        let sending = Sending::default();
        let work = self.send(message, &sending);
        let mut exchange = within(self.http.clock(), how.timeout, work)
            .await
            .unwrap_or_else(|| {
                Answer {
                    outcome: Outcome::NetworkError,
                    status: None,
                    rule: None,
                    detail: Some(format!("no answer within {}", seconds(how.timeout))),
                    retry: Retry::Backoff,
                    retry_after: None,
                    about: About::Moment,
                    left: if sending.has_begun() {
                        Left::Maybe
                    } else {
                        Left::Nothing
                    },
                }
                .into()
            });
        if !self.dedupes {
            exchange.answer = prevent_retry(exchange.answer, "the partner");
        }
        exchange
    }

    async fn send(&self, message: Outgoing<'_>, sending: &Sending) -> RequestOutcome {
        let credentials = match self.credentials.headers().await {
            Ok(credentials) => credentials,
            Err(answer) => return answer.into(),
        };
        let Some(request) = self.request(message, &credentials) else {
            return Answer {
                outcome: Outcome::Refused,
                status: None,
                rule: Some("request.invalid".to_owned()),
                detail: Some(
                    "the message's key or media type cannot stand in a request; nothing was sent".to_owned(),
                ),
                retry: Retry::No,
                retry_after: None,
                about: About::Message,
                left: Left::Nothing,
            }
            .into();
        };
        sending.begins();
        let reply = match self.http.exchange(request, MAX_ANSWER).await {
            Ok(reply) => reply,
            Err(none) => return no_answer(none).into(),
        };
        let mut answer = self.answer(&reply, &credentials);
        if self.credentials.renew(&credentials, reply.status).await
            && (answer.about, answer.left) == (About::Sender, Left::Nothing)
        {
            answer.retry = Retry::NewToken;
        }
        RequestOutcome {
            answer,
            response: Some(credentials.response(&reply)),
            is_replayed_refusal: Word::of(&reply.headers) == Some(Word::Replayed)
                && self.table.meaning(reply.status) == Meaning::Refused,
        }
    }

    fn request(&self, message: Outgoing<'_>, credentials: &CredentialHeaders) -> Option<Request> {
        let url = self.url.replace(KEY, &text::percent_encoded(message.key));
        let content_type = message.content_type.unwrap_or(&self.content_type);
        let mut request = self
            .http
            .request(self.method.clone(), Url::parse(&url).ok()?)
            .headers(credentials.headers.clone())
            .header(CONTENT_TYPE, content_type.as_bytes())
            .body(message.body.to_vec());
        if let Some(name) = &self.key_header {
            let value = match self.key_form {
                KeyForm::Quoted => quoted(message.key)?,
                KeyForm::Bare => message.key.to_owned(),
            };
            request = request.header(name, HeaderValue::from_bytes(value.as_bytes()).ok()?);
        }
        request.build().ok()
    }

    fn answer(&self, reply: &Reply, credentials: &CredentialHeaders) -> Answer {
        let status = reply.status;
        let word = Word::of(&reply.headers);
        let meaning = self.table.read(status, word);
        let (outcome, retry, about) = match meaning {
            Meaning::Accepted => (Outcome::Accepted, Retry::No, About::Message),
            Meaning::Duplicate => (Outcome::Duplicate, Retry::No, About::Message),
            Meaning::Refused | Meaning::Parked => (Outcome::Refused, Retry::No, About::Message),
            Meaning::Sender => (Outcome::Refused, Retry::No, About::Sender),
            Meaning::Again => (Outcome::Refused, Retry::Backoff, About::Moment),
        };
        let no = !outcome.is_yes();
        let is_not_taken = self.trusts_retry_after && is_put_off(reply) && meaning == Meaning::Again;
        Answer {
            outcome,
            status: Some(status),
            rule: no.then(|| format!("http.{status}")),
            detail: no.then(|| self.detail(reply, credentials, meaning, word)),
            retry,
            retry_after: reply.retry_after.filter(|_| no),
            about,
            left: if is_not_taken {
                Left::Nothing
            } else {
                left(status, word)
            },
        }
    }

    fn detail(
        &self,
        reply: &Reply,
        credentials: &CredentialHeaders,
        meaning: Meaning,
        word: Option<Word>,
    ) -> String {
        let said = problem(reply).map_or_else(String::new, |problem| {
            format!(": {}", credentials.redact(&problem))
        });
        let key = self.key_header.as_ref().map_or("none", HeaderName::as_str);
        let advice = match (meaning, word, reply.status) {
            (Meaning::Parked, Some(Word::Replayed), _) => {
                "; it repeats its first answer to this key, and will not give another: look there for what became of the message".to_owned()
            }
            (Meaning::Parked, Some(Word::Final), _) => {
                "; it says that trying again changes nothing: look there for what became of the message".to_owned()
            }
            (Meaning::Parked, _, 406 | 412 | 428) => "; check the headers in the partner's settings".to_owned(),
            (Meaning::Parked, _, 415) => format!("; check content_type (now {}) in the partner's settings", self.content_type),
            (Meaning::Parked, _, 422) => format!(
                "; the key may have been used for another message, or the partner does not understand this one: check key_header (now {key}), key_form and \
                 content_type in the partner's settings"
            ),
            (Meaning::Parked, ..) => format!(
                "; it may miss the key, or not understand the message: check key_header (now {key}), key_form and content_type in the partner's settings"
            ),
            (Meaning::Sender, _, 300..=399) => "; redirects are never followed: correct the URL".to_owned(),
            (Meaning::Sender, _, 401 | 403 | 407 | 511) => "; check the credentials in the headers or in oauth2".to_owned(),
            (Meaning::Sender, ..) => "; check the URL and the method".to_owned(),
            (Meaning::Again, ..) => reply
                .retry_after
                .map_or_else(String::new, |wait| format!("; it asks to wait for {}", seconds(wait))),
            _ => String::new(),
        };
        text::clean(&format!("the partner answers {}{said}{advice}", reply.status))
    }
}

#[async_trait]
impl Transport for RestTransport {
    async fn attempt(&self, message: Outgoing<'_>, how: Attempt) -> Answer {
        self.exchange(message, how).await.answer
    }

    async fn deliver(&self, claimed: Claimed<'_>, how: Attempt) -> Delivery {
        let RequestOutcome {
            mut answer,
            response,
            is_replayed_refusal,
        } = self.exchange(claimed.message, how).await;
        if is_replayed_refusal {
            answer.left = Left::Nothing;
        }
        Delivery::Exchanged {
            answer,
            response,
            covers_earlier_attempts: is_replayed_refusal,
        }
    }

    /// A `HEAD` request to the URL, with `probe` as its key.
    async fn probe(&self) -> Result<(), Answer> {
        // Without credentials or a URL, the next attempt sends nothing either, and says why.
        let Ok(credentials) = self.credentials.headers().await else {
            return Ok(());
        };
        let request = Url::parse(&self.url.replace(KEY, "probe")).ok().and_then(|url| {
            let request = self.http.request(Method::HEAD, url).headers(credentials.headers);
            request.header(CACHE_CONTROL, "no-cache").build().ok()
        });
        match request {
            Some(request) => probe_result(self.http.exchange(request, MAX_ANSWER).await),
            None => Ok(()),
        }
    }

    fn attempt_timeout(&self) -> Option<Duration> {
        self.timeout
    }

    fn max_concurrency(&self) -> Option<usize> {
        self.concurrency
    }

    fn memory(&self) -> Duration {
        self.memory
    }

    /// A day.
    fn longest_wait(&self) -> Option<Duration> {
        Some(LONGEST_WAIT)
    }

    /// For every final no but those that the table calls refusals.
    fn parks(&self, answer: &Answer) -> bool {
        answer.rule.as_deref() == Some(MAY_REPEAT)
            || answer
                .status
                .is_some_and(|status| self.table.meaning(status) != Meaning::Refused)
    }
}

impl std::fmt::Debug for RestTransport {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RestTransport").finish_non_exhaustive()
    }
}

/// In TLS 1.3 a server refuses the client's certificate after the client has begun to send.
fn no_answer(mut none: NoReply) -> Answer {
    let alert = none.detail.split_once("received fatal alert: ");
    if alert.is_some_and(|(_, alert)| alert.contains("Certificate") || alert == "UnknownCA") {
        none.left = Left::Nothing;
        none.detail = "the server requires a client certificate, or refuses ours; check tls.key".to_owned();
    }
    // The connection ended before it took the request, as when that alert comes early.
    if none.detail.ends_with("connection was not ready") {
        none.left = Left::Nothing;
    }
    none.answer()
}

/// What may be left at the partner: most refusals of a request mean that it was not carried out. The exceptions speak of a request
/// that is known (409, 422), or of one that was cut off.
fn left(status: u16, word: Option<Word>) -> Left {
    match (status, word) {
        (_, Some(_)) | (408 | 409 | 422 | 425, None) => Left::Maybe,
        (400..=499, None) => Left::Nothing,
        _ => Left::Maybe,
    }
}

/// A structured-field string (RFC 8941 §3.3.3); `None` for what it cannot hold.
fn quoted(key: &str) -> Option<String> {
    let mut quoted = String::with_capacity(key.len() + 2);
    quoted.push('"');
    for c in key.chars() {
        if !(' '..='~').contains(&c) {
            return None;
        }
        if matches!(c, '"' | '\\') {
            quoted.push('\\');
        }
        quoted.push(c);
    }
    quoted.push('"');
    Some(quoted)
}

/// The title and the type of a problem.
fn problem(reply: &Reply) -> Option<String> {
    #[derive(Deserialize)]
    struct Problem {
        #[serde(default)]
        title: Option<String>,
        #[serde(default, rename = "type")]
        kind: Option<String>,
    }
    let media_type = reply.headers.get(CONTENT_TYPE)?.to_str().ok()?;
    let media_type = media_type.split(';').next()?.trim();
    if !media_type.eq_ignore_ascii_case("application/problem+json") {
        return None;
    }
    let problem: Problem = serde_json::from_slice(&reply.body).ok()?;
    match (problem.title, problem.kind.filter(|kind| kind != "about:blank")) {
        (Some(title), Some(kind)) => Some(format!("{title} ({kind})")),
        (Some(one), None) | (None, Some(one)) => Some(one),
        (None, None) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_quoted_as_a_structured_field_string() {
        for (key, header) in [
            ("send-1042-to-acme", "\"send-1042-to-acme\""),
            ("a\"b\\c", "\"a\\\"b\\\\c\""),
            ("", "\"\""),
        ] {
            assert_eq!(quoted(key).as_deref(), Some(header));
        }
        for bad in ["é", "a\nb", "\u{7f}"] {
            assert_eq!(quoted(bad), None, "{bad}");
        }
    }
}
