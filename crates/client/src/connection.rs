//! Requests to one bus as one client, with a token, and their retries.

use std::sync::Arc;
use std::time::Duration;

use http::Method;
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use reqwest::Url;
use storybus_protocol::rule;

use crate::answer::{About, Left};
use crate::config::{BusConfig, BusConfigError};
use crate::error::{Error, Rejection};
use crate::http::{Authorities, Http, NoReply, NoReplyKind, Options, Reply, seconds, within};
use crate::ports::{Clock, Random, SystemClock, SystemRandom, fraction};
use crate::retry::{Limits, is_temporary};
use crate::signer::Signer;
use crate::text::{is_object, percent_encoded, without};
use crate::token::{NoToken, Token, Tokens};

/// How long one request may take by default, in addition to the time that the bus is asked to wait.
const TIMEOUT: Duration = Duration::from_secs(15);
/// How long a request is retried by default.
const PATIENCE: Duration = Duration::from_secs(60);
/// The most bytes of an answer: ten messages of the largest size.
pub(crate) const MAX_ANSWER: usize = 16 * 1024 * 1024;

/// A failed attempt that is followed by another one.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct Retrying<'a> {
    /// Why it failed.
    pub reason: &'a str,
    /// The pause before the next attempt.
    pub pause: Duration,
}

type OnRetry = Arc<dyn Fn(&Retrying<'_>) + Send + Sync>;

/// A bus, and the client that uses it.
#[derive(Clone)]
pub(crate) struct Connection {
    pub(crate) http: Http,
    pub(crate) tokens: Tokens,
    base: Url,
    /// What the paths of [`Call::new`] are relative to.
    root: Below,
    random: Arc<dyn Random>,
    pub(crate) timeout: Duration,
    pub(crate) patience: Duration,
    pub(crate) on_retry: Option<OnRetry>,
}

/// One request.
pub(crate) struct Call<'a> {
    method: Method,
    /// Below the base URL, with its query.
    path: &'a str,
    below: Below,
    body: &'a [u8],
    content_type: &'static str,
    message_id: Option<&'a str>,
    work: Duration,
}

/// What the path of a request is relative to.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Below {
    Base,
    Workspace,
    Consumer,
}

impl<'a> Call<'a> {
    pub(crate) fn new(method: Method, path: &'a str, body: &'a [u8]) -> Self {
        Self {
            method,
            path,
            below: Below::Base,
            body,
            content_type: "application/json",
            message_id: None,
            work: Duration::ZERO,
        }
    }

    /// A request of a consumer, with a path below its own.
    pub(crate) fn of_consumer(method: Method, path: &'a str, body: &'a [u8]) -> Self {
        Self {
            below: Below::Consumer,
            ..Self::new(method, path, body)
        }
    }

    /// Publishes an envelope, which has this id.
    pub(crate) fn publish(envelope: &'a [u8], message_id: Option<&'a str>) -> Self {
        Self {
            message_id,
            ..Self::new(Method::POST, "jwt/messages", envelope)
        }
    }

    /// Publishes an envelope from each line.
    pub(crate) fn publish_batch(lines: &'a [u8]) -> Self {
        Self {
            content_type: "application/x-ndjson",
            ..Self::new(Method::POST, "jwt/messages:batch", lines)
        }
    }

    /// Checks an envelope without publishing it.
    pub(crate) fn validate(envelope: &'a [u8]) -> Self {
        Self {
            below: Below::Workspace,
            ..Self::new(Method::POST, "validate", envelope)
        }
    }

    /// How long the bus may take in addition to the time limit of a request.
    pub(crate) fn work(self, work: Duration) -> Self {
        Self { work, ..self }
    }
}

/// An attempt without a final answer, or with a rejection.
pub(crate) struct Failed {
    /// The result of the call, if this attempt is the last.
    pub(crate) error: Error,
    /// Why it failed, in a few words.
    pub(crate) reason: String,
    /// Whether another attempt may succeed.
    pub(crate) temporary: bool,
    /// How long the bus asks to wait.
    pub(crate) retry_after: Option<Duration>,
    /// Whether the bus may have received the request.
    pub(crate) sent: bool,
    /// Whether the bus may have done what was asked.
    pub(crate) done: bool,
}

