//! The findings of whole workspaces, and of the bus itself.

use futures::future::try_join_all;
use storybus_core::domain::connection::{Connection, Workspace};
use storybus_core::domain::refusal::{Refusal, RefusalKind};
use storybus_core::ops::admin::{MAX_PAGE, not_a_place};
use storybus_core::ops::refused_by_store;
use storybus_protocol::admin::RefusedSnapshot;
use storybus_protocol::finding::{Finding, FindingCause as Cause, Subject};
use storybus_protocol::health::{BusHealth, FindingList, ProducerHealth, WorkspaceHealth};
use storybus_protocol::id::WorkspaceId;

use super::consumers::MOST_CONSUMERS;
use super::finding::finding;
use super::refused_snapshots::RefusedStoryScope;
use super::traffic::Traffic;
use crate::reader::Reader;

/// The most workspaces of a page.
const MOST_WORKSPACES: usize = 50;

/// A cursor is the workspace to continue with, and the last consumer of it that was examined.
fn read_cursor(text: &str) -> Result<(WorkspaceId, Option<&str>), Refusal> {
    let (workspace, consumer) = text.split_once('.').ok_or_else(not_a_place)?;
    Ok((
        workspace.parse().map_err(|_| not_a_place())?,
        Some(consumer).filter(|id| !id.is_empty()),
    ))
}

pub(super) fn of_bus(health: BusHealth) -> impl Iterator<Item = Finding> {
    let certificate = health
        .certificate_expires_at
        .filter(|_| health.certificate_expiring);
    let backup = health.last_backup_at.filter(|_| health.backup_overdue);
    let causes = [
        certificate.map(|until| Cause::CertificateExpiring { until }),
        backup.map(|last_backup_at| Cause::BackupOverdue { last_backup_at }),
    ];
    causes
        .into_iter()
        .flatten()
        .map(|cause| finding(Subject::Bus, cause, None, None))
}

fn of_producer(workspace: &WorkspaceId, health: &ProducerHealth, traffic: &Traffic) -> Option<Finding> {
    let cause = match &health.refusals {
        Some(streak) => Cause::Refused {
            refusals: streak.clone(),
        },
        None if health.silent => Cause::Silent {
            longest_pause_seconds: traffic.producers.get(&health.client_id)?.pause_seconds,
        },
        None => return None,
    };
    let subject = Subject::Producer {
        tenant: workspace.clone(),
        client_id: health.client_id.clone(),
    };
    Some(finding(subject, cause, None, None))
}

