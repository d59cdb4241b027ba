//! What the operating system says of this process, and what it allows it.

use std::fmt::Error;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::logging;

/// The content type of metrics in the text format of Prometheus.
pub const METRICS_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// What the process uses; absent where the system does not say.
#[derive(Debug, Clone, Copy, Default)]
pub struct Usage {
    /// Memory that is resident.
    pub resident_bytes: Option<f64>,
    /// Open file descriptors.
    pub open_files: Option<f64>,
    /// Processor time.
    pub cpu_seconds: Option<f64>,
    /// When it started, in seconds since 1970.
    pub started_at: Option<f64>,
}

/// Looks into `/proc`, where there is one.
#[must_use]
pub fn usage() -> Usage {
    let stat = std::fs::read_to_string("/proc/self/stat").ok();
    // The second field is the program's name in brackets, with anything in it.
    let fields: Vec<&str> = stat
        .as_deref()
        .and_then(|s| s.rsplit_once(')'))
        .map(|(_, f)| f.split(' ').collect())
        .unwrap_or_default();
    // As proc(5) numbers them, from 1; the third is the first behind the name.
    let field = |number: usize| fields.get(number - 2).and_then(|f| f.parse::<f64>().ok());
    let per_second = rustix::param::clock_ticks_per_second() as f64;
    Usage {
        resident_bytes: field(24).map(|pages| pages * rustix::param::page_size() as f64),
        open_files: std::fs::read_dir("/proc/self/fd")
            .ok()
            .map(|files| files.count() as f64 - 1.0),
        cpu_seconds: field(14)
            .zip(field(15))
            .map(|(user, system)| (user + system) / per_second),
        started_at: field(22)
            .zip(booted_at())
            .map(|(ticks, boot)| boot + ticks / per_second),
    }
}

fn booted_at() -> Option<f64> {
    let stat = std::fs::read_to_string("/proc/stat").ok()?;
    stat.lines()
        .find_map(|line| line.strip_prefix("btime "))?
        .trim()
        .parse()
        .ok()
}

/// What the operating system and the log say of the process, asked when it is wanted.
#[derive(Debug)]
pub struct ProcessMetrics;

impl Collector for ProcessMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), Error> {
        let usage = usage();
        let mut gauge = |name: &str, help: &str, value: Option<f64>| -> Result<(), Error> {
            let Some(value) = value else { return Ok(()) };
            let gauge = ConstGauge::new(value);
            gauge.encode(encoder.encode_descriptor(name, help, None, gauge.metric_type())?)
        };
        gauge(
            "process_resident_memory_bytes",
            "Memory in use",
            usage.resident_bytes,
        )?;
        gauge("process_open_fds", "Open file descriptors", usage.open_files)?;
        gauge(
            "process_start_time_seconds",
            "When the process started, since 1970",
            usage.started_at,
        )?;
        let dropped = ConstCounter::new(logging::dropped());
        dropped.encode(encoder.encode_descriptor(
            "storybus_log_lines_dropped",
            "Log lines that could not be written as fast as they came",
            None,
            dropped.metric_type(),
        )?)?;
        let Some(seconds) = usage.cpu_seconds else {
            return Ok(());
        };
        let counter = ConstCounter::new(seconds);
        counter.encode(encoder.encode_descriptor(
            "process_cpu_seconds",
            "Processor time used",
            None,
            counter.metric_type(),
        )?)
    }
}

/// File descriptors for everything but connections: the store and its readers, the log, the runtime, and clients that get a
/// `503` because there is no room.
const OTHER_FILES: u64 = 96;

/// Asks the system for as many file descriptors as `wanted` connections need. Says how many connections there can be.
pub fn allow_connections(wanted: usize) -> usize {
    let needed = u64::try_from(wanted)
        .unwrap_or(u64::MAX)
        .saturating_add(OTHER_FILES);
    let limit = getrlimit(Resource::Nofile);
    let mut files = limit.current.unwrap_or(u64::MAX);
    if files < needed {
        let raised = needed.min(limit.maximum.unwrap_or(u64::MAX));
        let changed = setrlimit(
            Resource::Nofile,
            Rlimit {
                current: Some(raised),
                maximum: limit.maximum,
            },
        );
        if changed.is_ok() {
            files = raised;
        }
    }
    let connections = usize::try_from(files.saturating_sub(OTHER_FILES)).unwrap_or(usize::MAX);
    wanted.min(connections.max(1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg(target_os = "linux")]
    fn the_process_uses_something() {
        let usage = usage();
        assert!(usage.resident_bytes.unwrap() > 100_000.0);
        assert!(usage.open_files.unwrap() >= 3.0);
        assert!(usage.cpu_seconds.unwrap() < 10_000.0);
        assert!(usage.started_at.unwrap() > 1_600_000_000.0);
    }
}
