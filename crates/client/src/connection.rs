//! Requests to one bus as one client, with a token.

mod call;
mod failure;
mod retries;
mod settings;

use std::sync::Arc;
use std::time::Duration;

use http::Method;
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use reqwest::Url;
use storybus_protocol::restore::{KNOWN_RESTORE, STORY_EPOCHS};
use storybus_protocol::rule;
use storybus_protocol::trace_context::{BATCH_HEADER, TRACEPARENT, TRACESTATE, batch_header};

use self::call::Below;
pub(crate) use self::call::{Call, RequestTraces};
pub(crate) use self::failure::Failed;
pub use self::retries::Retrying;
pub(crate) use self::settings::settings;
use crate::answer::Left;
use crate::config::{BusConfig, BusConfigError};
use crate::error::Error;
use crate::http::{Authorities, Http, NoReply, NoReplyKind, Options, Reply, seconds, within};
use crate::ports::{Clock, Random, SystemClock, SystemRandom};
use crate::signer::Signer;
use crate::text::{is_object, percent_encoded};
use crate::token::{Token, Tokens};

/// How long one request may take by default, in addition to the time that the bus is asked to wait.
const TIMEOUT: Duration = Duration::from_secs(15);
/// How long a request is retried by default.
const PATIENCE: Duration = Duration::from_secs(60);
/// The most bytes of an answer: ten messages of the largest size.
pub(crate) const MAX_ANSWER: usize = 16 * 1024 * 1024;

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

impl crate::Operator {
    /// Connects to a bus on AWS as the operator `client_id`, with the AWS role that is its `role_arn`. It also trusts
    /// these authorities for this bus.
    pub fn with_signer(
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

    /// The same connection, with paths below the client's workspace.
    pub(crate) fn below_workspace(&self) -> Self {
        Self {
            root: Below::Workspace,
            ..self.clone()
        }
    }

    /// Whether its paths are below those of a producer or a consumer.
    pub(crate) fn is_below_client(&self) -> bool {
        self.root != Below::Base
    }

    /// Reads a story's last snapshot as a producer or a consumer.
    pub(crate) async fn snapshot(&self, story_id: &str) -> Result<Option<String>, Error> {
        let path = format!("stories/{}/snapshot", percent_encoded(story_id));
        let call = Call {
            below: Below::Workspace,
            ..Call::new(Method::GET, &path, b"")
        };
        snapshot_of(self.until_final(&call, true).await.map(|reply| reply.body))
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
        if let Some(known) = call.known_restore {
            request = request.header(KNOWN_RESTORE, known.restore_of(token.workspace()));
        }
        if call.story_epochs.iter().any(|epoch| *epoch > 0) {
            let epochs = Vec::from_iter(call.story_epochs.iter().map(u64::to_string));
            request = request.header(STORY_EPOCHS, epochs.join(","));
        }
        match call.traces {
            RequestTraces::OfMessage(None) => {}
            RequestTraces::OfMessage(Some(trace)) => {
                request = request.header(TRACEPARENT, trace.parent());
                if let Some(state) = trace.state() {
                    request = request.header(TRACESTATE, state);
                }
            }
            RequestTraces::OfLines(traces) => {
                if let Some(header) = batch_header(traces) {
                    request = request.header(BATCH_HEADER, header);
                }
            }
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
            let token = self.tokens.current(self.timeout).await.map_err(|no_token| {
                let has_lost_bus =
                    call.is_on_every_bus && no_token.status == Some(404) && self.tokens.has_logged_in();
                self.no_token(no_token).or_temporary(has_lost_bus)
            })?;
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
                let failed = self.rejected(&reply, &token);
                let has_lost_bus = call.is_on_every_bus && failed.is_foreign_not_found();
                Err(failed.or_temporary(has_lost_bus))
            };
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
}

/// The envelope in an answer, or `None` if the bus has none.
pub(crate) fn snapshot_of(body: Result<Vec<u8>, Error>) -> Result<Option<String>, Error> {
    match body {
        Err(Error::Rejected(rejection)) if rejection.has(rule::STORY_NOT_FOUND) => Ok(None),
        Err(error) => Err(error),
        // Something else, such as a proxy's login page, must not pass for the snapshot.
        Ok(body) => match String::from_utf8(body) {
            Ok(envelope) if is_object(envelope.as_bytes()) => Ok(Some(envelope)),
            _ => Err(Error::NotABus(
                "the answer did not come from a bus; is the URL right?".to_owned(),
            )),
        },
    }
}
