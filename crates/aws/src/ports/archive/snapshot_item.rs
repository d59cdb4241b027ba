//! Stores and parses the item with a story's last snapshot.
//!
//! It is a copy of the message's item in the archive. The copy lacks the keys of the indexes
//! `by_message`, `by_story` and `by_correlation`, so lookups do not find the message twice.

use std::cmp::Ordering;
use std::time::Duration;

use bytes::Bytes;
use storybus_core::domain::archived::{Archived, Position};
use storybus_core::domain::connection::Workspace;
use storybus_core::domain::envelope::read_story_type;
use storybus_core::domain::record::StoryKey;
use storybus_core::domain::time::Millis;
use storybus_core::ports::{StoreError, Stories as _};
use storybus_json::Document;
use storybus_protocol::StoryType;
use storybus_protocol::id::WorkspaceId;

use super::place::{Place, sixteen};
use super::{BODY, CORRELATION, EPOCH, MESSAGE, STORY, item_body, item_head, pack};
use crate::clients::Aws;
use crate::dynamodb::item::{Attributes as _, Item, expiry, n, s, unreadable};
use crate::dynamodb::keys;
use crate::dynamodb::writes::{Action, Check, Committed};
use crate::ports::workspaces;

/// The number of partitions for a workspace's snapshots. Each allows about 1,000 write units a
/// second.
pub(crate) const SHARDS: u8 = 8;
/// The attribute that holds the original item's sort key: the snapshot's place in the archive.
pub(super) const PLACE: &str = "p";
/// The attribute that holds the original item's key for `by_correlation`. It has another name here,
/// to keep the copy out of that index.
const OWN_CORRELATION: &str = "k";
/// The attribute that holds the snapshot's sequence number. It is absent if the number is too long
/// for DynamoDB, and in items of release 0.14 or earlier.
const NUMBER: &str = "n";

/// Returns a story's *slot*: the shard and the sort key of its snapshot. Reading all snapshots goes
/// through the slots in order.
pub(super) fn slot(story: &[u8; 16]) -> (u8, String) {
    (story[0] % SHARDS, sixteen(story))
}

pub(super) fn key(story: &StoryKey) -> Item {
    let (shard, sort) = slot(&story.digest);
    crate::dynamodb::item::key(keys::snapshots(&story.workspace, shard), sort)
}

/// Parses the slot (shard and sort key) at the start of a snapshot's position.
pub(super) fn slot_of(position: &str) -> Option<(u8, String)> {
    let mut parts = position.split('/');
    Some((parts.next()?.parse().ok()?, parts.next()?.to_owned()))
}

/// Replaces a message's archive position with a snapshot position: `<shard>/<sort key>/<place>`.
///
/// A replay derives its SQS deduplication id from the position. Including the place keeps SQS from
/// dropping a story's newer snapshot as a duplicate.
pub(super) fn positioned(mut snapshot: Archived) -> Archived {
    let (shard, sort) = slot(&snapshot.head.about.story.unwrap_or_default());
    snapshot.head.position = Position(format!("{shard}/{sort}/{}", snapshot.head.position.0));
    snapshot
}

pub(super) fn place(item: &Item) -> Result<Place, StoreError> {
    Place::parse(item.need_text(PLACE)?).ok_or_else(|| unreadable(PLACE))
}

pub(super) fn read(mut item: Item) -> Result<Archived, StoreError> {
    item.insert(STORY.to_owned(), s(format!("#{}", item.need_text("sk")?)));
    rename(&mut item, PLACE, "sk");
    rename(&mut item, OWN_CORRELATION, CORRELATION);
    Ok(positioned(Archived {
        head: item_head(&item)?,
        body: Bytes::from(item_body(&item)?),
    }))
}

fn rename(item: &mut Item, from: &str, to: &str) {
    let value = item.remove(from);
    item.extend(value.map(|value| (to.to_owned(), value)));
}

/// How long a workspace keeps its last snapshots.
#[derive(Debug, Clone, Copy)]
pub(super) struct Retention {
    pub(super) usual: Duration,
    pub(super) of_planned: Duration,
}

impl Retention {
    /// The default, and the retention of a deleted workspace, is that of the archive.
    pub(super) fn of(aws: &Aws, workspace: Option<&Workspace>) -> Self {
        let archive = aws.config.archive_retention;
        let of_type = |story_type| workspace.map_or(archive, |it| it.snapshot_retention(archive, story_type));
        Self {
            usual: of_type(None),
            of_planned: of_type(Some(StoryType::Planned)),
        }
    }

