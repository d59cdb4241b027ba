//! Makes a consumer's findings from the evidence. No input, no output.
//!
//! A finding claims only what the evidence shows. `crates/api/tests/routes/lag` draws true situations, and
//! follows the advice.

use std::time::Duration;

use storybus_core::domain::connection::{Connection, Consumer};
use storybus_core::domain::flow::QueueFlow;
use storybus_core::domain::time::Millis;
use storybus_core::ops::admin::QueueStatus;
use storybus_core::ops::calls::CALL_RESOLUTION;
use storybus_core::ops::push::EndpointState;
use storybus_protocol::admin::Queue;
use storybus_protocol::finding::{Finding, FindingCause as Cause, NextStep, QueueTrend, Severity, Subject};
use storybus_protocol::health::{FailingMessage, FailurePattern};
use storybus_protocol::push::{PushState, PushStatus};

use super::evidence::{Evidence, RUNNING_WITHIN};
use super::finding::{ConsumerFacts, finding};
use super::outcomes::DeliveryOutcomes;
use super::pace;
use super::stall::{QueueBacklog, QueueFront};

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
    pub(super) outcomes: &'a DeliveryOutcomes,
    /// It is read only if messages are late.
    pub(super) flow: Option<QueueFlow>,
    pub(super) is_demo: bool,
    /// Whether it has a backlog, and a restore keeps all consumers out.
    pub(super) is_held: bool,
    /// Whether a role can read a queue without the bus, as on AWS.
    pub(super) has_roles: bool,
}

/// The most urgent cause first.
pub(super) fn diagnose(evidence: &ConsumerEvidence<'_>, now: Millis) -> Vec<Finding> {
    let ConsumerEvidence { client, queue, .. } = *evidence;
    let counts = Queue::from(queue.clone());
    let facts = ConsumerFacts {
        queue: &counts,
        concurrency_limit: evidence.push.and_then(|(_, status)| status.concurrency_limit),
        works_steadily: evidence.is_succeeding(now)
            && evidence.flow.as_ref().is_some_and(pace::works_steadily),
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
    if findings.is_empty() {
        findings.extend(evidence.delay(now).map(|(cause, trend)| found(cause, trend)));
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
    findings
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
        let needs_secret = queue.in_flight == 0 && !self.reads_sqs() && self.push.is_none();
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

    /// Whether a role reads the consumer's queue, so that the bus sees none of its calls.
    fn reads_sqs(&self) -> bool {
        self.consumer.reader_role_arn.is_some() && self.queue.url.is_some() && self.queue.oldest_age.is_none()
    }

    /// Whether it pulls, and has not called for longer than a program that runs.
    fn is_silent(&self, now: Millis) -> bool {
        // A program may work on a message for its whole visibility timeout without a call.
        let visibility = Duration::from_secs(self.consumer.visibility_seconds.into());
        let longest = match self.queue.in_flight {
            0 => RUNNING_WITHIN,
            _ => RUNNING_WITHIN.max(CALL_RESOLUTION + visibility),
        };
        let called_at = self.recorded.called_at().max(self.outcomes.last_success());
        let quiet = called_at.unwrap_or(self.client.created_at).until(now);
        self.push.is_none() && !self.reads_sqs() && quiet >= longest
    }

    fn has_succeeded_lately(&self, now: Millis) -> bool {
        (self.outcomes.last_success()).is_some_and(|at| at.until(now) < RUNNING_WITHIN)
    }

    /// Whether the successes in the counts go on. Those of SQS are late, and include rejections.
    fn is_succeeding(&self, now: Millis) -> bool {
        self.has_succeeded_lately(now) || (self.reads_sqs() && self.push.is_none())
    }

    /// Whether its messages have waited for too long.
    pub(super) fn is_late(&self, now: Millis) -> bool {
        let backlog = QueueBacklog {
            consumer: self.consumer,
            queue: self.queue,
            front: self.front,
            samples: &self.recorded.depth,
            push: self.push,
            is_silent: self.is_silent(now),
            has_succeeded_lately: self.has_succeeded_lately(now),
        };
        backlog.is_late(now)
    }

    /// Why its messages are late, if they are.
    fn delay(&self, now: Millis) -> Option<(Cause, Option<QueueTrend>)> {
        if self.push.is_some_and(|(_, it)| it.state == PushState::Gone) && !self.is_held {
            return Some((Cause::EndpointGone, None));
        }
        if !self.is_late(now) {
            return None;
        }
        if self.is_held {
            return Some((Cause::BusHeld, None));
        }
        let flow = self.flow.as_ref();
        if let Some(cause) = self.endpoint_state().or_else(|| self.fault(now)) {
            // The counts leave out the messages that become dead letters.
            let has_trend = self.queue.dead_lettered == 0;
            return Some((cause, flow.filter(|_| has_trend).and_then(pace::direction)));
        }
        let depth = self.queue.visible + self.queue.in_flight;
        let catch_up = flow.and_then(|flow| pace::catch_up(flow, depth));
        if catch_up.is_some() && self.is_succeeding(now) {
            return Some((Cause::CatchingUp, catch_up));
        }
        let age = self.queue.oldest_age.or(self.queue.measured_age);
        let last_failure = self.push.and_then(|(_, status)| status.last_failure.clone());
        let behind = Cause::Behind {
            counts: flow.and_then(|flow| pace::counts(flow, age)),
            failing: self.failing.cloned(),
            pushed: self.push.is_some(),
            last_failure: last_failure
                .filter(|it| self.failing.is_some() || Some(it.at) >= self.outcomes.last_success()),
        };
        Some((behind, None))
    }

    fn pattern(&self) -> Option<FailurePattern> {
        self.failing.map(|message| message.pattern)
    }

    /// The state of an endpoint in which the bus holds messages back.
    fn endpoint_state(&self) -> Option<Cause> {
        let (_, status) = self.push?;
        Some(match (status.state, self.pattern()) {
            _ if status.switched_off => Cause::PushesSwitchedOff,
            // One bad message can ask for a wait, too.
            (_, Some(FailurePattern::AmongSuccesses)) => return None,
            (PushState::Throttled, _) => Cause::EndpointAskedToWait {
                until: status.next_attempt_at,
            },
            (PushState::Paused, _) => Cause::EndpointDown {
                last_failure: status.last_failure.clone(),
            },
            (_, Some(FailurePattern::RetryAfter)) => Cause::EndpointAskedToWait {
                until: self.failing.and_then(|it| it.retry_at),
            },
            _ => return None,
        })
    }

    /// The fault of the consumer or of one message, if the order of events shows one.
    fn fault(&self, now: Millis) -> Option<Cause> {
        if self.is_silent(now) {
            return Some(match self.is_demo {
                true => Cause::WaitsForDemo,
                false => Cause::NotReading {
                    since: self.recorded.received_at.max(self.recorded.released_at),
                },
            });
        }
        let failing = self.failing.cloned();
        let nothing_succeeds = self.outcomes.nothing_succeeds(now);
        let is_one_message = matches!(
            self.pattern(),
            Some(FailurePattern::AmongSuccesses | FailurePattern::Held)
        );
        match self.push {
            _ if !nothing_succeeds && !is_one_message => None,
            Some((_, status)) => Some(Cause::EndpointFails {
                failing,
                last_failure: status.last_failure.clone(),
            }),
            None if nothing_succeeds => Some(Cause::NothingSucceeds { failing }),
            None => failing.map(|failing| Cause::MessageFails { failing }),
        }
    }
}
