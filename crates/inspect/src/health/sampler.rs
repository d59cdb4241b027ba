//! The round that a host makes every few minutes: it samples queues and counts messages. Where no
//! Prometheus watches the bus, it also finds what must call an operator.

use std::time::Duration;

use futures::future::{join, join_all};
use futures::stream::{FuturesUnordered, StreamExt as _};
use storybus_core::Bus;
use storybus_core::domain::connection::{ALARM_AGE, Connection, Role, Workspace};
use storybus_core::domain::delivery::QueueKey;
use storybus_core::domain::refusal::Refusal;
use storybus_core::domain::time::Millis;
use storybus_core::domain::trace::keeps_failing;
use storybus_core::ops::admin::MAX_PAGE;
use storybus_core::ops::refused_by_store;
use storybus_protocol::health::{Health, Problem, ProducerHealth};
use storybus_protocol::id::{ConnectionId, WorkspaceId};
use storybus_protocol::rights::ViewAccount;

use super::evidence::AT_ONCE;
use super::refused_snapshots::{RefusedKill, refused_kills};
use crate::reader::Reader;

/// A consumer that has dead letters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsumerDeadLetters {
    /// The consumer.
    pub consumer: ConnectionId,
    /// When the newest became one.
    pub newest_at: Millis,
}

/// The problems that need an operator.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct HealthAlerts {
    /// The producers whose refusals persist.
    pub refused_producers: Vec<ProducerHealth>,
    /// The stories that are still live after a refused kill.
    pub refused_kills: Vec<RefusedKill>,
    /// The consumers that do not take their messages, and whose own alarm may not tell: those with a
    /// push endpoint, a message that keeps failing, or a long visibility timeout. Not those that an
    /// operator has paused or disabled.
    pub stalled_consumers: Vec<Health>,
    /// The consumers that have dead letters.
    pub dead_letters: Vec<ConsumerDeadLetters>,
}

/// The work of a round for each consumer.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ConsumerVisit {
    Sample,
    SampleAndDiagnose,
}

/// Samples the depth of all queues and counts new messages, for at most `time`. A host calls it
/// every few minutes. Returns the producers whose refusals persist.
///
/// # Errors
///
/// The registry cannot be read.
pub async fn sample_queues(bus: &Bus, time: Duration) -> Result<Vec<ProducerHealth>, Refusal> {
    Ok(Reader::new(bus)
        .round(time, ConsumerVisit::Sample)
        .await?
        .refused_producers)
}

/// The same, with the stories and consumers that need an operator.
///
/// # Errors
///
/// The registry cannot be read.
pub async fn sample_and_find_alerts(bus: &Bus, time: Duration) -> Result<HealthAlerts, Refusal> {
    Reader::new(bus)
        .round(time, ConsumerVisit::SampleAndDiagnose)
        .await
}

impl Reader {
    /// All workspaces. If a round's time is too short for all, it must not always leave out the same ones.
    pub(super) async fn shuffled_workspaces(&self) -> Result<Vec<Workspace>, Refusal> {
        let (bus, mut workspaces, mut after) = (self.host.whole_bus(ViewAccount)?, Vec::new(), None);
        loop {
            let page = bus.tenant_list(after.as_deref(), MAX_PAGE).await?;
            workspaces.extend(page.entries);
            after = page.next;
            if after.is_none() {
                workspaces.sort_by_cached_key(|_| self.fresh_token().0);
                return Ok(workspaces);
            }
        }
    }

    async fn round(&self, time: Duration, visit: ConsumerVisit) -> Result<HealthAlerts, Refusal> {
        let deadline = self.ports().clock.now().plus(time);
        let workspaces = Vec::from_iter(self.shuffled_workspaces().await?.into_iter().map(|it| it.id));
        // Side by side, so that neither can use up the other's time.
        let searched = match visit {
            ConsumerVisit::Sample => &[],
            ConsumerVisit::SampleAndDiagnose => &workspaces[..],
        };
        let (refused_kills, alerts) = join(
            self.find_refused_kills(searched, deadline),
            self.sample_workspaces(&workspaces, visit, deadline, time),
        )
        .await;
        Ok(HealthAlerts {
            refused_kills,
            ..alerts?
        })
    }

