//! What the bus does, one module a verb.

mod actor;
pub mod admin;
mod authorise;
pub mod calls;
pub mod dead_letter_list;
pub mod dead_letters;
pub mod dismissal;
mod free_story;
mod hold;
pub mod interruption;
pub mod jobs;
pub mod lookup;
mod losses;
mod memo_kinds;
pub mod message_state;
pub(crate) mod met_stories;
mod newest_snapshots;
mod outdated_letters;
pub mod publish;
pub mod pull;
pub mod push;
mod reordered_events;
mod restore;
pub mod rights;
pub mod scan;
pub mod search;
pub mod session;
pub mod story;
pub mod submission;
pub mod takedowns;
pub mod token;
pub(crate) mod token_cache;

use std::sync::Arc;

use crate::domain::connection::{Connection, Workspace};
use crate::domain::refusal::Refusal;
use crate::ports::StoreError;

/// A client that has shown who it is and may do what the operation does.
#[derive(Debug, Clone)]
pub struct Caller {
    /// Its workspace.
    pub workspace: Arc<Workspace>,
    /// Itself.
    pub connection: Arc<Connection>,
}

impl Caller {
    /// A client in its workspace.
    pub fn new(workspace: impl Into<Arc<Workspace>>, connection: impl Into<Arc<Connection>>) -> Self {
        Self {
            workspace: workspace.into(),
            connection: connection.into(),
        }
    }
}

/// A store that fails before anything was written.
pub fn refused_by_store(operation: &'static str, error: &StoreError) -> Refusal {
    tracing::error!(operation, %error, "store failed");
    match error {
        StoreError::Unavailable { .. } | StoreError::Unknown { .. } => Refusal::unavailable(),
        StoreError::QueueGone { .. } => Refusal::queue_gone(),
        StoreError::Internal { .. } => Refusal::internal(),
    }
}

#[cfg(test)]
mod tests {
    use storybus_protocol::rule;

    use super::*;

    /// Which queue it is, is for the log: the request named the consumer.
    #[test]
    fn a_queue_that_was_deleted_is_told_as_that() {
        let gone = StoreError::QueueGone {
            queue: "bus-c1.fifo".to_owned(),
        };
        let refusal = refused_by_store("queue_purge", &gone);
        let told = &refusal.violations[0];
        assert_eq!(
            (told.rule.as_ref(), refusal.retry_after),
            (rule::BUS_UNAVAILABLE, Some(60))
        );
        assert!(told.message.contains("deleted it outside the bus") && !told.message.contains("bus-c1"));
    }
}