impl crate::Operator {
    /// The same as [`with_signer`](Self::with_signer), and trusts these authorities for this bus.
    pub fn with_signer_and_authorities(
        url: &str,
        client_id: &str,
        signer: Arc<dyn Signer>,
        authorities: &Authorities,
    ) -> Result<Self, BusConfigError> {
        let config = BusConfig::new(url, client_id, crate::Secret::new(""));
        let (clock, random) = (Arc::new(SystemClock), Arc::new(SystemRandom));
        Connection::trusting(&config, authorities, Some(signer), clock, random).map(Self::from)
    }
}

impl Connection {
    pub(crate) fn new(
        config: &BusConfig,
        signer: Option<Arc<dyn Signer>>,
        clock: Arc<dyn Clock>,
        random: Arc<dyn Random>,
    ) -> Result<Self, BusConfigError> {
        Self::trusting(config, &Authorities::default(), signer, clock, random)
    }

    pub(crate) fn trusting(
        config: &BusConfig,
        authorities: &Authorities,
        signer: Option<Arc<dyn Signer>>,
        clock: Arc<dyn Clock>,
        random: Arc<dyn Random>,
    ) -> Result<Self, BusConfigError> {
        let base = config.base()?;
        let options = Options {
            connect_timeout: config.connect_timeout,
            idle_connections: config.idle_connections,
        };
        let http = Http::for_bus(&base, authorities, options, clock).map_err(BusConfigError::Client)?;
        let tokens = base.join(if signer.is_some() {
            "iam/token"
        } else {
            "oauth/token"
        });
        let tokens = tokens.map_err(|error| BusConfigError::Url(error.to_string()))?;
        Ok(Self {
            tokens: Tokens::new(http.clone(), tokens, config, signer)?,
            http,
            base,
            root: Below::Base,
            random,
            timeout: TIMEOUT,
            patience: PATIENCE,
            on_retry: None,
        })
    }

    /// The same connection, with paths below the consumer's own.
    pub(crate) fn below_consumer(&self) -> Self {
        Self {
            root: Below::Consumer,
            ..self.clone()
        }
    }

    /// Reads a story's last snapshot as a producer or a consumer.
    pub(crate) async fn snapshot(&self, story_id: &str) -> Result<Option<String>, Error> {
        let path = format!("stories/{}/snapshot", percent_encoded(story_id));
        let call = Call {
            below: Below::Workspace,
            ..Call::new(Method::GET, &path, b"")
        };
        snapshot_of(self.until_final(&call, true).await)
    }

    /// A random name of 32 hexadecimal digits.
    pub(crate) fn random_name(&self) -> String {
        let mut bytes = [0; 16];
        self.random.fill(&mut bytes);
        format!("{:032x}", u128::from_be_bytes(bytes))
    }

    /// The URL of a path below the base URL.
    pub(crate) fn url(&self, path: &str) -> Result<Url, Error> {
        let url = self
            .base
            .join(path)
            .map_err(|error| Error::Invalid(error.to_string()))?;
        // `.` and `..` would ask for something else than was meant. A URL cannot encode them.
        let whole = format!("{}{path}", self.base.path());
        let path = whole.split('?').next().unwrap_or_default();
        if url.path() == path {
            Ok(url)
        } else {
            Err(Error::Invalid(format!("{path} is not a path of the bus")))
        }
    }

    /// The URL of a request with this token. The path of a consumer has the ids of the client that the
    /// token was issued for, which is another one after new credentials were read.
    fn url_with(&self, call: &Call<'_>, token: &Token) -> Result<Url, Error> {
        let id = token.client_id();
        let below = if call.below == Below::Base {
            self.root
        } else {
            call.below
        };
        let (kind, path) = match below {
            Below::Base => return self.url(call.path),
            Below::Workspace => ("producer", call.path.to_owned()),
            Below::Consumer => ("consumer", format!("consumers/{id}/{}", call.path)),
        };
        let Some(workspace) = token.workspace() else {
            let why = format!("{id} is not a {kind}: it has no workspace");
            return Err(Error::Login(why));
        };
        self.url(&format!("tenants/{workspace}/{path}"))
    }

    pub(crate) async fn token(&self) -> Result<Arc<Token>, Failed> {
        let token = self.tokens.current(self.timeout).await;
        token.map_err(|no_token| self.no_token(no_token))
    }

