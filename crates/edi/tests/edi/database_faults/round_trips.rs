//! What reaches a PostgreSQL that may be far away: few requests, and no payload in the text of a query.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use storybus_edi::Checks;
use storybus_sender::answer::{About, Answer, Left, Outcome, Retry};
use storybus_sender::message::Group;
use storybus_sender::outbox::State;
use storybus_sender::ports::{SystemClock, SystemRandom};
use storybus_sender::transport::{Attempt, Outgoing, Transport};
use storybus_sender::{Message, Relay};

use super::behind_proxy;
use crate::support::{acme, edifact};

const COUNT: usize = 100;

fn invoices() -> Vec<Message> {
    let invoice = |number| {
        let segments = format!("BGM+380+INV-{number}'FTX+AAA+++CONFIDENTIAL");
        let text = edifact(("hub", "acme"), number, "INVOIC", &segments);
        Checks::default().message(acme(), None, text.into()).unwrap()
    };
    (1..).take(COUNT).map(invoice).collect()
}

#[tokio::test]
async fn a_hundred_invoices_are_taken_in_with_a_few_requests() {
    let (_, proxy, database) = behind_proxy().await;
    proxy.take_requests();
    let mut messages = invoices();
    database
        .store
        .enqueue_together(&Checks::default(), &mut messages)
        .await
        .unwrap();
    let requests = proxy.take_requests();
    assert!(requests.len() <= 20, "{} requests", requests.len());
    // A server logs the text of a query that fails, but not its parameters.
    let in_hex = String::from_iter("CONFIDENTIAL".bytes().map(|byte| format!("{byte:02x}")));
    for query in requests.iter().filter(|request| request.starts_with(['Q', 'P'])) {
        assert!(
            !query.contains("CONFIDENTIAL") && !query.contains(&in_hex),
            "{query}"
        );
    }
    for message in &messages {
        assert_eq!(
            database.outbox.payload(&acme(), &message.key).await.unwrap(),
            message.body
        );
    }
}

#[derive(Debug)]
struct Accepting;

#[async_trait]
impl Transport for Accepting {
    async fn attempt(&self, _: Outgoing<'_>, _: Attempt) -> Answer {
        Answer {
            outcome: Outcome::Accepted,
            status: Some(202),
            rule: None,
            detail: None,
            retry: Retry::No,
            retry_after: None,
            about: About::Message,
            left: Left::Maybe,
        }
    }

    fn memory(&self) -> Duration {
        Duration::from_hours(1)
    }
}

#[tokio::test]
async fn a_message_of_one_order_group_costs_seven_requests() {
    let (_, proxy, database) = behind_proxy().await;
    let mut messages = invoices();
    for message in &mut messages {
        message.group = Group::new("one").ok();
    }
    database.outbox.enqueue_together(&messages).await.unwrap();
    proxy.take_requests();
    let relay = Relay::new(
        database.outbox.clone(),
        Arc::new(SystemClock),
        Arc::new(SystemRandom),
    );
    let relay = relay.transport(acme(), Arc::new(Accepting)).until_empty();
    relay.run(pending()).await.unwrap();
    let requests = proxy.take_requests().len();
    let last = database
        .outbox
        .show(&acme(), &messages[COUNT - 1].key)
        .await
        .unwrap();
    assert_eq!(last.state, State::Delivered);
    // The rest is for its start and its end.
    assert!(requests <= 7 * COUNT + 60, "{requests} requests");
}
