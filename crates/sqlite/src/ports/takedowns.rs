//! The list of open takedowns.
//!
//! RECORD opens an entry through the commit log, and all other writes go to the database beside it. If one
//! of those overtakes the log, the entry is opened after it, so no takedown is missed.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use rusqlite::Row;
use storybus_core::domain::archived::Position;
use storybus_core::domain::blank_takedown::BlankTakedown;
use storybus_core::domain::message::About;
use storybus_core::domain::open_takedown::{OpenTakedown, Unexamined};
use storybus_core::domain::record::{StoryKey, Token};
use storybus_core::ports::ledger::Written;
use storybus_core::ports::takedowns::TakedownQuery;
use storybus_core::ports::topic::DEDUPLICATION;
use storybus_core::ports::{Archive as _, StoreError, Takedowns};
use storybus_protocol::id::WorkspaceId;

use crate::error::Failure;
use crate::inner::Inner;
use crate::ports::archive::SqliteArchive;
use crate::ports::topic::log_message;
use crate::rows::{self, Rows as _};
use crate::write::tx::Tx;
use crate::write::writer::State;

const COLUMNS: &str = "SELECT workspace_number.workspace, story, version, unexamined, progress
    FROM takedown CROSS JOIN workspace_number ON number = takedown.workspace";

/// [`Takedowns`] on SQLite.
#[derive(Clone)]
pub struct SqliteTakedowns {
    inner: Arc<Inner>,
}

impl SqliteTakedowns {
    pub(crate) fn new(inner: Arc<Inner>) -> Self {
        Self { inner }
    }

    /// Only a takedown that was just recorded makes the applier commit early.
    async fn wait_until_applied(&self) -> Result<(), StoreError> {
        let is_unapplied = |state: &mut State| {
            Ok(state
                .unapplied(|batch| batch.takedowns.first().map(|it| it.1))
                .is_some())
        };
        if self.inner.writer.decide(is_unapplied).await? {
            self.inner.writer.applied().await?;
        }
        Ok(())
    }
}

#[async_trait]
impl Takedowns for SqliteTakedowns {
    async fn list(&self, query: &TakedownQuery) -> Result<Vec<OpenTakedown>, StoreError> {
        self.wait_until_applied().await?;
        let query = query.clone();
        let listed = self.inner.history.read(move |view| {
            let number = |id: &WorkspaceId| view.known_number(id).map(Option::unwrap_or_default);
            let only = query.workspace.as_ref().map(number).transpose()?;
            let (workspace, story) = match &query.after {
                Some(after) => (number(&after.workspace)?, after.digest.to_vec()),
                None => (only.unwrap_or_default(), Vec::new()),
            };
            let which = if query.only_unexamined {
                "AND unexamined > 0"
            } else {
                ""
            };
            let sql = format!(
                "{COLUMNS} WHERE (takedown.workspace, story) > (?1, ?2) AND takedown.workspace <= ?3 {which}
                 ORDER BY takedown.workspace, story LIMIT ?4"
            );
            let values = (
                workspace,
                story,
                only.unwrap_or(i64::MAX),
                rows::limit(query.limit),
            );
            view.all(&sql, values, read)
        });
        listed.await
    }

    async fn get(&self, stories: &[StoryKey]) -> Result<Vec<OpenTakedown>, StoreError> {
        self.wait_until_applied().await?;
        let stories = stories.to_vec();
        let found = self.inner.history.read(move |view| {
            let sql = format!("{COLUMNS} WHERE takedown.workspace = ?1 AND story = ?2");
            let entries = stories.into_iter().map(|key| {
                let found = view.find(&sql, (view.known_number(&key.workspace)?, key.digest), read)?;
                Ok(found.unwrap_or_else(|| OpenTakedown::absent(key)))
            });
            entries.collect()
        });
        found.await
    }

    async fn write(&self, entries: &[OpenTakedown], version: Token) -> Result<Vec<Written>, StoreError> {
        self.wait_until_applied().await?;
        let entries = entries.to_vec();
        let written = move |tx: &mut Tx<'_>| entries.iter().map(|entry| write(tx, entry, version)).collect();
        self.inner.writer.beside(written).await
    }

    async fn archive(
        &self,
        workspace: &WorkspaceId,
        blanks: &[BlankTakedown],
    ) -> Result<Vec<Position>, StoreError> {
        let archive = SqliteArchive::new(Arc::clone(&self.inner), Duration::MAX);
        let since = self.inner.clock.now().minus(DEDUPLICATION);
        let mut known = Vec::with_capacity(blanks.len());
        for blank in blanks {
            let last = archive.find(workspace, blank.message_id).await?.pop();
            let position = last
                .filter(|head| head.published_at > since)
                .map(|head| head.position);
            known.push((
                position,
                About::of_message(&blank.body, &blank.attributes),
                blank.clone(),
            ));
        }
        let number = self.inner.number(workspace).await?;
        // A takedown must also work while the disk is too full for publishes.
        let archived = self.inner.writer.decide(move |state| {
            let positions = known.into_iter().map(|(position, about, blank)| {
                let ids = (blank.message_id, blank.correlation_id);
                let content = (blank.attributes, about, blank.body);
                position.unwrap_or_else(|| rows::position(log_message(state, number, ids, content, &[])))
            });
            Ok(positions.collect())
        });
        archived.await
    }
}

fn write(tx: &Tx<'_>, entry: &OpenTakedown, version: Token) -> Result<Written, Failure> {
    let key = (tx.known_number(&entry.story.workspace)?, entry.story.digest);
    let sql = "SELECT version FROM takedown WHERE workspace = ?1 AND story = ?2";
    if tx.find(sql, key, |row| row.get(0).map(Token))? != entry.version {
        return Ok(Written::Lost);
    }
    // A workspace without a number has no stories.
    if entry.is_closed() || key.0.is_none() {
        tx.execute("DELETE FROM takedown WHERE workspace = ?1 AND story = ?2", key)?;
        return Ok(Written::Done);
    }
    let unexamined = entry.unexamined.map_or(0, Unexamined::code);
    tx.execute(
        "INSERT OR REPLACE INTO takedown (workspace, story, version, unexamined, progress) VALUES (?1, ?2, ?3, ?4, ?5)",
        (key.0, key.1, version.0, unexamined, serde_json::to_vec(&entry.progress)?),
    )?;
    Ok(Written::Done)
}

fn read(row: &Row<'_>) -> rusqlite::Result<OpenTakedown> {
    let unreadable =
        |error| rusqlite::Error::FromSqlConversionFailure(4, rusqlite::types::Type::Blob, Box::new(error));
    let progress = row.get_ref(4)?.as_blob_or_null()?.map(serde_json::from_slice);
    Ok(OpenTakedown {
        story: StoryKey {
            workspace: rows::parsed(row, 0)?,
            digest: row.get(1)?,
        },
        version: Some(Token(row.get(2)?)),
        unexamined: Unexamined::of_code(row.get(3)?),
        progress: progress.transpose().map_err(unreadable)?.unwrap_or_default(),
    })
}
