//! What is done with one claim: an attempt, or two when the first one's credentials were refused.

use std::panic::AssertUnwindSafe;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use futures::FutureExt as _;
use storybus_client::resend::{KnownRestore, PublishReceipt};
use storybus_client::retry::Limits;
use storybus_protocol::rule;

use super::Relay;
use super::observer::Attempted;
use super::policy::{self, Policy, Rounds, SoFar, Verdict};
use super::results::{held, kept, late, settle, unattempted};
use super::target::{AnsweredAttempt, TargetFailure, TargetFailureKind};
use crate::answer::{About, Answer, Left, Outcome, Retry};
use crate::outbox::evidence::NewEvidence;
use crate::outbox::resends::StoredReceipt;
use crate::outbox::step::{AttemptResult, Claim, WHILE_HELD};
use crate::outbox::{AWAITING_RECEIPT, ArrivalEvidence, ArrivalStatus, DATABASE_CHANGED, MAY_REPEAT};
use crate::ports::fraction;
use crate::transport::connection::is_gateway_failure;
use crate::transport::{Attempt, Claimed, Delivery, Outgoing, Schedule, Transport};

/// How much longer than its time limit an attempt is waited for, before it is given up on.
pub(super) const GRACE: Duration = Duration::from_secs(1);

/// A message that seems so much older than its patience suggests a wrong clock, or a long stop.
const TIME_GAP: Duration = Duration::from_hours(48);
/// How long a relay must have run before it parks such a message.
const TIME_HAS_LASTED: Duration = Duration::from_mins(10);

/// After so many attempts, a throttle is about the message itself. Each of them pauses its target, so they must end.
const MOST_THROTTLED_ATTEMPTS: i64 = 100;

/// A claim whose attempt has ended, and whose result the next step writes.
#[derive(Debug)]
pub(super) struct FinishedAttempt {
    pub(super) target: String,
    pub(super) key: String,
    /// The size of its payload.
    pub(super) bytes: u64,
    pub(super) result: AttemptResult,
    /// This is `None` if no request was made.
    pub(super) answered: Option<AnsweredAttempt>,
    /// What the answer says about the target. It is `None` if it is only about this message.
    pub(super) signal: Option<TargetSignal>,
    /// Whether the message stays pending without a retry of its own, as when the target has refused the sender.
    pub(super) is_kept: bool,
    /// The target's own schedule, which EDI partners have.
    pub(super) schedule: Option<Schedule>,
    /// Whether the relay ends the claim without a result. Another relay may have ended it before, which loses nothing.
    pub(super) is_given_back: bool,
}

/// What the attempts of one run need, besides their claims.
pub(super) struct AttemptContext<'a> {
    pub(super) transport: &'a dyn Transport,
    pub(super) policy: &'a Policy,
    /// When the step that made the claims began, by this process's clock.
    pub(super) claimed: Duration,
    /// The restore that the outbox knew then. After a newer one, the claims may have ended, and the bus refuses them.
    pub(super) known_restore: Option<KnownRestore>,
    pub(super) signals: &'a LoopSignals,
}

/// What the relay's loop tells its running attempts.
#[derive(Debug, Default)]
pub(super) struct LoopSignals {
    /// The relay is about to end, because the database keeps failing.
    pub(super) has_given_up_database: AtomicBool,
    /// The relay begins no further request.
    pub(super) is_stopping: AtomicBool,
}

impl AttemptContext<'_> {
    /// The claim as its transport sees it.
    pub(super) fn claimed<'c>(&'c self, claim: &'c Claim) -> Claimed<'c> {
        Claimed {
            message: Outgoing {
                key: &claim.key,
                body: &claim.body,
                content_type: claim.content_type.as_deref(),
            },
            id: claim.id,
            fence: claim.fence,
            is_first: claim.attempts == 1,
            is_in_doubt: claim.was_in_doubt,
            follows_restore: claim.was_in_doubt && claim.last.rule.as_deref() == Some(DATABASE_CHANGED),
            known_restore: self.known_restore.as_ref(),
            trace: claim.trace.as_ref(),
            has_given_up_database: &self.signals.has_given_up_database,
        }
    }
}

impl FinishedAttempt {
    /// Ends a claim without an attempt. The message is due again at once, and its patience has not begun.
    pub(super) fn given_back(claim: Claim, owner: &str) -> Self {
        Self {
            bytes: claim.body.len() as u64,
            result: AttemptResult {
                update: unattempted(&claim, owner),
                delay: Duration::ZERO,
                evidence: None,
                receipt: None,
            },
            target: claim.target,
            key: claim.key,
            answered: None,
            signal: None,
            is_kept: false,
            schedule: None,
            is_given_back: true,
        }
    }

