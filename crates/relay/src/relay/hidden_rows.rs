//! Warns while row-level security may hide messages from this relay, which would look idle and healthy.

use std::time::Duration;

use storybus_sender::outbox::Outbox;
use storybus_sender::ports::{Clock, SystemClock};

/// How often the policies are read. The table's owner can change them while a relay runs.
const LOOK: Duration = Duration::from_secs(60);

/// Logs the warning whenever it begins to apply, until the task is aborted. `is_hidden` is the result of
/// the last [`check`].
pub(super) async fn watch(outbox: Outbox, mut is_hidden: bool, clock: SystemClock) {
    loop {
        clock.sleep(LOOK).await;
        is_hidden = check(&outbox, is_hidden).await;
    }
}

/// Whether messages may be hidden. Logs that, unless they were hidden before.
pub(super) async fn check(outbox: &Outbox, was_hidden: bool) -> bool {
    // The relay itself reports a database that fails.
    let Ok(warning) = outbox.row_security_warning().await else {
        return was_hidden;
    };
    if !was_hidden && let Some(warning) = &warning {
        tracing::warn!("{warning}");
    }
    warning.is_some()
}
