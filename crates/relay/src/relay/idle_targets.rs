//! Tells a failing target's state when it has no unfinished message, which ends the failures that a single message
//! may have caused. Otherwise only the next message could end them, which at a quiet partner comes days later.

use std::time::Duration;

use storybus_sender::outbox::{Outbox, State};
use storybus_sender::ports::{Clock as _, SystemClock};
use storybus_sender::relay::Targets;

const COUNT_EVERY: Duration = Duration::from_secs(5);
/// Counting reads an index from end to end, so the pause after it is so many times as long as it took.
const SHARE: u32 = 50;
const LONGEST_PAUSE: Duration = Duration::from_mins(1);

/// Runs until its task is aborted. While no target fails, it does not ask the database.
pub(super) async fn watch(outbox: Outbox, all: Targets, clock: SystemClock) {
    loop {
        let began = clock.elapsed();
        let mut targets = all.conditions();
        targets.retain(|_, condition| condition.may_be_caused_by_message());
        // The relay itself reports a database that fails.
        if !targets.is_empty()
            && let Ok(stats) = outbox.stats().await
        {
            for count in stats.counts {
                if matches!(count.state, State::Pending | State::Parked) && count.count > 0 {
                    targets.remove(&count.target);
                }
            }
            for target in targets.into_keys() {
                if all.was_idle(&target, began) {
                    tracing::info!(
                        target_name = target,
                        "no message waits for this partner any more; the next one will show whether it refuses this sender"
                    );
                }
            }
        }
        let took = clock.elapsed().saturating_sub(began);
        clock
            .sleep((took * SHARE).clamp(COUNT_EVERY, LONGEST_PAUSE))
            .await;
    }
}
