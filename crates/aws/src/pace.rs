//! The time that calls of AWS take and wait. It is the machine's own: a service does not know a test's clock.
#![expect(clippy::disallowed_methods, reason = "waiting for a service is real time")]

use std::time::{Duration, Instant, SystemTime};

use futures::{Stream, StreamExt as _, stream};
use storybus_core::domain::time::Millis;

/// The time for a signature.
pub(crate) fn now() -> SystemTime {
    SystemTime::now()
}

/// The same in milliseconds.
pub(crate) fn now_millis() -> Millis {
    let since_epoch = now().duration_since(SystemTime::UNIX_EPOCH);
    Millis(0).plus(since_epoch.unwrap_or_default())
}

/// Waits.
pub(crate) async fn rest(span: Duration) {
    tokio::time::sleep(span).await;
}

/// A result with the time that it took.
pub(crate) async fn timed<T>(work: impl Future<Output = T>) -> (T, Duration) {
    let begun = Instant::now();
    let value = work.await;
    (value, begun.elapsed())
}

/// The items, with at least this time between two of them.
pub(crate) fn spaced<T>(items: impl IntoIterator<Item = T>, apart: Duration) -> impl Stream<Item = T> {
    stream::iter(items.into_iter().enumerate()).then(move |(n, item)| async move {
        if n > 0 {
            rest(apart).await;
        }
        item
    })
}
