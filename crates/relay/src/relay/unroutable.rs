//! Warns about pending messages whose target has no transport in this relay. The usual causes are a typo
//! and a renamed partner.

use std::collections::BTreeSet;
use std::time::Duration;

use storybus_sender::outbox::{Outbox, SaveState, State};
use storybus_sender::ports::{Clock, SystemClock};

/// How often the outbox is searched for them. Counting reads an index from end to end.
const LOOK: Duration = Duration::from_secs(60);

/// Logs each target of pending messages that is not one of `targets`, once, until the task is aborted.
pub(super) async fn watch(outbox: Outbox, targets: Vec<String>, clock: SystemClock) {
    let mut known: BTreeSet<String> = targets.iter().cloned().collect();
    loop {
        // The relay itself reports a database that fails.
        if let Ok(stats) = outbox.stats().await {
            for count in stats.saves {
                if count.state == SaveState::New && known.insert(count.target.clone()) {
                    tracing::warn!(
                        target_name = count.target,
                        saves = count.count,
                        "saves wait for a target that this relay does not serve: their column target must be `bus`, \
                         and a relay without --no-bus must run"
                    );
                }
            }
            for count in stats.counts {
                if count.state == State::Pending && count.count > 0 && known.insert(count.target.clone()) {
                    tracing::warn!(
                        target_name = count.target,
                        pending = count.count,
                        "messages wait for a target that this relay does not serve: another relay may, with --partners. If you have \
                         renamed the partner, give it its old name again: keys and numbers belong to the name. If the target is mistyped, \
                         use `storybus outbox drop` and enqueue for the right one, but only if `storybus outbox show` says \
                         that the message has not arrived"
                    );
                }
            }
        }
        clock.sleep(LOOK).await;
    }
}
