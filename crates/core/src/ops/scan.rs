//! Limits a search through a list that has no index for it.

use std::time::Duration;

use crate::domain::time::Millis;
use crate::ports::Clock;

/// How many entries a search reads at a time.
pub const CHUNK: usize = 500;
/// The most entries that a search reads for one answer.
const MOST: usize = 10_000;
/// A search begins no further chunk after this time, so that a person gets an answer at once.
const TIME: Duration = Duration::from_millis(150);

/// A search that is under way. When it is used up, the answer says where to continue.
pub struct Scan<'a> {
    clock: &'a dyn Clock,
    ends_at: Millis,
    left: usize,
}

impl<'a> Scan<'a> {
    /// A search for which a person waits.
    pub fn begin(clock: &'a dyn Clock) -> Self {
        Self::within(clock, MOST, TIME)
    }

    /// A search with other limits, for which no person waits.
    pub fn within(clock: &'a dyn Clock, entries: usize, time: Duration) -> Self {
        Self {
            clock,
            ends_at: clock.now().plus(time),
            left: entries,
        }
    }

    /// Counts entries that were read, and says whether the search may read more.
    pub fn continues_after(&mut self, entries: usize) -> bool {
        self.left = self.left.saturating_sub(entries);
        self.left > 0 && self.clock.now() < self.ends_at
    }
}
