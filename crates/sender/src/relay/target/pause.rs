//! When a relay sends nothing to a target. Pure. Times are by this process's clock.
//!
//! | state | the relay sends | it ends when |
//! |---|---|---|
//! | `Open` | as many messages as the window allows | a failure begins a pause |
//! | `Paused`, before `until` | nothing | that time has come |
//! | `Paused`, after `until` | one message at a time | an answer shows that the reason is gone |
//! | `Probing` | only probes, which carry no message | a probe succeeds, or it is time to try a message |
//!
//! | failure | leads to |
//! |---|---|
//! | a throttle, or a clear refusal of the sender | `Paused` |
//! | no connection, for five messages in a row | `Paused` |
//! | an ambiguous refusal of five messages, and none taken yet | `Paused` |
//! | a doubt, for three messages in a row | `Paused` |
//! | a doubt that a gateway has caused | `Probing`, and then `Paused` |
//! | a failure at a gateway, for five messages in a row | `Probing`, and then `Open` if a probe succeeds |
//! | any other | no pause: it may be the fault of its message |

use std::collections::BTreeSet;
use std::time::Duration;

use storybus_client::retry::Limits;

use super::gateway::GatewayFailures;
use crate::outbox::GatewayOutage;

/// So many messages in a row may find no connection, or get an ambiguous refusal, before a pause.
const FAILURES_TO_PAUSE: usize = 5;
/// So many messages in a row may be left in doubt before a pause.
const DOUBTS_TO_PAUSE: usize = 3;
/// A message waits at most so long after its target is back.
const LONGEST_OUTAGE_PAUSE: Duration = Duration::from_secs(15);
/// The time after the first failed probe. It doubles up to [`LONGEST_OUTAGE_PAUSE`].
const FIRST_PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// What a failed attempt says about its target.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::relay) enum TargetFailureKind {
    /// It refuses the sender.
    Refused,
    /// It refuses the sender, or perhaps this message alone.
    AmbiguouslyRefused,
    /// It asks for fewer requests.
    Throttled,
    /// No connection can be made. After `patience` it pauses no more, so that messages are parked.
    Outage { patience: Duration },
    /// It does not deduplicate, and may have the message. Each of these needs an operator.
    Doubt,
    /// The same, after 502, 503, 504 or no answer: the partner may be down behind its gateway.
    GatewayDoubt,
    /// It deduplicates, and a gateway has failed for this message, or for all.
    GatewayFailed,
    /// The same, with a time to wait.
    GatewayThrottled,
    /// It can be reached, and has failed for this message.
    MessageFailed,
}

/// A failed attempt. `requested` and `limits` give the length of a pause.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::relay) struct TargetFailure {
    pub(in crate::relay) kind: TargetFailureKind,
    pub(in crate::relay) began: Duration,
    pub(in crate::relay) requested: Option<Duration>,
    pub(in crate::relay) limits: Limits,
}

