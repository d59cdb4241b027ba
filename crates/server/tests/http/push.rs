//! Which connection a push takes. Every address here is a listener of the test.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use storybus_core::domain::webhook::{Reply, Request};
use storybus_core::ports::Endpoints as _;
use storybus_host::listener::Limits;
use storybus_webhook::{HttpEndpoints, Resolver};
use tokio::net::TcpListener;

use crate::backend::Running;

/// The addresses of every name.
struct Fixed(Vec<IpAddr>);

#[async_trait]
impl Resolver for Fixed {
    async fn addresses(&self, _: &str) -> io::Result<Vec<IpAddr>> {
        Ok(self.0.clone())
    }
}

fn allowing_one_of(addresses: Vec<IpAddr>) -> HttpEndpoints {
    HttpEndpoints::with_resolver("127.0.0.1".parse().unwrap(), Arc::new(Fixed(addresses)))
}

async fn post(endpoints: &HttpEndpoints, server: &Running, trust: Option<&str>) -> Reply {
    let request = Request {
        url: &format!("http://cms.example:{}/hook", server.address.port()),
        headers: Vec::new(),
        secret_headers: &[],
        trust,
        oauth2: None,
        body: "{}".into(),
    };
    endpoints.post(request, Duration::from_secs(60)).await
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs a second loopback address")]
async fn an_allowed_address_does_not_open_the_other_addresses_of_its_name() {
    let server = Running::start(Limits::default()).await;
    let other = TcpListener::bind(("127.0.0.2", server.address.port()))
        .await
        .unwrap();
    let endpoints = allowing_one_of(vec![other.local_addr().unwrap().ip(), server.address.ip()]);
    tokio::select! {
        _ = other.accept() => panic!("a connection to the address that is not allowed"),
        reply = post(&endpoints, &server, None) => assert_eq!(reply.status(), Some(200)),
    }
}

#[tokio::test]
async fn consumers_that_trust_different_certificates_share_no_connection() {
    let server = Running::start(Limits::default()).await;
    let endpoints = allowing_one_of(vec![server.address.ip()]);
    for trust in [Some("one"), Some("another"), None] {
        assert_eq!(post(&endpoints, &server, trust).await.status(), Some(200));
    }
    assert_eq!(server.metrics.connections.get(), 3);
}
