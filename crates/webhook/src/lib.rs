//! The port [`Endpoints`] over HTTP.

mod pool;
mod resolver;
mod tokens;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use http::{HeaderMap, HeaderName, HeaderValue};
use storybus_client::Secret;
use storybus_client::http::{Authorities, Http, NoReply, NoReplyKind, Options, Url, within};
use storybus_client::oauth2::{OAuth2Token, TokenError};
use storybus_client::ports::{Clock, SystemClock};
use storybus_core::domain::networks::{NOT_HTTPS, NOT_PUBLIC, Networks};
use storybus_core::domain::push_header::{LONGEST_VALUE, PushHeader};
use storybus_core::domain::push_oauth2::{NO_OAUTH2_TOKEN, TokenSource};
use storybus_core::domain::webhook::{ANSWER_KEPT, Reply, Request};
use storybus_core::ports::Endpoints;

use self::pool::{Peer, Pool};
pub use self::resolver::Resolver;
use self::resolver::{Filtered, SystemResolver};
use self::tokens::TokenClients;

/// How many connections are kept unless the host says otherwise.
const CONNECTIONS: usize = 64;
/// A shorter value is no secret, and hiding it would garble an answer.
const SHORTEST_SECRET: usize = 6;
/// The same for the beginning of a secret at the end of an answer.
const SHORTEST_PART: usize = 16;
/// An endpoint that refuses a token of at most this age would refuse the next one too.
const NEW_TOKEN: Duration = Duration::from_secs(10);
/// For [`HttpEndpoints::with_trust_setting`], where no setting of the bus has certificates.
pub const MACHINE_TRUST: &str = "the trusted certificates of the bus's machine";

/// Posts webhooks. It needs a Tokio runtime.
pub struct HttpEndpoints {
    networks: Arc<Networks>,
    resolver: Arc<dyn Resolver>,
    pool: Pool,
    trust_setting: &'static str,
    tokens: TokenClients,
    clock: Arc<dyn Clock>,
}

impl HttpEndpoints {
    /// Posts to public addresses and to these networks.
    #[must_use]
    pub fn new(networks: Networks) -> Self {
        Self::with_resolver(networks, Arc::new(SystemResolver))
    }

    /// The same with another name service.
    #[must_use]
    pub fn with_resolver(networks: Networks, resolver: Arc<dyn Resolver>) -> Self {
        Self {
            networks: Arc::new(networks),
            resolver,
            pool: Pool::new(CONNECTIONS),
            trust_setting: "the consumer's push_trust",
            tokens: TokenClients::default(),
            clock: Arc::new(SystemClock),
        }
    }

    /// Closes idle connections so that it has no more than these, as long as no more requests run.
    #[must_use]
    pub fn with_connections(self, most: usize) -> Self {
        Self {
            pool: Pool::new(most),
            ..self
        }
    }

    /// Names the setting that the error for an unknown certificate advises, in place of `push_trust`.
    #[must_use]
    pub fn with_trust_setting(self, trust_setting: &'static str) -> Self {
        Self {
            trust_setting,
            ..self
        }
    }

    /// Takes the age of OAuth 2 tokens, and the time for getting one, from this clock.
    #[must_use]
    pub fn with_clock(self, clock: Arc<dyn Clock>) -> Self {
        Self { clock, ..self }
    }

    fn client(&self, tls: bool, trust: Option<&str>) -> Result<Http, String> {
        let filtered = Arc::new(Filtered {
            resolver: self.resolver.clone(),
            networks: self.networks.clone(),
            tls,
        });
        let options = Options {
            idle_connections: 1,
            ..Options::default()
        };
        let client = match trust.filter(|_| tls) {
            Some(pem) => {
                let certificates = Authorities::from_pem(pem.as_bytes());
                let certificates =
                    certificates.map_err(|why| format!("not sent: push_trust cannot be used: {why}"))?;
                Http::trusting_only(&certificates, filtered, options, Arc::new(SystemClock))
            }
            None => Http::with_resolver(tls, filtered, options, Arc::new(SystemClock)),
        };
        client.map_err(|error| format!("the bus cannot create an HTTP client: {error}"))
    }

    async fn exchange(&self, webhook: &Request<'_>, timeout: Duration) -> Result<Reply, String> {
        // An address in the URL passes no resolver. The allowed networks may have changed, too.
        let url = self.networks.endpoint(webhook.url)?;
        let Some(source) = webhook.oauth2 else {
            return self.send(&url, webhook, None, timeout).await;
        };
        let deadline = self.clock.elapsed() + timeout;
        let time_left = || deadline.saturating_sub(self.clock.elapsed());
        let token = self.token(&url, webhook, source, None, time_left()).await?;
        let reply = self.send(&url, webhook, Some(&token), time_left()).await?;
        // Some gateways answer an expired token with 403.
        let is_refused = matches!(reply.status(), Some(401 | 403));
        if !is_refused || self.clock.elapsed().saturating_sub(token.requested_at) <= NEW_TOKEN {
            return Ok(reply);
        }
        let token = (self.token(&url, webhook, source, Some(&token), time_left())).await?;
        self.send(&url, webhook, Some(&token), time_left()).await
    }

