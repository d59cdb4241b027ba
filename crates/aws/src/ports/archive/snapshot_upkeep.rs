//! Two maintenance tasks for the stories' last snapshots.
//!
//! The task `fill` copies snapshots from the archive for stories that an earlier release stored
//! without one. The task `retention` updates the snapshots' TTL after a workspace's retention has
//! changed. Both save their progress. Two workers may run at once: they only repeat each other's
//! work.

use futures::future::try_join_all;
use storybus_core::domain::archived::{Order, Position};
use storybus_core::domain::connection::Workspace;
use storybus_core::domain::record::{StoryKey, story_digest};
use storybus_core::domain::time::Millis;
use storybus_core::ports::stories::NamedStory;
use storybus_core::ports::{StoreError, Stories as _};
use storybus_protocol::id::WorkspaceId;

use super::snapshot_item::{self, Retention, SHARDS, slot_of};
use super::{DynamoArchive, item_head, place_of};
use crate::dynamodb::item::{Attributes as _, Item, expiry, key, n, s};
use crate::dynamodb::keys;
use crate::dynamodb::query::Range;
use crate::dynamodb::writes::Action;

/// How many stories are processed concurrently, as one page.
const PAGE: usize = 50;
/// How many of a story's newest messages are searched for a snapshot, if the story's latest
/// accepted snapshot is not in the archive.
const SEARCHED: usize = 100;

impl DynamoArchive {
    /// Runs both maintenance tasks for a workspace's snapshots, until they are done or the deadline
    /// has passed.
    ///
    /// # Errors
    ///
    /// A request to DynamoDB failed.
    pub async fn keep_up_snapshots(&self, workspace: &Workspace, deadline: Millis) -> Result<(), StoreError> {
        if self.fill_snapshots(&workspace.id, deadline).await? {
            self.apply_retention(workspace, deadline).await?;
        }
        Ok(())
    }

    async fn progress(&self, workspace: &WorkspaceId, task: &str) -> Result<Item, StoreError> {
        let item = self.aws.item_of(
            &self.aws.config.archive_table,
            keys::snapshot_upkeep(workspace, task),
        );
        Ok(item.await?.unwrap_or_default())
    }

    /// Saves the position after which a task continues. `None` marks the task as done.
    async fn save_progress(&self, mut item: Item, after: Option<&str>) -> Result<(), StoreError> {
        match after {
            Some(after) => item.insert("after".to_owned(), s(after)),
            None => item.insert("done".to_owned(), n(1)),
        };
        self.aws
            .write_one(&self.aws.config.archive_table, Action::put(item))
            .await
            .map(drop)
    }

    /// Copies missing snapshots from the archive, and returns whether all stories are done. Unless
    /// the task is already done, it processes at least one page, even after the deadline.
    pub(super) async fn fill_snapshots(
        &self,
        workspace: &WorkspaceId,
        deadline: Millis,
    ) -> Result<bool, StoreError> {
        let progress = self.progress(workspace, "fill").await?;
        if progress.contains_key("done") {
            return Ok(true);
        }
        let retention = Retention::read(&self.aws, workspace).await?;
        let mut after = progress.text("after").map(|text| Position(text.to_owned()));
        loop {
            let stories = self.aws.stories().list(workspace, after.as_ref(), PAGE).await?;
            let fill = async |named| match self.last_archived(workspace, named).await? {
                Some((story, item)) => snapshot_item::store(&self.aws, &story, item, retention).await,
                None => Ok(()),
            };
            try_join_all(stories.iter().map(fill)).await?;
            after = stories.get(PAGE - 1).map(|last| last.position.clone());
            let next = after.as_ref().map(|position| position.0.as_str());
            self.save_progress(keys::snapshot_upkeep(workspace, "fill"), next)
                .await?;
            if after.is_none() || self.clock.now() >= deadline {
                return Ok(after.is_none());
            }
        }
    }

