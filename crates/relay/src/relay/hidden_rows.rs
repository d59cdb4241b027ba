//! Reports a fault while row-level security may hide messages from this relay, which would look idle and healthy.

use std::sync::Arc;
use std::time::Duration;

use storybus_sender::outbox::Outbox;
use storybus_sender::ports::{Clock, SystemClock};

use super::health::Health;

/// How often the policies are read. The table's owner can change them while a relay runs.
const LOOK: Duration = Duration::from_secs(60);

/// Repeats the [`check`] until the task is aborted.
pub(super) async fn watch(outbox: Outbox, health: Arc<Health>, clock: SystemClock) {
    loop {
        clock.sleep(LOOK).await;
        check(&outbox, &health).await;
    }
}

/// Notes whether messages may be hidden, and logs when that begins.
pub(super) async fn check(outbox: &Outbox, health: &Health) {
    // The relay itself reports a database that fails.
    let Ok(warning) = outbox.row_security_warning().await else {
        return;
    };
    let fault =
        warning.map(|it| format!("{it}. If the policies are meant to hide rows, give --accept-row-security"));
    if health.set_hidden_rows(fault.as_deref())
        && let Some(fault) = fault
    {
        tracing::error!("{fault}");
    }
}
