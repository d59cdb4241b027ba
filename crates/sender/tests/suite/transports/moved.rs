//! A server moves by DNS while its old gateway stays up. Only a new connection reaches the new place.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use storybus_sender::answer::Outcome;
use storybus_sender::transport::connection::{OAuth2Client, PartnerCredentials, Tls};
use storybus_sender::transport::{RestTransport, Transport};

use super::support::{Reaction, Server, accepted, answer, attempt, rest_config, token, transport};
use crate::support::clock::SkippingClock;

/// The first connection leads to the old gateway, which still gives out a bus's tokens.
async fn moved(status: u16, at_new_place: Reaction) -> Server {
    Server::start(move |seen| match seen.connection {
        _ if seen.target.ends_with("/oauth/token") => token(1, 3_600),
        0 => answer(status, ""),
        _ => at_new_place.clone(),
    })
    .await
}

fn rest(server: &Server) -> RestTransport {
    RestTransport::new(rest_config(server.url("/orders")), server.clock()).unwrap()
}

/// The first request finds the failure, and the second one closes the connection.
async fn succeeds_by_the_third(mut request: impl AsyncFnMut() -> bool) -> bool {
    request().await || request().await || request().await
}

#[tokio::test]
async fn messages_follow_a_bus_and_a_partner() {
    for status in [500, 503, 530] {
        let bus = moved(status, accepted()).await;
        let partner = moved(status, answer(201, "")).await;
        for transport in [&transport(&bus) as &dyn Transport, &rest(&partner)] {
            let send = async || attempt(transport).await.outcome == Outcome::Accepted;
            assert!(succeeds_by_the_third(send).await, "{status}");
        }
    }
}

#[tokio::test]
async fn probes_follow_a_partner() {
    let server = moved(503, answer(405, "")).await;
    let transport = rest(&server);
    assert!(succeeds_by_the_third(async || transport.probe().await.is_ok()).await);
}

#[tokio::test]
async fn logins_follow_an_oauth_server() {
    let server = moved(503, token(2, 3_600)).await;
    let config = format!(
        "token_url = '{}'\nclient_id = 'hub'\nclient_secret = 'secret'",
        server.url("/login")
    );
    let clock = Arc::new(SkippingClock::default());
    let client = OAuth2Client::new(toml::from_str(&config).unwrap(), &Tls::default(), clock.clone());
    let credentials = PartnerCredentials::new(Some(client.unwrap()));
    let log_in = async || {
        clock.skip(Duration::from_secs(2));
        credentials.headers().await.is_ok()
    };
    assert!(succeeds_by_the_third(log_in).await);
}

#[tokio::test]
async fn a_server_that_refuses_messages_or_has_recovered_keeps_its_connection() {
    for status in [201, 404, 409, 422, 429] {
        let server = moved(500, answer(status, "")).await;
        let transport = rest(&server);
        for _ in 0..20 {
            attempt(&transport).await;
        }
        let seen = server.seen().split_off(3);
        assert!(
            seen.iter().all(|seen| seen.header("connection").is_none()),
            "{status}"
        );
        // A request can begin before the last one has returned its connection.
        let connections = BTreeSet::from_iter(seen.iter().map(|seen| seen.connection));
        assert!(connections.len() <= 3, "{status}: {connections:?}");
    }
}
