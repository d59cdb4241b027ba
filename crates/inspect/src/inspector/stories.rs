//! The rights to stories.

use storybus_core::domain::refusal::Refusal;
use storybus_core::ops::admin::Page;
use storybus_core::ops::rights::Action;
use storybus_protocol::admin::{StoryStatus, StoryTrouble};

use super::Inspector;
use crate::history::{
    ChangedStory, MarkedStory, StoryDetail, StoryFilter, StoryHistory, StoryTimeline, TitledStory,
};

impl Inspector {
    /// Checks the right to see stories, and says how much of them.
    fn story_detail(&self, tenant: &str) -> Result<StoryDetail, Refusal> {
        self.caller.authorize(Action::ViewWorkspace, tenant, "")?;
        Ok(if self.caller.may(Action::ReadStory, tenant) {
            StoryDetail::Content
        } else {
            StoryDetail::Metadata
        })
    }

    /// Lists a story's messages without content, the oldest first.
    pub async fn story_timeline(
        &self,
        tenant: &str,
        story_id: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Result<StoryTimeline, Refusal> {
        self.caller.authorize(Action::ViewWorkspace, tenant, "")?;
        self.reader.story_timeline(tenant, story_id, after, limit).await
    }

    /// Says what is open in a story, and which snapshot each consumer has.
    pub async fn story_status(&self, tenant: &str, story_id: &str) -> Result<StoryStatus, Refusal> {
        self.reader
            .story_status(tenant, self.story_detail(tenant)?, story_id)
            .await
    }

    /// Finds the troubles of the stories with these digests.
    pub async fn story_troubles(
        &self,
        tenant: &str,
        stories: &[[u8; 16]],
    ) -> Result<Vec<Vec<StoryTrouble>>, Refusal> {
        self.reader
            .story_troubles(tenant, self.story_detail(tenant)?, stories)
            .await
    }

    /// Searches stories, the one begun last first.
    pub async fn story_search(
        &self,
        tenant: &str,
        search: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Page<TitledStory>, Refusal> {
        self.reader
            .story_search(tenant, self.story_detail(tenant)?, search, after, limit)
            .await
    }

    /// Lists the stories that have a mark.
    pub async fn marked_stories(
        &self,
        tenant: &str,
        mark: StoryTrouble,
        filter: &StoryFilter<'_>,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Page<MarkedStory>, Refusal> {
        self.reader
            .marked_stories(tenant, self.story_detail(tenant)?, (mark, filter), after, limit)
            .await
    }

    /// Searches stories, the one changed last first.
    pub async fn stories_by_change(
        &self,
        tenant: &str,
        filter: &StoryFilter<'_>,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Page<ChangedStory>, Refusal> {
        self.reader
            .stories_by_change(tenant, self.story_detail(tenant)?, filter, after, limit)
            .await
    }

    /// Lists a story's messages with their deliveries and changes, the newest first.
    pub async fn story_history(
        &self,
        tenant: &str,
        story_id: &str,
        before: Option<&str>,
    ) -> Result<StoryHistory, Refusal> {
        self.reader
            .story_history(tenant, self.story_detail(tenant)?, story_id, before)
            .await
    }

    /// The same with the messages' bodies in place of the changes.
    pub async fn story_in_full(
        &self,
        tenant: &str,
        story_id: &str,
        before: Option<&str>,
    ) -> Result<StoryHistory, Refusal> {
        self.reader
            .story_in_full(tenant, self.story_detail(tenant)?, story_id, before)
            .await
    }
}
