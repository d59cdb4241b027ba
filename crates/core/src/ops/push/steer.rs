//! What operators, and the consumer itself, do with an endpoint: free a story, and send a test request.

use std::time::Duration;

use serde_json::json;
use storybus_protocol::id::{CorrelationId, MessageId, Parsed};
use storybus_protocol::push::PushAttempt;
use storybus_protocol::rights::Redeliver;
use storybus_protocol::rule;

use super::attempts::{RingPlaces, logged};
use super::endpoint::FinishedAttempt;
use super::memos::{Order, PlacedOrder};
use super::target::Target;
use crate::bus::Bus;
use crate::domain::connection::{Connection, Role};
use crate::domain::delivery::QueueKey;
use crate::domain::refusal::{Refusal, RefusalKind};
use crate::domain::webhook::Webhook;
use crate::ops::admin::Actor;
use crate::ops::admin::push_settings::no_endpoint;
use crate::ops::refused_by_store;
use crate::ops::rights::{Principal, QueueHandle};
use crate::ports::{Memo, StoreError};

/// How long an endpoint has for a test request. A person waits, and so does a gateway.
const TEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Refuses a consumer that acts on its own messages, if an operator has turned that off.
pub(crate) fn check_self_service(actor: &Actor, consumer: &Connection) -> Result<(), Refusal> {
    if actor.is(&consumer.id) && matches!(&consumer.role, Role::Consumer(own) if !own.self_service) {
        return Err(Refusal::policy(
            RefusalKind::Forbidden,
            rule::CONSUMER_SELF_SERVICE_DISABLED,
            "an operator has turned off this consumer's self-service; ask an operator",
        ));
    }
    Ok(())
}

impl Bus {
    fn push_target(&self, actor: &Actor, consumer: &Connection) -> Result<Target, Refusal> {
        check_self_service(actor, consumer)?;
        if !self.settings.pushes {
            let why = "this bus was started without pushes, so it sends and gives up nothing; start it with pushes first";
            return Err(Refusal::request_invalid("", why));
        }
        Target::of(consumer.clone()).ok_or_else(no_endpoint)
    }

    async fn audit_push(
        &self,
        actor: &Actor,
        action: &str,
        queue: &QueueKey,
        message: MessageId,
    ) -> Result<(), StoreError> {
        let subject = vec![
            queue.workspace.to_string(),
            queue.consumer.to_string(),
            message.to_string(),
        ];
        self.ports
            .audit
            .append(&self.audit_entry(actor, action, subject, json!({})))
            .await
    }

    /// A UUID of version 4 of RFC 9562.
    #[must_use]
    pub fn random_uuid(&self) -> [u8; 16] {
        uuid::Builder::from_random_bytes(self.fresh_token().0)
            .into_uuid()
            .into_bytes()
    }
}

impl QueueHandle<Redeliver> {
    /// Orders what becomes of a message whose push has failed. The pusher carries it out when it next
    /// gets the message: within seconds on one machine, and within a minute on AWS. While the consumer is
    /// paused, the order waits.
    ///
    /// # Errors
    ///
    /// `404`, with `message.not_found` unless the message waits; `400 request.invalid` without an endpoint,
    /// and on a bus that was started without pushes.
    pub async fn push_order(&self, message: Parsed<MessageId>, order: Order) -> Result<(), Refusal> {
        let Principal { bus, actor, .. } = &self.caller;
        let (consumer, queue, id) = (&self.consumer, &self.key, &self.consumer.id);
        if order == Order::DeadLetter && consumer.push().is_none() {
            check_self_service(actor, consumer)?;
            let why = format!(
                "this consumer pulls, so it has no pushes; if only this message fails, run `storybus message dead-letter {id} MESSAGE`, \
                 or post to …/messages/MESSAGE/dead-letter"
            );
            return Err(Refusal::request_invalid("", why));
        }
        bus.push_target(actor, consumer)?;
        let refused = |e| refused_by_store("push_order", &e);
        let not_waiting = || {
            let why = "no failed push of this message waits in the consumer's queue; see its attempts";
            Refusal::policy(RefusalKind::NotFound, rule::MESSAGE_NOT_FOUND, why)
        };
        let message = message.map_err(|_| not_waiting())?;
        let waiting = bus.waiting_messages(queue, &[message]).await.map_err(refused)?;
        let placed = PlacedOrder {
            order,
            at: bus.ports.clock.now(),
            redelivery: waiting
                .into_iter()
                .flatten()
                .next()
                .ok_or_else(not_waiting)?
                .redelivery,
        };
        let action = match order {
            Order::Retry => "push.retry",
            Order::DeadLetter => "push.dead_letter",
        };
        bus.audit_push(actor, action, queue, message)
            .await
            .map_err(refused)?;
        let memo = Memo::push_order(&queue.consumer, message);
        let written = memo.put(&*bus.ports.memos, &placed, placed.at).await;
        written.map_err(refused)?;
        let news = format!("{message} {}", placed.at.0);
        bus.put_push_memo(&Memo::last_push_order(&queue.consumer), &news)
            .await;
        Ok(())
    }

    /// Sends a signed request of the type `storybus.test` to a consumer's endpoint, also while the
    /// consumer is paused. Its answer changes nothing for the messages.
    ///
    /// # Errors
    ///
    /// `400 request.invalid` without an endpoint, and on a bus that was started without pushes.
    pub async fn push_test(&self) -> Result<PushAttempt, Refusal> {
        let Principal { bus, actor, .. } = &self.caller;
        let (queue, target) = (&self.key, bus.push_target(actor, &self.consumer)?);
        let endpoints = bus.test_endpoints.as_ref().ok_or_else(Refusal::internal)?;
        let message_id = MessageId::from_bytes(bus.random_uuid());
        let audited = bus.audit_push(actor, "push.test", queue, message_id).await;
        audited.map_err(|e| refused_by_store("push_test", &e))?;
        let (began, sent_at) = (bus.ports.clock.now(), bus.ports.clock.wall_time());
        let envelope = json!({
            "som_version": "1.0.0",
            "message_id": message_id,
            "correlation_id": CorrelationId::from_bytes(bus.random_uuid()),
            "message_type": "storybus.test",
            "timestamp": sent_at.to_rfc3339(),
            "originating_system": {"system_id": "storybus", "system_type": "custom"},
            "topic": "som.storybus.test",
            "payload": {},
        });
        let webhook = Webhook {
            message_id,
            body: envelope.to_string().into(),
            redelivery: None,
            story_epoch: None,
            trace: None,
        };
        let reply = endpoints
            .post(
                target.request(&webhook, sent_at),
                target.timeout.min(TEST_TIMEOUT),
            )
            .await;
        let mut entry = logged(
            &FinishedAttempt {
                message_id,
                began,
                ended: bus.ports.clock.now(),
                reply,
            },
            &target.push.url,
        );
        entry.test = true;
        RingPlaces::new(bus).log(bus, queue, &entry, false).await;
        Ok(entry)
    }
}
