//! When an endpoint and a message are tried again. No input, no output.
//!
//! A failed message waits for its own back-off, and only its story waits with it. The whole endpoint
//! pauses when it asks for that, or when many requests in a row fail.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use storybus_protocol::id::MessageId;
use storybus_protocol::push::{LastAnswer, PushState, PushStatus};

use crate::domain::time::Millis;
use crate::domain::webhook::{Outcome, Reply};

/// The most requests at a time from one pusher to its endpoint.
const MOST_AT_ONCE: usize = 16;
/// After so many failures in a row the endpoint pauses.
const FAILURES_TO_PAUSE: u32 = 5;
/// The first and the longest back-off of a message.
const MESSAGE_BACKOFF: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(300));
/// The first and the longest pause of an endpoint.
const ENDPOINT_PAUSE: (Duration, Duration) = (Duration::from_secs(5), Duration::from_secs(60));
/// The longest `Retry-After` that is obeyed.
const LONGEST_RETRY_AFTER: Duration = Duration::from_secs(3600);

/// Makes a time shorter by a random part.
pub(super) type Jitter<'a> = &'a (dyn Fn(Duration) -> Duration + Sync);

fn doubled((first, longest): (Duration, Duration), times: u32) -> Duration {
    first.saturating_mul(2_u32.saturating_pow(times)).min(longest)
}

/// The attempts at one message that did not deliver it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Attempts {
    pub(super) all: u32,
    pub(super) rejected: u32,
}

/// What is known of an endpoint.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Pace {
    /// Requests that failed in a row.
    failures: u32,
    /// When the first of them ended.
    pub(crate) failing_since: Option<Millis>,
    /// Pauses since the endpoint last worked.
    pauses: u32,
    /// Until when nothing is sent, and why.
    pause: Option<(Millis, PushState)>,
    pub(super) gone: bool,
    /// How many requests may run at a time, if fewer than [`MOST_AT_ONCE`].
    window: Option<usize>,
    pub(crate) last: Option<LastAnswer>,
    last_failure: Option<LastAnswer>,
    /// When the message of the last request is due again.
    retry_at: Option<Millis>,
}

impl Pace {
    /// How long the endpoint still pauses.
    pub(super) fn paused_for(&self, now: Millis) -> Option<Duration> {
        let (until, _) = self.pause?;
        (now < until).then(|| now.until(until))
    }

    /// After a pause there is one request at a time, and one more with each success.
    pub(super) fn at_once(&self) -> usize {
        self.window.unwrap_or(MOST_AT_ONCE).max(1)
    }

    /// Notes a reply, after `earlier` attempts at the same message. Returns the message's back-off.
    pub(super) fn note(
        &mut self,
        message_id: MessageId,
        reply: &Reply,
        earlier: u32,
        now: Millis,
        jitter: Jitter<'_>,
    ) -> Duration {
        let (status, retry_after, error) = match reply {
            Reply::Answered { status, retry_after } => (Some(*status), *retry_after, None),
            Reply::Silent(why) => (None, None, Some(why.clone())),
        };
        self.last = Some(LastAnswer {
            at: now,
            message_id,
            status,
            error,
        });
        let outcome = reply.outcome();
        if outcome != Outcome::Delivered {
            self.last_failure.clone_from(&self.last);
        }
        if matches!(outcome, Outcome::Delivered | Outcome::Rejected) {
            (self.failures, self.failing_since, self.pauses) = (0, None, 0);
            self.window = Some(self.at_once() + 1).filter(|window| *window < MOST_AT_ONCE);
        } else {
            self.failures = self.failures.saturating_add(1);
            self.failing_since.get_or_insert(now);
        }
        let mut backoff = jitter(doubled(MESSAGE_BACKOFF, earlier));
        let own_pause = jitter(doubled(ENDPOINT_PAUSE, self.pauses));
        match outcome {
            Outcome::Gone => self.gone = true,
            Outcome::Throttled => {
                let asked = retry_after.map(|wait| wait.clamp(MESSAGE_BACKOFF.0, LONGEST_RETRY_AFTER));
                self.begin_pause(now, asked.unwrap_or(own_pause), PushState::Throttled);
                // The pause holds it back, and an operator can end the pause.
                backoff = backoff.min(self.paused_for(now).unwrap_or_default());
            }
            // Only a message's first failure can pause the endpoint. Otherwise a few messages that
            // always fail would hold up all other stories.
            Outcome::Failed if earlier == 0 && self.failures >= FAILURES_TO_PAUSE => {
                if self.paused_for(now).is_none() {
                    self.begin_pause(now, own_pause, PushState::Paused);
                }
            }
            Outcome::Delivered | Outcome::Rejected | Outcome::Failed => {}
        }
        self.retry_at = (outcome != Outcome::Delivered).then(|| now.plus(backoff));
        backoff
    }

    /// The message of the last request is not tried again.
    pub(super) fn gave_up(&mut self) {
        self.retry_at = None;
    }

    fn begin_pause(&mut self, now: Millis, span: Duration, why: PushState) {
        let running = self.paused_for(now);
        if running.is_none() {
            self.pauses = self.pauses.saturating_add(1);
        }
        self.pause = Some((now.plus(span.max(running.unwrap_or_default())), why));
        self.window = Some(1);
    }

    /// What operators see.
    pub(crate) fn status(&self, now: Millis) -> PushStatus {
        let pause = self.pause.filter(|(until, _)| now < *until);
        let (state, next_attempt_at) = match (pause, self.retry_at) {
            _ if self.gone => (PushState::Gone, None),
            (Some((until, why)), _) => (why, Some(until)),
            (None, Some(at)) => (PushState::Retrying, Some(at).filter(|at| now < *at)),
            (None, None) => (PushState::Active, None),
        };
        PushStatus {
            state,
            failures: self.failures,
            last_answer: self.last.clone(),
            last_failure: self.last_failure.clone(),
            next_attempt_at,
        }
    }
}
