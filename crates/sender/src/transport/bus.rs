//! Sends messages to a bus.
//!
//! The key of a message is the envelope's `message_id`, which the bus reads in the message itself.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use storybus_client::ports::SystemRandom;
use storybus_client::{Producer, message_id_of, text};

pub use storybus_client::{BusConfig, BusConfigError};

use super::batches::Batches;
use super::{Attempt, Claimed, Delivery, Outgoing, Transport};
use crate::answer::{About, Answer, Left, Outcome, Retry};
use crate::ports::Clock;

/// How long a bus remembers a `message_id`, at least.
pub const MEMORY: Duration = Duration::from_secs(7 * 24 * 60 * 60);
/// The rule of a message whose key is not its `message_id`.
pub const KEY_MISMATCH: &str = "sender.key_mismatch";

/// A bus. All attempts share one access token. They need a Tokio runtime.
#[derive(Debug)]
pub struct BusTransport(Producer, Batches);

impl BusTransport {
    /// A transport to this bus. Nothing is sent before the first attempt.
    pub fn new(config: BusConfig, clock: Arc<dyn Clock>) -> Result<Self, BusConfigError> {
        Producer::with_ports(config, clock, Arc::new(SystemRandom)).map(Self::from)
    }
}

/// A transport with the settings of a producer, such as [`Producer::with_authorities`].
impl From<Producer> for BusTransport {
    fn from(producer: Producer) -> Self {
        Self(producer, Batches::default())
    }
}

#[async_trait]
impl Transport for BusTransport {
    /// A rejected token needs no [`Attempt::new_credentials`]: the client has forgotten it already.
    async fn attempt(&self, message: Outgoing<'_>, how: Attempt) -> Answer {
        let id = message_id_of(message.body);
        match id.as_deref() {
            // The outbox and the bus would know the message by different ids, and neither would notice a
            // duplicate.
            Some(id) if !id.eq_ignore_ascii_case(message.key) => key_mismatch(message.key, id),
            id => self.0.attempt(id, message.body, how.timeout).await,
        }
    }

    /// A relay's first attempts go in batches. A retry goes alone, so that one message that makes a
    /// whole request fail cannot hold up the others twice.
    async fn deliver(&self, claimed: Claimed<'_>, how: Attempt) -> Delivery {
        let Outgoing { key, body, .. } = claimed.message;
        if claimed.is_first
            && self.0.takes_batches()
            && message_id_of(body).is_some_and(|id| id.eq_ignore_ascii_case(key))
            && let Some(answer) = self.1.attempt(&self.0, key, body, how.timeout).await
        {
            return Delivery::Answered(answer);
        }
        Delivery::Answered(self.attempt(claimed.message, how).await)
    }

    /// 7 days.
    fn memory(&self) -> Duration {
        MEMORY
    }
}

/// Final, because neither the envelope nor its row changes any more.
fn key_mismatch(key: &str, id: &str) -> Answer {
    Answer {
        outcome: Outcome::Refused,
        status: None,
        rule: Some(KEY_MISMATCH.to_owned()),
        detail: Some(text::clean(&format!(
            "the key {key} is not the envelope's message_id {id}; nothing was sent. Enqueue the envelope again with its message_id \
             in lower case as the key, and correct the program that wrote the row"
        ))),
        retry: Retry::No,
        retry_after: None,
        about: About::Message,
        left: Left::Nothing,
    }
}
