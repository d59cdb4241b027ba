//! Finds the addresses of an endpoint, and leaves out those that the bus must not connect to.
//!
//! A name can lead to another address each time it is resolved. So the check of addresses is part of
//! the resolver that the connection uses, and no proxy comes between.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use async_trait::async_trait;
use storybus_client::http::dns::{Addrs, Name, Resolve, Resolving};
use storybus_core::domain::networks::{NOT_HTTPS, NOT_PUBLIC, Networks};

/// Finds the addresses of a host name.
#[async_trait]
pub trait Resolver: Send + Sync {
    /// The addresses, the preferred one first.
    async fn addresses(&self, name: &str) -> io::Result<Vec<IpAddr>>;
}

pub(crate) struct SystemResolver;

#[async_trait]
impl Resolver for SystemResolver {
    async fn addresses(&self, name: &str) -> io::Result<Vec<IpAddr>> {
        let found = tokio::net::lookup_host((name, 0)).await?;
        Ok(found.map(|address| address.ip()).collect())
    }
}

/// A resolver without the addresses that the bus must not connect to.
#[derive(Clone)]
pub(crate) struct Filtered {
    pub(crate) resolver: Arc<dyn Resolver>,
    pub(crate) networks: Arc<Networks>,
    pub(crate) tls: bool,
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
