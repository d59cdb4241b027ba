//! A target as one relay sees it: what is under way, its window, and its pause.

use std::sync::MutexGuard;
use std::time::Duration;

use super::pace::DeliveryPace;
use super::pages::StoredPages;
use super::target::{SharedState, TargetFailure, TargetFailureKind, TargetState};
use super::window::SendWindow;

#[derive(Debug)]
pub(super) struct Traffic {
    /// How many messages are claimed and not settled.
    pub(super) under_way: usize,
    /// Their size.
    pub(super) bytes: u64,
    /// How many slots are taken, each by a message or a run whose attempts have not ended.
    pub(super) sending: usize,
    /// How many claimed messages and runs wait for a slot.
    pub(super) waiting: usize,
    /// How many of both have followers.
    pub(super) runs: usize,
    pub(super) pace: DeliveryPace,
    state: SharedState,
    pub(super) pages: StoredPages,
    window: SendWindow,
    dedupes: bool,
}

impl Traffic {
    pub(super) fn new(most: usize, dedupes: bool, state: SharedState, began: Duration) -> Self {
        state.lock().begin_run(began);
        let mut traffic = Self {
            under_way: 0,
            bytes: 0,
            sending: 0,
            waiting: 0,
            runs: 0,
            pace: DeliveryPace::default(),
            state,
            pages: StoredPages::default(),
            window: SendWindow::new(most),
            dedupes,
        };
        traffic.rests();
        traffic
    }

