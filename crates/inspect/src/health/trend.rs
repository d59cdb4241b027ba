//! Whether a consumer's backlog shrinks, from the samples of its queue's depth.

use std::cmp::Ordering;
use std::time::Duration;

use storybus_protocol::admin::Queue;
use storybus_protocol::finding::QueueTrend;
use storybus_protocol::health::Depth;
use storybus_protocol::time::Millis;

const LOOK_BACK: Duration = Duration::from_mins(15);
/// A comparison with a younger sample shows only the coming and going of single messages.
const SHORTEST_SPAN: Duration = Duration::from_secs(20);
/// How often the bus looks at the depth on one machine, and on AWS.
const SAMPLED_EVERY: Duration = Duration::from_mins(1);
const SAMPLED_EVERY_ON_AWS: Duration = Duration::from_mins(5);

/// `None` for an empty queue, and before the first sample.
pub(super) fn trend(samples: &[Depth], queue: &Queue, now: Millis) -> Option<QueueTrend> {
    let present = Depth {
        at: now,
        messages: Some(queue.visible + queue.in_flight).filter(|depth| *depth > 0)?,
    };
    let (old, young) = samples.split_at(samples.partition_point(|it| it.at.until(now) >= SHORTEST_SPAN));
    match present.messages.cmp(&old.last()?.messages) {
        Ordering::Greater => return Some(QueueTrend::Grows),
        Ordering::Equal => return Some(QueueTrend::Steady),
        Ordering::Less => {}
    }
    let interval = match queue.queue_url {
        Some(_) => SAMPLED_EVERY_ON_AWS,
        None => SAMPLED_EVERY,
    };
    // A sample is written only when the depth has changed, so it held until an interval before the next.
    let mut start = present;
    let mut falls = young
        .iter()
        .filter(|it| old.last().is_some_and(|last| it.messages < last.messages))
        .count();
    let mut first_fall = None;
    let mut next_at = young.first().map_or(now, |it| it.at);
    for sample in old.iter().rev() {
        let held_until = sample.at.max(next_at.minus(interval));
        next_at = sample.at;
        if sample.messages <= start.messages || held_until.until(now) > LOOK_BACK {
            break;
        }
        if start != present {
            falls += 1;
            first_fall = Some(start);
        }
        start = Depth {
            at: held_until,
            messages: sample.messages,
        };
        // The fall had paused, or began here.
        if sample.at.until(held_until) > interval / 2 {
            break;
        }
    }
    // The fall began at some time after its first sample, so the rate is truer from the second on.
    let start = first_fall.unwrap_or(start);
    let (taken, span) = (
        start.messages - present.messages,
        start.at.until(now).as_secs().max(1),
    );
    let seconds_left = present.messages.saturating_mul(span) / taken.max(1);
    Some(QueueTrend::Shrinks {
        per_minute: two_digits((taken.saturating_mul(60) + span / 2) / span),
        empty_in_seconds: (falls >= 2).then(|| rounded(seconds_left)),
    })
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
        5400..172_800 => 3600,
        _ => 86_400,
    };
    nearest(seconds, unit).max(60)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{Depth, Millis};

    const NOW: i64 = 1_800_000_000;

    /// `samples` are the seconds before now, each with the depth.
    fn trend(samples: &[(i64, u64)], present: u64, queue_url: Option<&str>) -> String {
        let at = |seconds: i64| Millis((NOW - seconds) * 1000);
        let depth = Vec::from_iter(samples.iter().map(|&(ago, messages)| Depth {
            at: at(ago),
            messages,
        }));
        let queue = json!({"visible": present, "in_flight": 0, "dead_lettered": 0, "queue_url": queue_url});
        let queue = serde_json::from_value(queue).expect("a queue");
        super::trend(&depth, &queue, at(0))
            .map(|it| it.to_string())
            .unwrap_or_default()
    }

    #[test]
    fn the_trend_is_that_of_the_latest_samples() {
        let falling = [(210, 1000), (150, 950), (90, 900), (30, 850)];
        for (samples, present, said) in [
            (
                &falling[..],
                825,
                "shrinks by about 50 a minute, and is empty in about 15 minutes",
            ),
            // One falling sample may be chance.
            (&falling[2..], 825, "shrinks by about 50 a minute"),
            // The queue grew during a pause, and has stood still for hours.
            (
                &[(9000, 10), (8000, 1000), (90, 950), (30, 900)],
                875,
                "shrinks by about 50 a minute, and is empty in about 20 minutes",
            ),
            (&[(8000, 1000)], 950, "shrinks by about 50 a minute"),
            // It grew until a moment ago.
            (
                &[(600, 0), (150, 500), (90, 1000), (30, 940)],
                910,
                "shrinks by about 60 a minute",
            ),
            // A message has come since a sample of two seconds ago.
            (
                &[(122, 1000), (62, 950), (2, 900)],
                901,
                "shrinks by about 47 a minute, and is empty in about 20 minutes",
            ),
            (&[(78, 1000), (18, 970)], 961, "shrinks by about 30 a minute"),
            // The consumer has stopped since.
            (&[(420, 1000), (360, 900), (300, 800)], 800, "does not shrink"),
            (&[(210, 1000), (150, 500), (90, 520), (30, 540)], 550, "grows"),
            (
                &[(150, 90_000), (90, 89_980), (30, 89_960)],
                89_950,
                "shrinks by about 20 a minute, and is empty in about 3 days",
            ),
            (&falling[..], 0, ""),
            (&[(5, 100)], 90, ""),
            (&[], 90, ""),
        ] {
            assert_eq!(trend(samples, present, None), said, "{samples:?}");
        }
    }

    #[test]
    fn on_aws_it_looks_back_three_samples() {
        let samples = [
            (1900, 90_000),
            (1600, 9000),
            (1300, 8000),
            (1000, 5000),
            (700, 4000),
            (400, 3000),
            (100, 2000),
        ];
        let said = trend(&samples, 1667, Some("https://sqs.example/web"));
        assert_eq!(
            said,
            "shrinks by about 200 a minute, and is empty in about 8 minutes"
        );
    }
}
