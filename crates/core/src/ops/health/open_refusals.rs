//! The refusals that no accepted message has followed yet, by producer and by story.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use storybus_protocol::admin::RefusedSnapshot;
use storybus_protocol::health::RefusalStreak;
use storybus_protocol::id::ConnectionId;

use crate::domain::activity::RefusedPublish;
use crate::domain::record::story_digest;
use crate::domain::time::Millis;
use crate::ports::activity::ACTIVITY_RETENTION;

/// Keeps the memo well below the 400 kB of a DynamoDB item.
const MAX_STORIES: usize = 1000;
/// So many refusals persist when no message was accepted for so long after the first.
/// `StorybusProducerRefused` in packaging/monitoring/alerts.yml has the same numbers.
const PERSISTENT_COUNT: u64 = 3;
const PERSISTENT_AFTER: Duration = Duration::from_secs(600);

/// Whether refusals are reason to wake an operator.
pub(super) fn persists(streak: &RefusalStreak, now: Millis) -> bool {
    streak.count >= PERSISTENT_COUNT && streak.first_at.until(now) >= PERSISTENT_AFTER
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct OpenRefusals {
    pub(super) producers: BTreeMap<ConnectionId, RefusalStreak>,
    /// By the digest of the story's id, which may quote the story. The ledger has the last word on
    /// whether a snapshot was accepted since.
    stories: BTreeMap<String, RefusedSnapshot>,
}

fn story_key(digest: [u8; 16]) -> String {
    format!("{:x}", u128::from_be_bytes(digest))
}

impl OpenRefusals {
    /// Counts a refusal that came after its producer's last accepted message.
    pub(super) fn add_to_streak(&mut self, refused: &RefusedPublish) {
        let Some(rule) = refused.lasting_rule() else {
            return;
        };
        let Some(streak) = self.producers.get_mut(&refused.producer) else {
            let first = RefusalStreak::new(refused.at, rule.to_owned());
            self.producers.insert(refused.producer.clone(), first);
            return;
        };
        streak.count += 1;
        streak.first_at = streak.first_at.min(refused.at);
        if refused.at > streak.last_at {
            streak.last_at = refused.at;
            rule.clone_into(&mut streak.rule);
        }
    }

    /// Keeps a refusal if it is the newest of a story's snapshots.
    pub(super) fn add_to_story(&mut self, refused: &RefusedPublish) {
        let is_snapshot = refused.message_type.as_deref() == Some("story.context");
        let (Some(rule), Some(story_id), true) = (refused.lasting_rule(), &refused.story_id, is_snapshot)
        else {
            return;
        };
        let key = story_key(story_digest(story_id));
        if self.stories.get(&key).is_none_or(|last| last.at < refused.at) {
            let newest = RefusedSnapshot::new(refused.at, refused.producer.clone(), rule.to_owned());
            self.stories.insert(key, newest);
        }
    }

    pub(super) fn story(&self, digest: [u8; 16]) -> Option<&RefusedSnapshot> {
        self.stories.get(&story_key(digest))
    }

    pub(super) fn digests(&self) -> Vec<[u8; 16]> {
        let numbers = self
            .stories
            .keys()
            .filter_map(|key| u128::from_str_radix(key, 16).ok());
        numbers.map(u128::to_be_bytes).collect()
    }

    pub(super) fn close_story(&mut self, digest: [u8; 16], accepted_at: Millis) {
        if self
            .story(digest)
            .is_some_and(|refused| refused.at <= accepted_at)
        {
            self.stories.remove(&story_key(digest));
        }
    }

    pub(super) fn forget_old_stories(&mut self, now: Millis) {
        self.stories
            .retain(|_, refused| refused.at.until(now) < ACTIVITY_RETENTION);
        if self.stories.len() > MAX_STORIES {
            let mut all = Vec::from_iter(std::mem::take(&mut self.stories));
            all.sort_by_key(|(_, refused)| refused.at);
            self.stories = all.into_iter().rev().take(MAX_STORIES).collect();
        }
    }
}