    pub(super) fn awaits_receipt(&self) -> bool {
        self.result.update.last.rule.as_deref() == Some(AWAITING_RECEIPT)
    }

    pub(super) fn awaits_original(&self) -> bool {
        self.result.delay == WHILE_HELD
    }
}

/// What an answer says about its target.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TargetSignal {
    /// The target takes messages from this sender.
    Working,
    /// The attempt has failed in a way that may hold for other messages too.
    Failing(TargetFailure),
}

impl Relay {
    /// Sends a claimed message. If it has gone in a request for its run, `sent` has that result, and when the request began.
    pub(super) async fn attempt(
        &self,
        claim: Claim,
        context: &AttemptContext<'_>,
        mut sent: Option<(Delivery, Duration)>,
    ) -> FinishedAttempt {
        let &AttemptContext {
            transport,
            policy,
            claimed,
            ..
        } = context;
        let schedule = transport.schedule();
        let made = |result, signal, is_kept| FinishedAttempt {
            target: claim.target.clone(),
            key: claim.key.clone(),
            bytes: claim.body.len() as u64,
            result,
            answered: None,
            signal,
            is_kept,
            schedule,
            is_given_back: false,
        };
        let answered = |made, answer, more, delay| FinishedAttempt {
            answered: Some(AnsweredAttempt {
                answer,
                is_retry: claim.attempts + more > 1,
                delay,
            }),
            ..made
        };
        if sent.is_none() && claim.is_damaged() {
            let answer = damaged();
            self.tell(&claim, 0, &answer, self.clock.elapsed(), None);
            let parked = settle(
                &claim,
                &self.owner,
                0,
                claim.was_in_doubt,
                &answer,
                Verdict::Parked,
                policy,
            );
            return made(parked, None, false);
        }
        let lease_over = claimed + self.lease_of_a_claim(transport);
        let mut last_answer = None;
        let mut left = claim.was_in_doubt;
        let mut more = 0;
        let mut receipt = PublishReceipt::default();
        let (mut evidence, mut findings) = (None, vec![ArrivalEvidence::RefusedAttempt]);
        loop {
            let began = self.clock.elapsed();
            let (delivery, began) = match sent.take() {
                Some(sent) => sent,
                None if !self.has_time_for_a_request(context) => break,
                None => {
                    let how = self.attempt_settings(transport, last_answer.is_some());
                    let delivery = self.guarded(transport.deliver(context.claimed(&claim), how), how);
                    (delivery.await.unwrap_or_else(Delivery::Answered), began)
                }
            };
            let answer = match delivery {
                Delivery::Answered(answer) => answer,
                Delivery::Published(attempt) => {
                    receipt = attempt.receipt;
                    attempt.answer
                }
                Delivery::Exchanged {
                    answer,
                    response,
                    covers_earlier_attempts,
                } => {
                    left &= !covers_earlier_attempts;
                    findings.extend(left.then_some(ArrivalEvidence::DoubtfulAttempt));
                    // An outage that lets nothing arrive must not push out the answers.
                    evidence = (response.is_some() || answer.left == Left::Maybe).then(|| {
                        let detail = answer.detail.as_deref().map(kept);
                        NewEvidence::answer(claim.id, claim.fence, detail, response.as_ref())
                    });
                    answer
                }
                Delivery::AwaitingOriginal { key } => {
                    return made(held(&claim, &self.owner, key), None, false);
                }
                Delivery::AwaitingReceipt { status, within } => {
                    let answer = awaiting(status);
                    self.tell(&claim, more, &answer, began, Some(within));
                    let kept = settle(&claim, &self.owner, more, true, &answer, Verdict::Kept, policy);
                    let made = made(
                        AttemptResult {
                            delay: within,
                            ..kept
                        },
                        Some(TargetSignal::Working),
                        true,
                    );
                    return answered(made, answer, more, Some(within));
                }
            };
            left = left || answer.left == Left::Maybe;
            // As in one call: a renewal is an attempt, and there is one in a round at most, however many claims that takes.
            let again = answer.retry == Retry::NewToken
                && claim.round_renewals + more == 0
                && claim.round_attempts + more < i64::from(self.limits.max_attempts);
            if again {
                self.tell(&claim, more, &answer, began, Some(Duration::ZERO));
                more += 1;
                last_answer = Some((answer, began));
            } else {
                last_answer = Some((answer, began));
                break;
            }
        }
        let Some((mut answer, began)) = last_answer else {
            return made(late(&claim, &self.owner), None, false);
        };
        let round_attempts = claim.round_attempts + more;
        let patience = schedule.and_then(|own| own.patience).unwrap_or(policy.span());
        let mut so_far = SoFar {
            round_attempts: u32::try_from(round_attempts).unwrap_or(u32::MAX),
            since: self.age(&claim, claimed, patience),
        };
        if policy.rounds != Rounds::One
            && so_far.since >= patience
            && self.waits_its_turn(&claim, &answer, patience).await
        {
            so_far.since = Duration::ZERO;
        }
        let own = schedule.map(|schedule| policy.scheduled(self.limits, schedule, so_far.since));
        let (policy, limits) = own
            .as_ref()
            .map_or((policy, self.limits), |(policy, limits)| (policy, *limits));
        // What the partner asks for may be longer than our own pauses.
        let limits = match (policy::requested_wait(&answer), transport.longest_wait()) {
            (Some(_), Some(longest)) => Limits {
                max_delay: longest,
                ..limits
            },
            _ => limits,
        };
        let is_doubtful_refusal = (answer.outcome, answer.about) == (Outcome::Refused, About::Message)
            && ArrivalStatus::from_findings(&findings) == ArrivalStatus::MayHaveArrived;
        if is_doubtful_refusal {
            let refusal = answer.detail.unwrap_or_default();
            answer.detail = Some(format!(
                "an earlier attempt may have arrived, so ask the partner. Now {refusal}"
            ));
        }
        let mut releases_group = false;
        let verdict = match policy.verdict(&limits, &answer, so_far, fraction(&*self.random)) {
            Verdict::Refused if is_doubtful_refusal || answer.rule.as_deref() == Some(MAY_REPEAT) => {
                Verdict::Parked
            }
            Verdict::Refused if answer.about == About::Message && transport.parks(&answer) => {
                releases_group = !transport.holds_group(&answer);
                Verdict::Parked
            }
            verdict => verdict,
        };
        let frees_group = verdict == Verdict::Refused || (verdict == Verdict::Parked && !policy.parked_holds);
        if frees_group
            && answer.rule.as_deref() == Some(rule::SEQUENCE_NUMBER_NOT_INCREASING)
            && let Some(bus) = transport.bus()
        {
            let within = lease_over.saturating_sub(self.clock.elapsed() + GRACE);
            self.refuse_stale_saves(&claim, bus, within).await;
        }
        let delay = match verdict {
            Verdict::Again { after, .. } => Some(after),
            Verdict::Delivered | Verdict::Refused | Verdict::Parked | Verdict::Kept => None,
        };
        self.tell(&claim, more, &answer, began, delay);
        let mut settling = settle(&claim, &self.owner, more, left, &answer, verdict, policy);
        settling.evidence = evidence;
        if receipt != PublishReceipt::default() {
            let target = claim.target.clone();
            settling.receipt = Some(StoredReceipt { target, receipt });
        }
        settling.update.turn.take_if(|_| releases_group);
        let sender = signal_of(&answer, began, policy, limits, transport);
        answered(
            made(settling, sender, verdict == Verdict::Kept),
            answer,
            more,
            delay,
        )
    }

