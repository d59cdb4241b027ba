//! The kinds of memo that this engine keeps for itself. The core has its own list.

use std::time::Duration;

use storybus_core::ports::Memo;

/// How many of a consumer's dead letters have expired, until a day after the last one. Without it,
/// `storybus status` does not report them.
pub(crate) fn expired_dead_letters(consumer: &str) -> Memo<u64> {
    Memo::new(
        format!("expired-dead-letters/{consumer}"),
        Duration::from_hours(24),
    )
}
