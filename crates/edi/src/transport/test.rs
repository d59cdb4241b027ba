//! A test message, and its repetition.

use std::time::Duration;

use bytes::Bytes;
use storybus_sender::answer::{Answer, Left};

use super::reply::{self, Heard};
use super::{EdiTransport, failure};
use crate::decision::{Disposition, Expected, Progress, Receipt, Signature};
use crate::format::mime::Entity;
use crate::partner::Partner;

/// Signatures have their time in seconds. After this pause, an equal receipt is a stored one.
const PAUSE: Duration = Duration::from_millis(1100);

/// What a partner did with a test message.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Test {
    /// Its answer to the message.
    pub answer: Answer,
    /// `None`: it did not accept the message, so there was no repetition.
    pub repetition: Option<Repetition>,
}

/// How a partner answered the same request a second time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Repetition {
    /// With its first signed receipt.
    SameReceipt,
    /// With a warning or an error that says "duplicate".
    Duplicate,
    /// With a new receipt, as for a new message.
    NewReceipt,
    /// With this other error, or not at all.
    Failed(String),
}

impl EdiTransport {
    /// Sends a test message without an outbox, verifies its synchronous receipt, and sends the same
    /// bytes again. For AS2 it is a short text. For AS4 it goes to the test service, which delivers nothing.
    pub async fn test(partner: &Partner) -> Test {
        let (answer, repetition) = match partner.agreement.test_request(partner.now()) {
            Ok(request) => {
                let content = Bytes::from(request.content);
                match post(partner, &content, &request.expected).await {
                    (answer, Some(first)) if answer.outcome.is_yes() => {
                        partner.clock().sleep(PAUSE).await;
                        let second = post(partner, &content, &request.expected).await;
                        (answer, Some(compare(&first, second)))
                    }
                    (answer, _) => (answer, None),
                }
            }
            Err(error) => (failure(&error, Left::Nothing), None),
        };
        Test { answer, repetition }
    }
}

async fn post(partner: &Partner, content: &Bytes, expected: &Expected) -> (Answer, Option<Receipt>) {
    let reply = partner.post(&partner.url, content.clone()).await;
    match reply::read(partner, expected, reply) {
        Heard::Receipt(_, receipt) => {
            let mut decision = Progress::default().decide(expected, &receipt, partner.rules().requires_mic);
            if !receipt.explanation.is_empty() {
                decision.detail += &format!("; the partner says: {}", receipt.explanation);
            }
            (decision.answer(), Some(receipt))
        }
        Heard::NoReceipt(_, answer) | Heard::Failure(answer) => (answer, None),
    }
}

fn compare(first: &Receipt, (answer, second): (Answer, Option<Receipt>)) -> Repetition {
    fn body(receipt: &Receipt) -> Option<&[u8]> {
        Entity::parse(&receipt.content).ok().map(|entity| entity.body)
    }
    match second {
        Some(second) if second.disposition == Disposition::Duplicate => Repetition::Duplicate,
        Some(second) if second.signature == Signature::Valid && body(&second) == body(first) => {
            Repetition::SameReceipt
        }
        _ if answer.outcome.is_yes() => Repetition::NewReceipt,
        _ => Repetition::Failed(answer.detail.unwrap_or_default()),
    }
}
