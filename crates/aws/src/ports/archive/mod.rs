//! The archive on DynamoDB.
//!
//! The function `archive` takes what the topics send to the archive's queue and stores it by an [`Archiver`]: one publication, one
//! item, one write unit as a rule. [`DynamoArchive`] reads. Hours and shards make partitions small enough for any traffic; a
//! workspace's partitions are listed, so that a reader looks only where something is. An hour's shards are merged in the order of
//! the [`place`]s. How far a range may be read while messages are still on their way, [`watermark`] says.
//!
//! The decision and what was rejected: `docs/adr/0007-archive-on-dynamodb.md`.

mod archiver;
mod buckets;
mod eraser;
mod lookup;
mod merge;
mod pack;
mod place;
mod read;
mod retention_history;
mod snapshot_changes;
mod snapshot_item;
mod snapshot_upkeep;
mod snapshots;
mod watermark;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use storybus_core::domain::archived::{Archived, Head, Order, Part, Position, Selection, TimeRange};
use storybus_core::domain::time::Millis;
use storybus_core::domain::trace_context::TraceContext;
use storybus_core::ports::archive::{HeadQuery, PartLimits};
use storybus_core::ports::{Archive, Clock, StoreError};
use storybus_protocol::id::{CorrelationId, MessageId, WorkspaceId};

pub use self::archiver::Archiver;
use self::place::Place;
pub(crate) use self::snapshot_item::SHARDS as SNAPSHOT_SHARDS;
use self::watermark::Watermark;
use crate::clients::Aws;
use crate::damage::{self, Checksum};
use crate::dynamodb::item::{Attributes as _, Item, unreadable};

/// The attribute of a body.
const BODY: &str = "b";
/// The attribute of what a head has besides its keys.
const HEAD: &str = "h";
/// The attribute of a trace context. It is not in the head, which release 0.1 must still be able to read.
const TRACE: &str = "t";
/// The epoch of a snapshot, if its story was reset.
const EPOCH: &str = "e";
/// The attribute of two checksums: of the head, then of the body. Releases 0.1 and 0.2 wrote none.
const CHECKSUMS: &str = "x";
/// The partition key of `by_message`.
const MESSAGE: &str = "m";
/// The partition key of `by_story`.
const STORY: &str = "s";
/// The partition key of `by_correlation`.
const CORRELATION: &str = "c";
/// Every attribute that [`item_head`] reads.
const HEAD_ATTRIBUTES: [&str; 7] = ["sk", HEAD, TRACE, EPOCH, STORY, CORRELATION, CHECKSUMS];

/// The projection of a read that needs no body.
fn head_projection() -> String {
    HEAD_ATTRIBUTES.join(", ")
}

/// [`Archive`] on DynamoDB. A message's place begins with the time at which it came into the archive's queue, which is its time of
/// publication here.
///
/// A range is read up to where nothing can be missing any more: a part that comes back empty and is not the end is to be read again
/// a little later. Lists and look-ups show what is stored, seconds after the publication as a rule.
pub struct DynamoArchive {
    aws: Aws,
    clock: Arc<dyn Clock>,
    watermark: Watermark,
}

impl Aws {
    /// The archive, for readers.
    #[must_use]
    pub fn archive(&self, clock: Arc<dyn Clock>) -> DynamoArchive {
        DynamoArchive {
            aws: self.clone(),
            watermark: Watermark::new(self.clone(), Arc::clone(&clock)),
            clock,
        }
    }

    /// The archive, for what the topics send.
    #[must_use]
    pub fn archiver(&self) -> Archiver {
        Archiver::new(self.clone())
    }
}

impl DynamoArchive {
    /// What was published before this is not in the archive any more.
    fn begin(&self) -> Millis {
        let horizon = self.clock.now().minus(self.aws.config.archive_retention);
        Millis(horizon.0.saturating_add(1))
    }

