//! The recent traffic of a queue, which is the evidence for the findings about its consumer.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use storybus_protocol::id::MessageId;

use super::time::Millis;

/// How far back the arrivals and successes of a queue are counted.
pub const FLOW_HISTORY: Duration = Duration::from_mins(10);
const SLOT_MILLIS: i64 = 10_000;
/// The most slots that a recorder keeps. Idle slots take no place.
const MOST_SLOTS: usize = 61;
/// The most messages whose redeliveries a recorder keeps.
const MOST_REDELIVERED: usize = 1000;
/// A full recorder forgets a message that was not received for so long.
const REDELIVERY_FORGOTTEN: Duration = Duration::from_hours(24);
/// Messages that were received within this time of each other may have been lost in one crash.
const RECEIVED_TOGETHER: Duration = Duration::from_mins(1);

/// The messages that entered a queue, and those that were acknowledged, in some period.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct FlowSlot {
    /// Publishes, replays and redrives.
    pub arrived: u64,
    /// Acknowledgments.
    pub succeeded: u64,
}

/// The counts of a queue in consecutive periods of equal length.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueueFlow {
    /// The length of each period.
    pub slot_length: Duration,
    /// The oldest first. A time without counts, such as before a restart, has no slots.
    pub slots: Vec<FlowSlot>,
    /// Whether these are the metrics of SQS, which are minutes late and count a rejection as a success.
    pub is_from_sqs: bool,
}

/// When a message was received again.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RedeliveryTimes {
    /// The first redelivery that the engine has noted.
    pub first: Millis,
    /// The one before the last.
    pub previous: Option<Millis>,
    /// The last one.
    pub last: Millis,
}

impl RedeliveryTimes {
    /// The times after one more redelivery.
    #[must_use]
    pub fn after(earlier: Option<Self>, now: Millis) -> Self {
        Self {
            first: earlier.map_or(now, |it| it.first),
            previous: earlier.map(|it| it.last),
            last: now,
        }
    }
}

/// The order of a queue's recent successes and redeliveries, as far as its engine knows it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct QueueEvents {
    /// Since when the engine has seen every success. `None` if it notes none.
    pub successes_since: Option<Millis>,
    /// The last success of each recent slot.
    pub successes: Vec<Millis>,
    /// The messages that were received again and are still in the queue.
    pub redelivered: Vec<(MessageId, RedeliveryTimes)>,
}

#[derive(Debug, Clone, Copy)]
struct RecordedSlot {
    number: i64,
    counts: FlowSlot,
}

/// Records the traffic of one queue in memory, for an engine that sees all of it. A message is known by its place
/// in the queue.
#[derive(Debug, Clone, Default)]
pub struct FlowRecorder {
    slots: VecDeque<RecordedSlot>,
    successes: VecDeque<Millis>,
    redelivered: BTreeMap<u64, (MessageId, RedeliveryTimes)>,
    purged_at: Option<Millis>,
}

fn slot_number(at: Millis) -> i64 {
    at.0.div_euclid(SLOT_MILLIS)
}

fn push_bounded<T>(list: &mut VecDeque<T>, entry: T) {
    if list.len() == MOST_SLOTS {
        list.pop_front();
    }
    list.push_back(entry);
}

impl FlowRecorder {
    fn count(&mut self, now: Millis, arrived: u64, succeeded: u64) {
        let number = slot_number(now);
        match self.slots.back_mut() {
            Some(last) if last.number >= number => {
                last.counts.arrived += arrived;
                last.counts.succeeded += succeeded;
            }
            _ => {
                let counts = FlowSlot { arrived, succeeded };
                push_bounded(&mut self.slots, RecordedSlot { number, counts });
            }
        }
    }

    /// Notes that a message has entered the queue.
    pub fn note_arrival(&mut self, now: Millis) {
        self.count(now, 1, 0);
    }

    /// Notes an acknowledgment.
    pub fn note_success(&mut self, now: Millis) {
        self.count(now, 0, 1);
        self.successes
            .pop_back_if(|last| slot_number(*last) >= slot_number(now));
        push_bounded(&mut self.successes, now);
    }

    /// Notes that a message is received for the second time, or a later one.
    pub fn note_redelivery(&mut self, place: u64, message: MessageId, now: Millis) {
        let earlier = self.redelivered.get(&place).map(|(_, times)| *times);
        self.redelivered
            .insert(place, (message, RedeliveryTimes::after(earlier, now)));
        if self.redelivered.len() > MOST_REDELIVERED {
            // A finding is about the oldest messages, unless they have expired or were erased without a note.
            let first = self.redelivered.values().next();
            match first.is_some_and(|(_, times)| times.last.until(now) > REDELIVERY_FORGOTTEN) {
                true => self.redelivered.pop_first(),
                false => self.redelivered.pop_last(),
            };
        }
    }

    /// Notes that a message has left the queue, for whatever reason.
    pub fn note_exit(&mut self, place: u64) {
        self.redelivered.remove(&place);
    }

    /// Notes that an operator gives a message up. It may have crashed the consumer, so the failures of
    /// the messages that were received with it prove nothing.
    pub fn note_given_up(&mut self, place: u64) {
        let Some((_, given_up)) = self.redelivered.remove(&place) else {
            return;
        };
        let together = given_up.last.minus(RECEIVED_TOGETHER)..given_up.last.plus(RECEIVED_TOGETHER);
        for (_, times) in self.redelivered.values_mut() {
            if together.contains(&times.last) {
                *times = RedeliveryTimes::after(None, times.last);
            }
        }
    }

    /// Notes a purge. Earlier counts do not explain the queue's depth any more.
    pub fn note_purge(&mut self, now: Millis) {
        self.slots.clear();
        self.redelivered.clear();
        self.purged_at = Some(now);
    }

    /// The events, for a recorder that began at `since`.
    #[must_use]
    pub fn events(&self, since: Millis) -> QueueEvents {
        QueueEvents {
            successes_since: Some(since),
            successes: self.successes.iter().copied().collect(),
            redelivered: self.redelivered.values().copied().collect(),
        }
    }

    /// The counts, for a recorder that began at `since`. The last slot has not ended yet.
    #[must_use]
    pub fn flow(&self, since: Millis, now: Millis) -> QueueFlow {
        let start = since.max(now.minus(FLOW_HISTORY));
        let start = self.purged_at.map_or(start, |at| at.max(start));
        let counts_of = |number| {
            let slot = self.slots.iter().find(|slot| slot.number == number);
            slot.map(|slot| slot.counts).unwrap_or_default()
        };
        QueueFlow {
            slot_length: Duration::from_millis(SLOT_MILLIS.unsigned_abs()),
            slots: (slot_number(start)..=slot_number(now)).map(counts_of).collect(),
            is_from_sqs: false,
        }
    }
}

/// The recorded times of one kind of a consumer's calls.
#[derive(Serialize, Deserialize)]
#[serde(untagged)]
pub enum CallTimes {
    /// Only the last one.
    One(Millis),
    /// The oldest first.
    Several(Vec<Millis>),
}

impl CallTimes {
    /// The times, the oldest first.
    #[must_use]
    pub fn into_vec(self) -> Vec<Millis> {
        match self {
            Self::One(at) => vec![at],
            Self::Several(times) => times,
        }
    }
}
