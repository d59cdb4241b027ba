//! Which stories of a list are in trouble.

use std::collections::HashSet;
use std::time::Duration;

use futures::future::try_join_all;
use storybus_core::domain::archived::Head;
use storybus_core::domain::connection::{Connection, Workspace};
use storybus_core::domain::delivery::QueueKey;
use storybus_core::domain::message::About;
use storybus_core::domain::record::{StoryKey, story_digest};
use storybus_core::domain::refusal::Refusal;
use storybus_core::domain::time::Millis;
use storybus_core::ops::refused_by_store;
use storybus_core::ports::archive::HeadQuery;
use storybus_core::ports::dead_letters::DeadLetterLimits;
use storybus_core::ports::stories::NamedStory;
use storybus_protocol::admin::{DeliveryState, SnapshotStatus, StoryTrouble};
use storybus_protocol::id::{CorrelationId, WorkspaceId};

use super::StoryDetail;
use super::story_index::{EditorialRestriction, StoryIndex};
use super::trace::Audience;
use crate::reader::Reader;

const STORIES_AT_ONCE: usize = 5;
/// What a list reads of each consumer's dead letters. A story's last snapshot is checked in any case.
const DEAD_LETTERS: DeadLetterLimits = DeadLetterLimits {
    letters: 20,
    bytes: 500_000,
};
/// A consumer counts as behind when the last snapshot has waited for so long.
const BEHIND_AFTER: Duration = Duration::from_secs(60);

/// What the stories of one list share.
struct TroubleSearch {
    workspace: WorkspaceId,
    detail: StoryDetail,
    audience: Audience,
    /// Absent if the archive lags, because it may then insert messages before its end.
    archive_end: Option<Head>,
    /// Digests of stories, and the correlation ids of messages that name none.
    dead_lettered: HashSet<[u8; 16]>,
    deadline: Millis,
}

impl Reader {
    /// The troubles of each of these stories, by their digests.
    pub(crate) async fn story_troubles(
        &self,
        tenant: &Workspace,
        detail: StoryDetail,
        stories: &[[u8; 16]],
    ) -> Result<Vec<Vec<StoryTrouble>>, Refusal> {
        if stories.is_empty() {
            return Ok(Vec::new());
        }
        let workspace = tenant.id.clone();
        let began = self.ports().clock.now();
        let refusals = self.refused_snapshots(&workspace, stories).await;
        let refusals = refusals.map_err(|e| refused_by_store("story_troubles", &e))?;
        let audience = self.audience(workspace.clone()).await?;
        let search = TroubleSearch {
            archive_end: self.archive_end(&workspace).await?,
            dead_lettered: self
                .dead_lettered_stories(&workspace, &audience, began.plus(self.reading_time() / 3))
                .await?,
            deadline: began.plus(self.reading_time()),
            workspace,
            detail,
            audience,
        };
        let mut troubles = Vec::new();
        for stories in stories.chunks(STORIES_AT_ONCE) {
            if !troubles.is_empty() && self.ports().clock.now() >= search.deadline {
                break;
            }
            troubles.extend(
                try_join_all(stories.iter().map(|digest| self.story_trouble(&search, *digest))).await?,
            );
        }
        for digest in &stories[troubles.len()..] {
            let dead = search
                .dead_lettered
                .contains(digest)
                .then_some(StoryTrouble::DeadLetter);
            troubles.push(dead.into_iter().chain([StoryTrouble::NotChecked]).collect());
        }
        let open = self.open_takedowns(Some(&tenant.id), stories).await;
        for entry in open.map_err(|e| refused_by_store("story_troubles", &e))? {
            let own = troubles
                .iter_mut()
                .zip(stories)
                .find(|(_, digest)| **digest == entry.story.digest);
            if let Some((troubles, _)) = own.filter(|_| entry.reported().next().is_some()) {
                troubles.insert(0, StoryTrouble::TakedownMissing);
            }
        }
        for (troubles, refusal) in troubles.iter_mut().zip(refusals) {
            troubles.splice(..0, refusal.as_ref().map(StoryTrouble::of_refusal));
        }
        Ok(troubles)
    }

    /// The workspace's newest message. `None` if the archive lags, because it may then insert messages before its end.
    async fn archive_end(&self, workspace: &WorkspaceId) -> Result<Option<Head>, Refusal> {
        if self.ports().capabilities.snapshots_lag {
            return Ok(None);
        }
        let newest = self
            .ports()
            .archive
            .heads(workspace, HeadQuery::Newest(None), 1)
            .await;
        Ok(newest.map_err(|e| refused_by_store("story_troubles", &e))?.pop())
    }

    /// For each story, whether it may have a mark that its events give it. This asks no queue, so a search for such
    /// a mark passes over most stories cheaply.
    pub(super) async fn may_have_editorial_mark(
        &self,
        workspace: &WorkspaceId,
        mark: StoryTrouble,
        stories: Vec<&NamedStory>,
    ) -> Result<Vec<bool>, Refusal> {
        let deadline = self.ports().clock.now().plus(self.reading_time());
        let end = self.archive_end(workspace).await?;
        let mut checks = Vec::new();
        for story in stories {
            let end = end.as_ref();
            checks.push(async move {
                let Some(id) = &story.story_id else {
                    return Ok(true);
                };
                let key = StoryKey {
                    workspace: workspace.clone(),
                    digest: story_digest(id),
                };
                let index = self.story_index(&key, Some(story), end, deadline).await;
                let index = index.map_err(|e| refused_by_store("story_troubles", &e))?;
                Ok(!index.is_complete || editorial_marks(&index).any(|it| it == mark))
            });
        }
        try_join_all(checks).await
    }

