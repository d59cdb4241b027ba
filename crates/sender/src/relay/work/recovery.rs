//! Runs the transports' [`AttemptRecovery`], a part before each step, so that other targets do not wait for it.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::outbox::step::RecoveryProgress;
use crate::outbox::{OutboxError, Trouble};
use crate::relay::Relay;
use crate::transport::AttemptRecovery;

const MESSAGES_PER_STEP: usize = 100;

impl Relay {
    /// Those of all transports, each once.
    pub(super) fn recoveries(&self) -> Vec<Arc<dyn AttemptRecovery>> {
        let mut distinct = Vec::new();
        for recovery in self.transports.values().filter_map(|it| it.attempt_recovery()) {
            if !distinct.iter().any(|known| Arc::ptr_eq(known, &recovery)) {
                distinct.push(recovery);
            }
        }
        distinct
    }

    pub(super) async fn recover_part(&self, progress: &mut RecoveryProgress) -> Result<(), OutboxError> {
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
