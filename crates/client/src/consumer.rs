//! Receives messages.

use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use http::Method;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use storybus_json::{Locator, split_array};
use storybus_protocol::pull::{Ack, Nack, ReceivedMessage, Reject, Settlement, Unsettled};
use storybus_protocol::skills::Registration;

use crate::connection::{Call, Connection, Failed, settings};
use crate::error::Error;
use crate::held_epochs::HeldEpoch;
use crate::operator::OwnQueue;
use crate::raw_json::{RawJson, read_with_envelope};

/// The longest wait of one receive that the bus allows.
const LONGEST_WAIT: Duration = Duration::from_secs(20);
/// The most messages of one receive that the bus allows.
const MOST_MESSAGES: u8 = 10;
/// How long a receive may run on the bus after its client has gone: API Gateway's time limit.
const LONGEST_REQUEST: Duration = Duration::from_secs(30);

/// Receives messages as a consumer.
///
/// ```no_run
/// # async fn run(config: storybus_client::BusConfig) -> Result<(), Box<dyn std::error::Error>> {
/// use storybus_client::Consumer;
///
/// let consumer = Consumer::new(config)?;
/// loop {
///     for message in consumer.receive().await? {
///         println!("{} {}", message.message_type, message.envelope());
///         message.ack().await?;
///     }
/// }
/// # }
/// ```
///
/// A message is delivered at least once: again if it is not acknowledged within its visibility timeout,
/// 60 s by default. Until then, the bus holds back the later messages of its `correlation_id`.
///
/// A clone shares the connections, the access token and the receives that were interrupted.
#[derive(Clone)]
pub struct Consumer(pub(crate) Connection, Options, Arc<Mutex<Vec<Attempt>>>);

settings!(Consumer);

#[derive(Debug, Clone, Copy)]
struct Options {
    max: u8,
    wait: Duration,
    visibility: Option<Duration>,
}

/// The `attempt` of a receive. API Gateway does not report a disconnect, so a request that failed or
/// was cancelled may still wait and take messages. Only a receive with the same id gets them.
#[derive(Clone)]
struct Attempt {
    id: String,
    max: u8,
    /// How much longer an interrupted request may run. `None` if the id is not needed again.
    remaining: Option<Duration>,
}

/// An attempt in use by one receive. Concurrent receives never share one: they would get the same
/// messages.
struct Lease<'a> {
    attempt: Attempt,
    interrupted: &'a Mutex<Vec<Attempt>>,
}

impl Drop for Lease<'_> {
    fn drop(&mut self) {
        if self.attempt.remaining.is_some() {
            let mut interrupted = self.interrupted.lock().unwrap_or_else(PoisonError::into_inner);
            interrupted.push(self.attempt.clone());
        }
    }
}

impl From<Connection> for Consumer {
    fn from(connection: Connection) -> Self {
        let options = Options {
            max: MOST_MESSAGES,
            wait: LONGEST_WAIT,
            visibility: None,
        };
        Self(connection, options, Arc::default())
    }
}

impl Consumer {
    /// The most messages of one [`receive`](Self::receive): 1 to 10, and 10 by default.
    #[must_use]
    pub fn max(mut self, max: u8) -> Self {
        self.1.max = max.clamp(1, MOST_MESSAGES);
        self
    }

    /// How long one [`receive`](Self::receive) waits for a message, in whole seconds: at most 20 s, which
    /// is the default.
    #[must_use]
    pub fn wait(mut self, wait: Duration) -> Self {
        self.1.wait = wait.min(LONGEST_WAIT);
        self
    }

    /// The visibility timeout of received messages, in whole seconds, instead of the consumer's own.
    #[must_use]
    pub fn visibility(mut self, visibility: Duration) -> Self {
        self.1.visibility = Some(visibility);
        self
    }

    pub(crate) fn chosen_visibility(&self) -> Option<Duration> {
        self.1.visibility
    }

    pub(crate) fn clock(&self) -> &dyn crate::ports::Clock {
        self.0.http.clock()
    }

    /// Receives the next messages, in the order of each `correlation_id`. It returns an empty list if no
    /// message comes in time.
    ///
    /// A lost answer loses no messages: a retry gets the same ones. After a failure or a
    /// cancellation, the next call gets them.
    pub async fn receive(&self) -> Result<Vec<Message>, Error> {
        let mut lease = self.lease();
        let mut retries = self.0.retries(true);
        loop {
            // A retry does not wait, so that the caller learns at once that the bus is back.
            let wait = if retries.have_begun() {
                Duration::ZERO
            } else {
                self.1.wait
            };
            // Set before the request, because the caller may cancel it.
            let earlier = lease.attempt.remaining.replace(LONGEST_REQUEST);
            match self.receive_once(&lease.attempt.id, wait).await {
                Ok(messages) => {
                    // An id that returned messages would return them again. Otherwise it is needed
                    // until a request that began after the interrupted one's end finds nothing.
                    lease.attempt.remaining = earlier
                        .filter(|remaining| messages.is_empty() && !remaining.is_zero())
                        .map(|remaining| remaining.saturating_sub(wait));
                    return Ok(messages);
                }
                Err(failed) => retries.after(failed).await?,
            }
        }
    }

