//! The depth of a queue over the last hours: an SVG, and a table for screen readers.

use std::fmt::Write as _;
use std::time::Duration;

use askama::Template;
use storybus_core::domain::time::Millis;
use storybus_inspect::health::DEPTH_HISTORY;
use storybus_protocol::health::Health;

use crate::text;
use crate::visit::Visit;

/// The size of the drawing, without its margin.
const WIDTH: u64 = 180;
const HEIGHT: u64 = 36;
/// The table divides the period into so many parts.
const ROWS: u32 = 6;

#[derive(Template)]
#[template(path = "chart.html")]
pub(crate) struct Chart {
    name: String,
    /// The SVG paths of the steps, and of the area below them.
    line: String,
    area: String,
    pub(crate) peak: u64,
    pub(crate) start: String,
    rows: Vec<(String, u64)>,
}

impl Chart {
    pub(crate) fn of(v: &Visit, health: &Health) -> Self {
        // A new consumer gets a shorter period, so that its few samples can be seen.
        let age = health
            .depth
            .first()
            .map_or(Duration::ZERO, |first| first.at.until(v.now));
        let period = age.clamp(Duration::from_secs(60) * ROWS, DEPTH_HISTORY);
        let start = v.now.minus(period);
        let mut samples: Vec<_> = health
            .depth
            .iter()
            .map(|sample| (sample.at.min(v.now), sample.messages))
            .collect();
        samples.drain(..samples.partition_point(|(at, _)| *at <= start).saturating_sub(1));
        samples.push((v.now, health.queue.visible + health.queue.in_flight));
        let peak = samples.iter().map(|(_, depth)| *depth).max().unwrap_or_default();
        // The last value gets some width, so that a new consumer has a line too.
        let x = |at: Millis| start.until(at).as_secs() * (WIDTH - 3) / period.as_secs();
        let y = |depth: u64| HEIGHT - depth * HEIGHT / peak.max(1);
        let left = x(samples[0].0);
        let mut line = format!("M{left} {}", y(samples[0].1));
        for (at, depth) in &samples {
            let _ = write!(line, "H{}V{}", x(*at), y(*depth));
        }
        let rows = (0..=ROWS).filter_map(|row| {
            let time = start.plus(period * row / ROWS);
            Some((
                v.zone.short(time, v.now),
                samples.iter().rfind(|(at, _)| *at <= time)?.1,
            ))
        });
        Self {
            name: health.name.clone(),
            area: format!("{line}H{WIDTH}V{HEIGHT}H{left}Z"),
            line: format!("{line}H{WIDTH}"),
            peak,
            start: v.zone.short(start, v.now),
            rows: rows.collect(),
        }
    }
}