    pub(crate) async fn access_token(&self) -> Result<crate::Secret, Error> {
        let mut retries = self.retries(true);
        loop {
            match self.token().await {
                Ok(token) => return Ok(crate::Secret::new(token.text())),
                Err(failed) => retries.after(failed).await?,
            }
        }
    }

    /// Sends a request once.
    pub(crate) async fn send(&self, call: &Call<'_>, token: &Token, most: usize) -> Result<Reply, NoReply> {
        let url = self.url_with(call, token).map_err(|error| NoReply {
            kind: NoReplyKind::Other,
            left: Left::Nothing,
            detail: error.to_string(),
        })?;
        let mut request = self
            .http
            .request(call.method.clone(), url)
            .header(AUTHORIZATION, token.header())
            .header(CONTENT_TYPE, call.content_type)
            .body(call.body.to_vec());
        if let Some(id) = call.message_id {
            // For proxies: the bus takes the id from the envelope.
            request = request.header("idempotency-key", id);
        }
        let reply = self.http.exchange(request.build()?, most).await?;
        if reply.status == 401 {
            self.tokens.refused(token);
        }
        Ok(reply)
    }

    /// The successful answer to a request. If the bus rejects the token, the request is sent again with a
    /// new one, but only once.
    pub(crate) async fn call(&self, call: &Call<'_>) -> Result<Reply, Failed> {
        self.url(call.path).map_err(Failed::unsent)?;
        let mut renewed = false;
        loop {
            let token = self.token().await?;
            self.url_with(call, &token).map_err(Failed::unsent)?;
            let sent = self.send(call, &token, MAX_ANSWER + 1);
            let time = self.timeout.saturating_add(call.work);
            let reply = self.in_time(time, sent).await?;
            if reply.status == 401 && !renewed {
                renewed = true;
                continue;
            }
            if reply.body.len() > MAX_ANSWER {
                let why = format!("an answer of {} has more than {MAX_ANSWER} bytes", self.base);
                return Err(Failed::not_a_bus(why));
            }
            return if (200..300).contains(&reply.status) {
                Ok(reply)
            } else {
                Err(self.rejected(&reply, &token))
            };
        }
    }

    pub(crate) fn rejected(&self, reply: &Reply, token: &Token) -> Failed {
        // The server may not be a bus, and may repeat what it was sent.
        let secret = self.tokens.secret();
        let mut secrets = vec![token.text(), secret.expose()];
        // A bus issues longer ones. A short one may be part of a word.
        secrets.retain(|secret| secret.len() >= 16);
        let body = without(String::from_utf8_lossy(&reply.body).into_owned(), &secrets);
        let rejection = Rejection::read(reply.status, body);
        let first = rejection.violations.first();
        // A proxy's answer and an internal error leave open whether the bus has done it.
        let undone = [
            rule::BUS_UNAVAILABLE,
            rule::RATE_EXCEEDED,
            rule::BATCH_NOT_ATTEMPTED,
        ];
        let undone = undone.into_iter().any(|rule| rejection.has(rule));
        Failed {
            reason: rejection.summary(),
            temporary: is_temporary(reply.status, first.map(|violation| violation.rule.as_str())),
            retry_after: reply.retry_after,
            sent: true,
            done: reply.status >= 500 && !undone,
            error: Error::Rejected(rejection),
        }
    }

    /// The result of the work, if there is one within this time.
    pub(crate) async fn in_time<T>(
        &self,
        time: Duration,
        work: impl Future<Output = Result<T, NoReply>>,
    ) -> Result<T, Failed> {
        let done = within(self.http.clock(), time, work).await;
        let done = done.unwrap_or_else(|| {
            Err(NoReply {
                kind: NoReplyKind::Other,
                left: Left::Maybe,
                detail: format!("no answer within {}", seconds(time)),
            })
        });
        done.map_err(|no_reply| self.no_reply(&no_reply))
    }

