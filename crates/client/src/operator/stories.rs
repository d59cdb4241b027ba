//! One story: its last snapshot, its repair and its erasure.

use http::Method;
use storybus_protocol::admin::{
    Erasure, ErasurePreview, HandoverMembers, RefusalsDismissed, StoryOwner, StoryReset,
};

use super::pager::Paging;
use super::{Document, GATEWAY, Operator, Pager, in_workspace, read, write};
use crate::connection::{Call, snapshot_of};
use crate::error::Error;

/// Snapshots, resets, owners and erasures.
impl Operator {
    /// Reads a story's last published snapshot, byte for byte. `None` if the bus keeps none.
    pub async fn snapshot(&self, workspace: &str, story_id: &str) -> Result<Option<String>, Error> {
        let path = in_workspace(workspace, &["stories", story_id, "snapshot"]);
        snapshot_of(self.send_repeatable(Method::GET, &path, b"").await)
    }

    /// Makes the bus take the story's next snapshot as a first one. Consumers that keep the highest
    /// `sequence_number` need a reset of their own.
    pub async fn reset_story(&self, workspace: &str, story_id: &str) -> Result<Document<StoryReset>, Error> {
        self.post_empty(&in_workspace(workspace, &["stories", story_id, "reset"]), GATEWAY)
            .await
    }

    /// Ends the marks and alerts for the story's refusals so far. The story itself does not change.
    pub async fn dismiss_refusals(
        &self,
        workspace: &str,
        story_id: &str,
    ) -> Result<Document<RefusalsDismissed>, Error> {
        let path = in_workspace(workspace, &["stories", story_id, "dismiss-refusals"]);
        self.post_empty(&path, GATEWAY).await
    }

    /// Makes a producer the owner of the story.
    pub async fn hand_over_story(
        &self,
        workspace: &str,
        story_id: &str,
        producer: &str,
    ) -> Result<Document<StoryOwner>, Error> {
        let path = in_workspace(workspace, &["stories", story_id, "handover"]);
        let members = HandoverMembers {
            producer_id: Some(producer.to_owned()),
        };
        read(
            &self
                .send_repeatable(Method::POST, &path, &write(&members)?)
                .await?,
        )
    }

    /// Reads the headline of a story, and counts the messages that an erasure would remove.
    pub async fn preview_erasure(
        &self,
        workspace: &str,
        story_id: &str,
    ) -> Result<Document<ErasurePreview>, Error> {
        self.get(&in_workspace(
            workspace,
            &["stories", story_id, "erasure-preview"],
        ))
        .await
    }

    /// Starts the job that erases a story for good.
    pub async fn erase_story(&self, workspace: &str, story_id: &str) -> Result<Document<Erasure>, Error> {
        let path = in_workspace(workspace, &["stories", story_id]);
        let call = Call::new(Method::DELETE, &path, b"").work(GATEWAY);
        read(&self.0.until_final(&call, false).await?)
    }

    /// Reads the state of an erasure.
    pub async fn erasure(&self, workspace: &str, job: &str) -> Result<Document<Erasure>, Error> {
        self.get(&in_workspace(workspace, &["jobs", job])).await
    }

    /// Lists the erasures of the last 30 days, newest first.
    pub fn erasures(&self, workspace: &str) -> Pager<Erasure> {
        self.pager(in_workspace(workspace, &["erasures"]), Paging::after("erasures"))
    }
}
