//! Stores the partner's answer with its request, even if the database is away for a while.
//!
//! The answer exists only in memory until then. Without it, a message that has arrived stays in doubt.

use std::time::Duration;

use storybus_sender::answer::{About, Answer, Left, Outcome, Retry};
use storybus_sender::outbox::Conn;
use storybus_sender::transport::{Claimed, Delivery};

use super::EdiTransport;
use super::reply::Heard;
use crate::decision::{Disposition, Verdict, rejection};
use crate::error::Error;
use crate::protocol::Protocol;
use crate::store::footprint::Footprint;
use crate::store::requests::Request;
use crate::store::writer::CommitError;
use crate::{millis, rule};

/// How long it tries after its first failure. A managed database can take that long to fail over. The relay
/// may end the attempt earlier, at its time limit.
const DATABASE_PATIENCE: Duration = Duration::from_mins(2);
/// Within these bounds, the pause before a retry is as long as the failure has lasted.
const SHORTEST_PAUSE: Duration = Duration::from_millis(50);
const LONGEST_PAUSE: Duration = Duration::from_secs(1);

/// Why a try has failed.
enum RecordError {
    /// Nothing was written.
    NotWritten(Error),
    /// The commit of a receipt that delivers has had no answer. The stored request tells its result.
    UnconfirmedAcceptance(Error),
    /// No retry can follow. After any other commit without an answer, it could count the attempt twice.
    Final(Error),
}

impl From<Error> for RecordError {
    fn from(error: Error) -> Self {
        match error.is_of_database() {
            true => Self::NotWritten(error),
            false => Self::Final(error),
        }
    }
}

impl EdiTransport {
    pub(super) async fn record(
        &self,
        claimed: Claimed<'_>,
        wire_id: &str,
        heard: Heard,
    ) -> Result<Delivery, Error> {
        let clock = self.partner.clock();
        let (mut failing_since, mut may_be_stored) = (None, false);
        loop {
            // After a failure it goes alone, since another turn may have been the cause.
            let footprint = failing_since
                .is_none()
                .then(|| Footprint::default().with(claimed.id));
            let recorded = self.record_once(claimed.id, wire_id, &heard, footprint, may_be_stored);
            let error = match recorded.await {
                Ok(delivery) => return Ok(delivery),
                Err(RecordError::Final(error)) => return Err(error),
                Err(RecordError::NotWritten(error)) => error,
                Err(RecordError::UnconfirmedAcceptance(error)) => {
                    may_be_stored = true;
                    error
                }
            };
            if failing_since.is_none() {
                tracing::warn!(wire_id, %error, "cannot store a partner's answer yet; the relay keeps it, and tries again");
            }
            let now = clock.elapsed();
            let failing_for = now.saturating_sub(*failing_since.get_or_insert(now));
            if failing_for >= DATABASE_PATIENCE || !claimed.relay_awaits_database() {
                return Err(error);
            }
            clock
                .sleep(failing_for.clamp(SHORTEST_PAUSE, LONGEST_PAUSE))
                .await;
        }
    }

    async fn record_once(
        &self,
        id: i64,
        wire_id: &str,
        heard: &Heard,
        footprint: Option<Footprint>,
        may_be_stored: bool,
    ) -> Result<Delivery, RecordError> {
        let mut turn = self.store.writer.turn_with(footprint).await?;
        let (now, conn) = (turn.now, &mut turn.conn());
        // Read again: an asynchronous receipt may have arrived meanwhile.
        let requests = Request::with_wire_id(conn, wire_id).await?;
        let Some(mut request) = requests.into_iter().find(|request| request.message_id == id) else {
            turn.commit().await.map_err(Error::from)?;
            let lost = "it has lost the stored request, as after a failover or a restore";
            return Err(RecordError::Final(Error::Database(lost.to_owned())));
        };
        // The turn has the relays' lock, so the transaction of an earlier try has ended.
        let delivery = match (&request.progress.decision, heard) {
            (Some(decision), Heard::Receipt(status, _)) if may_be_stored && decision.verdict.delivers() => {
                Delivery::Answered(Answer {
                    status: Some(*status),
                    ..decision.answer()
                })
            }
            _ => self.apply(conn, &mut request, heard.clone(), now).await?,
        };
        let is_accepted = matches!(&delivery, Delivery::Answered(it) if matches!(it.outcome, Outcome::Accepted | Outcome::Duplicate));
        match turn.commit().await {
            Ok(()) => Ok(delivery),
            Err(CommitError::Unknown(error)) if is_accepted => Err(RecordError::UnconfirmedAcceptance(error)),
            Err(CommitError::Unknown(error)) => Err(RecordError::Final(error)),
            Err(error @ CommitError::RolledBack) => Err(RecordError::NotWritten(error.into())),
        }
    }

    async fn apply(
        &self,
        conn: &mut Conn<'_>,
        request: &mut Request,
        heard: Heard,
        now: i64,
    ) -> Result<Delivery, Error> {
        let partner = &self.partner;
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
            Heard::NoReceipt(_, answer) => Delivery::Answered(self.unconfirmed(request, answer)),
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
                        self.unconfirmed(request, pause)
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
                    (Verdict::Paused, _) => self.unconfirmed(request, decision.answer()),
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

/// After a status such as 400 or 422, a "duplicate" may only mean that the partner knows the failed id.
pub(super) fn may_be_remembered_as_failed(answer: &Answer) -> bool {
    answer.about == About::Message && answer.left == Left::Maybe
}
