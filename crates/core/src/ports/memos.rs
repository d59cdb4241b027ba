//! Small values that expire: a consumer's last receive, samples of its queue, the answers of its push
//! endpoint, sign-in tickets, forms that were sent.

use async_trait::async_trait;

use super::StoreError;
use crate::domain::time::Millis;

/// Texts by key. Losing one loses no message. An expired memo is never returned.
#[async_trait]
pub trait Memos: Send + Sync {
    /// Writes the value under each key, not atomically. The keys differ from each other.
    async fn put(&self, keys: &[String], value: &str, expires_at: Millis) -> Result<(), StoreError>;

    /// Writes the value unless the key has one. Of concurrent calls, exactly one returns `true`.
    async fn add(&self, key: &str, value: &str, expires_at: Millis) -> Result<bool, StoreError>;

    /// Gets the value of each key, in order. The keys differ from each other.
    async fn get(&self, keys: &[String]) -> Result<Vec<Option<String>>, StoreError>;

    /// Deletes a memo and returns its value. Of concurrent calls, at most one gets the value.
    async fn take(&self, key: &str) -> Result<Option<String>, StoreError>;
}
