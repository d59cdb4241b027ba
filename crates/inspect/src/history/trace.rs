//! Where a message is: accepted, archived, and delivered to each consumer.

use std::collections::HashMap;
use std::time::Duration;

use storybus_core::domain::archived::{Head, Position};
use storybus_core::domain::blank_takedown::is_blank_takedown;
use storybus_core::domain::connection::{Connection, Workspace};
use storybus_core::domain::envelope::read_takedown;
use storybus_core::domain::record::{Record, RecordKey, RecordState};
use storybus_core::domain::refusal::Refusal;
use storybus_core::domain::time::Millis;
use storybus_core::domain::trace::{QueueTrace, Trace, TraceState};
use storybus_core::ops::lookup::message_not_found;
use storybus_core::ops::{Caller, refused_by_store};
use storybus_core::ports::Memo;
use storybus_core::ports::queues::RETENTION;
use storybus_core::ports::snapshots::unless_damaged;
use storybus_protocol::admin::{ConsumerTrace, Delivery, DeliveryState, MessageTrace};
use storybus_protocol::answer::MessageState;
use storybus_protocol::id::{ConnectionId, MessageId, Parsed, WorkspaceId};
use storybus_protocol::rights::ViewQueue;

use crate::reader::Reader;

/// Removes the consumers' names, reasons and filters, and the ids of other messages.
pub(crate) fn anonymize_consumers(trace: &mut MessageTrace) {
    trace.failing.clear();
    for consumer in &mut trace.consumers {
        consumer.name.clear();
        consumer.failing = None;
        for delivery in &mut consumer.deliveries {
            delivery.reason = None;
            delivery.excluded_by = None;
            delivery.waits_behind = None;
            delivery.replayed_by = None;
        }
    }
}

/// The consumers of a workspace, read once for the traces of many messages.
pub(super) struct Audience {
    pub(super) workspace: WorkspaceId,
    pub(super) consumers: Vec<Connection>,
    /// Those of which an operator has deleted dead letters.
    with_deletions: Vec<ConnectionId>,
}

/// What the queues of an audience know of one message.
pub(super) struct QueueStates {
    traces: HashMap<ConnectionId, QueueTrace>,
    /// The consumers whose dead letter of it was deleted.
    deleted: Vec<ConnectionId>,
    /// Of an erased story's kill: the consumers that got it, whatever their filters.
    kill_recipients: Vec<ConnectionId>,
}

impl QueueStates {
    /// The traces of one consumer, as if its queue were empty.
    pub(super) fn without_deliveries(&self, consumer: &ConnectionId) -> Self {
        let emptied = self.traces.get(consumer).map(|trace| QueueTrace {
            consumer: consumer.clone(),
            deliveries: Vec::new(),
            purged_at: trace.purged_at,
        });
        Self {
            traces: emptied
                .into_iter()
                .map(|trace| (consumer.clone(), trace))
                .collect(),
            deleted: self.deleted.clone(),
            kill_recipients: self.kill_recipients.clone(),
        }
    }
}

impl Reader {
    /// Traces a message, and returns its first place in the archive.
    ///
    /// # Errors
    ///
    /// `404 message.not_found`.
    pub(crate) async fn message_trace(
        &self,
        tenant: &Workspace,
        message_id: Parsed<MessageId>,
    ) -> Result<(MessageTrace, Option<Head>), Refusal> {
        let workspace = tenant.id.clone();
        let message_id = message_id.map_err(|_| message_not_found())?;
        let key = RecordKey {
            workspace: workspace.clone(),
            message_id,
        };
        let now = self.ports().clock.now();
        let refused = |e| refused_by_store("message_way", &e);
        let record = self
            .ports()
            .ledger
            .read(&key, None, now)
            .await
            .map_err(refused)?
            .record;
        let mut heads = self
            .ports()
            .archive
            .find(&workspace, message_id)
            .await
            .map_err(refused)?;
        let positions: Vec<_> = heads.iter().map(|head| head.position.clone()).collect();
        // a message that was published twice has the later time, as its record has
        let published_at = heads.last().map(|head| head.published_at);
        let head = (!heads.is_empty()).then(|| heads.swap_remove(0));
        let producer = match (&record, &head) {
            (Some(record), _) => record.producer.clone(),
            (None, Some(head)) => head.attributes.producer_id.clone(),
            (None, None) => return Err(message_not_found()),
        };
        let audience = self.audience(workspace).await?;
        let mut consumers = self
            .deliveries(&audience, message_id, &positions, head.as_ref())
            .await?;
        if let Some(head) = &head {
            self.explain(&audience, head, &mut consumers)
                .await
                .map_err(refused)?;
            self.name_replays(&audience, head, &mut consumers).await?;
        }
        let mut takedown = None;
        if let Some(head) = head.as_ref().filter(|head| head.attributes.is_snapshot()) {
            let read = self
                .ports()
                .archive
                .get(&audience.workspace, &head.position)
                .await;
            let snapshot = unless_damaged(read).map_err(refused)?;
            takedown = snapshot.and_then(|it| read_takedown(&head.attributes, &it.body));
        }
        let trace = MessageTrace {
            message_id,
            state: state(record.as_ref(), head.as_ref()),
            interrupted: head.is_none()
                && record
                    .as_ref()
                    .is_some_and(|r| r.is_left_over(now, self.settings().window)),
            recorded_at: record.as_ref().map(|r| r.recorded_at),
            published_at: published_at.or(record.and_then(|r| r.published_at)),
            archived: head.is_some(),
            message_type: head.as_ref().map(|head| head.attributes.message_type.clone()),
            correlation_id: head.as_ref().map(|head| head.attributes.correlation_id.clone()),
            story_id: head.as_ref().and_then(|head| head.about.story_id.clone()),
            producer_id: producer,
            failing: consumers.iter().filter_map(|it| it.failing.clone()).collect(),
            consumers,
            takedown,
        };
        Ok((trace, head))
    }

