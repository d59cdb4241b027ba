//! Decides whether a consumer's messages have waited for too long. It names no cause.

use std::time::Duration;

use storybus_core::domain::connection::Consumer;
use storybus_core::domain::time::Millis;
use storybus_core::domain::trace::QueuedMessage;
use storybus_core::ops::admin::QueueStatus;
use storybus_core::ops::push::{EndpointState, PushMapping};
use storybus_protocol::health::Depth;
use storybus_protocol::push::{PushState, PushStatus};

use super::evidence::RUNNING_WITHIN;

/// A message may wait for two visibility timeouts, within these limits. An endpoint gets the shorter time.
const SHORTEST_PATIENCE: Duration = Duration::from_mins(1);
const LONGEST_PATIENCE: Duration = Duration::from_mins(2);
/// CloudWatch measures once a minute, and a consumer may ask only once a minute.
const PATIENCE_BY_METRIC: Duration = Duration::from_mins(3);
/// On AWS the samples of the depth are five minutes apart.
const PATIENCE_BY_SAMPLES: Duration = Duration::from_mins(10);

/// The first messages of a queue, as far as the engine knows them.
#[derive(Clone, Copy, Default)]
pub(super) struct QueueFront {
    pub(super) oldest: Option<QueuedMessage>,
    /// When the oldest message came that is not in flight.
    pub(super) waiting_since: Option<Millis>,
}

/// The evidence of how long a consumer's messages have waited.
pub(super) struct QueueBacklog<'a> {
    pub(super) consumer: &'a Consumer,
    pub(super) queue: &'a QueueStatus,
    pub(super) front: QueueFront,
    pub(super) samples: &'a [Depth],
    pub(super) push: Option<(&'a EndpointState, &'a PushStatus)>,
    /// Whether it pulls, and has not called for longer than a program that runs.
    pub(super) is_silent: bool,
    pub(super) has_succeeded_lately: bool,
}

/// How long the first receive of a message may last.
pub(super) fn longest_first_receive(consumer: &Consumer) -> Duration {
    consumer.working_time().max(SHORTEST_PATIENCE)
}

impl QueueBacklog<'_> {
    pub(super) fn is_late(&self, now: Millis) -> bool {
        if self.queue.visible + self.queue.in_flight == 0 {
            return false;
        }
        let is_endpoint_down = self.push.is_some_and(|(endpoint, status)| {
            status.state == PushState::Paused || has_lasted(endpoint.failing_since, SHORTEST_PATIENCE, now)
        });
        is_endpoint_down
            || match self.queue.oldest_age {
                Some(age) => self.is_late_by_age(age, now),
                None => self.is_late_on_sqs(now),
            }
    }

    fn is_late_by_age(&self, age: Duration, now: Millis) -> bool {
        if self.push.is_some() {
            return age >= SHORTEST_PATIENCE;
        }
        let patience = longest_first_receive(self.consumer).min(LONGEST_PATIENCE);
        match self.front.oldest {
            Some(oldest) if oldest.receive_count == 1 && oldest.received_at.is_some() => {
                age >= longest_first_receive(self.consumer)
                    || has_lasted(self.front.waiting_since, patience, now)
            }
            _ => age >= patience,
        }
    }

    /// How long the last pushed message had waited, if it was pushed a moment ago and a backlog is left.
    fn recent_push_wait(&self, now: Millis) -> Option<Duration> {
        let wait = self.push?.0.last_wait?;
        let instances = PushMapping::for_concurrency(self.consumer.push.as_ref()?.concurrency).instances;
        let has_backlog = self.queue.visible + self.queue.in_flight > instances.into();
        (has_backlog && wait.sent_at.until(now) < RUNNING_WITHIN)
            .then(|| wait.enqueued_at.until(wait.sent_at))
    }

    /// SQS does not say how old its oldest message is. Its metric is late, may be missing, and leaves out messages
    /// that were received again and again. Those are a message that keeps failing, and the backlog of a slow endpoint,
    /// because a function returns the messages for which it has no time.
    /// <https://docs.aws.amazon.com/AWSSimpleQueueService/latest/SQSDeveloperGuide/sqs-available-cloudwatch-metrics.html>
    fn is_late_on_sqs(&self, now: Millis) -> bool {
        let QueueStatus {
            visible,
            in_flight,
            measured_age,
            ..
        } = *self.queue;
        let has_failing_message = match self.push {
            Some((endpoint, _)) => {
                let since = endpoint.oldest_failing(now).map(|(_, since)| since);
                has_lasted(since, SHORTEST_PATIENCE, now)
            }
            None => has_lasted(self.front.oldest.map(|it| it.enqueued_at), LONGEST_PATIENCE, now),
        };
        // Messages that are all in flight may be in their first receive.
        let allowed = |patience: Duration| match visible {
            0 => patience.max(self.consumer.working_time()),
            _ => patience,
        };
        // The samples of a busy consumer always have some messages in flight, so only those count that had more.
        let unfallen = not_fallen_since(self.samples, in_flight + 1, visible + in_flight);
        let is_stuck = has_lasted(unfallen, PATIENCE_BY_SAMPLES, now)
            && (measured_age.is_none() || !self.has_succeeded_lately);
        let age = measured_age.max(self.recent_push_wait(now));
        has_failing_message
            || self.is_silent
            || is_stuck
            || age.is_some_and(|age| age >= allowed(PATIENCE_BY_METRIC))
    }
}

fn has_lasted(since: Option<Millis>, span: Duration, now: Millis) -> bool {
    since.is_some_and(|at| at.until(now) >= span)
}

/// Since when the queue has had at least `least` messages, and has not become shorter.
fn not_fallen_since(samples: &[Depth], least: u64, mut later: u64) -> Option<Millis> {
    let run = samples.iter().rev().take_while(|sample| {
        (least..=std::mem::replace(&mut later, sample.messages)).contains(&sample.messages)
    });
    run.last().map(|sample| sample.at)
}