    pub(super) fn state(&self) -> MutexGuard<'_, TargetState> {
        self.state.lock()
    }

    /// Notes that nothing is under way. The partner may be failing by the time of the next message.
    pub(super) fn rests(&mut self) {
        if !self.dedupes {
            self.window.restart();
        }
    }

    /// Notes that it has taken a message, or said something final about it.
    pub(super) fn delivered(&mut self) {
        self.state().pause.delivered();
        self.pages.delivered();
        self.window.widen();
    }

    /// Notes a failure. Returns how long the target pauses for it, if it does.
    pub(super) fn failed(
        &mut self,
        id: i64,
        failure: &TargetFailure,
        now: Duration,
        fraction: f64,
    ) -> Option<Duration> {
        let is_news = self.state().pause.is_news(failure);
        match failure.kind {
            TargetFailureKind::Throttled | TargetFailureKind::GatewayThrottled if is_news => {
                self.window.halve()
            }
            TargetFailureKind::Doubt | TargetFailureKind::GatewayDoubt => self.window.restart(),
            _ => {}
        }
        self.state().pause.failed(id, failure, now, fraction)
    }

    /// How many attempts may be under way.
    pub(super) fn window(&self) -> usize {
        let size = self.window.size();
        if self.state().pause.is_on_trial(size) {
            1
        } else {
            size
        }
    }

    /// The part of this amount that fits the window, which is all of it unless the target has had trouble.
    pub(super) fn share_of(&self, amount: usize) -> usize {
        match self.state().pause.is_on_trial(self.window.size()) {
            true => 0,
            false => amount * self.window.size() / self.window.most(),
        }
    }

    /// How many messages may wait for a slot. A bus that has asked for fewer requests would soon get them given back.
    pub(super) fn claims_ahead(&self, now: Duration, last_step: Duration) -> usize {
        self.share_of(1) * self.pace.claims_ahead(now, last_step)
    }

    /// Whether the next message should be the one least like those that failed.
    pub(super) fn prefers_newest(&self) -> bool {
        let pause = &self.state().pause;
        pause.is_on_trial(self.window.size()) && pause.may_be_caused_by_messages()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use storybus_client::retry::Limits;

    const SECOND: Duration = Duration::from_secs(1);
    const MOST: usize = 64;

    fn new(dedupes: bool) -> Traffic {
        Traffic::new(MOST, dedupes, SharedState::default(), Duration::ZERO)
    }

    fn fails(
        traffic: &mut Traffic,
        kind: TargetFailureKind,
        (began, now): (u32, u32),
        requested: Option<Duration>,
    ) -> Option<Duration> {
        let failure = TargetFailure {
            kind,
            began: SECOND * began,
            requested,
            limits: Limits::default(),
        };
        traffic.failed(now.into(), &failure, SECOND * now, 1.0)
    }

    fn waits(traffic: &mut Traffic, began: u32, now: u32, requested: Option<Duration>) -> Duration {
        fails(traffic, TargetFailureKind::Throttled, (began, now), requested).unwrap()
    }

    fn paused_until(traffic: &Traffic, now: Duration) -> Option<Duration> {
        traffic.state().pause.paused_until(now)
    }

    fn takes(traffic: &mut Traffic, count: usize) {
        for _ in 0..count {
            traffic.delivered();
        }
    }

    #[test]
    fn a_target_that_asks_to_wait_gets_less_at_once_and_then_more_again() {
        let mut traffic = new(true);
        assert_eq!((traffic.window(), paused_until(&traffic, SECOND)), (64, None));
        takes(&mut traffic, 10);
        // Of what was sent together, one answer after the other.
        for _ in 0..54 {
            assert_eq!(waits(&mut traffic, 1, 2, Some(SECOND)), SECOND);
        }
        assert_eq!(traffic.window(), 5, "half of what it took");
        assert_eq!(traffic.state().pause.paused_until(SECOND * 2), Some(SECOND * 3));
        assert_eq!(traffic.state().pause.paused_until(SECOND * 3), None);
        // What was under way when it asked changes nothing about the pause.
        takes(&mut traffic, 1);
        assert_eq!(traffic.state().pause.paused_until(SECOND * 2), Some(SECOND * 3));
        takes(&mut traffic, 4);
        assert_eq!(traffic.window(), 6);
        takes(&mut traffic, 3_000);
        assert_eq!(traffic.window(), MOST);
    }

    #[test]
    fn a_target_that_does_not_say_how_long_is_waited_for_ever_longer() {
        let mut traffic = new(true);
        let pauses = [10, 20, 30].map(|at| waits(&mut traffic, at, at, None).as_millis());
        assert_eq!(pauses, [500, 1_000, 2_000]);
        takes(&mut traffic, 1);
        assert_eq!(waits(&mut traffic, 90, 90, None).as_millis(), 500);
    }

    #[test]
    fn waiting_ends_when_nothing_is_taken_for_too_long() {
        let mut traffic = new(true);
        waits(&mut traffic, 0, 1, Some(SECOND * 20));
        assert!(!traffic.state().pause.is_given_up(SECOND * 2, SECOND * 30));
        waits(&mut traffic, 21, 22, Some(SECOND * 20));
        assert!(
            traffic.state().pause.is_given_up(SECOND * 23, SECOND * 30),
            "until 42, since 1"
        );
        assert!(
            !traffic.state().pause.is_given_up(SECOND * 42, SECOND * 30),
            "it may be tried again now"
        );
        takes(&mut traffic, 1);
        waits(&mut traffic, 43, 44, Some(SECOND * 20));
        assert!(!traffic.state().pause.is_given_up(SECOND * 45, SECOND * 30));
    }

    #[test]
    fn a_target_that_refuses_the_sender_gets_one_message_until_it_takes_something() {
        let mut traffic = new(true);
        let refused = TargetFailureKind::Refused;
        fails(&mut traffic, refused, (1, 1), Some(SECOND * 30));
        assert_eq!(
            (paused_until(&traffic, SECOND), traffic.window()),
            (Some(SECOND * 31), 1)
        );
        assert!(traffic.state().pause.is_given_up(SECOND, SECOND * 1_000));
        assert_eq!((paused_until(&traffic, SECOND * 31), traffic.window()), (None, 1));
        takes(&mut traffic, 1);
        assert_eq!(traffic.window(), MOST);
    }

    #[test]
    fn after_a_doubt_only_one_message_at_a_time_is_at_risk() {
        for (kind, window) in [
            (TargetFailureKind::Doubt, 1),
            (TargetFailureKind::MessageFailed, 21),
        ] {
            let mut traffic = new(false);
            takes(&mut traffic, 20);
            fails(&mut traffic, kind, (1, 1), None);
            assert_eq!(traffic.window(), window, "{kind:?}");
        }
    }

    #[test]
    fn an_answer_between_failed_connections_shows_that_there_is_no_outage() {
        let mut traffic = new(true);
        let outage = TargetFailureKind::Outage {
            patience: SECOND * 100,
        };
        for at in 1..20 {
            let kind = if at % 5 == 0 {
                TargetFailureKind::MessageFailed
            } else {
                outage
            };
            assert_eq!(fails(&mut traffic, kind, (at, at), None), None, "at {at}");
        }
    }

    #[test]
    fn an_outage_pauses_from_the_fifth_message_until_the_patience_is_over() {
        let mut traffic = new(true);
        let outage = TargetFailureKind::Outage {
            patience: SECOND * 100,
        };
        let times = [1, 2, 3, 4, 5, 6, 7, 9, 13, 21, 100, 105];
        let pauses =
            times.map(|at| fails(&mut traffic, outage, (at, at), None).map_or(0, |it| it.as_millis()));
        assert_eq!(
            pauses,
            [0, 0, 0, 0, 500, 1_000, 2_000, 4_000, 8_000, 15_000, 5_000, 0]
        );
        assert_eq!(traffic.window(), MOST);
    }

    #[test]
    fn a_new_run_begins_without_the_pauses_of_the_one_that_it_replaces() {
        let (state, refused) = (SharedState::default(), TargetFailureKind::Refused);
        let mut earlier = Traffic::new(MOST, true, state.clone(), Duration::ZERO);
        fails(&mut earlier, refused, (1, 1), Some(SECOND * 30));
        let mut new = Traffic::new(MOST, true, state, SECOND * 5);
        fails(&mut earlier, refused, (1, 6), Some(SECOND * 30));
        assert_eq!(paused_until(&new, SECOND * 6), None);
        fails(&mut new, refused, (6, 7), Some(SECOND * 30));
        assert_eq!(paused_until(&new, SECOND * 7), Some(SECOND * 37));
    }
}
