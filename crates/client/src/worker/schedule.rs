//! Decides when the loop receives and handles, and what becomes of messages whose handler has failed.
//!
//! The bus counts every receive against a message. So while everything fails, the loop keeps messages
//! back from their last receive, which a restart or another process may need.

use std::collections::VecDeque;
use std::time::Duration;

use storybus_protocol::time::Millis;

use super::held::{HeldMessage, Settlement};
use super::receiving::ReceivePace;
use super::settings::WorkerSettings;

/// Without a success, so many messages are rejected, and so many failures in a row mean nothing.
const TOLERATED: usize = 4;
const MOST_KEPT: usize = 1000;
const MOST_KEPT_BYTES: usize = 32_000_000;
const MOST_POSTPONED: usize = 50_000;
const MOST_REMEMBERED: usize = 10_000;
const MOST_HANDLES: usize = 10;

/// What the loop starts next.
pub(super) enum WorkerStep {
    Handle(Box<HeldMessage>),
    Receive { may_wait: bool },
    Wait,
}

#[derive(Default)]
pub(super) struct WorkerSchedule {
    pace: ReceivePace,
    is_stopping: bool,
    /// The messages that wait for a handler.
    ready: VecDeque<HeldMessage>,
    /// Both since the last success.
    failures: usize,
    rejections: usize,
    /// In the order of their last failures, with the reason for a dead letter.
    kept: VecDeque<(HeldMessage, String)>,
    /// The handles of messages that were returned for a long time, and their usual delay.
    postponed: (Vec<String>, Duration),
    failed_here: VecDeque<(String, Option<String>)>,
    probe_at: Millis,
}

impl WorkerSchedule {
    /// `running` counts the handlers, and `settling` the settlements of those that have just ended.
    pub(super) fn next_step(
        &mut self,
        running: usize,
        settling: usize,
        settings: WorkerSettings,
        now: Millis,
    ) -> WorkerStep {
        let limit = if self.is_stopping { 0 } else { self.pace.limit(now) };
        let open = self.pace.open_receives();
        if limit > 0 && open + self.ready.len() + running < settings.concurrency {
            if let Some(held) = self.next_retry(settings, now) {
                self.ready.push_back(held);
            } else if open < limit && (settling == 0 || !self.is_failing()) {
                self.pace.note_begin(now);
                let may_wait = !self.is_failing();
                return WorkerStep::Receive { may_wait };
            }
        }
        self.ready.retain(|held| !held.is_lost());
        // A crash of the next handler must not lose the acknowledgment of the last one.
        if (self.is_stopping || running + settling < settings.concurrency)
            && let Some(held) = self.ready.pop_front()
        {
            return WorkerStep::Handle(Box::new(held));
        }
        WorkerStep::Wait
    }

    /// From now on it only lets the received messages be handled.
    pub(super) fn stop(&mut self) {
        self.is_stopping = true;
    }

    pub(super) fn received(
        &mut self,
        held: Option<HeldMessage>,
        began: Millis,
        settings: WorkerSettings,
        now: Millis,
    ) {
        let is_foreign = held
            .as_ref()
            .is_some_and(|held| self.was_with_another_process(held));
        self.pace.note_end(began, held.is_some() && !is_foreign, now);
        if let Some(held) = held {
            // A failure in another process looks like a crash. So a message is suspected only at its last
            // receive, where another crash would make dead letters.
            if is_foreign && held.receives_left() == 0 {
                self.pace.isolate(held.id.clone(), settings.visibility, now);
            }
            self.ready.push_back(held);
        }
    }

    pub(super) fn handler_ended(&mut self, held: &HeldMessage) {
        self.pace.note_handled(&held.id);
    }

    fn is_failing(&self) -> bool {
        self.failures > TOLERATED
    }

    pub(super) fn is_paused(&self) -> bool {
        self.rejections >= TOLERATED && !self.kept.is_empty()
    }

    fn was_with_another_process(&self, held: &HeldMessage) -> bool {
        held.message.receive_count > 1 && !self.failed_here.contains(&held.key())
    }

    pub(super) fn succeeded(&mut self) {
        (self.failures, self.rejections) = (0, 0);
    }

