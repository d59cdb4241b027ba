//! Prints what `storybus send` tells, on a thread of its own: a reader that stalls holds up no message.

use std::io::{self, IsTerminal};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::Duration;

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use rustix::fs::{FileType, fstat};
use rustix::io::ioctl_fionread;
use storybus_host::signals::Stop;
use storybus_sender::ports::Clock;
use tokio::sync::oneshot;

use crate::exit::Failure;
use crate::output;
use crate::output::json::plain;

/// How many bytes wait for their reader. What comes beyond that is left out.
const MOST: usize = 64 * 1024 * 1024;
/// What an entry takes beside its text.
const ENTRY: usize = 64;
/// How long the end waits for an output from which nothing was ever read.
const STALLED: Duration = Duration::from_secs(10);
/// How long it then takes to say so on stderr, which may have no reader either.
const LAST_NOTE: Duration = Duration::from_secs(1);

/// Where everything is told. Clones share one thread.
#[derive(Debug, Clone)]
pub(super) struct Printer {
    queue: Sender<Said>,
    count: Arc<Count>,
}

#[derive(Debug, Default)]
struct Count {
    /// Bytes.
    waiting: AtomicUsize,
    printed: AtomicU64,
    left_out: AtomicU64,
    /// Parts of the result that wait or are being written.
    results: AtomicU64,
    /// Whether one is being written.
    at_result: AtomicBool,
    /// Bytes of the result that are written.
    written: AtomicU64,
}

impl Count {
    /// Whether the thread waits for a reader that is only slow: a person at a terminal, or a program that has read from the pipe before. A pipe
    /// does not tell its writer of every read, so this looks at what is left in it.
    fn has_slow_reader(&self) -> bool {
        let out = io::stdout();
        let is_pipe =
            || fstat(&out).is_ok_and(|file| FileType::from_raw_mode(file.st_mode) == FileType::Fifo);
        let is_read = || ioctl_fionread(&out).is_ok_and(|left| left < self.written.load(Ordering::Relaxed));
        self.at_result.load(Ordering::Relaxed) && (out.is_terminal() || is_pipe() && is_read())
    }
}

#[derive(Debug)]
enum Said {
    /// A part of the result, for stdout.
    Result(String),
    /// A line beside the result, for stderr.
    Note(String),
    /// For a terminal: so many messages are done.
    Progress { done: usize, total: usize },
    /// One more is done.
    Done,
    /// Nothing is being sent for now.
    Rest,
    /// Everything before this is printed.
    End(oneshot::Sender<Result<(), Failure>>),
}

impl Said {
    fn size(&self) -> usize {
        match self {
            Self::Result(text) | Self::Note(text) => text.len() + ENTRY,
            _ => ENTRY,
        }
    }
}

impl Printer {
    /// Starts the thread. It ends after the last clone.
    pub(super) fn start() -> io::Result<Self> {
        let (queue, said) = mpsc::channel();
        let count = Arc::new(Count::default());
        let printer = Self {
            queue,
            count: count.clone(),
        };
        std::thread::Builder::new()
            .name("storybus-printer".to_owned())
            .spawn(move || {
                let mut screen = Screen::default();
                print(&said, &count, |said| screen.show(said));
            })?;
        Ok(printer)
    }

    /// Prints a part of the result, with its line breaks.
    pub(super) fn result(&self, text: String) {
        self.say(Said::Result(text));
    }

    /// Tells something beside the result.
    pub(super) fn note(&self, text: &str) {
        self.say(Said::Note(plain(text)));
    }

    /// Tells lines of this program's own words beside the result.
    pub(super) fn lines(&self, text: &str) {
        self.say(Said::Note(text.to_owned()));
    }

    /// Shows on a terminal how many of all messages are done.
    pub(super) fn progress(&self, done: usize, total: usize) {
        self.say(Said::Progress { done, total });
    }

    /// One more message is done.
    pub(super) fn done(&self) {
        self.say(Said::Done);
    }

    /// Nothing is being sent for now.
    pub(super) fn rest(&self) {
        self.say(Said::Rest);
    }

    fn say(&self, said: Said) {
        let size = said.size();
        if self.count.waiting.fetch_add(size, Ordering::Relaxed) + size > MOST {
            self.count.waiting.fetch_sub(size, Ordering::Relaxed);
            self.count.left_out.fetch_add(1, Ordering::Relaxed);
            return;
        }
        if matches!(said, Said::Result(_)) {
            self.count.results.fetch_add(1, Ordering::Relaxed);
        }
        // The thread lives as long as this.
        let _ = self.queue.send(said);
    }

    /// Waits until everything is printed, or until it is clear that nobody reads. Once the process has to stop, it does not wait for a slow reader either.
    ///
    /// # Errors
    ///
    /// What went wrong at printing the result, such as a full disk.
    pub(super) async fn finish(&self, clock: &dyn Clock, stop: &Stop) -> Result<(), Failure> {
        let (end, mut ended) = oneshot::channel();
        let _ = self.queue.send(Said::End(end));
        loop {
            let before = self.count.printed.load(Ordering::Relaxed);
            tokio::select! {
                result = &mut ended => return result.unwrap_or(Ok(())),
                () = clock.sleep(STALLED) => {}
            }
            let stalled = self.count.printed.load(Ordering::Relaxed) == before;
            if stop.is_requested() || (stalled && !self.count.has_slow_reader()) {
                self.give_up(clock).await;
                return Ok(());
            }
        }
    }

