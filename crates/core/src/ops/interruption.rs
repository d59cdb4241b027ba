//! Finds out whether the publish of a story's head was interrupted.
//!
//! RECORD makes a snapshot its story's head, before it is published. If the attempt then ends and the
//! producer gives up, the ledger has a version of the story that consumers may never get. The attempt may
//! also have ended after PUBLISH, and only the stored snapshot can show that.

use std::collections::{BTreeSet, HashMap};

use futures::future::try_join_all;
use storybus_protocol::id::{ConnectionId, MessageId, WorkspaceId};

use super::story::READS_AT_ONCE;
use crate::bus::Bus;
use crate::domain::archived::Head;
use crate::domain::kill_notice::is_head_of_erased;
use crate::domain::record::{RECORD_LIFETIME, Record, RecordKey, StoryKey};
use crate::ports::StoreError;
use crate::ports::snapshots::unless_damaged;

/// How many heads are checked together. DynamoDB reads that many items in one request.
pub const HEADS_AT_ONCE: usize = 100;

/// A story's head that no attempt is publishing any more, and that is not known to be published.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InterruptedHead {
    /// Its message.
    pub message_id: MessageId,
    /// Who must send it again. Absent once its record has expired, when a retry no longer works.
    pub producer: Option<ConnectionId>,
    /// The last snapshot that is known to be published, if the bus still has one.
    pub last_published: Option<MessageId>,
}

impl Bus {
    /// Checks a story's head. For a recent publish that went well, this reads only its record.
    pub async fn interrupted_head(
        &self,
        story: &StoryKey,
        head: MessageId,
    ) -> Result<Option<InterruptedHead>, StoreError> {
        let key = RecordKey {
            workspace: story.workspace.clone(),
            message_id: head,
        };
        let now = self.ports.clock.now();
        let record = self.ports.ledger.read(&key, None, now).await?.record;
        if (record.as_ref()).is_some_and(|record| !record.is_left_over(now, self.settings.window)) {
            return Ok(None);
        }
        let stored = unless_damaged(self.ports.snapshots.get(story).await)?.map(|snapshot| snapshot.head);
        let is_interrupted = self.is_interrupted(head, record.as_ref(), stored.as_ref());
        Ok(is_interrupted.then(|| InterruptedHead {
            message_id: head,
            producer: record.map(|record| record.producer),
            last_published: stored.map(|stored| stored.message_id),
        }))
    }

    /// The digests of those stories whose head was interrupted. Give at most [`HEADS_AT_ONCE`]. Two reads
    /// rule out all ordinary stories, and [`interrupted_head`](Self::interrupted_head) decides on the rest.
    pub async fn interrupted_among(
        &self,
        heads: Vec<(StoryKey, MessageId)>,
    ) -> Result<BTreeSet<[u8; 16]>, StoreError> {
        let record_key = |(story, head): &(StoryKey, MessageId)| RecordKey {
            workspace: story.workspace.clone(),
            message_id: *head,
        };
        // Two stories can have the same head, since a message id is free again after its record's lifetime.
        let keys = Vec::from_iter(BTreeSet::from_iter(heads.iter().map(record_key)));
        let now = self.ports.clock.now();
        let found = self.ports.ledger.records(&keys, now).await?;
        let records: HashMap<_, _> = keys.into_iter().zip(found).collect();
        let mut suspects = Vec::new();
        let mut expired = Vec::new();
        for head in heads {
            match records.get(&record_key(&head)).and_then(Option::as_ref) {
                Some(record) if record.is_left_over(now, self.settings.window) => suspects.push(head),
                Some(_) => {}
                None => expired.push(head),
            }
        }
        let stories = Vec::from_iter(expired.iter().map(|(story, _)| story.clone()));
        let stored = self.ports.snapshots.message_ids(&stories).await?;
        for ((story, head), stored) in expired.into_iter().zip(stored) {
            if stored.is_some_and(|stored| stored != head) {
                suspects.push((story, head));
            }
        }
        let mut interrupted = BTreeSet::new();
        for suspects in suspects.chunks(READS_AT_ONCE) {
            let checks = suspects
                .iter()
                .map(|(story, head)| self.interrupted_head(story, *head));
            let checked = suspects.iter().zip(try_join_all(checks).await?);
            interrupted.extend(checked.filter_map(|((story, _), found)| found.map(|_| story.digest)));
        }
        Ok(interrupted)
    }

    /// The same for any number of stories, whose heads are not read yet.
    pub async fn interrupted_stories(
        &self,
        workspace: &WorkspaceId,
        stories: BTreeSet<[u8; 16]>,
    ) -> Result<BTreeSet<[u8; 16]>, StoreError> {
        let keys = Vec::from_iter(stories.into_iter().map(|digest| StoryKey {
            workspace: workspace.clone(),
            digest,
        }));
        let mut interrupted = BTreeSet::new();
        for keys in keys.chunks(HEADS_AT_ONCE) {
            let heads = keys.iter().zip(self.ports.stories.heads(keys).await?);
            let heads = Vec::from_iter(heads.filter_map(|(key, head)| Some((key.clone(), head?))));
            interrupted.extend(self.interrupted_among(heads).await?);
        }
        Ok(interrupted)
    }

    /// Whether a head was interrupted, for a caller that has read the head's record and the story's stored snapshot.
    pub(crate) fn is_interrupted(
        &self,
        head: MessageId,
        record: Option<&Record>,
        stored: Option<&Head>,
    ) -> bool {
        if is_head_of_erased(head) || stored.is_some_and(|stored| stored.message_id == head) {
            return false;
        }
        let now = self.ports.clock.now();
        match record {
            Some(record) => record.is_left_over(now, self.settings.window),
            // The record has expired. A snapshot that is younger than a record's lifetime came after the head.
            None => stored.is_some_and(|stored| stored.published_at.plus(RECORD_LIFETIME) <= now),
        }
    }

    /// The snapshot that outdates all others of a story: its head, or the one before an interrupted head.
    pub async fn newest_published(&self, story: &StoryKey, head: MessageId) -> Result<MessageId, StoreError> {
        let interrupted = self.interrupted_head(story, head).await?;
        Ok(interrupted.and_then(|it| it.last_published).unwrap_or(head))
    }

    /// The same for the stories of these published snapshots, by their digests.
    pub(crate) async fn newest_published_of(
        &self,
        workspace: &WorkspaceId,
        snapshots: &[([u8; 16], MessageId)],
    ) -> Result<HashMap<[u8; 16], MessageId>, StoreError> {
        let stories = BTreeSet::from_iter(snapshots.iter().map(|(story, _)| *story));
        let mut newest = self.story_heads(workspace, stories).await?;
        let mut unchecked = newest.clone();
        for (story, published) in snapshots {
            if unchecked.get(story) == Some(published) {
                unchecked.remove(story);
            }
        }
        for heads in Vec::from_iter(unchecked).chunks(READS_AT_ONCE) {
            let checks = heads.iter().map(|&(digest, head)| async move {
                let story = StoryKey {
                    workspace: workspace.clone(),
                    digest,
                };
                self.newest_published(&story, head).await.map(|id| (digest, id))
            });
            newest.extend(try_join_all(checks).await?);
        }
        Ok(newest)
    }
}
