//! The loop's wait between two steps.

use std::time::Duration;

use futures::{FutureExt as _, StreamExt as _};

use super::Run;

/// How long the first that came back waits for others before it is settled, while more are under way.
const GATHER: Duration = Duration::from_millis(2);
/// The same after a step on a distant database.
const LONGEST_GATHER: Duration = Duration::from_millis(50);
/// The longest rest between two steps on SQLite.
const LONGEST_REST: Duration = Duration::from_millis(50);

impl Run<'_> {
    /// Waits until there is something to do: attempts have ended, a message is due, or one was enqueued.
    pub(super) async fn wait(&mut self, longest: Duration, gather: Duration) {
        let relay = self.relay;
        let failing = self.work.failures > 0;
        let mut timer = relay.clock.sleep(longest);
        let mut gathering = false;
        loop {
            // Attempts often end together, and then share a step.
            while let Some(Some(made)) = self.running.next().now_or_never() {
                self.work.came_back(relay, self.goal, made);
            }
            let over = self.is_over();
            if over {
                self.abort_restore_checks();
            }
            let (back, running) = (self.work.back.len(), self.running.len());
            if !failing {
                // The answers of quick targets do not wait for those of slow ones.
                let expected = match self.work.back.last() {
                    Some(made) if made.schedule.is_none() => running.saturating_sub(self.work.slow),
                    _ => running,
                };
                let enough = expected == 0 || (gather == GATHER && back * 4 >= expected + back);
                let has_news = !self.work.probed.is_empty() || !self.work.restore_checks.is_empty();
                if (over && running == 0) || (back > 0 && enough) || has_news {
                    return;
                }
                if back > 0 && !gathering {
                    gathering = true;
                    timer = relay.clock.sleep(gather);
                }
            }
            tokio::select! {
                biased;
                () = &mut self.stop, if !self.stopping => self.stopping = true,
                Some(made) = self.running.next(), if running > 0 => self.work.came_back(relay, self.goal, made),
                () = &mut timer => return,
                () = relay.outbox.woken(), if !failing && !over => {
                    if running == self.work.slow {
                        return;
                    }
                    if !gathering {
                        gathering = true;
                        timer = relay.clock.sleep(GATHER);
                    }
                }
            }
        }
    }

    /// Leaves the database to others, while attempts end.
    pub(super) async fn rest(&mut self, until: Duration) {
        let relay = self.relay;
        let mut timer = relay.clock.sleep(until.saturating_sub(relay.clock.elapsed()));
        while !self.stopping && relay.clock.elapsed() < until {
            tokio::select! {
                biased;
                () = &mut self.stop => self.stopping = true,
                Some(made) = self.running.next(), if !self.running.is_empty() => self.work.came_back(relay, self.goal, made),
                () = &mut timer => return,
            }
        }
    }
}

/// How long the first attempt that ends waits for others. On a distant database, a further step costs much more than
/// one of its round trips. A step of a second or more has waited for others, or the process was stopped.
pub(super) fn gather_after(took: Duration, on_a_file: bool) -> Duration {
    if !on_a_file && (LONGEST_GATHER..Duration::from_secs(1)).contains(&took) {
        (took / 7).min(LONGEST_GATHER)
    } else {
        GATHER
    }
}

/// How long a step is followed by none. SQLite has no queue for its write lock: who wants it looks again after a while, and would hardly ever find it
/// free beside a relay at full load. So the producers' own transactions have a quarter of the time for themselves; measured, the longest of a
/// hundred waited 57 and 83 ms instead of 330 and 104. A step of a second or more has waited for others itself, or the process was stopped.
pub(super) fn rest_after(took: Duration, on_a_file: bool) -> Duration {
    if on_a_file && took < LONGEST_REST * 20 {
        (took / 3).min(LONGEST_REST)
    } else {
        Duration::ZERO
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steps_on_a_file_leave_time_for_the_producers() {
        let millis = Duration::from_millis;
        assert_eq!(rest_after(millis(30), true), millis(10));
        assert_eq!(rest_after(millis(900), true), LONGEST_REST);
        assert_eq!(rest_after(millis(60_000), true), Duration::ZERO);
        assert_eq!(rest_after(Duration::ZERO, true), Duration::ZERO);
        assert_eq!(rest_after(millis(30), false), Duration::ZERO);
    }
}
