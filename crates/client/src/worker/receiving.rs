//! How many receives the loop keeps open. Pure.
//!
//! | state | open receives | next state |
//! |---|---|---|
//! | `Open(n)` | `n` | `Open(n + 1)` after a sign of a backlog, else `Open(1)` |
//! | `Isolating` | no new ones | `Careful` when the suspect's handler ends, or after a third of the visibility timeout |
//! | `Careful` | 1 | `Open` one visibility timeout after the suspect came |
//!
//! A message that may have crashed a process leads from each state to `Isolating`.

use std::time::Duration;

use storybus_protocol::time::Millis;

/// The bus on one machine allows a consumer 16, and other processes need theirs.
const MOST_RECEIVES: usize = 8;
/// A receive that takes longer, beyond the time of a settlement, has waited: there is no backlog.
const WAITED: Duration = Duration::from_millis(500);

enum ReceiveState {
    Open(usize),
    /// A message that may crash the process runs without new company.
    Isolating {
        message_id: String,
        until: Millis,
        careful_until: Millis,
    },
    /// The other messages of that crash come soon, and must not be received side by side.
    Careful {
        until: Millis,
    },
}

pub(super) struct ReceivePace {
    state: ReceiveState,
    /// When each open receive began, the oldest first.
    began: Vec<Millis>,
    /// How long the last settlement took.
    round_trip: Duration,
}

impl Default for ReceivePace {
    fn default() -> Self {
        Self {
            state: ReceiveState::Open(1),
            began: Vec::new(),
            round_trip: Duration::ZERO,
        }
    }
}

impl ReceivePace {
    /// How many receives may be open now. 0 while it isolates a message.
    pub(super) fn limit(&self, now: Millis) -> usize {
        match self.state {
            ReceiveState::Open(limit) => limit,
            ReceiveState::Isolating { until, .. } => usize::from(until <= now),
            ReceiveState::Careful { .. } => 1,
        }
    }

    pub(super) fn open_receives(&self) -> usize {
        self.began.len()
    }

    pub(super) fn note_begin(&mut self, now: Millis) {
        self.began.push(now);
    }

    /// `may_widen`: it brought a message that cannot have crashed another process.
    pub(super) fn note_end(&mut self, began: Millis, may_widen: bool, now: Millis) {
        let oldest = self.began.first().copied().unwrap_or(began);
        self.began
            .remove(self.began.partition_point(|other| *other < began));
        // On AWS each waiting receive keeps a function running.
        let is_backlog = may_widen && oldest.until(now) <= WAITED + self.round_trip;
        self.state = match self.state {
            ReceiveState::Isolating {
                careful_until: until, ..
            }
            | ReceiveState::Careful { until }
                if now < until =>
            {
                return;
            }
            _ if is_backlog => ReceiveState::Open(MOST_RECEIVES.min(self.limit(now) + 1)),
            _ => ReceiveState::Open(1),
        };
    }

    pub(super) fn isolate(&mut self, message_id: String, visibility: Duration, now: Millis) {
        self.state = ReceiveState::Isolating {
            message_id,
            until: now.plus(visibility / 3),
            careful_until: now.plus(visibility),
        };
    }

    pub(super) fn note_handled(&mut self, id: &str) {
        if let ReceiveState::Isolating {
            message_id,
            careful_until,
            ..
        } = &self.state
            && message_id == id
        {
            self.state = ReceiveState::Careful {
                until: *careful_until,
            };
        }
    }

    pub(super) fn note_round_trip(&mut self, took: Duration) {
        self.round_trip = took;
    }
}
