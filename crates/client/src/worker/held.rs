//! A message that stays hidden for as long as the loop has it.

use std::slice;
use std::time::Duration;

use tokio::task::JoinHandle;

use crate::consumer::Message;
use crate::error::Error;
use crate::producer::message_id_of;

/// The `max_receives` of a bus that is too old to tell its own.
const DEFAULT_MAX_RECEIVES: u32 = 5;

pub(super) enum Settlement {
    Ack,
    Nack(Duration),
    /// Move it to the dead letters, for this error of its handler.
    GiveUp(String),
}

pub(super) struct HeldMessage {
    pub(super) message: Message,
    pub(super) id: String,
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
            extending,
        }
    }

    pub(super) fn max_receives(&self) -> u32 {
        self.message.max_receives().unwrap_or(DEFAULT_MAX_RECEIVES)
    }

    pub(super) fn is_last_receive(&self) -> bool {
        self.message.receive_count >= self.max_receives()
    }

    /// Whether another worker may have it by now, or a later message of its story.
    pub(super) fn is_lost(&self) -> bool {
        self.extending.is_finished()
    }

    pub(super) async fn settle(self, how: Settlement) {
        let settled = match how {
            Settlement::Ack => self.message.ack().await,
            Settlement::Nack(delay) => self.message.nack(delay).await,
            Settlement::GiveUp(_) if self.is_last_receive() => self.message.nack(Duration::ZERO).await,
            Settlement::GiveUp(error) => {
                self.message
                    .reject(&format!("the handler failed: {error:.900}"))
                    .await
            }
        };
        if let Err(error) = settled {
            tracing::warn!(message_id = self.id, %error, "cannot settle a message; it may be delivered again");
        }
    }
}

impl Drop for HeldMessage {
    fn drop(&mut self) {
        self.extending.abort();
    }
}

/// Returns when the message is settled, or its visibility timeout is over.
async fn extend(message: Message, message_id: String, visibility: Duration) {
    let (consumer, interval) = (&message.consumer, visibility / 3);
    let consumer = consumer.clone().patience(interval);
    loop {
        consumer.clock().sleep(interval).await;
        // Locked during the request: an extension that overtook a nack would undo its delay.
        let is_settled = message.is_settled.lock().await;
        if *is_settled {
            return;
        }
        let unsettled = consumer.nack(slice::from_ref(&message), visibility).await;
        if let Some(error) = unsettled.map_or_else(Some, |mut all| all.pop().map(Error::Unsettled)) {
            tracing::warn!(message_id, %error, "cannot keep a message hidden; it may be delivered again");
            return;
        }
    }
}
