//! The archive of all published messages, in its own DynamoDB table.
//!
//! Every topic also delivers to the archive's SQS queue. The Lambda function `archive` reads that
//! queue, and its [`Archiver`] stores each message as one item, which usually costs one write unit.
//! [`DynamoArchive`] reads the items.
//!
//! To avoid hot partitions, each workspace has one partition for each hour and shard. A directory
//! lists the partitions that exist, so that readers skip empty ones. A reader merges an hour's
//! shards by sort key, which is called the message's [`place`]. The [`watermark`] says how far a
//! reader may go while newer messages still wait in the queue.
//!
//! A message's *head* is its metadata: everything except the body.
//!
//! For the reasons and the alternatives, see `docs/adr/0007-archive-on-dynamodb.md`.

mod archiver;
mod buckets;
mod copies;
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
use storybus_core::ports::archive::{HeadQuery, PartLimits};
use storybus_core::ports::{Archive, Clock, StoreError};
use storybus_protocol::id::{CorrelationId, MessageId, WorkspaceId};
use storybus_protocol::trace_context::TraceContext;

pub use self::archiver::Archiver;
use self::place::Place;
pub(crate) use self::snapshot_item::SHARDS as SNAPSHOT_SHARDS;
use self::watermark::Watermark;
use crate::clients::Aws;
use crate::damage::{self, Checksum};
use crate::dynamodb::item::{Attributes as _, Item, unreadable};

/// The attribute that holds the compressed body.
const BODY: &str = "b";
/// The attribute that holds the compressed metadata, without the values that are in the item's
/// keys.
const HEAD: &str = "h";
/// The attribute that holds the trace context. It is not part of [`HEAD`], whose format release 0.1
/// must still be able to read.
const TRACE: &str = "t";
/// The attribute that holds a snapshot's epoch, a number that grows when its story is reset, or
/// continues after a restore of the main table. It is absent if neither has happened.
const EPOCH: &str = "e";
/// The attribute that holds two checksums: first the metadata's, then the body's. Items from
/// releases 0.1 and 0.2 lack it.
const CHECKSUMS: &str = "x";
/// The partition key of the index `by_message`.
const MESSAGE: &str = "m";
/// The partition key of the index `by_story`.
const STORY: &str = "s";
/// The partition key of the index `by_correlation`.
const CORRELATION: &str = "c";
/// Every attribute that [`item_head`] reads.
const HEAD_ATTRIBUTES: [&str; 7] = ["sk", HEAD, TRACE, EPOCH, STORY, CORRELATION, CHECKSUMS];

/// The projection expression for a read that needs only the metadata.
fn head_projection() -> String {
    HEAD_ATTRIBUTES.join(", ")
}

/// [`Archive`] on DynamoDB.
///
/// A message's publication time is the time at which it entered the archive's queue. Its sort key
/// begins with that time.
///
/// [`Archive::read`] returns messages only up to the time before which the archive is known to be
/// complete. If it returns an empty part that is not the end of the range, call it again a little
/// later. Lists and lookups do not wait: they show what is stored, usually seconds after the
/// publish.
pub struct DynamoArchive {
    aws: Aws,
    clock: Arc<dyn Clock>,
    watermark: Watermark,
}

impl Aws {
    /// Creates the archive's reader.
    #[must_use]
    pub fn archive(&self, clock: Arc<dyn Clock>) -> DynamoArchive {
        DynamoArchive {
            aws: self.clone(),
            watermark: Watermark::new(self.clone(), Arc::clone(&clock)),
            clock,
        }
    }

    /// Creates the archive's writer, which stores the messages from the archive's queue.
    #[must_use]
    pub fn archiver(&self) -> Archiver {
        Archiver::new(self.clone())
    }
}

impl DynamoArchive {
    /// The earliest publication time that is still within the retention period. Older messages
    /// count as deleted.
    fn begin(&self) -> Millis {
        let horizon = self.clock.now().minus(self.aws.config.archive_retention);
        Millis(horizon.0.saturating_add(1))
    }

    /// Advances and stores the watermark, the time before which the archive is complete.
    ///
    /// Call this regularly. If the archive's queue is never seen empty, readers can only advance
    /// the watermark from a stored value.
    ///
    /// # Errors
    ///
    /// A request to SQS or DynamoDB failed.
    pub async fn advance(&self) -> Result<(), StoreError> {
        self.watermark.until(Millis(i64::MAX)).await.map(drop)
    }
}

fn place_of(position: &Position) -> Result<Place, StoreError> {
    Place::parse(&position.0).ok_or_else(|| StoreError::Internal {
        reason: "not a place in the archive".to_owned(),
    })
}

/// Parses an item's sort key.
fn item_place(item: &Item) -> Result<Place, StoreError> {
    Place::parse(item.need_text("sk")?).ok_or_else(|| unreadable("sk"))
}

/// Decodes the 16-byte id at the end of an index key, `<workspace>#<id>`. `None` if the item lacks
/// that attribute.
fn sixteen_of(item: &Item, name: &'static str) -> Result<Option<[u8; 16]>, StoreError> {
    let Some(text) = item.text(name) else {
        return Ok(None);
    };
    let id = text.rsplit_once('#').and_then(|(_, id)| place::of_sixteen(id));
    id.map(Some).ok_or_else(|| unreadable(name))
}

/// Computes the checksum of an item's metadata. It covers every attribute that [`item_head`] reads
/// except [`EPOCH`]. The copy that is stored as a story's last snapshot has the same checksum.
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

/// Computes the checksum of the uncompressed body, so that it also detects a fault in compression.
fn body_checksum(item: &Item, body: &[u8]) -> Checksum {
    damage::checksum(&[item.text("sk").unwrap_or_default().as_bytes(), body])
}

fn damaged(item: &Item, what: &str) -> StoreError {
    damage::report("archived message", item.text("sk").unwrap_or_default(), what)
}

/// Parses an item's metadata and verifies its checksum. Every error means that the item is damaged,
/// and is logged.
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

/// Decompresses an item's body and verifies its checksum. Every error means that the item is
/// damaged, and is logged.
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

/// Whether a message or snapshot can be read and matches its checksums. `None` for the other kinds
/// of item in the archive's table.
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
    /// Reads the message at a position, with its body. This takes one request.
    ///
    /// # Errors
    ///
    /// The request to DynamoDB failed, the message is damaged, or the position is malformed.
    pub async fn whole(
        &self,
        workspace: &WorkspaceId,
        position: &Position,
    ) -> Result<Option<Archived>, StoreError> {
        let place = place_of(position)?;
        self.at(workspace, &place).await
    }

    /// Reads the latest publication of a message id, with its body. This takes two requests: a
    /// query of the index, and a read of the item.
    ///
    /// # Errors
    ///
    /// A request to DynamoDB failed, or the message is damaged.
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