    /// Whether the message is only rate limited: its target takes others. A large backlog may need longer than the patience.
    async fn waits_its_turn(&self, claim: &Claim, answer: &Answer, patience: Duration) -> bool {
        policy::is_later(answer)
            && claim.attempts < MOST_THROTTLED_ATTEMPTS
            && self
                .outbox
                .has_delivered(&claim.target, patience)
                .await
                .unwrap_or(false)
    }

    /// The time since the message's first round began, as far as it counts against its patience.
    fn age(&self, claim: &Claim, claimed: Duration, patience: Duration) -> Duration {
        let now = self.clock.elapsed();
        let stored = claim.rounds_since().until(claim.claimed_at);
        let running_for = now.saturating_sub(self.started);
        match stored > patience.saturating_add(TIME_GAP) && running_for < TIME_HAS_LASTED {
            true => running_for,
            false => stored + now.saturating_sub(claimed),
        }
    }

    /// Whether a request would end within the lease. After a process was stopped, or its machine has slept, another relay
    /// may be sending the message.
    pub(super) fn has_time_for_a_request(&self, context: &AttemptContext<'_>) -> bool {
        let ends_at = self.clock.elapsed() + self.timeout(context.transport) + GRACE;
        ends_at < context.claimed + self.lease_of_a_claim(context.transport)
    }

    pub(super) fn attempt_settings(&self, transport: &dyn Transport, new_credentials: bool) -> Attempt {
        Attempt {
            timeout: self.timeout(transport),
            new_credentials,
        }
    }

