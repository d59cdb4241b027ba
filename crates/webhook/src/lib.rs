//! The port [`Endpoints`] over HTTP.
//!
//! A name can lead to another address each time it is resolved. So the check of addresses is part of
//! the resolver that the connection uses, and no proxy comes between.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use async_trait::async_trait;
use storybus_client::http::dns::{Addrs, Name, Resolve, Resolving};
use storybus_client::http::{Http, Options, seconds, within};
use storybus_client::ports::SystemClock;
use storybus_core::domain::networks::{NOT_HTTPS, NOT_PUBLIC, Networks};
use storybus_core::domain::webhook::{Reply, Request};
use storybus_core::ports::Endpoints;

/// Finds the addresses of a host name.
#[async_trait]
pub trait Resolver: Send + Sync {
    /// The addresses, the preferred one first.
    async fn addresses(&self, name: &str) -> io::Result<Vec<IpAddr>>;
}

struct SystemResolver;

#[async_trait]
impl Resolver for SystemResolver {
    async fn addresses(&self, name: &str) -> io::Result<Vec<IpAddr>> {
        let found = tokio::net::lookup_host((name, 0)).await?;
        Ok(found.map(|address| address.ip()).collect())
    }
}

/// A resolver without the addresses that the bus must not connect to.
#[derive(Clone)]
struct Filtered {
    resolver: Arc<dyn Resolver>,
    networks: Arc<Networks>,
    tls: bool,
}

impl Resolve for Filtered {
    fn resolve(&self, name: Name) -> Resolving {
        let this = self.clone();
        Box::pin(async move {
            let mut found = this.resolver.addresses(name.as_str()).await?;
            found.retain(|address| this.networks.permit(*address, this.tls));
            if found.is_empty() {
                return Err(if this.tls { NOT_PUBLIC } else { NOT_HTTPS }.into());
            }
            Ok(Box::new(found.into_iter().map(|address| SocketAddr::new(address, 0))) as Addrs)
        })
    }
}

/// Posts webhooks. It needs a Tokio runtime.
pub struct HttpEndpoints {
    networks: Arc<Networks>,
    resolver: Arc<dyn Resolver>,
    /// Without TLS and with it. They are created when needed, because reading certificates is slow.
    clients: [OnceLock<Http>; 2],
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
            clients: Default::default(),
        }
    }

    fn client(&self, tls: bool) -> Result<&Http, String> {
        let slot = &self.clients[usize::from(tls)];
        if let Some(client) = slot.get() {
            return Ok(client);
        }
        let filtered = Arc::new(Filtered {
            resolver: self.resolver.clone(),
            networks: self.networks.clone(),
            tls,
        });
        let client = Http::with_resolver(tls, filtered, Options::default(), Arc::new(SystemClock))
            .map_err(|error| format!("the bus cannot create an HTTP client: {error}"))?;
        Ok(slot.get_or_init(|| client))
    }

    async fn exchange(&self, webhook: Request<'_>) -> Result<Reply, String> {
        // An address in the URL passes no resolver. The allowed networks may have changed, too.
        let url = self.networks.endpoint(webhook.url)?;
        let client = self.client(url.scheme() == "https")?;
        let mut request = client.request(http::Method::POST, url).body(webhook.body);
        for (name, value) in webhook.headers {
            request = request.header(name, value);
        }
        let request = request.build().map_err(|error| error.without_url().to_string())?;
        // Only the status counts, so nothing of the body is read.
        match client.exchange(request, 0).await {
            Ok(reply) => Ok(Reply::Answered {
                status: reply.status,
                retry_after: reply.retry_after,
            }),
            Err(failed) => {
                let own = [NOT_PUBLIC, NOT_HTTPS]
                    .into_iter()
                    .find(|why| failed.detail.ends_with(why));
                Err(own.map_or(failed.detail, str::to_owned))
            }
        }
    }
}

#[async_trait]
impl Endpoints for HttpEndpoints {
    async fn post(&self, request: Request<'_>, timeout: Duration) -> Reply {
        let rounded = Duration::from_secs_f64(timeout.as_secs_f64().round());
        match within(&SystemClock, timeout, self.exchange(request)).await {
            Some(exchanged) => exchanged.unwrap_or_else(Reply::Silent),
            None => Reply::Silent(format!("no answer within {}", seconds(rounded))),
        }
    }
}

#[cfg(test)]
mod tests;
