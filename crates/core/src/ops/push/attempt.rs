//! One attempt to push one message.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use storybus_protocol::id::ConnectionId;

use super::pace::{Attempts, Pace};
use crate::bus::Bus;
use crate::domain::connection::Role;
use crate::domain::delivery::{Delivery, QueueKey, Settled};
use crate::domain::time::Millis;
use crate::domain::webhook::{LONGEST_TIMEOUT, Outcome, Reply, SigningKey, Webhook};
use crate::ops::token_cache::locked;
use crate::ports::queues::RETENTION;
use crate::ports::{Endpoints, StoreError};

/// How long messages wait while only an operator can end the wait.
pub(super) const REST: Duration = Duration::from_secs(60);
/// While all requests succeed, the last answer is stored once in this time.
const RESOLUTION: Duration = Duration::from_secs(60);

/// Pushes the messages of one consumer.
pub struct Pusher {
    pub(super) bus: Bus,
    pub(super) queue: QueueKey,
    endpoints: Arc<dyn Endpoints>,
    known: Mutex<Known>,
}

/// The pusher's copy of what is stored about its endpoint.
#[derive(Default)]
struct Known {
    revision: Option<u64>,
    pace: Pace,
    stored_at: Option<Millis>,
}

/// Whether a request may be sent now.
pub(super) enum Gate {
    Open(Target),
    /// Not for about this long.
    Closed(Duration),
}

/// The consumer's settings for a request.
pub(super) struct Target {
    url: String,
    keys: Vec<SigningKey>,
    revision: u64,
    max_rejections: u32,
    pub(super) visibility: Duration,
    pub(super) timeout: Duration,
}

fn pace_key(consumer: &ConnectionId, revision: u64) -> String {
    format!("push/{consumer}/{revision}")
}

impl Bus {
    /// What is stored about an endpoint.
    pub(crate) async fn pace_of(&self, consumer: &ConnectionId, revision: u64) -> Result<Pace, StoreError> {
        self.memo(pace_key(consumer, revision)).await
    }

    async fn memo<T: serde::de::DeserializeOwned + Default>(&self, key: String) -> Result<T, StoreError> {
        let text = self.ports.memos.get(&[key]).await?.pop().flatten();
        Ok(text
            .and_then(|text| serde_json::from_str(&text).ok())
            .unwrap_or_default())
    }
}

impl Pusher {
    /// A pusher for the consumer of this queue. It reads the consumer's settings for each message.
    #[must_use]
    pub fn new(bus: Bus, endpoints: Arc<dyn Endpoints>, queue: QueueKey) -> Self {
        Self {
            bus,
            queue,
            endpoints,
            known: Mutex::default(),
        }
    }

    /// How many requests may run at a time.
    pub(super) fn at_once(&self) -> usize {
        locked(&self.known).pace.at_once()
    }

    pub(super) async fn gate(&self) -> Gate {
        self.read_gate().await.unwrap_or_else(|error| {
            tracing::error!(consumer = %self.queue.consumer, %error, "cannot read a push consumer's settings");
            Gate::Closed(Duration::from_secs(5))
        })
    }

    async fn read_gate(&self) -> Result<Gate, StoreError> {
        let id = &self.queue.consumer;
        let connection = self.bus.ports.connections.get(id).await?;
        let Some(Role::Consumer(consumer)) = connection.filter(|c| !c.disabled).map(|c| c.role) else {
            return Ok(Gate::Closed(REST));
        };
        let Some(push) = consumer.push.filter(|_| !consumer.paused) else {
            return Ok(Gate::Closed(REST));
        };
        let revision = Some(push.revision);
        if locked(&self.known).revision < revision {
            let pace = self.bus.pace_of(id, push.revision).await?;
            let mut known = locked(&self.known);
            if known.revision < revision {
                let stored_at = pace.last.as_ref().map(|last| last.at);
                *known = Known {
                    revision,
                    pace,
                    stored_at,
                };
            }
        }
        let pace = &locked(&self.known).pace;
        if let Some(wait) = pace
            .gone
            .then_some(REST)
            .or(pace.paused_for(self.bus.ports.clock.now()))
        {
            return Ok(Gate::Closed(wait.min(REST)));
        }
        let visibility = Duration::from_secs(consumer.visibility_seconds.into());
        Ok(Gate::Open(Target {
            keys: push
                .secrets
                .iter()
                .filter_map(|s| SigningKey::of(&s.secret))
                .collect(),
            url: push.url,
            revision: push.revision,
            max_rejections: consumer.max_receives,
            timeout: visibility.min(LONGEST_TIMEOUT),
            visibility,
        }))
    }

