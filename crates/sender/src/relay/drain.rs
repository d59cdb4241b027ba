//! When a relay that runs until its outbox is empty ends.

use std::time::Duration;

use super::attempt::FinishedAttempt;
use crate::outbox::State;

/// It waits so long for a retry. A later one is left to the next run.
const LONGEST_WAIT: Duration = Duration::from_secs(10);
/// In a large backlog some retry is always due, also while the partner is down.
const LONGEST_FAILURE: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct DrainProgress {
    failing_since: Option<Duration>,
}

impl DrainProgress {
    /// `work_in` is the time until there is something to do: zero while attempts are under way.
    pub(super) fn is_over(
        &mut self,
        settled: &[FinishedAttempt],
        work_in: Option<Duration>,
        now: Duration,
    ) -> bool {
        let has_progressed = |attempt: &FinishedAttempt| {
            attempt.result.update.state != State::Pending
                || attempt.awaits_receipt()
                || attempt.awaits_original()
        };
        if settled.iter().any(has_progressed) {
            self.failing_since = None;
        } else if !settled.is_empty() && now >= *self.failing_since.get_or_insert(now) + LONGEST_FAILURE {
            return true;
        }
        work_in.is_none_or(|wait| wait > LONGEST_WAIT)
    }
}
