//! Decides whether a message that fails is at fault, or its consumer. Every view takes its advice from here.
//!
//! No rule can always tell: on a quiet night one bad message looks like an outage, and so does the reverse
//! when an outage begins during a catch-up. A wrong dead letter can lose a kill, while a missing one only
//! delays a story. So in doubt the message is not blamed.

use std::time::Duration;

use storybus_core::domain::connection::{Connection, Consumer, Role};
use storybus_core::domain::delivery::QueueKey;
use storybus_core::domain::time::Millis;
use storybus_core::domain::trace::{QueuedMessage, keeps_failing};
use storybus_core::ops::calls::CALL_RESOLUTION;
use storybus_core::ops::push::EndpointState;
use storybus_core::ports::StoreError;
use storybus_protocol::health::{FailingMessage, FailurePattern};
use storybus_protocol::id::MessageId;

use super::evidence::{Evidence, RUNNING_WITHIN};
use crate::reader::Reader;

/// One receive may hold a message for this long, however short the visibility timeout is.
const SHORTEST_HOLD: Duration = Duration::from_secs(60);
/// An attempt that began within this time may be about to succeed.
const ATTEMPT_UNDER_WAY: Duration = Duration::from_secs(20);

/// Whether a message was received more than once, or one receive has held it for too long.
pub(super) fn has_failed_or_is_held(message: &QueuedMessage, consumer: &Consumer, now: Millis) -> bool {
    let longest = consumer.working_time().max(SHORTEST_HOLD);
    message.receive_count > 1 || message.received_at.is_some_and(|at| at.until(now) >= longest)
}

/// What is known about a message that has failed, whether it was pulled or pushed.
struct FailureHistory {
    attempts: u32,
    enqueued_at: Millis,
    /// The consumer's last success with another message.
    succeeded_at: Option<Millis>,
    /// Whether it has failed at a time when the consumer was known to work.
    has_failed_outside_outage: bool,
}

impl FailureHistory {
    fn pattern(&self, now: Millis) -> FailurePattern {
        let Some(succeeded_at) = self.succeeded_at.filter(|at| at.until(now) < RUNNING_WITHIN) else {
            return FailurePattern::NothingSucceeds;
        };
        let is_later = succeeded_at > self.enqueued_at;
        if is_later && keeps_failing(self.attempts) && self.has_failed_outside_outage {
            FailurePattern::AmongSuccesses
        } else if succeeded_at.plus(CALL_RESOLUTION) > self.enqueued_at {
            // Successes within a minute after the last record are not recorded, and may be later than it.
            FailurePattern::AwaitsRetry
        } else {
            FailurePattern::NothingSucceeds
        }
    }
}

/// The consumer's settings, unless an operator has stopped it: then no attempt says anything.
fn active(client: &Connection) -> Option<&Consumer> {
    match &client.role {
        Role::Consumer(consumer) if !client.is_switched_off() => Some(consumer),
        _ => None,
    }
}

/// Whether an attempt has failed since the consumer's recovery. After an outage, its messages wait for
/// their delays while newer ones succeed, and then their next attempts take a moment.
fn has_failed_since(message: &QueuedMessage, recovered_at: Millis, now: Millis) -> bool {
    let Some(received_at) = message.received_at.filter(|at| *at >= recovered_at) else {
        return false;
    };
    // If the consumer retries within seconds, an attempt is always under way.
    let is_retried_soon = message.enqueued_at.until(now) / message.receive_count.max(1) < ATTEMPT_UNDER_WAY;
    received_at.until(now) >= ATTEMPT_UNDER_WAY
        || (is_retried_soon && recovered_at.until(now) >= CALL_RESOLUTION)
}

/// Judges the first message of a story at a consumer that pulls.
pub(super) fn pulled(
    client: &Connection,
    message: &QueuedMessage,
    evidence: &Evidence,
    now: Millis,
) -> Option<FailingMessage> {
    if !has_failed_or_is_held(message, active(client)?, now) {
        return None;
    }
    let recovery = evidence.recovered_at.filter(|at| *at > message.enqueued_at);
    let history = FailureHistory {
        attempts: message.receive_count,
        enqueued_at: message.enqueued_at,
        succeeded_at: evidence.acknowledged_at,
        has_failed_outside_outage: recovery.is_none_or(|at| has_failed_since(message, at, now)),
    };
    let pattern = match message.receive_count {
        ..=1 => FailurePattern::Held,
        _ => history.pattern(now),
    };
    Some(FailingMessage {
        client_id: client.id.clone(),
        message_id: message.message_id,
        attempts: history.attempts,
        pattern,
        retry_at: None,
    })
}

impl Reader {
    /// Judges a message whose push may have failed. A queue's receives say nothing about that, because the
    /// bus also receives a message to let it wait.
    pub(super) async fn failing_push(
        &self,
        client: &Connection,
        queue: &QueueKey,
        endpoint: &EndpointState,
        message_id: MessageId,
    ) -> Result<Option<FailingMessage>, StoreError> {
        let Some(push) = active(client)
            .and(client.push())
            .filter(|_| self.settings().pushes)
        else {
            return Ok(None);
        };
        let waiting = self.waiting_messages(queue, &[message_id]).await?.pop().flatten();
        let Some(waiting) = waiting.filter(|it| it.revision == push.revision) else {
            return Ok(None);
        };
        let history = FailureHistory {
            attempts: waiting.failures.count(),
            enqueued_at: waiting.enqueued_at.unwrap_or_default(),
            succeeded_at: endpoint.delivered_since_first(&waiting.failures),
            has_failed_outside_outage: endpoint.has_failed_while_up(&waiting.failures),
        };
        let now = self.ports().clock.now();
        let judged = history.pattern(now);
        let is_back = history.succeeded_at.is_some() && judged != FailurePattern::AmongSuccesses;
        let retry_at = waiting.failures.retry_after(now).filter(|_| is_back);
        Ok(Some(FailingMessage {
            client_id: client.id.clone(),
            message_id,
            attempts: history.attempts,
            pattern: retry_at.map_or(judged, |_| FailurePattern::RetryAfter),
            retry_at,
        }))
    }

    /// Judges a message that may be the first of its story in a consumer's queue. `seen` is what its trace
    /// shows, which on AWS is no receive.
    pub(crate) async fn failing_at(
        &self,
        client: &Connection,
        queue: &QueueKey,
        seen: QueuedMessage,
    ) -> Result<Option<FailingMessage>, StoreError> {
        if let Some(endpoint) = self.endpoint_of(client).await? {
            return self.failing_push(client, queue, &endpoint, seen.message_id).await;
        }
        if self.ports().capabilities.sees_waiting && seen.receive_count == 0 {
            return Ok(None);
        }
        let oldest = self.ports().queue_control.oldest(queue).await?;
        let message = oldest
            .filter(|it| it.message_id == seen.message_id)
            .unwrap_or(seen);
        if message.receive_count == 0 {
            return Ok(None);
        }
        let evidence = self.evidence(&client.id).await?;
        Ok(pulled(client, &message, &evidence, self.ports().clock.now()))
    }
}
