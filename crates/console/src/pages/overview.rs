//! The overview: the consumers and producers of all workspaces, those that need attention first.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use askama::Template;
use storybus_core::domain::job::Job;
use storybus_core::domain::time::Millis;
use storybus_protocol::admin::StoryTrouble;
use storybus_protocol::finding::{Finding, FindingCause, NextStep, Severity, Subject};
use storybus_protocol::health::FindingList;
use storybus_protocol::id::WorkspaceId;
use storybus_protocol::rights::{ViewAccount, ViewWorkspace};

use super::diagnosis::Diagnosis;
use super::jobs::JobTable;
use super::restore::OpenRestores;
use super::traffic::Producers;
use crate::link::Link;
use crate::reply::{Answer, Content, Page};
use crate::text;
use crate::visit::{PAGE, Visit};

/// The most consumers of a page. Most of them are folded.
const CONSUMERS: usize = 200;
/// How many interrupted stories of a workspace are named.
const NAMED_STORIES: usize = 3;

#[derive(Template)]
#[template(path = "overview.html")]
struct Overview<'a> {
    v: &'a Visit,
    troubled: Vec<Diagnosis>,
    /// Those that an operator has paused or disabled.
    stopped: Vec<Diagnosis>,
    catching_up: Vec<Diagnosis>,
    fine: Vec<Diagnosis>,
    producers: Producers,
    refused_kills: Vec<RefusedStories<'a>>,
    /// The stories that are refused while their last publish is interrupted.
    interrupted: Vec<RefusedStories<'a>>,
    /// When the certificate of the bus expires, if that is soon.
    certificate_end: Option<Millis>,
    /// The time of the last backup, if the next is overdue.
    overdue_backup: Option<Millis>,
    /// The names of the producers and workspaces whose notices fail, each with its finding.
    failing_notices: Vec<(String, &'a Finding)>,
    restores: OpenRestores<'a>,
    /// Whether the only workspace has no story.
    is_unused: bool,
    jobs: JobTable<'a>,
    next: Option<String>,
}

/// Some stories of a workspace that a refusal marks.
struct RefusedStories<'a> {
    workspace: &'a WorkspaceId,
    ids: Vec<String>,
}

impl RefusedStories<'_> {
    fn list(&self, mark: StoryTrouble) -> Link {
        Link::to("stories")
            .with("w", self.workspace)
            .with("mark", mark.name())
    }

    fn story(&self, id: &str) -> Link {
        Link::to("story").with("w", self.workspace).id(id)
    }
}

/// The stories whose finding has a cause, by workspace.
fn refused_stories(findings: &[Finding], has_cause: fn(&FindingCause) -> bool) -> Vec<RefusedStories<'_>> {
    let found = Vec::from_iter(
        findings
            .iter()
            .filter(|it| has_cause(&it.cause))
            .map(|it| &it.subject),
    );
    let groups = found
        .chunk_by(|a, b| a.workspace() == b.workspace())
        .filter_map(|stories| {
            Some(RefusedStories {
                workspace: stories[0].workspace()?,
                ids: stories.iter().map(|story| story.id().to_owned()).collect(),
            })
        });
    groups.collect()
}

/// A consumer's card has this finding among its others.
fn failing_notices<'a>(v: &Visit, list: &'a FindingList) -> Vec<(String, &'a Finding)> {
    let failing = (list.findings.iter()).filter(|it| matches!(it.cause, FindingCause::NoticesFail { .. }));
    Vec::from_iter(failing.filter_map(|finding| {
        let name = match &finding.subject {
            Subject::Workspace { tenant } => v.workspace_label(tenant.as_str()),
            Subject::Producer { client_id, .. } => {
                let mut producers = list.tenants.iter().flat_map(|it| &it.producers);
                producers.find(|it| it.client_id == *client_id)?.name.clone()
            }
            _ => return None,
        };
        Some((name, finding))
    }))
}

impl Overview<'_> {
    /// How many things need attention.
    fn attention(&self) -> usize {
        let marked = self.refused_kills.iter().chain(&self.interrupted);
        let stories = marked.flat_map(|it| it.ids.iter().map(|id| (it.workspace, id)));
        self.troubled.len()
            + self.producers.troubled()
            + BTreeSet::from_iter(stories).len()
            + usize::from(self.certificate_end.is_some())
            + usize::from(self.overdue_backup.is_some())
            + self.failing_notices.len()
            + usize::from(!self.restores.is_empty())
    }
}

pub(crate) async fn show(v: &Visit) -> Answer {
    let mut list =
        storybus_inspect::findings(&v.principal.whole_bus(ViewAccount)?, None, v.cursor(), CONSUMERS).await?;
    let (mut all, mut jobs) = (Vec::new(), Vec::<Job>::new());
    for workspace in &mut list.tenants {
        all.extend(
            workspace
                .consumers
                .drain(..)
                .map(|health| Diagnosis::of(v, health)),
        );
        // The visit has read the workspaces already. One that is newer has no jobs yet.
        if let Some(stored) = v.workspaces.iter().find(|it| it.id == workspace.tenant) {
            jobs.extend(
                v.principal
                    .within(stored.clone(), ViewWorkspace)?
                    .jobs_running()
                    .await?,
            );
        }
    }
    jobs.truncate(PAGE);
    all.sort_by_cached_key(|d| {
        (
            d.severity(),
            Reverse(d.health.findings.len()),
            d.health.name.to_lowercase(),
        )
    });
    let fine = all.split_off(all.partition_point(|d| !d.health.findings.is_empty()));
    let catching_up = all.split_off(all.partition_point(|d| d.severity() < Severity::Notice));
    let stopped = all.split_off(all.partition_point(|d| d.severity().needs_attention()));
    let is_unused = match &v.workspaces[..] {
        [only] => v
            .views_of(only.id.as_str(), ViewWorkspace)
            .await?
            .story_search("", None, 1)
            .await?
            .entries
            .is_empty(),
        _ => false,
    };
    let causes = || list.findings.iter().map(|finding| &finding.cause);
    let is_restored = |id| {
        list.findings
            .iter()
            .any(|it| it.cause == FindingCause::RestoreOpen && it.subject.workspace() == Some(&id))
    };
    let overview = Overview {
        certificate_end: causes().find_map(|cause| match cause {
            FindingCause::CertificateExpiring { until } => Some(*until),
            _ => None,
        }),
        overdue_backup: causes().find_map(|cause| match cause {
            FindingCause::BackupOverdue { last_backup_at } => Some(*last_backup_at),
            _ => None,
        }),
        restores: OpenRestores::of(v, |workspace| is_restored(workspace.id.clone())).await?,
        failing_notices: failing_notices(v, &list),
        is_unused,
        v,
        troubled: all,
        stopped,
        catching_up,
        fine,
        producers: Producers::of(v, &list),
        refused_kills: refused_stories(&list.findings, |it| {
            matches!(it, FindingCause::KillRefused { .. })
        }),
        interrupted: refused_stories(&list.findings, |it| {
            matches!(it, FindingCause::InterruptedAndRefused { .. })
        }),
        jobs: JobTable::of(v, jobs).await,
        next: list.next.clone(),
    };
    let alert = match overview.attention() {
        0 => None,
        1 => Some("1 needs attention".to_owned()),
        count => Some(format!("{count} need attention")),
    };
    let title = if v.workspaces.len() > 1 {
        "All workspaces"
    } else {
        "Overview"
    };
    Ok(Content::Page(Page {
        alert,
        ..Page::new(title, &overview)
    }))
}