    /// Sends the message once. If it stays in the queue, the error says how long it must wait.
    pub(super) async fn attempt(&self, target: &Target, message: &Delivery) -> Result<(), Duration> {
        let (ports, consumer) = (&self.bus.ports, &self.queue.consumer);
        let webhook = Webhook {
            message_id: message.message_id,
            body: message.body.clone(),
            redelivery: message.redelivery.clone(),
            trace: message.attributes.trace.clone(),
        };
        let request = webhook.signed(&target.url, &target.keys, ports.clock.now());
        let reply = self.endpoints.post(request, target.timeout).await;
        let (outcome, handle) = (reply.outcome(), std::slice::from_ref(&message.receipt_handle));
        if outcome == Outcome::Delivered {
            if let Err(error) = ports.queues.acknowledge(&self.queue, handle).await {
                tracing::error!(%consumer, %error, "cannot acknowledge a pushed message; it may be pushed again");
            }
            self.note(target, message, &reply, 0, false).await;
            return Ok(());
        }

        // The queue's own count of receives also grows while the endpoint is away.
        let job = message.redelivery.as_deref().unwrap_or_default();
        let key = format!("push-attempts/{consumer}/{}/{job}", message.message_id);
        let earlier: Attempts = match message.receive_count {
            0 | 1 => Attempts::default(),
            _ => self.bus.memo(key.clone()).await.unwrap_or_default(),
        };
        let attempts = Attempts {
            all: earlier.all.saturating_add(1),
            rejected: earlier.rejected + u32::from(outcome == Outcome::Rejected),
        };
        let is_dead = match reply {
            Reply::Answered { status, .. }
                if outcome == Outcome::Rejected && attempts.rejected >= target.max_rejections =>
            {
                let reason = format!("the endpoint rejected it with HTTP {status}");
                let settled = ports.queues.reject(&self.queue, handle, &reason).await;
                settled.is_ok_and(|settled| settled == [Settled::Done])
            }
            _ => false,
        };
        let backoff = self.note(target, message, &reply, earlier.all, is_dead).await;
        if is_dead {
            return Ok(());
        }
        self.store(key, serde_json::json!(attempts)).await;
        Err(backoff)
    }

    /// Notes a reply for the endpoint, and returns the message's back-off.
    async fn note(
        &self,
        target: &Target,
        message: &Delivery,
        reply: &Reply,
        earlier: u32,
        is_dead: bool,
    ) -> Duration {
        let (consumer, now) = (&self.queue.consumer, self.bus.ports.clock.now());
        let (backoff, changed) = {
            let mut known = locked(&self.known);
            // The reply of a former endpoint says nothing about the present one.
            if known.revision != Some(target.revision) {
                return Duration::ZERO;
            }
            let before = (known.pace.status(now), known.pace.at_once());
            let backoff = known.pace.note(message.message_id, reply, earlier, now, &|span| {
                self.bus.spread(span)
            });
            if is_dead {
                known.pace.gave_up();
            }
            let after = known.pace.status(now);
            if let Some(answer) = after
                .last_answer
                .as_ref()
                .filter(|_| after.state != before.0.state)
            {
                tracing::info!(%consumer, state = %after.state, %answer, "the state of a push endpoint changed");
            }
            let is_routine = reply.outcome() == Outcome::Delivered
                && before.0.last_answer.and_then(|last| last.status)
                    == after.last_answer.and_then(|last| last.status)
                && before.1 == known.pace.at_once()
                && known.stored_at.is_some_and(|at| at.until(now) < RESOLUTION);
            if !is_routine {
                known.stored_at = Some(now);
            }
            (backoff, (!is_routine).then(|| serde_json::json!(known.pace)))
        };
        if let Some(pace) = changed {
            self.store(pace_key(consumer, target.revision), pace).await;
        }
        backoff
    }

    /// A memo that is lost costs a few more attempts, so a failure is only logged.
    async fn store(&self, key: String, value: serde_json::Value) {
        let ports = &self.bus.ports;
        // No message that waits now outlives it.
        let expires_at = ports.clock.now().plus(RETENTION);
        if let Err(error) = ports.memos.put(&[key], &value.to_string(), expires_at).await {
            tracing::warn!(consumer = %self.queue.consumer, %error, "cannot record the result of a push");
        }
    }

    /// Returns messages to the queue. After a failure they return with their visibility timeout.
    pub(super) async fn release(&self, messages: &[&Delivery], delay: Duration) {
        let handles: Vec<_> = messages.iter().map(|m| m.receipt_handle.clone()).collect();
        // SQS counts in seconds, and must not round a wait down to none.
        let delay = Duration::from_secs(delay.as_secs() + u64::from(delay.subsec_nanos() > 0));
        if let Err(error) = self.bus.ports.queues.release(&self.queue, &handles, delay).await {
            tracing::error!(consumer = %self.queue.consumer, %error, "cannot return messages to their queue");
        }
    }
}
