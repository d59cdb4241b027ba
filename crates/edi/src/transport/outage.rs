//! Holds back messages while a partner that does not deduplicate leaves each one in doubt.
//!
//! Its load balancer may take requests during an outage. Each is then parked, and an operator has to ask
//! about it. So only one message is risked after each pause.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use storybus_sender::transport::Schedule;

/// So many doubtful attempts in a row are an outage.
const IN_A_ROW: u32 = 3;

#[derive(Debug, Default)]
pub(super) struct Outage(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    doubtful: u32,
    pause: Duration,
    until: Duration,
}

impl Outage {
    /// Whether a message may be sent now.
    pub(super) fn admits(&self, schedule: &Schedule, now: Duration) -> bool {
        let mut state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if state.doubtful < IN_A_ROW {
            return true;
        }
        let is_due = now >= state.until;
        if is_due {
            state.pause = (state.pause * 2).min(schedule.max_delay);
            state.until = now + state.pause;
        }
        is_due
    }

    pub(super) fn doubtful(&self, schedule: &Schedule, now: Duration) {
        let mut state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        state.doubtful = state.doubtful.saturating_add(1);
        if state.doubtful == IN_A_ROW {
            (state.pause, state.until) = (schedule.first_delay, now + schedule.first_delay);
        }
    }

    pub(super) fn answered(&self) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = State::default();
    }
}
