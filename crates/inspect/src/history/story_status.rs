//! A story's present status: which holds stand, what else is open, and who has the story.

use futures::future::try_join_all;
use storybus_core::domain::archived::{Archived, Position};
use storybus_core::domain::connection::Workspace;
use storybus_core::domain::refusal::{Refusal, RefusalKind};
use storybus_core::ops::refused_by_store;
use storybus_core::ops::story::story_key;
use storybus_core::ports::StoreError;
use storybus_json::{Document, Value};
use storybus_protocol::admin::{EditorialDecision, OpenItem, OpenItemsGap, StoryStatus};
use storybus_protocol::id::WorkspaceId;

use super::StoryDetail;
use super::open_items::{decision, open_event, open_in_snapshot};
use super::story_index::{OpenEntry, StoryIndex};
use crate::reader::Reader;

/// The most open events, and the most decisions, that are read for a status.
const MAX_SHOWN: usize = 50;

impl Reader {
    /// What holds for a story now, without its refusals in the activity.
    ///
    /// # Errors
    ///
    /// `404 story.not_found`.
    pub(crate) async fn story_status(
        &self,
        tenant: &Workspace,
        detail: StoryDetail,
        story_id: &str,
    ) -> Result<StoryStatus, Refusal> {
        let refused = |e| refused_by_store("story_status", &e);
        let workspace = tenant.clone();
        let key = story_key(&workspace, story_id);
        let story = self.story_stored(&key).await?;
        if story.is_none() {
            // It refuses a story that has no events either.
            self.story_timeline(tenant, story_id, None, 1).await?;
        }
        let deadline = self.ports().clock.now().plus(self.reading_time());
        let mut index = self
            .story_index(&key, story.as_ref(), None, deadline)
            .await
            .map_err(refused)?;
        if !index.is_complete {
            self.skip_to_newest(&mut index, &key, story.as_ref())
                .await
                .map_err(refused)?;
        }
        let refusals = self.refused_snapshots(&key.workspace, &[key.digest]).await;
        let mut status = StoryStatus {
            refused_snapshot: refusals.map_err(refused)?.pop().flatten(),
            ..StoryStatus::default()
        };
        let mut is_archived_whole = true;
        if let Some(story) = &story {
            is_archived_whole = self
                .archive_reaches(&key.workspace, story.begun_at)
                .await
                .map_err(refused)?;
            let interrupted = self
                .interrupted_head(&key, story.story.head)
                .await
                .map_err(refused)?;
            let audience = self.audience(key.workspace.clone()).await?;
            status.consumers = self
                .held_snapshots(
                    &audience,
                    &key,
                    story,
                    &index,
                    interrupted.as_ref(),
                    is_archived_whole,
                )
                .await?;
            status
                .consumers
                .sort_by_cached_key(|holder| (holder.state, holder.name.to_lowercase()));
            let open = self.open_takedowns(Some(&key.workspace), &[key.digest]).await;
            if let Some(entry) = open.map_err(refused)?.first() {
                status.missing_takedowns = self.missing_takedowns(entry).await.map_err(refused)?;
            }
            status.erased = story.story.state.is_erased();
            status.interrupted_snapshot = interrupted.as_ref().map(|head| head.message_id);
            status.interrupted_producer_id = interrupted.and_then(|head| head.producer);
        }
        if detail == StoryDetail::Content {
            let gaps = [
                (!index.is_complete, OpenItemsGap::StillReading),
                (!is_archived_whole, OpenItemsGap::Expired),
                (index.has_overflowed, OpenItemsGap::Overflow),
                (index.has_other_correlation, OpenItemsGap::OtherCorrelation),
            ];
            status.gap = gaps.into_iter().find_map(|(applies, gap)| applies.then_some(gap));
            self.add_events(&mut status, &key.workspace, index)
                .await
                .map_err(refused)?;
            match self.snapshot(&workspace, story_id).await {
                Err(refusal) if refusal.kind == RefusalKind::NotFound => {}
                found => add_snapshot(&mut status, &found?),
            }
        }
        status.complete = status.gap.is_none() && status.more_open + status.more_decisions == 0;
        Ok(status)
    }

    /// Adds the most urgent decisions, warnings and links.
    async fn add_events(
        &self,
        status: &mut StoryStatus,
        workspace: &WorkspaceId,
        index: StoryIndex,
    ) -> Result<(), StoreError> {
        let mut decisions = Vec::from_iter(index.decisions.into_values());
        decisions.sort_unstable();
        let shown = decisions.iter().rev().take(MAX_SHOWN);
        let reads = Vec::from_iter(shown.map(|entry| self.read_decision(workspace, &entry.position)));
        status.decisions = try_join_all(reads).await?.into_iter().flatten().collect();
        status.more_decisions = decisions.len() - status.decisions.len();

        let mut open = Vec::from_iter(index.open.into_values());
        open.sort_unstable_by_key(OpenEntry::urgency);
        let shown = open.iter().rev().take(MAX_SHOWN);
        let reads = Vec::from_iter(shown.map(|entry| self.read_open(workspace, entry, &status.decisions)));
        status.open = try_join_all(reads).await?;
        status.more_open = open.len() - status.open.len();
        Ok(())
    }

    async fn read_decision(
        &self,
        workspace: &WorkspaceId,
        position: &str,
    ) -> Result<Option<EditorialDecision>, StoreError> {
        let message = self
            .ports()
            .archive
            .get(workspace, &Position(position.to_owned()))
            .await?;
        Ok(message.as_ref().and_then(decision))
    }

    async fn read_open(
        &self,
        workspace: &WorkspaceId,
        entry: &OpenEntry,
        decisions: &[EditorialDecision],
    ) -> Result<OpenItem, StoreError> {
        let message = self
            .ports()
            .archive
            .get(workspace, &Position(entry.position.clone()))
            .await?;
        let mut item = open_event(entry, message.as_ref());
        let names_it =
            |it: &&EditorialDecision| it.causation_id.is_some() && it.causation_id == item.message_id;
        item.decision = match &entry.counted {
            Some(position) => self.read_decision(workspace, position).await?,
            None if entry.is_hold => None,
            None => decisions.iter().find(names_it).cloned(),
        };
        if let Some(position) = &entry.uncounted {
            item.uncounted_decision = self.read_decision(workspace, position).await?;
        }
        Ok(item)
    }
}

fn add_snapshot(status: &mut StoryStatus, snapshot: &Archived) {
    let document = Document::parse(&snapshot.body).ok();
    if let Some(payload) = document.as_ref().and_then(|it| it.root().get("payload")) {
        status.headline = payload.get("headline").and_then(Value::as_str).map(str::to_owned);
        status.open.extend(open_in_snapshot(snapshot, payload));
    }
}
