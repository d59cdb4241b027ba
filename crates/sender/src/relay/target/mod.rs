//! What a relay knows of each target: whether it is down or refuses the sender, and when it gets messages.

mod gateway;
mod pause;
mod state;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

pub(super) use pause::{TargetFailure, TargetFailureKind};
pub(super) use state::{AnsweredAttempt, TargetState};
pub use state::{Outage, SenderRefusal, TargetChange, TargetCondition};

/// The states of a relay's targets. A clone shares them.
#[derive(Debug, Clone, Default)]
pub struct Targets(Arc<Mutex<BTreeMap<String, SharedState>>>);

#[derive(Debug, Clone, Default)]
pub(super) struct SharedState(Arc<Mutex<TargetState>>);

impl SharedState {
    pub(super) fn lock(&self) -> MutexGuard<'_, TargetState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Targets {
    fn all(&self) -> MutexGuard<'_, BTreeMap<String, SharedState>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn state_of(&self, target: &str) -> SharedState {
        self.all().entry(target.to_owned()).or_default().clone()
    }

    /// Adds these targets, and forgets all others.
    pub fn serve(&self, targets: &[String]) {
        let mut all = self.all();
        let kept = targets
            .iter()
            .map(|name| (name.clone(), all.remove(name).unwrap_or_default()));
        *all = kept.collect();
    }

    /// The condition of each target, by its name.
    #[must_use]
    pub fn conditions(&self) -> BTreeMap<String, TargetCondition> {
        let condition =
            |(name, state): (&String, &SharedState)| (name.clone(), state.lock().condition.clone());
        self.all().iter().map(condition).collect()
    }

    /// Ends the failures that a single message may have caused, if they are older than a time at which the
    /// target had no unfinished message. Returns whether that has ended a refusal.
    #[must_use]
    pub fn was_idle(&self, target: &str, at: Duration) -> bool {
        self.all()
            .get(target)
            .is_some_and(|state| state.lock().was_idle(at))
    }
}
