//! A proxy such as Traefik answers 404 by itself while the bus restarts.

use std::sync::Arc;

use serde_json::json;
use storybus_client::{Consumer, Error, Operator, Producer};

use crate::server::{Ones, Server, TOKEN, Turn, issued};
use crate::{ID, envelope, refusal};

fn no_route() -> Turn {
    Turn::Answer(404, "404 page not found".to_owned())
}

fn accepted() -> Turn {
    Turn::Answer(202, json!({"accepted": true, "message_id": ID}).to_string())
}

fn producer(server: &Server) -> Producer {
    Producer::with_ports(server.config.clone(), server.clock.clone(), Arc::new(Ones)).unwrap()
}

fn is_not_found<T>(result: &Result<T, Error>) -> bool {
    matches!(result, Err(Error::Rejected(rejection)) if rejection.status == 404)
}

#[tokio::test]
async fn a_publish_a_receive_and_a_settlement_outlast_it() {
    let server = Server::new(vec![no_route(), no_route(), accepted()]).await;
    producer(&server).publish(envelope()).await.unwrap();

    let message = json!({"receipt_handle": "h", "message_type": "story.context", "correlation_id": "k", "topic": "t",
        "producer_id": "p1", "receive_count": 1, "enqueued_at": "2026-09-11T10:00:00.000Z", "envelope": {}});
    let messages = Turn::Answer(200, json!({"messages": [message]}).to_string());
    let settled = Turn::Answer(200, json!({"ok": ["h"], "failed": []}).to_string());
    let server = Server::new(vec![no_route(), messages, no_route(), settled]).await;
    let consumer = Consumer::with_ports(server.config.clone(), server.clock.clone(), Arc::new(Ones)).unwrap();
    let received = consumer.receive().await.unwrap();
    assert!(consumer.ack(&received).await.unwrap().is_empty());
    assert_eq!(server.seen().len(), 4);
}

#[tokio::test]
async fn a_login_outlasts_it_only_after_one_has_shown_that_the_url_is_right() {
    let expired = refusal(401, "producer.unauthenticated", "the token has expired");
    let server = Server::with_logins(vec![expired, accepted()], vec![issued(TOKEN), no_route()]).await;
    producer(&server).publish(envelope()).await.unwrap();

    let server = Server::with_logins(vec![accepted()], vec![no_route()]).await;
    let error = producer(&server).publish(envelope()).await.unwrap_err();
    assert!(matches!(error, Error::NotABus(_)), "{error:?}");
}

#[tokio::test]
async fn the_404_of_a_bus_and_that_of_a_newer_route_are_final() {
    let gone = refusal(404, "consumer.not_found", "no such consumer");
    let server = Server::new(vec![gone, no_route(), no_route()]).await;
    let (config, clock) = (server.config.clone(), server.clock.clone());
    let consumer = Consumer::with_ports(config.clone(), clock.clone(), Arc::new(Ones)).unwrap();
    assert!(is_not_found(&consumer.receive().await));
    assert!(is_not_found(&consumer.registrations().await));
    let operator = Operator::with_ports(config, clock, Arc::new(Ones)).unwrap();
    assert!(is_not_found(&operator.get::<()>("admin/tenants").await));
    assert_eq!(server.seen().len(), 3);
}