    /// `None` if the loop keeps the message.
    pub(super) fn failed(
        &mut self,
        mut held: HeldMessage,
        reason: String,
        settings: WorkerSettings,
        now: Millis,
    ) -> Option<Settlement> {
        let delay = settings.delay_after(held.message.receive_count);
        if held.due_at.is_some() {
            self.probe_at = now.plus(settings.probe_interval());
        } else {
            held.due_at = Some(now.plus(delay));
            self.failed_here.push_front(held.key());
            self.failed_here.truncate(MOST_REMEMBERED);
        }
        self.failures = self.failures.saturating_add(1);
        match held.receives_left() {
            0 if self.rejections < TOLERATED || !self.has_room() => {
                self.rejections = self.rejections.saturating_add(1);
                Some(Settlement::Reject(held, reason))
            }
            left if left > 1 || (left == 1 && !self.is_failing()) => Some(held.into_nack(now)),
            _ if self.has_room() => {
                self.kept.push_back((held, reason));
                None
            }
            _ => {
                self.postponed.1 = delay;
                Some(Settlement::Postpone(held))
            }
        }
    }

    fn has_room(&self) -> bool {
        let sizes = self.kept.iter().map(|(held, _)| held.message.envelope().len());
        self.kept.len() < MOST_KEPT && sizes.sum::<usize>() < MOST_KEPT_BYTES
    }

    /// `postponed` is the handle of the message, if the settlement has postponed it.
    pub(super) fn settled(&mut self, postponed: Option<String>, took: Duration) {
        self.pace.note_round_trip(took);
        self.postponed.0.extend(postponed);
        self.postponed.0.truncate(MOST_POSTPONED);
    }

    /// In a pause, from time to time, the kept message that failed longest ago. Otherwise one that has
    /// used its last receive.
    fn next_retry(&mut self, settings: WorkerSettings, now: Millis) -> Option<HeldMessage> {
        self.kept.retain(|(held, _)| !held.is_lost());
        if !self.is_paused() {
            return self.take(|held| held.receives_left() == 0);
        }
        if now < self.probe_at {
            return None;
        }
        self.probe_at = now.plus(settings.probe_interval());
        self.take(|_| true)
    }

    /// Before a pause, a kept message whose last receive is due.
    pub(super) fn next_release(&mut self, now: Millis) -> Option<Settlement> {
        let is_paused = self.is_paused();
        let due = self.take(|held| !is_paused && held.receives_left() > 0 && held.due_at <= Some(now));
        due.map(|held| held.into_nack(now))
    }

    /// After a success, what goes back to the bus for the rest of its delay.
    pub(super) fn next_return(&mut self, now: Millis) -> Option<Settlement> {
        if self.is_failing() {
            return None;
        }
        let spare = self.take(|held| held.receives_left() > 0);
        spare.map(|held| held.into_nack(now)).or_else(|| {
            let (handles, delay) = &mut self.postponed;
            let last = handles.split_off(handles.len().saturating_sub(MOST_HANDLES));
            (!last.is_empty()).then_some(Settlement::Recall(last, *delay))
        })
    }

    /// At the end. A message that has failed at its last receive cannot come again, so it gets a reason.
    pub(super) fn into_settlements(self) -> Vec<Settlement> {
        let (spare, spent): (Vec<_>, _) = self
            .kept
            .into_iter()
            .partition(|(held, _)| held.receives_left() > 0);
        let returns = spare
            .into_iter()
            .map(|(held, _)| Settlement::Nack(held, Duration::ZERO));
        let portions = self.postponed.0.chunks(MOST_HANDLES);
        let recalls = portions.map(|handles| Settlement::Recall(handles.to_vec(), Duration::ZERO));
        let rejections = spent
            .into_iter()
            .map(|(held, reason)| Settlement::Reject(held, reason));
        returns.chain(recalls).chain(rejections).collect()
    }

    fn take(&mut self, is_wanted: impl Fn(&HeldMessage) -> bool) -> Option<HeldMessage> {
        let place = self.kept.iter().position(|(held, _)| is_wanted(held))?;
        self.kept.remove(place).map(|(held, _)| held)
    }
}
