//! The queues in an operator's hands.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use storybus_core::domain::archived::Position;
use storybus_core::domain::blank_takedown::is_blank_takedown;
use storybus_core::domain::delivery::QueueKey;
use storybus_core::domain::flow::{QueueEvents, QueueFlow};
use storybus_core::domain::job::Turn;
use storybus_core::domain::kill_notice::is_kill_notice;
use storybus_core::domain::time::Millis;
use storybus_core::domain::trace::{QueueTrace, QueuedMessage};
use storybus_core::ports::audit::AuditEntry;
use storybus_core::ports::queue_control::{DeadLettering, PeekedMessage, Redelivered, Redelivery};
use storybus_core::ports::{Archive as _, QueueControl, StoreError};
use storybus_protocol::id::{CorrelationId, MessageId, WorkspaceId};

use crate::inner::Inner;
use crate::ports::archive::SqliteArchive;
use crate::ports::audit;
use crate::ports::queues::open::OpenQueue;
use crate::ports::queues::{front, purge, redeliver, trace};
use crate::reader::View;
use crate::rows::{self, Rows as _};
use crate::write::writer::State;

/// [`QueueControl`] on SQLite.
#[derive(Clone)]
pub struct SqliteQueueControl {
    inner: Arc<Inner>,
}

impl SqliteQueueControl {
    pub(crate) fn new(inner: Arc<Inner>) -> Self {
        Self { inner }
    }
}

#[async_trait]
impl QueueControl for SqliteQueueControl {
    async fn redeliver(
        &self,
        key: &QueueKey,
        turn: &Turn,
        mark: &str,
        messages: &[Redelivery],
    ) -> Result<Redelivered, StoreError> {
        let queue = self.inner.registry.queue(key).map(|queue| queue.id());
        let kill = match messages {
            [only] if is_kill_notice(&only.attributes) => Some(only),
            _ => None,
        };
        let mut place = None;
        if let Some(kill) = kill.filter(|kill| rows::place(&kill.position).is_some()) {
            let archive = SqliteArchive::new(Arc::clone(&self.inner), Duration::MAX);
            let found = archive.find(&key.workspace, kill.message_id).await?;
            place = Some(
                found
                    .first()
                    .and_then(|head| rows::place(&head.position))
                    .unwrap_or(-1),
            );
        }
        let step = redeliver::Redeliver::new(queue, key, turn, mark, messages, place)?;
        // A takedown must also work while the disk is too full for publishes.
        if kill.is_some() || messages.iter().all(|it| is_blank_takedown(&it.attributes)) {
            return self.inner.writer.call(move |tx| step.run(tx)).await;
        }
        self.inner.writer.grow(move |tx| step.run(tx)).await
    }

    async fn purge(&self, key: &QueueKey, audit: &AuditEntry) -> Result<Option<u64>, StoreError> {
        let Some(queue) = self.inner.registry.queue(key) else {
            return Ok(None);
        };
        let audit = audit.clone();
        self.inner
            .writer
            .call(move |tx| purge::purge(tx, &queue, &audit))
            .await
    }

    async fn dead_letter(
        &self,
        key: &QueueKey,
        message_id: MessageId,
        entry: &AuditEntry,
    ) -> Result<DeadLettering, StoreError> {
        let Some(queue) = self.inner.registry.queue(key) else {
            return Ok(DeadLettering::NotInQueue);
        };
        let id = queue.id();
        let found = self
            .inner
            .history
            .call(move |view| front::find(view, &queue, message_id));
        let found = match found.await? {
            None => return Ok(DeadLettering::NotInQueue),
            Some(found) if found.receives == 0 => return Ok(DeadLettering::NotReceived),
            Some(found) => found,
        };
        let entry = entry.clone();
        self.inner
            .writer
            .beside(move |tx| audit::write(tx, &entry))
            .await?;
        let give_up = move |state: &mut State| match OpenQueue::new(state, id)? {
            Some(mut queue) => queue.give_up(&found),
            None => Ok(false),
        };
        Ok(match self.inner.writer.decide(give_up).await? {
            true => DeadLettering::Done,
            false => DeadLettering::NotInQueue,
        })
    }

    async fn peek(
        &self,
        key: &QueueKey,
        after: Option<u64>,
        limit: usize,
    ) -> Result<Option<Vec<PeekedMessage>>, StoreError> {
        let Some(queue) = self.inner.registry.queue(key) else {
            return Ok(Some(Vec::new()));
        };
        let workspace = key.workspace.clone();
        let read = move |view: &View<'_>| front::peek(view, &workspace, &queue, after, limit);
        self.inner.history.call(read).await.map(Some)
    }

    async fn waiting_since(&self, key: &QueueKey) -> Result<Option<Millis>, StoreError> {
        let Some(queue) = self.inner.registry.queue(key) else {
            return Ok(None);
        };
        self.inner
            .history
            .call(move |view| front::waiting_since(view, &queue))
            .await
    }

    async fn first_of_group(
        &self,
        key: &QueueKey,
        group: CorrelationId,
    ) -> Result<Option<MessageId>, StoreError> {
        let Some(queue) = self.inner.registry.queue(key) else {
            return Ok(None);
        };
        let find = move |view: &View<'_>| front::first_of_group(view, &queue, *group.as_bytes());
        self.inner.history.call(find).await
    }

    async fn oldest(&self, key: &QueueKey) -> Result<Option<QueuedMessage>, StoreError> {
        let Some(queue) = self.inner.registry.queue(key) else {
            return Ok(None);
        };
        let now = self.inner.clock.now();
        let sql = "SELECT message_id, receives, enqueued_at,
                          CASE WHEN state = 2 AND visible_at > ?3 THEN received_at END FROM queue_message
                   WHERE queue = ?1 AND position >= ?2 AND +state < 3 ORDER BY position LIMIT 1";
        let found = self.inner.history.call(move |view| {
            view.find(sql, [queue.id(), queue.floor(), now.0], |row| {
                Ok(QueuedMessage {
                    message_id: MessageId::from_bytes(row.get(0)?),
                    receive_count: row.get(1)?,
                    enqueued_at: rows::millis(row, 2)?,
                    received_at: row.get::<_, Option<i64>>(3)?.map(Millis),
                })
            })
        });
        found.await
    }

    async fn events(&self, key: &QueueKey) -> Result<QueueEvents, StoreError> {
        let queue = self.inner.registry.queue(key);
        let events = queue.map(|queue| queue.flow().events(self.inner.opened_at));
        Ok(events.unwrap_or_default())
    }

    async fn flow(&self, key: &QueueKey, now: Millis) -> Option<QueueFlow> {
        let queue = self.inner.registry.queue(key)?;
        Some(queue.flow().flow(self.inner.opened_at, now))
    }

    fn holds_archive(&self, key: &QueueKey) -> bool {
        let queue = self.inner.registry.queue(key);
        queue.is_some_and(|queue| self.inner.status.holds_archive(queue.id()))
    }

    async fn trace(
        &self,
        workspace: &WorkspaceId,
        message_id: MessageId,
        publications: &[Position],
    ) -> Result<Vec<QueueTrace>, StoreError> {
        let now = self.inner.clock.now();
        let queues = self.inner.registry.queues_of(workspace);
        let publications: Vec<i64> = publications.iter().filter_map(rows::place).collect();
        self.inner
            .history
            .call(move |view| trace::trace(view, &queues, message_id, &publications, now))
            .await
    }
}
