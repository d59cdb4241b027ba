//! Stories, as operators list and repair them.

use std::sync::Arc;

use async_trait::async_trait;
use rusqlite::Row;
use storybus_core::domain::archived::Position;
use storybus_core::domain::record::{Story, StoryKey, Token};
use storybus_core::domain::time::Millis;
use storybus_core::ports::audit::AuditEntry;
use storybus_core::ports::ledger::Written;
use storybus_core::ports::stories::NamedStory;
use storybus_core::ports::{StoreError, Stories};
use storybus_protocol::id::{MessageId, WorkspaceId};

use crate::error::Failure;
use crate::inner::Inner;
use crate::rows::{self, Rows as _};
use crate::write::tx::Tx;
use crate::write::writer::State;

const COLUMNS: &str = "SELECT id, story_id, begun_at, state, head, version FROM story";

/// [`Stories`] on SQLite. A story's place is its row's number.
#[derive(Clone)]
pub struct SqliteStories {
    inner: Arc<Inner>,
}

impl SqliteStories {
    pub(crate) fn new(inner: Arc<Inner>) -> Self {
        Self { inner }
    }

    fn row_key(&self, key: &StoryKey) -> (i64, [u8; 16]) {
        let workspace = self.inner.registry.number(&key.workspace).unwrap_or_default();
        (workspace, key.digest)
    }

    /// Only a story that has just changed makes the applier commit early.
    async fn wait_until_applied(&self, keys: Vec<(i64, [u8; 16])>) -> Result<(), StoreError> {
        let is_unapplied = move |state: &mut State| {
            Ok(keys
                .iter()
                .any(|key| state.unapplied(|batch| batch.stories.get(key)).is_some()))
        };
        if self.inner.writer.decide(is_unapplied).await? {
            self.inner.writer.applied().await?;
        }
        Ok(())
    }
}

#[async_trait]
impl Stories for SqliteStories {
    async fn list(
        &self,
        workspace: &WorkspaceId,
        after: Option<&Position>,
        limit: usize,
    ) -> Result<Vec<NamedStory>, StoreError> {
        let before = match after {
            None => i64::MAX,
            Some(position) => match rows::place(position) {
                Some(id) => id,
                None => return Ok(Vec::new()),
            },
        };
        let workspace = workspace.clone();
        self.inner
            .history
            .call(move |view| {
                let Some(workspace) = view.known_number(&workspace)? else {
                    return Ok(Vec::new());
                };
                let found = view.all(
                    &format!("{COLUMNS} INDEXED BY story_workspace WHERE workspace = ?1 AND id < ?2 AND NOT erased ORDER BY id DESC LIMIT ?3"),
                    (workspace, before, rows::limit(limit)),
                    Found::read,
                )?;
                found.into_iter().map(Found::named).collect()
            })
            .await
    }

    async fn get(&self, key: &StoryKey) -> Result<Option<NamedStory>, StoreError> {
        let key = self.row_key(key);
        self.wait_until_applied(vec![key]).await?;
        let found = self.inner.history.read(move |view| {
            let sql = format!("{COLUMNS} WHERE workspace = ?1 AND digest = ?2");
            view.find(&sql, key, Found::read)?.map(Found::named).transpose()
        });
        found.await
    }

    async fn heads(&self, keys: &[StoryKey]) -> Result<Vec<Option<MessageId>>, StoreError> {
        let keys = Vec::from_iter(keys.iter().map(|key| self.row_key(key)));
        self.wait_until_applied(keys.clone()).await?;
        let found = self.inner.history.read(move |view| {
            let sql = "SELECT head FROM story WHERE workspace = ?1 AND digest = ?2";
            keys.iter()
                .map(|key| view.find(sql, *key, |row| row.get(0).map(MessageId::from_bytes)))
                .collect()
        });
        found.await
    }

    async fn replace(
        &self,
        key: &StoryKey,
        read: Token,
        story: &Story,
        audit: Option<&AuditEntry>,
    ) -> Result<Written, StoreError> {
        let (key, story, audit) = (key.clone(), story.clone(), audit.cloned());
        let write = move |tx: &mut Tx<'_>| {
            let sql = "SELECT id FROM story WHERE workspace = ?1 AND digest = ?2 AND version = ?3";
            let values = (tx.known_number(&key.workspace)?, key.digest, read.0);
            let Some(id) = tx.find(sql, values, |row| row.get::<_, i64>(0))? else {
                return Ok(Written::Lost);
            };
            let Story { state, head, version } = &story;
            tx.execute(
                "UPDATE story SET head = ?2, version = ?3, state = ?4, erased = ?5 WHERE id = ?1",
                (
                    id,
                    head.as_bytes(),
                    version.0,
                    serde_json::to_vec(state)?,
                    state.is_erased(),
                ),
            )?;
            audit
                .iter()
                .try_for_each(|entry| crate::ports::audit::write(tx, entry))?;
            Ok(Written::Done)
        };
        self.inner.writer.call(write).await
    }

    fn is_position(&self, position: &Position) -> bool {
        rows::place(position).is_some()
    }
}

/// A row, its state not decoded yet.
struct Found {
    id: i64,
    story_id: Option<String>,
    begun_at: Option<Millis>,
    state: Vec<u8>,
    head: MessageId,
    version: Token,
}

impl Found {
    fn read(row: &Row<'_>) -> rusqlite::Result<Self> {
        Ok(Self {
            id: row.get(0)?,
            story_id: row.get(1)?,
            begun_at: row.get::<_, Option<i64>>(2)?.map(Millis),
            state: row.get(3)?,
            head: MessageId::from_bytes(row.get(4)?),
            version: Token(row.get(5)?),
        })
    }

    fn named(self) -> Result<NamedStory, Failure> {
        Ok(NamedStory {
            position: rows::position(self.id),
            story_id: self.story_id,
            begun_at: self.begun_at,
            story: Story {
                state: serde_json::from_slice(&self.state)?,
                head: self.head,
                version: self.version,
            },
        })
    }
}