    pub(super) async fn read(aws: &Aws, workspace: &WorkspaceId) -> Result<Self, StoreError> {
        let item = aws.item(keys::workspace(workspace)).await?;
        let workspace = item.as_ref().map(workspaces::read).transpose()?;
        Ok(Self::of(aws, workspace.as_ref()))
    }

    /// When DynamoDB may delete a snapshot item. A damaged one gets the usual time.
    pub(super) fn end_of(self, item: &Item) -> Result<Millis, StoreError> {
        let is_planned = || {
            let body = pack::unpack(item.bytes(BODY).unwrap_or_default());
            body.is_ok_and(|body| read_story_type(&body) == Some(StoryType::Planned))
        };
        let is_longer = self.of_planned != self.usual && is_planned();
        let retention = if is_longer { self.of_planned } else { self.usual };
        Ok(place(item)?.at.plus(retention))
    }
}

/// Stores a copy of an archive item as its story's last snapshot, unless a newer one is stored.
///
/// Snapshots do not always arrive in order: an operator may move old ones into the archive's queue.
/// So their epochs and sequence numbers decide. The usual write compares those in its condition.
pub(super) async fn store(
    aws: &Aws,
    story: &StoryKey,
    mut item: Item,
    retention: Retention,
) -> Result<(), StoreError> {
    let number = item_head(&item).ok().and_then(|head| head.about.sequence_number);
    let number = number.and_then(|number| number.parse::<u128>().ok());
    item.retain(|name, _| name != MESSAGE && name != STORY);
    rename(&mut item, "sk", PLACE);
    rename(&mut item, CORRELATION, OWN_CORRELATION);
    item.extend(key(story));
    item.insert("expires_at".to_owned(), expiry(retention.end_of(&item)?));
    item.extend(number.map(|number| (NUMBER.to_owned(), n(number))));
    let put = || Action::put(item.clone());
    let mut write = match (number, item.get(EPOCH)) {
        (None, _) => put().when("attribute_not_exists(pk)"),
        (Some(number), None) => put()
            .when("attribute_not_exists(pk) OR (attribute_not_exists(e) AND n < :number)")
            .value(":number", n(number)),
        (Some(number), Some(epoch)) => put()
            .when("attribute_not_exists(pk) OR (e = :epoch AND n < :number)")
            .value(":epoch", epoch.clone())
            .value(":number", n(number)),
    };
    // A round is repeated only if another snapshot of the story was stored meanwhile.
    while let Committed::Refused { checks, .. } = aws.write_one(&aws.config.archive_table, write).await? {
        let stored = checks.first().and_then(Check::item);
        let stored = stored.ok_or_else(|| unreadable("the snapshot that failed a condition"))?;
        if !replaces(aws, story, &item, stored).await? {
            break;
        }
        write = put()
            .when("attribute_not_exists(p) OR p = :seen")
            .value(":seen", stored.get(PLACE).cloned().unwrap_or_else(|| s("")));
    }
    Ok(())
}

/// Whether the snapshot item `new` is to replace `stored`.
async fn replaces(aws: &Aws, story: &StoryKey, new: &Item, stored: &Item) -> Result<bool, StoreError> {
    let is_later = new.text(PLACE) > stored.text(PLACE);
    let ranks = read(new.clone()).ok().zip(read(stored.clone()).ok());
    match ranks.and_then(|(new, stored)| compare(&new, &stored)) {
        Some(Ordering::Greater) => Ok(true),
        // After a restore of the main table, a story can go on below a snapshot that the bus has lost.
        Some(Ordering::Less) if is_later => {
            let named = aws.stories().get(story).await?;
            Ok(named.map(|it| it.story.head) == Some(place(new)?.message_id))
        }
        Some(Ordering::Less) => Ok(false),
        Some(Ordering::Equal) | None => Ok(is_later),
    }
}

/// Orders two snapshots by epoch, and then by sequence number, which is a decimal of any size.
fn compare(one: &Archived, other: &Archived) -> Option<Ordering> {
    let documents = [
        Document::parse(&one.body).ok()?,
        Document::parse(&other.body).ok()?,
    ];
    let [first, second] = documents.each_ref().map(|document| {
        let payload = document.root().get("payload")?;
        payload.get("sequence_number")?.as_number()
    });
    let epochs = (one.head.attributes.story_epoch).cmp(&other.head.attributes.story_epoch);
    Some(epochs.then(first?.cmp(&second?)))
}
