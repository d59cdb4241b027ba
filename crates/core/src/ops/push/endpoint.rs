//! When a message is sent to an endpoint. No input, no output.
//!
//! The [`CircuitBreaker`] tells bad messages from outages, and the [`Throttle`] obeys an endpoint that asks
//! to wait. This module adds the times. A message that has not failed is tried at once: that is no
//! more load than a healthy endpoint gets. The queue hands out the oldest message first, so retries
//! get only a quarter of the time of the requests that may run side by side.
//!
//! `crates/api/tests/routes/push/simulation.rs` holds all this to the promises of `docs/push.md`.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use storybus_protocol::breaker::{CircuitBreaker, FailureKind, FailureRecord, NextAttempt};
use storybus_protocol::id::MessageId;
use storybus_protocol::push::{LastAnswer, PushState, PushStatus};

use super::throttle::{Jitter, Throttle, doubled};
use crate::domain::time::Millis;
use crate::domain::webhook::{Outcome, Reply};

const fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

/// The longest time that a waiting message is hidden. So late an operator's change reaches it.
pub(super) const LONGEST_REST: Duration = seconds(60);
/// The same for a message that may be good, and so has to come soon after an outage.
const SHORT_REST: Duration = seconds(20);
/// What each waiting story adds to the rest of all, so that looking at them leaves time for others.
const REST_PER_STORY: Duration = Duration::from_millis(5);
const LONGEST_CROWDED_REST: Duration = seconds(900);
/// After so many failures between deliveries of others, a message's back-off grows to the longest.
const EVIDENCE_TO_SLOW_DOWN: u32 = 20;
const FIRST_BACKOFF: Duration = seconds(1);
const LONGEST_BACKOFF: Duration = seconds(300);
/// Probes may all hit bad messages, so each message is also tried after a time in this range.
const OVERDUE: (Duration, Duration) = (seconds(30), seconds(900));
const LONGEST_RETRY_AFTER: Duration = seconds(3600);
/// A request of this length ties up what the endpoints share.
const SLOW: Duration = seconds(5);
/// How many of the oldest messages that fail are remembered. When one arrives, another is still known.
const FAILING_KEPT: usize = 3;
/// A message that is due and has not failed again for so long has left the queue, such as by a purge.
const FAILING_FORGOTTEN: Duration = seconds(180);

/// What the consumer's settings and the deployment allow.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// After so many rejections a message becomes a dead letter.
    pub max_rejections: u32,
    /// The most requests at a time of one pusher.
    pub at_once: usize,
    /// How many slow requests stop all pushing for the consumer.
    pub lanes: u32,
}

/// A request that has ended.
pub struct FinishedAttempt {
    /// The message that was sent.
    pub message_id: MessageId,
    /// When the request began.
    pub began: Millis,
    /// When it ended.
    pub ended: Millis,
    /// How it ended.
    pub reply: Reply,
}

/// The failed attempts at one message.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Failures {
    /// Those that lengthen its back-off.
    all: u32,
    record: FailureRecord,
    /// The status of the last rejection.
    pub status: u16,
    /// The status of the last answer, whatever it meant.
    pub(super) last_status: Option<u16>,
    #[serde(alias = "is_bad")]
    had_second_chance: bool,
    /// How many came after its last second chance. That attempt may itself have begun during an outage.
    after_second_chance: u32,
    /// When the last one began.
    pub(super) began: Option<Millis>,
    took: Duration,
    /// When its back-off and its `Retry-After` are over.
    pub(super) due: Option<Millis>,
    /// Whether its `Retry-After` is longer than its back-off.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    was_asked_to_wait: bool,
}

impl Failures {
    /// How many there were, without probes.
    pub fn count(&self) -> u32 {
        self.all
    }

    /// The end of its `Retry-After`, while only that keeps it from being sent.
    #[must_use]
    pub fn retry_after(&self, now: Millis) -> Option<Millis> {
        self.due.filter(|due| self.was_asked_to_wait && now < *due)
    }
}

/// A message that has failed and is still in the queue.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct FailingMessage {
    id: MessageId,
    enqueued_at: Millis,
    /// It fails again before this time, or else it is gone.
    until: Millis,
}