    /// The oldest interrupted attempt that cannot return more messages than are wanted, or a new one.
    fn lease(&self) -> Lease<'_> {
        let max = self.1.max;
        let mut interrupted = self.2.lock().unwrap_or_else(PoisonError::into_inner);
        let attempt = match interrupted.iter().position(|attempt| attempt.max <= max) {
            Some(at) => Attempt {
                max,
                ..interrupted.remove(at)
            },
            None => Attempt {
                id: self.0.random_name(),
                max,
                remaining: None,
            },
        };
        Lease {
            attempt,
            interrupted: &self.2,
        }
    }

    async fn receive_once(&self, attempt: &str, wait: Duration) -> Result<Vec<Message>, Failed> {
        let (max, seconds) = (self.1.max, wait.as_secs());
        let mut path = format!("messages?max={max}&wait={seconds}&attempt={attempt}");
        if let Some(visibility) = self.1.visibility {
            path.push_str(&format!("&visibility={}", visibility.as_secs().max(1)));
        }
        let call = Call::of_consumer(Method::GET, &path, b"")
            .on_every_bus()
            .work(wait);
        let reply = self.0.call(&call).await?;
        let max_receives = reply.headers.get(storybus_protocol::pull::MAX_RECEIVES);
        let max_receives = max_receives.and_then(|value| value.to_str().ok()?.parse().ok());
        let answer = str::from_utf8(&reply.body).map_err(|_| not_a_bus())?;
        let messages = Locator::new(answer).value("/messages").and_then(split_array);
        let messages = messages.ok_or_else(not_a_bus)?.into_iter();
        messages.map(|json| self.message(json, max_receives)).collect()
    }

    fn message(&self, json: &str, max_receives: Option<u32>) -> Result<Message, Failed> {
        let received: ReceivedMessage<RawJson> =
            read_with_envelope(json, |it: &mut ReceivedMessage<_>| &mut it.envelope).ok_or_else(not_a_bus)?;
        let held = HeldEpoch::new(received.envelope.get(), received.story_epoch);
        Ok(Message {
            max_receives,
            received,
            _epoch: held.map(Arc::new),
            json: json.into(),
            consumer: self.clone(),
            is_settled: Arc::default(),
        })
    }

    /// Acknowledges up to 10 messages: they leave the queue. Returns those that could not be, which may be
    /// delivered again: see [`Error::Unsettled`].
    pub async fn ack(&self, messages: &[Message]) -> Result<Vec<Unsettled>, Error> {
        let receipt_handles = handles(messages);
        self.settle("ack", &Ack { receipt_handles }).await
    }

    /// Makes up to 10 messages visible again after a delay of at most 12 hours.
    pub async fn nack(&self, messages: &[Message], delay: Duration) -> Result<Vec<Unsettled>, Error> {
        self.nack_handles(handles(messages), delay).await
    }

    pub(crate) async fn nack_handles(
        &self,
        receipt_handles: Vec<String>,
        delay: Duration,
    ) -> Result<Vec<Unsettled>, Error> {
        let nack = Nack {
            receipt_handles,
            delay_seconds: Some(delay.as_secs()),
        };
        self.settle("nack", &nack).await
    }

    /// Moves up to 10 messages to the dead letters, with a reason of 1 to 1,000 characters.
    pub async fn reject(&self, messages: &[Message], reason: &str) -> Result<Vec<Unsettled>, Error> {
        let reject = Reject {
            receipt_handles: handles(messages),
            reason: reason.to_owned(),
        };
        self.settle("reject", &reject).await
    }

    /// Reads a story's last published snapshot, byte for byte. `None` if the bus keeps none that passes
    /// this consumer's filter. On AWS it can be some seconds late.
    pub async fn snapshot(&self, story_id: &str) -> Result<Option<String>, Error> {
        self.0.snapshot(story_id).await
    }

    /// Reads the skills that an operator has registered for this consumer.
    pub async fn registrations(&self) -> Result<Vec<Registration>, Error> {
        #[derive(Deserialize)]
        struct Skills {
            #[serde(deserialize_with = "storybus_protocol::skills::known_members")]
            registrations: Vec<Registration>,
        }
        let reply = self
            .0
            .until_final(&Call::of_consumer(Method::GET, "skills", b""), true)
            .await?;
        read(&reply.body)
            .map(|skills: Skills| skills.registrations)
            .map_err(|failed| failed.error)
    }

    /// Its own queue, dead letters and jobs.
    #[must_use]
    pub fn own_queue(&self) -> OwnQueue {
        OwnQueue::new(&self.0)
    }

    async fn settle(&self, verb: &str, body: &(impl Serialize + Sync)) -> Result<Vec<Unsettled>, Error> {
        let body = serde_json::to_vec(body).map_err(|error| Error::Invalid(error.to_string()))?;
        let mut retries = self.0.retries(true);
        loop {
            match self.settle_once(verb, &body).await {
                Ok(settled) => return Ok(settled.failed),
                Err(failed) => retries.after(failed).await?,
            }
        }
    }

    async fn settle_once(&self, verb: &str, body: &[u8]) -> Result<Settlement, Failed> {
        let call = Call::of_consumer(Method::POST, verb, body).on_every_bus();
        read(&self.0.call(&call).await?.body)
    }
}

