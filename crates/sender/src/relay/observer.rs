//! What a relay tells of its work: identifiers, numbers and answers, never a payload.

use std::time::Duration;

use super::target::TargetChange;
use crate::answer::Answer;
use crate::outbox::{OutboxError, State};

/// Who watches a relay. Calls come from the relay's own task, one at a time: they are quick.
pub trait Observer: Send + Sync {
    /// An attempt was answered, or was not.
    fn attempted(&self, attempt: &Attempted<'_>) {
        let _ = attempt;
    }

    /// A message is delivered, refused or parked, and that is written down.
    fn ended(&self, message: &Ended<'_>) {
        let _ = message;
    }

    /// An attempt's lease had run out, and another relay has the message: what this attempt came to is not written down.
    fn taken_over(&self, target: &str, key: &str) {
        let _ = (target, key);
    }

    /// The partner refused the sender, or asked to wait: nothing is sent to it for so long.
    fn paused(&self, target: &str, pause: Duration) {
        let _ = (target, pause);
    }

    /// A target has gone down, refuses the sender, or is back.
    fn target_changed(&self, target: &str, change: &TargetChange) {
        let _ = (target, change);
    }

    /// A [probe](crate::transport::Transport::probe) has ended. Without a `failure`, the partner is back.
    fn probed(&self, target: &str, failure: Option<&Answer>) {
        let _ = (target, failure);
    }

    /// The database has failed over or was restored, and so many more messages may have arrived.
    fn database_changed(&self, messages: u64) {
        let _ = messages;
    }

    /// So many messages were written while the database's clock was ahead. Their times are corrected.
    fn clock_set_back(&self, messages: u64) {
        let _ = messages;
    }

    /// The bus was restored from a backup, and the relay resends what it has lost.
    fn resend(&self, target: &str, event: &ResendEvent<'_>) {
        let _ = (target, event);
    }

    /// The outbox could be read and written: the relay is well.
    fn stepped(&self, step: &StepTaken) {
        let _ = step;
    }

    /// The outbox could not be read or written. The relay tries again.
    fn troubled(&self, error: &OutboxError) {
        let _ = error;
    }
}

/// Nobody watches.
#[derive(Debug, Clone, Copy)]
pub struct Unobserved;

impl Observer for Unobserved {}

/// A step that is over: one transaction that settled, moved lines up, and claimed.
#[derive(Debug, Clone, Copy)]
pub struct StepTaken {
    /// How long it took.
    pub took: Duration,
    /// How many messages are being sent now.
    pub under_way: usize,
}

/// An attempt that is over.
#[derive(Debug, Clone, Copy)]
pub struct Attempted<'a> {
    /// The message's number in the outbox.
    pub id: i64,
    /// Whom it is for.
    pub target: &'a str,
    /// What it is known by; on a bus its `message_id`.
    pub key: &'a str,
    /// The how many-th attempt of this message, over all rounds.
    pub attempt: u64,
    /// The how many-th of this round.
    pub round_attempt: u32,
    /// How long it took.
    pub took: Duration,
    /// What came of it.
    pub answer: &'a Answer,
    /// When the next one is made, if one is: after so long.
    pub delay: Option<Duration>,
}

/// A message that is no longer pending.
#[derive(Debug, Clone, Copy)]
pub struct Ended<'a> {
    /// Its number in the outbox.
    pub id: i64,
    /// Whom it is for.
    pub target: &'a str,
    /// What it is known by.
    pub key: &'a str,
    /// Delivered, refused or parked.
    pub state: State,
    /// How many attempts were made.
    pub attempts: u64,
    /// The rule of the last answer, or why the relay parked it without one.
    pub rule: Option<&'a str>,
    /// For people.
    pub detail: Option<&'a str>,
}

/// A step of the resend after a restore of the bus.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum ResendEvent<'a> {
    /// It has begun, or continues. New messages wait until it has finished.
    Begun,
    /// The bus does not get one message. It stays delivered in the outbox.
    Skipped {
        /// The message's key.
        key: &'a str,
        /// For people.
        reason: &'a str,
    },
    /// Deliveries of the lost period that a relay never resends: those from before the outbox last changed its
    /// workspace, those that an operator has confirmed, and those whose first attempt is more than 7 days ago.
    LeftOut {
        /// How many.
        messages: u64,
    },
    /// It has stopped, and continues later.
    Interrupted {
        /// For people.
        reason: &'a str,
    },
    /// It has finished.
    Finished {
        /// How many messages this relay has gone through since it began.
        messages: u64,
        /// How many were skipped, by any relay.
        not_resent: u64,
    },
}