    /// Finds the archive item of a story's last archived snapshot.
    async fn last_archived(
        &self,
        workspace: &WorkspaceId,
        named: &NamedStory,
    ) -> Result<Option<(StoryKey, Item)>, StoreError> {
        let mut place = self.places_of(workspace, named.story.head).await?.pop();
        // The story's latest accepted snapshot (`head`) was never published, is not archived yet,
        // or has expired from the archive. Search the story's newest messages instead.
        if let (None, Some(story_id)) = (place, &named.story_id) {
            let story = story_digest(story_id);
            let heads = self
                .story(workspace, &story, None, None, Order::NewestFirst, SEARCHED)
                .await?;
            let last = heads.iter().find(|head| head.attributes.is_snapshot());
            place = last.map(|head| place_of(&head.position)).transpose()?;
        }
        let Some(place) = place else { return Ok(None) };
        let item = self
            .aws
            .item_of(&self.aws.config.archive_table, Self::key(workspace, &place));
        let Some(item) = item.await? else { return Ok(None) };
        let Ok(head) = item_head(&item) else {
            return Ok(None);
        };
        let digest = head.about.story.filter(|_| head.attributes.is_snapshot());
        Ok(digest.map(|digest| {
            (
                StoryKey {
                    workspace: workspace.clone(),
                    digest,
                },
                item,
            )
        }))
    }

    /// Rewrites the TTL of a workspace's snapshots after its retention has changed. DynamoDB
    /// deletes each item by the TTL that is stored in it.
    async fn apply_retention(&self, workspace: &Workspace, deadline: Millis) -> Result<(), StoreError> {
        let table = &self.aws.config.archive_table;
        let retention = Retention::of(&self.aws, Some(workspace));
        let (usual, of_planned) = (retention.usual.as_secs(), retention.of_planned.as_secs());
        let mut progress = self.progress(&workspace.id, "retention").await?;
        // Up to release 0.14, planned stories had the usual retention.
        let applied = progress.number("seconds");
        if (applied, progress.number("planned_seconds").or(applied)) != (Some(usual), Some(of_planned)) {
            progress.clear();
        }
        if progress.contains_key("done") {
            return Ok(());
        }
        let mut marker = keys::snapshot_upkeep(&workspace.id, "retention");
        marker.insert("seconds".to_owned(), n(usual));
        marker.insert("planned_seconds".to_owned(), n(of_planned));
        // Wait before starting: archivers keep using the old retention until their caches have
        // expired and their running batches have ended.
        let now = self.clock.now();
        let start_at = progress
            .number("start_at")
            .map_or(now.plus(2 * self.aws.cache_time), Millis);
        marker.insert("start_at".to_owned(), n(start_at.0));
        if now < start_at {
            return self.aws.write_one(table, Action::put(marker)).await.map(drop);
        }
        let after = progress.text("after").and_then(slot_of);
        let (mut shard, mut behind) = after.map_or((0, None), |(shard, sort)| (shard, Some(sort)));
        let renew = async |item: &Item| {
            let place = snapshot_item::place(item)?;
            let expires_at = expiry(retention.end_of(item)?);
            if item.get("expires_at") == Some(&expires_at) {
                return Ok(());
            }
            let update = Action::update(
                key(item.need_text("pk")?, item.need_text("sk")?),
                "SET expires_at = :at",
            );
            let update = update
                .when("p = :place")
                .value(":at", expires_at)
                .value(":place", s(place.text()));
            self.aws.write_one(table, update).await.map(drop)
        };
        while shard < SHARDS {
            let range = Range::of(keys::snapshots(&workspace.id, shard))
                .after(behind)
                .limit(PAGE);
            let items = self.aws.range_of(table, range).await?;
            try_join_all(items.iter().map(&renew)).await?;
            behind = items
                .get(PAGE - 1)
                .and_then(|last| last.text("sk"))
                .map(str::to_owned);
            match &behind {
                Some(sort) => {
                    self.save_progress(marker.clone(), Some(&format!("{shard}/{sort}")))
                        .await?
                }
                None => shard += 1,
            }
            if behind.is_some() && self.clock.now() >= deadline {
                return Ok(());
            }
        }
        self.save_progress(marker, None).await
    }
}
