//! What the clients do when answers are lost, late or rejections.

#![expect(clippy::unwrap_used, reason = "a test that meets the unexpected ends there")]

mod batches;
mod loop_simulation;
mod proxy_not_found;
mod server;
mod simulation;
mod unusual_json;
mod worker;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde_json::{Value, json};
use storybus_client::{Consumer, Error, Operator, Producer, Secret, SecretSource};

use self::server::{Counting, OTHER, Ones, SECRET, Server, TOKEN, Turn, issued};

const ID: &str = "0199a1c4-7a2e-7b31-8c55-4d2f9e6a1b07";

fn envelope() -> String {
    json!({"message_id": ID, "message_type": "story.context"}).to_string()
}

fn refusal(status: u16, rule: &str, message: &str) -> Turn {
    let violation = json!({"source": "policy", "rule": rule, "message": message});
    Turn::Answer(
        status,
        json!({"accepted": false, "violations": [violation]}).to_string(),
    )
}

/// A client of this kind, without real pauses.
macro_rules! client {
    ($kind:ident, $server:expr) => {
        $kind::with_ports($server.config.clone(), $server.clock.clone(), Arc::new(Ones)).unwrap()
    };
}

#[tokio::test]
async fn a_message_is_sent_again_until_the_bus_has_it() {
    let duplicate = json!({"accepted": true, "duplicate": true, "message_id": ID});
    let server = Server::new(vec![
        refusal(503, "bus.unavailable", "the disk is full"),
        Turn::Lose,
        refusal(409, "commit.contention", "another snapshot"),
        Turn::Answer(200, duplicate.to_string()),
    ])
    .await;
    let told = Arc::new(Mutex::new(Vec::new()));
    let log = told.clone();
    let producer = client!(Producer, server).on_retry(move |retry| {
        let first = retry.reason.split(' ').next().unwrap_or_default().to_owned();
        log.lock().unwrap().push((first, retry.pause.as_millis()));
    });
    let published = producer.publish(envelope()).await.unwrap();
    assert_eq!((published.message_id.as_str(), published.duplicate), (ID, true));
    let request = ("POST /v1/jwt/messages".to_owned(), envelope());
    assert_eq!(server.seen(), vec![request; 4]);
    let told = told.lock().unwrap();
    assert_eq!(told[0], ("503".to_owned(), 500));
    assert_eq!((told[1].1, told[2].1), (1_000, 2_000));
}

#[tokio::test]
async fn a_rejection_has_every_reason_and_no_secret() {
    let echo = format!("you sent {TOKEN} for {SECRET}");
    let server = Server::new(vec![refusal(400, "envelope.required", &echo)]).await;
    let error = client!(Producer, server).publish(envelope()).await.unwrap_err();
    let Error::Rejected(rejection) = &error else {
        panic!("{error:?}")
    };
    assert!(rejection.status == 400 && rejection.has("envelope.required"));
    assert_eq!(
        error.to_string(),
        "the bus rejected the request: 400 envelope.required: you sent [hidden] for [hidden]"
    );
    assert!(!format!("{error:?}").contains(SECRET) && !format!("{error:?}").contains(TOKEN));
}

#[tokio::test]
async fn after_its_patience_a_producer_says_whether_the_bus_may_have_the_message() {
    for turn in [Turn::Lose, refusal(503, "bus.unavailable", "the disk is full")] {
        let server = Server::new(vec![turn; 20]).await;
        let producer = client!(Producer, server).patience(Duration::from_secs(3));
        let error = producer.publish(envelope()).await.unwrap_err();
        assert!(
            matches!(error, Error::Unavailable { sent: true, .. }),
            "{error:?}"
        );
        // 0, 0.5, 1.5 and 3 s after the first one.
        assert_eq!(server.seen().len(), 4);
    }
    // The first attempt may have arrived. The later ones get no token, and so are not sent.
    let turns = vec![Turn::Lose, refusal(401, "producer.unauthenticated", "expired")];
    let logins = [vec![issued(TOKEN)], vec![Turn::Busy(1); 20]].concat();
    let server = Server::with_logins(turns, logins).await;
    let producer = client!(Producer, server).patience(Duration::from_secs(3));
    let error = producer.publish(envelope()).await.unwrap_err();
    assert!(
        matches!(error, Error::Unavailable { sent: true, .. }),
        "{error:?}"
    );

    let mut server = Server::new(Vec::new()).await;
    // Bound without listening: a port that was closed could go to another test.
    let closed = tokio::net::TcpSocket::new_v4().unwrap();
    closed.bind(([127, 0, 0, 1], 0).into()).unwrap();
    server.config.url = format!("http://{}/v1/", closed.local_addr().unwrap());
    let producer = client!(Producer, server).patience(Duration::ZERO);
    let error = producer.publish(envelope()).await.unwrap_err();
    assert!(
        matches!(error, Error::Unavailable { sent: false, .. })
            && error.to_string().contains("is the bus running?"),
        "{error:?}"
    );
}

