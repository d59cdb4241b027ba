//! Queues in an operator's hands.

use async_trait::async_trait;
use storybus_core::domain::archived::Position;
use storybus_core::domain::delivery::QueueKey;
use storybus_core::domain::flow::{FlowRecorder, QueueEvents, QueueFlow};
use storybus_core::domain::job::Turn;
use storybus_core::domain::record::StoryKey;
use storybus_core::domain::time::Millis;
use storybus_core::domain::trace::{QueueTrace, QueuedMessage};
use storybus_core::ports::audit::AuditEntry;
use storybus_core::ports::queue_control::{DeadLettering, PeekedMessage, Redelivered, Redelivery};
use storybus_core::ports::{QueueControl, StoreError};
use storybus_protocol::id::{CorrelationId, MessageId, WorkspaceId};

use super::Memory;
use super::snapshots::story_of;

impl Memory {
    /// Loses the traffic of all queues, as a bus on one machine does when it restarts.
    pub fn forget_traffic(&self) {
        let now = self.clock.now();
        for queue in self.lock().queues.values_mut() {
            queue.flow = FlowRecorder::default();
            queue.restarted_at = now;
        }
    }
}

#[async_trait]
impl QueueControl for Memory {
    async fn redeliver(
        &self,
        queue: &QueueKey,
        turn: &Turn,
        mark: &str,
        messages: &[Redelivery],
    ) -> Result<Redelivered, StoreError> {
        let now = self.clock.now();
        {
            let mut state = self.lock();
            if !state.has_turn(turn) {
                return Ok(Redelivered::Overtaken);
            }
            let first = state.number();
            state.next += messages.len() as u64;
            let is_replaced = |message: &Redelivery| {
                story_of(&message.position).is_some_and(|digest| {
                    let last = state.snapshot(
                        &StoryKey {
                            workspace: queue.workspace.clone(),
                            digest,
                        },
                        now,
                    );
                    state.snapshot_lag.is_none()
                        && turn.last_phase_step.is_none()
                        && last.is_none_or(|last| last.head.position != message.position)
                })
            };
            let messages: Vec<_> = messages
                .iter()
                .filter(|message| {
                    !is_replaced(message)
                        && !state
                            .erased
                            .contains(&(queue.workspace.clone(), message.message_id))
                })
                .collect();
            let Some(queue) = state.queues.get_mut(queue) else {
                return Ok(Redelivered::NoQueue);
            };
            for (message, into) in messages.iter().zip(first..) {
                let is_new = match (turn.last_phase_step, story_of(&message.position)) {
                    (Some(step), _) => (queue.delivered_snapshots)
                        .insert((turn.job.clone(), format!("{step} {}", message.message_id))),
                    (None, Some(_)) => {
                        (queue.delivered_snapshots).insert((turn.job.clone(), message.position.0.clone()))
                    }
                    (None, None) => queue.is_new(&turn.job, message.position.0.parse().ok()),
                };
                if is_new {
                    queue.push_again(into, message, mark, now);
                }
            }
        }
        self.changed();
        Ok(Redelivered::Done)
    }

    async fn purge(&self, queue: &QueueKey, audit: &AuditEntry) -> Result<Option<u64>, StoreError> {
        let now = self.clock.now();
        let purged = {
            let mut state = self.lock();
            let Some(queue) = state.queues.get_mut(queue) else {
                return Ok(None);
            };
            let purged = queue.purge(now);
            state.audit.push(audit.clone());
            purged
        };
        self.changed();
        Ok(Some(purged))
    }

    async fn dead_letter(
        &self,
        queue: &QueueKey,
        message_id: MessageId,
        audit: &AuditEntry,
    ) -> Result<DeadLettering, StoreError> {
        let now = self.clock.now();
        let made = {
            let mut state = self.lock();
            let queue = state.queues.get_mut(queue);
            let made = queue.map_or(DeadLettering::NotInQueue, |queue| queue.give_up(message_id, now));
            if made == DeadLettering::Done {
                state.audit.push(audit.clone());
            }
            made
        };
        self.changed();
        Ok(made)
    }

    async fn purged_at(&self, queue: &QueueKey) -> Result<Option<Millis>, StoreError> {
        Ok(self.lock().queues.get(queue).and_then(|queue| queue.purged_at))
    }

    async fn peek(
        &self,
        queue: &QueueKey,
        after: Option<u64>,
        limit: usize,
    ) -> Result<Option<Vec<PeekedMessage>>, StoreError> {
        let now = self.clock.now();
        let found = self
            .lock()
            .queues
            .get_mut(queue)
            .map(|queue| queue.peek(after, limit, now));
        Ok(Some(found.unwrap_or_default()))
    }

    async fn waiting_since(&self, queue: &QueueKey) -> Result<Option<Millis>, StoreError> {
        let now = self.clock.now();
        Ok(self
            .lock()
            .queues
            .get_mut(queue)
            .and_then(|queue| queue.waiting_since(now)))
    }

    async fn events(&self, queue: &QueueKey) -> Result<QueueEvents, StoreError> {
        let state = self.lock();
        let events = state.queues.get(queue).map(|it| it.flow.events(it.restarted_at));
        Ok(events.unwrap_or_default())
    }

    async fn flow(&self, queue: &QueueKey, now: Millis) -> Option<QueueFlow> {
        let state = self.lock();
        state
            .queues
            .get(queue)
            .map(|it| it.flow.flow(it.restarted_at, now))
    }

    async fn first_of_group(
        &self,
        queue: &QueueKey,
        group: CorrelationId,
    ) -> Result<Option<MessageId>, StoreError> {
        let now = self.clock.now();
        Ok(self
            .lock()
            .queues
            .get_mut(queue)
            .and_then(|queue| queue.first_of_group(group, now)))
    }

    async fn oldest(&self, queue: &QueueKey) -> Result<Option<QueuedMessage>, StoreError> {
        let now = self.clock.now();
        Ok(self
            .lock()
            .queues
            .get_mut(queue)
            .and_then(|queue| queue.oldest(now)))
    }

    async fn trace(
        &self,
        workspace: &WorkspaceId,
        message_id: MessageId,
        _publications: &[Position],
    ) -> Result<Vec<QueueTrace>, StoreError> {
        let now = self.clock.now();
        let mut state = self.lock();
        let of_workspace = state
            .queues
            .iter_mut()
            .filter(|(key, _)| key.workspace == *workspace);
        Ok(of_workspace
            .map(|(key, queue)| queue.trace(&key.consumer, message_id, now))
            .collect())
    }
}