    /// Looks how far the archive is whole, and keeps it for others: from time to time, so that there is something to go on from when the
    /// archive's queue is never seen empty.
    ///
    /// # Errors
    ///
    /// A service that does not answer.
    pub async fn advance(&self) -> Result<(), StoreError> {
        self.watermark.until(Millis(i64::MAX)).await.map(drop)
    }
}

fn place_of(position: &Position) -> Result<Place, StoreError> {
    Place::parse(&position.0).ok_or_else(|| StoreError::Internal {
        reason: "not a place in the archive".to_owned(),
    })
}

/// The place of an item.
fn item_place(item: &Item) -> Result<Place, StoreError> {
    Place::parse(item.need_text("sk")?).ok_or_else(|| unreadable("sk"))
}

/// What an index's key ends with.
fn sixteen_of(item: &Item, name: &'static str) -> Result<Option<[u8; 16]>, StoreError> {
    let Some(text) = item.text(name) else {
        return Ok(None);
    };
    let id = text.rsplit_once('#').and_then(|(_, id)| place::of_sixteen(id));
    id.map(Some).ok_or_else(|| unreadable(name))
}

/// The checksum of all that a head is made of. A snapshot's copy has the same.
fn head_checksum(item: &Item) -> Checksum {
    let text = |name| item.text(name).unwrap_or_default().as_bytes();
    let story = item.text(STORY).and_then(|key| key.rsplit('#').next());
    damage::checksum(&[
        text("sk"),
        item.bytes(HEAD).unwrap_or_default(),
        text(TRACE),
        text(CORRELATION),
        story.unwrap_or_default().as_bytes(),
    ])
}

/// The checksum of a body as it was published, so that it covers the compression too.
fn body_checksum(item: &Item, body: &[u8]) -> Checksum {
    damage::checksum(&[item.text("sk").unwrap_or_default().as_bytes(), body])
}

fn damaged(item: &Item, what: &str) -> StoreError {
    damage::report("archived message", item.text("sk").unwrap_or_default(), what)
}

/// The head of an item. Every error means damage, and is logged.
fn item_head(item: &Item) -> Result<Head, StoreError> {
    if item
        .bytes(CHECKSUMS)
        .is_some_and(|sums| !sums.starts_with(&head_checksum(item)))
    {
        return Err(damaged(item, "its head does not match its checksum"));
    }
    unchecked_head(item).map_err(|_| damaged(item, "its head cannot be read"))
}

fn unchecked_head(item: &Item) -> Result<Head, StoreError> {
    let place = item_place(item)?;
    let story = sixteen_of(item, STORY)?;
    let correlation = sixteen_of(item, CORRELATION)?.ok_or_else(|| unreadable(CORRELATION))?;
    let packed = item.bytes(HEAD).ok_or_else(|| unreadable(HEAD))?;
    let (mut attributes, about) = pack::unpack_head(packed, story, CorrelationId::from_bytes(correlation))?;
    attributes.story_epoch = item.number(EPOCH);
    attributes.trace = item.text(TRACE).map(TraceContext::of_stored);
    Ok(Head {
        position: place.position(),
        message_id: place.message_id,
        published_at: place.at,
        attributes,
        about,
    })
}

/// The body of an item. Every error means damage, and is logged.
fn item_body(item: &Item) -> Result<Vec<u8>, StoreError> {
    let body = pack::unpack(item.bytes(BODY).unwrap_or_default());
    let body = body.map_err(|_| damaged(item, "its body cannot be read"))?;
    if item
        .bytes(CHECKSUMS)
        .is_some_and(|sums| !sums.ends_with(&body_checksum(item, &body)))
    {
        return Err(damaged(item, "its body does not match its checksum"));
    }
    Ok(body)
}

/// Whether an item of the archive's table is sound, if it is a message or a snapshot.
pub(crate) fn is_sound(item: Item) -> Option<bool> {
    if item.contains_key(snapshot_item::PLACE) {
        return Some(snapshot_item::read(item).is_ok());
    }
    item.contains_key(BODY)
        .then(|| item_head(&item).is_ok() && item_body(&item).is_ok())
}

