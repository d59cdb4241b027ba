//! One story: its last snapshot, its repair and its erasure.

use storybus_protocol::admin::{
    Erasure, ErasurePreview, HandoverMembers, RefusalsDismissed, StoryOwner, StoryReset,
    TakedownDismissalMembers, TakedownsDismissed,
};
use storybus_protocol::endpoint::{self};

use super::{Document, Operator, Pager, document};
use crate::connection::snapshot_of;
use crate::error::Error;

/// Snapshots, resets, owners and erasures.
impl Operator {
    /// Reads a story's last published snapshot, byte for byte. `None` if the bus keeps none.
    pub async fn snapshot(&self, workspace: &str, story_id: &str) -> Result<Option<String>, Error> {
        snapshot_of(
            self.send::<endpoint::StorySnapshotGet>(&[workspace, story_id], &(), &())
                .await,
        )
    }

    /// Makes the bus take the story's next snapshot as a first one. Consumers that keep the highest
    /// `sequence_number` need a reset of their own.
    pub async fn reset_story(&self, workspace: &str, story_id: &str) -> Result<Document<StoryReset>, Error> {
        self.call::<endpoint::StoryReset>(&[workspace, story_id], &(), &())
            .await
    }

    /// Ends the marks and alerts for the story's refusals so far. The story itself does not change.
    pub async fn dismiss_refusals(
        &self,
        workspace: &str,
        story_id: &str,
    ) -> Result<Document<RefusalsDismissed>, Error> {
        self.call::<endpoint::StoryDismissRefusals>(&[workspace, story_id], &(), &())
            .await
    }

    /// Stops following the takedowns that a consumer is reported to lack.
    pub async fn dismiss_takedowns(
        &self,
        workspace: &str,
        consumer: &str,
        which: &TakedownDismissalMembers,
    ) -> Result<Document<TakedownsDismissed>, Error> {
        self.call::<endpoint::TakedownsDismiss>(&[workspace, consumer], &(), which)
            .await
    }

    /// Makes a producer the owner of the story.
    pub async fn hand_over_story(
        &self,
        workspace: &str,
        story_id: &str,
        producer: &str,
    ) -> Result<Document<StoryOwner>, Error> {
        let members = HandoverMembers {
            producer_id: Some(producer.to_owned()),
        };
        self.call::<endpoint::StoryHandOver>(&[workspace, story_id], &(), &members)
            .await
    }

    /// Reads the headline of a story, and counts the messages that an erasure would remove.
    pub async fn preview_erasure(
        &self,
        workspace: &str,
        story_id: &str,
    ) -> Result<Document<ErasurePreview>, Error> {
        self.call::<endpoint::ErasurePreview>(&[workspace, story_id], &(), &())
            .await
    }

    /// Starts the job that erases a story for good.
    pub async fn erase_story(&self, workspace: &str, story_id: &str) -> Result<Document<Erasure>, Error> {
        self.call::<endpoint::StoryErase>(&[workspace, story_id], &(), &())
            .await
    }

    /// Reads the state of an erasure.
    pub async fn erasure(&self, workspace: &str, job: &str) -> Result<Document<Erasure>, Error> {
        document(&self.send::<endpoint::JobGet>(&[workspace, job], &(), &()).await?)
    }

    /// Lists the erasures of the last 30 days, newest first.
    pub fn erasures(&self, workspace: &str) -> Pager<Erasure> {
        self.list::<endpoint::ErasureList, _>(&[workspace], &Default::default())
    }
}
