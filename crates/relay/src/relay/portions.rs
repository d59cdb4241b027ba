//! Splits a batch for a transaction that takes all of its messages or none.

use std::ops::Range;

/// The messages that are tried next. A refused one fails alone, and the others keep their order.
#[derive(Debug)]
pub(super) struct BatchPortions {
    start: usize,
    end: usize,
    count: usize,
}

impl BatchPortions {
    pub(super) fn of(count: usize) -> Self {
        Self {
            start: 0,
            end: count,
            count,
        }
    }

    /// `None`: all are done.
    pub(super) fn current(&self) -> Option<Range<usize>> {
        (self.start < self.count).then_some(self.start..self.end)
    }

    pub(super) fn committed(&mut self) {
        (self.start, self.end) = (self.end, self.count.min(self.end + 2 * (self.end - self.start)));
    }

    /// The message at this place in the portion was refused. Those before it are committed first, because one of
    /// them may be the reason.
    pub(super) fn cut_before(&mut self, place: usize) {
        self.end = self.start + place;
    }

    /// The first message has failed. More may fail, and each undoes its whole portion, so they begin small again.
    pub(super) fn skip_first(&mut self) {
        (self.start, self.end) = (self.start + 1, self.count.min(self.start + 2));
    }
}
