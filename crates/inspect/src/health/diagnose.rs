//! Makes a consumer's findings from the evidence. No input, no output.
//!
//! A finding claims only what the evidence shows. `crates/api/tests/routes/lag` draws true situations, and
//! follows the advice.

use std::time::Duration;

use storybus_core::domain::connection::{Connection, Consumer};
use storybus_core::domain::time::Millis;
use storybus_core::ops::admin::QueueStatus;
use storybus_core::ops::calls::CALL_RESOLUTION;
use storybus_core::ops::push::EndpointState;
use storybus_protocol::admin::Queue;
use storybus_protocol::finding::{Finding, FindingCause as Cause, NextStep, QueueTrend, Severity, Subject};
use storybus_protocol::health::{FailingMessage, FailurePattern, Problem};
use storybus_protocol::push::{PushState, PushStatus};

use super::evidence::{Evidence, RUNNING_WITHIN};
use super::finding::{ConsumerFacts, finding};
use super::stall::{QueueFront, Stall, is_delivering, reads_sqs, stall};
use super::trend::trend;

/// Of so many of the last dead letters, the times are read.
pub(super) const LETTERS_READ: usize = 10;
/// Fewer new dead letters may be a few bad messages in a row.
const MANY_LETTERS: usize = 5;
/// A dead letter is new for so long.
const NEW_LETTER: Duration = Duration::from_mins(5);
/// A backlog needs no attention if it is gone within this time.
const LONGEST_CATCH_UP: Duration = Duration::from_mins(60);
/// The same after a single falling sample, which may be chance.
const LONGEST_UNCONFIRMED_CATCH_UP: Duration = Duration::from_mins(10);
/// So many waiting messages are a backlog even while they are young.
const BACKLOG: u64 = 20;

/// All that is known about a consumer.
pub(super) struct ConsumerEvidence<'a> {
    pub(super) subject: Subject,
    pub(super) client: &'a Connection,
    pub(super) consumer: &'a Consumer,
    pub(super) queue: &'a QueueStatus,
    pub(super) front: QueueFront,
    pub(super) recorded: &'a Evidence,
    pub(super) push: Option<(&'a EndpointState, &'a PushStatus)>,
    pub(super) failing: Option<&'a FailingMessage>,
    /// When its last dead letters became ones.
    pub(super) dead_at: &'a [Millis],
    pub(super) is_demo: bool,
    /// Whether it has a backlog, and a restore keeps all consumers out.
    pub(super) is_held: bool,
    /// Whether a role can read a queue without the bus, as on AWS.
    pub(super) has_roles: bool,
}

pub(super) struct Diagnosis {
    /// The most urgent cause first.
    pub(super) findings: Vec<Finding>,
    /// As in [`Stall`].
    pub(super) is_behind: bool,
}

pub(super) fn diagnose(evidence: &ConsumerEvidence<'_>, now: Millis) -> Diagnosis {
    let ConsumerEvidence {
        client,
        consumer,
        queue,
        ..
    } = *evidence;
    let counts = Queue::from(queue.clone());
    let facts = ConsumerFacts {
        queue: &counts,
        concurrency_limit: evidence.push.and_then(|(_, status)| status.concurrency_limit),
    };
    let found = |cause, trend| finding(evidence.subject.clone(), cause, trend, Some(&facts));
    let mut findings = Vec::from_iter(evidence.settings().map(|cause| found(cause, None)));
    for finding in &mut findings {
        match finding.cause {
            // A consumer that is switched off needs no secret.
            Cause::NoSecret if client.is_switched_off() => finding.severity = Severity::Intended,
            Cause::Paused { .. } if client.has_direct_reader() && evidence.has_roles => {
                finding.next = vec![NextStep::Resume, NextStep::StopReader];
            }
            _ => {}
        }
    }
    let mut is_behind = false;
    if findings.is_empty() {
        let stall = stall(
            client,
            consumer,
            queue,
            evidence.front,
            evidence.recorded,
            evidence.push,
            now,
        );
        // A queue that drains into its dead letters does not catch up.
        let trend =
            trend(&evidence.recorded.depth, &counts, now).filter(|it| !evidence.is_draining(*it, now));
        if evidence.is_held {
            findings.extend(stall.map(|_| found(Cause::BusHeld, None)));
        } else if trend.is_some_and(|it| evidence.is_catching_up(it, now))
            && (stall.is_some() || queue.visible >= BACKLOG)
        {
            findings.push(found(Cause::CatchingUp, trend));
        } else if let Some(stall) = stall {
            let cause = evidence.cause_of(stall, now);
            is_behind = stall.is_behind && cause != Cause::RejectsAll;
            let has_trend = !matches!(cause, Cause::EndpointGone | Cause::RejectsAll);
            findings.push(found(cause, trend.filter(|_| has_trend)));
        }
    }
    let losses = [
        (
            queue.dead_lettered > 0 || queue.has_more_dead_letters,
            Cause::DeadLetters,
        ),
        (queue.expired_dead_letters > 0, Cause::DeadLettersExpired),
        (queue.holds_archive, Cause::HoldsArchive),
    ];
    findings.extend(
        losses
            .into_iter()
            .filter(|(applies, _)| *applies)
            .map(|(_, cause)| found(cause, None)),
    );
    Diagnosis { findings, is_behind }
}

