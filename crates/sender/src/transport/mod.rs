//! One attempt to send one message: the port that each kind of partner implements.

mod batches;
pub mod bus;
pub mod connection;
mod delivery;
pub mod rest;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;

pub use bus::{BusConfig, BusConfigError, BusTransport};
pub use delivery::{Claimed, Delivery, Schedule};
pub use rest::{RestConfig, RestConfigError, RestTransport};
pub use storybus_client::{NoSecret, Secret, SecretSource, verdict};

use crate::answer::Answer;

/// What a transport is given of a message.
#[derive(Debug, Clone, Copy)]
pub struct Outgoing<'a> {
    /// The message's key; on a bus its `message_id`.
    pub key: &'a str,
    /// The exact bytes, the same at every attempt.
    pub body: &'a [u8],
    /// Their media type, where the caller gave one.
    pub content_type: Option<&'a str>,
}

/// How one attempt is made.
#[derive(Debug, Clone, Copy)]
pub struct Attempt {
    /// The time limit of the whole attempt, including getting a token.
    pub timeout: Duration,
    /// Whether the credentials of the last attempt were rejected, so that new ones are needed.
    /// Transports without credentials ignore it.
    pub new_credentials: bool,
}

/// Stores again what a transport has stored in attempts that the database has lost.
///
/// A relay runs it at its start, and after a failover or a restore. Until it has ended, the relay claims
/// no message for that transport.
#[async_trait]
pub trait AttemptRecovery: Send + Sync {
    /// The ids of the messages that need it. After an error, the relay repeats a call.
    async fn find_messages(&self) -> Result<Vec<i64>, Box<dyn std::error::Error + Send + Sync>>;

    /// Does it for a few of those messages.
    async fn recover(&self, ids: &[i64]) -> Result<(), Box<dyn std::error::Error + Send + Sync>>;
}

/// A kind of partner.
#[async_trait]
pub trait Transport: Send + Sync {
    /// Sends the message once and says what came of it; it never fails otherwise. It makes no second attempt of its own, writes nothing
    /// down, and may be called for many messages at once. When it is dropped half-way, the partner may have the message.
    async fn attempt(&self, message: Outgoing<'_>, how: Attempt) -> Answer;

    /// What a relay calls; by default [`attempt`](Self::attempt). A transport overrides it to store the
    /// request before it is sent, or to wait for a receipt.
    async fn deliver(&self, claimed: Claimed<'_>, how: Attempt) -> Delivery {
        Delivery::Answered(self.attempt(claimed.message, how).await)
    }

    /// Sends the first messages of a run, which are of one order group, in one request. The partner must take none of
    /// them unless it has taken the one before. Returns their results, in their order.
    ///
    /// Only a relay for a [bus](Self::bus) calls it. By default it sends nothing, and each message then goes to
    /// [`deliver`](Self::deliver).
    async fn deliver_run(&self, run: &[Claimed<'_>], how: Attempt) -> Vec<Delivery> {
        let _ = (run, how);
        Vec::new()
    }

    /// Asks whether the partner is back, without sending a message. A relay calls it after failures
    /// such as 502 or no answer, and sends only an occasional message until it succeeds. The relay sets
    /// the time limit. By default it succeeds at once.
    async fn probe(&self) -> Result<(), Answer> {
        Ok(())
    }

    /// The client of the bus, if this is a transport to one. Only then does a relay send delivered messages
    /// again, after a restore of that bus.
    fn bus(&self) -> Option<&storybus_client::Producer> {
        None
    }

    /// For a transport that stores something at each first attempt, which a failover or a restore can lose.
    /// Transports that share their tables return the same object, so that a relay runs it once.
    fn attempt_recovery(&self) -> Option<Arc<dyn AttemptRecovery>> {
        None
    }

    /// The times of this target, if they differ from the relay's.
    fn schedule(&self) -> Option<Schedule> {
        None
    }

    /// The time limit of an attempt, for a target that has its own but no [`schedule`](Self::schedule).
    fn attempt_timeout(&self) -> Option<Duration> {
        None
    }

    /// The most attempts at once. The relay's own limit also applies.
    fn max_concurrency(&self) -> Option<usize> {
        None
    }

    /// How long the partner remembers a key. After it, a message that may have arrived is not sent again without a person's word.
    fn memory(&self) -> Duration;

    /// The longest [`retry_after`](Answer::retry_after) that an outbox obeys. By default [`Limits::max_delay`](crate::relay::Limits::max_delay), as for every
    /// other pause.
    fn longest_wait(&self) -> Option<Duration> {
        None
    }

    /// Whether an outbox parks a message for this answer, a final no to it, instead of refusing it for good: because a wrong setting can be the cause,
    /// or somebody has to look at the partner's. By default it does not.
    fn parks(&self, answer: &Answer) -> bool {
        let _ = answer;
        false
    }

    /// Whether a message that [`parks`](Self::parks) for this answer holds back its order group, if the relay's policy
    /// lets parked messages do that. By default it does.
    fn holds_group(&self, answer: &Answer) -> bool {
        let _ = answer;
        true
    }
}
