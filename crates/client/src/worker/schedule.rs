//! Decides when the loop receives and handles, and what becomes of messages whose handler has failed.
//!
//! The bus counts every receive against a message, whatever ends it. So the loop saves receives
//! while everything fails, and separates messages that may have crashed a process together. Such a
//! message is a *suspect*: it has used over half its receives, and has not failed in this process.
//!
//! | state   | begins with                       | ends with                                    |
//! |---------|-----------------------------------|----------------------------------------------|
//! | failing | five failures in a row            | a success                                    |
//! | paused  | four rejections without a success | a success                                    |
//! | careful | a suspect's last receive          | 30 s, or more suspects than one crash leaves |
//!
//! | situation                         | rule                                                   |
//! |-----------------------------------|--------------------------------------------------------|
//! | a receive did not have to wait    | open one more; after any other, keep only one          |
//! | a handler fails                   | return the story with a delay; last receive: reject    |
//! | failing                           | keep messages back from their last receive             |
//! | failing                           | release one at a time, and do not wait at the queue    |
//! | paused                            | release and reject none; retry one from time to time   |
//! | no room to keep a message         | postpone it until a success                            |
//! | a suspect has receives left       | spread: give it a visibility timeout of its own        |
//! | careful                           | one receive; none while that suspect runs              |

use std::collections::VecDeque;
use std::time::Duration;

use storybus_protocol::time::Millis;

use super::held::{DeliveryKey, HeldMessage, RECALLABLE, Settlement, key_of, max_receives_of};
use super::receiving::ReceivePace;
use super::settings::WorkerSettings;
use crate::consumer::Message;

/// Without a success, so many messages are rejected, and so many failures in a row mean nothing.
const TOLERATED: usize = 4;
const MOST_KEPT: usize = 1000;
const MOST_KEPT_BYTES: usize = 32_000_000;
const MOST_POSTPONED: usize = 50_000;
const MOST_REMEMBERED: usize = 10_000;
const MOST_HANDLES: usize = 10;
/// Suspects are spread over so many times, a third of the visibility timeout apart.
const OFFSETS: u8 = 16;
/// So many suspects may still meet at their last receive, because a restart has taken long.
const LEFT_TOGETHER: usize = 4;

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
    /// The handles of messages that were returned for a long time, each with the end of its use.
    postponed: VecDeque<(String, Millis)>,
    /// The usual delay of those messages.
    recall_delay: Duration,
    failed_here: VecDeque<DeliveryKey>,
    probe_at: Millis,
    last_offset: u8,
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
        self.ready.retain(|held| !held.is_lost());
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
        message: Option<Message>,
        began: Millis,
        settings: WorkerSettings,
        now: Millis,
    ) {
        let has_message = message.is_some();
        if let Some(message) = message {
            let held = self.hold(message, settings, now);
            self.ready.push_back(held);
        }
        self.pace.note_end(began, has_message, now);
    }

    fn hold(&mut self, message: Message, settings: WorkerSettings, now: Millis) -> HeldMessage {
        let key = key_of(&message);
        let most = max_receives_of(&message);
        let is_worn = message.receive_count > (most / 2).max(1);
        let is_suspect = is_worn && !self.failed_here.contains(&key);
        let mut offset = Duration::ZERO;
        if is_suspect && message.receive_count >= most {
            let spreads = most.div_ceil(2).saturating_sub(1);
            let together =
                LEFT_TOGETHER + settings.concurrency / usize::from(OFFSETS).saturating_pow(spreads);
            self.pace
                .note_suspect(&key.message_id, together, settings.visibility, now);
        } else if is_suspect && settings.concurrency > 1 {
            self.last_offset = self.last_offset % OFFSETS + 1;
            offset = Duration::from_secs(
                settings
                    .visibility
                    .as_secs()
                    .div_ceil(3)
                    .saturating_mul(self.last_offset.into()),
            );
        }
        HeldMessage::new(message, settings.visibility, offset)
    }

    /// Whether a step can become due without an event.
    pub(super) fn has_timers(&self) -> bool {
        !self.kept.is_empty() || self.pace.is_isolating()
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
            self.failed_here.push_front(key_of(&held.message));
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
                self.recall_delay = delay;
                Some(Settlement::Postpone(held))
            }
        }
    }

    fn has_room(&self) -> bool {
        let sizes = self.kept.iter().map(|(held, _)| held.message.envelope().len());
        self.kept.len() < MOST_KEPT && sizes.sum::<usize>() < MOST_KEPT_BYTES
    }

    /// `postponed` is the handle of the message, if the settlement has postponed it.
    pub(super) fn settled(&mut self, postponed: Option<String>, took: Duration, now: Millis) {
        self.pace.note_round_trip(took);
        let until = now.plus(RECALLABLE.saturating_sub(took));
        self.postponed.extend(postponed.map(|handle| (handle, until)));
        self.postponed.truncate(MOST_POSTPONED);
    }

    /// A postponed message comes again by itself in the end, and then has another handle.
    fn next_recall(&mut self, delay: Duration, now: Millis) -> Option<Settlement> {
        let oldest_first = std::iter::from_fn(|| self.postponed.pop_front());
        let usable = oldest_first.filter_map(|(handle, until)| (now < until).then_some(handle));
        let handles: Vec<_> = usable.take(MOST_HANDLES).collect();
        (!handles.is_empty()).then_some(Settlement::Recall(handles, delay))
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
        spare
            .map(|held| held.into_nack(now))
            .or_else(|| self.next_recall(self.recall_delay, now))
    }

    /// At the end. A message that has failed at its last receive cannot come again, so it gets a reason.
    pub(super) fn into_settlements(mut self, now: Millis) -> Vec<Settlement> {
        let recalls: Vec<_> = std::iter::from_fn(|| self.next_recall(Duration::ZERO, now)).collect();
        let (spare, spent): (Vec<_>, _) = self
            .kept
            .into_iter()
            .partition(|(held, _)| held.receives_left() > 0);
        let returns = spare
            .into_iter()
            .map(|(held, _)| Settlement::Nack(held, Duration::ZERO));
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