impl ConsumerEvidence<'_> {
    /// The settings that keep it from getting messages.
    fn settings(&self) -> impl Iterator<Item = Cause> {
        let Self {
            client,
            consumer,
            queue,
            ..
        } = *self;
        // With messages in flight, it still has a token.
        let needs_secret = queue.in_flight == 0 && !reads_sqs(consumer, queue) && self.push.is_none();
        let paused = Cause::Paused {
            by: client.pause().map(|pause| pause.by.clone()),
            since: client.pause().map(|pause| pause.at),
        };
        let causes = [
            client.disabled.then_some(Cause::Disabled),
            consumer.paused.then_some(paused),
            (client.secrets.is_empty() && needs_secret).then_some(Cause::NoSecret),
        ];
        causes.into_iter().flatten()
    }

    fn new_letters(&self, now: Millis) -> impl Iterator<Item = Millis> {
        self.dead_at
            .iter()
            .copied()
            .filter(move |at| at.until(now) < NEW_LETTER)
    }

    /// Whether new dead letters explain at least half of the queue's fall.
    fn is_draining(&self, trend: QueueTrend, now: Millis) -> bool {
        let (QueueTrend::Shrinks { per_minute, .. }, Some(first)) = (trend, self.new_letters(now).min())
        else {
            return false;
        };
        let count = self.new_letters(now).count();
        count >= MANY_LETTERS
            && 2 * 60 * count as u64 >= per_minute.saturating_mul(first.until(now).as_secs())
    }

    fn is_catching_up(&self, trend: QueueTrend, now: Millis) -> bool {
        let QueueTrend::Shrinks {
            per_minute,
            empty_in_seconds,
        } = trend
        else {
            return false;
        };
        let depth = self.queue.visible + self.queue.in_flight;
        let ends_soon = match empty_in_seconds {
            Some(seconds) => seconds <= LONGEST_CATCH_UP.as_secs(),
            None => depth <= per_minute.saturating_mul(LONGEST_UNCONFIRMED_CATCH_UP.as_secs() / 60),
        };
        let succeeds = match self.push {
            Some((_, status)) => is_delivering(status, self.front.pattern, now),
            None => reads_sqs(self.consumer, self.queue) || is_recent(self.recorded.acknowledged_at, now),
        };
        // After an outage, the oldest messages still wait for their delays.
        ends_soon
            && succeeds
            && self
                .front
                .pattern
                .is_none_or(|it| it == FailurePattern::AwaitsRetry)
    }

    /// A long handler may reject some messages right after an acknowledgment, and then work for minutes. So only
    /// the dead letters count that came after every acknowledgment, recorded or not.
    fn rejects_all(&self, now: Millis) -> bool {
        let acknowledged_at = self.recorded.acknowledged_at;
        let unrecorded_until = acknowledged_at.map(|at| at.plus(CALL_RESOLUTION));
        let later = Vec::from_iter(self.new_letters(now).filter(|at| Some(*at) > unrecorded_until));
        later.len() >= MANY_LETTERS
            && is_recent(later.into_iter().max(), now)
            && !is_recent(acknowledged_at, now)
            && !reads_sqs(self.consumer, self.queue)
    }

    fn cause_of(&self, stall: Stall, now: Millis) -> Cause {
        let Evidence {
            received_at,
            released_at,
            acknowledged_at,
            ..
        } = *self.recorded;
        match (stall.problem, self.push, self.failing) {
            (Problem::PushGone, ..) => Cause::EndpointGone,
            (_, Some((_, status)), _) => self.cause_at_endpoint(status, stall),
            (Problem::NotAcknowledging, _, Some(failing)) => Cause::MessageFails {
                failing: failing.clone(),
            },
            _ if self.rejects_all(now) => Cause::RejectsAll,
            (Problem::NotAcknowledging, ..) => Cause::NotAcknowledging {
                since: acknowledged_at,
            },
            _ if self.is_demo => Cause::WaitsForDemo,
            _ if stall.is_behind || is_recent(self.recorded.called_at(), now) => Cause::Slow,
            _ => Cause::NotReading {
                since: received_at.max(released_at),
            },
        }
    }

    fn cause_at_endpoint(&self, status: &PushStatus, stall: Stall) -> Cause {
        let last_failure = status.last_failure.clone();
        let fails = Cause::EndpointFails {
            failing: self.failing.cloned(),
            last_failure: last_failure.clone(),
        };
        match (status.state, self.front.pattern) {
            _ if status.switched_off => Cause::PushesSwitchedOff,
            (_, Some(FailurePattern::AmongSuccesses)) => fails,
            (PushState::Throttled, _) => Cause::EndpointAskedToWait {
                until: status.next_attempt_at,
            },
            (PushState::Paused, _) => Cause::EndpointDown { last_failure },
            (_, Some(FailurePattern::RetryAfter)) => Cause::EndpointAskedToWait {
                until: self.failing.and_then(|it| it.retry_at),
            },
            (PushState::Active, _) if status.failures == 0 && stall.is_behind => Cause::EndpointSlow,
            _ => fails,
        }
    }
}

fn is_recent(at: Option<Millis>, now: Millis) -> bool {
    at.is_some_and(|at| at.until(now) < RUNNING_WITHIN)
}