    async fn sample_workspaces(
        &self,
        workspaces: &[WorkspaceId],
        visit: ConsumerVisit,
        deadline: Millis,
        time: Duration,
    ) -> Result<HealthAlerts, Refusal> {
        // An alarm depends on the traffic, so the queues must leave time for it.
        let queues_deadline = deadline.minus(time / 2);
        let mut alerts = HealthAlerts::default();
        'queues: for workspace in workspaces {
            for consumers in self.consumers_of(workspace).await?.chunks(AT_ONCE) {
                if self.ports().clock.now() >= queues_deadline {
                    tracing::warn!("the time was too short to look at every queue; the next round may");
                    break 'queues;
                }
                for found in join_all(consumers.iter().map(|c| self.visit(workspace, c, visit))).await {
                    alerts.stalled_consumers.extend(found.stalled_consumers);
                    alerts.dead_letters.extend(found.dead_letters);
                }
            }
        }
        for workspace in workspaces {
            if self.ports().clock.now() >= deadline {
                break;
            }
            match self.sample_traffic(workspace).await {
                Ok(producers) => alerts.refused_producers.extend(producers),
                Err(error) => tracing::warn!(%workspace, %error, "cannot count the messages of a workspace"),
            }
        }
        Ok(alerts)
    }

    /// A workspace that takes long holds up no other.
    async fn find_refused_kills(&self, workspaces: &[WorkspaceId], deadline: Millis) -> Vec<RefusedKill> {
        let mut kills = Vec::new();
        let mut searches = FuturesUnordered::new();
        for workspace in workspaces {
            if searches.len() == AT_ONCE {
                kills.extend(searches.next().await.into_iter().flatten());
            }
            if self.ports().clock.now() >= deadline {
                tracing::warn!("the time was too short to look for every refused kill; the next round may");
                break;
            }
            searches.push(async move {
                refused_kills(self, workspace).await.unwrap_or_else(|error| {
                    tracing::warn!(%workspace, %error, "cannot look for refused kills");
                    Vec::new()
                })
            });
        }
        kills.extend(searches.concat().await);
        kills
    }

    /// A failure is logged, and must not hide what the other store says.
    async fn visit(
        &self,
        workspace: &WorkspaceId,
        consumer: &Connection,
        visit: ConsumerVisit,
    ) -> HealthAlerts {
        let queue = QueueKey {
            workspace: workspace.clone(),
            consumer: consumer.id.clone(),
        };
        let mut alerts = HealthAlerts::default();
        if visit == ConsumerVisit::SampleAndDiagnose {
            match self.ports().dead_letters.last_times(&queue, 1).await {
                Ok(mut last) => alerts
                    .dead_letters
                    .extend(last.pop().map(|newest_at| ConsumerDeadLetters {
                        consumer: consumer.id.clone(),
                        newest_at,
                    })),
                Err(error) => tracing::warn!(consumer = %consumer.id, %error, "cannot look for dead letters"),
            }
        }
        if let Ok(stalled) = self.sample_queue(consumer, queue, visit).await {
            alerts.stalled_consumers.extend(stalled);
        }
        alerts
    }

    /// Returns the consumer's health if it is stalled.
    async fn sample_queue(
        &self,
        consumer: &Connection,
        queue: QueueKey,
        visit: ConsumerVisit,
    ) -> Result<Option<Health>, Refusal> {
        let counts = self.ports().queues.live_counts(&queue).await;
        let counts = counts.map_err(|e| refused_by_store("sample_queue", &e))?;
        let depth = counts.visible + counts.in_flight;
        if let Err(error) = self.record_depth(&consumer.id, depth).await {
            tracing::warn!(consumer = %consumer.id, %error, "cannot record the depth of a queue");
        }
        if visit == ConsumerVisit::Sample || depth == 0 || consumer.is_switched_off() {
            return Ok(None);
        }
        // The metric of the consumer's own alarm may leave out a message that is received again and again.
        let may_be_unseen = consumer.push().is_some() || {
            let oldest = self.ports().queue_control.oldest(&queue).await;
            let oldest = oldest.map_err(|e| refused_by_store("sample_queue", &e))?;
            oldest.is_some_and(|it| keeps_failing(it.receive_count))
        };
        let works_long = matches!(&consumer.role, Role::Consumer(role) if role.working_time() > ALARM_AGE);
        if !may_be_unseen && !works_long {
            return Ok(None);
        }
        let status = self.queue_status_with(&queue, counts).await?;
        // A hint comes sooner than an alarm: a consumer may ask only every few minutes.
        if !may_be_unseen && status.measured_age.is_some_and(|age| age < ALARM_AGE) {
            return Ok(None);
        }
        let health = self.health_with(consumer, queue, status).await?;
        // A bus that was started without pushes is a copy, whose messages are meant to wait.
        let is_copy = health.push.as_ref().is_some_and(|push| push.switched_off);
        let is_stalled = health
            .problems
            .iter()
            .any(|problem| *problem != Problem::DeadLetters);
        Ok((is_stalled && !is_copy).then_some(health))
    }
}
