//! The state of one target. Pure: it takes answers, probes and the time, and says what has changed.
//!
//! An operator learns of a failure sooner than it pauses the target. One failed attempt begins an outage, which is
//! reported after 10 seconds, and one refusal of the sender is reported at once. [`pause`](super::pause) has the
//! rules for sending. Durations are by this process's clock.

use std::time::Duration;

use storybus_protocol::rule;
use storybus_protocol::time::Millis;

use super::pause::{ProbeResult, TargetPause};
use crate::answer::{About, Answer, Outcome, Retry};
use crate::outbox::AWAITING_RECEIPT;

/// How long an outage lasts before it is reported. A restart of a bus is shorter.
const REPORT_AFTER: Duration = Duration::from_secs(10);

/// What an operator is told about a target.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct TargetCondition {
    /// When this process last delivered a message to it.
    pub last_delivered_at: Option<Millis>,
    /// Set while nothing gets through.
    pub outage: Option<Outage>,
    /// Set while it refuses the sender itself, and so every message.
    pub refusal: Option<SenderRefusal>,
}

impl TargetCondition {
    /// Whether it has a failure that a single message may have caused.
    #[must_use]
    pub fn may_be_caused_by_message(&self) -> bool {
        self.outage.is_some() || self.refusal.as_ref().is_some_and(|it| it.is_ambiguous)
    }
}

/// A time in which every attempt and probe has failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outage {
    /// When it began, by the clock on the wall.
    pub since: Millis,
    /// Why the last attempt or probe failed.
    pub detail: String,
    /// Whether the target is a bus that is held after a restore.
    pub is_held: bool,
    began: Duration,
    last_failed_at: Duration,
    is_reported: bool,
    /// Whether a message has failed that the relay will try again.
    awaits_retry: bool,
}

/// A time in which the target has refused the sender.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SenderRefusal {
    /// When it began.
    pub since: Duration,
    /// The rule and the words of the last refusal.
    pub detail: String,
    /// Whether each answer since then may have meant only its message.
    pub is_ambiguous: bool,
    last_at: Duration,
}

/// Something that an operator should read in the log, once.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum TargetChange {
    /// An outage has lasted for a while, or has turned into the hold of a restored bus.
    Unreachable(Outage),
    /// A reported outage is over, after this time.
    Reachable(Duration),
    /// The target has begun to refuse the sender.
    RefusesSender {
        /// The key of the message.
        key: String,
        /// The refusal.
        answer: Answer,
    },
    /// It takes messages again.
    AcceptsSender,
}

/// The last answer to a claim.
#[derive(Debug)]
pub(in crate::relay) struct AnsweredAttempt {
    pub(in crate::relay) answer: Answer,
    /// Whether the message had an attempt before.
    pub(in crate::relay) is_retry: bool,
    /// The time until its next attempt, if it gets one.
    pub(in crate::relay) delay: Option<Duration>,
}

#[derive(Debug, Default)]
pub(in crate::relay) struct TargetState {
    pub(in crate::relay) pause: TargetPause,
    pub(super) condition: TargetCondition,
    /// Whether it has ever taken or judged a message of this process.
    has_accepted: bool,
}

impl TargetState {
    /// Ends its pauses, because the settings that have caused them may be corrected now.
    pub(in crate::relay) fn begin_run(&mut self, now: Duration) {
        self.pause = TargetPause::since(now);
    }

    /// Takes the answer to the message with this key. `time` is `now` by the clock on the wall.
    pub(in crate::relay) fn answered(
        &mut self,
        key: &str,
        attempt: &AnsweredAttempt,
        now: Duration,
        time: Millis,
    ) -> impl Iterator<Item = TargetChange> + use<> {
        let changes = [
            self.judge_outage(attempt, now, time),
            self.judge_refusal(key, attempt, now),
        ];
        changes.into_iter().flatten()
    }

    fn judge_outage(
        &mut self,
        attempt: &AnsweredAttempt,
        now: Duration,
        time: Millis,
    ) -> Option<TargetChange> {
        let answer = &attempt.answer;
        match (answer.about, answer.outcome, answer.retry) {
            _ if answer.rule.as_deref() == Some(AWAITING_RECEIPT) => {}
            (_, Outcome::Accepted | Outcome::Duplicate, _) => self.condition.last_delivered_at = Some(time),
            (About::Moment, _, Retry::Backoff) => {
                self.extend_outage(answer, now, time).awaits_retry |= attempt.delay.is_some();
                return None;
            }
            // Also a refusal shows that the target can be reached.
            (About::Moment | About::Message | About::Sender, _, _) => {}
        }
        let ended = self.condition.outage.take().filter(|outage| outage.is_reported)?;
        Some(TargetChange::Reachable(now.saturating_sub(ended.began)))
    }

