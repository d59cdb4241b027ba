//! Records of messages and stories, which make a retry safe.
//!
//! Every write is one atomic conditional write. A record counts as absent in every condition and
//! every read from its `expires_at` on, or once the engine's sweeper has deleted it after that time.
//! A call that is repeated after a lost answer finds its own token and returns `Done` again, so an
//! engine's own retry is never taken for another attempt.

use std::time::Duration;

use async_trait::async_trait;
use futures::future::try_join_all;
use storybus_protocol::id::MessageId;
use storybus_som::story::StoryState;

use super::StoreError;
use crate::domain::open_takedown::Unexamined;
use crate::domain::record::{Record, RecordKey, Story, StoryKey, Token};
use crate::domain::time::Millis;

/// What the ledger knows of a message and its story.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Reading {
    /// The message's record.
    pub record: Option<Record>,
    /// The story.
    pub story: Option<Story>,
    /// The record of the story's head, if the head is another message. An engine may leave it out
    /// if the message's own record is `Published` or `Superseded`, because that decides alone.
    pub head: Option<Record>,
}

/// RECORD: writes the record of a first attempt, and makes a snapshot the head of its story.
#[derive(Debug, Clone)]
pub struct NewRecord {
    /// Its key.
    pub key: RecordKey,
    /// The record, in state `Recorded`.
    pub record: Record,
    /// A snapshot's story.
    pub story: Option<StoryMove>,
    /// The time of the decision, which is also `record.recorded_at`.
    pub now: Millis,
    /// How long an attempt holds its claim.
    pub window: Duration,
}

impl NewRecord {
    /// Whether the same write opens the story's entry in [the list of takedowns](super::Takedowns), and why.
    #[must_use]
    pub fn opens_takedown(&self) -> Option<Unexamined> {
        let takedown = self.story.as_ref()?.state.takedown()?;
        Some(match takedown.message_id == self.key.message_id {
            true => Unexamined::Takedown,
            false => Unexamined::Archiving,
        })
    }
}

/// A story with a new head.
#[derive(Debug, Clone)]
pub struct StoryMove {
    /// Which.
    pub key: StoryKey,
    /// Its id, kept with the story for lists.
    pub story_id: String,
    /// The version that was read, which the story must still have. `None`: it must still be absent.
    pub read: Option<(Token, MessageId)>,
    /// Its new state.
    pub state: StoryState,
    /// Its new version.
    pub version: Token,
}

/// The result of RECORD.
#[derive(Debug, Clone, PartialEq)]
pub enum Recorded {
    /// Written, now or by an earlier call with the same attempt.
    Done,
    /// The message is known; nothing was written.
    Known(Record),
    /// The story has another version, or its head is in flight; nothing was written.
    StoryMoved,
}

/// CLAIM: takes over a record whose attempt has ended without an outcome.
#[derive(Debug, Clone)]
pub struct NewClaim {
    /// Which record.
    pub key: RecordKey,
    /// The attempt it must still hold, in state `Recorded`.
    pub read: Token,
    /// The attempt that takes over.
    pub attempt: Token,
    /// A snapshot's story, which must still be this version.
    pub story: Option<(StoryKey, Token)>,
    /// Becomes `recorded_at`.
    pub now: Millis,
    /// Becomes `expires_at`.
    pub expires_at: Millis,
}

/// SUPERSEDE: gives up an old snapshot whose attempt has ended without an outcome.
#[derive(Debug, Clone)]
pub struct Supersession {
    /// Which record.
    pub key: RecordKey,
    /// The attempt it must still hold, in state `Recorded`.
    pub read: Token,
    /// The story, which must still have this version. If its head was removed meanwhile, the old
    /// snapshot is the last accepted one again.
    pub story: (StoryKey, Token),
    /// The story's new version; its state and head stay. So the head's first attempt, if it was
    /// paused since before its window ended, can no longer remove the head: it finds another
    /// version.
    pub version: Token,
    /// The time of the decision.
    pub now: Millis,
}

