//! A message that stays hidden for as long as the loop has it.

use std::slice;
use std::time::Duration;

use storybus_protocol::time::Millis;
use tokio::task::JoinHandle;

use crate::consumer::{Consumer, Message};
use crate::error::Error;
use crate::http::within;
use crate::producer::message_id_of;

/// The `max_receives` of a bus that is too old to tell its own.
const DEFAULT_MAX_RECEIVES: u32 = 5;
/// A message for which the loop has no room stays away for the outage that it must survive.
const POSTPONED: Duration = Duration::from_secs(3600);
/// On AWS, a message can be rejected only when the archive has it.
const ARCHIVE_WAITS: [u64; 4] = [1, 2, 4, 8];

/// What the loop has to tell the bus.
pub(super) enum Settlement {
    Ack(HeldMessage),
    Nack(HeldMessage, Duration),
    Reject(HeldMessage, String),
    Postpone(HeldMessage),
    /// Shortens the delay of postponed messages, by their handles.
    Recall(Vec<String>, Duration),
}

impl Settlement {
    /// Returns the handle of a message that it has postponed.
    pub(super) async fn send(self, consumer: &Consumer) -> Option<String> {
        let (held, settled) = match &self {
            Self::Ack(held) => (held, held.message.ack().await),
            Self::Nack(held, _) | Self::Postpone(held) if held.is_lost() => return None,
            Self::Nack(held, delay) => (held, held.message.nack(*delay).await),
            Self::Reject(held, reason) => (held, held.reject(reason).await),
            Self::Postpone(held) => (held, held.message.nack(POSTPONED).await),
            Self::Recall(handles, delay) => {
                // If this fails, they only come later.
                let _ = consumer.nack_handles(handles.clone(), *delay).await;
                return None;
            }
        };
        if let Err(error) = settled {
            tracing::warn!(message_id = held.id, %error, "cannot settle a message; it may be delivered again");
        }
        matches!(self, Self::Postpone(_)).then(|| held.message.receipt_handle.clone())
    }
}

pub(super) struct HeldMessage {
    pub(super) message: Message,
    pub(super) id: String,
    /// If its handler has failed, the end of its delay.
    pub(super) due_at: Option<Millis>,
    /// A task of its own, so that a busy handler does not delay it.
    extending: JoinHandle<()>,
}

impl HeldMessage {
    pub(super) fn new(message: Message, visibility: Duration) -> Self {
        let id = message_id_of(message.envelope().as_bytes()).unwrap_or_default();
        let extending = tokio::spawn(extend(message.clone(), id.clone(), visibility));
        Self {
            message,
            id,
            due_at: None,
            extending,
        }
    }

    pub(super) fn key(&self) -> (String, Option<String>) {
        (self.id.clone(), self.message.redelivery.clone())
    }

    pub(super) fn receives_left(&self) -> u32 {
        let most = self.message.max_receives().unwrap_or(DEFAULT_MAX_RECEIVES);
        most.saturating_sub(self.message.receive_count)
    }

    /// Whether another worker may have it by now, or a later message of its story.
    pub(super) fn is_lost(&self) -> bool {
        self.extending.is_finished()
    }

    /// Returns it for the rest of its delay.
    pub(super) fn into_nack(self, now: Millis) -> Settlement {
        let delay = now.until(self.due_at.unwrap_or(now));
        Settlement::Nack(self, delay)
    }

    async fn reject(&self, reason: &str) -> Result<(), Error> {
        for seconds in ARCHIVE_WAITS {
            match self.message.reject(reason).await {
                Err(Error::Unsettled(unsettled)) if unsettled.rule == "message.not_archived" => {}
                result => return result,
            }
            self.message
                .consumer
                .clock()
                .sleep(Duration::from_secs(seconds))
                .await;
        }
        self.message.reject(reason).await
    }
}

impl Drop for HeldMessage {
    fn drop(&mut self) {
        self.extending.abort();
    }
}

/// Returns when the message is settled, or its visibility timeout is over.
async fn extend(message: Message, message_id: String, visibility: Duration) {
    let consumer = message.consumer.clone().patience(Duration::MAX);
    let clock = consumer.clock();
    let mut hidden_at = clock.elapsed();
    loop {
        clock
            .sleep((hidden_at + visibility / 3).saturating_sub(clock.elapsed()))
            .await;
        // Locked during the request: an extension that overtook a nack would undo its delay.
        let is_settled = message.is_settled.lock().await;
        if *is_settled {
            return;
        }
        // A message that is given up early can lose its last receive, so it retries to the end.
        let left = (hidden_at + visibility).saturating_sub(clock.elapsed());
        hidden_at = clock.elapsed();
        let request = consumer.nack(slice::from_ref(&message), visibility);
        let Some(unsettled) = within(clock, left, request).await else {
            tracing::warn!(
                message_id,
                "the bus did not extend a visibility timeout; the message comes again"
            );
            return;
        };
        if let Some(error) = unsettled.map_or_else(Some, |mut all| all.pop().map(Error::Unsettled)) {
            tracing::warn!(message_id, %error, "cannot keep a message hidden; it may be delivered again");
            return;
        }
    }
}