    /// Awaits a transport's request. A transport that panics or hangs over one message must not end the relay of all others.
    pub(super) async fn guarded<T>(
        &self,
        request: impl Future<Output = T>,
        how: Attempt,
    ) -> Result<T, Answer> {
        let failed = |detail: &str| Answer {
            outcome: Outcome::NetworkError,
            status: None,
            rule: None,
            detail: Some(detail.to_owned()),
            retry: Retry::Backoff,
            retry_after: None,
            about: About::Moment,
            left: Left::Maybe,
        };
        tokio::select! {
            biased;
            result = AssertUnwindSafe(request).catch_unwind() => result.map_err(|_| failed("the transport failed: a fault of this program, whose log has its place")),
            () = self.clock.sleep(how.timeout + GRACE) => Err(failed("the attempt did not end within its time limit")),
        }
    }

    fn tell(&self, claim: &Claim, more: i64, answer: &Answer, began: Duration, delay: Option<Duration>) {
        self.observer.attempted(&Attempted {
            id: claim.id,
            target: &claim.target,
            key: &claim.key,
            attempt: u64::try_from(claim.attempts + more).unwrap_or(0),
            round_attempt: u32::try_from(claim.round_attempts + more).unwrap_or(u32::MAX),
            took: self.clock.elapsed().saturating_sub(began),
            answer,
            delay,
        });
    }
}

/// What an answer says about its target. `None`: it is about one message alone.
fn signal_of(
    answer: &Answer,
    began: Duration,
    policy: &Policy,
    mut limits: Limits,
    transport: &dyn Transport,
) -> Option<TargetSignal> {
    let schedule = transport.schedule();
    let mut requested = None;
    // A partner that does not deduplicate has the rule `MAY_REPEAT` instead.
    let has_failed_at_gateway = answer.left == Left::Maybe && is_gateway_failure(answer.status);
    let kind = match (answer.about, answer.outcome, answer.rule.as_deref()) {
        (_, Outcome::Accepted | Outcome::Duplicate, _) => return Some(TargetSignal::Working),
        (.., Some(rule::MESSAGE_IN_FLIGHT | rule::BATCH_NOT_ATTEMPTED)) => return None,
        (.., Some(MAY_REPEAT)) => {
            limits = doubt_pauses(schedule);
            if is_gateway_failure(answer.status) {
                TargetFailureKind::GatewayDoubt
            } else {
                TargetFailureKind::Doubt
            }
        }
        // Without a status, our own check has stopped it.
        (About::Message, Outcome::Refused, _) => return answer.status.map(|_| TargetSignal::Working),
        (About::Sender, ..) if answer.retry != Retry::Backoff => {
            limits.max_delay = schedule.map_or(policy.target_pause, |own| own.pause);
            requested = Some(Some(limits.max_delay).filter(|pause| !pause.is_zero())?);
            if !answer.is_ambiguous() {
                TargetFailureKind::Refused
            } else if answer.left == Left::Maybe && transport.memory().is_zero() {
                // Its next claim parks it.
                TargetFailureKind::Doubt
            } else {
                TargetFailureKind::AmbiguouslyRefused
            }
        }
        _ if policy::is_later(answer) => {
            requested = policy::requested_wait(answer);
            match has_failed_at_gateway {
                true => TargetFailureKind::GatewayThrottled,
                false => TargetFailureKind::Throttled,
            }
        }
        // The partner has not seen the message, so that cannot be the cause.
        (_, Outcome::NetworkError | Outcome::TokenError, _) if answer.left == Left::Nothing => {
            TargetFailureKind::Outage {
                patience: policy.span(),
            }
        }
        _ if has_failed_at_gateway => TargetFailureKind::GatewayFailed,
        _ => TargetFailureKind::MessageFailed,
    };
    Some(TargetSignal::Failing(TargetFailure {
        kind,
        began,
        requested,
        limits,
    }))
}

/// The first and the longest pause of a partner that leaves messages in doubt.
pub(super) fn doubt_pauses(schedule: Option<Schedule>) -> Limits {
    Limits {
        base_delay: schedule.map_or(Duration::from_secs(5), |own| own.first_delay),
        max_delay: schedule.map_or(Duration::from_mins(15), |own| own.max_delay),
        ..Limits::default()
    }
}

fn damaged() -> Answer {
    Answer {
        outcome: Outcome::Refused,
        status: None,
        rule: Some("sender.payload_damaged".to_owned()),
        detail: Some(
            "the stored payload does not have its SHA-256, so it was not sent: check the database's disk"
                .to_owned(),
        ),
        retry: Retry::No,
        retry_after: None,
        about: About::Message,
        left: Left::Nothing,
    }
}

fn awaiting(status: u16) -> Answer {
    Answer {
        outcome: Outcome::Accepted,
        status: Some(status),
        rule: Some(AWAITING_RECEIPT.to_owned()),
        detail: None,
        retry: Retry::No,
        retry_after: None,
        about: About::Message,
        left: Left::Maybe,
    }
}

pub(super) fn millis(span: Duration) -> i64 {
    i64::try_from(span.as_millis()).unwrap_or(i64::MAX)
}
