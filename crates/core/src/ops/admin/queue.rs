//! How full a consumer's queue is, and emptying it.

use std::time::Duration;

use storybus_protocol::admin::Queue;
use storybus_protocol::id::ConnectionKind;
use storybus_protocol::rights::{ControlQueue, ViewQueue};

use super::connections::{not_found, subject};
use super::refused_by_registry;
use crate::bus::Bus;
use crate::domain::delivery::{QueueCounts, QueueKey};
use crate::domain::refusal::Refusal;
use crate::ops::refused_by_store;
use crate::ops::rights::{Principal, QueueHandle};

/// A queue's counts, which may be a moment old.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueueStatus {
    /// Messages that wait.
    pub visible: u64,
    /// Messages that were received and not settled, or nacked with a delay.
    pub in_flight: u64,
    /// Dead letters.
    pub dead_lettered: u64,
    /// Whether the engine has stopped counting them.
    pub has_more_dead_letters: bool,
    /// Dead letters that have expired lately.
    pub expired_dead_letters: u64,
    /// How long the oldest message that is no dead letter has been in the queue.
    pub oldest_age: Option<Duration>,
    /// In its place, where the engine cannot look into a queue: the age some minutes ago.
    pub measured_age: Option<Duration>,
    /// Where a consumer's program in AWS finds it.
    pub url: Option<String>,
    /// Whether it keeps the archive above its size limit.
    pub holds_archive: bool,
}

impl From<QueueStatus> for Queue {
    fn from(status: QueueStatus) -> Self {
        Self {
            visible: status.visible,
            in_flight: status.in_flight,
            dead_lettered: status.dead_lettered,
            more_dead_letters: status.has_more_dead_letters,
            expired_dead_letters: Some(status.expired_dead_letters).filter(|count| *count > 0),
            oldest_age_seconds: status.oldest_age.or(status.measured_age).map(|age| age.as_secs()),
            queue_url: status.url,
            holds_archive: status.holds_archive,
        }
    }
}

impl Bus {
    /// The counts of a queue.
    pub async fn queue_status(&self, key: &QueueKey) -> Result<QueueStatus, Refusal> {
        let counts = self
            .ports
            .queues
            .counts(key)
            .await
            .map_err(|e| refused_by_store("consumer_queue", &e))?;
        self.queue_status_with(key, counts).await
    }

    /// The same, for a queue whose messages were just counted.
    pub async fn queue_status_with(
        &self,
        key: &QueueKey,
        counts: QueueCounts,
    ) -> Result<QueueStatus, Refusal> {
        let expired = self.ports.dead_letters.expired_lately(key).await;
        let now = self.ports.clock.now();
        let measured_age = match counts.visible + counts.in_flight {
            0 => None,
            _ => self.ports.queue_control.measured_age(key, now).await,
        };
        Ok(QueueStatus {
            visible: counts.visible,
            in_flight: counts.in_flight,
            dead_lettered: counts.dead_lettered,
            has_more_dead_letters: counts.has_more_dead_letters,
            expired_dead_letters: expired.map_err(|e| refused_by_store("consumer_queue", &e))?,
            measured_age,
            oldest_age: counts.oldest_at.map(|at| at.until(now)),
            url: (self.ports.capabilities.queue_url.as_ref()).map(|url| url(&key.consumer)),
            holds_archive: self.ports.queue_control.holds_archive(key),
        })
    }
}

impl QueueHandle<ViewQueue> {
    /// Counts the messages of the queue.
    pub async fn counts(&self) -> Result<QueueStatus, Refusal> {
        self.caller.bus.queue_status(&self.key).await
    }
}

impl QueueHandle<ControlQueue> {
    /// Empties a consumer's queue; its dead letters stay. How many messages went.
    ///
    /// # Errors
    ///
    /// `429 rate.exceeded` if it needs a replay, and too many jobs
    /// are unfinished.
    pub async fn purge(&self) -> Result<u64, Refusal> {
        let Principal { bus, actor, .. } = &self.caller;

        let entry = bus.audit_entry(
            actor,
            "consumer.purge",
            subject(&self.consumer),
            serde_json::json!({}),
        );

        bus.replay_behind_purge(actor, &self.workspace, &self.key, entry.at)
            .await?;
        let purged = bus.ports.queue_control.purge(&self.key, &entry).await;
        purged
            .map_err(|e| refused_by_registry("consumer_purge", &e))?
            .ok_or_else(|| not_found(ConnectionKind::Consumer))
    }
}
