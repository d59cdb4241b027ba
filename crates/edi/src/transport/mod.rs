//! One attempt for a relay: store the request, post what is stored, record the answer.

mod prepare;
mod reply;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use storybus_client::http::LONGEST_WAIT;
use storybus_sender::answer::{About, Answer, Left, Retry};
use storybus_sender::transport::{Attempt, Claimed, Delivery, Outgoing, Schedule, Transport};

use self::prepare::Prepared;
use self::reply::Heard;
use crate::decision::{Disposition, Progress, Verdict, rejection};
use crate::error::Error;
use crate::partner::Partner;
use crate::protocol::Protocol;
use crate::store::Store;
use crate::store::requests::Request;
use crate::{millis, rule};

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
        Self { partner, store }
    }

    /// Sends a test message once, without an outbox, and verifies its synchronous receipt. For AS2 it
    /// is a short text. For AS4 it goes to the test service, which delivers nothing.
    pub async fn send_test(partner: &Partner) -> Answer {
        let (content, expected) = match partner.agreement.test_request(partner.now()) {
            Ok(request) => (request.content, request.expected),
            Err(error) => return failure(&error, Left::Nothing),
        };
        let reply = partner.post(&partner.url, content.into()).await;
        match reply::read(partner, &expected, reply) {
            Heard::Receipt(_, receipt) => {
                let mut decision =
                    Progress::default().decide(&expected, &receipt, partner.agreement.requires_mic());
                if !receipt.explanation.is_empty() {
                    decision.detail += &format!("; the partner says: {}", receipt.explanation);
                }
                decision.answer()
            }
            Heard::NoReceipt(_, answer) | Heard::Failure(answer) => answer,
        }
    }

    async fn record(&self, id: i64, wire_id: &str, heard: Heard) -> Result<Delivery, Error> {
        let partner = &self.partner;
        let mut turn = self.store.writer.turn().await?;
        let (now, conn) = (turn.now, &mut turn.conn());
        // Read again: an asynchronous receipt may have arrived meanwhile.
        let requests = Request::with_wire_id(conn, wire_id).await?;
        let mut request = requests
            .into_iter()
            .find(|request| request.message_id == id)
            .ok_or(sqlx::Error::RowNotFound)?;
        let delivery = match heard {
            Heard::Failure(answer) => {
                request.progress.arrivals -= i64::from(answer.left == Left::Nothing);
                request.progress.is_doubtful |= may_be_remembered_as_failed(&answer);
                Delivery::Answered(answer)
            }
            Heard::NoReceipt(status, _) if request.expected.is_async => {
                let within = partner.schedule.receipt_within;
                request.unconfirmed += 1;
                if request.progress.decision.is_none() {
                    request
                        .receipt_due_at
                        .get_or_insert(now.saturating_add(millis(within)));
                }
                Delivery::AwaitingReceipt { status, within }
            }
            Heard::NoReceipt(_, answer) => Delivery::Answered(self.unconfirmed(&mut request, answer)),
            Heard::Receipt(status, mut receipt) => {
                // An AS4 request is never rebuilt without an operator, so its pauses must end.
                if (receipt.protocol, receipt.disposition) == (Protocol::As4, Disposition::SenderRejected)
                    && request.unconfirmed >= partner.resends
                {
                    receipt.disposition = Disposition::Failed;
                }
                let decision = request
                    .receive(conn, &receipt, partner.agreement.requires_mic(), now)
                    .await?;
                let answer = match (decision.verdict, receipt.disposition) {
                    // A partner that does not know our name cannot sign. That pauses, but proves nothing.
                    (Verdict::Unverified, Disposition::SenderRejected) => rejection(
                        rule::SENDER_REJECTED,
                        &decision.detail,
                        About::Sender,
                        Left::Maybe,
                    ),
                    (Verdict::Unverified | Verdict::Paused, _) => {
                        self.unconfirmed(&mut request, decision.answer())
                    }
                    (Verdict::Deferred, _) => decision.answer(),
                    _ => request.progress.decision.as_ref().unwrap_or(&decision).answer(),
                };
                Delivery::Answered(Answer {
                    status: Some(status),
                    ..answer
                })
            }
        };
        request.save(conn).await?;
        turn.commit().await?;
        Ok(delivery)
    }

    /// The partner probably processes every copy that it answers, so these retries are few.
    fn unconfirmed(&self, request: &mut Request, answer: Answer) -> Answer {
        request.unconfirmed += 1;
        if request.unconfirmed <= self.partner.resends {
            return answer;
        }
        request.unconfirmed = 0;
        Answer {
            about: About::Message,
            retry: Retry::No,
            ..answer
        }
    }

    /// Parks a message instead of sending a copy to a partner that would process it again.
    fn unless_it_may_double(&self, answer: Answer) -> Answer {
        if !self.partner.memory.is_zero() || answer.left == Left::Nothing || answer.about != About::Moment {
            return answer;
        }
        let (target, cause) = (&self.partner.target, answer.detail.unwrap_or_default());
        let detail = format!("{cause}; {target} does not deduplicate, so ask whether the message arrived");
        Answer {
            status: answer.status,
            ..rejection(rule::MAY_REPEAT, &detail, About::Message, Left::Maybe)
        }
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
            Err(error) => return Delivery::Answered(failure(&error, Left::Nothing)),
        };
        let reply = partner.post(&partner.url, content.into()).await;
        let answer = match reply::read(partner, &expected, reply) {
            Heard::Failure(answer) if answer.left == Left::Maybe && !may_be_remembered_as_failed(&answer) => {
                answer
            }
            heard => match self.record(claimed.id, &expected.wire_id, heard).await {
                Ok(Delivery::Answered(answer)) => answer,
                Ok(awaiting) => return awaiting,
                Err(error) => failure(&error, Left::Maybe),
            },
        };
        Delivery::Answered(self.unless_it_may_double(answer))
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

    /// Only an interchange that must never be sent is refused for good.
    fn parks(&self, answer: &Answer) -> bool {
        !matches!(
            answer.rule.as_deref(),
            Some(rule::MALFORMED | rule::REFERENCE_REUSED)
        )
    }
}

/// After a status such as 400 or 422, a "duplicate" may only mean that the partner knows the failed id.
fn may_be_remembered_as_failed(answer: &Answer) -> bool {
    answer.about == About::Message && answer.left == Left::Maybe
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
