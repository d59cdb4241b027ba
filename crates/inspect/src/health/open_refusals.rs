//! The refusals that no accepted message has followed yet, by producer and by story.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use storybus_core::domain::activity::RefusedPublish;
use storybus_core::domain::record::story_digest;
use storybus_core::domain::time::Millis;
use storybus_core::ports::activity::ACTIVITY_RETENTION;
use storybus_protocol::admin::RefusedSnapshot;
use storybus_protocol::health::RefusalStreak;
use storybus_protocol::id::ConnectionId;

/// These keep the memo well below the 400 kB of a DynamoDB item.
const MAX_STORIES: usize = 1000;
const MAX_ENDINGS: usize = 500;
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
    /// The refused kills and other endings, by the same key: each producer's newest kill or spike, and its
    /// newest archiving. They outlast the snapshots of other producers, so no other refusal may replace them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    endings: BTreeMap<String, Vec<RefusedSnapshot>>,
}

/// The refusals of one story.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct StoryRefusals {
    pub(super) newest: Option<RefusedSnapshot>,
    pub(super) endings: Vec<RefusedSnapshot>,
}

impl StoryRefusals {
    pub(super) fn is_empty(&self) -> bool {
        self.newest.is_none() && self.endings.is_empty()
    }

    pub(super) fn retain(&mut self, is_kept: impl Fn(&RefusedSnapshot) -> bool) {
        self.newest = self.newest.take().filter(&is_kept);
        self.endings.retain(is_kept);
    }

    /// The refusal that operators see: a kill comes before any other.
    pub(super) fn mark(self) -> Option<RefusedSnapshot> {
        let ending = self
            .endings
            .into_iter()
            .max_by_key(|refused| (is_takedown(refused), refused.at));
        ending.or(self.newest)
    }
}

fn is_takedown(refused: &RefusedSnapshot) -> bool {
    refused.takedown().is_some()
}

pub(super) fn story_key(digest: [u8; 16]) -> String {
    format!("{:x}", u128::from_be_bytes(digest))
}

impl OpenRefusals {
    /// Counts a refusal that came after its producer's last accepted message.
    pub(super) fn add_to_streak(&mut self, refused: &RefusedPublish) {
        let Some(rule) = refused.lasting_rule() else {
            return;
        };
        let Some(streak) = self.producers.get_mut(&refused.producer) else {
            let mut first = RefusalStreak::new(refused.at, rule.to_owned());
            first.count = refused.count();
            self.producers.insert(refused.producer.clone(), first);
            return;
        };
        streak.count += refused.count();
        streak.first_at = streak.first_at.min(refused.at);
        if refused.at > streak.last_at {
            streak.last_at = refused.at;
            rule.clone_into(&mut streak.rule);
        }
    }

    /// Keeps the refusal of a snapshot if it is the newest of its story, or would have ended the story.
    /// Returns the story's digest then.
    pub(super) fn add_to_story(&mut self, refused: &RefusedPublish) -> Option<[u8; 16]> {
        let rule = refused.lasting_rule()?;
        let digest = story_digest(refused.marked_story()?);
        let key = story_key(digest);
        let mut snapshot = RefusedSnapshot::new(refused.at, refused.producer.clone(), rule.to_owned());
        if self.stories.get(&key).is_none_or(|last| last.at < refused.at) {
            self.stories.insert(key.clone(), snapshot.clone());
        }
        if let Some(ending) = refused.ending {
            snapshot.ending = Some(ending.to_string());
            let endings = self.endings.entry(key).or_default();
            let mut of_producer = endings.iter_mut().filter(|it| it.producer_id == refused.producer);
            match of_producer.find(|it| is_takedown(it) == is_takedown(&snapshot)) {
                Some(own) if own.at < refused.at => *own = snapshot,
                Some(_) => {}
                None => endings.push(snapshot),
            }
        }
        Some(digest)
    }

    pub(super) fn story(&self, digest: [u8; 16]) -> StoryRefusals {
        let key = story_key(digest);
        StoryRefusals {
            newest: self.stories.get(&key).cloned(),
            endings: self.endings.get(&key).cloned().unwrap_or_default(),
        }
    }

    pub(super) fn set_story(&mut self, digest: [u8; 16], refusals: StoryRefusals) {
        let key = story_key(digest);
        self.stories.remove(&key);
        self.endings.remove(&key);
        if !refusals.endings.is_empty() {
            self.endings.insert(key.clone(), refusals.endings);
        }
        self.stories.extend(refusals.newest.map(|newest| (key, newest)));
    }

    /// The digests of the stories that have refusals, or only of those with a refused ending.
    pub(super) fn digests(&self, only_endings: bool) -> BTreeSet<[u8; 16]> {
        let others = self.stories.keys().filter(|_| !only_endings);
        let numbers =
            (self.endings.keys().chain(others)).filter_map(|key| u128::from_str_radix(key, 16).ok());
        numbers.map(u128::to_be_bytes).collect()
    }

    pub(super) fn forget_old_stories(&mut self, now: Millis) {
        let is_kept = |refused: &RefusedSnapshot| refused.at.until(now) < ACTIVITY_RETENTION;
        self.stories = fair_share(std::mem::take(&mut self.stories), MAX_STORIES)
            .filter(|(_, refused)| is_kept(refused))
            .collect();
        let endings = std::mem::take(&mut self.endings).into_iter();
        let endings =
            endings.flat_map(|(key, all)| all.into_iter().map(move |refused| (key.clone(), refused)));
        for (key, refused) in fair_share(endings, MAX_ENDINGS).filter(|(_, refused)| is_kept(refused)) {
            self.endings.entry(key).or_default().push(refused);
        }
    }
}

/// Keeps `most` refusals. The producer with the most loses one first: its oldest, and a kill last.
fn fair_share(
    refusals: impl IntoIterator<Item = (String, RefusedSnapshot)>,
    most: usize,
) -> impl Iterator<Item = (String, RefusedSnapshot)> {
    let mut all = Vec::from_iter(refusals);
    all.sort_by_key(|(_, refused)| Reverse((is_takedown(refused), refused.at)));
    let mut counts = BTreeMap::<ConnectionId, usize>::new();
    let mut ranked = Vec::with_capacity(all.len());
    for (key, refused) in all {
        let count = counts.entry(refused.producer_id.clone()).or_default();
        *count += 1;
        ranked.push((*count, (key, refused)));
    }
    ranked.sort_by_key(|(rank, _)| *rank);
    ranked.into_iter().take(most).map(|(_, entry)| entry)
}
