//! Decides whether a consumer's messages wait for too long, and at which point.

use std::time::Duration;

use storybus_core::domain::connection::{Connection, Consumer};
use storybus_core::domain::time::Millis;
use storybus_core::domain::trace::QueuedMessage;
use storybus_core::domain::trace::keeps_failing;
use storybus_core::ops::admin::QueueStatus;
use storybus_core::ops::calls::CALL_RESOLUTION;
use storybus_core::ops::push::EndpointState;
use storybus_protocol::health::{Depth, FailurePattern, Problem};
use storybus_protocol::push::{PushState, PushStatus};

use super::evidence::{Evidence, RUNNING_WITHIN};
use super::failing::has_failed_or_is_held;

/// A consumer that runs takes a waiting message within this time.
const PATIENCE: Duration = Duration::from_secs(60);
/// The same while it works on other messages. Its visibility timeout allows it time for those, and does
/// not excuse the wait of others.
const PATIENCE_WHILE_BUSY: Duration = Duration::from_secs(120);
/// For a consumer that reads SQS directly there are only samples, five minutes apart.
const PATIENCE_BY_SAMPLES: Duration = Duration::from_secs(600);
/// CloudWatch measures once a minute, and a consumer may ask only once a minute.
const PATIENCE_BY_METRIC: Duration = Duration::from_secs(180);

/// The first messages of a queue, as far as the engine knows them.
#[derive(Clone, Copy, Default)]
pub(super) struct QueueFront {
    pub(super) oldest: Option<QueuedMessage>,
    /// Of the oldest message that has failed.
    pub(super) pattern: Option<FailurePattern>,
    /// When the oldest message came that is not in flight.
    pub(super) waiting_since: Option<Millis>,
}

/// A consumer whose messages wait for too long.
#[derive(Clone, Copy)]
pub(super) struct Stall {
    pub(super) problem: Problem,
    /// Whether the consumer may be slow and not stopped, although it has not called lately.
    pub(super) is_behind: bool,
}

/// Whether a role reads the consumer's queue, so that the bus sees none of its calls.
pub(super) fn reads_sqs(consumer: &Consumer, queue: &QueueStatus) -> bool {
    consumer.reader_role_arn.is_some() && queue.url.is_some() && queue.oldest_age.is_none()
}

pub(super) fn stall(
    connection: &Connection,
    consumer: &Consumer,
    queue: &QueueStatus,
    front: QueueFront,
    evidence: &Evidence,
    push: Option<(&EndpointState, &PushStatus)>,
    now: Millis,
) -> Option<Stall> {
    let reads_sqs = reads_sqs(consumer, queue);
    let (seen, slow) = match push {
        Some((endpoint, status)) => (
            push_problem(endpoint, status, queue, evidence, now),
            Problem::PushStalled,
        ),
        None => (
            pull_problem(connection, consumer, queue, evidence, reads_sqs, now)
                .or_else(|| problem_while_busy(queue, front, evidence, reads_sqs, now))
                .map(|stall| cause(stall, consumer, front.oldest, evidence, now)),
            Problem::NotReading,
        ),
    };
    // The bus sees no calls of a consumer that reads SQS, so it cannot tell slow from stopped.
    let is_certain = seen.is_some() && (push.is_some() || !reads_sqs);
    if !is_certain && is_old_by_metric(consumer, queue) {
        return Some(Stall {
            problem: slow,
            is_behind: true,
        });
    }
    let is_at_work = match push {
        Some((_, status)) => is_delivering(status, front.pattern, now),
        None => may_work_silently(consumer, queue, evidence, now),
    };
    seen.map(|problem| Stall {
        problem,
        is_behind: problem == slow && is_at_work,
    })
}

/// Whether an endpoint's last request succeeded a moment ago, and no message keeps failing.
pub(super) fn is_delivering(status: &PushStatus, pattern: Option<FailurePattern>, now: Millis) -> bool {
    let is_recent = (status.last_answer.as_ref()).is_some_and(|last| last.at.until(now) < RUNNING_WITHIN);
    let has_succeeded = status.state == PushState::Active && status.failures == 0;
    is_recent && has_succeeded && pattern != Some(FailurePattern::AmongSuccesses)
}

/// A program may work on a message for its whole visibility timeout without a call.
fn may_work_silently(consumer: &Consumer, queue: &QueueStatus, evidence: &Evidence, now: Millis) -> bool {
    let longest = CALL_RESOLUTION + Duration::from_secs(consumer.visibility_seconds.into());
    let quiet = evidence.called_at().map(|at| at.until(now));
    queue.in_flight > 0 && quiet.is_some_and(|quiet| (RUNNING_WITHIN..longest).contains(&quiet))
}

fn is_old_by_metric(consumer: &Consumer, queue: &QueueStatus) -> bool {
    let patience = match queue.visible {
        0 => PATIENCE_BY_METRIC.max(consumer.working_time()),
        _ => PATIENCE_BY_METRIC,
    };
    queue.measured_age.is_some_and(|age| age >= patience)
}

