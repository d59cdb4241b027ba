//! When a producer publishes, and whether it has fallen silent.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use storybus_core::domain::time::Millis;

/// A producer is not silent before it has published so many messages, or within this time.
const REGULAR: u64 = 10;
const LEAST_SILENCE: Duration = Duration::from_secs(600);
/// A pause counts on the day on which it ends and for eight more days, so always for a whole week.
const DAYS: usize = 9;
const DAY_MILLIS: i64 = 86_400_000;

/// When a producer publishes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Rhythm {
    /// Its last accepted message.
    pub(super) accepted_at: Option<Millis>,
    /// Its last refusal.
    pub(super) refused_at: Option<Millis>,
    /// Its longest pause of the last days.
    pub(super) pause_seconds: u64,
    pause_ended_at: Millis,
    messages: u64,
    /// The longest pause of the day of its last message, and of each day before. When the longest of
    /// all is forgotten, the second longest takes its place. Release 0.6 stored only the longest.
    #[serde(default)]
    daily_pauses: [u64; DAYS],
}

/// How many midnights lie between two times, at most [`DAYS`].
fn days_between(earlier: Millis, later: Millis) -> usize {
    let days = later.0.div_euclid(DAY_MILLIS) - earlier.0.div_euclid(DAY_MILLIS);
    usize::try_from(days).unwrap_or(0).min(DAYS)
}

impl Rhythm {
    /// Messages before `uncounted_until` may be missing, so a pause begins there at the earliest.
    pub(super) fn add(&mut self, at: Millis, uncounted_until: Option<Millis>) {
        if let Some(last) = self.accepted_at {
            let pauses = &mut self.daily_pauses;
            if *pauses == [0; DAYS] {
                pauses[days_between(self.pause_ended_at, last).min(DAYS - 1)] = self.pause_seconds;
            }
            let days = days_between(last, at);
            pauses.rotate_right(days);
            pauses[..days].fill(0);
            let began = uncounted_until.map_or(last, |until| until.max(last));
            let pause = began.until(at).as_secs();
            pauses[0] = pauses[0].max(pause);
            self.pause_seconds = pauses.iter().copied().max().unwrap_or_default();
            if pause == self.pause_seconds {
                self.pause_ended_at = at;
            }
        }
        self.accepted_at = Some(at);
        self.messages += 1;
    }

    /// Whether it has been quiet for twice its longest pause, and for ten minutes at least.
    pub(super) fn is_silent(&self, uncounted_until: Option<Millis>, now: Millis) -> bool {
        let usual = LEAST_SILENCE.max(Duration::from_secs(2 * self.pause_seconds));
        let since = self.accepted_at.max(uncounted_until);
        self.messages >= REGULAR && since.is_some_and(|at| at.until(now) >= usual)
    }
}
