//! What is remembered of a story.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use storybus_json::Value;
use storybus_protocol::StoryType;
use storybus_protocol::id::ConnectionId;

use super::digests::Digests;
use super::routes::{Route, StandingTakedown};
use super::snapshot::{ASSET, ID, Snapshot};
use super::title::Title;

/// What must be remembered of a story's last accepted snapshot to judge the next one, and its [`Title`] for lists.
///
/// Serialises as an object of one-letter members, since a store writes it with every snapshot and pays by size; a
/// member that is absent is empty, so that later versions can add some. Its size follows the payload's number of
/// members, assets and reviewed assertions (32 characters an asset, 22 an assertion), never the length of their values.
/// Exact things stay exact: the numbers as decimal text, the time as the producer wrote it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoryState {
    /// In canonical form.
    #[serde(rename = "n", default, skip_serializing_if = "Option::is_none")]
    pub(super) sequence_number: Option<String>,
    /// As sent.
    #[serde(rename = "u", default, skip_serializing_if = "Option::is_none")]
    pub(super) updated_at: Option<String>,
    /// Member names that the next snapshot must have, sorted.
    #[serde(
        rename = "m",
        default,
        skip_serializing_if = "<[_]>::is_empty",
        with = "shared"
    )]
    pub(super) members: Arc<[String]>,
    /// Asset ids with types.
    #[serde(rename = "a", default, skip_serializing_if = "Digests::is_empty")]
    pub(super) assets: Digests<ASSET>,
    /// The story type, if it is one that a story does not come back from.
    #[serde(rename = "e", default, skip_serializing_if = "Option::is_none")]
    pub(super) end: Option<StoryType>,
    /// The story type, as sent.
    #[serde(rename = "t", default, skip_serializing_if = "Option::is_none")]
    pub(super) story_type: Option<String>,
    /// Of the story's first snapshot, in lower case.
    #[serde(rename = "c", default)]
    pub(super) correlation_id: String,
    /// Ids of the assertions whose review is decided.
    #[serde(rename = "r", default, skip_serializing_if = "Digests::is_empty")]
    pub(super) decided: Digests<ID>,
    /// Absent in what release 0.1 has stored.
    #[serde(rename = "h", default, skip_serializing_if = "Option::is_none")]
    pub(super) title: Option<Box<Title>>,
    /// `updated_at` was too far ahead to be compared with.
    #[serde(rename = "f", default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_misdated: bool,
    /// Absent in what releases 0.1 and 0.2 have stored.
    #[serde(rename = "o", default, skip_serializing_if = "Option::is_none")]
    pub(super) owner: Option<ConnectionId>,
    #[serde(rename = "x", default, skip_serializing_if = "Option::is_none")]
    pub(super) repair: Option<Repair>,
    /// Absent until a snapshot has followed a reset, or was made after a restore.
    #[serde(rename = "p", default, skip_serializing_if = "Option::is_none")]
    pub(super) epoch: Option<u64>,
    /// The consumers that got the kill of an erased story.
    #[serde(rename = "k", default, skip_serializing_if = "Vec::is_empty")]
    pub(super) kill_recipients: Vec<ConnectionId>,
    /// Absent in what releases up to 0.15 have stored.
    #[serde(
        rename = "w",
        default,
        skip_serializing_if = "<[_]>::is_empty",
        with = "shared"
    )]
    pub(super) routes: Arc<[Route]>,
    #[serde(rename = "l", default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) lacks_routes: bool,
    #[serde(rename = "d", default, skip_serializing_if = "Option::is_none")]
    pub(super) takedown: Option<Box<StandingTakedown>>,
}

/// Lists that the states of a story share.
mod shared {
    use super::Arc;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    pub(super) fn serialize<T: Serialize, S: Serializer>(
        list: &[T],
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(list)
    }

    pub(super) fn deserialize<'de, T: Deserialize<'de>, D: Deserializer<'de>>(
        from: D,
    ) -> Result<Arc<[T]>, D::Error> {
        Vec::deserialize(from).map(Arc::from)
    }
}

/// What an operator has done to a story since its last snapshot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Repair {
    Reset,
    Erased,
}

/// A snapshot's type, if a story does not come back from it.
pub(super) fn end_of(snapshot: Snapshot<'_>) -> Option<StoryType> {
    StoryType::parse(snapshot.story_type()?).filter(|it| it.is_terminal())
}

impl StoryState {
    /// The state after a story's first snapshot, which has nothing to be compared with.
    pub fn first(payload: Value<'_>, correlation_id: &str) -> Self {
        let before = Self {
            correlation_id: correlation_id.to_ascii_lowercase(),
            ..Self::default()
        };
        before.after(Snapshot(payload))
    }