/// How a probe has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::relay) enum ProbeResult {
    Succeeded,
    /// `requested` is the wait that a rate limit asks for, or zero.
    Failed {
        requested: Duration,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PauseReason {
    Refusal,
    Throttle,
    Outage,
    GatewayOutage,
    Doubt,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
enum PauseState {
    #[default]
    Open,
    Paused {
        reason: PauseReason,
        until: Duration,
    },
    Probing(Probing),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Probing {
    /// `Doubt` or `GatewayOutage`.
    reason: PauseReason,
    /// When the next probe is due. `None`: one is under way.
    next_at: Option<Duration>,
    /// The time between that probe and the following one.
    interval: Duration,
    /// No message is sent before this time, whatever a probe says.
    paused_until: Duration,
    /// At this time one message is tried, although no probe has succeeded.
    ends_at: Duration,
}

impl Probing {
    /// The state in which one message is tried.
    fn trial(self) -> PauseState {
        PauseState::Paused {
            reason: self.reason,
            until: self.paused_until,
        }
    }

    /// The state if the partner is up: only a wait that it has asked for remains.
    fn without_outage(self) -> PauseState {
        PauseState::Paused {
            reason: PauseReason::Throttle,
            until: self.paused_until,
        }
    }
}

/// The failures of one reason since the target took a message.
#[derive(Debug, Default)]
struct FailureStreak {
    reason: Option<PauseReason>,
    /// The first of the messages that failed.
    messages: BTreeSet<i64>,
    pauses: u32,
    first_pause_at: Duration,
}

#[derive(Debug, Default)]
pub(in crate::relay) struct TargetPause {
    state: PauseState,
    streak: FailureStreak,
    /// These are counted apart, so that a rate limit does not hide the failures between them.
    throttles: FailureStreak,
    gateway: GatewayFailures,
    last_pause_at: Duration,
    /// If so, the URL and the credentials have worked.
    has_delivered: bool,
    /// When the run began. An earlier attempt had the settings of the relay that this one replaces.
    run_began: Duration,
}

impl TargetPause {
    pub(super) fn since(run_began: Duration) -> Self {
        Self {
            run_began,
            ..Self::default()
        }
    }

    /// Whether a failure is the first of the attempts that were under way together.
    pub(in crate::relay) fn is_news(&self, failure: &TargetFailure) -> bool {
        self.state == PauseState::Open || failure.began >= self.last_pause_at
    }

    /// Notes that the target has taken a message, or said something final about it.
    pub(in crate::relay) fn delivered(&mut self) {
        self.has_delivered = true;
        self.streak = FailureStreak::default();
        self.throttles = FailureStreak::default();
        self.gateway = GatewayFailures::default();
        // A requested wait holds, and after a doubt a probe decides, whatever was under way.
        self.state = match self.state {
            PauseState::Paused { reason, .. } if reason != PauseReason::Throttle => PauseState::Open,
            PauseState::Probing(probing) if probing.reason == PauseReason::GatewayOutage => {
                probing.without_outage()
            }
            state => state,
        };
    }

    /// Notes a failure. Returns how long the target pauses for it, if it does.
    pub(in crate::relay) fn failed(
        &mut self,
        id: i64,
        failure: &TargetFailure,
        now: Duration,
        fraction: f64,
    ) -> Option<Duration> {
        if failure.began < self.run_began {
            return None;
        }
        let length = self.count(id, failure, now, fraction);
        match failure.kind {
            TargetFailureKind::GatewayDoubt => self.probe_until(now, now + failure.limits.max_delay),
            TargetFailureKind::GatewayFailed | TargetFailureKind::GatewayThrottled => {
                self.failed_at_gateway(id, now)
            }
            TargetFailureKind::AmbiguouslyRefused | TargetFailureKind::MessageFailed => {
                self.gateway = GatewayFailures::default();
            }
            _ => {}
        }
        length
    }

    /// Adds a failure to its streak, and pauses if that is long enough.
    fn count(&mut self, id: i64, failure: &TargetFailure, now: Duration, fraction: f64) -> Option<Duration> {
        let (reason, messages_to_pause) = match failure.kind {
            TargetFailureKind::Throttled | TargetFailureKind::GatewayThrottled => (PauseReason::Throttle, 1),
            TargetFailureKind::Refused => (PauseReason::Refusal, 1),
            TargetFailureKind::AmbiguouslyRefused if !self.has_delivered => {
                (PauseReason::Refusal, FAILURES_TO_PAUSE)
            }
            TargetFailureKind::Outage { .. } => (PauseReason::Outage, FAILURES_TO_PAUSE),
            TargetFailureKind::Doubt | TargetFailureKind::GatewayDoubt => {
                (PauseReason::Doubt, DOUBTS_TO_PAUSE)
            }
            TargetFailureKind::AmbiguouslyRefused
            | TargetFailureKind::GatewayFailed
            | TargetFailureKind::MessageFailed => {
                self.reached(now);
                return None;
            }
        };
        let is_paused = self.paused_until(now).is_some();
        if reason != PauseReason::Throttle && !is_paused {
            self.throttles = FailureStreak::default();
        }
        let streak = self.streak_of(reason);
        if streak
            .reason
            .is_none_or(|earlier| earlier != reason && !is_paused)
        {
            *streak = FailureStreak {
                reason: Some(reason),
                ..FailureStreak::default()
            };
        }
        let messages = &mut streak.messages;
        if messages.len() < FAILURES_TO_PAUSE {
            messages.insert(id);
        }
        if messages.len() < messages_to_pause {
            return None;
        }
        let length = self.lengthen(reason, failure, now, fraction)?;
        self.pause(reason, now + length);
        Some(length)
    }

    fn streak_of(&mut self, reason: PauseReason) -> &mut FailureStreak {
        match reason {
            PauseReason::Throttle => &mut self.throttles,
            _ => &mut self.streak,
        }
    }

    /// Ends a pause that is over, if any answer disproves its reason.
    fn reached(&mut self, now: Duration) {
        let is_disproved = |reason| {
            matches!(
                reason,
                PauseReason::Outage | PauseReason::GatewayOutage | PauseReason::Refusal
            )
        };
        if matches!(self.state, PauseState::Paused { reason, until } if until <= now && is_disproved(reason))
        {
            self.state = PauseState::Open;
        }
        if self.paused_until(now).is_none() && self.streak.reason == Some(PauseReason::Outage) {
            self.streak = FailureStreak::default();
        }
    }

    /// Counts a pause of the streak, and returns its length. `None`: the patience is over.
    fn lengthen(
        &mut self,
        reason: PauseReason,
        failure: &TargetFailure,
        now: Duration,
        fraction: f64,
    ) -> Option<Duration> {
        let is_news = self.is_news(failure);
        if is_news {
            self.last_pause_at = now;
        }
        let streak = self.streak_of(reason);
        if streak.pauses == 0 {
            streak.first_pause_at = now;
        }
        streak.pauses = streak.pauses.saturating_add(is_news.into());
        let length = failure.limits.delay(streak.pauses, failure.requested, fraction);
        let TargetFailureKind::Outage { patience } = failure.kind else {
            return Some(length);
        };
        let left = patience.saturating_sub(now - streak.first_pause_at);
        if !left.is_zero() {
            return Some(length.min(left).min(LONGEST_OUTAGE_PAUSE));
        }
        if self.paused_until(now).is_none() {
            self.state = PauseState::Open;
        }
        None
    }

    /// The pause that ends last counts.
    fn pause(&mut self, reason: PauseReason, until: Duration) {
        match &mut self.state {
            PauseState::Probing(probing) => probing.paused_until = probing.paused_until.max(until),
            PauseState::Paused { until: later, .. } if *later > until => {}
            state => *state = PauseState::Paused { reason, until },
        }
    }

    fn failed_at_gateway(&mut self, id: i64, now: Duration) {
        let has_probed = self.gateway.is_outage();
        self.gateway.note(id, now);
        let Some(trial_interval) = self.gateway.trial_interval(now) else {
            return;
        };
        let paused_until = self.paused_until(now).unwrap_or(now);
        let ends_at = paused_until.max(now + trial_interval);
        // The message that has just failed says as much as a probe.
        let next_at = match has_probed {
            true => ends_at.min(now + LONGEST_OUTAGE_PAUSE),
            false => now,
        };
        self.begin_probing(Probing {
            reason: PauseReason::GatewayOutage,
            next_at: Some(next_at.max(paused_until)),
            interval: LONGEST_OUTAGE_PAUSE,
            paused_until,
            ends_at,
        });
    }

    /// Goes on where an earlier process has stopped.
    pub(in crate::relay) fn resume_outage(&mut self, outage: &GatewayOutage, now: Duration) {
        self.gateway = GatewayFailures::Outage {
            noticed_at: now,
            earlier: outage.duration,
            messages: outage.failed_messages.clone(),
        };
        let trial_interval = self.gateway.trial_interval(now).unwrap_or_default();
        self.begin_probing(Probing {
            reason: PauseReason::GatewayOutage,
            next_at: Some(now),
            interval: LONGEST_OUTAGE_PAUSE,
            paused_until: now,
            ends_at: now + trial_interval.saturating_sub(outage.since_attempt),
        });
    }

    /// After a doubt: sends no message until a probe succeeds, or until `ends_at`.
    pub(in crate::relay) fn probe_until(&mut self, now: Duration, ends_at: Duration) {
        self.begin_probing(Probing {
            reason: PauseReason::Doubt,
            next_at: Some(now),
            interval: FIRST_PROBE_INTERVAL,
            paused_until: self.paused_until(now).unwrap_or(now),
            ends_at,
        });
    }

    fn begin_probing(&mut self, probing: Probing) {
        if !matches!(self.state, PauseState::Probing(_)) {
            self.state = PauseState::Probing(probing);
        }
    }

    /// Whether a probe is due. If so, it counts as under way until [`probed`](Self::probed).
    pub(in crate::relay) fn begin_probe(&mut self, now: Duration) -> bool {
        match &mut self.state {
            PauseState::Probing(probing) if probing.next_at.is_some_and(|at| at <= now) => {
                probing.next_at = None;
                true
            }
            _ => false,
        }
    }

    pub(in crate::relay) fn probed(&mut self, result: ProbeResult, now: Duration) {
        let PauseState::Probing(probing) = &mut self.state else {
            return;
        };
        match result {
            ProbeResult::Succeeded if probing.reason == PauseReason::GatewayOutage => {
                self.gateway = GatewayFailures::default();
                self.state = probing.without_outage();
            }
            ProbeResult::Succeeded => self.state = probing.trial(),
            ProbeResult::Failed { requested } => {
                probing.paused_until = probing.paused_until.max(now + requested);
                if now + requested >= probing.ends_at {
                    self.state = probing.trial();
                    return;
                }
                probing.next_at = Some((now + probing.interval.max(requested)).min(probing.ends_at));
                probing.interval = (probing.interval * 2).min(LONGEST_OUTAGE_PAUSE);
            }
        }
    }

    pub(in crate::relay) fn is_probe_under_way(&self) -> bool {
        matches!(self.state, PauseState::Probing(Probing { next_at: None, .. }))
    }

    /// Until when no message is sent, at the latest. `None`: the target does not pause.
    pub(in crate::relay) fn paused_until(&self, now: Duration) -> Option<Duration> {
        match self.state {
            PauseState::Open => None,
            PauseState::Paused { until, .. } => (until > now).then_some(until),
            PauseState::Probing(probing) => Some(probing.ends_at),
        }
    }

    /// How long until the pause ends, or a probe is due.
    pub(in crate::relay) fn next_change_in(&self, now: Duration) -> Option<Duration> {
        let at = match self.state {
            PauseState::Probing(probing) => probing.next_at,
            _ => self.paused_until(now),
        };
        at.map(|at| at.saturating_sub(now))
    }

    /// Whether the target gets one message at a time. A first throttle only narrows the `window`.
    pub(in crate::relay) fn is_on_trial(&self, window: usize) -> bool {
        match self.state {
            PauseState::Open => false,
            PauseState::Paused {
                reason: PauseReason::Throttle,
                ..
            } => self.throttles.pauses > 1 && window == 1,
            PauseState::Paused { .. } | PauseState::Probing(_) => true,
        }
    }

    /// Whether the messages that failed may have caused the pause, so that their neighbours would fail too.
    pub(in crate::relay) fn may_be_caused_by_messages(&self) -> bool {
        self.gateway.is_outage()
            || self.throttles.pauses > 0
            || (self.streak.pauses > 0 && self.streak.reason != Some(PauseReason::Outage))
    }

    /// Whether a caller that waits no longer than `patience` for a throttle should stop waiting.
    pub(in crate::relay) fn is_given_up(&self, now: Duration, patience: Duration) -> bool {
        match self.state {
            PauseState::Open => false,
            PauseState::Probing(probing) => probing.interval > FIRST_PROBE_INTERVAL,
            PauseState::Paused { until, .. } if until <= now => false,
            PauseState::Paused {
                reason: PauseReason::Throttle,
                until,
            } => self.throttles.pauses > 0 && until.saturating_sub(self.throttles.first_pause_at) > patience,
            PauseState::Paused { .. } => true,
        }
    }
}
