//! When a message is tried, and what its answer says about the endpoint. No input, no output.
//!
//! A failure alone does not tell a bad message from a bad endpoint. Other stories do, so a message
//! that has not failed is always tried at once. That is no more load than a healthy endpoint gets.
//!
//! | the endpoint is | because | a message that has failed |
//! |---|---|---|
//! | active | it has taken a message | is retried after its back-off |
//! | paused | five messages failed, and it has taken none since | waits, except for a probe now and then |
//! | throttled | it has asked to wait | waits, as do all others |
//! | gone | it has answered 410 | waits for an operator, as do all others |
//!
//! A message is *bad* if it fails again although the endpoint has taken a later one. Its failures
//! say nothing about the endpoint. The queue hands out the oldest message first, so retries get only
//! a quarter of the time of the requests that may run side by side.
//!
//! `crates/api/tests/routes/push/simulation.rs` holds all this to the promises of `docs/push.md`.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use storybus_protocol::id::MessageId;
use storybus_protocol::push::{LastAnswer, PushState, PushStatus};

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
/// So many messages must fail before the endpoint pauses. One fewer can become dead letters.
const FAILURES_TO_PAUSE: u32 = 5;
const FIRST_BACKOFF: Duration = seconds(1);
const LONGEST_BACKOFF: Duration = seconds(300);
/// The time between two probes of a paused endpoint grows from the first to the second.
const PROBES: (Duration, Duration) = (seconds(1), seconds(10));
/// Probes may all hit bad messages, so each message is also tried after a time in this range.
const OVERDUE: (Duration, Duration) = (seconds(30), seconds(900));
/// The first and the longest wait after a 429 without `Retry-After`.
const RATE_LIMIT: (Duration, Duration) = (seconds(5), seconds(60));
const LONGEST_RETRY_AFTER: Duration = seconds(3600);
/// A `Retry-After` that may be about one message holds back the others for at most the first of these
/// times within the second.
const DOUBTFUL_HOLD: (Duration, Duration) = (seconds(30), seconds(120));
/// A request of this length ties up what the endpoints share.
const SLOW: Duration = seconds(5);

/// Makes a time shorter by a random part.
pub type Jitter<'a> = &'a (dyn Fn(Duration) -> Duration + Sync);

fn doubled(first: Duration, times: u32, longest: Duration) -> Duration {
    first.saturating_mul(2_u32.saturating_pow(times)).min(longest)
}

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
    /// Those that count towards the dead letters.
    rejected: u32,
    /// The status of the last rejection.
    pub status: u16,
    /// The status of the last answer, whatever it meant.
    pub(super) last_status: Option<u16>,
    is_bad: bool,
    /// When the last one began.
    pub(super) began: Option<Millis>,
    took: Duration,
    /// When its back-off and its `Retry-After` are over.
    pub(super) due: Option<Millis>,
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
    /// When the latest request began that delivered a message.
    delivered_at: Option<Millis>,
    /// Requests that failed in a row.
    failures: u32,
    /// When the first of them ended.
    pub(crate) failing_since: Option<Millis>,
    /// Messages that failed for the first time, in requests that began after `delivered_at`.
    failed_messages: u32,
    paused_since: Option<Millis>,
    /// When the last pause ended.
    pub(super) recovered_at: Option<Millis>,
    /// Messages that got a 429 and may be good. One can be a bad message, two are a rate limit.
    rate_limited: u32,
    /// How often the rate limit has held everything back since the last delivery.
    holds: u32,
    held_until: Option<Millis>,
    /// When the time of [`DOUBTFUL_HOLD`] began.
    doubted_at: Option<Millis>,
    gone: bool,
    /// How many requests may run at a time, while a rate limit makes them fewer.
    window: Option<usize>,
    /// Whether the last request was slow.
    pub(super) is_slow: bool,
    /// About how many stories wait for a retry.
    pub(super) waiting: u32,
    pub(crate) last: Option<LastAnswer>,
    last_failure: Option<LastAnswer>,
    /// When the message of the last request is due again.
    retry_at: Option<Millis>,
}

impl EndpointState {
    /// How long no message at all may be sent.
    pub(super) fn closed_for(&self, now: Millis) -> Option<Duration> {
        let held = self.held_until.filter(|until| now < *until);
        (self.gone.then_some(LONGEST_REST)).or(held.map(|until| now.until(until)))
    }

    /// How many requests may run at a time, of the most that the settings allow.
    #[must_use]
    pub fn at_once(&self, most: usize) -> usize {
        self.window.unwrap_or(most).clamp(1, most.max(1))
    }

    /// Takes over what was stored, but keeps a later delivery: not each one is stored.
    pub(super) fn refresh(&mut self, stored: Self) {
        let delivered_at = self.delivered_at.max(stored.delivered_at);
        *self = Self {
            delivered_at,
            ..stored
        };
    }

    /// Whether this attempt changes nothing that another pusher or an operator has to know soon.
    pub(super) fn is_routine(&self, attempt: &FinishedAttempt) -> bool {
        attempt.reply.outcome() == Outcome::Delivered
            && (self.failures, self.window) == (0, None)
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
        let failed_in_outage = self.paused_since.is_some() || self.recovered_at > earlier.began;
        if earlier.rejected >= limits.max_rejections && (earlier.is_bad || !failed_in_outage) {
            return Step::DeadLetter;
        }
        let turn = earlier.took * 4 / limits.lanes.max(1);
        let retry = |probe| Step::Retry { turn, probe };
        let Some(since) = self.paused_since else {
            // It may have failed only because the endpoint was away, and then its story must not wait.
            let has_second_chance = !earlier.is_bad && self.has_worked_since(earlier);
            return if has_second_chance {
                Step::Send
            } else {
                retry(None)
            };
        };
        let began = earlier.began.unwrap_or(since);
        if began.until(now) >= since.until(began).clamp(OVERDUE.0, OVERDUE.1) {
            retry(None)
        } else if earlier.is_bad {
            Step::Wait(Self::until_next_turn(jitter))
        } else {
            retry(Some((since.until(now) / 30).clamp(PROBES.0, PROBES.1)))
        }
    }

