//! The rights to stories.

use storybus_core::domain::refusal::Refusal;
use storybus_core::ops::admin::Page;
use storybus_protocol::admin::{StoryStatus, StoryTrouble};
use storybus_protocol::rights::{Action, ViewWorkspace};

use super::Inspector;
use crate::history::{
    ChangedStory, MarkedStory, StoryDetail, StoryFilter, StoryHistory, StoryTimeline, TitledStory,
};

impl Inspector<ViewWorkspace> {
    /// How much of a story the caller may see.
    fn story_detail(&self) -> StoryDetail {
        if self.may(Action::ReadStory) {
            StoryDetail::Content
        } else {
            StoryDetail::Metadata
        }
    }

    /// Lists a story's messages without content, the oldest first.
    pub async fn story_timeline(
        &self,
        story_id: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Result<StoryTimeline, Refusal> {
        self.reader
            .story_timeline(self.workspace(), story_id, after, limit)
            .await
    }

    /// Says what is open in a story, and which snapshot each consumer has.
    pub async fn story_status(&self, story_id: &str) -> Result<StoryStatus, Refusal> {
        self.reader
            .story_status(self.workspace(), self.story_detail(), story_id)
            .await
    }

    /// Finds the troubles of the stories with these digests.
    pub async fn story_troubles(&self, stories: &[[u8; 16]]) -> Result<Vec<Vec<StoryTrouble>>, Refusal> {
        self.reader
            .story_troubles(self.workspace(), self.story_detail(), stories)
            .await
    }

    /// Searches stories, the one begun last first.
    pub async fn story_search(
        &self,
        search: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Page<TitledStory>, Refusal> {
        self.reader
            .story_search(self.workspace(), self.story_detail(), search, after, limit)
            .await
    }

    /// Lists the stories that have a mark.
    pub async fn marked_stories(
        &self,
        mark: StoryTrouble,
        filter: &StoryFilter<'_>,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Page<MarkedStory>, Refusal> {
        self.reader
            .marked_stories(
                self.workspace(),
                self.story_detail(),
                (mark, filter),
                after,
                limit,
            )
            .await
    }

    /// Searches stories, the one changed last first.
    pub async fn stories_by_change(
        &self,
        filter: &StoryFilter<'_>,
        after: Option<&str>,
        limit: usize,
    ) -> Result<Page<ChangedStory>, Refusal> {
        self.reader
            .stories_by_change(self.workspace(), self.story_detail(), filter, after, limit)
            .await
    }

    /// Lists a story's messages with their deliveries and changes, the newest first.
    pub async fn story_history(&self, story_id: &str, before: Option<&str>) -> Result<StoryHistory, Refusal> {
        self.reader
            .story_history(self.workspace(), self.story_detail(), story_id, before)
            .await
    }

    /// The same with the messages' bodies in place of the changes.
    pub async fn story_in_full(&self, story_id: &str, before: Option<&str>) -> Result<StoryHistory, Refusal> {
        self.reader
            .story_in_full(self.workspace(), self.story_detail(), story_id, before)
            .await
    }
}
