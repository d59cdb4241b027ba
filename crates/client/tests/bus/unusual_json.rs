//! Envelopes that the bus accepts, and that serde_json cannot read as a `Value` or a `RawValue`.

use serde_json::{Value, json};
use storybus_client::{Consumer, Error, Message, Operator, Worker};
use tokio::sync::Notify;

use crate::consumer_with_distinct_ids;
use crate::server::{Server, Turn};

const RESERVED: &[u8] = br#"{"$serde_json::private::RawValue": "1"}"#;
const ORDINARY: &[u8] = br#""],}\"""#;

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
async fn each_is_delivered_byte_for_byte_next_to_ordinary_ones() {
    let deep = "[".repeat(200) + &"]".repeat(200);
    let extensions = [
        RESERVED,
        br#"[{"\u0024serde_json::private::RawValue": 1}]"#,
        br#"{"$serde_json::private::Number": "x"}"#,
        deep.as_bytes(),
        b"1e999",
        br#""\ud800""#,
    ];
    for extension in extensions {
        let server = Server::new(vec![answer(&[message("a1", extension), message("b1", ORDINARY)])]).await;
        let received = consumer_with_distinct_ids(&server).receive().await.unwrap();
        let bytes: Vec<_> = received.iter().map(Message::bytes).collect();
        assert_eq!(bytes, [envelope(extension), envelope(ORDINARY)]);
        assert_eq!(server.seen().len(), 1);
    }
}

#[tokio::test]
async fn a_worker_handles_it() {
    let server = Server::new(vec![answer(&[message("a1", RESERVED)]), settled("a1")]).await;
    let stop = &Notify::new();
    let handle = |message: Message| async move {
        stop.notify_one();
        message.ack().await
    };
    // On the clock that skips pauses, the loop would never wait for the server.
    let worker = Worker::new(Consumer::new(server.config.clone()).unwrap());
    worker.run(handle, stop.notified()).await.unwrap();
    assert_eq!(settlements(&server), [r#"ack ["a1"]"#]);
}

#[tokio::test]
async fn pages_of_dead_letters_and_of_the_archive_have_it() {
    let envelope = String::from_utf8(envelope(RESERVED)).unwrap();
    let page = {
        let time = r#""2026-09-11T10:00:00.000Z""#;
        format!(
            r#"{{"messages":[{{"message_id":"0199a1b2-0000-7000-8000-000000000001","message_type":"story.context",
            "correlation_id":"a","topic":"t","producer_id":"p1","receive_count":1,"enqueued_at":{time},"published_at":{time},
            "dead_lettered_at":{time},"cause":"rejected","reason":"no","envelope":{envelope}}}]}}"#
        )
    };
    let turns = [(); 2].map(|()| Turn::Answer(200, page.clone()));
    let server = Server::new(turns.into()).await;
    let operator = Operator::new(server.config.clone()).unwrap();

    let letters = operator.dead_letters("w1", "c1").all().await.unwrap();
    assert_eq!(letters.json(), page);
    assert_eq!(letters.entries[0].envelope.get(), envelope.trim());
    assert_eq!(letters.entries[0].text_at("/envelope/message_id").unwrap(), "m");
    let archive = operator.messages("w1", &Default::default()).all().await.unwrap();
    assert_eq!(archive.entries[0].envelope.get(), envelope.trim());
}

#[tokio::test]
async fn an_answer_that_is_not_json_or_lacks_members_is_an_error() {
    let odd = message("a1", RESERVED);
    for turn in [
        answer(&[odd.clone(), br#"{"receipt_handle":"b1","envelope":{}}"#.to_vec()]),
        answer(&[message("a1", b"\"\xff\"")]),
        answer(&[message("a1", b"[1 2]")]),
        Turn::Bytes([br#"{"messages":["#, &odd[..]].concat()),
        Turn::Bytes(b"<html>".to_vec()),
    ] {
        let server = Server::new(vec![turn]).await;
        let received = consumer_with_distinct_ids(&server).receive().await;
        assert!(matches!(received, Err(Error::NotABus(_))), "{received:?}");
        assert_eq!(server.seen().len(), 1);
    }
}
