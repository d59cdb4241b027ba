//! The state of the loop's checks for a restore of a bus.

use std::time::Duration;

use futures::future::AbortHandle;
use storybus_client::resend::KnownRestore;
use storybus_protocol::rule;

use crate::outbox::State;
use crate::relay::attempt::FinishedAttempt;

/// The checks of one bus. A check includes the resend that it finds necessary.
#[derive(Debug)]
pub(super) struct RestoreWatch {
    /// When an idle relay checks next.
    pub(super) next_check: Duration,
    /// Whether the bus refuses new messages. None is claimed until a check has ended.
    pub(super) is_demanded: bool,
    /// This can abort the check that is running, if one is.
    pub(super) running: Option<AbortHandle>,
}

/// A check that is over.
pub(super) struct FinishedRestoreCheck {
    pub(super) target: String,
    pub(super) known: Option<KnownRestore>,
}

impl RestoreWatch {
    pub(super) fn holds_messages(&self) -> bool {
        self.is_demanded
    }

    pub(super) fn is_running(&self) -> bool {
        self.running.is_some()
    }

    /// A publish names the known restore, so its answer says as much as a check.
    pub(super) fn note_attempt(&mut self, attempt: &FinishedAttempt, next_check: Duration) {
        let update = &attempt.result.update;
        if update.state == State::Delivered {
            self.next_check = next_check;
        }
        self.is_demanded |= update.last.rule.as_deref() == Some(rule::BUS_RESTORED);
    }
}