/// A workspace that is deleted meanwhile has no clients.
fn unless_deleted<T>(result: Result<T, Refusal>) -> Result<Option<T>, Refusal> {
    match result {
        Err(refusal) if refusal.kind == RefusalKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

impl Reader {
    /// A page of the findings of these workspaces, which are in the order of their ids.
    pub(crate) async fn findings(
        &self,
        workspaces: &[Workspace],
        after: Option<&str>,
        limit: usize,
    ) -> Result<FindingList, Refusal> {
        let cursor = after.map(read_cursor).transpose()?;
        let mut list = FindingList::default();
        let mut room = limit.min(MOST_CONSUMERS);
        let (mut examined, mut begun) = (Vec::new(), Vec::new());
        let is_left = |it: &&Workspace| cursor.as_ref().is_none_or(|(first, _)| it.id >= *first);
        for workspace in Vec::from_iter(workspaces.iter().filter(is_left)) {
            let id = &workspace.id;
            if room == 0 || examined.len() == MOST_WORKSPACES {
                list.next = Some(format!("{id}."));
                break;
            }
            let after = cursor
                .as_ref()
                .filter(|(first, _)| first == id)
                .and_then(|(_, it)| *it);
            let Some(page) = unless_deleted(self.health_list(workspace, after, room).await)? else {
                continue;
            };
            room -= page.entries.len();
            list.findings
                .extend(page.entries.iter().flat_map(|it| it.findings.clone()));
            begun.extend(after.is_none().then_some(workspace));
            examined.push((id, page.entries));
            if let Some(last) = page.next {
                list.next = Some(format!("{id}.{last}"));
                break;
            }
        }
        let traffic = self
            .traffic(&Vec::from_iter(begun.iter().map(|it| &it.id)))
            .await?;
        let surveys = Vec::from_iter(
            begun
                .iter()
                .zip(&traffic)
                .map(|(it, traffic)| self.survey(it, traffic)),
        );
        let mut surveys = try_join_all(surveys).await?;
        for (id, consumers) in examined {
            let own = surveys.extract_if(.., |(health, _)| health.tenant == *id).next();
            let (health, findings) = own.unwrap_or_else(|| {
                (
                    Traffic::default().of_workspace(id, self.ports().clock.now()),
                    Vec::new(),
                )
            });
            list.tenants.push(WorkspaceHealth { consumers, ..health });
            list.findings.extend(findings);
        }
        list.findings
            .extend(of_bus(self.health()).filter(|_| after.is_none()));
        list.findings.sort_by_key(|finding| finding.severity);
        Ok(list)
    }

    /// All producers of a workspace.
    pub(super) async fn producers_of(&self, workspace: &Workspace) -> Result<Vec<Connection>, Refusal> {
        let (registry, mut producers, mut after) = (self.registry_of(workspace)?, Vec::new(), None);
        loop {
            let page = registry.producer_list(after.as_deref(), MAX_PAGE).await?;
            producers.extend(page.entries);
            after = page.next;
            if after.is_none() {
                return Ok(producers);
            }
        }
    }

    /// Examines a workspace's producers, stories and restore.
    async fn survey(
        &self,
        workspace: &Workspace,
        traffic: &Traffic,
    ) -> Result<(WorkspaceHealth, Vec<Finding>), Refusal> {
        let producers = self.producers_of(workspace).await?;
        let (health, mut findings) = self.survey_without_kills(workspace, &producers, traffic).await?;
        let kill = |refused_snapshot| Cause::KillRefused { refused_snapshot };
        let kills = (self.story_findings(&workspace.id, RefusedStoryScope::Endings, kill)).await?;
        let first_story = findings.partition_point(|it| matches!(it.subject, Subject::Producer { .. }));
        findings.splice(first_story..first_story, kills);
        findings.extend(self.failing_notices(Some(workspace), &producers).await?);
        Ok((health, findings))
    }

    /// The same without the refused kills and the failing notices, which a round of notices needs in another form.
    pub(super) async fn survey_without_kills(
        &self,
        workspace: &Workspace,
        producers: &[Connection],
        traffic: &Traffic,
    ) -> Result<(WorkspaceHealth, Vec<Finding>), Refusal> {
        let (id, now) = (&workspace.id, self.ports().clock.now());
        let mut health = traffic.of_workspace(id, now);
        health.producers = Vec::from_iter(producers.iter().map(|it| traffic.producer_health(it, now)));
        let mut findings = Vec::from_iter(
            health
                .producers
                .iter()
                .filter_map(|it| of_producer(id, it, traffic)),
        );
        let interrupted = |refused_snapshot| Cause::InterruptedAndRefused { refused_snapshot };
        findings.extend(
            self.story_findings(id, RefusedStoryScope::Interrupted, interrupted)
                .await?,
        );
        if workspace.open_restore().is_some() {
            findings.push(finding(
                Subject::Workspace { tenant: id.clone() },
                Cause::RestoreOpen,
                None,
                None,
            ));
        }
        Ok((health, findings))
    }

    async fn story_findings(
        &self,
        workspace: &WorkspaceId,
        scope: RefusedStoryScope,
        cause: fn(RefusedSnapshot) -> Cause,
    ) -> Result<Vec<Finding>, Refusal> {
        let marked = self.refused_stories(workspace, scope).await;
        let marked = marked.map_err(|e| refused_by_store("findings", &e))?;
        let known = marked.into_iter().filter_map(|it| {
            let subject = Subject::Story {
                tenant: workspace.clone(),
                story_id: it.story?.story_id.unwrap_or_default(),
            };
            Some(finding(subject, cause(it.refused), None, None))
        });
        Ok(known.collect())
    }
}