    /// The state after the story's next snapshot.
    pub(super) fn after(&self, snapshot: Snapshot<'_>) -> Self {
        let names = snapshot.members();
        let members = match *self.members == *names {
            true => Arc::clone(&self.members),
            false => names.into_iter().map(str::to_owned).collect(),
        };
        Self {
            sequence_number: snapshot
                .sequence_number()
                .map(|number| number.canonical().into_owned()),
            updated_at: snapshot.updated_at().map(str::to_owned),
            members,
            assets: snapshot.assets(),
            end: end_of(snapshot),
            story_type: snapshot.story_type().map(str::to_owned),
            correlation_id: self.correlation_id.clone(),
            decided: snapshot.reviews().decided,
            title: Some(Box::new(Title::of(snapshot.0))),
            is_misdated: false,
            owner: None,
            repair: None,
            epoch: self.epoch,
            kill_recipients: Vec::new(),
            routes: Arc::clone(&self.routes),
            lacks_routes: self.lacks_routes,
            takedown: None,
        }
    }

    /// The last accepted sequence number: exact decimal text.
    pub fn sequence_number(&self) -> Option<&str> {
        self.sequence_number.as_deref()
    }

    /// When the last accepted snapshot says that the story was updated, as sent.
    pub fn updated_at(&self) -> Option<&str> {
        self.updated_at.as_deref()
    }

    /// The last accepted snapshot's story type.
    pub fn story_type(&self) -> Option<&str> {
        self.story_type.as_deref()
    }

    /// That type, unless SOM 1.0 lacks it.
    pub fn known_type(&self) -> Option<StoryType> {
        StoryType::parse(self.story_type()?)
    }

    /// The last accepted snapshot's title, unless a release without titles has stored the state.
    pub fn title(&self) -> Option<&Title> {
        self.title.as_deref()
    }

    /// Removes the title, which is the state's only content.
    pub fn take_title(&mut self) -> Option<Title> {
        self.title.take().map(|title| *title)
    }

    /// The producer that the story belongs to.
    pub fn owner(&self) -> Option<&ConnectionId> {
        self.owner.as_ref()
    }

    /// The same story with this owner.
    #[must_use]
    pub fn with_owner(mut self, owner: ConnectionId) -> Self {
        self.owner = Some(owner);
        self
    }

    /// The same story, whose next snapshot counts as a first one. Its owner stays.
    #[must_use]
    pub fn reset(mut self) -> Self {
        self.repair = Some(Repair::Reset);
        self
    }

    /// The same story as it was before a [reset](Self::reset).
    #[must_use]
    pub fn without_reset(mut self) -> Self {
        self.repair.take_if(|repair| *repair == Repair::Reset);
        self
    }

    /// Whether the next snapshot counts as a first one.
    pub fn is_reset(&self) -> bool {
        self.repair == Some(Repair::Reset)
    }

    /// The epoch of the last accepted snapshot. Snapshots are ordered by epoch, then by sequence number.
    pub fn epoch(&self) -> Option<u64> {
        self.epoch
    }

    /// The same story in this epoch, unless its own is higher.
    #[must_use]
    pub fn with_least_epoch(mut self, epoch: Option<u64>) -> Self {
        self.epoch = self.epoch.max(epoch);
        self
    }

    /// The state after an erasure: no content, only what the snapshot that kills it must follow.
    #[must_use]
    pub fn erased(self) -> Self {
        Self {
            correlation_id: self.correlation_id,
            sequence_number: self.sequence_number,
            updated_at: self.updated_at,
            repair: Some(Repair::Erased),
            epoch: self.epoch,
            ..Self::default()
        }
    }

    /// The state after the erasure of a story whose snapshots are lost. It still gets a kill.
    #[must_use]
    pub fn erased_after_loss(correlation_id: String) -> Self {
        Self {
            correlation_id,
            sequence_number: Some("0".to_owned()),
            repair: Some(Repair::Erased),
            ..Self::default()
        }
    }

    /// The same erased story, whose kill has this number and went to these consumers.
    #[must_use]
    pub fn with_kill(mut self, sequence_number: &str, recipients: Vec<ConnectionId>) -> Self {
        (self.sequence_number, self.kill_recipients) = (Some(sequence_number.to_owned()), recipients);
        self
    }

    /// The same erased story, whose correlation id has become known.
    #[must_use]
    pub fn with_correlation(mut self, correlation_id: &str) -> Self {
        correlation_id.clone_into(&mut self.correlation_id);
        self
    }

    /// The consumers that got the kill, if that of an erasure is the story's last snapshot.
    pub fn kill_recipients(&self) -> &[ConnectionId] {
        &self.kill_recipients
    }

    /// Whether the story was erased.
    pub fn is_erased(&self) -> bool {
        self.repair == Some(Repair::Erased)
    }

    /// About how many bytes it takes.
    pub fn weight(&self) -> usize {
        let texts = [&self.sequence_number, &self.updated_at, &self.story_type];
        let members: usize = self.members.iter().map(|name| name.len() + 3).sum();
        let digests = 32 * self.assets.len() + 22 * self.decided.len();
        let texts: usize = texts.into_iter().flatten().map(String::len).sum();
        let routes = self.routes.iter().chain(self.takedown.iter().map(|it| &it.route));
        let routes: usize = routes.map(Route::weight).sum();
        100 + members + digests + texts + routes + self.title.as_deref().map_or(0, Title::weight)
    }

    /// The correlation id of the story's first snapshot, in lower case.
    pub fn correlation_id(&self) -> &str {
        &self.correlation_id
    }
}
