//! Tests that SNS delivers exactly the messages that the core's filter matches, whatever characters
//! their `topic` and `system_id` contain.

use serde_json::json;
use storybus_core::domain::archived::Position;
use storybus_core::domain::filter::Filter;
use storybus_core::domain::message::{MAX_BODY, MAX_WITH_ATTRIBUTES};
use storybus_core::ports::Random as _;
use storybus_core::ports::queue_control::Redelivery;
use storybus_protocol::trace_context::TraceContext;
use storybus_testkit::SeededRandom;
use storybus_testkit::suite::sample::Letter;

use crate::engine::Deployed;

fn letter(n: usize, topic: &str, system_id: &str) -> Letter {
    let body = json!({"topic": topic, "originating_system": {"system_id": system_id}});
    let mut letter = Letter::new(n as u64, 1).saying(body.to_string());
    (letter.attributes.topic, letter.attributes.system_id) = (topic.to_owned(), system_id.to_owned());
    letter
}

fn by_topic(prefix: &str) -> Filter {
    Filter {
        topic_prefixes: vec![prefix.to_owned()],
        ..Filter::default()
    }
}

async fn assert_delivered(filters: &[Filter], letters: &[Letter]) {
    let world = Deployed::new().await.instance().await;
    let (workspace, mut queues) = (world.workspace("w1").await, Vec::new());
    for (n, filter) in filters.iter().enumerate() {
        queues.push(world.consumer(&format!("c{n}"), &workspace, filter.clone()).await);
    }
    for letter in letters {
        world
            .publish(&world.publication(&workspace, letter, world.token()))
            .await
            .unwrap();
    }
    for (queue, filter) in queues.iter().zip(filters) {
        let taken: Vec<_> = letters
            .iter()
            .filter(|it| filter.matches(&it.attributes))
            .collect();
        let received = world.drain(queue).await;
        assert!(!taken.is_empty(), "{filter:?} tests nothing");
        assert_eq!(received.len(), taken.len(), "{filter:?}");
        for (delivery, letter) in received.iter().zip(taken) {
            let is_unchanged = delivery.attributes == letter.attributes && delivery.body == letter.body;
            assert!(is_unchanged, "{}", letter.message_id);
        }
    }
}

#[tokio::test]
async fn every_character_that_the_bus_accepts_passes_a_filter() {
    let accepted = "\t\n\r"
        .chars()
        .chain(' '..='\u{FFFD}')
        .chain('\u{10000}'..=char::MAX);
    let accepted: Vec<char> = accepted.collect();
    let topics = accepted
        .chunks(30_000)
        .map(|part| format!("som.{}", String::from_iter(part)));
    let letters: Vec<_> = topics
        .enumerate()
        .map(|(n, topic)| letter(n, &topic, "ncs"))
        .collect();
    assert_delivered(&[by_topic("som.")], &letters).await;
}

#[tokio::test]
async fn random_filters_take_what_the_core_says() {
    const PARTS: [&str; 11] = [
        "\"", "\\", "\t", "\n", "\r", "\u{85}", "`", "`22", "22", "🙂", "é",
    ];
    let random = SeededRandom::new(1);
    let text = || {
        let mut picks = [0; 2];
        random.fill(&mut picks);
        picks.map(|pick| PARTS[usize::from(pick) % PARTS.len()]).concat()
    };
    let letters: Vec<_> = (0..60)
        .map(|n| letter(n, &format!("som.{}", text()), &text()))
        .collect();
    let filters = letters
        .iter()
        .take(12)
        .enumerate()
        .map(|(n, letter)| match n % 3 {
            0 => Filter {
                sources: vec![letter.attributes.system_id.clone()],
                ..Filter::default()
            },
            len => by_topic(&letter.attributes.topic.chars().take(4 + len).collect::<String>()),
        });
    assert_delivered(&filters.collect::<Vec<_>>(), &letters).await;
}

#[tokio::test]
async fn a_message_that_escaping_would_make_too_large_is_delivered() {
    let many_quotes = letter(0, &format!("som.{}", "\"".repeat(80_000)), "ncs");
    let long_type = "a".repeat(100_000);
    let mut full = letter(3, "som.\"", "ncs").of_type(&long_type);
    let pairs = full.attributes.pairs();
    let room = MAX_WITH_ATTRIBUTES
        - pairs
            .map(|(name, value)| name.len() + 6 + value.len())
            .sum::<usize>();
    let mut body = json!({"topic": "som.\"", "message_type": long_type})
        .to_string()
        .into_bytes();
    body.resize(room.min(MAX_BODY), b' ');
    full.body = body.into();
    let filters = [by_topic("som.\""), by_topic(&format!("som.{}", "\"".repeat(252)))];
    assert_delivered(&filters, &[many_quotes, full]).await;
}

#[tokio::test]
async fn a_tracestate_loses_only_the_entries_that_sns_cannot_filter() {
    let world = Deployed::new().await.instance().await;
    let workspace = world.workspace("w1").await;
    let queue = world.consumer("c1", &workspace, by_topic("som.")).await;
    let parent = format!("00-{:032x}-{:016x}-01", 1, 1);
    for (n, sent, kept) in [(1, r#"a="1",b=2,c=\"#, Some("b=2")), (2, r#"a="1""#, None)] {
        let mut letter = Letter::new(n, 1);
        letter.attributes.trace = TraceContext::of_headers(&parent, Some(sent));
        world.send(&workspace, &letter).await;
        assert_eq!(
            world.drain(&queue).await[0].attributes.trace,
            TraceContext::of_headers(&parent, kept)
        );
    }
}

/// SQS accepts at most ten message attributes. The emulator does not enforce that, so the test
/// counts them.
#[tokio::test]
async fn a_redelivery_with_an_epoch_has_ten_attributes() {
    let world = Deployed::new().await.instance().await;
    let queue = world.queue().await;
    let mut letter = Letter::new(1, 1).snapshot("s", 1);
    letter.attributes.story_epoch = Some(7);
    assert_eq!(letter.attributes.pairs().count(), 10);
    let again = [Redelivery {
        position: Position("1".to_owned()),
        message_id: letter.message_id,
        correlation_id: letter.correlation_id,
        body: letter.body,
        attributes: letter.attributes,
    }];
    let turn = world.job(&queue, "j1").await;
    world
        .queue_control()
        .redeliver(&queue, &turn, "replay:j1", &again)
        .await
        .unwrap();
    let got = world.drain(&queue).await.remove(0);
    assert_eq!(
        (got.attributes.pairs().count(), got.attributes.story_epoch),
        (9, Some(7))
    );
    assert!(got.redelivery.is_some() && got.attributes.trace.is_some());
}