fn read<T: DeserializeOwned>(json: &[u8]) -> Result<T, Failed> {
    serde_json::from_slice(json).map_err(|_| not_a_bus())
}

fn not_a_bus() -> Failed {
    Failed::not_a_bus("the answer did not come from a bus; is the URL right?".to_owned())
}

fn handles(messages: &[Message]) -> Vec<String> {
    messages.iter().map(|m| m.receipt_handle.clone()).collect()
}

/// A received message. Its members are those of [`ReceivedMessage`].
#[derive(Clone)]
pub struct Message {
    received: ReceivedMessage<RawJson>,
    /// The whole text, so that members of later versions are kept.
    json: Box<str>,
    max_receives: Option<u32>,
    _epoch: Option<Arc<HeldEpoch>>,
    pub(crate) consumer: Consumer,
    /// Whether one of its own methods has settled it. Clones share this.
    pub(crate) is_settled: Arc<tokio::sync::Mutex<bool>>,
}

impl std::ops::Deref for Message {
    type Target = ReceivedMessage<RawJson>;

    fn deref(&self) -> &Self::Target {
        &self.received
    }
}

impl Message {
    /// The envelope as the producer sent it, from its first brace to its last.
    #[must_use]
    pub fn envelope(&self) -> &str {
        self.received.envelope.get()
    }

    /// Every byte that the producer sent: the envelope with the white space around it.
    #[must_use]
    pub fn bytes(&self) -> &[u8] {
        // The envelope is the last member.
        let whole = self.json().strip_suffix('}').and_then(|members| {
            let before = members.trim_end().strip_suffix(self.envelope())?.trim_end();
            members.get(before.len()..)
        });
        whole.unwrap_or(self.envelope()).as_bytes()
    }

    /// After so many receives the message becomes a dead letter. `None` if the bus is too old to say.
    #[must_use]
    pub fn max_receives(&self) -> Option<u32> {
        self.max_receives
    }

    /// Parses the envelope, for example into a `serde_json::Value`.
    pub fn parse<T: DeserializeOwned>(&self) -> Result<T, serde_json::Error> {
        serde_json::from_str(self.envelope())
    }

    /// The message with all members, as the bus wrote it.
    #[must_use]
    pub fn json(&self) -> &str {
        &self.json
    }

    /// Acknowledges the message: it leaves the queue. After [`Error::Unsettled`] it may be delivered again.
    pub async fn ack(&self) -> Result<(), Error> {
        self.settle(self.consumer.ack(std::slice::from_ref(self))).await
    }

    /// Makes the message visible again after a delay, because it cannot be processed now.
    pub async fn nack(&self, delay: Duration) -> Result<(), Error> {
        self.settle(self.consumer.nack(std::slice::from_ref(self), delay))
            .await
    }

    /// Moves the message to the dead letters, because it can never be processed.
    pub async fn reject(&self, reason: &str) -> Result<(), Error> {
        self.settle(self.consumer.reject(std::slice::from_ref(self), reason))
            .await
    }

    async fn settle(
        &self,
        request: impl Future<Output = Result<Vec<Unsettled>, Error>>,
    ) -> Result<(), Error> {
        *self.is_settled.lock().await = true;
        settled(request.await?)
    }
}

impl fmt::Debug for Message {
    /// Without the envelope: it may be large, or not meant for logs.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Message")
            .field("message_type", &self.message_type)
            .field("topic", &self.topic)
            .field("receive_count", &self.receive_count)
            .finish_non_exhaustive()
    }
}

fn settled(unsettled: Vec<Unsettled>) -> Result<(), Error> {
    match unsettled.into_iter().next() {
        None => Ok(()),
        Some(unsettled) => Err(Error::Unsettled(unsettled)),
    }
}
