//! Connects to the database for a step, and decides what follows when a step fails.

use std::sync::atomic::Ordering;
use std::time::Duration;

use super::Run;
use super::recovery::RecoveryFailure;
use crate::outbox::step::{self, DatabaseWatch, StepOutcome, StepRequest};
use crate::outbox::{OutboxError, OwnedConnection, Trouble, require_complete, resends, trace};
use crate::relay::Relay;
use crate::relay::attempt::FinishedAttempt;
use crate::relay::scope::Scope;

/// How long a step may take before its connection is given up.
const STEP_LIMIT: Duration = Duration::from_secs(60);
/// The pause after a failed step. It doubles with each further failure, up to [`LONGEST_PAUSE`].
const FIRST_PAUSE: Duration = Duration::from_millis(100);
pub(super) const LONGEST_PAUSE: Duration = Duration::from_secs(5);
/// How long a run that has to end, such as that of `storybus send`, waits for a failing database.
const PATIENCE: Duration = Duration::from_secs(30);
/// How often a relay looks whether a migration has added the columns for trace contexts.
const TRACE_CHECK: Duration = Duration::from_secs(10);

impl Relay {
    /// Takes a step within its time limit. It connects if it has to, and keeps the connection only after a success.
    pub(super) async fn step(
        &self,
        connection: &mut Option<OwnedConnection>,
        step: &StepRequest<'_>,
        watches: &mut DatabaseWatch,
        recovery_failure: &mut Option<RecoveryFailure>,
    ) -> Result<StepOutcome, OutboxError> {
        let work = async {
            let mut own = match connection.take() {
                Some(own) => own,
                None => {
                    let mut own = self.outbox.connect().await?;
                    require_complete(&mut own.conn()).await?;
                    watches
                        .failover
                        .connect(&mut own.conn(), self.outbox.file())
                        .await?;
                    watches.known_restores = resends::known_restores(&mut own.conn()).await?;
                    watches.trace_check_at = Some(Duration::ZERO);
                    own
                }
            };
            let now = self.clock.elapsed();
            if watches.trace_check_at.is_some_and(|at| at <= now) {
                let can_read = trace::can_read(&mut own.conn()).await?;
                watches.trace_check_at = (!can_read).then_some(now + TRACE_CHECK);
            }
            let step = &StepRequest {
                has_trace_columns: watches.trace_check_at.is_none(),
                ..*step
            };
            self.continue_recovery(&mut watches.recovery, recovery_failure)
                .await;
            let mut outcome = step::step(own.conn(), step, watches).await?;
            self.schedule_recovery(&watches.recovery, recovery_failure.as_ref(), &mut outcome);
            if let Some(messages) = outcome.put_in_doubt {
                self.observer.database_changed(messages);
            }
            if outcome.rewound > 0 {
                self.observer.clock_set_back(outcome.rewound);
            }
            *connection = Some(own);
            Ok(outcome)
        };
        tokio::select! {
            biased;
            outcome = work => outcome,
            () = self.clock.sleep(STEP_LIMIT) => Err(OutboxError::Unreachable(Trouble::new("the database did not answer within a minute"))),
        }
    }
}

impl Run<'_> {
    /// Keeps the finished attempts for the next step. Returns the pause before it, or the error that ends the run.
    pub(super) fn after_failure(
        &mut self,
        error: OutboxError,
        finished: Vec<FinishedAttempt>,
    ) -> Result<Duration, OutboxError> {
        let idle = self.requests.running.is_empty();
        let is_hopeless = match error {
            OutboxError::Encoding { .. } | OutboxError::Newer { .. } => true,
            // A service stays, so that its health check names the cure.
            OutboxError::Incomplete { .. } => self.is_end_awaited(),
            _ => false,
        };
        if idle && is_hopeless {
            return Err(error);
        }
        let state = &mut self.state;
        if let OutboxError::Database(trouble) = &error {
            state.is_row_by_row = state.is_row_by_row || trouble.is_of_a_row();
        }
        self.relay.observer.troubled(&error);
        state.finished.splice(0..0, finished);
        let now = self.relay.clock.elapsed();
        let since = *state.failing_since.get_or_insert(now);
        let pause = (FIRST_PAUSE * 2_u32.saturating_pow(state.failed_steps.min(10))).min(LONGEST_PAUSE);
        state.failed_steps += 1;
        // The attempts learn it one pause early, so that they have ended by the last try.
        if self.is_end_awaited() && now + LONGEST_PAUSE >= since + PATIENCE {
            self.requests
                .signals
                .has_given_up_database
                .store(true, Ordering::Relaxed);
        }
        if self.is_out_of_patience(since) {
            return Err(error);
        }
        Ok(pause)
    }

    /// Whether a failure that began at this time must end the run, because a caller waits for its end.
    pub(super) fn is_out_of_patience(&self, since: Duration) -> bool {
        self.is_end_awaited()
            && self.requests.running.is_empty()
            && self.relay.clock.elapsed() >= since + PATIENCE
    }

    fn is_end_awaited(&self) -> bool {
        self.stopping || self.relay.ends_when_empty || matches!(self.scope, Scope::Selection(_))
    }
}