    /// Whether a consumer has an earlier snapshot, and its filter has left out the last one. The story's page
    /// decides, and two reads rule out most stories before that.
    async fn has_left_a_consumer(
        &self,
        audience: &Audience,
        key: &StoryKey,
        story: &NamedStory,
        index: &StoryIndex,
    ) -> Result<bool, Refusal> {
        let may_differ =
            index.routes.has_several() || audience.consumers.iter().any(Connection::has_former_filter);
        if !may_differ || (index.snapshots.len() < 2 && !index.has_earlier_snapshots) {
            return Ok(false);
        }
        let routes = self.story_routes(key, &index.routes).await;
        let routes = routes.map_err(|e| refused_by_store("story_troubles", &e))?;
        let settles_in = self.ports().capabilities.filter_settles_in;
        if !audience
            .consumers
            .iter()
            .any(|client| routes.has_left(client, settles_in))
        {
            return Ok(false);
        }
        let holders = self
            .held_snapshots(audience, key, story, index, None, true)
            .await?;
        Ok(holders
            .iter()
            .any(|it| it.state == SnapshotStatus::Behind && it.excluded_by.is_some()))
    }

    async fn dead_lettered_stories(
        &self,
        workspace: &WorkspaceId,
        audience: &Audience,
        deadline: Millis,
    ) -> Result<HashSet<[u8; 16]>, Refusal> {
        let mut stories = HashSet::new();
        for client in &audience.consumers {
            let queue = QueueKey {
                workspace: workspace.clone(),
                consumer: client.id.clone(),
            };
            let listed = self
                .ports()
                .dead_letters
                .list(&queue, None, None, DEAD_LETTERS)
                .await;
            for letter in listed.map_err(|e| refused_by_store("story_troubles", &e))?.0 {
                let story = About::of_message(&letter.body, &letter.attributes).story;
                stories.extend(story.or_else(|| correlation_bytes(&letter.attributes.correlation_id)));
            }
            if self.ports().clock.now() >= deadline {
                break;
            }
        }
        Ok(stories)
    }

    async fn story_trouble(
        &self,
        search: &TroubleSearch,
        digest: [u8; 16],
    ) -> Result<Vec<StoryTrouble>, Refusal> {
        let key = StoryKey {
            workspace: search.workspace.clone(),
            digest,
        };
        let Some(story) = self.story_find(&key).await? else {
            return Ok(vec![StoryTrouble::NotChecked]);
        };
        let index = self
            .story_index(&key, Some(&story), search.archive_end.as_ref(), search.deadline)
            .await;
        let index = index.map_err(|e| refused_by_store("story_troubles", &e))?;
        let ids = [
            Some(digest),
            correlation_bytes(story.story.state.correlation_id()),
        ];
        let mut is_dead = ids.iter().flatten().any(|id| search.dead_lettered.contains(id));
        let mut is_behind = false;
        if let Some((position, id)) = index.snapshots.last() {
            let is_old = index.last_snapshot_at.until(self.ports().clock.now()) >= BEHIND_AFTER;
            let traces = self
                .deliveries(&search.audience, *id, std::slice::from_ref(position), None)
                .await?;
            for delivery in traces.iter().flat_map(|trace| &trace.deliveries) {
                is_dead |= matches!(delivery.state, DeliveryState::DeadLettered);
                let is_replay = delivery
                    .redelivery
                    .as_ref()
                    .is_some_and(|mark| mark.starts_with("replay:"));
                is_behind |= is_old
                    && !is_replay
                    && matches!(delivery.state, DeliveryState::Waiting | DeliveryState::InFlight);
            }
        }
        let mut interrupted = None;
        if index
            .snapshots
            .last()
            .is_none_or(|(_, id)| *id != story.story.head)
        {
            let checked = self.interrupted_head(&key, story.story.head).await;
            interrupted = checked.map_err(|e| refused_by_store("story_troubles", &e))?;
        }
        is_behind = is_behind
            || self
                .has_left_a_consumer(&search.audience, &key, &story, &index)
                .await?;
        let mut troubles = Vec::from_iter(interrupted.map(|_| StoryTrouble::Interrupted));
        troubles.extend(editorial_marks(&index).filter(|_| search.detail == StoryDetail::Content));
        troubles.extend(is_dead.then_some(StoryTrouble::DeadLetter));
        troubles.extend(is_behind.then_some(StoryTrouble::ConsumerBehind));
        troubles.extend((!index.is_complete).then_some(StoryTrouble::NotChecked));
        Ok(troubles)
    }
}

/// The marks that a story's warnings, links and decisions give it.
fn editorial_marks(index: &StoryIndex) -> impl Iterator<Item = StoryTrouble> {
    let is_held = index.open.values().any(|entry| entry.uncleared.is_some());
    let has = |wanted| (index.decisions.values()).any(|entry| entry.restriction == Some(wanted));
    let marks = [
        is_held.then_some(StoryTrouble::Hold),
        has(EditorialRestriction::Suppressed).then_some(StoryTrouble::Suppressed),
        has(EditorialRestriction::Withheld).then_some(StoryTrouble::Withheld),
    ];
    marks.into_iter().flatten()
}

fn correlation_bytes(text: &str) -> Option<[u8; 16]> {
    text.parse().ok().map(|id: CorrelationId| *id.as_bytes())
}
