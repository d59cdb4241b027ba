//! Compares a queue's successes with its arrivals. No input, no output.

use std::time::Duration;

use storybus_core::domain::flow::{FLOW_HISTORY, FlowSlot, QueueFlow};
use storybus_protocol::finding::{FlowCounts, QueueTrend};

const MINUTE: Duration = Duration::from_mins(1);
/// A shorter run of successes may only be the gap between two bursts.
const SHORTEST_CATCH_UP: Duration = Duration::from_secs(90);
/// A backlog needs no attention if it is gone within this time.
const LONGEST_CATCH_UP: Duration = Duration::from_mins(60);
/// A catch-up counts for so long after the counts last showed it, so that a burst does not interrupt it.
const CATCH_UP_STAYS: Duration = Duration::from_mins(3);
/// More concurrency is advised only after so many minutes that each had successes.
const MINUTES_OF_WORK: usize = 3;

/// By how many messages a queue has become shorter, and in how many seconds.
#[derive(Clone, Copy)]
struct Progress {
    surplus: u64,
    seconds: u64,
}

impl Progress {
    fn seconds_to_empty(self, depth: u64) -> u64 {
        depth.saturating_mul(self.seconds) / self.surplus
    }
}

fn slots_in(flow: &QueueFlow, span: Duration) -> usize {
    usize::try_from(span.as_secs() / flow.slot_length.as_secs().max(1)).unwrap_or(usize::MAX)
}

fn depth_before(slot: FlowSlot, depth_after: u64) -> u64 {
    (depth_after + slot.succeeded).saturating_sub(slot.arrived)
}

/// The progress of a catch-up that lasts until the end of `slots`, when the queue has `depth` messages.
///
/// A plain sum would contain the burst or the outage that made the backlog. So this looks for the start with the
/// largest surplus of successes, and does not go back beyond a time when the queue was half as long.
fn progress(slots: &[FlowSlot], slot_length: Duration, depth: u64) -> Option<Progress> {
    let (mut earlier_depth, mut surplus, mut start) = (depth, 0, slots.len());
    for (index, slot) in slots.iter().enumerate().rev() {
        earlier_depth = depth_before(*slot, earlier_depth);
        if earlier_depth <= depth / 2 {
            break;
        }
        if earlier_depth > depth + surplus {
            (surplus, start) = (earlier_depth - depth, index);
        }
    }
    let run = &slots[start..];
    let seconds = |slots: usize| slots as u64 * slot_length.as_secs();
    // The run begins with a success, because its first slot has raised the surplus.
    let success_span = seconds(run.iter().rposition(|slot| slot.succeeded > 0)?);
    let progress = Progress {
        surplus,
        seconds: seconds(run.len()),
    };
    let ends_soon = progress.seconds_to_empty(depth) <= LONGEST_CATCH_UP.as_secs();
    (success_span >= SHORTEST_CATCH_UP.as_secs() && ends_soon).then_some(progress)
}

/// The pace of a queue of `depth` messages, if it is catching up.
pub(super) fn catch_up(flow: &QueueFlow, depth: u64) -> Option<QueueTrend> {
    let mut depth_then = depth;
    let ends = flow.slots.iter().enumerate().rev();
    let found = ends
        .take(slots_in(flow, CATCH_UP_STAYS) + 1)
        .find_map(|(last, slot)| {
            let found = progress(&flow.slots[..=last], flow.slot_length, depth_then);
            depth_then = depth_before(*slot, depth_then);
            found
        })?;
    Some(QueueTrend::Shrinks {
        per_minute: two_digits((found.surplus.saturating_mul(60) + found.seconds / 2) / found.seconds),
        empty_in_seconds: Some(rounded(found.seconds_to_empty(depth))),
    })
}

/// The sums of the whole minutes in which the backlog arose. `None` without a minute of counts.
pub(super) fn counts(flow: &QueueFlow, backlog_age: Option<Duration>) -> Option<FlowCounts> {
    let wanted = backlog_age.map_or(FLOW_HISTORY, |age| (age + MINUTE).min(FLOW_HISTORY));
    let minutes = flow.slots.rchunks_exact(slots_in(flow, MINUTE).max(1));
    let mut counts = FlowCounts {
        minutes: 0,
        arrived: 0,
        succeeded: 0,
        from_sqs: flow.is_from_sqs,
    };
    for (minute, _) in minutes.zip(0..wanted.as_secs() / 60) {
        counts.minutes += 1;
        counts.arrived += minute.iter().map(|slot| slot.arrived).sum::<u64>();
        counts.succeeded += minute.iter().map(|slot| slot.succeeded).sum::<u64>();
    }
    (counts.minutes > 0).then_some(counts)
}

/// Whether each of the last minutes had successes.
pub(super) fn works_steadily(flow: &QueueFlow) -> bool {
    let minutes = flow.slots.rchunks_exact(slots_in(flow, MINUTE).max(1));
    let with_successes = minutes.take_while(|minute| minute.iter().any(|slot| slot.succeeded > 0));
    with_successes.count() >= MINUTES_OF_WORK
}

/// The direction of a queue that is not catching up, by its last minutes.
pub(super) fn direction(flow: &QueueFlow) -> Option<QueueTrend> {
    let counts = counts(flow, Some(MINUTE))?;
    match counts.arrived.checked_sub(counts.succeeded)? {
        0 => Some(QueueTrend::Steady),
        _ => Some(QueueTrend::Grows),
    }
}

fn nearest(value: u64, unit: u64) -> u64 {
    value.saturating_add(unit / 2) / unit * unit
}

fn two_digits(value: u64) -> u64 {
    nearest(value, 10_u64.pow(value.max(1).ilog10().saturating_sub(1)))
}

fn rounded(seconds: u64) -> u64 {
    let unit = match seconds {
        ..600 => 60,
        600..5400 => 300,
        _ => 3600,
    };
    nearest(seconds, unit).max(60)
}
