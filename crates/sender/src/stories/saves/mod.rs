//! Builds snapshots and events from the rows that programs insert into the table `storybus_saves`.
//!
//! A story has one message under way at a time, so each snapshot follows one that the bus has accepted. An invalid or
//! refused save therefore leaves no trace in the later ones.
//!
//! | file | has |
//! |---|---|
//! | `save`, `story` | the rows of `storybus_saves` and `sender_stories` |
//! | `decide`, `merge`, `ids` | the rules, as pure functions |
//! | `tables`, `transaction` | the statements, and the transaction that applies the rules |
//! | `worker` | the order of the steps, and the reads from the bus |

mod decide;
mod ids;
mod merge;
mod save;
mod story;
mod tables;
mod transaction;
mod worker;

use std::time::Duration;

pub use ids::is_message_of_save;
pub use worker::SaveWorker;

use crate::outbox::SaveResult;

/// The rule of a row whose columns cannot be used.
pub const INVALID_ROW: &str = "save.invalid_row";
/// The rule of a kill or a spike that has gone out with the story's last snapshot, because its own state could not.
pub const ENDED_LAST_SNAPSHOT: &str = "save.ended_last_snapshot";
/// The rule of a row that is older than the story on the bus.
pub const SUPERSEDED: &str = "save.superseded";

/// What one step of a [`SaveWorker`] has done.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct SaveStep {
    /// The saves that are finished or parked now, or no longer parked.
    pub results: Vec<SaveResult>,
    /// How many saves have learned the result of their messages.
    pub settled: usize,
    /// How many messages it has enqueued.
    pub enqueued: usize,
    /// Whether a save waits some seconds for the bus to show the snapshot that has overtaken it.
    pub awaits_snapshot: bool,
    /// Whether the next step should follow at once.
    pub has_more: bool,
    /// How long its transaction took.
    pub transaction_time: Duration,
}
