//! Small values that expire.

use std::sync::Arc;

use async_trait::async_trait;
use storybus_core::domain::time::Millis;
use storybus_core::ports::{Memo, Memos, StoreError};

use crate::error::Failure;
use crate::inner::Inner;
use crate::rows::{self, Rows};
use crate::write::tx::Tx;

/// [`Memos`] on SQLite.
#[derive(Clone)]
pub struct SqliteMemos {
    inner: Arc<Inner>,
}

impl SqliteMemos {
    pub(crate) fn new(inner: Arc<Inner>) -> Self {
        Self { inner }
    }
}

const FIND: &str = "SELECT value FROM memo WHERE key = ?1 AND expires_at > ?2";
const WRITE: &str = "INSERT OR REPLACE INTO memo VALUES (?1, ?2, ?3)";
/// Each write removes more expired memos than it adds.
const REMOVE_EXPIRED: &str =
    "DELETE FROM memo WHERE rowid IN (SELECT rowid FROM memo WHERE expires_at <= ?1 LIMIT ?2)";

/// Reads a count that the engine keeps for itself.
pub(crate) fn find(rows: &impl Rows, memo: &Memo<u64>, now: Millis) -> Result<Option<u64>, Failure> {
    let text: Option<String> = rows.find(FIND, (memo.key(), now.0), |row| row.get(0))?;
    Ok(memo.decode(text.as_deref()))
}

/// Writes one.
pub(crate) fn write(tx: &Tx<'_>, key: &str, value: &str, expires_at: Millis) -> Result<(), Failure> {
    tx.execute(WRITE, (key, value, expires_at.0)).map(drop)
}

#[async_trait]
impl Memos for SqliteMemos {
    async fn put(&self, keys: &[String], value: &str, expires_at: Millis) -> Result<(), StoreError> {
        let (keys, value) = (keys.to_vec(), value.to_owned());
        let written = self.inner.writer.beside(move |tx| {
            tx.execute(
                REMOVE_EXPIRED,
                (tx.deletion_time().0, rows::limit(keys.len() + 100)),
            )?;
            for key in &keys {
                tx.execute(WRITE, (key, &value, expires_at.0))?;
            }
            Ok(())
        });
        written.await
    }

    async fn add(&self, key: &str, value: &str, expires_at: Millis) -> Result<bool, StoreError> {
        let (key, value) = (key.to_owned(), value.to_owned());
        let added = self.inner.writer.beside(move |tx| {
            tx.execute(REMOVE_EXPIRED, (tx.deletion_time().0, 100))?;
            let is_free = tx.find(FIND, (&key, tx.now().0), |_| Ok(()))?.is_none();
            if is_free {
                tx.execute(WRITE, (&key, &value, expires_at.0))?;
            }
            Ok(is_free)
        });
        added.await
    }

    async fn get(&self, keys: &[String]) -> Result<Vec<Option<String>>, StoreError> {
        let (keys, now) = (keys.to_vec(), self.inner.clock.now());
        let read = self.inner.history.read(move |view| {
            keys.iter()
                .map(|key| view.find(FIND, (key, now.0), |row| row.get(0)))
                .collect()
        });
        read.await
    }

    async fn take(&self, key: &str) -> Result<Option<String>, StoreError> {
        let key = key.to_owned();
        let taken = self.inner.writer.beside(move |tx| {
            let value = tx.find(FIND, (&key, tx.now().0), |row| row.get(0))?;
            tx.execute("DELETE FROM memo WHERE key = ?1", [&key])?;
            Ok(value)
        });
        taken.await
    }
}
