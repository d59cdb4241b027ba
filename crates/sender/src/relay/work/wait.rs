//! The loop's wait between two steps.

use std::time::Duration;

use futures::{FutureExt as _, StreamExt as _};

use super::Run;

/// How long the first attempt that ends waits for others that are still running, before a step settles it.
const GATHER: Duration = Duration::from_millis(2);
/// The longest such wait. It follows a step on a distant database, or one that has claimed enough ahead.
const LONGEST_GATHER: Duration = Duration::from_millis(50);
/// The longest rest between two steps on SQLite.
const LONGEST_REST: Duration = Duration::from_millis(50);

impl Run<'_> {
    /// Waits until there is something to do: attempts have ended, a message is due, or one was enqueued.
    pub(super) async fn wait(&mut self, longest: Duration, gather: Duration) {
        let relay = self.relay;
        let failing = self.state.failed_steps > 0;
        let mut timer = relay.clock.sleep(longest);
        let mut gathering = Duration::MAX;
        loop {
            // Attempts often end together, and then share a step.
            while let Some(Some(attempt)) = self.requests.running.next().now_or_never() {
                self.requests.note_finished(&mut self.state, self.scope, attempt);
            }
            let over = self.is_over();
            if over {
                self.abort_restore_checks();
                self.requests.stop(&mut self.state);
            }
            let (finished, running) = (self.state.finished.len(), self.requests.running.len());
            if !failing {
                // The answers of quick targets do not wait for those of slow ones.
                let expected = match self.state.finished.last() {
                    Some(attempt) if attempt.schedule.is_none() => {
                        running.saturating_sub(self.state.slow_requests)
                    }
                    _ => running,
                };
                // With the short wait, a quarter of the attempts is enough for a step.
                let enough = expected == 0 || (gather == GATHER && finished * 4 >= expected + finished);
                let has_news =
                    !self.state.finished_probes.is_empty() || !self.state.restore_checks.is_empty();
                // Few large steps cost a near database much less than many small ones.
                let can_wait = gather == GATHER && self.state.has_work_left();
                if (over && running == 0) || (finished > 0 && enough && !can_wait) || has_news {
                    return;
                }
                let gather = if can_wait { LONGEST_GATHER } else { gather };
                if finished > 0 && gather < gathering {
                    gathering = gather;
                    timer = relay.clock.sleep(gather);
                }
            }
            tokio::select! {
                biased;
                () = &mut self.stop, if !self.stopping => self.stopping = true,
                Some(attempt) = self.requests.running.next(), if running > 0 => self.requests.note_finished(&mut self.state, self.scope, attempt),
                () = &mut timer => return,
                () = relay.outbox.woken(), if !failing && !over => {
                    if running == self.state.slow_requests {
                        return;
                    }
                    if gathering == Duration::MAX {
                        gathering = GATHER;
                        timer = relay.clock.sleep(GATHER);
                    }
                }
            }
        }
    }

    /// Leaves the database to the application until this moment. Attempts go on meanwhile.
    pub(super) async fn rest(&mut self, until: Duration) {
        let relay = self.relay;
        let mut timer = relay.clock.sleep(until.saturating_sub(relay.clock.elapsed()));
        while !self.stopping && relay.clock.elapsed() < until {
            tokio::select! {
                biased;
                () = &mut self.stop => self.stopping = true,
                Some(attempt) = self.requests.running.next(), if !self.requests.running.is_empty() => self.requests.note_finished(&mut self.state, self.scope, attempt),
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

/// How long the loop rests after a step, which leaves the application a quarter of the time.
///
/// SQLite has no queue for its write lock. A writer tries again after a while, and would hardly ever find the lock free
/// next to a busy relay. A step of a second or more has itself waited for others, or the process was stopped.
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
