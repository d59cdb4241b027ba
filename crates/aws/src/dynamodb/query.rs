//! Reading a table: one item, a range of a partition, many items at once. Every read sees all writes that were answered,
//! except that of an index.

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
/// How often the writes that a batch left undone are sent again.
const MOST_ROUNDS: usize = 10;

/// A global secondary index, with the names of its partition key and its sort key.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SecondaryIndex {
    pub(crate) name: &'static str,
    pub(crate) pk: &'static str,
    pub(crate) sk: &'static str,
}

/// A part of a partition, in the order of the sort key.
#[derive(Debug, Clone)]
pub(crate) struct Range {
    pk: String,
    index: Option<SecondaryIndex>,
    /// A comparison, and what the sort key is compared with.
    bound: Option<(&'static str, String)>,
    backwards: bool,
    limit: usize,
    is_one_page: bool,
}

impl Range {
    /// The whole partition, forwards.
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

    /// The partition is one of this index, which is eventually consistent.
    pub(crate) fn in_index(mut self, index: SecondaryIndex) -> Self {
        self.index = Some(index);
        self
    }

    /// What comes behind a sort key, known or not.
    pub(crate) fn after(mut self, sk: Option<impl Into<String>>) -> Self {
        self.bound = sk.map(|sk| (">", sk.into()));
        self
    }

    /// What comes before a sort key, known or not, the last first.
    pub(crate) fn backwards(mut self, before: Option<impl Into<String>>) -> Self {
        self.bound = before.map(|sk| ("<", sk.into()));
        self.backwards = true;
        self
    }

    /// Not more than one answer has, which is 1 MB. Only an empty result is the end then.
    pub(crate) fn one_page(mut self) -> Self {
        self.is_one_page = true;
        self
    }

    /// Not more than so many.
    pub(crate) fn limit(mut self, limit: usize) -> Self {
        self.limit = limit;
        self
    }
}

impl Aws {
    /// One item of the bus's table.
    pub(crate) async fn item(&self, key: Item) -> Result<Option<Item>, StoreError> {
        self.item_of(&self.config.table, key).await
    }

    /// One item of a table.
    pub(crate) async fn item_of(&self, table: &str, key: Item) -> Result<Option<Item>, StoreError> {
        self.caller
            .read(async || {
                let get = self.dynamodb.get_item().table_name(table);
                let got = get.set_key(Some(key.clone())).consistent_read(true).send().await;
                got.map(|got| got.item).map_err(Failed::from)
            })
            .await
    }

    /// The items of a range of the bus's table, through as many pages as it takes.
    pub(crate) async fn range(&self, range: Range) -> Result<Vec<Item>, StoreError> {
        self.range_of(&self.config.table, range).await
    }

    /// The same of any table.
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

    /// Many items of the bus's table by keys that differ in `pk`, in the order of the keys; what is not there is left out.
    pub(crate) async fn items(&self, keys: Vec<Item>) -> Result<Vec<Item>, StoreError> {
        Ok(self.item_for_each(keys).await?.into_iter().flatten().collect())
    }

    /// The same, with `None` for a key that has no item.
    pub(crate) async fn item_for_each(&self, keys: Vec<Item>) -> Result<Vec<Option<Item>>, StoreError> {
        let mut found: HashMap<String, Item> = HashMap::new();
        for item in self.items_of(&self.config.table, &keys, None).await? {
            found.insert(item.need_text("pk")?.to_owned(), item);
        }
        Ok(keys.iter().map(|key| found.remove(key.text("pk")?)).collect())
    }

    /// Many items of any table, in any order. With a projection, they have only those attributes.
    pub(crate) async fn items_of(
        &self,
        table: &str,
        keys: &[Item],
        projection: Option<&str>,
    ) -> Result<Vec<Item>, StoreError> {
        let mut found = Vec::new();
        for chunk in keys.chunks(MOST_KEYS) {
            let mut wanted = chunk.to_vec();
            // Large items can take many answers, and each answer leaves fewer keys.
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

    /// Deletes these items of a table. Only their keys count.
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

    /// Puts or deletes many items of the bus's table, each by itself, whatever is there. May be called again with the same ones.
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

/// Waits until a batch may be asked for what it left undone; not for ever.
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

/// A number attribute of one.
pub(crate) fn one() -> AttributeValue {
    AttributeValue::N("1".to_owned())
}
