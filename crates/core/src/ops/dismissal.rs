//! How an operator ends the refusals of a producer that will not send its snapshot again.
//!
//! A dismissal ends all earlier refusals of a story, and the deletion of a producer ends that producer's.
//! Its refused kills stay, because those stories are still live. A reset of a story ends the earlier refusals of strangers. A reset is also how a kill gets
//! past a wrong `sequence_number`, so it leaves the refusal of a producer that writes the story, and every refused
//! takedown but that of a producer which does not own the story.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use storybus_protocol::admin::RefusedSnapshot;
use storybus_protocol::id::ConnectionId;
use storybus_protocol::rule;

use crate::bus::Bus;
use crate::domain::archived::Order;
use crate::domain::record::StoryKey;
use crate::domain::time::Millis;
use crate::ports::archive::HeadQuery;
use crate::ports::{Memo, StoreError};

/// How many of a story's newest messages are read to find its writers.
const MESSAGES_FOR_WRITERS: usize = 200;

/// The last reset or dismissal of a story. It has a separate memo, because only the sampler writes the
/// refusals, and on AWS a refusal may arrive after the operator has ended it.
#[derive(Serialize, Deserialize)]
pub struct EndedRefusals {
    at: Millis,
    owner: Option<ConnectionId>,
    /// The producers whose snapshots of the story the bus has accepted.
    #[serde(default)]
    writers: BTreeSet<ConnectionId>,
    /// The time of the last dismissal, which a later reset keeps.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    dismissed_at: Option<Millis>,
    /// Whether refused takedowns outlast it. They do not outlast a reset that a release up to 0.15 has stored.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    keeps_takedowns: bool,
    /// Such a reset, if this one has replaced it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    earlier: Option<Box<Self>>,
}

impl EndedRefusals {
    /// Whether it has ended this refusal.
    #[must_use]
    pub fn ends(&self, refused: &RefusedSnapshot) -> bool {
        let is_owner = self.owner.as_ref() == Some(&refused.producer_id);
        let is_writer = self.writers.contains(&refused.producer_id) && refused.rule != rule::STORY_NOT_OWNER;
        let is_kept =
            self.keeps_takedowns && refused.takedown().is_some() && refused.rule != rule::STORY_NOT_OWNER;
        Some(refused.at) <= self.dismissed_at
            || (refused.at <= self.at && !is_owner && !is_writer && !is_kept)
            || self.earlier.as_ref().is_some_and(|earlier| earlier.ends(refused))
    }
}

impl Bus {
    /// Ends all refusals of the story until now.
    pub(crate) async fn dismiss_refusals(&self, story: &StoryKey) -> Result<(), StoreError> {
        let now = self.ports.clock.now();
        let dismissal = EndedRefusals {
            at: now,
            owner: None,
            writers: BTreeSet::new(),
            dismissed_at: Some(now),
            keeps_takedowns: true,
            earlier: None,
        };
        self.store_ended_refusals(story, &dismissal).await
    }

    /// Notes that the story has just been reset.
    pub(crate) async fn end_refusals_of_strangers(&self, story: &StoryKey) -> Result<(), StoreError> {
        let named = self.ports.stories.get(story).await?;
        let newest = HeadQuery::Story(story.digest, None, Order::NewestFirst, None);
        let archive = &self.ports.archive;
        let heads = archive
            .heads(&story.workspace, newest, MESSAGES_FOR_WRITERS)
            .await?;
        let snapshots = heads
            .into_iter()
            .filter(|head| head.about.sequence_number.is_some());
        let earlier = self.ended_refusals(story).await?;
        let reset = EndedRefusals {
            dismissed_at: earlier.as_ref().and_then(|earlier| earlier.dismissed_at),
            keeps_takedowns: true,
            earlier: earlier.and_then(|it| match it.keeps_takedowns {
                true => it.earlier,
                false => Some(Box::new(it)),
            }),
            writers: snapshots.map(|head| head.attributes.producer_id).collect(),
            at: self.ports.clock.now(),
            owner: named.and_then(|named| named.story.state.owner().cloned()),
        };
        self.store_ended_refusals(story, &reset).await
    }

    /// The last reset or dismissal of a story.
    ///
    /// # Errors
    ///
    /// The store has failed.
    pub async fn ended_refusals(&self, story: &StoryKey) -> Result<Option<EndedRefusals>, StoreError> {
        Memo::ended_refusals(story).get(&*self.ports.memos).await
    }

    async fn store_ended_refusals(&self, story: &StoryKey, ended: &EndedRefusals) -> Result<(), StoreError> {
        let memo = Memo::ended_refusals(story);
        memo.put(&*self.ports.memos, ended, ended.at).await
    }
}
