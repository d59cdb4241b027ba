//! When a relay sends nothing to a target. Pure. Times are by this process's clock.
//!
//! | state | the relay sends | it ends when |
//! |---|---|---|
//! | `Open` | as many messages as the window allows | a failure begins a pause |
//! | `Paused`, before `until` | nothing | that time has come |
//! | `Paused`, after `until` | one message at a time | an answer shows that the reason is gone |
//! | `Probing` | only probes, which carry no message | a probe succeeds, or the longest pause is over |
//!
//! | failure | leads to |
//! |---|---|
//! | a throttle, or a clear refusal of the sender | `Paused` |
//! | no connection, for five messages in a row | `Paused` |
//! | an ambiguous refusal of five messages, and none taken yet | `Paused` |
//! | a doubt, for three messages in a row | `Paused` |
//! | a doubt that a gateway has caused | `Probing`, and then `Paused` |
//! | any other | no pause: it may be the fault of its message |

use std::collections::BTreeSet;
use std::time::Duration;

use crate::call::Limits;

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
pub(super) enum TargetFailureKind {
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
    /// It can be reached, and has failed for this message.
    MessageFailed,
}

/// A failed attempt. `requested` and `limits` give the length of a pause.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct TargetFailure {
    pub(super) kind: TargetFailureKind,
    pub(super) began: Duration,
    pub(super) requested: Option<Duration>,
    pub(super) limits: Limits,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PauseReason {
    Refusal,
    Throttle,
    Outage,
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
    /// When the next probe is due. `None`: one is under way.
    next_at: Option<Duration>,
    failed: u32,
    /// No message is sent before this time, whatever a probe says.
    paused_until: Duration,
    /// At this time one message is tried, although no probe has succeeded.
    ends_at: Duration,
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
pub(super) struct TargetPause {
    state: PauseState,
    streak: FailureStreak,
    last_pause_at: Duration,
    /// If so, the URL and the credentials have worked.
    has_delivered: bool,
}

impl TargetPause {
    /// Whether a failure is the first of the attempts that were under way together.
    pub(super) fn is_news(&self, failure: &TargetFailure) -> bool {
        self.state == PauseState::Open || failure.began >= self.last_pause_at
    }

    /// Notes that the target has taken a message, or said something final about it.
    pub(super) fn delivered(&mut self) {
        self.has_delivered = true;
        self.streak = FailureStreak::default();
        // A requested wait holds, and a probe decides, whatever was under way.
        if matches!(self.state, PauseState::Paused { reason, .. } if reason != PauseReason::Throttle) {
            self.state = PauseState::Open;
        }
    }

    /// Notes a failure. Returns how long the target pauses for it, if it does.
    pub(super) fn failed(
        &mut self,
        id: i64,
        failure: &TargetFailure,
        now: Duration,
        fraction: f64,
    ) -> Option<Duration> {
        let (reason, messages_to_pause) = match failure.kind {
            TargetFailureKind::Throttled => (PauseReason::Throttle, 1),
            TargetFailureKind::Refused => (PauseReason::Refusal, 1),
            TargetFailureKind::AmbiguouslyRefused if !self.has_delivered => {
                (PauseReason::Refusal, FAILURES_TO_PAUSE)
            }
            TargetFailureKind::Outage { .. } => (PauseReason::Outage, FAILURES_TO_PAUSE),
            TargetFailureKind::Doubt | TargetFailureKind::GatewayDoubt => {
                (PauseReason::Doubt, DOUBTS_TO_PAUSE)
            }
            TargetFailureKind::AmbiguouslyRefused | TargetFailureKind::MessageFailed => {
                self.reached(now);
                return None;
            }
        };
        if self.streak.reason != Some(reason) && self.paused_until(now).is_none() {
            self.streak = FailureStreak {
                reason: Some(reason),
                ..FailureStreak::default()
            };
        }
        if self.streak.messages.len() < FAILURES_TO_PAUSE {
            self.streak.messages.insert(id);
        }
        let mut length = None;
        if self.streak.messages.len() >= messages_to_pause {
            length = self.lengthen(failure, now, fraction);
        }
        if let Some(length) = length {
            self.pause(reason, now + length);
        }
        if failure.kind == TargetFailureKind::GatewayDoubt {
            self.probe_until(now, now + failure.limits.max_delay);
        }
        length
    }

    /// Ends a pause that is over, if any answer disproves its reason.
    fn reached(&mut self, now: Duration) {
        let is_disproved = |reason| matches!(reason, PauseReason::Outage | PauseReason::Refusal);
        if matches!(self.state, PauseState::Paused { reason, until } if until <= now && is_disproved(reason))
        {
            self.state = PauseState::Open;
        }
        if self.state == PauseState::Open && self.streak.reason == Some(PauseReason::Outage) {
            self.streak = FailureStreak::default();
        }
    }

    /// Counts a pause of the streak, and returns its length. `None`: the patience is over.
    fn lengthen(&mut self, failure: &TargetFailure, now: Duration, fraction: f64) -> Option<Duration> {
        if self.streak.pauses == 0 {
            self.streak.first_pause_at = now;
        }
        if self.is_news(failure) {
            self.streak.pauses = self.streak.pauses.saturating_add(1);
            self.last_pause_at = now;
        }
        let length = failure
            .limits
            .delay(self.streak.pauses, failure.requested, fraction);
        let TargetFailureKind::Outage { patience } = failure.kind else {
            return Some(length);
        };
        let left = patience.saturating_sub(now - self.streak.first_pause_at);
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

    /// Sends no message until a probe succeeds, or until `ends_at`.
    pub(super) fn probe_until(&mut self, now: Duration, ends_at: Duration) {
        let paused_until = match self.state {
            PauseState::Probing(_) => return,
            PauseState::Paused { until, .. } => until,
            PauseState::Open => now,
        };
        self.state = PauseState::Probing(Probing {
            next_at: Some(now),
            failed: 0,
            paused_until,
            ends_at,
        });
    }

    /// Whether a probe is due. If so, it counts as under way until [`probed`](Self::probed).
    pub(super) fn begin_probe(&mut self, now: Duration) -> bool {
        match &mut self.state {
            PauseState::Probing(probing) if probing.next_at.is_some_and(|at| at <= now) => {
                probing.next_at = None;
                true
            }
            _ => false,
        }
    }

    pub(super) fn probed(&mut self, has_succeeded: bool, now: Duration) {
        let PauseState::Probing(probing) = &mut self.state else {
            return;
        };
        if has_succeeded || now >= probing.ends_at {
            self.state = PauseState::Paused {
                reason: PauseReason::Doubt,
                until: probing.paused_until,
            };
            return;
        }
        let interval = FIRST_PROBE_INTERVAL.saturating_mul(2_u32.saturating_pow(probing.failed));
        probing.next_at = Some((now + interval.min(LONGEST_OUTAGE_PAUSE)).min(probing.ends_at));
        probing.failed = probing.failed.saturating_add(1);
    }

    pub(super) fn is_probe_under_way(&self) -> bool {
        matches!(self.state, PauseState::Probing(Probing { next_at: None, .. }))
    }

    /// Until when no message is sent, at the latest. `None`: the target does not pause.
    pub(super) fn paused_until(&self, now: Duration) -> Option<Duration> {
        match self.state {
            PauseState::Open => None,
            PauseState::Paused { until, .. } => (until > now).then_some(until),
            PauseState::Probing(probing) => Some(probing.ends_at),
        }
    }

    /// How long until the pause ends, or a probe is due.
    pub(super) fn next_change_in(&self, now: Duration) -> Option<Duration> {
        let at = match self.state {
            PauseState::Probing(probing) => probing.next_at,
            _ => self.paused_until(now),
        };
        at.map(|at| at.saturating_sub(now))
    }

    /// Whether the target gets one message at a time. A first throttle only narrows the `window`.
    pub(super) fn is_on_trial(&self, window: usize) -> bool {
        match self.state {
            PauseState::Open => false,
            PauseState::Paused {
                reason: PauseReason::Throttle,
                ..
            } => self.streak.pauses > 1 && window == 1,
            PauseState::Paused { .. } | PauseState::Probing(_) => true,
        }
    }

    /// Whether the messages that failed may have caused the pause, so that their neighbours would fail too.
    pub(super) fn may_be_caused_by_messages(&self) -> bool {
        self.streak.pauses > 0 && self.streak.reason != Some(PauseReason::Outage)
    }

    /// Whether a caller that waits no longer than `patience` for a throttle should stop waiting.
    pub(super) fn is_given_up(&self, now: Duration, patience: Duration) -> bool {
        match self.state {
            PauseState::Open => false,
            PauseState::Probing(probing) => probing.failed > 0,
            PauseState::Paused { until, .. } if until <= now => false,
            PauseState::Paused {
                reason: PauseReason::Throttle,
                until,
            } => self.streak.pauses > 0 && until.saturating_sub(self.streak.first_pause_at) > patience,
            PauseState::Paused { .. } => true,
        }
    }
}
