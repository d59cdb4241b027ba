//! The log: on stderr, as text at a terminal and as JSON elsewhere.
//!
//! The program never waits for the reader of its log. Lines that the reader does not take in time are dropped and
//! counted: in the log once it is read again, and in the metric `storybus_log_lines_dropped_total`.

mod writer;

use std::io::{self, IsTerminal, Write};
use std::sync::OnceLock;

use tracing::Level;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{Layer, fmt};

pub use writer::NonBlockingWriter;

/// stderr, once something was written to it here. `None`: the system has no thread for it.
static STDERR: OnceLock<Option<NonBlockingWriter>> = OnceLock::new();

/// How log lines look.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogFormat {
    /// For people.
    Human,
    /// One JSON object a line.
    Json,
}

/// Starts logging what `filter` selects; without a format it depends on whether stderr is a terminal. Secrets, tokens,
/// payloads, headers and queries are never logged, at any level.
pub fn start(filter: &Targets, format: Option<LogFormat>) {
    let terminal = std::io::stderr().is_terminal();
    let format = format.unwrap_or(if terminal {
        LogFormat::Human
    } else {
        LogFormat::Json
    });
    // What other crates say at their most talkative would hold what clients send.
    let filter = filter
        .clone()
        .with_target("hyper", LevelFilter::ERROR)
        .with_target("hyper_util", LevelFilter::ERROR)
        .with_target("reqwest", LevelFilter::ERROR)
        .with_target("rustls", LevelFilter::ERROR)
        .with_target("sqlx", LevelFilter::ERROR)
        .with_target("ureq", LevelFilter::ERROR);
    let layer = fmt::layer().with_writer(move || LogLine(stderr(format)));
    let layer = match format {
        LogFormat::Human => layer.with_ansi(terminal).with_target(false).boxed(),
        LogFormat::Json => layer
            .json()
            .flatten_event(true)
            .with_current_span(false)
            .with_span_list(false)
            .boxed(),
    };
    // A second start keeps the first: only tests do that.
    let _ = tracing_subscriber::registry()
        .with(layer.with_filter(filter))
        .try_init();
    std::panic::set_hook(Box::new(|panic| {
        // The text of a panic may quote what it was working on; only one that is a constant is safe to log.
        let text = panic
            .payload()
            .downcast_ref::<&'static str>()
            .copied()
            .unwrap_or("(not shown)");
        let place = panic.location().map(ToString::to_string).unwrap_or_default();
        tracing::event!(Level::ERROR, place, text, "panicked");
    }));
}

/// Writes a message for people to stderr, after what the log already holds. Does not wait for a reader.
pub fn tell(message: &str) {
    let mut stderr = LogLine(stderr(LogFormat::Human));
    // Nothing is left to tell it to when this fails.
    let _ = stderr.write_all(format!("{message}\n").as_bytes());
}

/// Waits for the reader of the log to take the last lines, but not for a reader that has stalled. For the end of the
/// program.
pub fn finish() {
    if let Some(Some(stderr)) = STDERR.get() {
        let _ = stderr.finish();
    }
}

/// How many lines of the log were dropped because nothing read them in time.
#[must_use]
pub fn dropped() -> u64 {
    let stderr = STDERR.get().and_then(Option::as_ref);
    stderr.map_or(0, NonBlockingWriter::dropped)
}

fn stderr(format: LogFormat) -> Option<&'static NonBlockingWriter> {
    let started = STDERR.get_or_init(|| NonBlockingWriter::stderr(move |lines| gap(format, lines)).ok());
    started.as_ref()
}

/// The log's own line about lines that are missing from it.
fn gap(format: LogFormat, lines: u64) -> String {
    const MESSAGE: &str = "log lines were dropped here: they could not be written as fast as they came";
    let mut timestamp = String::new();
    // A text takes everything.
    let _ = SystemTime.format_time(&mut Writer::new(&mut timestamp));
    match format {
        LogFormat::Human => format!("{timestamp}  WARN {MESSAGE} lines={lines}\n"),
        LogFormat::Json => {
            let line = serde_json::json!({
                "timestamp": timestamp,
                "level": "WARN",
                "message": MESSAGE,
                "lines": lines,
                "target": module_path!(),
            });
            format!("{line}\n")
        }
    }
}

/// One line of the log.
struct LogLine(Option<&'static NonBlockingWriter>);

impl Write for LogLine {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        match self.0 {
            Some(stderr) => {
                stderr.line(line);
                Ok(line.len())
            }
            // Without a thread, a log that may wait is better than none.
            None => io::stderr().write(line),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