    /// A token for the endpoint at `url`, after it has forgotten the `refused` one.
    async fn token(
        &self,
        url: &Url,
        webhook: &Request<'_>,
        source: TokenSource<'_>,
        refused: Option<&OAuth2Token>,
        timeout: Duration,
    ) -> Result<OAuth2Token, String> {
        let no_token = |why: &str| format!("{NO_OAUTH2_TOKEN}: {why}");
        let token_url = self.networks.endpoint(&source.credentials.token_url);
        let token_url = token_url.map_err(|why| no_token(&format!("token_url: {why}")))?;
        let is_on_endpoint = token_url.origin() == url.origin();
        let client = self.tokens.get(source, &token_url, &self.clock);
        // Tokens are rare, so each gets a new connection, which is not kept.
        let prepare = || {
            let trust = webhook.trust.filter(|_| is_on_endpoint);
            let http = self.client(token_url.scheme() == "https", trust)?;
            Ok((http, Secret::new(&source.credentials.client_secret.0)))
        };
        let token = within(&*self.clock, timeout, async {
            if let Some(refused) = refused {
                client.forget(&refused.value).await;
            }
            client.token(prepare).await
        });
        let why = match token.await {
            Some(Ok(token)) => return Ok(token),
            None => "the token endpoint has not answered in time".to_owned(),
            Some(Err(TokenError::NoReply(failed))) => {
                let trust_setting = if is_on_endpoint {
                    self.trust_setting
                } else {
                    MACHINE_TRUST
                };
                format!("token_url: {}", in_words(failed, trust_setting))
            }
            Some(Err(error)) if error.is_temporary() => error.to_string(),
            Some(Err(error)) => {
                format!("{error}; correct the consumer's push_oauth2, as with --push-oauth2-file")
            }
        };
        Err(no_token(&why))
    }

    async fn send(
        &self,
        url: &Url,
        webhook: &Request<'_>,
        token: Option<&OAuth2Token>,
        timeout: Duration,
    ) -> Result<Reply, String> {
        let peer = Peer {
            origin: url.origin().ascii_serialization(),
            trust: webhook.trust.map(str::to_owned),
        };
        let (lease, client) = self.pool.take(&peer);
        let client = client.map_or_else(|| self.client(url.scheme() == "https", webhook.trust), Ok)?;
        let mut request = (client.request(http::Method::POST, url.clone())).body(webhook.body.clone());
        for (name, value) in &webhook.headers {
            request = request.header(*name, value);
        }
        let token = token.map(|token| token.value.expose());
        if let Some(token) = token {
            request = request.bearer_auth(token);
        }
        let request = request.headers(sensitive(webhook.secret_headers)).build();
        let request = request.map_err(|error| error.without_url().to_string())?;
        // A secret that begins within the part that is kept must be found whole.
        let most = ANSWER_KEPT + LONGEST_VALUE.max(token.map_or(0, str::len));
        let reply = client.exchange_for_status(request, most, timeout).await;
        let reply = reply.map_err(|failed| in_words(failed, self.trust_setting))?;
        // The name of a failing endpoint may lead to another server by now. A new connection looks it up.
        if reply.status < 500 {
            lease.keep(peer, client);
        }
        let values = webhook.secret_headers.iter().map(|it| it.value.0.as_str());
        Ok(Reply::Answered {
            status: reply.status,
            retry_after: reply.retry_after,
            body: excerpt(&reply.body, values.chain(token)),
        })
    }
}

fn sensitive(headers: &[PushHeader]) -> HeaderMap {
    let header = |header: &PushHeader| {
        let mut value = HeaderValue::try_from(&header.value.0).ok()?;
        value.set_sensitive(true);
        Some((HeaderName::try_from(&header.name).ok()?, value))
    };
    headers.iter().filter_map(header).collect()
}

fn in_words(failed: NoReply, trust_setting: &str) -> String {
    let own = [NOT_PUBLIC, NOT_HTTPS]
        .into_iter()
        .find(|why| failed.detail.ends_with(why));
    match (own, failed.kind) {
        (Some(why), _) => why.to_owned(),
        (None, NoReplyKind::Untrusted) => {
            format!(
                "{}; give its certificate or its authority in {trust_setting}, or let the server send its intermediate certificates",
                failed.detail
            )
        }
        (None, _) => failed.detail,
    }
}

/// The start of a body as text. A server may repeat what it was sent, also a token without its scheme.
fn excerpt<'a>(body: &[u8], values: impl Iterator<Item = &'a str>) -> String {
    let mut text = String::from_utf8_lossy(body).into_owned();
    for value in values {
        let token = value.rsplit(' ').next().unwrap_or(value);
        for secret in [value, token]
            .into_iter()
            .filter(|secret| secret.len() >= SHORTEST_SECRET)
        {
            text = text
                .replace(secret, "[hidden]")
                .replace(&secret.replace('/', "\\/"), "[hidden]");
            // The body may end within a second copy, which the first replacement has moved forward.
            let mut lengths = SHORTEST_PART..secret.len().min(text.len() + 1);
            if let Some(length) =
                lengths.rfind(|length| text.as_bytes().ends_with(&secret.as_bytes()[..*length]))
            {
                text.replace_range(text.len() - length.., "[hidden]");
            }
        }
    }
    text.truncate(text.floor_char_boundary(ANSWER_KEPT));
    text.shrink_to_fit();
    text
}

#[async_trait]
impl Endpoints for HttpEndpoints {
    async fn post(&self, request: Request<'_>, timeout: Duration) -> Reply {
        self.exchange(&request, timeout)
            .await
            .unwrap_or_else(Reply::Silent)
    }
}

#[cfg(test)]
mod tests;
