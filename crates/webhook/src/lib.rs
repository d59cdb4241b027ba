//! The port [`Endpoints`] over HTTP.

mod pool;
mod resolver;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use http::{HeaderMap, HeaderName, HeaderValue};
use storybus_client::http::{Authorities, Http, NoReply, NoReplyKind, Options};
use storybus_client::ports::SystemClock;
use storybus_core::domain::networks::{NOT_HTTPS, NOT_PUBLIC, Networks};
use storybus_core::domain::push_header::{LONGEST_VALUE, PushHeader};
use storybus_core::domain::webhook::{ANSWER_KEPT, Reply, Request};
use storybus_core::ports::Endpoints;

use self::pool::{Peer, Pool};
pub use self::resolver::Resolver;
use self::resolver::{Filtered, SystemResolver};

/// How many connections are kept unless the host says otherwise.
const CONNECTIONS: usize = 64;
/// A shorter value is no secret, and hiding it would garble an answer.
const SHORTEST_SECRET: usize = 6;

/// Posts webhooks. It needs a Tokio runtime.
pub struct HttpEndpoints {
    networks: Arc<Networks>,
    resolver: Arc<dyn Resolver>,
    pool: Pool,
    trust_setting: &'static str,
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

    async fn exchange(&self, webhook: Request<'_>, timeout: Duration) -> Result<Reply, String> {
        // An address in the URL passes no resolver. The allowed networks may have changed, too.
        let url = self.networks.endpoint(webhook.url)?;
        let peer = Peer {
            origin: url.origin().ascii_serialization(),
            trust: webhook.trust.map(str::to_owned),
        };
        let (lease, client) = self.pool.take(&peer);
        let client = client.map_or_else(|| self.client(url.scheme() == "https", webhook.trust), Ok)?;
        let mut request = client.request(http::Method::POST, url).body(webhook.body);
        for (name, value) in webhook.headers {
            request = request.header(name, value);
        }
        let request = request.headers(sensitive(webhook.secret_headers)).build();
        let request = request.map_err(|error| error.without_url().to_string())?;
        // A secret that begins within the part that is kept must be found whole.
        let reply = client.exchange_for_status(request, ANSWER_KEPT + LONGEST_VALUE, timeout);
        let reply = reply
            .await
            .map_err(|failed| in_words(failed, self.trust_setting))?;
        // The name of a failing endpoint may lead to another server by now. A new connection looks it up.
        if reply.status < 500 {
            lease.keep(peer, client);
        }
        Ok(Reply::Answered {
            status: reply.status,
            retry_after: reply.retry_after,
            body: excerpt(&reply.body, webhook.secret_headers),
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
fn excerpt(body: &[u8], headers: &[PushHeader]) -> String {
    let mut text = String::from_utf8_lossy(body).into_owned();
    for value in headers.iter().map(|header| header.value.0.as_str()) {
        let token = value.rsplit(' ').next().unwrap_or(value);
        for secret in [value, token]
            .into_iter()
            .filter(|secret| secret.len() >= SHORTEST_SECRET)
        {
            text = text
                .replace(secret, "[hidden]")
                .replace(&secret.replace('/', "\\/"), "[hidden]");
        }
    }
    text.truncate(text.floor_char_boundary(ANSWER_KEPT));
    text.shrink_to_fit();
    text
}

#[async_trait]
impl Endpoints for HttpEndpoints {
    async fn post(&self, request: Request<'_>, timeout: Duration) -> Reply {
        self.exchange(request, timeout)
            .await
            .unwrap_or_else(Reply::Silent)
    }
}

#[cfg(test)]
mod tests;
