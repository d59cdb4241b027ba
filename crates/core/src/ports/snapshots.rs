//! The present state: the last published snapshot of each story.

use async_trait::async_trait;
use storybus_protocol::id::{MessageId, WorkspaceId};

use super::StoreError;
use crate::domain::archived::{Archived, Position};
use crate::domain::record::StoryKey;
use crate::domain::time::Millis;

/// Takes a damaged message for a missing one, so that it does not stop the work on other stories. A call
/// that AWS has denied looks the same, so the error is logged.
pub fn unless_damaged(read: Result<Option<Archived>, StoreError>) -> Result<Option<Archived>, StoreError> {
    match read {
        Err(error @ StoreError::Internal { .. }) => {
            tracing::warn!(%error, "cannot read a snapshot, so it counts as missing");
            Ok(None)
        }
        read => read,
    }
}

/// What a walk through a workspace's snapshots reads next.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SnapshotQuery {
    /// Digests of the wanted stories. Empty: all.
    pub stories: Vec<[u8; 16]>,
    /// The position of the last snapshot that was read.
    pub after: Option<Position>,
    /// An engine that does not lag leaves out stories whose first snapshot came after this time, so
    /// that a walk ends on a busy bus.
    pub begun_by: Millis,
    /// The most snapshots.
    pub limit: usize,
    /// The most bytes of their bodies together, unless the first alone has more.
    pub bytes: usize,
}

/// The next snapshots of a walk.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SnapshotPart {
    /// Empty at the end of the walk, and only there.
    pub snapshots: Vec<Archived>,
    /// About how far the walk is after them, in thousandths.
    pub permille: u16,
    /// Whether damaged snapshots were left out.
    pub has_gap: bool,
}

impl SnapshotPart {
    /// Like [`add`](Self::add). `None` is a damaged snapshot, which is noted and passed.
    pub fn add_or_skip(&mut self, snapshot: Option<Archived>, query: &SnapshotQuery) -> bool {
        self.has_gap |= snapshot.is_none();
        snapshot.is_none_or(|snapshot| self.add(snapshot, query))
    }

    /// Adds a snapshot if it fits within the limits of the query, and says whether it did.
    pub fn add(&mut self, snapshot: Archived, query: &SnapshotQuery) -> bool {
        let bytes: usize = self.snapshots.iter().map(|other| other.body.len()).sum();
        let fits = self.snapshots.len() < query.limit && bytes + snapshot.body.len() <= query.bytes;
        let is_added = fits || self.snapshots.is_empty();
        if is_added {
            self.snapshots.push(snapshot);
        }
        is_added
    }
}

/// The last published `story.context` of each story, with its bytes and attributes.
///
/// An engine keeps one for [`Workspace::snapshot_retention`], whatever the archive does, and deletes it
/// some time after that. So callers check its age.
///
/// [`QueueControl::redeliver`](super::QueueControl::redeliver) takes the positions of this port. An
/// engine that does not lag skips a snapshot there that is not its story's last any more, except in a job's
/// last phase.
///
/// [`Workspace::snapshot_retention`]: crate::domain::connection::Workspace::snapshot_retention
#[async_trait]
pub trait Snapshots: Send + Sync {
    /// Gets a story's snapshot, in a time that does not depend on the number of stories.
    async fn get(&self, story: &StoryKey) -> Result<Option<Archived>, StoreError>;

    /// The message of each story's snapshot. A damaged one may be missing. The keys differ from each other.
    async fn message_ids(&self, stories: &[StoryKey]) -> Result<Vec<Option<MessageId>>, StoreError> {
        let mut ids = Vec::with_capacity(stories.len());
        for story in stories {
            let snapshot = unless_damaged(self.get(story).await)?;
            ids.push(snapshot.map(|snapshot| snapshot.head.message_id));
        }
        Ok(ids)
    }

    /// Reads the next snapshots. A story keeps its place in the order when it changes, so a walk meets
    /// it once.
    async fn read(&self, workspace: &WorkspaceId, query: &SnapshotQuery) -> Result<SnapshotPart, StoreError>;

    /// Lists `limit` snapshots after `after`, or all that are left, the one published last first. Their
    /// positions are only for this list. There is nothing after a text that is not such a position.
    async fn newest_first(
        &self,
        workspace: &WorkspaceId,
        after: Option<&Position>,
        limit: usize,
    ) -> Result<Vec<Archived>, StoreError>;

    /// Whether this port and the archive have everything that was published until this time.
    async fn is_complete(&self, _workspace: &WorkspaceId, _until: Millis) -> Result<bool, StoreError> {
        Ok(true)
    }
}