    pub(crate) fn no_reply(&self, no_reply: &NoReply) -> Failed {
        let sent = no_reply.left == Left::Maybe;
        let url = &self.base;
        let reason = match no_reply.kind {
            NoReplyKind::ConnectionRefused => {
                format!("{url} cannot be reached: the connection was refused; is the bus running?")
            }
            _ => format!("{url} cannot be reached: {}", no_reply.detail),
        };
        let no_tls = no_reply.kind == NoReplyKind::NoTls;
        let needs_tls = no_reply.kind == NoReplyKind::NeedsTls;
        // At the first contact this is a missing setting. Later it may be a renewal that gets undone.
        let untrusted = no_reply.kind == NoReplyKind::Untrusted && !self.http.has_had_answer();
        Failed {
            error: if no_tls {
                Error::NoTls { url: url.to_string() }
            } else if needs_tls {
                Error::Invalid(reason.clone())
            } else {
                Error::Unavailable {
                    reason: reason.clone(),
                    sent,
                }
            },
            reason,
            temporary: !(no_tls || needs_tls || untrusted),
            retry_after: None,
            sent,
            done: sent,
        }
    }

    pub(crate) fn no_token(&self, no_token: NoToken) -> Failed {
        if let Some(no_reply) = &no_token.no_reply {
            return Failed {
                sent: false,
                done: false,
                ..self.no_reply(no_reply)
            };
        }
        let temporary = no_token.about == About::Moment;
        let reason = no_token.detail;
        let error = match no_token.status {
            Some(400 | 401) => Error::Login(reason.clone()),
            _ if temporary => Error::Unavailable {
                reason: reason.clone(),
                sent: false,
            },
            _ if self.tokens.is_signed() => Error::Login(reason.clone()),
            _ => Error::NotABus(reason.clone()),
        };
        Failed {
            error,
            reason,
            temporary,
            retry_after: no_token.retry_after,
            sent: false,
            done: false,
        }
    }

    /// The retries of one call. A call that is not `repeatable` ends when the bus may have done it.
    pub(crate) fn retries(&self, repeatable: bool) -> Retries<'_> {
        Retries {
            connection: self,
            repeatable,
            failing_since: None,
            failed: 0,
            sent: false,
            lost: false,
        }
    }

    /// Repeats a call until its answer is final, or the time for retries is over.
    pub(crate) async fn until_final(&self, call: &Call<'_>, repeatable: bool) -> Result<Reply, Error> {
        let mut retries = self.retries(repeatable);
        loop {
            match self.call(call).await {
                Ok(reply) => return Ok(reply),
                Err(failed) => retries.after(failed).await?,
            }
        }
    }
}

/// The envelope in an answer, or `None` if the bus has none.
pub(crate) fn snapshot_of(reply: Result<Reply, Error>) -> Result<Option<String>, Error> {
    match reply {
        Err(Error::Rejected(rejection)) if rejection.has(rule::STORY_NOT_FOUND) => Ok(None),
        Err(error) => Err(error),
        // Something else, such as a proxy's login page, must not pass for the snapshot.
        Ok(reply) => match String::from_utf8(reply.body) {
            Ok(envelope) if is_object(envelope.as_bytes()) => Ok(Some(envelope)),
            _ => Err(Error::NotABus(
                "the answer did not come from a bus; is the URL right?".to_owned(),
            )),
        },
    }
}

impl Failed {
    /// The request could not be created.
    pub(crate) fn unsent(error: Error) -> Self {
        Self {
            reason: error.to_string(),
            error,
            temporary: false,
            retry_after: None,
            sent: false,
            done: false,
        }
    }

    /// The answer is no answer of a bus.
    pub(crate) fn not_a_bus(why: String) -> Self {
        Self {
            sent: true,
            done: true,
            ..Self::unsent(Error::NotABus(why))
        }
    }

    /// Whether the bus rejected the request by this rule.
    pub(crate) fn has(&self, rule: &str) -> bool {
        matches!(&self.error, Error::Rejected(rejection) if rejection.has(rule))
    }

    /// Whether the bus does not have what was asked for.
    pub(crate) fn is_not_found(&self) -> bool {
        matches!(&self.error, Error::Rejected(rejection) if rejection.status == 404)
    }
}

/// The retries of one call.
pub(crate) struct Retries<'a> {
    connection: &'a Connection,
    repeatable: bool,
    /// When the first attempt failed. Before that, it may have waited long for a message.
    failing_since: Option<Duration>,
    failed: u32,
    sent: bool,
    lost: bool,
}

