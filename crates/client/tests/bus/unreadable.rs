//! Messages that serde_json refuses.
//!
//! Only newer versions refuse the reserved member name, and `just libraries-newest` runs these tests with
//! one. Every version refuses a byte that is not UTF-8.

use serde_json::value::RawValue;
use serde_json::{Value, json};
use storybus_client::{Consumer, Error, Message, Worker};
use tokio::sync::Notify;

use crate::server::{Server, Turn};
use crate::{consumer_with_distinct_ids, no_messages};

const RESERVED: &[u8] = br#"{"$serde_json::private::RawValue": "1"}"#;
const ORDINARY: &[u8] = br#""],}\"""#;

fn unreadable() -> &'static [u8] {
    match serde_json::from_slice::<&RawValue>(RESERVED) {
        Ok(_) => b"\"\xff\"",
        Err(_) => RESERVED,
    }
}

fn envelope(extension: &[u8]) -> Vec<u8> {
    [br#" {"message_id":"m","extensions":{"x":"#, extension, b"}}\n"].concat()
}

/// The first letter of the handle is the story.
fn message(handle: &str, extension: &[u8]) -> Vec<u8> {
    let story = handle.chars().next().unwrap();
    let members = format!(
        r#"{{"receipt_handle":"{handle}","message_type":"story.context","correlation_id":"{story}","topic":"t",
        "producer_id":"p1","receive_count":1,"enqueued_at":"2026-09-11T10:00:00.000Z","envelope":"#
    );
    [members.as_bytes(), &envelope(extension), b"}"].concat()
}

fn answer(messages: &[Vec<u8>]) -> Turn {
    let list = messages.join(&b" , "[..]);
    Turn::Bytes(
        [
            br#"{"new": {"messages": 1}, "n":1, "messages" : [ "#,
            &list[..],
            b" ]}",
        ]
        .concat(),
    )
}

fn settled(handle: &str) -> Turn {
    Turn::Answer(200, json!({"ok": [handle], "failed": []}).to_string())
}

fn settlements(server: &Server) -> Vec<String> {
    let describe = |(request, body): (String, String)| {
        let body: Value = serde_json::from_str(&body).ok()?;
        Some(format!(
            "{} {}",
            request.rsplit('/').next()?,
            body["receipt_handles"]
        ))
    };
    server.seen().into_iter().filter_map(describe).collect()
}

#[tokio::test]
async fn other_stories_go_on_and_its_own_only_behind_its_dead_letter() {
    let late = json!({"receipt_handle": "a2", "rule": "receipt_handle.invalid", "message": "too late"});
    let late = Turn::Answer(200, json!({"ok": [], "failed": [late]}).to_string());
    for (rejection, expected) in [
        (settled("a2"), "a1 b1 A3 b2"),
        (late, "a1 b1 b2"),
        (Turn::Lose, "a1 b1 b2"),
        (Turn::Busy(1), "a1 b1 b2"),
    ] {
        let messages = [
            message("a1", ORDINARY),
            message("b1", ORDINARY),
            message("a2", unreadable()),
            message("A3", ORDINARY),
            message("b2", ORDINARY),
        ];
        let server = Server::new(vec![answer(&messages), rejection]).await;
        let received = consumer_with_distinct_ids(&server).receive().await.unwrap();
        let handles: Vec<_> = received.iter().map(|it| it.receipt_handle.as_str()).collect();
        assert_eq!(handles.join(" "), expected);
        assert!(received.iter().all(|it| it.bytes() == envelope(ORDINARY)));
        assert_eq!(settlements(&server), [r#"reject ["a2"]"#]);
    }
}

#[tokio::test]
async fn the_queue_does_not_seem_empty_because_of_it() {
    let server = Server::new(vec![
        answer(&[message("a1", unreadable())]),
        settled("a1"),
        answer(&[message("b1", ORDINARY)]),
    ])
    .await;
    let received = consumer_with_distinct_ids(&server).receive().await.unwrap();
    assert_eq!(received[0].receipt_handle, "b1");
    let seen = server.seen();
    let (_, first_attempt) = seen[0].0.split_once("attempt=").unwrap();
    assert!(seen[2].0.contains("wait=0") && !seen[2].0.contains(first_attempt));
}

#[tokio::test]
async fn a_worker_goes_on() {
    let server = Server::new(vec![
        answer(&[message("a1", unreadable())]),
        settled("a1"),
        no_messages(),
        answer(&[message("b1", ORDINARY)]),
        settled("b1"),
    ])
    .await;
    let stop = &Notify::new();
    let handle = |message: Message| async move {
        stop.notify_one();
        message.ack().await
    };
    // On the clock that skips pauses, the loop would never wait for the server.
    let worker = Worker::new(Consumer::new(server.config.clone()).unwrap());
    worker.run(handle, stop.notified()).await.unwrap();
    assert_eq!(settlements(&server), [r#"reject ["a1"]"#, r#"ack ["b1"]"#]);
}

#[tokio::test]
async fn unusual_json_that_can_be_read_is_delivered() {
    let deep = "[".repeat(200) + &"]".repeat(200);
    let extensions = [
        deep.as_bytes(),
        b"1e999",
        br#""\ud800""#,
        br#""$serde_json::private::RawValue""#,
        br#"{"$serde_json::private::Number": "x"}"#,
    ];
    for extension in extensions {
        let server = Server::new(vec![answer(&[message("a1", extension)])]).await;
        let received = consumer_with_distinct_ids(&server).receive().await.unwrap();
        assert_eq!(received[0].bytes(), envelope(extension));
    }
}

/// The program `storybus` must show every message.
#[test]
fn the_locked_serde_json_reads_its_reserved_name() {
    serde_json::from_slice::<&RawValue>(RESERVED).expect("see the note on serde_json in Cargo.toml");
}

#[tokio::test]
async fn nothing_is_rejected_for_a_fault_outside_the_envelopes() {
    let odd = message("a1", unreadable());
    for turn in [
        answer(&[odd.clone(), br#"{"receipt_handle":"b1","envelope":{}}"#.to_vec()]),
        Turn::Bytes([br#"{"messages":["#, &odd[..]].concat()),
        Turn::Bytes(b"<html>".to_vec()),
    ] {
        let server = Server::new(vec![turn]).await;
        let received = consumer_with_distinct_ids(&server).receive().await;
        assert!(matches!(received, Err(Error::NotABus(_))), "{received:?}");
        assert_eq!(server.seen().len(), 1);
    }
}
