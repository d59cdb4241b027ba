//! Reads single items, ranges of a partition and batches, and writes or deletes items in bulk.
//!
//! All reads are strongly consistent, except queries of a global secondary index.

use std::collections::HashMap;

use aws_sdk_dynamodb::types::{AttributeValue, KeysAndAttributes, WriteRequest};
use futures::future::try_join_all;
use storybus_core::ports::StoreError;

use crate::Aws;
use crate::call::{Failed, Outcome};
use crate::dynamodb::item::{Attributes as _, Item, key, s, unreadable};
use crate::dynamodb::writes::Action;

/// The most keys of one `BatchGetItem`. <https://docs.aws.amazon.com/amazondynamodb/latest/APIReference/API_BatchGetItem.html>
const MOST_KEYS: usize = 100;
/// The most items of one `BatchWriteItem`. <https://docs.aws.amazon.com/amazondynamodb/latest/APIReference/API_BatchWriteItem.html>
const MOST_WRITES: usize = 25;
/// The maximum number of retries for the unprocessed items of a `BatchWriteItem`.
const MOST_ROUNDS: usize = 10;

/// A global secondary index, with the names of its partition key and its sort key.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SecondaryIndex {
    pub(crate) name: &'static str,
    pub(crate) pk: &'static str,
    pub(crate) sk: &'static str,
}

/// The parameters of a `Query`: a range of one partition, in the order of the sort key.
#[derive(Debug, Clone)]
pub(crate) struct Range {
    pk: String,
    index: Option<SecondaryIndex>,
    /// The key condition on the sort key: a comparison operator and its operand.
    bound: Option<(&'static str, String)>,
    backwards: bool,
    limit: usize,
    is_one_page: bool,
}

impl Range {
    /// Selects the whole partition, in ascending order.
    pub(crate) fn of(pk: impl Into<String>) -> Self {
        Self {
            pk: pk.into(),
            index: None,
            bound: None,
            backwards: false,
            limit: usize::MAX,
            is_one_page: false,
        }
    }

    /// Queries this index instead of the table. The result is then only eventually consistent.
    pub(crate) fn in_index(mut self, index: SecondaryIndex) -> Self {
        self.index = Some(index);
        self
    }

    /// Selects only items with a greater sort key, if one is given. No item needs to have that key.
    pub(crate) fn after(mut self, sk: Option<impl Into<String>>) -> Self {
        self.bound = sk.map(|sk| (">", sk.into()));
        self
    }

    /// Reads in descending order. If `before` is given, it selects only items with a smaller sort
    /// key. No item needs to have that key.
    pub(crate) fn backwards(mut self, before: Option<impl Into<String>>) -> Self {
        self.bound = before.map(|sk| ("<", sk.into()));
        self.backwards = true;
        self
    }

    /// Stops after the first page that has items, which is at most 1 MB. A short result then does
    /// not mean that the range has ended; only an empty one does.
    pub(crate) fn one_page(mut self) -> Self {
        self.is_one_page = true;
        self
    }

    /// Returns at most this many items.
    pub(crate) fn limit(mut self, limit: usize) -> Self {
        self.limit = limit;
        self
    }
}

impl Aws {
    /// Reads one item from the bus's main table.
    pub(crate) async fn item(&self, key: Item) -> Result<Option<Item>, StoreError> {
        self.item_of(&self.config.table, key).await
    }

    /// Reads one item from the given table.
    pub(crate) async fn item_of(&self, table: &str, key: Item) -> Result<Option<Item>, StoreError> {
        self.caller
            .read(async || {
                let get = self.dynamodb.get_item().table_name(table);
                let got = get.set_key(Some(key.clone())).consistent_read(true).send().await;
                got.map(|got| got.item).map_err(Failed::from)
            })
            .await
    }

    /// Queries a range of the bus's main table, and follows the pagination.
    pub(crate) async fn range(&self, range: Range) -> Result<Vec<Item>, StoreError> {
        self.range_of(&self.config.table, range).await
    }

    /// Like [`range`](Self::range), for the given table.
    pub(crate) async fn range_of(&self, table: &str, range: Range) -> Result<Vec<Item>, StoreError> {
        let (pk_name, sk_name) = range.index.map_or(("pk", "sk"), |index| (index.pk, index.sk));
        let mut all = Vec::new();
        let mut start: Option<Item> = None;
        while all.len() < range.limit {
            let left = i32::try_from(range.limit - all.len()).unwrap_or(i32::MAX);
            let page = self
                .caller
                .read(async || {
                    let mut condition = format!("{pk_name} = :pk");
                    let mut query = self
                        .dynamodb
                        .query()
                        .table_name(table)
                        .set_index_name(range.index.map(|index| index.name.to_owned()))
                        .expression_attribute_values(":pk", s(&range.pk));
                    if let Some((comparison, sk)) = &range.bound {
                        condition = format!("{condition} AND {sk_name} {comparison} :sk");
                        query = query.expression_attribute_values(":sk", s(sk));
                    }
                    query
                        .key_condition_expression(condition)
                        .scan_index_forward(!range.backwards)
                        .set_limit((range.limit != usize::MAX).then_some(left))
                        .set_exclusive_start_key(start.clone())
                        .consistent_read(range.index.is_none())
                        .send()
                        .await
                        .map_err(Failed::from)
                })
                .await?;
            all.extend(page.items.unwrap_or_default());
            start = page.last_evaluated_key;
            if start.is_none() || (range.is_one_page && !all.is_empty()) {
                break;
            }
        }
        all.truncate(range.limit);
        Ok(all)
    }

