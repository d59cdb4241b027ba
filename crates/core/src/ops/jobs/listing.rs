//! Lists the archived messages that a replay would select, so that operators can search their content.

use storybus_protocol::admin::ReplayMembers;
use storybus_protocol::id::WorkspaceId;
use storybus_protocol::rights::ReadStory;

use super::chosen::message_ids;
use super::replay::{range, replay_faults};
use crate::bus::Bus;
use crate::domain::archived::{Archived, Position, Selection, TimeRange};
use crate::domain::filter::Filter;
use crate::domain::job::Work;
use crate::domain::record::{StoryKey, story_digest};
use crate::domain::refusal::Refusal;
use crate::ops::admin::{not_a_place, refuse_faults};
use crate::ops::refused_by_store;
use crate::ops::rights::{Principal, WorkspaceHandle};
use crate::ports::archive::PartLimits;
use crate::ports::eraser::ErasureScope;
use crate::ports::page::PageBudget;

/// The most bytes of a page's bodies. Lambda takes an answer of 6 MB, in which they may be escaped.
const PAGE_BYTES: usize = 2_000_000;
/// The most messages that one page looks at.
const SCANNED: usize = 10_000;

/// A page of archived messages. It may be empty and still have a `next`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ArchivePage {
    /// The oldest first.
    pub messages: Vec<Archived>,
    /// Where the next page begins.
    pub next: Option<String>,
    /// Whether messages were left out because they are damaged or were trimmed.
    pub has_gap: bool,
}

/// Checks the selection of a list, and returns its range. Unlike a replay, it needs no end.
pub fn check_listing(members: &ReplayMembers) -> Result<TimeRange, Refusal> {
    let mut faults = replay_faults(members);
    if members.to.is_none() {
        faults.retain(|fault| fault.path.as_deref() != Some("/to"));
    }
    refuse_faults(faults)?;
    range(members)
}

impl Bus {
    async fn unfinished_erasures(&self, workspace: &WorkspaceId) -> Result<Vec<ErasureScope>, Refusal> {
        let jobs = self.jobs_running(workspace).await?.into_iter();
        let scopes = jobs.filter_map(|job| match job.work {
            Work::Erasure(erasure) => Some(ErasureScope {
                story: StoryKey {
                    workspace: job.workspace,
                    digest: story_digest(&erasure.story_id),
                },
                correlations: erasure.correlation_ids,
            }),
            _ => None,
        });
        Ok(scopes.collect())
    }

    async fn list_range(
        &self,
        workspace: &WorkspaceId,
        range: TimeRange,
        selection: &Selection,
        after: Option<Position>,
        limit: usize,
    ) -> Result<ArchivePage, Refusal> {
        let limits = PartLimits {
            messages: limit,
            scanned: SCANNED,
            bytes: PAGE_BYTES,
        };
        let part = self
            .ports
            .archive
            .read_stored(workspace, range, after.as_ref(), selection, limits);
        let part = part.await.map_err(|e| refused_by_store("message_list", &e))?;
        Ok(ArchivePage {
            next: part.last.filter(|_| !part.end).map(|position| position.0),
            has_gap: part.has_gap,
            messages: part.messages,
        })
    }

    async fn list_chosen(
        &self,
        workspace: &WorkspaceId,
        members: &ReplayMembers,
        selection: &Selection,
        after: Option<Position>,
        limit: usize,
    ) -> Result<ArchivePage, Refusal> {
        let mut heads = self
            .find_messages(workspace, &message_ids(members), range(members)?)
            .await?;
        heads.retain(|head| selection.matches(&head.attributes, &head.about));
        let listed = heads
            .iter()
            .position(|head| Some(&head.position) == after.as_ref());
        let mut budget = PageBudget::new(limit, PAGE_BYTES);
        let mut page = ArchivePage::default();
        for head in &heads[listed.map_or(0, |last| last + 1)..] {
            let found = self.ports.archive.get(workspace, &head.position).await;
            let Some(message) = found.map_err(|e| refused_by_store("message_list", &e))? else {
                continue;
            };
            if !budget.take(message.body.len()) {
                page.next = page.messages.last().map(|last| last.head.position.0.clone());
                break;
            }
            page.messages.push(message);
        }
        Ok(page)
    }
}

impl WorkspaceHandle<ReadStory> {
    /// Up to `limit` messages after the place `after`. Unlike a replay, it takes a range without an
    /// end, or one that begins before the archive does, and does not wait for messages that appear late.
    ///
    /// # Errors
    ///
    /// `400 request.invalid`.
    pub async fn message_list(
        &self,
        members: &ReplayMembers,
        after: Option<&str>,
        limit: usize,
    ) -> Result<ArchivePage, Refusal> {
        let Principal { bus, actor, .. } = &self.caller;
        let (range, workspace) = (check_listing(members)?, self.id());
        let after = after.map(|text| Position(text.to_owned()));
        if after
            .as_ref()
            .is_some_and(|at| !bus.ports.archive.is_position(at))
        {
            return Err(not_a_place());
        }
        let work = bus.replay_work(&self.workspace, members, range, None).await?;
        let selection = work.selection(Filter::default());
        // First, because an erasure that ends during the read is no longer among the unfinished jobs.
        let erasures = bus.unfinished_erasures(workspace).await?;
        let mut page = match members.message_ids {
            Some(_) => {
                bus.list_chosen(workspace, members, &selection, after, limit)
                    .await?
            }
            None => bus.list_range(workspace, range, &selection, after, limit).await?,
        };
        page.messages.retain(|message| {
            let head = &message.head;
            !erasures
                .iter()
                .any(|scope| scope.covers(&head.attributes, &head.about))
        });
        if !page.messages.is_empty() {
            bus.audit_download(actor, "archive", &[workspace.as_str()], page.messages.len())
                .await?;
        }
        Ok(page)
    }
}
