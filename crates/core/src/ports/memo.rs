//! One memo: its key, the type of its value, and its lifetime.
//!
//! The files `memo_kinds.rs`, of the core and of each engine, list all kinds.

use std::marker::PhantomData;
use std::slice;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Memos, StoreError};
use crate::domain::time::Millis;

/// The type of a memo that is not JSON: a text that is used as it is, or a mark whose text does not matter.
pub enum PlainText {}

/// A memo whose value is a `T`.
pub struct Memo<T> {
    key: String,
    lifetime: Duration,
    value: PhantomData<fn() -> T>,
}

impl<T> Memo<T> {
    /// Only the lists of kinds call this. The key begins with the kind's name and a slash.
    #[must_use]
    pub fn new(key: String, lifetime: Duration) -> Self {
        Self {
            key,
            lifetime,
            value: PhantomData,
        }
    }

    /// Its key in the store.
    #[must_use]
    pub fn key(&self) -> &str {
        &self.key
    }

    /// The keys of several, for one call of the store.
    #[must_use]
    pub fn keys(memos: &[Self]) -> Vec<String> {
        memos.iter().map(|memo| memo.key.clone()).collect()
    }

    /// When it expires if it is written now.
    #[must_use]
    pub fn expires_at(&self, now: Millis) -> Millis {
        now.plus(self.lifetime)
    }

    /// Reads its text.
    ///
    /// # Errors
    ///
    /// The store has failed.
    pub async fn text(&self, store: &dyn Memos) -> Result<Option<String>, StoreError> {
        Ok(store.get(slice::from_ref(&self.key)).await?.pop().flatten())
    }

    /// Writes its text, for its lifetime from `now`.
    ///
    /// # Errors
    ///
    /// The store has failed.
    pub async fn put_text(&self, store: &dyn Memos, text: &str, now: Millis) -> Result<(), StoreError> {
        store
            .put(slice::from_ref(&self.key), text, self.expires_at(now))
            .await
    }
}

impl<T: Serialize + DeserializeOwned> Memo<T> {
    /// The value of a stored text. One that cannot be read counts as absent, with a warning.
    #[must_use]
    pub fn decode(&self, text: Option<&str>) -> Option<T> {
        // A function that may not delete ends a memo with `null` or an empty text.
        let text = text.filter(|text| !text.is_empty())?;
        serde_json::from_str::<Option<T>>(text).unwrap_or_else(|_| {
            // The rest of the key may name a session, and the parser's error may quote a payload.
            let kind = self.key.split('/').next();
            tracing::warn!(
                kind,
                "cannot read a stored memo, so the bus goes on without its value; unless a later release wrote it, report this as a bug"
            );
            None
        })
    }

    /// Reads its value.
    ///
    /// # Errors
    ///
    /// The store has failed.
    pub async fn get(&self, store: &dyn Memos) -> Result<Option<T>, StoreError> {
        Ok(self.decode(self.text(store).await?.as_deref()))
    }

    /// Reads the values of several, in one call of the store. Their keys differ from each other.
    ///
    /// # Errors
    ///
    /// The store has failed.
    pub async fn get_all(memos: &[Self], store: &dyn Memos) -> Result<Vec<Option<T>>, StoreError> {
        let texts = store.get(&Self::keys(memos)).await?;
        let stored = memos.iter().zip(texts);
        Ok(stored.map(|(memo, text)| memo.decode(text.as_deref())).collect())
    }

    /// Writes its value, for its lifetime from `now`.
    ///
    /// # Errors
    ///
    /// The store has failed.
    pub async fn put(&self, store: &dyn Memos, value: &T, now: Millis) -> Result<(), StoreError> {
        let text = serde_json::json!(value).to_string();
        self.put_text(store, &text, now).await
    }
}
