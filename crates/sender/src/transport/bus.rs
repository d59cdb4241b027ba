//! Sends messages to a bus.
//!
//! The key of a message is the envelope's `message_id`, which the bus reads in the message itself.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use http::Method;
use http::header::CACHE_CONTROL;
use serde::Deserialize;
use storybus_client::batch::BatchLine;
use storybus_client::http::{Authorities, Http, NoReply, Options, Reply};
use storybus_client::ports::SystemRandom;
use storybus_client::resend::{KnownRestore, PublishAttempt};
use storybus_client::{Producer, batch, message_id_of, text};
use storybus_protocol::id::{CorrelationId, MessageId};
use storybus_protocol::trace_context::TraceContext;
use url::Url;

pub use storybus_client::{BusConfig, BusConfigError};

use super::batches::Batches;
use super::connection::probe_result;
use super::{Attempt, Claimed, Delivery, Outgoing, Transport};
use crate::answer::{About, Answer, Left, Outcome, Retry};
use crate::ports::Clock;

/// How long a bus remembers a `message_id`, at least.
pub const MEMORY: Duration = Duration::from_secs(7 * 24 * 60 * 60);
/// The rule of a message whose key is not its `message_id`.
pub const KEY_MISMATCH: &str = "sender.key_mismatch";

/// A bus. All attempts share one access token. They need a Tokio runtime.
#[derive(Debug)]
pub struct BusTransport {
    producer: Producer,
    batches: Batches,
    probe: Option<BusProbe>,
}

/// Where probes go. They are rare, so each has a client of its own.
struct BusProbe {
    url: String,
    authorities: Authorities,
    clock: Arc<dyn Clock>,
}

impl fmt::Debug for BusProbe {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BusProbe").finish_non_exhaustive()
    }
}

impl BusProbe {
    /// `None`: no request can be made, so the next attempt says why.
    async fn send(&self) -> Option<Result<Reply, NoReply>> {
        let url = Url::parse(self.url.trim()).ok()?;
        let http = Http::for_bus(&url, &self.authorities, Options::default(), self.clock.clone()).ok()?;
        let request = http.request(Method::HEAD, url).header(CACHE_CONTROL, "no-cache");
        Some(http.exchange(request.build().ok()?, 0).await)
    }
}

impl BusTransport {
    /// A transport to this bus. Nothing is sent before the first attempt.
    pub fn new(config: BusConfig, clock: Arc<dyn Clock>) -> Result<Self, BusConfigError> {
        let url = config.url.clone();
        let producer = Producer::with_ports(config, clock.clone(), Arc::new(SystemRandom))?;
        Ok(Self::from(producer).with_probe(url, Authorities::default(), clock))
    }

    /// Lets a relay [probe](Transport::probe) the bus at this base URL. A transport from a [`Producer`] needs
    /// that to pause while a gateway in front of the bus fails.
    #[must_use]
    pub fn with_probe(mut self, url: String, authorities: Authorities, clock: Arc<dyn Clock>) -> Self {
        self.probe = Some(BusProbe {
            url,
            authorities,
            clock,
        });
        self
    }

    async fn attempt_alone(
        &self,
        message: Outgoing<'_>,
        restore: Option<&KnownRestore>,
        trace: Option<&TraceContext>,
        how: Attempt,
    ) -> PublishAttempt {
        let id = message_id_of(message.body);
        match id.as_deref() {
            // The outbox and the bus would know the message by different ids, and neither would notice a
            // duplicate.
            Some(id) if !id.eq_ignore_ascii_case(message.key) => key_mismatch(message.key, id).into(),
            id => {
                self.producer
                    .attempt(restore, id, message.body, trace, how.timeout)
                    .await
            }
        }
    }
}

/// A transport with the settings of a producer, such as [`Producer::with_authorities`].
impl From<Producer> for BusTransport {
    fn from(producer: Producer) -> Self {
        Self {
            producer,
            batches: Batches::default(),
            probe: None,
        }
    }
}

#[async_trait]
impl Transport for BusTransport {
    /// A rejected token needs no [`Attempt::new_credentials`]: the client has forgotten it already.
    async fn attempt(&self, message: Outgoing<'_>, how: Attempt) -> Answer {
        self.attempt_alone(message, None, None, how).await.answer
    }

    /// A relay's first attempts go in batches. A retry goes alone, so that one message that makes a
    /// whole request fail cannot hold up the others twice.
    async fn deliver(&self, claimed: Claimed<'_>, how: Attempt) -> Delivery {
        let Outgoing { key, body, .. } = claimed.message;
        let restore = claimed.known_restore;
        let mut in_batch = None;
        if claimed.is_first
            && self.producer.takes_batches()
            && message_id_of(body).is_some_and(|id| id.eq_ignore_ascii_case(key))
        {
            in_batch = self
                .batches
                .attempt(&self.producer, restore, line_of(&claimed), how.timeout)
                .await;
        }
        let attempt = match in_batch {
            Some(attempt) => attempt,
            None => {
                self.attempt_alone(claimed.message, restore, claimed.trace, how)
                    .await
            }
        };
        delivery_of(attempt, restore)
    }

    /// An order group may have several stories, and the bus stops at a failure only within one. So a request ends
    /// where the `correlation_id` changes, and before a message that cannot be a line of a batch.
    async fn deliver_run(&self, run: &[Claimed<'_>], how: Attempt) -> Vec<Delivery> {
        let Some(first) = run.first().filter(|_| self.producer.takes_batches()) else {
            return Vec::new();
        };
        let story = story_of(first.message);
        let fitting = run.iter().take(batch::fitting_lines(run.iter().map(line_of)));
        let of_story = fitting.take_while(|it| story.is_some() && story_of(it.message) == story);
        let lines = Vec::from_iter(of_story.map(line_of));
        if lines.len() < 2 {
            return Vec::new();
        }
        let restore = first.known_restore;
        let attempts = self.producer.attempt_batch(restore, &lines, how.timeout).await;
        Vec::from_iter(attempts.into_iter().flatten().map(|it| delivery_of(it, restore)))
    }

    fn bus(&self) -> Option<&Producer> {
        Some(&self.producer)
    }

    /// A `HEAD` request to the base URL.
    async fn probe(&self) -> Result<(), Answer> {
        match &self.probe {
            Some(probe) => probe.send().await.map_or(Ok(()), probe_result),
            None => Ok(()),
        }
    }

    /// 7 days.
    fn memory(&self) -> Duration {
        MEMORY
    }
}

fn line_of<'a>(claimed: &Claimed<'a>) -> BatchLine<'a> {
    BatchLine {
        message_id: claimed.message.key,
        envelope: claimed.message.body,
        trace: claimed.trace,
    }
}

fn delivery_of(attempt: PublishAttempt, restore: Option<&KnownRestore>) -> Delivery {
    match restore {
        Some(_) => Delivery::Published(attempt),
        None => Delivery::Answered(attempt.answer),
    }
}

/// The `correlation_id` of an envelope whose `message_id` is its key.
fn story_of(message: Outgoing<'_>) -> Option<CorrelationId> {
    #[derive(Deserialize)]
    struct Envelope {
        message_id: MessageId,
        correlation_id: CorrelationId,
    }
    // Serde would also read a struct from a list.
    let object = Some(message.body).filter(|body| body.trim_ascii_start().starts_with(b"{"))?;
    let envelope: Envelope = serde_json::from_slice(object).ok()?;
    (message.key.parse().ok() == Some(envelope.message_id)).then_some(envelope.correlation_id)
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
