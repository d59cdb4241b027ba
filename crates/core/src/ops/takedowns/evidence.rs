//! What the queues tell of a takedown that was delivered.
//!
//! No queue keeps acknowledgments. So a takedown counts as acknowledged when it has left its queue,
//! and no purge, deletion or expiry can explain that.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use storybus_protocol::admin::MissingReason;
use storybus_protocol::id::{ConnectionId, MessageId, WorkspaceId};

use crate::bus::Bus;
use crate::domain::delivery::QueueKey;
use crate::domain::open_takedown::TakedownDelivery;
use crate::domain::time::Millis;
use crate::domain::trace::{QueueTrace, TraceState};
use crate::ports::queues::RETENTION;
use crate::ports::{Memo, StoreError};

/// How long SNS may need to deliver a message, and SQS to count it.
/// <https://docs.aws.amazon.com/AWSSimpleQueueService/latest/APIReference/API_GetQueueAttributes.html>
const COUNTS_LAG: Duration = Duration::from_secs(60);
/// How old [a measured age](crate::ports::QueueControl::measured_age) can be.
const MEASURED_AGE_LAG: Duration = Duration::from_secs(6 * 60);

/// The state of a delivery.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    Acknowledged,
    /// It is in the queue, or may be.
    Queued,
    Lost(MissingReason),
}

/// For each consumer of an engine that cannot look into its queues, a time before which all messages
/// have left its queue.
pub(super) type DrainedUntil = HashMap<ConnectionId, Millis>;

/// The traces and deletions of one story's takedowns.
pub(super) struct Evidence<'a> {
    traces: HashMap<MessageId, Vec<QueueTrace>>,
    /// When a dead letter of a message was last deleted for a consumer.
    deletions: HashMap<(ConnectionId, MessageId), Millis>,
    /// `None` if the traces show the messages that wait.
    drained: Option<&'a DrainedUntil>,
    now: Millis,
}

impl Evidence<'_> {
    pub(super) fn outcome(&self, consumer: &ConnectionId, delivery: &TakedownDelivery) -> Outcome {
        let mut traces = self.traces.get(&delivery.message_id).into_iter().flatten();
        let trace = traces.find(|trace| trace.consumer == *consumer);
        let has = |wanted: fn(&TraceState) -> bool| {
            let mut copies = trace.iter().flat_map(|trace| &trace.deliveries);
            copies.any(|copy| copy.redelivery == delivery.redelivery && wanted(&copy.state))
        };
        let deleted_at = self.deletions.get(&(consumer.clone(), delivery.message_id));
        let has_left = self
            .drained
            .is_none_or(|until| until.get(consumer) > Some(&delivery.by));
        if has(|it| matches!(it, TraceState::Waiting | TraceState::InFlight)) {
            Outcome::Queued
        } else if has(|it| matches!(it, TraceState::DeadLettered(_))) {
            Outcome::Lost(MissingReason::DeadLetter)
        } else if has(|it| *it == TraceState::Acknowledged) {
            Outcome::Acknowledged
        } else if deleted_at > Some(&delivery.after) {
            Outcome::Lost(MissingReason::Deleted)
        } else if trace.and_then(|trace| trace.purged_at) > Some(delivery.after) {
            Outcome::Lost(MissingReason::Purged)
        } else if delivery.after.plus(RETENTION) <= self.now {
            Outcome::Lost(MissingReason::Expired)
        } else if has_left {
            Outcome::Acknowledged
        } else {
            Outcome::Queued
        }
    }

    /// The first of these deliveries that has left the queue without an acknowledgment, and how.
    pub(super) fn first_lost(
        &self,
        consumer: &ConnectionId,
        deliveries: &[TakedownDelivery],
    ) -> Option<(TakedownDelivery, MissingReason)> {
        deliveries.iter().find_map(|it| match self.outcome(consumer, it) {
            Outcome::Lost(reason) => Some((it.clone(), reason)),
            Outcome::Acknowledged | Outcome::Queued => None,
        })
    }
}

impl Bus {
    /// Reads the evidence on these deliveries. `drained` must be older, so that a message which leaves
    /// its queue meanwhile is seen in one place or the other.
    pub(super) async fn evidence<'a>(
        &self,
        workspace: &WorkspaceId,
        deliveries: BTreeSet<(ConnectionId, MessageId)>,
        drained: &'a DrainedUntil,
    ) -> Result<Evidence<'a>, StoreError> {
        let sees_waiting = self.ports.capabilities.sees_waiting;
        let mut traces = HashMap::new();
        for id in BTreeSet::from_iter(deliveries.iter().map(|(_, id)| *id)) {
            let mut positions = Vec::new();
            if sees_waiting {
                let archived = self.ports.archive.find(workspace, id).await?;
                positions.extend(archived.into_iter().map(|head| head.position));
            }
            traces.insert(
                id,
                self.ports.queue_control.trace(workspace, id, &positions).await?,
            );
        }
        // After the traces, because a deletion writes its memo first.
        let memos = Vec::from_iter(
            deliveries
                .iter()
                .map(|(to, id)| Memo::deleted_dead_letter(to, *id)),
        );
        let times = match memos.is_empty() {
            true => Vec::new(),
            false => self.ports.memos.get(&Memo::keys(&memos)).await?,
        };
        let deletions = deliveries.into_iter().zip(times);
        let deletions = deletions.filter_map(|(key, at)| Some((key, Millis(at?.parse().ok()?))));
        Ok(Evidence {
            traces,
            deletions: deletions.collect(),
            drained: (!sees_waiting).then_some(drained),
            now: self.ports.clock.now(),
        })
    }

    /// A time before which all messages have left a queue that the engine cannot look into.
    pub(super) async fn drained_until(&self, queue: &QueueKey) -> Result<Option<Millis>, StoreError> {
        let (control, now) = (&self.ports.queue_control, self.ports.clock.now());
        let counts = self.ports.queues.live_counts(queue).await?;
        if counts.visible + counts.in_flight == 0 {
            return Ok(Some(now.minus(COUNTS_LAG)));
        }
        let Some(age) = control.measured_age(queue, now).await else {
            return Ok(None);
        };
        // The age leaves out a message that keeps failing.
        let failing = control
            .oldest(queue)
            .await?
            .map(|it| it.enqueued_at.minus(COUNTS_LAG));
        let until = now.minus(MEASURED_AGE_LAG + age);
        Ok(Some(failing.map_or(until, |failing| failing.min(until))))
    }
}
