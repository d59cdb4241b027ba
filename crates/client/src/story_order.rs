//! Lets concurrent publishes of one story go one after the other.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use serde::Deserialize;
use tokio::sync::Notify;

use crate::error::Error;

/// Consumers get a correlation id in order, and the bus judges a story's snapshots in order.
#[derive(Clone, PartialEq, Eq, Hash)]
enum OrderKey {
    Correlation(String),
    Story(String),
}

#[derive(Default)]
pub(crate) struct StoryOrder(Mutex<Calls>);

#[derive(Default)]
struct Calls {
    count: u64,
    by_key: HashMap<OrderKey, BTreeMap<u64, Arc<Waiter>>>,
}

#[derive(Default)]
struct Waiter {
    wake: Notify,
    /// An earlier call has ended without an answer. Its retry must not be overtaken.
    must_not_send: AtomicBool,
}

/// The place of a call among those of its stories.
pub(crate) struct PublishTurn<'a> {
    order: &'a StoryOrder,
    number: u64,
    keys: HashSet<OrderKey>,
    /// Whether the calls behind it may be sent. Not after it was dropped in mid-flight.
    is_decided: bool,
}

fn keys(envelope: &[u8]) -> impl Iterator<Item = OrderKey> + use<> {
    #[derive(Default, Deserialize)]
    #[serde(default)]
    struct Envelope {
        correlation_id: Option<String>,
        payload: Payload,
    }
    #[derive(Default, Deserialize)]
    #[serde(default)]
    struct Payload {
        story_id: serde_json::Value,
    }
    let Envelope {
        correlation_id,
        payload,
    } = serde_json::from_slice(envelope).unwrap_or_default();
    let correlation = correlation_id.map(|id| OrderKey::Correlation(id.to_ascii_lowercase()));
    correlation
        .into_iter()
        .chain(payload.story_id.as_str().map(|id| OrderKey::Story(id.to_owned())))
}

impl StoryOrder {
    fn calls(&self) -> MutexGuard<'_, Calls> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until the earlier calls for the stories of these envelopes have ended.
    pub(crate) async fn turn(&self, envelopes: &[&[u8]]) -> Result<PublishTurn<'_>, Error> {
        let waiter = Arc::new(Waiter::default());
        let mut turn = self.enqueue(envelopes.iter().copied().flat_map(keys).collect(), &waiter);
        while !turn.is_first() && !waiter.must_not_send.load(Ordering::Relaxed) {
            waiter.wake.notified().await;
        }
        turn.is_decided = false;
        if waiter.must_not_send.load(Ordering::Relaxed) {
            let reason = "an earlier message of this story got none; publish that one again first".to_owned();
            return Err(Error::Unavailable { reason, sent: false });
        }
        Ok(turn)
    }

    fn enqueue(&self, keys: HashSet<OrderKey>, waiter: &Arc<Waiter>) -> PublishTurn<'_> {
        let mut calls = self.calls();
        calls.count += 1;
        let number = calls.count;
        for key in &keys {
            calls
                .by_key
                .entry(key.clone())
                .or_default()
                .insert(number, Arc::clone(waiter));
        }
        PublishTurn {
            order: self,
            number,
            keys,
            is_decided: true,
        }
    }
}

impl PublishTurn<'_> {
    /// Ends the call with these results.
    pub(crate) fn end<T>(mut self, results: &[Result<T, Error>]) {
        self.is_decided = !results
            .iter()
            .any(|result| matches!(result, Err(Error::Unavailable { .. })));
    }

    fn is_first(&self) -> bool {
        let calls = self.order.calls();
        self.keys.iter().all(|key| {
            calls
                .by_key
                .get(key)
                .is_none_or(|waiting| waiting.keys().next() == Some(&self.number))
        })
    }
}

impl Drop for PublishTurn<'_> {
    fn drop(&mut self) {
        let mut calls = self.order.calls();
        for key in &self.keys {
            let Some(waiting) = calls.by_key.get_mut(key) else {
                continue;
            };
            if waiting.remove(&self.number).is_some() && !self.is_decided {
                // Those that fail in turn leave the story at once, so that the retry does not wait behind them.
                for waiter in waiting.split_off(&self.number).values() {
                    waiter.must_not_send.store(true, Ordering::Relaxed);
                    waiter.wake.notify_one();
                }
            }
            match waiting.values().next() {
                Some(next) => next.wake.notify_one(),
                None => drop(calls.by_key.remove(key)),
            }
        }
    }
}
