//! One attempt for a relay: store the request, post what is stored, record the answer.

mod prepare;
mod reply;
pub(crate) mod test;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use storybus_client::http::LONGEST_WAIT;
use storybus_sender::answer::{About, Answer, Left, Retry};
use storybus_sender::transport::connection::prevent_retry;
use storybus_sender::transport::{
    Attempt, AttemptRecovery, Claimed, Delivery, Outgoing, Schedule, Transport,
};

use self::prepare::Prepared;
use self::reply::Heard;
use crate::decision::{Disposition, Verdict, rejection};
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
        store
            .lost_attempts
            .set_checks(&partner.target, partner.checks.as_ref());
        Self { partner, store }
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
                // Even a trusted 503 may follow a request that was passed on. To keep the id costs nothing.
                let is_unproven = answer.status == Some(503) && partner.dedupes();
                request.progress.arrivals -= i64::from(answer.left == Left::Nothing && !is_unproven);
                request.progress.rejections += i64::from(may_be_remembered_as_failed(&answer));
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
            Heard::NoReceipt(_, answer) if answer.about == About::Message => Delivery::Answered(answer),
            Heard::NoReceipt(_, answer) => Delivery::Answered(self.unconfirmed(&mut request, answer)),
            Heard::Receipt(status, mut receipt) => {
                let is_about_sender = receipt.disposition == Disposition::SenderRejected;
                let decision = request.receive(conn, &mut receipt, partner.rules(), now).await?;
                let answer = match (decision.verdict, receipt.disposition) {
                    // A partner that does not know our name cannot sign. That pauses, but proves nothing.
                    (Verdict::Unverified, Disposition::SenderRejected) => {
                        let pause = rejection(
                            rule::SENDER_REJECTED,
                            &decision.detail,
                            About::Sender,
                            Left::Maybe,
                        );
                        self.unconfirmed(&mut request, pause)
                    }
                    // The relay parks it after the pause. Without one, it would park every other message, too.
                    (Verdict::Error, _)
                        if is_about_sender && !partner.dedupes() && receipt.protocol == Protocol::As4 =>
                    {
                        rejection(
                            rule::AS4_SENDER_REJECTED,
                            &decision.detail,
                            About::Sender,
                            Left::Maybe,
                        )
                    }
                    (Verdict::Paused, _) => self.unconfirmed(&mut request, decision.answer()),
                    (Verdict::Unverified | Verdict::Deferred, _) => decision.answer(),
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
            heard => match self.record(claimed.id, &expected.wire_id, heard).await {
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

    /// A repeated document is usually a mistake, which must not stop the documents after it.
    fn holds_group(&self, answer: &Answer) -> bool {
        answer.rule.as_deref() != Some(rule::REFERENCE_REUSED)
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