#[tokio::test]
async fn a_pause_is_as_long_as_the_bus_asks_but_never_zero() {
    let none = Turn::Answer(200, r#"{"messages":[]}"#.to_owned());
    let server = Server::new(vec![Turn::Busy(0), Turn::Busy(7), Turn::Busy(0), none]).await;
    let pauses = Arc::new(Mutex::new(Vec::new()));
    let log = pauses.clone();
    let consumer =
        client!(Consumer, server).on_retry(move |retry| log.lock().unwrap().push(retry.pause.as_millis()));
    assert!(consumer.receive().await.unwrap().is_empty());
    assert_eq!(*pauses.lock().unwrap(), [500, 7_000, 2_000]);
}

#[tokio::test]
async fn the_time_in_which_a_receive_waited_does_not_count_as_patience() {
    let none = Turn::Answer(200, r#"{"messages":[]}"#.to_owned());
    let server = Server::new(vec![Turn::Hang, none]).await;
    // The first attempt ends after 35 s.
    let consumer = client!(Consumer, server).patience(Duration::from_secs(3));
    assert!(consumer.receive().await.unwrap().is_empty());
    assert_eq!(server.seen().len(), 2);
}

#[tokio::test]
async fn a_request_ends_with_its_time_limit() {
    let duplicate = json!({"accepted": true, "duplicate": true, "message_id": ID});
    let server = Server::new(vec![
        Turn::Hang,
        Turn::Answer(200, duplicate.to_string()),
        Turn::Hang,
    ])
    .await;
    let reasons = Arc::new(Mutex::new(Vec::new()));
    let log = reasons.clone();
    let producer =
        client!(Producer, server).on_retry(move |retry| log.lock().unwrap().push(retry.reason.to_owned()));
    producer.publish(envelope()).await.unwrap();
    let reasons = std::mem::take(&mut *reasons.lock().unwrap());
    assert!(
        reasons.len() == 1 && reasons[0].ends_with("no answer within 15 s"),
        "{reasons:?}"
    );
    let operator = client!(Operator, server);
    let created = operator.post::<Value>("admin/tenants", &json!({})).await;
    let error = created.unwrap_err().to_string();
    assert!(
        error.contains("the result is unknown") && error.ends_with("no answer within 35 s"),
        "{error}"
    );
}

#[tokio::test]
async fn a_time_limit_may_be_without_end() {
    let server = Server::new(vec![Turn::Answer(200, r#"{"messages":[]}"#.to_owned())]).await;
    let consumer = client!(Consumer, server).timeout(Duration::MAX);
    assert!(consumer.receive().await.unwrap().is_empty());
}

#[tokio::test]
async fn what_could_be_done_twice_is_not_repeated_after_a_lost_answer() {
    let server = Server::new(vec![
        refusal(503, "bus.unavailable", "the disk is full"),
        Turn::Lose,
        Turn::Answer(201, "{}".to_owned()),
    ])
    .await;
    let operator = client!(Operator, server);
    let error = operator
        .post::<Value>("admin/tenants", &json!({}))
        .await
        .unwrap_err();
    assert!(matches!(error, Error::Unknown { .. }), "{error:?}");
    assert_eq!(server.seen().len(), 2, "only the one that certainly did nothing");
}

#[tokio::test]
async fn a_deletion_whose_answer_was_lost_is_done() {
    let gone = || refusal(404, "consumer.not_found", "no such consumer");
    let server = Server::new(vec![Turn::Lose, gone(), gone()]).await;
    let operator = client!(Operator, server);
    operator.delete::<()>("admin/tenants/w1").await.unwrap();
    let error = operator.delete::<()>("admin/tenants/w1").await.unwrap_err();
    assert!(
        matches!(&error, Error::Rejected(rejection) if rejection.status == 404),
        "{error:?}"
    );
}

#[tokio::test]
async fn a_deletion_that_the_bus_refused_for_a_moment_is_not_done() {
    let server = Server::new(vec![
        refusal(503, "bus.unavailable", "the disk is full"),
        refusal(429, "rate.exceeded", "too many requests"),
        refusal(404, "secret.not_found", "no such secret"),
    ])
    .await;
    let secret = "admin/tenants/w1/consumers/c1/secrets/s1";
    let error = client!(Operator, server).delete::<()>(secret).await.unwrap_err();
    assert!(
        matches!(&error, Error::Rejected(rejection) if rejection.has("secret.not_found")),
        "{error:?}"
    );
}

#[tokio::test]
async fn a_path_stays_below_the_base_url() {
    let server = Server::new(Vec::new()).await;
    let operator = client!(Operator, server);
    for path in ["../admin", "/v2/admin", "admin/../../x", "http://other.example/"] {
        let error = operator.get::<Value>(path).await.unwrap_err();
        assert!(matches!(error, Error::Invalid(_)), "{path}: {error:?}");
    }
    assert!(server.seen().is_empty());
}

#[tokio::test]
async fn a_lost_receive_is_repeated_under_the_same_name() {
    let message = json!({"receipt_handle": "h1", "message_type": "story.context", "correlation_id": "k", "topic": "t",
        "producer_id": "p1", "receive_count": 2, "enqueued_at": "2026-09-11T10:00:00.000Z", "envelope": {"a": 1}, "new": true});
    let messages = json!({"messages": [message]}).to_string();
    let failed = json!({"receipt_handle": "h1", "rule": "receipt_handle.invalid", "message": "too late"});
    let server = Server::new(vec![
        Turn::Lose,
        Turn::Answer(200, messages),
        Turn::Answer(200, json!({"ok": [], "failed": [failed]}).to_string()),
    ])
    .await;
    let consumer = client!(Consumer, server).wait(Duration::from_secs(5)).max(3);
    let received = consumer.receive().await.unwrap();
    let message = &received[0];
    assert_eq!((message.receive_count, message.envelope()), (2, r#"{"a":1}"#));
    assert!(message.json().contains(r#""new":true"#));
    let error = message.ack().await.unwrap_err();
    assert!(
        matches!(&error, Error::Unsettled(unsettled) if unsettled.rule == "receipt_handle.invalid"),
        "{error:?}"
    );
    let seen: Vec<_> = server.seen().into_iter().map(|(request, _)| request).collect();
    let attempt = "f".repeat(32);
    let receive =
        |wait: u8| format!("GET /v1/tenants/w1/consumers/p1/messages?max=3&wait={wait}&attempt={attempt}");
    assert_eq!(
        seen,
        [
            receive(5),
            receive(0),
            "POST /v1/tenants/w1/consumers/p1/ack".to_owned()
        ]
    );
}

fn no_messages() -> Turn {
    Turn::Answer(200, r#"{"messages":[]}"#.to_owned())
}

fn consumer_with_distinct_ids(server: &Server) -> Consumer {
    let random = Arc::new(Counting::default());
    Consumer::with_ports(server.config.clone(), server.clock.clone(), random).unwrap()
}

/// For each request, the number of the first request with the same `attempt`.
fn attempts(server: &Server) -> Vec<usize> {
    let seen = server.seen();
    let ids: Vec<_> = seen
        .iter()
        .map(|(request, _)| request.split_once("attempt=").unwrap().1)
        .collect();
    ids.iter()
        .map(|id| ids.iter().position(|first| first == id).unwrap())
        .collect()
}

#[tokio::test]
async fn an_attempt_is_kept_while_its_lost_request_may_still_wait() {
    let mut turns = vec![Turn::Lose];
    turns.extend(vec![no_messages(); 6]);
    let server = Server::new(turns).await;
    let consumer = consumer_with_distinct_ids(&server);
    for _ in 0..6 {
        assert!(consumer.receive().await.unwrap().is_empty());
    }
    // The lost request, its retry, two waits of 20 s, and one that began after its end.
    assert_eq!(attempts(&server), [0, 0, 0, 0, 0, 5, 6]);
}

#[tokio::test]
async fn a_cancelled_attempt_serves_one_receive_at_a_time_until_it_returns_messages() {
    let message = json!({"receipt_handle": "h1", "message_type": "story.context", "correlation_id": "k", "topic": "t",
        "producer_id": "p1", "receive_count": 1, "enqueued_at": "2026-09-11T10:00:00.000Z", "envelope": {}});
    let one = Turn::Answer(200, json!({"messages": [message]}).to_string());
    let server = Server::new(vec![Turn::Wait, one.clone(), one, no_messages()]).await;
    let consumer = consumer_with_distinct_ids(&server);
    let arrived = async {
        while server.seen().is_empty() {
            tokio::task::yield_now().await;
        }
    };
    tokio::select! {
        biased;
        () = arrived => {}
        _ = consumer.receive() => unreachable!("the server does not answer"),
    }
    let clone = consumer.clone();
    let (first, second) = tokio::join!(consumer.receive(), clone.receive());
    assert_eq!((first.unwrap().len(), second.unwrap().len()), (1, 1));
    assert!(consumer.receive().await.unwrap().is_empty());
    let attempts = attempts(&server);
    assert!(
        attempts == [0, 0, 2, 3] || attempts == [0, 1, 0, 3],
        "{attempts:?}"
    );
}

/// The credentials file of a bus that was set up again.
#[derive(Debug)]
struct Renewed;

impl SecretSource for Renewed {
    fn read(&self) -> Result<(String, Secret), String> {
        Ok(("c2".to_owned(), Secret::new("the-new-secret")))
    }
}

#[tokio::test]
async fn a_consumer_continues_as_the_client_of_its_new_credentials() {
    let unknown = r#"{"error":"invalid_client"}"#.to_owned();
    let mut server = Server::with_logins(
        vec![
            refusal(401, "consumer.unauthenticated", "another key has signed this"),
            Turn::Answer(200, r#"{"messages":[]}"#.to_owned()),
        ],
        vec![issued(TOKEN), Turn::Answer(401, unknown), issued(OTHER)],
    )
    .await;
    server.config.source = Some(Arc::new(Renewed));
    assert!(client!(Consumer, server).receive().await.unwrap().is_empty());
    let seen = server.seen();
    let paths: Vec<_> = seen
        .iter()
        .filter_map(|(request, _)| request.split('?').next())
        .collect();
    assert_eq!(
        paths,
        [
            "GET /v1/tenants/w1/consumers/p1/messages",
            "GET /v1/tenants/w2/consumers/c2/messages"
        ]
    );
}

#[tokio::test]
async fn a_publish_does_not_overtake_an_earlier_one_of_its_story() {
    let accepted = Turn::Answer(202, json!({"accepted": true, "message_id": ID}).to_string());
    let of_story = |number: u8| json!({"message_id": ID, "correlation_id": ID, "n": number}).to_string();
    let (first, second) = (of_story(1), [of_story(2)]);
    let server = Server::new(vec![
        Turn::Lose,
        accepted.clone(),
        accepted.clone(),
        Turn::Lose,
        accepted,
    ])
    .await;
    let producer = client!(Producer, server);
    let (one, two) = futures::join!(producer.publish(&first), producer.publish_all(&second));
    assert!(one.is_ok() && two[0].is_ok());

    let producer = producer.patience(Duration::ZERO);
    let (one, two) = futures::join!(producer.publish(&first), producer.publish(&second[0]));
    assert!(matches!(one, Err(Error::Unavailable { sent: true, .. })));
    assert!(matches!(two, Err(Error::Unavailable { sent: false, .. })));
    producer.publish(&first).await.unwrap();
    let sent = Vec::from_iter(server.seen().into_iter().map(|(_, body)| body));
    assert_eq!(sent, [1, 1, 2, 1, 1].map(of_story));
}

#[tokio::test]
async fn an_epoch_outlasts_its_message_until_the_message_comes_without_one() {
    let id = "0199a1c4-7a2e-7b31-8c55-00000000e90c";
    let delivery = |epoch: Option<u64>| {
        let message = json!({"receipt_handle": "h", "message_type": "story.context", "correlation_id": "k",
            "topic": "t", "producer_id": "p1", "receive_count": 1, "enqueued_at": "2026-09-11T10:00:00.000Z",
            "story_epoch": epoch, "envelope": {"message_id": id}});
        Turn::Messages(json!({"messages": [message]}).to_string(), 5)
    };
    let server = Server::new(vec![delivery(Some(7)), delivery(None)]).await;
    let consumer = client!(Consumer, server);
    for epoch in [Some(7), None] {
        drop(consumer.receive().await.unwrap());
        assert_eq!(storybus_client::held_story_epoch(id.parse().unwrap()), epoch);
    }
}
