//! Holds back all messages while an endpoint asks for that. No input, no output.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::domain::time::Millis;

/// The first and the longest wait after a 429 without `Retry-After`.
const RATE_LIMIT: (Duration, Duration) = (Duration::from_secs(5), Duration::from_secs(30));
/// A `Retry-After` that may be about one message holds back the others for at most the first of these
/// times within the second.
const DOUBTFUL_HOLD: (Duration, Duration) = (Duration::from_secs(30), Duration::from_secs(120));

/// Makes a time shorter by a random part.
pub type Jitter<'a> = &'a (dyn Fn(Duration) -> Duration + Sync);

pub(super) fn doubled(first: Duration, times: u32, longest: Duration) -> Duration {
    first.saturating_mul(2_u32.saturating_pow(times)).min(longest)
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Throttle {
    /// Messages that got a 429 and may be good. One can be a bad message, two are a rate limit.
    rate_limited: u32,
    /// How often the rate limit has held everything back since the last delivery.
    holds: u32,
    held_until: Option<Millis>,
    /// When the time of [`DOUBTFUL_HOLD`] began.
    doubted_at: Option<Millis>,
    /// How many requests may run at a time, while a rate limit makes them fewer.
    pub(super) window: Option<usize>,
}

impl Throttle {
    pub(super) fn held_until(&self, now: Millis) -> Option<Millis> {
        self.held_until.filter(|until| now < *until)
    }

    pub(super) fn at_once(&self, most: usize) -> usize {
        self.window.unwrap_or(most).clamp(1, most.max(1))
    }

    pub(super) fn delivered(&mut self, most: usize, now: Millis) {
        if self.held_until(now).is_none() {
            (self.rate_limited, self.holds) = (0, 0);
            self.window = self
                .window
                .map(|window| window + 1)
                .filter(|window| *window < most);
        }
    }

    pub(super) fn hold(
        &mut self,
        is_429: bool,
        asked: Option<Duration>,
        most: usize,
        now: Millis,
        jitter: Jitter<'_>,
    ) {
        let mut until =
            now.plus(asked.unwrap_or_else(|| jitter(doubled(RATE_LIMIT.0, self.holds, RATE_LIMIT.1))));
        self.rate_limited = self.rate_limited.saturating_add(is_429.into());
        if is_429 && self.rate_limited >= 2 {
            if self.rate_limited == 2 || self.held_until(now).is_none() {
                self.holds = self.holds.saturating_add(1);
                self.window = Some((self.at_once(most) / 2).max(1));
            }
        } else {
            let since = self.doubted_at.filter(|since| since.until(now) < DOUBTFUL_HOLD.1);
            until = until.min(self.doubted_at.insert(since.unwrap_or(now)).plus(DOUBTFUL_HOLD.0));
        }
        self.held_until = self.held_until.max(Some(until));
    }
}