/// How long a message had been in the queue when it was first sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueWait {
    /// When it came into the queue.
    pub enqueued_at: Millis,
    /// When its first request began.
    pub sent_at: Millis,
}

/// What to do with a message that the queue has handed out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// Send it now.
    Send,
    /// Send it if it is the turn of a retry, and otherwise wait.
    Retry {
        /// How long the next retry must then wait.
        turn: Duration,
        /// If it is a probe, how long the next probe must wait.
        probe: Option<Duration>,
    },
    /// Ask again after this time.
    Wait(Duration),
    /// Move it to the dead letters.
    DeadLetter,
}

/// What is known of an endpoint since its settings last changed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct EndpointState {
    #[serde(flatten)]
    pub(super) breaker: CircuitBreaker,
    #[serde(flatten)]
    throttle: Throttle,
    /// When a message was last delivered that had used its second chance. All others then get a new one.
    misjudged_at: Option<Millis>,
    /// Requests that failed in a row.
    failures: u32,
    /// When the first of them ended.
    pub failing_since: Option<Millis>,
    gone: bool,
    /// Whether the last request was slow.
    pub(super) is_slow: bool,
    /// About how many stories wait for a retry.
    pub(super) waiting: u32,
    /// The result of the last request.
    pub last: Option<LastAnswer>,
    last_failure: Option<LastAnswer>,
    /// When the message of the last request is due again.
    retry_at: Option<Millis>,
    /// The oldest first. The deliveries of other stories do not clear it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    failing: Vec<FailingMessage>,
    /// The wait of the last message that had not failed before.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_wait: Option<QueueWait>,
}

impl EndpointState {
    /// How long no message at all may be sent.
    pub(super) fn closed_for(&self, now: Millis) -> Option<Duration> {
        let held = self.throttle.held_until(now);
        (self.gone.then_some(LONGEST_REST)).or(held.map(|until| now.until(until)))
    }

    /// How many requests may run at a time, of the most that the settings allow.
    #[must_use]
    pub fn at_once(&self, most: usize) -> usize {
        self.throttle.at_once(most)
    }

    /// Takes over what was stored, but keeps a later delivery: not each one is stored.
    pub(super) fn refresh(&mut self, stored: Self) {
        let known = std::mem::replace(self, stored);
        self.breaker.merge_deliveries(&known.breaker);
    }

    /// Whether this attempt changes nothing that another pusher or an operator has to know soon.
    pub(super) fn is_routine(&self, attempt: &FinishedAttempt) -> bool {
        attempt.reply.outcome() == Outcome::Delivered
            && (self.failures, self.throttle.window, self.breaker.paused_since()) == (0, None, None)
            && self.is_slow == (attempt.began.until(attempt.ended) >= SLOW)
            && self.last.as_ref().map(|last| last.status) == Some(attempt.reply.status())
    }

    /// How long a message is hidden that has to wait for this long.
    pub(super) fn rest(&self, wait: Duration) -> Duration {
        let crowded = REST_PER_STORY.saturating_mul(self.waiting);
        wait.min(LONGEST_REST).max(crowded.min(LONGEST_CROWDED_REST))
    }

    /// How long a retry waits whose turn it is not.
    pub(super) fn until_next_turn(jitter: Jitter<'_>) -> Duration {
        jitter(SHORT_REST)
    }

    /// What to do with a message.
    pub fn decide(
        &self,
        earlier: Option<&Failures>,
        limits: Limits,
        now: Millis,
        jitter: Jitter<'_>,
    ) -> Step {
        if let Some(wait) = self.closed_for(now) {
            return Step::Wait(wait);
        }
        let Some(earlier) = earlier else {
            return Step::Send;
        };
        if let Some(due) = earlier.due.filter(|due| now < *due) {
            return Step::Wait(now.until(due));
        }
        let turn = earlier.took * 4 / limits.lanes.max(1);
        let probe = match self
            .breaker
            .next_attempt(&earlier.record, limits.max_rejections, now)
        {
            NextAttempt::GiveUp => return Step::DeadLetter,
            _ if self.has_second_chance(earlier) => return Step::Send,
            NextAttempt::Try => None,
            NextAttempt::Probe if self.is_overdue(earlier, now) => None,
            // Probes are for the messages that may be good.
            NextAttempt::Probe if earlier.record.evidence() >= EVIDENCE_TO_SLOW_DOWN => {
                return Step::Wait(Self::until_next_turn(jitter));
            }
            NextAttempt::Probe => self.breaker.probe_interval(now),
        };
        Step::Retry { turn, probe }
    }

