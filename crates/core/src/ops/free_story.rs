//! FREE A STORY: one message becomes a dead letter, so that the later ones of its story go on.

use serde_json::json;
use storybus_protocol::admin::DeadLetterOrder;
use storybus_protocol::id::{MessageId, Parsed};
use storybus_protocol::rights::Redeliver;
use storybus_protocol::rule;

use super::admin::Actor;
use super::push::{Order, check_self_service};
use super::refused_by_store;
use crate::bus::Bus;
use crate::domain::archived::Head;
use crate::domain::connection::{Connection, Role};
use crate::domain::delivery::QueueKey;
use crate::domain::envelope::read_takedown;
use crate::domain::record::RecordKey;
use crate::domain::refusal::{Refusal, RefusalKind};
use crate::ops::rights::{Principal, QueueHandle};
use crate::ports::queue_control::DeadLettering;

fn not_found(why: &str) -> Refusal {
    Refusal::policy(RefusalKind::NotFound, rule::MESSAGE_NOT_FOUND, why)
}

fn not_in_queue() -> Refusal {
    not_found(
        "this message is not in the consumer's queue: it was acknowledged, or was never put there; check the id",
    )
}

fn not_received(first: Option<MessageId>) -> Refusal {
    let advice = match first {
        Some(first) => {
            format!("it waits behind {first}, so repeat the request with that id if that message fails")
        }
        None => "its trace says which message it waits behind".to_owned(),
    };
    not_found(&format!(
        "the consumer has not received this message yet, so it has not failed; {advice}"
    ))
}

impl Bus {
    /// Returns whether it is a dead letter now.
    async fn dead_letter_pulled(
        &self,
        actor: &Actor,
        consumer: &Connection,
        queue: &QueueKey,
        message_id: MessageId,
    ) -> Result<bool, Refusal> {
        let has_reader = matches!(&consumer.role, Role::Consumer(role) if role.reader_role_arn.is_some());
        if has_reader && self.ports.capabilities.queue_url.is_some() {
            let why = "this consumer reads SQS itself, so the bus never sees its receives and cannot take one message out; \
                       let its program delete the message, or lower its max_receives";
            return Err(Refusal::request_invalid("", why));
        }
        if !self.ports.capabilities.sees_waiting {
            self.require_possible_receive(consumer, queue, message_id).await?;
        }
        let subject = vec![
            queue.workspace.to_string(),
            queue.consumer.to_string(),
            message_id.to_string(),
        ];
        let entry = self.audit_entry(actor, "message.dead_letter", subject, json!({}));
        let made = self
            .ports
            .queue_control
            .dead_letter(queue, message_id, &entry)
            .await;
        match made.map_err(|e| refused_by_store("message_dead_letter", &e))? {
            DeadLettering::Done => Ok(true),
            DeadLettering::Ordered => Ok(false),
            DeadLettering::NotReceived => {
                let head = self.archived_head(queue, message_id).await?;
                let first = self.first_of_its_group(queue, head.as_ref()).await?;
                Err(not_received(first.filter(|first| *first != message_id)))
            }
            DeadLettering::NotInQueue => Err(not_in_queue()),
        }
    }

    /// For an engine that cannot look into its queues: refuses a message that the consumer cannot have
    /// received, as far as the bus can tell. It keeps a mistaken id from looking like a success.
    async fn require_possible_receive(
        &self,
        consumer: &Connection,
        queue: &QueueKey,
        message_id: MessageId,
    ) -> Result<(), Refusal> {
        let seen = self.ports.queue_control.was_seen_again(queue, message_id).await;
        if seen.map_err(|e| refused_by_store("message_dead_letter", &e))? {
            return Ok(());
        }
        let head = self.archived_head(queue, message_id).await?;
        let first = self.first_of_its_group(queue, head.as_ref()).await?;
        if first == Some(message_id) {
            return Ok(());
        }
        let may_be_queued = self
            .may_be_queued(consumer, queue, message_id, head.as_ref())
            .await;
        if !may_be_queued? {
            return Err(not_in_queue());
        }
        match first {
            Some(_) => Err(not_received(first)),
            None => Ok(()),
        }
    }

    async fn archived_head(&self, queue: &QueueKey, message_id: MessageId) -> Result<Option<Head>, Refusal> {
        let found = self.ports.archive.find(&queue.workspace, message_id).await;
        Ok(found
            .map_err(|e| refused_by_store("message_dead_letter", &e))?
            .into_iter()
            .next())
    }

    /// Whether the topic may have put a message into this queue, and that copy is no dead letter.
    async fn may_be_queued(
        &self,
        consumer: &Connection,
        queue: &QueueKey,
        message_id: MessageId,
        head: Option<&Head>,
    ) -> Result<bool, Refusal> {
        let refused = |e| refused_by_store("message_dead_letter", &e);
        let Some(head) = head else {
            let key = RecordKey {
                workspace: queue.workspace.clone(),
                message_id,
            };
            let reading = self.ports.ledger.read(&key, None, self.ports.clock.now()).await;
            return Ok(reading.map_err(refused)?.record.is_some());
        };
        let recipients = self
            .kill_recipients(&queue.workspace, head)
            .await
            .map_err(refused)?;
        let was_routed = consumer.took(head, self.ports.capabilities.filter_settles_in) != Some(false);
        let letters = self.dead_letters_of(queue, message_id).await?;
        let is_replayed = |mark: &str| mark.starts_with("replay:");
        Ok((was_routed || recipients.contains(&consumer.id))
            && letters
                .iter()
                .all(|letter| letter.redelivery.as_deref().is_some_and(is_replayed)))
    }

    /// The message of the same group that is first in the queue, as far as the engine knows.
    async fn first_of_its_group(
        &self,
        queue: &QueueKey,
        head: Option<&Head>,
    ) -> Result<Option<MessageId>, Refusal> {
        let Some(group) = head.and_then(|head| head.attributes.correlation_id.parse().ok()) else {
            return Ok(None);
        };
        let first = self.ports.queue_control.first_of_group(queue, group).await;
        first.map_err(|e| refused_by_store("message_dead_letter", &e))
    }
}

impl QueueHandle<Redeliver> {
    /// Makes a message that a consumer has received and not settled a dead letter. Repeated, it changes
    /// nothing.
    ///
    /// # Errors
    ///
    /// `404`, with `message.not_found` unless the message is in the queue and was received;
    /// `400 request.invalid` for a consumer that reads SQS itself; `403 consumer.self_service_disabled`.
    pub async fn message_dead_letter(&self, message: Parsed<MessageId>) -> Result<DeadLetterOrder, Refusal> {
        let Principal { bus, actor, .. } = &self.caller;
        let (consumer, queue) = (&self.consumer, &self.key);
        check_self_service(actor, consumer)?;

        let message_id = message.map_err(|_| not_in_queue())?;
        let made = match consumer.push() {
            Some(_) => {
                let placed = self.push_order(message, Order::DeadLetter);
                placed.await.map(|()| false)
            }
            None => bus.dead_letter_pulled(actor, consumer, queue, message_id).await,
        };
        let done = match made {
            Err(refusal)
                if refusal.kind == RefusalKind::NotFound
                    && !bus.dead_letters_of(queue, message_id).await?.is_empty() =>
            {
                true
            }
            made => made?,
        };
        // The order stands, so a failure of this read must not refuse it.
        let message = bus
            .message_find(&queue.workspace, message_id)
            .await
            .ok()
            .flatten();
        let takedown = message.and_then(|it| read_takedown(&it.head.attributes, &it.body));
        Ok(DeadLetterOrder { done, takedown })
    }
}
