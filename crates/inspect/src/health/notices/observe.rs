//! Examines the clients of a workspace whose findings a recipient needs.

use std::collections::{BTreeMap, HashMap};

use futures::future::{join, join_all};
use storybus_core::domain::connection::{Connection, Workspace};
use storybus_core::domain::delivery::QueueKey;
use storybus_core::domain::refusal::Refusal;
use storybus_core::domain::time::Millis;
use storybus_core::ops::refused_by_store;
use storybus_protocol::finding::{FindingCause, Subject};
use storybus_protocol::health::Health;

use super::observation::{NamedSubject, ObservedFindings};
use super::recipient::NoticeRecipient;
use crate::health::evidence::AT_ONCE;
use crate::health::survey::of_bus;
use crate::reader::Reader;

/// A workspace that has recipients.
pub(super) struct ObservedWorkspace {
    pub(super) workspace: Workspace,
    pub(super) recipients: Vec<NoticeRecipient>,
    pub(super) observation: ObservedFindings,
}

impl Reader {
    /// `None` for a workspace without any address. It begins to examine no consumer after `deadline`.
    pub(super) async fn observe(
        &self,
        workspace: Workspace,
        deadline: Millis,
    ) -> Result<Option<ObservedWorkspace>, Refusal> {
        let (consumers, producers) =
            join(self.consumers_of(&workspace.id), self.producers_of(&workspace)).await;
        let (mut consumers, producers) = (consumers?, producers?);
        let mut recipients = Vec::from_iter(NoticeRecipient::of_workspace(&workspace));
        let needs_all = !recipients.is_empty();
        recipients.extend(
            consumers
                .iter()
                .chain(&producers)
                .filter_map(NoticeRecipient::of_client),
        );
        if recipients.is_empty() {
            return Ok(None);
        }
        let mut observation = ObservedFindings::default();
        let stopped = consumers
            .iter()
            .chain(&producers)
            .filter(|it| it.is_switched_off());
        observation.stopped.extend(stopped.map(|it| it.id.to_string()));
        // The core has logged the reason of each failure.
        let has_producer = (recipients.iter()).any(|it| matches!(it.subject, Subject::Producer { .. }));
        if (needs_all || has_producer)
            && (self
                .observe_producers(&workspace, &producers, &mut observation)
                .await)
                .is_err()
        {
            let ids = producers.iter().map(|it| it.id.to_string());
            observation.unexamined.extend(ids.chain([String::new()]));
        }
        consumers.retain(|it| needs_all || NoticeRecipient::of_client(it).is_some());
        consumers.sort_by_cached_key(|_| self.fresh_token().0);
        self.observe_consumers(&workspace, &consumers, deadline, &mut observation)
            .await;
        Ok(Some(ObservedWorkspace {
            workspace,
            recipients,
            observation,
        }))
    }

    /// Adds the findings of the producers, of their stories, of the workspace and of the bus.
    async fn observe_producers(
        &self,
        workspace: &Workspace,
        producers: &[Connection],
        observation: &mut ObservedFindings,
    ) -> Result<(), Refusal> {
        let traffic = self.traffic(&[&workspace.id]).await?.pop().unwrap_or_default();
        let (_, mut findings) = self.survey_without_kills(workspace, producers, &traffic).await?;
        findings.extend(self.failing_notices(None, producers).await?);
        findings.extend(of_bus(self.health()));
        let endings = self.refused_endings(&workspace.id).await;
        let mut kills = BTreeMap::<_, Vec<_>>::new();
        for (story, refused) in endings.map_err(|e| refused_by_store("notices", &e))? {
            kills
                .entry(refused.producer_id.clone())
                .or_default()
                .push((story, refused));
        }
        let names = HashMap::<_, _>::from_iter(producers.iter().map(|it| (&it.id, it.name.as_str())));
        let producer = |id| NamedSubject {
            client_id: Some(id),
            name: names.get(id).copied().unwrap_or("a deleted producer"),
        };
        let now = self.ports().clock.now();
        for finding in &findings {
            let subject = match (&finding.subject, &finding.cause) {
                (Subject::Producer { client_id, .. }, _) => producer(client_id),
                (_, FindingCause::InterruptedAndRefused { refused_snapshot }) => {
                    producer(&refused_snapshot.producer_id)
                }
                (subject, _) => NamedSubject {
                    client_id: None,
                    name: if *subject == Subject::Bus {
                        "the bus"
                    } else {
                        &workspace.name
                    },
                },
            };
            observation.add(subject, finding, None, now);
        }
        for (id, kills) in &kills {
            observation.add_kills(producer(id), kills, now);
        }
        Ok(())
    }

    async fn observe_consumers(
        &self,
        workspace: &Workspace,
        consumers: &[Connection],
        deadline: Millis,
        observation: &mut ObservedFindings,
    ) {
        (observation.unexamined).extend(consumers.iter().map(|it| it.id.to_string()));
        let (mut healths, mut dead_letters) = (Vec::new(), Vec::new());
        for chunk in consumers.chunks(AT_ONCE) {
            if self.ports().clock.now() >= deadline {
                tracing::warn!(
                    "the time was too short to examine every consumer for notices; the next round may"
                );
                break;
            }
            let examined = join_all(chunk.iter().map(|it| self.health_and_newest_dead_letter(it))).await;
            for (health, newest_dead_letter) in examined.into_iter().flatten() {
                healths.push(health);
                dead_letters.push(newest_dead_letter);
            }
        }
        if healths.is_empty() || (self.add_missing_takedowns(&workspace.id, &mut healths).await).is_err() {
            return;
        }
        let now = self.ports().clock.now();
        for (health, newest_dead_letter) in healths.iter().zip(dead_letters) {
            observation.unexamined.remove(health.client_id.as_str());
            let subject = NamedSubject {
                client_id: Some(&health.client_id),
                name: &health.name,
            };
            for finding in &health.findings {
                observation.add(subject, finding, newest_dead_letter, now);
            }
        }
    }

    async fn health_and_newest_dead_letter(
        &self,
        consumer: &Connection,
    ) -> Result<(Health, Option<Millis>), Refusal> {
        let health = self.queue_health(consumer).await?;
        if health.queue.dead_lettered == 0 {
            return Ok((health, None));
        }
        let queue = QueueKey {
            workspace: health.tenant.clone(),
            consumer: consumer.id.clone(),
        };
        let newest = self.ports().dead_letters.last_times(&queue, 1).await;
        Ok((health, newest.map_err(|e| refused_by_store("notices", &e))?.pop()))
    }
}
