//! Dead letters that are older than their story's present snapshot.
//!
//! A letter that a redrive skips stays. A deletion is final, so it needs more: the bus must have published the newer snapshot, and to this consumer. Only another kill or spike
//! replaces a kill or a spike, because archiving takes no story down.

use std::collections::{BTreeSet, HashMap};

use futures::FutureExt as _;
use futures::future::try_join_all;
use storybus_protocol::id::WorkspaceId;

use super::refused_by_store;
use crate::bus::Bus;
use crate::domain::archived::{Archived, Head};
use crate::domain::blank_takedown::is_made_from;
use crate::domain::connection::{Connection, Role};
use crate::domain::dead_letter::DeadLetter;
use crate::domain::delivery::QueueKey;
use crate::domain::envelope::is_takedown;
use crate::domain::kill_notice::{is_head_of_erased, is_kill_notice};
use crate::domain::record::StoryKey;
use crate::domain::refusal::Refusal;
use crate::ports::StoreError;
use crate::ports::snapshots::unless_damaged;

/// How many snapshots are read at a time, each with its body.
const SNAPSHOTS_AT_ONCE: usize = 20;

/// A story's last stored snapshot, without its body.
struct LastSnapshot {
    head: Head,
    is_takedown: bool,
}

impl From<Archived> for LastSnapshot {
    fn from(snapshot: Archived) -> Self {
        Self {
            is_takedown: is_takedown(&snapshot.body),
            head: snapshot.head,
        }
    }
}

impl Bus {
    /// For each dead letter, whether it is a snapshot and its story has accepted another one since.
    ///
    /// # Errors
    ///
    /// `503 bus.unavailable`.
    pub(crate) async fn dead_letters_outdated(
        &self,
        workspace: &WorkspaceId,
        letters: &[DeadLetter],
    ) -> Result<Vec<bool>, Refusal> {
        let found = self.outdated(workspace, letters).await;
        found.map_err(|e| refused_by_store("dead_letters_outdated", &e))
    }

    /// Compares with the ledger, which neither lags nor forgets a story.
    pub(super) async fn outdated(
        &self,
        workspace: &WorkspaceId,
        letters: &[DeadLetter],
    ) -> Result<Vec<bool>, StoreError> {
        let stories: Vec<_> = letters.iter().map(DeadLetter::story).collect();
        let snapshots =
            (stories.iter().zip(letters)).filter_map(|(story, it)| Some(((*story)?, it.message_id)));
        let snapshots = Vec::from_iter(snapshots);
        let heads = self.newest_published_of(workspace, &snapshots).await?;
        let is_outdated = |(letter, story): (&DeadLetter, Option<[u8; 16]>)| {
            story
                .and_then(|story| heads.get(&story))
                // Only a producer's snapshot is newer than a kill.
                .filter(|head| !is_kill_notice(&letter.attributes) || !is_head_of_erased(**head))
                .is_some_and(|head| *head != letter.message_id && !is_made_from(letter.message_id, *head))
        };
        Ok(letters.iter().zip(stories).map(is_outdated).collect())
    }

    /// The snapshots among these letters whose story has published a newer one to this consumer.
    pub(super) async fn replaced_for_consumer(
        &self,
        queue: &QueueKey,
        letters: Vec<DeadLetter>,
    ) -> Result<Vec<DeadLetter>, StoreError> {
        let Some(consumer) = self.ports.connections.get(&queue.consumer).await? else {
            return Ok(Vec::new());
        };
        let mut snapshots = Vec::from_iter(letters.into_iter().filter_map(|it| Some((it.story()?, it))));
        let stories =
            |all: &[([u8; 16], DeadLetter)]| BTreeSet::from_iter(all.iter().map(|(story, _)| *story));
        let heads = self.story_heads(&queue.workspace, stories(&snapshots)).await?;
        snapshots.retain(|(story, letter)| heads.get(story).is_some_and(|head| *head != letter.message_id));
        let published = self.last_snapshots(&queue.workspace, stories(&snapshots)).await?;
        snapshots.retain(|(story, letter)| {
            published.get(story).is_some_and(|snapshot| {
                let last = &snapshot.head;
                // On AWS the stored snapshot lags, so it may be older than the letter.
                let is_newer =
                    heads.get(story) == Some(&last.message_id) || last.published_at > letter.enqueued_at;
                is_newer
                    && last.message_id != letter.message_id
                    && self.was_routed_to(&consumer, last)
                    && (snapshot.is_takedown || !is_takedown(&letter.body))
            })
        });
        Ok(snapshots.into_iter().map(|(_, letter)| letter).collect())
    }

    /// Whether the consumer's filter took a message when it was published, and still does.
    pub(super) fn was_routed_to(&self, consumer: &Connection, message: &Head) -> bool {
        let Role::Consumer(role) = &consumer.role else {
            return false;
        };
        let settles_in = self.ports.capabilities.filter_settles_in;
        consumer.created_at <= message.published_at
            && role.took(&message.attributes, message.published_at, settles_in) == Some(true)
            && role.filter.matches(&message.attributes)
    }

    async fn last_snapshots(
        &self,
        workspace: &WorkspaceId,
        stories: BTreeSet<[u8; 16]>,
    ) -> Result<HashMap<[u8; 16], LastSnapshot>, StoreError> {
        let keys = Vec::from_iter(stories.into_iter().map(|digest| StoryKey {
            workspace: workspace.clone(),
            digest,
        }));
        let mut heads = HashMap::new();
        for keys in keys.chunks(SNAPSHOTS_AT_ONCE) {
            let found = try_join_all(
                keys.iter()
                    .map(|key| self.ports.snapshots.get(key).map(unless_damaged)),
            )
            .await?;
            let found = keys.iter().zip(found);
            heads.extend(found.filter_map(|(key, snapshot)| Some((key.digest, snapshot?.into()))));
        }
        Ok(heads)
    }
}