impl Retries<'_> {
    /// Whether an attempt has failed.
    pub(crate) fn have_begun(&self) -> bool {
        self.failed > 0
    }

    /// Whether an earlier attempt, whose answer was lost, may have done what was asked.
    pub(crate) fn lost(&self) -> bool {
        self.lost
    }

    /// Returns after the pause before the next attempt, or with the result of the call.
    pub(crate) async fn after(&mut self, failed: Failed) -> Result<(), Error> {
        let Failed { error, reason, .. } = failed;
        if failed.done && !self.repeatable {
            return Err(Error::Unknown { reason });
        }
        self.sent |= failed.sent;
        self.lost |= failed.done;
        if !failed.temporary {
            return Err(error);
        }
        self.failed = self.failed.saturating_add(1);
        let connection = self.connection;
        let clock = connection.http.clock();
        let now = clock.elapsed();
        let since = *self.failing_since.get_or_insert(now);
        let left = connection.patience.saturating_sub(now.saturating_sub(since));
        if left.is_zero() {
            return Err(Error::Unavailable {
                reason,
                sent: self.sent,
            });
        }
        // Zero would mean requests as fast as the network allows.
        let asked = failed.retry_after.filter(|wait| !wait.is_zero());
        // After the last pause there is one more attempt.
        let pause = Limits::default()
            .delay(self.failed, asked, fraction(&*connection.random))
            .min(left);
        if let Some(on_retry) = &connection.on_retry {
            on_retry(&Retrying {
                reason: &reason,
                pause,
            });
        }
        clock.sleep(pause).await;
        Ok(())
    }
}

/// The settings that [`Producer`](crate::Producer), [`Consumer`](crate::Consumer) and
/// [`Operator`](crate::Operator) share.
macro_rules! settings {
    ($client:ident) => {
        impl $client {
            /// Connects to this bus as this client. Nothing is sent before the first call.
            pub fn new(config: $crate::BusConfig) -> Result<Self, $crate::BusConfigError> {
                Self::with_ports(
                    config,
                    std::sync::Arc::new($crate::ports::SystemClock),
                    std::sync::Arc::new($crate::ports::SystemRandom),
                )
            }

            /// The same, and trusts these authorities for this bus.
            pub fn with_authorities(
                config: $crate::BusConfig,
                authorities: &$crate::http::Authorities,
            ) -> Result<Self, $crate::BusConfigError> {
                let clock = std::sync::Arc::new($crate::ports::SystemClock);
                let random = std::sync::Arc::new($crate::ports::SystemRandom);
                $crate::connection::Connection::trusting(&config, authorities, None, clock, random)
                    .map(Self::from)
            }

            /// The same with another clock and other randomness, for tests.
            pub fn with_ports(
                config: $crate::BusConfig,
                clock: std::sync::Arc<dyn $crate::ports::Clock>,
                random: std::sync::Arc<dyn $crate::ports::Random>,
            ) -> Result<Self, $crate::BusConfigError> {
                Ok($crate::connection::Connection::new(&config, None, clock, random)?.into())
            }

            /// How long a call is retried after its first failure: 60 s by default.
            #[must_use]
            pub fn patience(mut self, patience: std::time::Duration) -> Self {
                self.0.patience = patience;
                self
            }

            /// How long one request may take: 15 s by default.
            #[must_use]
            pub fn timeout(mut self, timeout: std::time::Duration) -> Self {
                self.0.timeout = timeout;
                self
            }

            /// Calls this function before each pause, for logs.
            #[must_use]
            pub fn on_retry(
                mut self,
                notify: impl Fn(&$crate::Retrying<'_>) + Send + Sync + 'static,
            ) -> Self {
                self.0.on_retry = Some(std::sync::Arc::new(notify));
                self
            }

            /// A valid access token, for requests that another HTTP client sends.
            pub async fn access_token(&self) -> Result<$crate::Secret, $crate::Error> {
                self.0.access_token().await
            }

            /// The client id.
            #[must_use]
            pub fn client_id(&self) -> String {
                self.0.tokens.client_id()
            }
        }

        impl std::fmt::Debug for $client {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.debug_struct(stringify!($client))
                    .field("client_id", &self.client_id())
                    .finish_non_exhaustive()
            }
        }
    };
}
pub(crate) use settings;
