//! PUBLISH: publishes a SOM message so that a retry is safe.
//!
//! `check` does the checks that need no stored data: bytes, schema, permissions. `decide` is the
//! publish protocol as a pure function, from what the ledger knows to the next step. `commit` takes
//! the steps on the ports. `refused` makes the activity's entry for a refusal. `batch` publishes
//! many messages of one request. `offline` checks messages without a bus. `kill` publishes the
//! last snapshot of an erased story.

mod batch;
mod check;
mod commit;
mod decide;
mod expired_head;
mod kill;
mod late_retry;
mod late_takedown;
mod lost_correlation;
mod offline;
mod refused;
mod unreadable_head;

use crate::ops::rights::{Principal, ProducerHandle};
use storybus_json::{Document, Value};
use storybus_protocol::answer::{Accepted, Duplicate};
use storybus_protocol::rights::TryMessage;
use storybus_protocol::rule;

pub use self::offline::{Validation, Validator};
use super::restore::require_newest_restore;
use super::{Caller, refused_by_store};
use crate::bus::Bus;
use crate::domain::connection::{Producer, Role};
use crate::domain::message::Body;
use crate::domain::refusal::{Refusal, RefusalKind};
use crate::domain::time::Millis;
use storybus_protocol::trace_context::TraceContext;

/// A request to publish.
#[derive(Debug, Clone)]
pub struct PublishRequest {
    /// The message.
    pub body: Body,
    /// The `Idempotency-Key` header as it came.
    pub idempotency_key: Option<String>,
    /// Goes to the consumers if this request publishes the message.
    pub trace: Option<TraceContext>,
    /// The newest restore after which the producer has resent its messages, if it says so.
    pub known_restore: Option<u64>,
    /// For each message of a resend, the epoch that it got the first time, or 0. Otherwise empty.
    pub story_epochs: Vec<u64>,
    /// When the request must be answered. No step begins that could end later.
    pub deadline: Millis,
}

/// The outcome of a publish that was not refused.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Published {
    /// Accepted and published now.
    Accepted(Accepted),
    /// Published before, with the same content.
    Duplicate(Duplicate),
}

impl Bus {
    /// Publishes a message.
    ///
    /// # Errors
    ///
    /// Every refusal of docs/http-api.md. Only `503 bus.publish_failed` may leave a record behind,
    /// which later retries find.
    pub async fn publish(&self, caller: &Caller, request: &PublishRequest) -> Result<Published, Refusal> {
        require_newest_restore(&caller.workspace, request.known_restore, self.ports.clock.now())
            .map_err(|refusal| self.note_unread_publish(caller, refusal))?;
        self.publish_parsed(caller, request, || check::parse(&request.body))
            .await
    }

    /// The same, where `parse` gives the body as JSON. It is not called for a producer over its rate.
    async fn publish_parsed<'r>(
        &self,
        caller: &Caller,
        request: &PublishRequest,
        parse: impl FnOnce() -> Result<check::Text<'r>, Refusal>,
    ) -> Result<Published, Refusal> {
        let noted = |root: Option<Value<'_>>, refusal: Refusal| {
            let now = self.ports.clock.now();
            self.ports.activity.note(refused::of(caller, root, &refusal, now));
            refusal.of_message(root.and_then(check::message_id))
        };
        let text = match self.rate(caller).await {
            Ok(()) => parse(),
            Err(refusal) => Err(refusal),
        };
        let text = text.map_err(|refusal| {
            let oversized = check::parse_oversized(&request.body, &refusal);
            noted(oversized.as_ref().map(Document::root), refusal)
        })?;
        let published = match check::message(&text, caller, request, self.ports.clock.now()) {
            Ok(message) => self.commit(&message, request.deadline).await,
            Err(refusal) => Err(refusal),
        };
        published.map_err(|refusal| noted(Some(text.document.root()), refusal))
    }

    /// Lists a publish in the activity that was refused before its messages were read, and returns
    /// the refusal.
    #[must_use]
    pub fn note_unread_publish(&self, caller: &Caller, refusal: Refusal) -> Refusal {
        let now = self.ports.clock.now();
        self.ports.activity.note(refused::of(caller, None, &refusal, now));
        refusal
    }

    /// The answer that a publish would get. Writes nothing, and does not wait for other attempts.
    ///
    /// # Errors
    ///
    /// Every refusal that a publish would get now.
    pub async fn validate(&self, caller: &Caller, request: &PublishRequest) -> Result<Published, Refusal> {
        self.rate(caller).await?;
        let text = check::parse(&request.body)?;
        let foreseen = match check::message(&text, caller, request, self.ports.clock.now()) {
            Ok(message) => self.foresee(&message).await,
            Err(refusal) => Err(refusal),
        };
        foreseen.map_err(|refusal| refusal.of_message(check::message_id(text.document.root())))
    }

    /// Takes one from the producer's rate, if it has one.
    async fn rate(&self, caller: &Caller) -> Result<(), Refusal> {
        let Role::Producer(Producer { rate: Some(rate), .. }) = &caller.connection.role else {
            return Ok(());
        };
        let now = self.ports.clock.now();
        let bucket = format!("publish:{}", caller.connection.id);
        match self.ports.rates.take(&bucket, *rate, now).await {
            Ok(None) => Ok(()),
            Ok(Some(at)) => Err(Refusal::policy(
                RefusalKind::RateExceeded,
                rule::RATE_EXCEEDED,
                "this producer is over the rate that its operator has set; send the same bytes again after Retry-After",
            )
            .after(now.retry_after(at))),
            Err(error) => Err(refused_by_store("rates.take", &error)),
        }
    }
}

impl ProducerHandle<TryMessage> {
    /// The answer that a publish of this producer would get. It does not use up the producer's
    /// rate.
    ///
    /// # Errors
    ///
    /// Those of [`Bus::validate`].
    pub async fn validate_as(&self, request: &PublishRequest) -> Result<Published, Refusal> {
        let Principal { bus, .. } = &self.caller;
        let mut connection = self.producer.clone();
        if connection.disabled {
            let why = "this client is disabled; an operator can enable it";
            return Err(Refusal::policy(
                RefusalKind::Forbidden,
                rule::PRODUCER_NOT_REGISTERED,
                why,
            ));
        }
        if let Role::Producer(producer) = &mut connection.role {
            producer.rate = None;
        }
        let workspace = self.workspace.clone();
        bus.validate(&Caller::new(workspace, connection), request).await
    }
}