    /// A request that ended later may have begun before an outage, so their beginnings are compared.
    fn has_worked_since(&self, earlier: &Failures) -> bool {
        self.delivered_at.is_some() && self.delivered_at >= earlier.began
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
            self.delivered(attempt, limits);
            self.waiting = self.waiting.saturating_sub(earlier.is_some().into());
            return None;
        }
        let failures = self.failed(attempt, earlier, limits, jitter);
        self.last_failure.clone_from(&self.last);
        self.retry_at = failures.due;
        Some(failures)
    }

    fn delivered(&mut self, attempt: &FinishedAttempt, limits: Limits) {
        self.delivered_at = self.delivered_at.max(Some(attempt.began));
        (self.failures, self.failing_since, self.retry_at) = (0, None, None);
        // A slow request from before the pause says nothing about the present.
        if self.paused_since.is_none_or(|since| attempt.began >= since) {
            self.failed_messages = 0;
            self.recovered_at = self
                .paused_since
                .take()
                .map(|_| attempt.began)
                .or(self.recovered_at);
        }
        if self.closed_for(attempt.ended).is_none() {
            (self.rate_limited, self.holds) = (0, 0);
            self.window = self
                .window
                .map(|window| window + 1)
                .filter(|window| *window < limits.at_once);
        }
    }

    fn failed(
        &mut self,
        attempt: &FinishedAttempt,
        earlier: Option<&Failures>,
        limits: Limits,
        jitter: Jitter<'_>,
    ) -> Failures {
        let (now, outcome) = (attempt.ended, attempt.reply.outcome());
        let mut failures = earlier.cloned().unwrap_or_default();
        let had_second_chance = earlier.is_some_and(|earlier| self.has_worked_since(earlier));
        let may_be_good = earlier.is_none() || (had_second_chance && !failures.is_bad);
        // What fails during a pause is the endpoint's fault.
        let counts = earlier.is_none() || self.paused_since.is_none();
        self.failures = self.failures.saturating_add(1);
        self.failing_since.get_or_insert(now);
        if earlier.is_none() {
            self.waiting = self.waiting.saturating_add(1);
            if Some(attempt.began) > self.delivered_at {
                self.failed_messages = self.failed_messages.saturating_add(1);
            }
            if self.failed_messages >= FAILURES_TO_PAUSE {
                self.paused_since.get_or_insert(now);
            }
        }

        failures.is_bad |= had_second_chance && counts;
        let longest = if failures.is_bad && counts {
            LONGEST_BACKOFF
        } else {
            SHORT_REST
        };
        let asked = attempt
            .reply
            .retry_after()
            .map(|wait| wait.clamp(FIRST_BACKOFF, LONGEST_RETRY_AFTER));
        let mut wait = jitter(doubled(FIRST_BACKOFF, failures.all, longest)).max(asked.unwrap_or_default());
        failures.all = failures.all.saturating_add(counts.into());
        match outcome {
            Outcome::Rejected if counts => {
                failures.rejected = failures.rejected.saturating_add(1);
                failures.status = attempt.reply.status().unwrap_or_default();
                // It becomes a dead letter when it comes again: by then the requests beside it have ended.
                if failures.rejected >= limits.max_rejections {
                    wait = FIRST_BACKOFF;
                }
            }
            Outcome::Throttled if may_be_good => {
                let asked = asked.unwrap_or_else(|| jitter(doubled(RATE_LIMIT.0, self.holds, RATE_LIMIT.1)));
                self.hold(attempt, asked, limits);
            }
            Outcome::Gone => self.gone = true,
            _ => {}
        }
        Failures {
            last_status: attempt.reply.status(),
            began: Some(attempt.began),
            took: attempt.began.until(now),
            due: Some(now.plus(wait)),
            ..failures
        }
    }

    /// Holds back all messages, because the endpoint has asked for that.
    fn hold(&mut self, attempt: &FinishedAttempt, asked: Duration, limits: Limits) {
        let (now, mut until) = (attempt.ended, attempt.ended.plus(asked));
        let is_429 = attempt.reply.status() == Some(429);
        self.rate_limited = self.rate_limited.saturating_add(is_429.into());
        if is_429 && self.rate_limited >= 2 {
            if self.rate_limited == 2 || self.closed_for(now).is_none() {
                self.holds = self.holds.saturating_add(1);
                self.window = Some((self.at_once(limits.at_once) / 2).max(1));
            }
        } else {
            let since = self.doubted_at.filter(|since| since.until(now) < DOUBTFUL_HOLD.1);
            until = until.min(self.doubted_at.insert(since.unwrap_or(now)).plus(DOUBTFUL_HOLD.0));
        }
        self.held_until = self.held_until.max(Some(until));
    }

    /// A message that had failed has become a dead letter.
    pub(super) fn gave_up(&mut self, message_id: MessageId) {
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
            _ if self.closed_for(now).is_some() => (PushState::Throttled, self.held_until),
            at if self.paused_since.is_some() => (PushState::Paused, at),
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
        }
    }
}