    /// Whether a message is known to have entered this consumer's queue.
    pub(crate) async fn was_queued_for(
        &self,
        caller: &Caller,
        trace: &MessageTrace,
        head: Option<&Head>,
    ) -> Result<bool, Refusal> {
        let (client, settles_in) = (&caller.connection, self.ports().capabilities.filter_settles_in);
        let own = trace.consumers.iter().filter(|it| it.client_id == client.id);
        let is_seen = own
            .flat_map(|it| &it.deliveries)
            .any(|it| it.receive_count.is_some());
        let was_routed = head.is_some_and(|head| client.took(head, settles_in) == Some(true));
        if is_seen || was_routed {
            return Ok(true);
        }
        // SQS does not show what a replay has delivered.
        let queue = self
            .host
            .queue(caller.workspace.id.as_str(), client.id.as_str(), ViewQueue)
            .await?;
        Ok(!queue.push_attempt_list(Some(trace.message_id)).await?.is_empty())
    }

    pub(super) async fn audience(&self, workspace: WorkspaceId) -> Result<Audience, Refusal> {
        let consumers = self.consumers_of(&workspace).await?;
        let ids: Vec<_> = consumers.iter().map(|consumer| consumer.id.clone()).collect();
        Ok(Audience {
            with_deletions: self.with_deleted(&ids, None).await?,
            workspace,
            consumers,
        })
    }

    /// Those consumers whose dead letter of this message, or of any, was deleted.
    async fn with_deleted(
        &self,
        consumers: &[ConnectionId],
        message: Option<MessageId>,
    ) -> Result<Vec<ConnectionId>, Refusal> {
        let marks = consumers.iter().map(|id| match message {
            Some(message) => Memo::deleted_dead_letter(id, message),
            None => Memo::any_deleted_dead_letter(id),
        });
        let keys = Memo::keys(&Vec::from_iter(marks));
        let memos = self
            .ports()
            .memos
            .get(&keys)
            .await
            .map_err(|e| refused_by_store("message_way", &e))?;
        Ok(consumers
            .iter()
            .zip(memos)
            .filter_map(|(id, memo)| memo.map(|_| id.clone()))
            .collect())
    }

    /// The state of a message at each consumer.
    pub(super) async fn deliveries(
        &self,
        audience: &Audience,
        message_id: MessageId,
        publications: &[Position],
        head: Option<&Head>,
    ) -> Result<Vec<ConsumerTrace>, Refusal> {
        let queues = self
            .queue_states(audience, message_id, publications, head)
            .await?;
        Ok(audience
            .consumers
            .iter()
            .map(|consumer| self.consumer_trace(&queues, consumer, head))
            .collect())
    }

    pub(super) async fn queue_states(
        &self,
        audience: &Audience,
        message_id: MessageId,
        publications: &[Position],
        head: Option<&Head>,
    ) -> Result<QueueStates, Refusal> {
        let traces = self
            .ports()
            .queue_control
            .trace(&audience.workspace, message_id, publications)
            .await;
        let traces = traces.map_err(|e| refused_by_store("message_way", &e))?;
        let traces = traces
            .into_iter()
            .map(|trace| (trace.consumer.clone(), trace))
            .collect();
        let deleted = self
            .with_deleted(&audience.with_deletions, Some(message_id))
            .await?;
        let kill_recipients = match head {
            Some(head) => self.kill_recipients(&audience.workspace, head).await,
            None => Ok(Vec::new()),
        };
        Ok(QueueStates {
            traces,
            deleted,
            kill_recipients: kill_recipients.map_err(|e| refused_by_store("message_way", &e))?,
        })
    }

    pub(super) fn consumer_trace(
        &self,
        queues: &QueueStates,
        consumer: &Connection,
        head: Option<&Head>,
    ) -> ConsumerTrace {
        let settles_in = self.ports().capabilities.filter_settles_in;
        self.trace_by_filter(queues, consumer, head, settles_in)
    }

