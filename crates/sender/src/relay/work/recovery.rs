//! Runs the transports' [`AttemptRecovery`], a part before each step, so that other targets do not wait for it.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use super::Run;
use crate::outbox::step::{RecoveryProgress, StepOutcome};
use crate::outbox::{OutboxError, Trouble};
use crate::relay::Relay;
use crate::transport::AttemptRecovery;

/// How long a part should take. It counts against the leases of its step, and each message takes several
/// round trips, so the size of a part follows the database's speed.
const PART_TIME: Duration = Duration::from_secs(3);
const LARGEST_PART: usize = 100;
/// Within these bounds, the pause before a retry is as long as the failure has lasted.
const SHORTEST_PAUSE: Duration = Duration::from_millis(100);
const LONGEST_PAUSE: Duration = Duration::from_secs(5);

/// The recovery's last call has failed. The relay is not healthy, but its other targets go on.
pub(super) struct RecoveryFailure {
    trouble: Trouble,
    since: Duration,
    retry_at: Duration,
}

impl RecoveryFailure {
    pub(super) fn error(&self) -> OutboxError {
        self.trouble.clone().into()
    }
}

impl Run<'_> {
    /// Ends a run that has nothing to do but to wait for a recovery that keeps failing.
    pub(super) fn check_recovery(&self) -> Result<(), OutboxError> {
        match &self.recovery_failure {
            Some(failure) if self.state.finished.is_empty() && self.is_out_of_patience(failure.since) => {
                Err(failure.error())
            }
            _ => Ok(()),
        }
    }
}

impl Relay {
    /// Recovers the next part, unless the pause after a failure is still running.
    pub(super) async fn continue_recovery(
        &self,
        progress: &mut RecoveryProgress,
        failure: &mut Option<RecoveryFailure>,
    ) {
        if failure
            .as_ref()
            .is_some_and(|it| self.clock.elapsed() < it.retry_at)
        {
            return;
        }
        let result = self.recover_part(progress).await;
        let now = self.clock.elapsed();
        let since = failure.as_ref().map_or(now, |it| it.since);
        let retry_at = now + now.saturating_sub(since).clamp(SHORTEST_PAUSE, LONGEST_PAUSE);
        *failure = result.err().map(|trouble| RecoveryFailure {
            trouble,
            since,
            retry_at,
        });
    }

    /// Asks for the next step when the recovery can continue.
    pub(super) fn schedule_recovery(
        &self,
        progress: &RecoveryProgress,
        failure: Option<&RecoveryFailure>,
        outcome: &mut StepOutcome,
    ) {
        match failure {
            Some(it) => outcome.note_due_in(
                it.retry_at
                    .saturating_sub(self.clock.elapsed())
                    .max(Duration::from_millis(1)),
            ),
            None => {
                outcome.has_more_work |= *progress != RecoveryProgress::Done && !self.recoveries().is_empty()
            }
        }
    }

    /// Returns the recoveries of all transports. One that several transports share is there once.
    fn recoveries(&self) -> Vec<Arc<dyn AttemptRecovery>> {
        let mut distinct = Vec::new();
        for recovery in self.transports.values().filter_map(|it| it.attempt_recovery()) {
            if !distinct.iter().any(|known| Arc::ptr_eq(known, &recovery)) {
                distinct.push(recovery);
            }
        }
        distinct
    }

    async fn recover_part(&self, progress: &mut RecoveryProgress) -> Result<(), Trouble> {
        if *progress == RecoveryProgress::Due {
            let mut left = VecDeque::new();
            for (index, recovery) in self.recoveries().iter().enumerate() {
                let ids = recovery.find_messages().await.map_err(failed)?;
                left.extend(ids.into_iter().map(|id| (index, id)));
            }
            *progress = RecoveryProgress::Running { left, part_size: 1 };
        }
        if let RecoveryProgress::Running { left, part_size } = progress {
            if let Some(&(index, _)) = left.front() {
                // After a part that fails or outlasts its step, the smallest one follows.
                let part = left.iter().take(std::mem::replace(part_size, 1));
                let ids = Vec::from_iter(part.take_while(|it| it.0 == index).map(|it| it.1));
                let began = self.clock.elapsed();
                if let Some(recovery) = self.recoveries().get(index) {
                    recovery.recover(&ids).await.map_err(failed)?;
                }
                *part_size = next_part_size(ids.len(), self.clock.elapsed().saturating_sub(began));
                left.drain(..ids.len());
            }
            if left.is_empty() {
                *progress = RecoveryProgress::Done;
            }
        }
        Ok(())
    }
}

/// The size at most doubles, because a quick part may have had only messages with nothing to recover.
fn next_part_size(size: usize, took: Duration) -> usize {
    let fitting = size as u128 * PART_TIME.as_millis() / took.as_millis().max(1);
    let largest = LARGEST_PART.min(size * 2);
    usize::try_from(fitting).map_or(largest, |fitting| fitting.clamp(1, largest))
}

fn failed(error: impl std::fmt::Display) -> Trouble {
    Trouble::new(format!(
        "cannot check the messages that may have arrived: {error}"
    ))
}
