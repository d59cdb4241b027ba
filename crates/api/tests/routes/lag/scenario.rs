//! The scenario that a seed draws: the true situation of a consumer, and its settings.

use std::ops::Range;

use storybus_testkit::SeededRandom;

/// The fault begins at this second.
pub(super) const BEGIN: u64 = 120;
/// By this second the consumer's vendor has repaired all but a poison message.
pub(super) const END: u64 = 1020;
/// The queue of an overloaded consumer is purged at this second.
pub(super) const PURGE: u64 = 720;
/// The message that is published at [`BEGIN`]. It is the poison message, or the one whose handler hangs.
pub(super) const MARKED: u64 = 99;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Situation {
    Healthy,
    /// A burst of messages that takes the consumer ten minutes.
    CatchUp,
    /// Each message takes one and a half visibility timeouts, which the program extends. An endpoint takes
    /// longer than the time between two messages.
    SlowSteps,
    /// A catch-up with ten messages in each receive.
    Batches,
    /// The handler of one message never returns, and the program extends its visibility timeout.
    Hang,
    Poison,
    /// The consumer's database is down, so every message fails.
    Outage,
    /// The same in the middle of a catch-up.
    OutageInCatchUp,
    /// The program crashes after each receive. An endpoint gives no answer.
    CrashLoop,
    /// A message comes every seven minutes.
    Quiet,
    /// The program has ended. An endpoint gives no answer.
    Stopped,
    /// One message crashes the program, which loses all that it has received.
    CrashingMessage,
    /// After a bad deployment the program rejects its whole backlog. An endpoint answers 422.
    Rejecting,
    /// During maintenance an endpoint answers 503 with a long `Retry-After`, and is back early. A program that
    /// pulls has an outage.
    Maintenance,
    /// A catch-up while the new messages come in bursts, at two thirds of the consumer's pace.
    BurstyCatchUp,
    /// The same bursts bring more than the consumer can take, until an operator purges the queue once.
    Overloaded,
    /// A few messages succeed shortly after the poison message, and then nothing arrives.
    PoisonBeforeQuiet,
}

pub(super) const SITUATIONS: [Situation; 17] = [
    Situation::Healthy,
    Situation::CatchUp,
    Situation::SlowSteps,
    Situation::Batches,
    Situation::Hang,
    Situation::Poison,
    Situation::Outage,
    Situation::OutageInCatchUp,
    Situation::CrashLoop,
    Situation::Quiet,
    Situation::Stopped,
    Situation::CrashingMessage,
    Situation::Rejecting,
    Situation::Maintenance,
    Situation::BurstyCatchUp,
    Situation::Overloaded,
    Situation::PoisonBeforeQuiet,
];

/// What a program that pulls does when its handler fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum AfterFailure {
    /// It returns the message with the libraries' delays: 30 seconds, doubled up to five minutes.
    BacksOff,
    /// It returns the message for five seconds.
    RetriesSoon,
    /// It lets the visibility timeout end.
    Forgets,
}

#[derive(Debug, Clone)]
pub(super) struct Scenario {
    pub(super) seed: u64,
    pub(super) situation: Situation,
    pub(super) is_pushed: bool,
    pub(super) is_on_aws: bool,
    pub(super) visibility: u64,
    pub(super) concurrency: u64,
    pub(super) after_failure: AfterFailure,
    /// The seconds between two messages.
    pub(super) pace: u64,
    /// When every message fails.
    pub(super) outage: Range<u64>,
    /// When a bus on one machine restarts, and loses its counts.
    pub(super) restart: Option<u64>,
}

impl Scenario {
    pub(super) fn drawn(seed: u64, situation: Situation, is_pushed: bool, is_on_aws: bool) -> Self {
        let random = SeededRandom::new(seed * 100 + situation as u64);
        let one_of = |choices: &[u64]| choices[(random.next_u64() % choices.len() as u64) as usize];
        let after_failure = [
            AfterFailure::BacksOff,
            AfterFailure::RetriesSoon,
            AfterFailure::Forgets,
        ];
        let has_bursts = matches!(situation, Situation::BurstyCatchUp | Situation::Overloaded);
        let lasts = one_of(&[150, 300, 480]);
        Self {
            seed,
            situation,
            is_pushed,
            is_on_aws,
            visibility: one_of(&[30, 60, 60, 300]),
            // The engine in memory is slow with the queue that would overload three workers.
            concurrency: one_of(if has_bursts { &[1] } else { &[1, 3] }),
            after_failure: after_failure[one_of(&[0, 0, 1, 2]) as usize],
            pace: if situation == Situation::Quiet {
                420
            } else {
                one_of(&[15, 20, 30])
            },
            outage: match situation {
                Situation::Rejecting => BEGIN..BEGIN + 480,
                Situation::Outage | Situation::CrashLoop | Situation::Maintenance => BEGIN..BEGIN + lasts,
                Situation::OutageInCatchUp => BEGIN + 180..BEGIN + 180 + lasts,
                Situation::Stopped => BEGIN..END,
                _ => 0..0,
            },
            restart: Some(one_of(&[0, 0, 0, 215, 330, 585])).filter(|second| *second > 0 && !is_on_aws),
        }
    }

    /// How many further messages are published at [`BEGIN`].
    pub(super) fn burst(&self) -> u64 {
        match self.situation {
            Situation::CatchUp
            | Situation::BurstyCatchUp
            | Situation::Batches
            | Situation::OutageInCatchUp
            | Situation::Rejecting => 120 * self.concurrency,
            Situation::SlowSteps if self.is_pushed => 20 * self.concurrency,
            _ => 0,
        }
    }

    /// How many messages are published at another second. A worker handles one in five seconds.
    pub(super) fn arrivals(&self, second: u64) -> u64 {
        let burst = |size| size * u64::from(second.is_multiple_of(45));
        match self.situation {
            _ if second >= END => 0,
            Situation::BurstyCatchUp => burst(6),
            Situation::Overloaded => burst(22),
            Situation::PoisonBeforeQuiet if second > BEGIN + 90 => 0,
            _ => second.is_multiple_of(self.pace).into(),
        }
    }

    /// Whether the bus can know of no success between two redeliveries of the poison message: the quiet begins
    /// before the first one, or a restart loses the counts just after the last success.
    pub(super) fn lacks_evidence(&self) -> bool {
        let is_redelivered_late = self.after_failure == AfterFailure::Forgets && self.visibility > 90;
        self.situation == Situation::PoisonBeforeQuiet
            && !self.is_pushed
            && (is_redelivered_late || self.restart == Some(215))
    }

    fn has_poison(&self) -> bool {
        matches!(
            self.situation,
            Situation::Poison | Situation::CrashingMessage | Situation::PoisonBeforeQuiet
        )
    }

    pub(super) fn fails(&self, number: u64, second: u64) -> bool {
        self.outage.contains(&second) || (self.has_poison() && number == MARKED)
    }

    pub(super) fn hangs(&self, number: u64, second: u64) -> bool {
        self.situation == Situation::Hang && number == MARKED && second < END
    }

    /// Whether no message is to be given up, however often it is tried.
    pub(super) fn is_good(&self, number: u64) -> bool {
        // An endpoint that never answers one message fails for that message.
        let is_bad = self.has_poison() || (self.situation == Situation::Hang && self.is_pushed);
        !(is_bad && number == MARKED)
    }
}