    /// The trace of a message that a replay has selected at `at`. A replay does not pass the topic, so a
    /// changed filter applies to it at once.
    pub(super) fn replay_trace(
        &self,
        queues: &QueueStates,
        consumer: &Connection,
        head: &Head,
        at: Millis,
    ) -> ConsumerTrace {
        // A job that begins during a purge waits for its end.
        let purged_at = queues.traces.get(&consumer.id).and_then(|it| it.purged_at);
        let purge_end = purged_at
            .filter(|purged_at| *purged_at <= at)
            .map(|it| it.plus(self.ports().capabilities.purge_lasts));
        let again = Head {
            published_at: purge_end.map_or(at, |end| end.max(at)),
            ..head.clone()
        };
        self.trace_by_filter(queues, consumer, Some(&again), Duration::ZERO)
    }

    fn trace_by_filter(
        &self,
        queues: &QueueStates,
        consumer: &Connection,
        head: Option<&Head>,
        settles_in: Duration,
    ) -> ConsumerTrace {
        let QueueStates {
            traces,
            deleted,
            kill_recipients,
        } = queues;
        let now = self.ports().clock.now();
        let trace = traces.get(&consumer.id);
        let purge_ends_at = (trace.and_then(|trace| trace.purged_at))
            .map(|at| at.plus(self.ports().capabilities.purge_lasts));
        let met_purge = head
            .zip(purge_ends_at)
            .is_some_and(|(head, end)| head.published_at < end);
        let left_as = match self.ports().capabilities.sees_waiting {
            _ if deleted.contains(&consumer.id) => Delivery::new(DeliveryState::Gone),
            _ if met_purge => Delivery {
                may_be_purged: true,
                ..Delivery::new(DeliveryState::Gone)
            },
            true => Delivery::new(DeliveryState::Acknowledged),
            false => Delivery::new(DeliveryState::Delivered),
        };
        let is_seen = trace.is_some_and(|trace| !trace.deliveries.is_empty());
        let routed = head.map(|head| match !is_seen && kill_recipients.contains(&consumer.id) {
            true => (head, Some(true)),
            // No filter decides on a blank takedown, so only a queue can tell who has had it.
            false if !is_seen && is_blank_takedown(&head.attributes) => (head, None),
            false => (head, consumer.took(head, settles_in)),
        });
        trace_for(consumer, trace, routed, now, left_as)
    }
}

/// What became of the publication. What is in the archive was published, marked or not.
fn state(record: Option<&Record>, head: Option<&Head>) -> MessageState {
    match (record.map(|r| r.state), head) {
        (_, Some(_)) | (Some(RecordState::Published), None) => MessageState::Published,
        (Some(RecordState::Superseded), None) => MessageState::Superseded,
        (Some(RecordState::Recorded) | None, None) => MessageState::InFlight,
    }
}

/// `routed` is the message, and whether it was put into the queue, if that is known.
/// `left_as` is the delivery of a message that was put into the queue and is not seen there.
fn trace_for(
    consumer: &Connection,
    trace: Option<&QueueTrace>,
    routed: Option<(&Head, Option<bool>)>,
    now: Millis,
    left_as: Delivery,
) -> ConsumerTrace {
    let mut deliveries: Vec<Delivery> = trace
        .into_iter()
        .flat_map(|trace| trace.deliveries.iter().map(seen))
        .collect();
    let purged_at = trace.and_then(|trace| trace.purged_at);
    if let Some((head, took)) = routed
        && let Some(state) = unseen(&deliveries, head, took, purged_at, now)
    {
        let delivery = match state {
            DeliveryState::Acknowledged => left_as,
            state => Delivery::new(state),
        };
        deliveries.insert(0, delivery);
    }
    ConsumerTrace {
        client_id: consumer.id.clone(),
        name: consumer.name.clone(),
        deliveries,
        failing: None,
    }
}

fn seen(trace: &Trace) -> Delivery {
    let (state, reason) = match &trace.state {
        TraceState::Waiting => (DeliveryState::Waiting, None),
        TraceState::InFlight => (DeliveryState::InFlight, None),
        TraceState::Acknowledged => (DeliveryState::Acknowledged, None),
        TraceState::DeadLettered(cause) => (
            DeliveryState::DeadLettered,
            Some(cause.in_words(trace.receive_count)),
        ),
    };
    Delivery {
        receive_count: Some(trace.receive_count),
        at: trace.at,
        reason,
        redelivery: trace.redelivery.clone(),
        ..Delivery::new(state)
    }
}

/// What became of the first delivery when the queue does not know it any more. A queue keeps what was acknowledged only for a
/// moment, so what was routed to it and has left it was acknowledged, unless it may have left in another way.
fn unseen(
    seen: &[Delivery],
    head: &Head,
    took: Option<bool>,
    purged_at: Option<Millis>,
    now: Millis,
) -> Option<DeliveryState> {
    let redriven = |delivery: &Delivery| {
        delivery
            .redelivery
            .as_ref()
            .is_none_or(|mark| mark.starts_with("redrive:"))
    };
    if seen.iter().any(redriven) {
        return None;
    }
    if took == Some(false) {
        return seen.is_empty().then_some(DeliveryState::NotRouted);
    }
    let purged = purged_at.is_some_and(|at| at >= head.published_at);
    Some(
        if purged || took.is_none() || head.published_at.until(now) >= RETENTION {
            DeliveryState::Gone
        } else {
            DeliveryState::Acknowledged
        },
    )
}
