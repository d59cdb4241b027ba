//! The overview: the consumers and producers of all workspaces, those that need attention first.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use askama::Template;
use futures::future::try_join_all;
use storybus_core::domain::job::Job;
use storybus_core::domain::refusal::Refusal;
use storybus_core::domain::time::Millis;
use storybus_core::ops::health::RefusedStoryScope;
use storybus_core::ops::history::StoryTrouble;
use storybus_protocol::health::Problem;
use storybus_protocol::id::WorkspaceId;

use super::diagnosis::{DELIBERATE, Diagnosis};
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
    fine: Vec<Diagnosis>,
    producers: Producers,
    refused_kills: Vec<RefusedStories<'a>>,
    /// The stories that are refused while their last publish is interrupted.
    interrupted: Vec<RefusedStories<'a>>,
    /// When the certificate of the bus expires, if that is soon.
    certificate_end: Option<Millis>,
    /// The time of the last backup, if the next is overdue.
    overdue_backup: Option<Millis>,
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

async fn refused_stories<'a>(
    v: &Visit,
    workspaces: &[&'a WorkspaceId],
    scope: RefusedStoryScope,
) -> Result<Vec<RefusedStories<'a>>, Refusal> {
    let ids = try_join_all(
        workspaces
            .iter()
            .map(|id| v.principal.refused_story_ids(id, scope)),
    )
    .await?;
    let found = workspaces.iter().zip(ids).filter(|(_, ids)| !ids.is_empty());
    Ok(found
        .map(|(workspace, ids)| RefusedStories { workspace, ids })
        .collect())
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
            + usize::from(!self.restores.is_empty())
    }
}

/// A cursor is the workspace to continue with, and the last consumer of it that was shown.
pub(crate) async fn show(v: &Visit) -> Answer {
    let (first, after) = v.cursor().and_then(|cursor| cursor.split_once('.')).unzip();
    let mut after = after.filter(|id| !id.is_empty());
    let workspaces: Vec<_> = v
        .workspaces
        .iter()
        .map(|w| &w.id)
        .skip_while(|id| first.is_some_and(|first| first != id.as_str()))
        .collect();
    let (mut consumers, mut jobs, mut next) = (Vec::new(), Vec::<Job>::new(), None);
    let mut shown = Vec::new();
    for (seen, workspace) in workspaces.into_iter().enumerate() {
        if seen == PAGE || consumers.len() == CONSUMERS {
            next = Some(format!("{workspace}."));
            break;
        }
        let found = v
            .principal
            .health_list(workspace.as_str(), after.take(), CONSUMERS - consumers.len())
            .await?;
        shown.push(workspace);
        consumers.extend(found.entries);
        jobs.extend(v.principal.jobs_running(workspace).await?);
        if let Some(last) = found.next {
            next = Some(format!("{workspace}.{last}"));
            break;
        }
    }
    jobs.truncate(PAGE);
    let mut all = Vec::new();
    for health in consumers {
        let mut client = None;
        if health.problems.contains(&Problem::Paused) {
            client = v
                .principal
                .consumer_get(health.tenant.as_str(), health.client_id.as_str())
                .await
                .ok();
        }
        all.push(Diagnosis::of(v, health, client.as_ref()));
    }
    all.sort_by_cached_key(|d| {
        (
            d.rank(),
            Reverse(d.health.problems.len()),
            d.health.name.to_lowercase(),
        )
    });
    let fine = all.split_off(all.partition_point(|d| d.rank() <= DELIBERATE));
    let stopped = all.split_off(all.partition_point(|d| d.rank() < DELIBERATE));

    let is_unused = match &v.workspaces[..] {
        [only] => v
            .principal
            .story_search(only.id.as_str(), "", None, 1)
            .await?
            .entries
            .is_empty(),
        _ => false,
    };
    let bus = v.bus.health();
    let overview = Overview {
        certificate_end: bus.certificate_expires_at.filter(|_| bus.certificate_expiring),
        overdue_backup: bus.last_backup_at.filter(|_| bus.backup_overdue),
        restores: OpenRestores::of(v, |workspace| shown.contains(&&workspace.id)).await?,
        is_unused,
        v,
        troubled: all,
        stopped,
        fine,
        producers: Producers::of(v, &shown).await?,
        refused_kills: refused_stories(v, &shown, RefusedStoryScope::Endings).await?,
        interrupted: refused_stories(v, &shown, RefusedStoryScope::Interrupted).await?,
        jobs: JobTable::of(v, jobs).await,
        next,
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