fn push_problem(
    endpoint: &EndpointState,
    status: &PushStatus,
    queue: &QueueStatus,
    evidence: &Evidence,
    now: Millis,
) -> Option<Problem> {
    let longer = |since: Option<Millis>, span| since.is_some_and(|at| at.until(now) >= span);
    let depth = queue.visible + queue.in_flight;
    let is_behind = match queue.oldest_age {
        Some(age) => age >= PATIENCE,
        // SQS does not say how old its oldest message is, and its metric may leave out one that fails.
        None if longer(endpoint.oldest_failing(now).map(|(_, since)| since), PATIENCE) => true,
        None => {
            longer(not_shrinking_since(&evidence.depth, depth), PATIENCE_BY_SAMPLES)
                && (endpoint.last.as_ref()).is_none_or(|last| longer(Some(last.at), PATIENCE_BY_SAMPLES))
        }
    };
    let is_stalled = is_behind || longer(endpoint.failing_since, PATIENCE);
    match status.state {
        PushState::Gone => Some(Problem::PushGone),
        state => (depth > 0 && (is_stalled || state == PushState::Paused)).then_some(Problem::PushStalled),
    }
}

fn pull_problem(
    connection: &Connection,
    consumer: &Consumer,
    queue: &QueueStatus,
    evidence: &Evidence,
    reads_sqs: bool,
    now: Millis,
) -> Option<Problem> {
    let (stall, patience, last_call) = if queue.in_flight == 0 {
        (Problem::NotReading, PATIENCE, evidence.received_at)
    } else {
        (
            Problem::NotAcknowledging,
            PATIENCE.max(consumer.working_time()),
            evidence.acknowledged_at,
        )
    };
    let longer = |since: Option<Millis>, span| since.is_some_and(|at| at.until(now) >= span);
    let depth = queue.visible + queue.in_flight;
    let not_shrinking = not_shrinking_since(&evidence.depth, depth);
    let silent = longer(
        last_call.or(Some(connection.created_at)),
        patience + CALL_RESOLUTION,
    );
    let stalled = match queue.oldest_age {
        Some(age) => age >= patience,
        // SQS does not say how old its oldest message is.
        None if reads_sqs => {
            silent && stall == Problem::NotReading && longer(not_shrinking, PATIENCE_BY_SAMPLES)
        }
        None if stall == Problem::NotReading => silent,
        // A consumer that had no messages could not acknowledge any.
        None => silent && longer(not_shrinking, patience),
    };
    (depth > 0 && stalled).then_some(stall)
}

/// Finds a problem before a long visibility timeout ends: other messages wait, or one keeps failing.
fn problem_while_busy(
    queue: &QueueStatus,
    front: QueueFront,
    evidence: &Evidence,
    reads_sqs: bool,
    now: Millis,
) -> Option<Problem> {
    let longer = |since: Option<Millis>, span| since.is_some_and(|at| at.until(now) >= span);
    let is_old = queue.oldest_age.is_none_or(|age| age >= PATIENCE_WHILE_BUSY);
    if is_old && front.oldest.is_some_and(|it| keeps_failing(it.receive_count)) {
        return Some(Problem::NotAcknowledging);
    }
    if queue.in_flight == 0 {
        return None;
    }
    if queue.oldest_age.is_none() {
        // A sample with more messages than are in flight now had some that waited.
        let waited = evidence
            .depth
            .iter()
            .rposition(|it| it.messages <= queue.in_flight);
        let samples = &evidence.depth[waited.map_or(0, |last| last + 1)..];
        let waiting_since = not_shrinking_since(samples, queue.visible + queue.in_flight);
        let is_stalled = match reads_sqs {
            true => longer(waiting_since, PATIENCE_BY_SAMPLES),
            false => {
                longer(waiting_since, PATIENCE_WHILE_BUSY) && longer(evidence.received_at, RUNNING_WITHIN)
            }
        };
        return is_stalled.then_some(Problem::NotReading);
    }
    longer(front.waiting_since, PATIENCE_WHILE_BUSY).then_some(Problem::NotReading)
}

/// Whether messages are in flight changes by the second. So the oldest message and the consumer's last call
/// decide between a program that fails at a message, and one that is slow or has stopped.
fn cause(
    stall: Problem,
    consumer: &Consumer,
    oldest: Option<QueuedMessage>,
    evidence: &Evidence,
    now: Millis,
) -> Problem {
    let Some(oldest) = oldest else {
        return stall;
    };
    if !has_failed_or_is_held(&oldest, consumer, now) {
        return Problem::NotReading;
    }
    // A program may work on a message for its whole visibility timeout.
    let longest = RUNNING_WITHIN + Duration::from_secs(consumer.visibility_seconds.into());
    match evidence.called_at().map(|at| at.until(now)) {
        Some(quiet) if quiet < RUNNING_WITHIN => Problem::NotAcknowledging,
        Some(quiet) if quiet >= longest => Problem::NotReading,
        _ => stall,
    }
}

/// Since when the queue has had messages and has not become shorter.
fn not_shrinking_since(samples: &[Depth], mut later: u64) -> Option<Millis> {
    let run = samples
        .iter()
        .rev()
        .take_while(|sample| (1..=std::mem::replace(&mut later, sample.messages)).contains(&sample.messages));
    run.last().map(|sample| sample.at)
}
