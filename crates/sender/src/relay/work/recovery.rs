//! Runs the transports' [`AttemptRecovery`], a part before each step, so that other targets do not wait for it.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use super::Run;
use crate::outbox::step::{RecoveryProgress, Stepped};
use crate::outbox::{OutboxError, Trouble};
use crate::relay::Relay;
use crate::relay::attempt::millis;
use crate::transport::AttemptRecovery;

const MESSAGES_PER_STEP: usize = 100;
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
            Some(failure) if self.work.back.is_empty() && self.is_out_of_patience(failure.since) => {
                Err(failure.error())
            }
            _ => Ok(()),
        }
    }
}

impl Relay {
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
        stepped: &mut Stepped,
    ) {
        match failure {
            Some(it) => stepped.is_due_in(millis(it.retry_at.saturating_sub(self.clock.elapsed())).max(1)),
            None => stepped.more |= *progress != RecoveryProgress::Done && !self.recoveries().is_empty(),
        }
    }

    /// Those of all transports, each once.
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
            let mut parts = VecDeque::new();
            for (index, recovery) in self.recoveries().iter().enumerate() {
                let ids = recovery.find_messages().await.map_err(failed)?;
                parts.extend(ids.chunks(MESSAGES_PER_STEP).map(|part| (index, part.to_vec())));
            }
            *progress = RecoveryProgress::Running(parts);
        }
        if let RecoveryProgress::Running(parts) = progress {
            if let Some((index, ids)) = parts.front()
                && let Some(recovery) = self.recoveries().get(*index)
            {
                recovery.recover(ids).await.map_err(failed)?;
            }
            parts.pop_front();
            if parts.is_empty() {
                *progress = RecoveryProgress::Done;
            }
        }
        Ok(())
    }
}

fn failed(error: impl std::fmt::Display) -> Trouble {
    Trouble::new(format!(
        "cannot check the messages that may have arrived: {error}"
    ))
}
