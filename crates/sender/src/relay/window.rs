//! How many attempts a relay has under way for one target.

/// How a window grows with the messages that its target takes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Growth {
    /// By one for each message.
    Fast,
    /// By one for each full window, because the target has asked for fewer requests.
    Slow,
}

#[derive(Debug)]
pub(super) struct SendWindow {
    size: usize,
    most: usize,
    growth: Growth,
    /// Messages that the target has taken since a throttle last changed the size.
    taken: usize,
}

impl SendWindow {
    pub(super) fn new(most: usize) -> Self {
        Self {
            size: most,
            most,
            growth: Growth::Fast,
            taken: 0,
        }
    }

    pub(super) fn size(&self) -> usize {
        self.size
    }

    /// Its size if the target has never asked for fewer requests.
    pub(super) fn most(&self) -> usize {
        self.most
    }

    /// Begins again with one attempt.
    pub(super) fn restart(&mut self) {
        self.size = 1;
        self.growth = Growth::Fast;
    }

    /// Notes that the target has taken a message.
    pub(super) fn widen(&mut self) {
        self.taken += 1;
        match self.growth {
            Growth::Fast => self.size = (self.size + 1).min(self.most),
            Growth::Slow if self.taken >= self.size => {
                self.size = (self.size + 1).min(self.most);
                self.taken = 0;
                if self.size == self.most {
                    self.growth = Growth::Fast;
                }
            }
            Growth::Slow => {}
        }
    }

    /// Notes that the target asks for fewer requests. The first time, half of what it took remains.
    pub(super) fn halve(&mut self) {
        let proven = match self.growth {
            Growth::Fast => self.size.min(self.taken),
            Growth::Slow => self.size,
        };
        self.size = (proven / 2).max(1);
        self.taken = 0;
        self.growth = Growth::Slow;
    }
}