    /// It may have failed only because the endpoint was away, and then its story must not wait for a turn.
    fn has_second_chance(&self, earlier: &Failures) -> bool {
        self.breaker.delivered_at() >= earlier.began
            && (!earlier.had_second_chance || self.misjudged_at >= earlier.began)
    }

    fn is_overdue(&self, earlier: &Failures, now: Millis) -> bool {
        let times = self.breaker.paused_since().zip(earlier.began);
        times.is_some_and(|(paused, began)| {
            began.until(now) >= paused.until(began).clamp(OVERDUE.0, OVERDUE.1)
        })
    }

    /// Notes an attempt. If its message stays in the queue, returns what to remember of it.
    pub fn note(
        &mut self,
        attempt: &FinishedAttempt,
        earlier: Option<&Failures>,
        limits: Limits,
        jitter: Jitter<'_>,
    ) -> Option<Failures> {
        self.is_slow = attempt.began.until(attempt.ended) >= SLOW;
        self.last = Some(LastAnswer {
            at: attempt.ended,
            message_id: attempt.message_id,
            status: attempt.reply.status(),
            error: attempt.reply.error().map(str::to_owned),
        });
        if attempt.reply.outcome() == Outcome::Delivered {
            self.delivered(attempt, earlier.unwrap_or(&Failures::default()), limits);
            self.waiting = self.waiting.saturating_sub(earlier.is_some().into());
            return None;
        }
        let failures = self.failed(attempt, earlier, limits, jitter);
        self.last_failure.clone_from(&self.last);
        self.retry_at = failures.due;
        Some(failures)
    }

    fn delivered(&mut self, attempt: &FinishedAttempt, earlier: &Failures, limits: Limits) {
        self.breaker
            .delivered(&earlier.record, attempt.began, attempt.ended);
        self.throttle.delivered(limits.at_once, attempt.ended);
        (self.failures, self.failing_since, self.retry_at) = (0, None, None);
        if earlier.had_second_chance {
            self.misjudged_at = Some(attempt.ended);
        }
    }

    fn failed(
        &mut self,
        attempt: &FinishedAttempt,
        earlier: Option<&Failures>,
        limits: Limits,
        jitter: Jitter<'_>,
    ) -> Failures {
        let (now, reply) = (attempt.ended, &attempt.reply);
        let mut failures = earlier.cloned().unwrap_or_default();
        let was_second_chance = earlier.is_some_and(|earlier| self.has_second_chance(earlier));
        let next =
            |breaker: &CircuitBreaker, record: &_| breaker.next_attempt(record, limits.max_rejections, now);
        let was_probe = next(&self.breaker, &failures.record) == NextAttempt::Probe;
        self.failures = self.failures.saturating_add(1);
        self.failing_since.get_or_insert(now);
        self.waiting = self.waiting.saturating_add(earlier.is_none().into());

        let asked = reply
            .retry_after()
            .map(|wait| wait.clamp(FIRST_BACKOFF, LONGEST_RETRY_AFTER));
        let mut kind = FailureKind::Unavailable;
        match reply.outcome() {
            Outcome::Rejected => {
                (kind, failures.status) = (FailureKind::Rejected, reply.status().unwrap_or_default())
            }
            Outcome::Throttled if earlier.is_none() || was_second_chance => {
                self.throttle
                    .hold(reply.status() == Some(429), asked, limits.at_once, now, jitter);
            }
            Outcome::Gone => self.gone = true,
            _ => {}
        }
        self.breaker.failed(&mut failures.record, kind, now);

        let doublings = failures.record.evidence().saturating_sub(EVIDENCE_TO_SLOW_DOWN);
        let longest = doubled(SHORT_REST, doublings, LONGEST_BACKOFF);
        let wait = match next(&self.breaker, &failures.record) {
            // It becomes a dead letter when it comes again: by then the requests beside it have ended.
            NextAttempt::GiveUp => FIRST_BACKOFF,
            _ => jitter(doubled(FIRST_BACKOFF, failures.all, longest)).max(asked.unwrap_or_default()),
        };
        Failures {
            all: failures.all.saturating_add((!was_probe).into()),
            had_second_chance: failures.had_second_chance || was_second_chance,
            after_second_chance: match failures.had_second_chance && !was_second_chance {
                true => failures.after_second_chance.saturating_add(1),
                false => 0,
            },
            last_status: reply.status(),
            began: Some(attempt.began),
            took: attempt.began.until(now),
            due: Some(now.plus(wait)),
            was_asked_to_wait: asked == Some(wait),
            ..failures
        }
    }

