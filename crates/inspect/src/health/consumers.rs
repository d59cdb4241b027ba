//! Gathers the evidence about consumers.

use futures::future::try_join_all;
use storybus_core::domain::connection::{Connection, Role, Workspace};
use storybus_core::domain::delivery::QueueKey;
use storybus_core::domain::refusal::Refusal;
use storybus_core::ops::admin::{Page, QueueStatus};
use storybus_core::ops::refused_by_store;
use storybus_protocol::demo::{DEMO_CONSUMERS, DEMO_WORKSPACE};
use storybus_protocol::finding::{FindingCause, Subject};
use storybus_protocol::health::{Health, Oldest};

use super::diagnose::{ConsumerEvidence, diagnose};
use super::outcomes::DeliveryOutcomes;
use super::stall::QueueFront;
use super::{evidence, failing};
use crate::reader::Reader;

/// The most consumers of a page: each may have 180 samples.
pub(super) const MOST_CONSUMERS: usize = 200;

impl Reader {
    /// The health of up to `limit` consumers of a workspace after the id `after`.
    ///
    /// # Errors
    ///
    /// `400 request.invalid` at `/after`.
    pub(crate) async fn health_list(
        &self,
        tenant: &Workspace,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Page<Health>, Refusal> {
        let page = self
            .registry_of(tenant)?
            .consumer_list(after, limit.min(MOST_CONSUMERS))
            .await?;
        let mut entries = Vec::with_capacity(page.entries.len());
        for consumers in page.entries.chunks(evidence::AT_ONCE) {
            entries.extend(try_join_all(consumers.iter().map(|c| self.queue_health(c))).await?);
        }
        self.add_missing_takedowns(&tenant.id, &mut entries).await?;
        Ok(Page {
            entries,
            next: page.next,
        })
    }

    /// The health of a consumer.
    ///
    /// # Errors
    ///
    /// `503 bus.unavailable`.
    pub(crate) async fn health_of(&self, connection: &Connection) -> Result<Health, Refusal> {
        let mut health = self.queue_health(connection).await?;
        let workspace = health.tenant.clone();
        self.add_missing_takedowns(&workspace, std::slice::from_mut(&mut health))
            .await?;
        Ok(health)
    }

    /// The same without its missing takedowns, which a list reads once for all consumers.
    pub(super) async fn queue_health(&self, connection: &Connection) -> Result<Health, Refusal> {
        let key = QueueKey {
            workspace: connection.workspace.clone().ok_or_else(Refusal::internal)?,
            consumer: connection.id.clone(),
        };
        let queue = self.queue_status(&key).await?;
        let mut health = self.health_with(connection, key, queue).await?;
        let failing = self
            .failing_notices(None, std::slice::from_ref(connection))
            .await?;
        health.findings.extend(failing);
        Ok(health)
    }

    /// The same, for a queue that was just counted.
    pub(super) async fn health_with(
        &self,
        connection: &Connection,
        key: QueueKey,
        queue: QueueStatus,
    ) -> Result<Health, Refusal> {
        let Role::Consumer(consumer) = &connection.role else {
            return Err(Refusal::internal());
        };
        let refused = |e| refused_by_store("health", &e);
        let control = &self.ports().queue_control;
        let evidence = self.evidence(&connection.id).await.map_err(refused)?;
        let mut front = QueueFront::default();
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
        let (pushed, now) = (endpoint.as_ref().zip(push.as_ref()), self.ports().clock.now());
        let has_backlog = queue.visible + queue.in_flight > 0;
        let mut outcomes = DeliveryOutcomes::default();
        if has_backlog {
            let read = self.outcomes(&key, &evidence, endpoint.as_ref());
            outcomes = read.await.map_err(refused)?;
        }
        let failing = match &endpoint {
            Some(endpoint) => match endpoint.oldest_failing(now) {
                Some((id, _)) => self
                    .failing_push(connection, &key, (endpoint, &outcomes), id)
                    .await
                    .map_err(refused)?,
                None => None,
            },
            None => (front.oldest).and_then(|oldest| failing::pulled(connection, &oldest, &outcomes, now)),
        };
        let (mut is_demo, mut is_held) = (false, false);
        if has_backlog {
            let workspace = self
                .ports()
                .workspaces
                .get(&key.workspace)
                .await
                .map_err(refused)?;
            is_held = workspace.as_ref().is_some_and(Workspace::is_held);
            is_demo = workspace.is_some_and(|it| it.name == DEMO_WORKSPACE)
                && DEMO_CONSUMERS.contains(&connection.name.as_str());
        }
        let mut known = ConsumerEvidence {
            subject: Subject::Consumer {
                tenant: key.workspace.clone(),
                client_id: key.consumer.clone(),
            },
            client: connection,
            consumer,
            queue: &queue,
            front,
            recorded: &evidence,
            push: pushed,
            failing: failing.as_ref(),
            outcomes: &outcomes,
            flow: None,
            is_demo,
            is_held,
            has_roles: self.ports().capabilities.role_arn_prefix.is_some(),
        };
        // On AWS the counts cost two calls.
        if known.is_late(now) && !connection.is_switched_off() {
            known.flow = control.flow(&key, now).await;
        }
        let findings = diagnose(&known, now);
        Ok(Health {
            problems: findings.iter().filter_map(|it| it.cause.problem()).collect(),
            behind: (findings.iter())
                .any(|it| matches!(it.cause, FindingCause::Behind { failing: None, .. })),
            findings,
            push,
            client_id: key.consumer,
            tenant: key.workspace,
            name: connection.name.clone(),
            queue: queue.into(),
            last_receive_at: evidence.received_at.max(evidence.released_at),
            last_acknowledge_at: evidence.acknowledged_at(),
            depth: evidence.depth,
            oldest: front.oldest.map(|oldest| Oldest {
                message_id: oldest.message_id,
                receive_count: oldest.receive_count,
            }),
            failing,
        })
    }
}
