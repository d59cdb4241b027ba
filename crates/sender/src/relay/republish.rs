//! Publishes delivered messages again, for a bus that was restored from a backup.
//!
//! A relay does that by itself (`resend`), and an operator with [`republish_since`]. Both send their pages here.

use storybus_client::resend::{KnownRestore, ResentMessage};
use storybus_client::{Error, Producer, Rejection};
use storybus_protocol::rule;
use storybus_protocol::time::Millis;

use crate::message::Target;
use crate::outbox::resends::LostMessage;
use crate::outbox::{Outbox, OutboxError};

/// The rules by which the bus has a later snapshot of the story. After a reset, that can have a lower number.
const OVERTAKEN: [&str; 3] = [
    rule::SEQUENCE_NUMBER_NOT_INCREASING,
    rule::UPDATED_AT_BACKWARDS,
    rule::MESSAGE_SUPERSEDED,
];

/// What became of a message that was published again.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RepublishOutcome {
    /// The bus had lost it.
    New,
    /// The bus had it already.
    Known,
    /// The bus has a later snapshot of its story.
    Overtaken,
    /// The bus has erased its story.
    Erased,
    /// The bus does not get it for this reason, although it may need it.
    Failed(String),
}

/// A message of a resend, with its outcome.
#[derive(Debug)]
#[non_exhaustive]
pub struct Republished<'a> {
    /// Its `message_id`.
    pub key: &'a str,
    /// Its bytes. They are empty if it was not sent.
    pub envelope: &'a [u8],
    /// What became of it.
    pub outcome: RepublishOutcome,
}

/// Why a resend has stopped. It can be repeated, because the bus recognises what it has.
#[derive(Debug, thiserror::Error)]
pub enum RepublishError {
    /// The outbox could not be read.
    #[error(transparent)]
    Outbox(#[from] OutboxError),
    /// The bus did not answer, or has refused more than one message.
    #[error(transparent)]
    Bus(#[from] Error),
}

/// Publishes again what was delivered to a bus at or after `since`, in its order, and tells `report` of each
/// message. It changes no message of the outbox.
pub async fn republish_since(
    outbox: &Outbox,
    target: &Target,
    bus: &Producer,
    since: Millis,
    mut report: impl FnMut(Republished<'_>),
) -> Result<(), RepublishError> {
    let mut after = 0;
    loop {
        let page = outbox.delivered_since(target.as_str(), since, after).await?;
        let Some(last) = page.last() else {
            return Ok(());
        };
        after = last.id;
        republish(bus, &page, None, &mut report).await?;
    }
}

/// Publishes one page in its order. `restore` is the one that has lost it, if that is known.
pub(super) async fn republish(
    bus: &Producer,
    page: &[LostMessage],
    restore: Option<&KnownRestore>,
    mut report: impl FnMut(Republished<'_>),
) -> Result<(), Error> {
    let mut keys_and_envelopes = Vec::new();
    let mut messages = Vec::new();
    for LostMessage {
        key,
        envelope,
        story_epoch,
        trace,
        ..
    } in page
    {
        match envelope {
            Ok(envelope) => {
                keys_and_envelopes.push((key, envelope));
                messages.push(ResentMessage::new(envelope, *story_epoch).with_trace(trace.as_ref()));
            }
            Err(why) => report(Republished {
                key,
                envelope: &[],
                outcome: RepublishOutcome::Failed(format!("not sent: {why}")),
            }),
        }
    }
    // The results end early only after an error that ends this function.
    let results = bus.resend(&messages, restore).await;
    for ((key, envelope), result) in keys_and_envelopes.into_iter().zip(results) {
        let outcome = match result {
            Ok(published) if published.duplicate => RepublishOutcome::Known,
            Ok(_) => RepublishOutcome::New,
            Err(Error::Rejected(it)) if it.has(rule::STORY_ERASED) => RepublishOutcome::Erased,
            Err(Error::Rejected(it)) if OVERTAKEN.iter().any(|rule| it.has(rule)) => {
                RepublishOutcome::Overtaken
            }
            Err(Error::Rejected(it)) if is_about_message(&it) => RepublishOutcome::Failed(it.summary()),
            Err(error) => return Err(error),
        };
        report(Republished {
            key,
            envelope,
            outcome,
        });
    }
    Ok(())
}

/// Whether the bus itself has refused this message alone, so that the resend goes on with the next.
fn is_about_message(rejection: &Rejection) -> bool {
    matches!(rejection.status, 400 | 403 | 409 | 413)
        && !rejection.violations.is_empty()
        && !rejection.has(rule::PRODUCER_NOT_REGISTERED)
        && !rejection.has(rule::REQUEST_INVALID)
}
