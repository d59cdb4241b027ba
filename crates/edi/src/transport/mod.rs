//! One attempt for a relay: store the request, post what is stored, record the answer.

mod prepare;
mod record;
mod reply;
pub(crate) mod test;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use storybus_client::http::LONGEST_WAIT;
use storybus_sender::answer::{About, Answer, Left};
use storybus_sender::transport::connection::prevent_retry;
use storybus_sender::transport::{
    Attempt, AttemptRecovery, Claimed, Delivery, Outgoing, Schedule, Transport,
};

use self::prepare::Prepared;
use self::record::may_be_remembered_as_failed;
use self::reply::Heard;
use crate::decision::rejection;
use crate::error::Error;
use crate::partner::Partner;
use crate::rule;
use crate::store::Store;

/// Sends the messages of one partner over AS2 or AS4. Give it to a relay on the store's outbox.
#[derive(Debug)]
pub struct EdiTransport {
    partner: Arc<Partner>,
    store: Store,
}

impl EdiTransport {
    /// Nothing is sent or read before the first attempt.
    #[must_use]
    pub fn new(partner: Arc<Partner>, store: Store) -> Self {
        store
            .lost_attempts
            .set_checks(&partner.target, partner.checks.as_ref());
        Self { partner, store }
    }
}

#[async_trait]
impl Transport for EdiTransport {
    /// Sends nothing: without a relay's claim, a retry could not repeat the request.
    async fn attempt(&self, _: Outgoing<'_>, _: Attempt) -> Answer {
        rejection(
            "request.invalid",
            "an EDI partner needs an outbox: enqueue the message and run a relay",
            About::Message,
            Left::Nothing,
        )
    }

    async fn deliver(&self, claimed: Claimed<'_>, _: Attempt) -> Delivery {
        let partner = &self.partner;
        let (content, expected) = match prepare::prepare(partner, &self.store, claimed).await {
            Ok(Prepared::Send(content, expected)) => (content, expected),
            Ok(Prepared::Skip(answer)) => return Delivery::Answered(answer),
            Ok(Prepared::AwaitOriginal(key)) => return Delivery::AwaitingOriginal { key },
            Err(error) => return Delivery::Answered(failure(&error, Left::Nothing)),
        };
        let (reply, response) = match partner.exchange(&partner.url, content.into()).await {
            Ok((reply, credentials)) => {
                let response = credentials.response(&reply);
                (Ok(reply), Some(response))
            }
            Err(none) => (Err(none), None),
        };
        let heard = reply::read(partner, &expected, reply);
        let is_receipt = matches!(heard, Heard::Receipt(..));
        let answer = match heard {
            Heard::Failure(answer) if answer.left == Left::Maybe && !may_be_remembered_as_failed(&answer) => {
                answer
            }
            heard => match self.record(claimed, &expected.wire_id, heard).await {
                Ok(Delivery::Answered(answer)) => answer,
                Ok(awaiting) => return awaiting,
                Err(error) => failure(&error, Left::Maybe),
            },
        };
        let answer = match partner.dedupes() {
            true => answer,
            false => prevent_retry(answer, partner.target.as_str()),
        };
        // The EDI tables have the receipts. The outbox keeps every other answer.
        match is_receipt {
            true => Delivery::Answered(answer),
            false => Delivery::Exchanged {
                answer,
                response,
                covers_earlier_attempts: false,
            },
        }
    }

    async fn probe(&self) -> Result<(), Answer> {
        self.partner.probe().await
    }

    fn attempt_recovery(&self) -> Option<Arc<dyn AttemptRecovery>> {
        Some(self.store.lost_attempts.clone())
    }

    fn schedule(&self) -> Option<Schedule> {
        Some(self.partner.schedule)
    }

    fn memory(&self) -> Duration {
        self.partner.memory
    }

    fn longest_wait(&self) -> Option<Duration> {
        Some(LONGEST_WAIT)
    }

    /// Only an interchange that can never be sent is refused for good.
    fn parks(&self, answer: &Answer) -> bool {
        answer.rule.as_deref() != Some(rule::MALFORMED)
    }

    /// A repeated or misdirected document is usually a mistake, which must not stop the documents after it.
    fn holds_group(&self, answer: &Answer) -> bool {
        !matches!(
            answer.rule.as_deref(),
            Some(rule::REFERENCE_REUSED | rule::WRONG_RECIPIENT)
        )
    }
}

/// A failure on our side, as the answer of an attempt.
fn failure(error: &Error, left: Left) -> Answer {
    match error {
        Error::Refused {
            rule: rule @ (rule::CERTIFICATE | rule::AS4_CERTIFICATE),
            detail,
        } => rejection(rule, detail, About::Sender, left),
        Error::Refused { rule, detail } => rejection(rule, detail, About::Message, left),
        Error::NoTables => rejection(rule::NO_TABLES, &error.to_string(), About::Sender, left),
        Error::Enqueue(_) | Error::Database(_) => Answer {
            rule: None,
            ..rejection("", &error.to_string(), About::Moment, left)
        },
    }
}
