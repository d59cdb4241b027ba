//! Every kind of memo of this crate: its type, its key, its lifetime, and what its loss costs.
//!
//! Keys and values are stored data, so they never change. Give a new field a default.

#[cfg(test)]
mod tests;

use std::time::Duration;

use storybus_core::domain::record::StoryKey;
use storybus_core::domain::time::Millis;
use storybus_core::ports::Memo;
use storybus_core::ports::activity::ACTIVITY_RETENTION;
use storybus_protocol::id::{ConnectionId, WorkspaceId};

use crate::health::{NoticeRecipient, NoticeState, Traffic};
use crate::history::{RestrictedStories, StoryIndex};
use crate::reader::Reader;

impl Reader {
    /// What the sampler has counted. Without it, a refused kill no longer fires its alarm once it is older
    /// than a new count reaches: eight days on one machine, and three hours on AWS.
    pub(crate) fn traffic_memo(workspace: &WorkspaceId) -> Memo<Traffic> {
        Memo::new(format!("traffic/{workspace}"), ACTIVITY_RETENTION)
    }

    /// Pairs of seconds and messages, so that three hours on AWS fit one write unit. Without it, the
    /// queue's chart begins again.
    pub(crate) fn queue_depths_memo(consumer: &ConnectionId) -> Memo<Vec<(i64, u64)>> {
        Memo::new(format!("depth/{consumer}"), Duration::from_hours(30 * 24))
    }

    /// The notices that an address has got. Without it, the address gets a first notice again, with each open
    /// finding as a new one. The key has the time of creation, because a fixed id can be used again.
    pub(crate) fn notices_memo(recipient: &NoticeRecipient) -> Memo<NoticeState> {
        let (owner, Millis(created_at)) = (recipient.subject.id(), recipient.created_at);
        let revision = recipient.address.revision;
        Memo::new(
            format!("notices/{owner}/{created_at}/{revision}"),
            Duration::from_hours(60 * 24),
        )
    }

    /// It lasts as long as the archive. Without it, the next list of holds reads the archive from its start.
    pub(crate) fn restricted_stories_memo(
        workspace: &WorkspaceId,
        lifetime: Duration,
    ) -> Memo<RestrictedStories> {
        Memo::new(format!("restricted-stories/{workspace}"), lifetime)
    }

    /// It lasts as long as the archive, or an hour if the archive lags. Without it, the story's page reads
    /// the messages again. The number in its key changes with its form, and with the rules that fill it.
    pub(crate) fn story_index_memo(
        story: &StoryKey,
        Millis(begun_at): Millis,
        epoch: u64,
        lifetime: Duration,
    ) -> Memo<StoryIndex> {
        let workspace = &story.workspace;
        let digest = u128::from_be_bytes(story.digest);
        Memo::new(
            format!("story-index-5/{workspace}/{digest:x}/{begun_at}/{epoch}"),
            lifetime,
        )
    }
}