    fn extend_outage(&mut self, answer: &Answer, now: Duration, time: Millis) -> &mut Outage {
        let outage = self.condition.outage.get_or_insert_with(|| Outage {
            since: time,
            detail: String::new(),
            is_held: false,
            began: now,
            last_failed_at: now,
            is_reported: false,
            awaits_retry: false,
        });
        let is_held = answer.rule.as_deref() == Some(rule::BUS_HELD);
        // A hold usually follows an outage that was reported already, and needs another person's action.
        outage.is_reported &= outage.is_held || !is_held;
        outage.is_held = is_held;
        let status = answer.status.map(|status| status.to_string());
        outage.detail = joined([&status, &answer.rule, &answer.detail], " ");
        outage.last_failed_at = now;
        outage
    }

    fn judge_refusal(&mut self, key: &str, attempt: &AnsweredAttempt, now: Duration) -> Option<TargetChange> {
        let (answer, refusal) = (&attempt.answer, &mut self.condition.refusal);
        match (answer.about, answer.outcome) {
            // The retries of one bad message say nothing new about a partner that takes others.
            _ if attempt.is_retry && answer.is_ambiguous() && self.has_accepted => return None,
            (_, Outcome::Accepted | Outcome::Duplicate) | (About::Message, Outcome::Refused) => {
                self.has_accepted = true;
                return refusal.take().map(|_| TargetChange::AcceptsSender);
            }
            // After refused credentials, new ones are made and tried at once.
            (About::Sender, _)
                if answer.retry == Retry::NewToken && attempt.delay == Some(Duration::ZERO) =>
            {
                return None;
            }
            (About::Sender, _) if answer.retry != Retry::Backoff => {}
            _ => return None,
        }
        let earlier = refusal.take();
        *refusal = Some(SenderRefusal {
            since: earlier.as_ref().map_or(now, |it| it.since),
            detail: joined([&answer.rule, &answer.detail], ": "),
            is_ambiguous: answer.is_ambiguous() && earlier.as_ref().is_none_or(|it| it.is_ambiguous),
            last_at: now,
        });
        earlier.is_none().then(|| TargetChange::RefusesSender {
            key: key.to_owned(),
            answer: answer.clone(),
        })
    }

    /// Takes the result of a probe. Its success proves little, because a server whose database is down still
    /// answers it. So it only prevents the report of a short outage after which no message will be tried.
    pub(in crate::relay) fn probed(&mut self, failure: Option<&Answer>, now: Duration, time: Millis) {
        match failure {
            Some(answer) if (answer.about, answer.retry) == (About::Moment, Retry::Backoff) => {
                self.extend_outage(answer, now, time);
            }
            _ => drop(
                self.condition
                    .outage
                    .take_if(|it| !it.is_reported && !it.awaits_retry),
            ),
        }
        let result = failure.map_or(ProbeResult::Succeeded, |answer| ProbeResult::Failed {
            requested: answer.retry_after.unwrap_or_default(),
        });
        self.pause.probed(result, now);
    }

    /// Reports an outage that has now lasted long enough.
    pub(in crate::relay) fn time_passed(&mut self, now: Duration) -> Option<TargetChange> {
        let outage = self.condition.outage.as_mut()?;
        if outage.is_reported || now.saturating_sub(outage.began) < REPORT_AFTER {
            return None;
        }
        outage.is_reported = true;
        Some(TargetChange::Unreachable(outage.clone()))
    }

    /// See [`Targets::was_idle`](super::Targets::was_idle).
    pub(super) fn was_idle(&mut self, at: Duration) -> bool {
        self.condition.outage.take_if(|it| it.last_failed_at < at);
        let ended = self
            .condition
            .refusal
            .take_if(|it| it.is_ambiguous && it.last_at < at);
        ended.is_some()
    }
}

fn joined<const N: usize>(parts: [&Option<String>; N], separator: &str) -> String {
    Vec::from_iter(parts.into_iter().flatten().map(String::as_str)).join(separator)
}