/// REMOVE: deletes the record of a first attempt that certainly published nothing.
#[derive(Debug, Clone)]
pub struct Removal {
    /// Which record.
    pub key: RecordKey,
    /// The attempt it must still hold, in state `Recorded`.
    pub attempt: Token,
    /// A snapshot's story, restored to what was read.
    pub story: Option<PutBack>,
    /// The time of the decision: the record must be younger than the window. After the window, an
    /// older snapshot may have been superseded by this one, which must then stay. An engine with
    /// its own clock checks that clock too, because the caller may have been paused. (On every
    /// engine, the version that SUPERSEDE writes protects the head.)
    pub now: Millis,
    /// How long an attempt holds its claim.
    pub window: Duration,
}

/// A story that is restored.
#[derive(Debug, Clone)]
pub struct PutBack {
    /// Which.
    pub key: StoryKey,
    /// The version that it must still have: the one that RECORD wrote.
    pub version: Token,
    /// The story that was read, with a new version. `None` if it was absent.
    pub story: Option<Story>,
}

/// GIVE BACK: undoes a claim that certainly published nothing.
#[derive(Debug, Clone)]
pub struct GiveBack {
    /// Which record.
    pub key: RecordKey,
    /// The attempt it must still hold, in state `Recorded`.
    pub attempt: Token,
    /// The attempt it holds from then on.
    pub new_attempt: Token,
    /// `recorded_at` as it was before the claim, so that the next retry may claim at once.
    pub recorded_at: Millis,
    /// The time of the decision.
    pub now: Millis,
}

/// MARK: notes that the message is published.
#[derive(Debug, Clone)]
pub struct Marking {
    /// Which record.
    pub key: RecordKey,
    /// The attempt it must still hold.
    pub attempt: Token,
    /// The earliest time of its publication. An engine that knows the exact time stores that
    /// instead.
    pub published_at: Millis,
    /// The time of the decision.
    pub now: Millis,
    /// Becomes `expires_at`.
    pub expires_at: Millis,
}

/// Whether a conditional write found what it expected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Written {
    /// Written, now or by an earlier call with the same token.
    Done,
    /// A condition did not hold; nothing was written.
    Lost,
}

/// The records and stories of all workspaces.
#[async_trait]
pub trait Ledger: Send + Sync {
    /// Reads the record and the story in one consistent snapshot. If the story's head is another
    /// message, its record may be read a moment later. Sees every write that was answered before
    /// the call.
    async fn read(
        &self,
        key: &RecordKey,
        story: Option<&StoryKey>,
        now: Millis,
    ) -> Result<Reading, StoreError>;

    /// Reads the story of a message, as [`read`](Self::read) does. An engine that pays for each
    /// item leaves out the records.
    async fn read_story(
        &self,
        key: &RecordKey,
        story: &StoryKey,
        now: Millis,
    ) -> Result<Option<Story>, StoreError> {
        Ok(self.read(key, Some(story), now).await?.story)
    }

    /// The record of each message, as [`read`](Self::read) would give it. The keys differ from each other.
    async fn records(&self, keys: &[RecordKey], now: Millis) -> Result<Vec<Option<Record>>, StoreError> {
        let found = try_join_all(keys.iter().map(|key| self.read(key, None, now))).await?;
        Ok(found.into_iter().map(|reading| reading.record).collect())
    }

    /// Writes the record if the message is unknown. The same write changes the story, if it still
    /// has the version that was read, and the record of its head is absent, published, superseded
    /// or past its window.
    async fn record(&self, new: &NewRecord) -> Result<Recorded, StoreError>;

    /// Takes over a record: `recorded_at`, `attempt` and `expires_at` become those of the claim.
    /// The first claim keeps the earlier `recorded_at` as `first_recorded_at`.
    async fn claim(&self, claim: &NewClaim) -> Result<Written, StoreError>;

    /// Marks the record `Superseded` and gives its story a new version, in one write.
    async fn supersede(&self, supersession: &Supersession) -> Result<Written, StoreError>;

    /// Deletes the record and restores its story, in one write. `Lost` if the record is gone.
    async fn remove(&self, removal: &Removal) -> Result<Written, StoreError>;

    /// Undoes a claim.
    async fn give_back(&self, give_back: &GiveBack) -> Result<Written, StoreError>;

    /// Marks the record `Published`. Its `published_at` is the time in the archive. Where topic and
    /// ledger are two services it is that of the marking, which is never later, so that a replay
    /// from that time on has the message.
    async fn mark(&self, marking: &Marking) -> Result<Written, StoreError>;
}
