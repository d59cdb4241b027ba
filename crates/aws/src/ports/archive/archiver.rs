//! Writes the messages from the archive's SQS queue into the archive's table, and then has them
//! [copied](super::copies) to the consumers whose filters are new.

use std::collections::{HashMap, HashSet};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use futures::future::join_all;
use storybus_core::domain::message::About;
use storybus_core::domain::record::StoryKey;
use storybus_core::domain::time::Millis;
use storybus_core::ports::StoreError;
use storybus_protocol::id::{CorrelationId, WorkspaceId};

use super::copies::{Copier, Stored};
use super::place::{Place, behind, end_of, hour, shard, sixteen, time};
use super::snapshot_item::Retention;
use super::{
    BODY, CHECKSUMS, CORRELATION, EPOCH, HEAD, MESSAGE, STORY, TRACE, body_checksum, head_checksum,
    item_place, pack, sixteen_of, snapshot_item,
};
use crate::arrived::Arrived;
use crate::clients::Aws;
use crate::dynamodb::item::{Item, b, key, n, s, unreadable};
use crate::dynamodb::keys;
use crate::ports::cached::Cache;

/// The clock skew that we allow for between SQS's hosts. Because of it, the later of two messages
/// in a group can have the earlier `SentTimestamp`.
const SKEW: Duration = Duration::from_secs(2);
/// The most partitions that `Archiver::listed` remembers. A process writes to fewer than this in an
/// hour.
const REMEMBERED: usize = 10_000;
/// A workspace has a list of its archive partitions, with one item for each. That item is kept this
/// much longer than the partition's messages.
const SPARE: Duration = Duration::from_secs(24 * 3600);

/// Stores the messages from the archive's queue.
///
/// Storing a message again is harmless, because it gets the same key and overwrites its own item.
pub struct Archiver {
    aws: Aws,
    /// The partitions that this process has already added to their workspace's list of partitions.
    listed: Mutex<HashSet<String>>,
    /// Caches each workspace's retention of snapshots. All workspaces are in one DynamoDB
    /// partition, which a read for every snapshot would overload.
    snapshot_retention: Cache<WorkspaceId, Retention>,
    copier: Copier,
}

/// A message whose item is built and ready to be written.
struct Ready<'a> {
    workspace: WorkspaceId,
    item: Item,
    /// Whether the message belongs to a story that was erased after its publication.
    is_erased: bool,
    stored: Stored<'a>,
}

/// The result of storing a message group.
#[derive(Default)]
struct StoredGroup<'a> {
    /// How many messages were handled before the first failure.
    count: usize,
    /// Those of them that came straight from the topic. A message that an operator has moved into
    /// the queue was published at an unknown time, so it is not copied.
    to_copy: Vec<Stored<'a>>,
}

impl Archiver {
    pub(super) fn new(aws: Aws) -> Self {
        Self {
            snapshot_retention: Cache::new(aws.cache_time),
            copier: Copier::new(aws.clone()),
            aws,
            listed: Mutex::default(),
        }
    }

    /// Stores a batch, and returns the SQS ids of the messages that must be delivered again.
    ///
    /// In each message group, these are the first message that could not be stored and all later
    /// ones.
    pub async fn archive(&self, batch: &[Arrived]) -> Vec<String> {
        let mut groups: Vec<Vec<&Arrived>> = Vec::new();
        let mut known: HashMap<&str, usize> = HashMap::new();
        for message in batch.iter().filter(|message| !message.is_probe()) {
            let next = groups.len();
            let at = *known.entry(&message.group).or_insert(next);
            match groups.get_mut(at) {
                Some(group) => group.push(message),
                None => groups.push(vec![message]),
            }
        }
        let stored = join_all(groups.iter().map(|group| self.group(group))).await;
        let uncopied = self.copy(&stored).await;
        let again = groups.iter().zip(&stored).flat_map(|(group, stored)| {
            let is_uncopied = group.iter().any(|it| uncopied.contains(it.group.as_str()));
            group.iter().skip(if is_uncopied { 0 } else { stored.count })
        });
        again.map(|message| message.sqs_message_id.clone()).collect()
    }

