//! HEALTH: which consumers and producers need attention, and why.

mod diagnose;
mod dismissal;
mod evidence;
mod failing;
mod open_refusals;
mod published_snapshots;
mod refusal_scan;
mod refused_snapshots;
mod rhythm;
mod sampler;
mod traffic;

use futures::future::try_join_all;
use storybus_protocol::health::{Health, Oldest, ProducerHealth};

use super::admin::{Page, QueueStatus};
use super::refused_by_store;
use crate::bus::Bus;
use crate::domain::connection::{Connection, Role};
use crate::domain::delivery::QueueKey;
use crate::domain::refusal::Refusal;

pub(super) use dismissal::EndedRefusals;
pub(crate) use evidence::Call;
pub use evidence::DEPTH_HISTORY;
pub use refused_snapshots::{RefusedKill, RefusedStory, RefusedStoryScope};
pub use rhythm::Rhythm;
pub use sampler::{ALARM_AGE, ConsumerDeadLetters, HealthAlerts};
pub use traffic::{TRAFFIC_HISTORY, TRAFFIC_STEP, Traffic, TrafficStep};

/// The most consumers of a page: each may have 180 samples.
const MAX_PAGE: usize = 200;

impl Bus {
    /// The health of up to `limit` consumers of a workspace after the id `after`.
    ///
    /// # Errors
    ///
    /// `404 tenant.not_found`; `400 request.invalid` at `/after`.
    pub(crate) async fn health_list(
        &self,
        tenant: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Page<Health>, Refusal> {
        let page = self.consumer_list(tenant, after, limit.min(MAX_PAGE)).await?;
        let mut entries = Vec::with_capacity(page.entries.len());
        for consumers in page.entries.chunks(evidence::AT_ONCE) {
            entries.extend(try_join_all(consumers.iter().map(|c| self.health_of(c))).await?);
        }
        Ok(Page {
            entries,
            next: page.next,
        })
    }

    /// The health of up to `limit` producers of a workspace after the id `after`.
    ///
    /// # Errors
    ///
    /// `404 tenant.not_found`; `400 request.invalid` at `/after`.
    pub(crate) async fn producer_health_list(
        &self,
        tenant: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Page<ProducerHealth>, Refusal> {
        let workspace = self.tenant_get(tenant).await?.id;
        let page = self.producer_list(tenant, after, limit).await?;
        let traffic = self.traffic(&[&workspace]).await?.pop().unwrap_or_default();
        let now = self.ports.clock.now();
        let entries = page.entries.iter().map(|it| traffic.producer_health(it, now));
        Ok(Page {
            entries: entries.collect(),
            next: page.next,
        })
    }

    /// The health of a consumer.
    ///
    /// # Errors
    ///
    /// `503 bus.unavailable`.
    pub(crate) async fn health_of(&self, connection: &Connection) -> Result<Health, Refusal> {
        let key = QueueKey {
            workspace: connection.workspace.clone().ok_or_else(Refusal::internal)?,
            consumer: connection.id.clone(),
        };
        let queue = self.queue_status(&key).await?;
        self.health_with(connection, key, queue).await
    }

    /// The same, for a queue that was just counted.
    async fn health_with(
        &self,
        connection: &Connection,
        key: QueueKey,
        queue: QueueStatus,
    ) -> Result<Health, Refusal> {
        let Role::Consumer(consumer) = &connection.role else {
            return Err(Refusal::internal());
        };
        let refused = |e| refused_by_store("health", &e);
        let control = &self.ports.queue_control;
        let evidence = self.evidence(&connection.id).await.map_err(refused)?;
        let mut front = diagnose::QueueFront::default();
        let is_pulled = consumer.push.is_none();
        if queue.oldest_age.is_some() || (is_pulled && queue.visible + queue.in_flight > 0) {
            front.oldest = control.oldest(&key).await.map_err(refused)?;
        }
        if is_pulled && queue.visible > 0 && queue.in_flight > 0 {
            front.waiting_since = control.waiting_since(&key).await.map_err(refused)?;
        }
        let endpoint = self.endpoint_of(connection).await.map_err(refused)?;
        let mut push = endpoint.as_ref().map(|endpoint| self.status_of(endpoint));
        if let Some(push) = &mut push {
            push.concurrency_limit = self.concurrency_limit(connection).await.map_err(refused)?;
        }
        let (pushed, now) = (endpoint.as_ref().zip(push.as_ref()), self.ports.clock.now());
        let failing = match &endpoint {
            Some(endpoint) => match endpoint.oldest_failing(now) {
                Some((id, _)) => self
                    .failing_push(connection, &key, endpoint, id)
                    .await
                    .map_err(refused)?,
                None => None,
            },
            None => (front.oldest).and_then(|oldest| failing::pulled(connection, &oldest, &evidence, now)),
        };
        front.pattern = failing.as_ref().map(|message| message.pattern);
        let diagnosis = diagnose::consumer(connection, consumer, &queue, front, &evidence, pushed, now);
        Ok(Health {
            problems: diagnosis.problems,
            behind: diagnosis.is_behind,
            push,
            client_id: key.consumer,
            tenant: key.workspace,
            name: connection.name.clone(),
            queue: queue.into(),
            last_receive_at: evidence.received_at.max(evidence.released_at),
            last_acknowledge_at: evidence.acknowledged_at,
            depth: evidence.depth,
            oldest: front.oldest.map(|oldest| Oldest {
                message_id: oldest.message_id,
                receive_count: oldest.receive_count,
            }),
            failing,
        })
    }
}
