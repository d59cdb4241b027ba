//! A step's connection to the database, and what follows when the database fails.

use std::sync::atomic::Ordering;
use std::time::Duration;

use super::Run;
use super::recovery::RecoveryFailure;
use crate::outbox::step::{self, DatabaseWatch, Step, Stepped};
use crate::outbox::{OutboxError, Own, Trouble, require_complete, resends};
use crate::relay::Relay;
use crate::relay::attempt::Made;
use crate::relay::goal::Goal;

/// How long a step may take before its connection is given up.
const STEP: Duration = Duration::from_secs(60);
/// The pause after a step that failed; doubled each time, up to [`LONGEST_PAUSE`].
const PAUSE: Duration = Duration::from_millis(100);
pub(super) const LONGEST_PAUSE: Duration = Duration::from_secs(5);
/// How long a failing database is waited for when there is an end to wait for.
const PATIENCE: Duration = Duration::from_secs(30);

impl Relay {
    pub(super) async fn step(
        &self,
        session: &mut Option<Own>,
        step: &Step<'_>,
        watches: &mut DatabaseWatch,
        recovery_failure: &mut Option<RecoveryFailure>,
    ) -> Result<Stepped, OutboxError> {
        let work = async {
            let mut own = match session.take() {
                Some(own) => own,
                None => {
                    let mut own = self.outbox.connect().await?;
                    require_complete(&mut own.conn()).await?;
                    watches
                        .failover
                        .connect(&mut own.conn(), self.outbox.file())
                        .await?;
                    watches.known_restores = resends::known_restores(&mut own.conn()).await?;
                    own
                }
            };
            self.continue_recovery(&mut watches.recovery, recovery_failure)
                .await;
            let mut stepped = step::step(own.conn(), step, watches).await?;
            self.schedule_recovery(&watches.recovery, recovery_failure.as_ref(), &mut stepped);
            if let Some(messages) = stepped.doubted {
                self.observer.database_changed(messages);
            }
            if stepped.rewound > 0 {
                self.observer.clock_set_back(stepped.rewound);
            }
            *session = Some(own);
            Ok(stepped)
        };
        tokio::select! {
            biased;
            stepped = work => stepped,
            () = self.clock.sleep(STEP) => Err(OutboxError::Unreachable(Trouble::new("the database did not answer within a minute"))),
        }
    }
}

impl Run<'_> {
    /// How long to wait after a step that failed, or the error that ends the work.
    pub(super) fn after_failure(
        &mut self,
        error: OutboxError,
        settling: Vec<Made>,
    ) -> Result<Duration, OutboxError> {
        let idle = self.running.is_empty();
        let is_hopeless = match error {
            OutboxError::Encoding { .. } | OutboxError::Newer { .. } => true,
            // A service stays, so that its health check names the cure.
            OutboxError::Incomplete { .. } => self.is_end_awaited(),
            _ => false,
        };
        if idle && is_hopeless {
            return Err(error);
        }
        let work = &mut self.work;
        if let OutboxError::Database(trouble) = &error {
            work.singly = work.singly || trouble.is_of_a_row();
        }
        self.relay.observer.troubled(&error);
        work.back.splice(0..0, settling);
        let now = self.relay.clock.elapsed();
        let since = *work.failing_since.get_or_insert(now);
        let pause = (PAUSE * 2_u32.saturating_pow(work.failures.min(10))).min(LONGEST_PAUSE);
        work.failures += 1;
        // One pause early, so that the attempts have ended by the last try.
        if self.is_end_awaited() && now + LONGEST_PAUSE >= since + PATIENCE {
            self.has_given_up_database.store(true, Ordering::Relaxed);
        }
        if self.is_out_of_patience(since) {
            return Err(error);
        }
        Ok(pause)
    }

    /// Whether a failure that began at this time must end the run, because somebody waits for its end.
    pub(super) fn is_out_of_patience(&self, since: Duration) -> bool {
        self.is_end_awaited() && self.running.is_empty() && self.relay.clock.elapsed() >= since + PATIENCE
    }

    fn is_end_awaited(&self) -> bool {
        self.stopping || self.relay.ends_when_empty || matches!(self.goal, Goal::These(_))
    }
}