#[async_trait]
impl Archive for DynamoArchive {
    fn retention(&self) -> Duration {
        self.aws.config.archive_retention
    }

    async fn expired_before(&self) -> Result<Option<Millis>, StoreError> {
        self.expired_under_earlier_retention().await
    }

    async fn read(
        &self,
        workspace: &WorkspaceId,
        range: TimeRange,
        after: Option<&Position>,
        selection: &Selection,
        limits: PartLimits,
    ) -> Result<Part, StoreError> {
        let after = after.map(place_of).transpose()?;
        self.part(workspace, range, after, selection, limits).await
    }

    async fn read_stored(
        &self,
        workspace: &WorkspaceId,
        range: TimeRange,
        after: Option<&Position>,
        selection: &Selection,
        limits: PartLimits,
    ) -> Result<Part, StoreError> {
        let after = after.map(place_of).transpose()?;
        self.stored_part(workspace, range, after, selection, limits).await
    }

    async fn incomplete_since(&self) -> Result<Option<Millis>, StoreError> {
        Ok(Some(self.watermark.peek().await?.unwrap_or(Millis(0))))
    }

    async fn find(&self, workspace: &WorkspaceId, message_id: MessageId) -> Result<Vec<Head>, StoreError> {
        self.publications(workspace, message_id).await
    }

    async fn publication_since(
        &self,
        workspace: &WorkspaceId,
        message_id: MessageId,
        since: Millis,
        timeout: Duration,
    ) -> Result<Option<Archived>, StoreError> {
        let lookup = async {
            let places = self.places_of(workspace, message_id).await?;
            match places.iter().find(|place| place.at >= since) {
                Some(place) => self.at(workspace, place).await,
                None => Ok(None),
            }
        };
        let answered = tokio::time::timeout(timeout, lookup).await;
        answered.map_err(|_| StoreError::Unavailable {
            reason: "the archive's table did not answer in time".to_owned(),
        })?
    }

    async fn heads(
        &self,
        workspace: &WorkspaceId,
        query: HeadQuery,
        limit: usize,
    ) -> Result<Vec<Head>, StoreError> {
        match query {
            HeadQuery::Story(story, correlation, order, after) => {
                let after = after.as_ref().map(place_of).transpose()?;
                self.story(workspace, &story, correlation, after, order, limit)
                    .await
            }
            HeadQuery::Newest(before) => {
                let before = before.as_ref().map(place_of).transpose()?;
                let always = TimeRange {
                    from: Millis(0),
                    to: Millis(i64::MAX),
                };
                self.heads_of(workspace, always, before, Order::NewestFirst, limit)
                    .await
            }
            HeadQuery::Range(range, order) => self.heads_of(workspace, range, None, order, limit).await,
        }
    }

    async fn get(
        &self,
        workspace: &WorkspaceId,
        position: &Position,
    ) -> Result<Option<Archived>, StoreError> {
        self.whole(workspace, position).await
    }

    fn is_position(&self, position: &Position) -> bool {
        Place::parse(&position.0).is_some()
    }
}

impl DynamoArchive {
    /// The message at a place, whole: one read.
    ///
    /// # Errors
    ///
    /// A table that does not answer, or a text that is no position.
    pub async fn whole(
        &self,
        workspace: &WorkspaceId,
        position: &Position,
    ) -> Result<Option<Archived>, StoreError> {
        let place = place_of(position)?;
        self.at(workspace, &place).await
    }

    /// The newest publication of a message, whole: two requests.
    ///
    /// # Errors
    ///
    /// A table that does not answer.
    pub async fn newest(
        &self,
        workspace: &WorkspaceId,
        message_id: MessageId,
    ) -> Result<Option<Archived>, StoreError> {
        match self.places_of(workspace, message_id).await?.last() {
            Some(place) => self.at(workspace, place).await,
            None => Ok(None),
        }
    }
}
