//! How many receives the loop keeps open. Pure. The module `schedule` has the rules.

use std::time::Duration;

use storybus_protocol::time::Millis;

/// The bus on one machine allows a consumer 16, and other processes need theirs.
const MOST_RECEIVES: usize = 8;
/// A receive that takes longer, beyond the time of a settlement, has waited: there is no backlog.
const WAITED: Duration = Duration::from_millis(500);
const CAREFUL: Duration = Duration::from_secs(30);

/// A suspect that runs without new company.
struct Isolation {
    message_id: String,
    /// A suspect whose handler hangs must not stop the loop.
    until: Millis,
}

#[derive(Default)]
pub(super) struct ReceivePace {
    /// How many receives may be open in addition to the first.
    further: usize,
    /// When each open receive began, the oldest first.
    began: Vec<Millis>,
    /// How long the last settlement took.
    round_trip: Duration,
    isolations: Vec<Isolation>,
    careful_until: Millis,
    /// The suspects that came at their last receive without a long gap, and when the last one came.
    suspects: usize,
    suspect_at: Millis,
}

impl ReceivePace {
    /// How many receives may be open now.
    pub(super) fn limit(&mut self, now: Millis) -> usize {
        self.isolations.retain(|isolation| now < isolation.until);
        if self.is_isolating() { 0 } else { 1 + self.further }
    }

    pub(super) fn is_isolating(&self) -> bool {
        !self.isolations.is_empty()
    }

    pub(super) fn open_receives(&self) -> usize {
        self.began.len()
    }

    pub(super) fn note_begin(&mut self, now: Millis) {
        self.began.push(now);
    }

    pub(super) fn note_end(&mut self, began: Millis, has_message: bool, now: Millis) {
        let oldest = self.began.first().copied().unwrap_or(began);
        self.began
            .remove(self.began.partition_point(|other| *other < began));
        // On AWS each waiting receive keeps a function running.
        let has_waited = oldest.until(now) > WAITED + self.round_trip;
        let is_backlog = has_message && !has_waited && now >= self.careful_until;
        self.further = if is_backlog {
            (self.further + 1).min(MOST_RECEIVES - 1)
        } else {
            0
        };
    }

    /// For a suspect at its last receive. More than `together` of them come from an outage or a bad
    /// release, and not from one crash.
    pub(super) fn note_suspect(
        &mut self,
        message_id: &str,
        together: usize,
        visibility: Duration,
        now: Millis,
    ) {
        if now > self.suspect_at.plus(CAREFUL + visibility) {
            self.suspects = 0;
        }
        self.suspects = self.suspects.saturating_add(1);
        self.suspect_at = now;
        if self.suspects > together {
            self.isolations.clear();
            self.careful_until = now;
            return;
        }
        self.isolations.push(Isolation {
            message_id: message_id.to_owned(),
            until: now.plus(visibility / 3),
        });
        self.careful_until = now.plus(CAREFUL);
    }

    pub(super) fn note_handled(&mut self, id: &str) {
        self.isolations.retain(|isolation| isolation.message_id != id);
    }

    pub(super) fn note_round_trip(&mut self, took: Duration) {
        self.round_trip = took;
    }
}
