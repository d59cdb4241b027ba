//! Stores the list of open takedowns in DynamoDB.
//!
//! All entries are in one partition, so that a sweep of an idle bus needs one read. RECORD opens an entry in
//! its own transaction.

use async_trait::async_trait;
use futures::future::try_join_all;
use storybus_core::domain::archived::Position;
use storybus_core::domain::blank_takedown::BlankTakedown;
use storybus_core::domain::open_takedown::{OpenTakedown, Unexamined};
use storybus_core::domain::record::{StoryKey, Token};
use storybus_core::ports::ledger::Written;
use storybus_core::ports::takedowns::TakedownQuery;
use storybus_core::ports::{StoreError, Takedowns};
use storybus_protocol::id::WorkspaceId;

use crate::Aws;
use crate::dynamodb::item::{Attributes as _, Item, b, json, n, unreadable};
use crate::dynamodb::keys;
use crate::dynamodb::query::Range;
use crate::dynamodb::writes::{Action, Check, Committed};
use crate::ports::queue_control::send_blanks;

/// How many entries are written at a time.
const WRITES_AT_ONCE: usize = 16;

/// [`Takedowns`] on DynamoDB.
#[derive(Clone)]
pub struct DynamoTakedowns {
    aws: Aws,
}

impl Aws {
    /// Creates the [`Takedowns`] port.
    #[must_use]
    pub fn takedowns(&self) -> DynamoTakedowns {
        DynamoTakedowns { aws: self.clone() }
    }
}

/// Builds the write in RECORD that opens a story's entry, and keeps its progress.
pub(crate) fn open(story: &StoryKey, version: Token, unexamined: Unexamined) -> Action {
    let set = match unexamined {
        Unexamined::Takedown => "SET #version = :version, unexamined = :code",
        Unexamined::Archiving => "SET #version = :version, unexamined = if_not_exists(unexamined, :code)",
    };
    Action::update(keys::takedown(story), set)
        .value(":version", b(version.0))
        .value(":code", n(unexamined.code()))
}

fn read(item: &Item) -> Result<OpenTakedown, StoreError> {
    let has_progress = item.contains_key("progress");
    let progress = has_progress.then(|| item.need_json("progress")).transpose()?;
    Ok(OpenTakedown {
        story: keys::story_of_takedown(item.need_text("sk")?).ok_or_else(|| unreadable("sk"))?,
        version: Some(Token(item.need_array("version")?)),
        unexamined: item.number("unexamined").and_then(Unexamined::of_code),
        progress: progress.unwrap_or_default(),
    })
}

impl DynamoTakedowns {
    async fn write_entry(&self, entry: &OpenTakedown, version: Token) -> Result<Written, StoreError> {
        let mut item = keys::takedown(&entry.story);
        let action = match entry.is_closed() {
            true => Action::delete(item),
            false => {
                item.insert("version".to_owned(), b(version.0));
                item.insert("progress".to_owned(), json(&entry.progress)?);
                item.extend(entry.unexamined.map(|it| ("unexamined".to_owned(), n(it.code()))));
                Action::put(item)
            }
        };
        let action = match entry.version {
            Some(read) => action.when("#version = :read").value(":read", b(read.0)),
            None => action.when("attribute_not_exists(pk)"),
        };
        let Committed::Refused { checks, earlier } =
            self.aws.write_one(&self.aws.config.table, action).await?
        else {
            return Ok(Written::Done);
        };
        // An earlier try of this call may have arrived.
        let is_ours = match checks.first().and_then(Check::item) {
            Some(item) => item.bytes("version") == Some(&version.0[..]),
            None => entry.is_closed(),
        };
        Ok(if earlier && is_ours {
            Written::Done
        } else {
            Written::Lost
        })
    }
}

#[async_trait]
impl Takedowns for DynamoTakedowns {
    async fn list(&self, query: &TakedownQuery) -> Result<Vec<OpenTakedown>, StoreError> {
        let start = query.workspace.as_ref().map(keys::takedowns_of);
        let mut after = query.after.as_ref().map(keys::takedown_place).or(start);
        let mut entries = Vec::new();
        loop {
            let range = Range::of(keys::TAKEDOWNS).after(after).limit(query.limit);
            let items = self.aws.range(range).await?;
            for item in &items {
                let entry = read(item)?;
                let is_foreign = query
                    .workspace
                    .as_ref()
                    .is_some_and(|it| *it != entry.story.workspace);
                if is_foreign || entries.len() == query.limit {
                    return Ok(entries);
                }
                entries.extend((!query.only_unexamined || entry.unexamined.is_some()).then_some(entry));
            }
            match items.last() {
                Some(last) if items.len() == query.limit && entries.len() < query.limit => {
                    after = Some(last.need_text("sk")?.to_owned());
                }
                _ => return Ok(entries),
            }
        }
    }

    async fn get(&self, stories: &[StoryKey]) -> Result<Vec<OpenTakedown>, StoreError> {
        let items = self
            .aws
            .item_for_each(stories.iter().map(keys::takedown).collect())
            .await?;
        let entries = items.iter().zip(stories).map(|(item, story)| match item {
            Some(item) => read(item),
            None => Ok(OpenTakedown::absent(story.clone())),
        });
        entries.collect()
    }

    async fn write(&self, entries: &[OpenTakedown], version: Token) -> Result<Vec<Written>, StoreError> {
        let mut written = Vec::with_capacity(entries.len());
        for entries in entries.chunks(WRITES_AT_ONCE) {
            written.extend(try_join_all(entries.iter().map(|entry| self.write_entry(entry, version))).await?);
        }
        Ok(written)
    }

    /// They go to the archive's queue, and not through SNS, which would deliver them by their attributes.
    /// A job's last phase reads no position here.
    async fn archive(
        &self,
        workspace: &WorkspaceId,
        blanks: &[BlankTakedown],
    ) -> Result<Vec<Position>, StoreError> {
        send_blanks(&self.aws, workspace, blanks).await?;
        Ok(blanks
            .iter()
            .map(|it| Position(it.message_id.to_string()))
            .collect())
    }
}
