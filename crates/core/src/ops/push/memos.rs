//! What push stores between attempts. A memo that is lost costs a few more attempts, never a message.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use storybus_protocol::id::ConnectionId;
use storybus_protocol::push::{PushState, PushStatus};

use super::endpoint::{EndpointState, Failures};
use crate::bus::Bus;
use crate::domain::connection::Connection;
use crate::domain::refusal::Refusal;
use crate::domain::time::Millis;
use crate::ops::refused_by_store;
use crate::ports::memos::bookkeeping;
use crate::ports::{Memo, StoreError};

/// What an operator wants done with a message that holds up its story.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Order {
    /// Send it now, whatever its back-off and the endpoint's state are.
    Retry,
    /// Move it to the dead letters.
    DeadLetter,
}

/// An order until the pusher next gets its message.
#[derive(Serialize, Deserialize)]
pub(crate) struct PlacedOrder {
    pub(super) order: Order,
    pub(super) at: Millis,
    pub(super) redelivery: Option<String>,
}

/// A message in the queue that has failed.
#[derive(Serialize, Deserialize)]
pub struct WaitingMessage {
    /// Its failed attempts.
    #[serde(flatten)]
    pub failures: Failures,
    /// Failures at an earlier endpoint do not count.
    #[serde(default)]
    pub revision: u64,
    /// A replay's copy has failures of its own.
    pub(super) redelivery: Option<String>,
    /// When it came into the queue.
    pub enqueued_at: Option<Millis>,
}

/// Logs a failure, which must not fail the push. Returns whether the memo was written.
fn is_written(key: &str, written: Result<(), StoreError>) -> bool {
    written
        .inspect_err(|error| tracing::warn!(key, %error, "cannot record the result of a push"))
        .is_ok()
}

impl Bus {
    /// Writes a memo. A failure is only logged.
    pub(super) async fn put_push_memo<T: Serialize + DeserializeOwned>(&self, memo: &Memo<T>, value: &T) {
        let write = memo.put(&*self.ports.memos, value, self.ports.clock.now());
        is_written(memo.key(), write.await);
    }

    /// The same for a memo that no push may wait for. Returns whether it was written.
    pub(super) async fn put_push_memo_unless_slow<T: Serialize + DeserializeOwned>(
        &self,
        memo: &Memo<T>,
        value: &T,
    ) -> bool {
        let store = &*self.ports.memos;
        let write = memo.put(store, value, self.ports.clock.now());
        is_written(memo.key(), bookkeeping(store, write).await)
    }

    /// Overwrites a memo with one that has expired, because the function `push` may not delete.
    pub(super) async fn end_push_memo<T>(&self, memo: &Memo<T>) {
        let store = &*self.ports.memos;
        let keys = [memo.key().to_owned()];
        let write = store.put(&keys, "null", self.ports.clock.now());
        is_written(memo.key(), bookkeeping(store, write).await);
    }

    pub(super) async fn endpoint_at(
        &self,
        consumer: &ConnectionId,
        revision: u64,
    ) -> Result<EndpointState, StoreError> {
        let memo = Memo::push_endpoint(consumer, revision);
        Ok(memo.get(&*self.ports.memos).await?.unwrap_or_default())
    }

    /// What is stored about a consumer's endpoint, if it has one.
    pub async fn endpoint_of(&self, consumer: &Connection) -> Result<Option<EndpointState>, StoreError> {
        match consumer.push() {
            Some(push) => self.endpoint_at(&consumer.id, push.revision).await.map(Some),
            None => Ok(None),
        }
    }

    /// Carries an endpoint's last failure over a change that has kept its URL. A failure is only logged.
    pub(crate) async fn keep_last_failure(&self, before: &Connection, after: &Connection) {
        let pushes = before.push().zip(after.push());
        let Some((old, new)) = pushes.filter(|(old, new)| old.url == new.url && old.revision != new.revision)
        else {
            return;
        };
        let memo = Memo::push_endpoint(&after.id, new.revision);
        let carry = async {
            if let Some(state) = self.endpoint_at(&after.id, old.revision).await?.restarted() {
                // The pusher may have stored a newer result already.
                let text = serde_json::to_string(&state).unwrap_or_default();
                let expires_at = memo.expires_at(self.ports.clock.now());
                self.ports.memos.add(memo.key(), &text, expires_at).await?;
            }
            Ok(())
        };
        is_written(memo.key(), carry.await);
    }

    /// What operators see of an endpoint.
    pub fn status_of(&self, endpoint: &EndpointState) -> PushStatus {
        let status = endpoint.status(self.ports.clock.now());
        match self.settings.pushes {
            true => status,
            false => PushStatus {
                state: PushState::Paused,
                next_attempt_at: None,
                switched_off: true,
                ..status
            },
        }
    }

    /// How a consumer's endpoint answers, if it has one.
    ///
    /// # Errors
    ///
    /// `503 bus.unavailable`.
    pub async fn push_status(&self, consumer: &Connection) -> Result<Option<PushStatus>, Refusal> {
        let endpoint = self.endpoint_of(consumer).await;
        let endpoint = endpoint.map_err(|e| refused_by_store("push_status", &e))?;
        Ok(endpoint.map(|endpoint| self.status_of(&endpoint)))
    }
}