    /// Says how much of the result is missing, unless nobody reads that either.
    async fn give_up(&self, clock: &dyn Clock) {
        let missing = self.count.results.load(Ordering::Relaxed);
        if missing == 0 {
            return;
        }
        let (say, said) = oneshot::channel();
        std::thread::spawn(move || {
            let lines = output::count(missing, "line is", "lines are");
            output::note(&format!(
                "the last {lines} missing in the output, because nothing read them in time"
            ));
            let _ = say.send(());
        });
        tokio::select! {
            _ = said => {}
            () = clock.sleep(LAST_NOTE) => {}
        }
    }
}

/// The thread.
fn print(said: &Receiver<Said>, count: &Count, mut show: impl FnMut(Said) -> Result<(), Failure>) {
    let mut first = Ok(());
    while let Ok(next) = said.recv() {
        if let Said::End(end) = next {
            let left_out = count.left_out.swap(0, Ordering::Relaxed);
            if left_out > 0 {
                let text = format!("{left_out} lines are left out here, because nobody read them in time");
                let _ = show(Said::Note(text));
            }
            // It may have stopped waiting.
            let _ = end.send(std::mem::replace(&mut first, Ok(())));
            continue;
        }
        let size = next.size();
        let result = match &next {
            Said::Result(text) => Some(text.len()),
            _ => None,
        };
        count.at_result.store(result.is_some(), Ordering::Relaxed);
        let shown = show(next);
        if first.is_ok() {
            first = shown;
        }
        if let Some(bytes) = result {
            count.written.fetch_add(bytes as u64, Ordering::Relaxed);
            count.results.fetch_sub(1, Ordering::Relaxed);
        }
        count.waiting.fetch_sub(size, Ordering::Relaxed);
        count.printed.fetch_add(1, Ordering::Relaxed);
    }
}

/// The two outputs. On a terminal there is a bar below the text.
#[derive(Default)]
struct Screen {
    bar: Option<ProgressBar>,
}

impl Screen {
    fn show(&mut self, said: Said) -> Result<(), Failure> {
        match said {
            Said::Result(text) => return self.above(|| output::text(&text)),
            Said::Note(text) => self.above(|| output::note(&text)),
            Said::Progress { done, total } => self.start(done, total),
            Said::Done => {
                if let Some(bar) = &self.bar {
                    bar.inc(1);
                }
            }
            Said::Rest => {
                if let Some(bar) = self.bar.take() {
                    bar.finish_and_clear();
                }
            }
            Said::End(_) => {}
        }
        Ok(())
    }

    fn above<T>(&self, print: impl FnOnce() -> T) -> T {
        match &self.bar {
            Some(bar) => bar.suspend(print),
            None => print(),
        }
    }

    fn start(&mut self, done: usize, total: usize) {
        if !io::stderr().is_terminal() {
            return;
        }
        let bar = ProgressBar::with_draw_target(Some(total as u64), ProgressDrawTarget::stderr());
        let style = ProgressStyle::with_template("[{bar:40}] {percent:>3} %  {pos} of {len}  {msg}");
        let bar = bar.with_style(style.unwrap_or_else(|_| ProgressStyle::default_bar()));
        bar.set_position(done as u64);
        self.bar = Some(bar);
    }
}

#[cfg(test)]
mod tests {
    use storybus_sender::ports::SystemClock;

    use super::*;

    #[tokio::test]
    async fn what_nobody_reads_in_time_is_left_out_and_counted() {
        let stop = Stop::listen().unwrap();
        let (queue, said) = mpsc::channel();
        let count = Arc::new(Count::default());
        let printer = Printer {
            queue,
            count: count.clone(),
        };
        let megabyte = "x".repeat(1024 * 1024);
        for _ in 0..70 {
            printer.result(megabyte.clone());
        }
        let (shows, shown) = mpsc::channel();
        let thread = std::thread::spawn(move || {
            print(&said, &count, |said| {
                shows.send(said).unwrap();
                Ok(())
            });
        });
        printer.finish(&SystemClock, &stop).await.unwrap();
        printer.note("later");
        printer.finish(&SystemClock, &stop).await.unwrap();
        drop(printer);
        thread.join().unwrap();
        let shown: Vec<Said> = shown.try_iter().collect();
        let results = shown
            .iter()
            .filter(|said| matches!(said, Said::Result(_)))
            .count();
        assert_eq!(results, 63, "what fits into 64 MiB");
        let notes: Vec<&str> = shown
            .iter()
            .filter_map(|said| match said {
                Said::Note(text) => Some(text.as_str()),
                _ => None,
            })
            .collect();
        assert_eq!(
            notes,
            [
                "7 lines are left out here, because nobody read them in time",
                "later"
            ]
        );
    }
}
