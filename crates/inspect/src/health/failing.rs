//! Gathers the evidence about a message that has failed, and judges it. Every view takes its advice from here.

use storybus_core::domain::connection::{Connection, Consumer, Role};
use storybus_core::domain::delivery::QueueKey;
use storybus_core::domain::flow::FLOW_HISTORY;
use storybus_core::domain::time::Millis;
use storybus_core::domain::trace::{QueuedMessage, keeps_failing};
use storybus_core::ops::push::EndpointState;
use storybus_core::ports::StoreError;
use storybus_protocol::health::{FailingMessage, FailurePattern};
use storybus_protocol::id::MessageId;
use storybus_protocol::push::PushState;

use super::evidence::Evidence;
use super::outcomes::{DeliveryOutcomes, FAILURES_OF_OUTAGE};
use super::stall::longest_first_receive;
use crate::reader::Reader;

/// The consumer's settings, unless an operator has stopped it: then no attempt says anything.
fn active(client: &Connection) -> Option<&Consumer> {
    match &client.role {
        Role::Consumer(consumer) if !client.is_switched_off() => Some(consumer),
        _ => None,
    }
}

/// Judges the first message of a story at a consumer that pulls.
pub(super) fn pulled(
    client: &Connection,
    message: &QueuedMessage,
    outcomes: &DeliveryOutcomes,
    now: Millis,
) -> Option<FailingMessage> {
    let longest = longest_first_receive(active(client)?);
    let pattern = if message.receive_count > 1 {
        outcomes.pattern(outcomes.has_failed_among_successes(message.message_id, now), now)
    } else if message.received_at?.until(now) >= longest {
        FailurePattern::Held
    } else {
        return None;
    };
    Some(FailingMessage {
        client_id: client.id.clone(),
        message_id: message.message_id,
        attempts: message.receive_count,
        pattern,
        retry_at: None,
    })
}

impl Reader {
    /// Reads the recent successes and failures of a consumer.
    pub(super) async fn outcomes(
        &self,
        queue: &QueueKey,
        recorded: &Evidence,
        endpoint: Option<&EndpointState>,
    ) -> Result<DeliveryOutcomes, StoreError> {
        let ports = self.ports();
        let (events, mut failures) = futures::try_join!(
            ports.queue_control.events(queue),
            ports.dead_letters.last_times(queue, FAILURES_OF_OUTAGE)
        )?;
        let now = ports.clock.now();
        failures.retain(|at| at.until(now) < FLOW_HISTORY);
        let mut outcomes = DeliveryOutcomes {
            successes: [&events.successes[..], &recorded.acknowledgments].concat(),
            exact_since: events.successes_since,
            failures,
            redelivered: Vec::new(),
        };
        // A queue's receives say nothing about a push, because the bus also receives a message to let it wait.
        if let Some(endpoint) = endpoint {
            outcomes.successes.extend(endpoint.delivered_at());
            (outcomes.failures).extend(endpoint.failing(now).map(|(_, enqueued_at)| enqueued_at));
        } else {
            (outcomes.failures).extend(events.redelivered.iter().map(|(_, times)| times.first));
            outcomes.redelivered = events.redelivered;
        }
        Ok(outcomes)
    }

    /// Judges a message whose push may have failed.
    pub(super) async fn failing_push(
        &self,
        client: &Connection,
        queue: &QueueKey,
        (endpoint, outcomes): (&EndpointState, &DeliveryOutcomes),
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
        let (failures, now) = (&waiting.failures, self.ports().clock.now());
        let delivered_at = endpoint.delivered_since_first(failures);
        let has_failed_among_successes = delivered_at.is_some_and(|at| Some(at) > waiting.enqueued_at)
            && keeps_failing(failures.count())
            && endpoint.has_failed_while_up(failures);
        let judged = match self.status_of(endpoint).state {
            PushState::Paused => FailurePattern::NothingSucceeds,
            _ => outcomes.pattern(has_failed_among_successes, now),
        };
        let is_back = delivered_at.is_some() && judged != FailurePattern::AmongSuccesses;
        let retry_at = failures.retry_after(now).filter(|_| is_back);
        Ok(Some(FailingMessage {
            client_id: client.id.clone(),
            message_id,
            attempts: failures.count(),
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
            let recorded = self.evidence(&client.id).await?;
            let outcomes = self.outcomes(queue, &recorded, Some(&endpoint)).await?;
            return (self.failing_push(client, queue, (&endpoint, &outcomes), seen.message_id)).await;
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
        let recorded = self.evidence(&client.id).await?;
        let outcomes = self.outcomes(queue, &recorded, None).await?;
        Ok(pulled(client, &message, &outcomes, self.ports().clock.now()))
    }
}
