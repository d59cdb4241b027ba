//! How many messages a relay claims ahead for a bus: a multiple of those that the bus has just taken.

use std::collections::VecDeque;
use std::time::Duration;

/// The most messages that are claimed ahead.
const MAX_AHEAD: usize = 4_000;
/// So many are claimed ahead for each one that the bus has taken lately.
const FACTOR: usize = 4;
/// How long a taken message counts, in addition to the time of the last step.
const PERIOD: Duration = Duration::from_secs(1);

/// When the bus took its latest messages, by this process's clock.
#[derive(Debug, Default)]
pub(super) struct DeliveryPace(VecDeque<Duration>);

impl DeliveryPace {
    pub(super) fn note_taken(&mut self, now: Duration) {
        if self.0.len() == MAX_AHEAD / FACTOR {
            self.0.pop_front();
        }
        self.0.push_back(now);
    }

    pub(super) fn claims_ahead(&self, now: Duration, last_step: Duration) -> usize {
        let too_old = self.0.partition_point(|at| *at + PERIOD + last_step < now);
        (self.0.len() - too_old) * FACTOR
    }
}