    /// Notes whether the message of an attempt stays in the queue, with these failures.
    pub(super) fn note_message(
        &mut self,
        attempt: &FinishedAttempt,
        enqueued_at: Millis,
        failures: Option<&Failures>,
    ) {
        self.failing
            .retain(|message| message.id != attempt.message_id && attempt.ended < message.until);
        let Some(due) = failures.and_then(|failures| failures.due) else {
            return;
        };
        self.failing.push(FailingMessage {
            id: attempt.message_id,
            enqueued_at,
            until: due.plus(self.rest(Duration::ZERO) + FAILING_FORGOTTEN),
        });
        self.failing.sort_by_key(|message| message.enqueued_at);
        self.failing.truncate(FAILING_KEPT);
    }

    /// The oldest messages that have failed, each with the time when it came into the queue.
    pub fn failing(&self, now: Millis) -> impl Iterator<Item = (MessageId, Millis)> {
        let present = self.failing.iter().filter(move |message| now < message.until);
        present.map(|message| (message.id, message.enqueued_at))
    }

    /// The first of [`failing`](Self::failing).
    pub fn oldest_failing(&self, now: Millis) -> Option<(MessageId, Millis)> {
        self.failing(now).next()
    }

    /// The last delivery that was stored.
    #[must_use]
    pub fn delivered_at(&self) -> Option<Millis> {
        self.breaker.delivered_at()
    }

    /// The state after an operator has ended all waits. It keeps the last failure, which only operators read.
    pub(super) fn restarted(self) -> Option<Self> {
        Some(Self {
            last_failure: Some(self.last_failure?),
            ..Self::default()
        })
    }

    /// The last delivery, if one came after a message's first failure and the endpoint is not paused.
    pub fn delivered_since_first(&self, failures: &Failures) -> Option<Millis> {
        let is_later = |at: &Millis| failures.had_second_chance || Some(*at) >= failures.began;
        let is_up = self.breaker.paused_since().is_none();
        self.breaker.delivered_at().filter(|at| is_up && is_later(at))
    }

    /// Whether a message has failed again after a delivery of another, and not for a rate limit.
    pub fn has_failed_while_up(&self, failures: &Failures) -> bool {
        failures.after_second_chance > 0
            && !self.has_second_chance(failures)
            && failures.last_status != Some(429)
    }

    /// A message that had failed has become a dead letter.
    pub(super) fn gave_up(&mut self, message_id: MessageId) {
        self.failing.retain(|message| message.id != message_id);
        self.waiting = self.waiting.saturating_sub(1);
        if self
            .last
            .as_ref()
            .is_some_and(|last| last.message_id == message_id)
        {
            self.retry_at = None;
        }
    }

    /// What operators see.
    pub(super) fn status(&self, now: Millis) -> PushStatus {
        let (state, next_attempt_at) = match self.retry_at {
            _ if self.gone => (PushState::Gone, None),
            _ if self.closed_for(now).is_some() => (PushState::Throttled, self.throttle.held_until(now)),
            at if self.breaker.paused_since().is_some() => (PushState::Paused, at),
            Some(at) => (PushState::Retrying, Some(at)),
            None => (PushState::Active, None),
        };
        PushStatus {
            state,
            failures: self.failures,
            last_answer: self.last.clone(),
            last_failure: self.last_failure.clone(),
            next_attempt_at: next_attempt_at.filter(|at| now < *at),
            switched_off: false,
            concurrency_limit: None,
        }
    }
}