    /// Reads many items from the bus's main table, in the order of the keys, and leaves out missing
    /// ones. The keys must differ from each other.
    pub(crate) async fn items(&self, keys: Vec<Item>) -> Result<Vec<Item>, StoreError> {
        Ok(self.item_for_each(keys).await?.into_iter().flatten().collect())
    }

    /// Like [`items`](Self::items), but with `None` for a key that has no item.
    pub(crate) async fn item_for_each(&self, keys: Vec<Item>) -> Result<Vec<Option<Item>>, StoreError> {
        let primary_key = |item: &Item| ["pk", "sk"].map(|name| item.text(name).map(str::to_owned));
        let items = self.items_of(&self.config.table, &keys, None).await?;
        let mut found: HashMap<_, _> = items.into_iter().map(|it| (primary_key(&it), it)).collect();
        Ok(keys.iter().map(|key| found.remove(&primary_key(key))).collect())
    }

    /// Reads many items from the given table, in no particular order. With a projection expression,
    /// they have only those attributes.
    pub(crate) async fn items_of(
        &self,
        table: &str,
        keys: &[Item],
        projection: Option<&str>,
    ) -> Result<Vec<Item>, StoreError> {
        let mut found = Vec::new();
        for chunk in keys.chunks(MOST_KEYS) {
            let mut wanted = chunk.to_vec();
            // A response holds at most 16 MB, so large items can take several requests. Each
            // request processes at least one key, so the loop ends.
            while !wanted.is_empty() {
                let (items, unprocessed) = self.batch(table, wanted, projection).await?;
                found.extend(items);
                wanted = unprocessed;
            }
        }
        Ok(found)
    }

    /// Reads at least one of these keys. Returns the items, and the keys that DynamoDB left unprocessed.
    async fn batch(
        &self,
        table: &str,
        keys: Vec<Item>,
        projection: Option<&str>,
    ) -> Result<(Vec<Item>, Vec<Item>), StoreError> {
        let wanted = KeysAndAttributes::builder()
            .set_keys(Some(keys))
            .set_projection_expression(projection.map(str::to_owned))
            .consistent_read(true)
            .build()
            .map_err(unreadable)?;
        let call = || async {
            let get = self.dynamodb.batch_get_item();
            let got = get.request_items(table, wanted.clone()).send().await?;
            let items = got.responses.and_then(|mut tables| tables.remove(table));
            let left = got.unprocessed_keys.and_then(|mut tables| tables.remove(table));
            let left = left.map(|left| left.keys).unwrap_or_default();
            if left.len() >= wanted.keys.len() {
                return Err(Failed::new(Outcome::Throttled, "no key of a batch was processed"));
            }
            Ok((items.unwrap_or_default(), left))
        };
        self.caller.read(call).await
    }

    /// Deletes these items from a table. It ignores all attributes but their keys.
    pub(crate) async fn delete_items(&self, table: &str, items: &[Item]) -> Result<(), StoreError> {
        for chunk in items.chunks(MOST_WRITES) {
            let mut deletions = Vec::new();
            for item in chunk {
                let key = key(item.need_text("pk")?, item.need_text("sk")?);
                deletions.push(self.write_one(table, Action::delete(key)));
            }
            try_join_all(deletions).await?;
        }
        Ok(())
    }

    /// Deletes the first page of a partition. Returns `false` if the partition was empty.
    pub(crate) async fn delete_page(&self, table: &str, pk: &str) -> Result<bool, StoreError> {
        let items = self
            .range_of(table, Range::of(pk).limit(MOST_KEYS).one_page())
            .await?;
        self.delete_items(table, &items).await?;
        Ok(!items.is_empty())
    }

    /// Puts or deletes many items in the bus's main table with `BatchWriteItem`, without conditions
    /// and not atomically. It is safe to repeat the call with the same requests.
    pub(crate) async fn write_each(&self, requests: Vec<WriteRequest>) -> Result<(), StoreError> {
        let table = &self.config.table;
        for chunk in requests.chunks(MOST_WRITES) {
            let mut wanted = chunk.to_vec();
            for round in 0.. {
                let written = self
                    .caller
                    .write(async || {
                        let write = self
                            .dynamodb
                            .batch_write_item()
                            .request_items(table, wanted.clone());
                        write.send().await.map_err(Failed::from)
                    })
                    .await?;
                wanted = written
                    .unprocessed_items
                    .and_then(|mut tables| tables.remove(table))
                    .unwrap_or_default();
                if wanted.is_empty() {
                    break;
                }
                crowded(round).await?;
            }
        }
        Ok(())
    }
}

/// Backs off before the unprocessed items of a batch are sent again. Fails after [`MOST_ROUNDS`]
/// retries.
async fn crowded(round: usize) -> Result<(), StoreError> {
    if round >= MOST_ROUNDS {
        let failed = Failed::new(Outcome::Throttled, "a batch was left undone");
        return Err(StoreError::Unavailable {
            reason: failed.to_string(),
        });
    }
    crate::pace::rest(std::time::Duration::from_millis(25) * u32::try_from(round + 1).unwrap_or(1)).await;
    Ok(())
}

/// The number 1 as an attribute value.
pub(crate) fn one() -> AttributeValue {
    AttributeValue::N("1".to_owned())
}