    /// Has the stored messages copied, and returns the message groups for which that failed.
    async fn copy<'a>(&self, groups: &[StoredGroup<'a>]) -> HashSet<&'a str> {
        let mut by_workspace: HashMap<WorkspaceId, Vec<&[Stored<'a>]>> = HashMap::new();
        for group in groups {
            if let Some(Ok(workspace)) = group.to_copy.first().map(|it| it.message.workspace().parse()) {
                by_workspace.entry(workspace).or_default().push(&group.to_copy);
            }
        }
        let copying = by_workspace
            .iter()
            .map(|(workspace, groups)| self.copier.copy(workspace, groups));
        let results = join_all(copying).await.into_iter().flatten();
        let failed = by_workspace
            .values()
            .flatten()
            .zip(results)
            .filter_map(|(group, result)| {
                let first = group.first()?.message;
                tell(first, &result.err()?);
                Some(first.group.as_str())
            });
        failed.collect()
    }

    /// Stores the messages of one message group, up to the first failure.
    async fn group<'a>(&self, group: &[&'a Arrived]) -> StoredGroup<'a> {
        let mut ready: Vec<Ready<'a>> = Vec::with_capacity(group.len());
        for message in group {
            match self.ready(message, ready.last().map(|it| it.stored.place)).await {
                Ok(one) => ready.push(one),
                Err(error) => {
                    tell(message, &error);
                    break;
                }
            }
        }
        // The writes can run concurrently, because the sort keys determine the order. If one fails,
        // its message stays in the queue. The archive then counts as incomplete from that time on
        // (`watermark.rs`), so a replay waits at the gap.
        let results = join_all(ready.iter().map(|one| self.store(one))).await;
        let mut group = StoredGroup::default();
        for (result, Ready { stored, .. }) in results.into_iter().zip(ready) {
            if let Err(error) = result {
                tell(stored.message, &error);
                break;
            }
            group.count += 1;
            group
                .to_copy
                .extend(stored.message.is_from_topic().then_some(stored));
        }
        group
    }

    async fn ready<'a>(&self, message: &'a Arrived, before: Option<Place>) -> Result<Ready<'a>, StoreError> {
        let attributes = message.message_attributes()?;
        let correlation = message.correlation_id()?;
        let workspace: WorkspaceId = message
            .workspace()
            .parse()
            .map_err(|_| unreadable("MessageGroupId"))?;
        // The story's id and sequence number are not among the message attributes, so parse the
        // body.
        let about = About::of_message(message.body.as_bytes(), &attributes);
        let mut place = Place {
            at: message.sent_at,
            shard: shard(&correlation),
            sequence: message.sequence_number.parse().map_err(unreadable)?,
            message_id: message.message_id()?,
        };
        place.at = match before {
            Some(before) => place.at.max(before.at),
            None => self.not_before(&workspace, correlation, &place).await?,
        };
        let mut item = key(
            keys::archive_partition(workspace.as_str(), place.hour(), place.shard),
            place.text(),
        );
        let index =
            |sixteen_bytes: &[u8; 16]| s(keys::archive_index(workspace.as_str(), &sixteen(sixteen_bytes)));
        let gone = place.at.plus(self.aws.config.archive_retention);
        item.insert(MESSAGE.to_owned(), index(place.message_id.as_bytes()));
        item.insert(CORRELATION.to_owned(), index(correlation.as_bytes()));
        if let Some(story) = &about.story {
            item.insert(STORY.to_owned(), index(story));
        }
        item.insert(
            HEAD.to_owned(),
            b(pack::pack_head(&attributes, &about, correlation)?),
        );
        if let Some(trace) = &attributes.trace {
            item.insert(TRACE.to_owned(), s(trace.stored()));
        }
        item.extend(attributes.story_epoch.map(|epoch| (EPOCH.to_owned(), n(epoch))));
        item.insert(BODY.to_owned(), b(pack::pack(message.body.as_bytes())?));
        let checksums = [
            head_checksum(&item),
            body_checksum(&item, message.body.as_bytes()),
        ];
        item.insert(CHECKSUMS.to_owned(), b(checksums.concat()));
        item.insert("expires_at".to_owned(), n(seconds(gone)));
        // An erasure waits for the archive's queue, but not for messages that were set aside.
        let is_erased = !message.is_from_topic() && {
            let erasures = self.aws.recent_erasures(&workspace).await?;
            let queued = message.queued(place.message_id, &attributes);
            erasures
                .cover(&self.aws, queued, crate::pace::now_millis())
                .await?
        };
        Ok(Ready {
            workspace,
            item,
            is_erased,
            stored: Stored {
                message,
                story: about.story.filter(|_| attributes.is_snapshot()),
                attributes,
                place,
            },
        })
    }

    /// Returns the time for a message's sort key: its own, or the time of an earlier message with
    /// the same correlation id if that is later.
    ///
    /// SQS guarantees the order of sequence numbers, but not of timestamps. The earlier messages
    /// are already stored, because a FIFO queue delivers a group's messages in order.
    async fn not_before(
        &self,
        workspace: &WorkspaceId,
        correlation: CorrelationId,
        place: &Place,
    ) -> Result<Millis, StoreError> {
        let last = place.at.plus(SKEW);
        let mut at = place.at;
        for hour in place.hour()..=hour(last) {
            let partition = keys::archive_partition(workspace.as_str(), hour, place.shard);
            let mut next = None;
            loop {
                let call = || async {
                    let request = self.aws.dynamodb.query();
                    let request = request
                        .table_name(&self.aws.config.archive_table)
                        .consistent_read(true)
                        .key_condition_expression("pk = :pk AND sk BETWEEN :first AND :last")
                        .expression_attribute_values(":pk", s(&partition))
                        .expression_attribute_values(":first", s(behind(place)))
                        .expression_attribute_values(":last", s(time(last)))
                        .projection_expression("sk, c")
                        .set_exclusive_start_key(next.clone());
                    Ok(request.send().await?)
                };
                let page = self.aws.caller.read(call).await?;
                for item in page.items() {
                    let other = item_place(item)?;
                    let of_group = sixteen_of(item, CORRELATION)? == Some(*correlation.as_bytes());
                    if of_group && other.sequence < place.sequence {
                        at = at.max(other.at);
                    }
                }
                next = page.last_evaluated_key;
                if next.is_none() {
                    break;
                }
            }
        }
        Ok(at)
    }

    async fn store(&self, ready: &Ready<'_>) -> Result<(), StoreError> {
        if ready.is_erased {
            return Ok(());
        }
        self.list(ready).await?;
        let snapshot = async {
            let Some(digest) = ready.stored.story else {
                return Ok(());
            };
            let story = StoryKey {
                workspace: ready.workspace.clone(),
                digest,
            };
            let read = async { Retention::read(&self.aws, &story.workspace).await.map(Some) };
            let cached = self
                .snapshot_retention
                .or(story.workspace.clone(), crate::pace::now_millis(), read);
            let retention = cached.await?.unwrap_or(Retention::of(&self.aws, None));
            snapshot_item::store(&self.aws, &story, ready.item.clone(), retention).await
        };
        let (archived, copied) = futures::join!(self.put(&ready.item), snapshot);
        archived.and(copied)
    }

    /// Adds the message's partition to the workspace's list of partitions. Readers of a time range
    /// query only listed partitions, so this must happen before the message is stored.
    async fn list(&self, ready: &Ready<'_>) -> Result<(), StoreError> {
        let (hour, shard) = (ready.stored.place.hour(), ready.stored.place.shard);
        let partition = keys::archive_partition(ready.workspace.as_str(), hour, shard);
        if self.listed().contains(&partition) {
            return Ok(());
        }
        let mut item = key(
            keys::archive_directory(ready.workspace.as_str()),
            keys::archive_entry(hour, shard),
        );
        let gone = end_of(hour).plus(self.aws.config.archive_retention).plus(SPARE);
        item.insert("expires_at".to_owned(), n(seconds(gone)));
        self.put(&item).await?;
        let mut listed = self.listed();
        if listed.len() >= REMEMBERED {
            listed.clear();
        }
        listed.insert(partition);
        Ok(())
    }

    fn listed(&self) -> std::sync::MutexGuard<'_, HashSet<String>> {
        self.listed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn put(&self, item: &Item) -> Result<(), StoreError> {
        let call = || async {
            let request = self
                .aws
                .dynamodb
                .put_item()
                .table_name(&self.aws.config.archive_table);
            Ok(request.set_item(Some(item.clone())).send().await?)
        };
        self.aws.caller.write(call).await.map(drop)
    }
}

/// Converts a time to epoch seconds for a TTL, rounded up.
fn seconds(at: Millis) -> i64 {
    at.0.saturating_add(999).div_euclid(1000)
}

fn tell(message: &Arrived, error: &StoreError) {
    let (id, count) = (&message.deduplication_id, message.receive_count);
    tracing::error!(message_id = %id, receive_count = count, %error, "a message was not archived and comes again");
}
