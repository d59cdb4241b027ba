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
/// So long its handle is used to recall it. The last minute is left for that request.
pub(super) const RECALLABLE: Duration = POSTPONED.saturating_sub(Duration::from_mins(1));
const LONGEST_VISIBILITY: Duration = Duration::from_secs(43_200);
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
    /// The visibility timeout that it must get before its handler runs.
    spread_to: Option<Duration>,
    /// A task of its own, so that a busy handler does not delay it.
    extending: JoinHandle<()>,
}

/// Tells a message from its replays and redrives.
#[derive(PartialEq)]
pub(super) struct DeliveryKey {
    pub(super) message_id: String,
    redelivery: Option<String>,
}

pub(super) fn key_of(message: &Message) -> DeliveryKey {
    DeliveryKey {
        message_id: message_id_of(message.envelope().as_bytes()).unwrap_or_default(),
        redelivery: message.redelivery.clone(),
    }
}

pub(super) fn max_receives_of(message: &Message) -> u32 {
    message.max_receives().unwrap_or(DEFAULT_MAX_RECEIVES)
}

impl HeldMessage {
    /// `offset` is added to its visibility timeout, so that it comes again alone after a crash.
    pub(super) fn new(message: Message, visibility: Duration, offset: Duration) -> Self {
        let id = message_id_of(message.envelope().as_bytes()).unwrap_or_default();
        let hidden_for = visibility.saturating_add(offset).min(LONGEST_VISIBILITY);
        let extending = tokio::spawn(extend(message.clone(), id.clone(), visibility, hidden_for));
        Self {
            message,
            id,
            due_at: None,
            spread_to: (!offset.is_zero()).then_some(hidden_for),
            extending,
        }
    }

    /// Gives a suspect its own visibility timeout, before its handler can crash the process.
    pub(super) async fn spread(&mut self, visibility: Duration) {
        let Some(hidden_for) = self.spread_to.take() else {
            return;
        };
        let consumer = &self.message.consumer;
        let request = consumer.nack(slice::from_ref(&self.message), hidden_for);
        // If this fails, the next extension tries again.
        within(consumer.clock(), visibility / 3, request).await;
    }

    pub(super) fn receives_left(&self) -> u32 {
        max_receives_of(&self.message).saturating_sub(self.message.receive_count)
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
async fn extend(message: Message, message_id: String, visibility: Duration, hidden_for: Duration) {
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
        let request = consumer.nack(slice::from_ref(&message), hidden_for);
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
