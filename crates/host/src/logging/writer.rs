//! Writes lines from a separate thread, so that a reader that stalls never holds up the program.
//!
//! `tracing-appender` does the same, but when the program ends while nothing reads its output, it prints a
//! complaint to that same output and hangs. It also does not say in the log how many lines are missing.

use std::collections::VecDeque;
use std::io::{self, ErrorKind, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

/// How many bytes wait for the reader. Lines beyond that are dropped and counted.
const CAPACITY: usize = 1024 * 1024;
/// How long [`NonBlockingWriter::finish`] waits for a reader that takes nothing, and in total.
const STALLED: Duration = Duration::from_secs(1);
const FINISH: Duration = Duration::from_secs(5);
/// How long to wait before writing again to an output that another program has made non-blocking.
const RETRY: Duration = Duration::from_millis(10);

/// A writer that never makes its caller wait. Clones share one output.
#[derive(Clone)]
pub struct NonBlockingWriter(Arc<Shared>);

struct Shared {
    queue: Mutex<Queue>,
    capacity: usize,
    /// Something was queued.
    queued: Condvar,
    /// A line was written or given up.
    written: Condvar,
    dropped: AtomicU64,
}

#[derive(Default)]
struct Queue {
    entries: VecDeque<Entry>,
    /// Bytes of the lines that are not written yet, the one in the thread's hands included.
    bytes: usize,
    /// Whether the thread is writing.
    busy: bool,
}

enum Entry {
    Line(Box<[u8]>),
    /// This many lines are missing here.
    Gap(u64),
}

impl Shared {
    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl NonBlockingWriter {
    /// Writes to stderr. Where lines are missing, the output gets what `notice` makes of their number: a whole line,
    /// or an empty text for none.
    ///
    /// # Errors
    ///
    /// When the system has no thread or file descriptor to spare.
    pub fn stderr(notice: impl Fn(u64) -> String + Send + 'static) -> io::Result<Self> {
        Self::descriptor(io::stderr().as_fd().try_clone_to_owned()?, notice)
    }

    /// Writes to stdout, see [`stderr`](Self::stderr).
    ///
    /// # Errors
    ///
    /// When the system has no thread or file descriptor to spare.
    pub fn stdout(notice: impl Fn(u64) -> String + Send + 'static) -> io::Result<Self> {
        Self::descriptor(io::stdout().as_fd().try_clone_to_owned()?, notice)
    }

    /// Uses a separate file descriptor: `std` keeps its outputs locked while it writes, and so a stalled reader would
    /// also stop every other part of the program that prints.
    fn descriptor(output: OwnedFd, notice: impl Fn(u64) -> String + Send + 'static) -> io::Result<Self> {
        Self::start(std::fs::File::from(output), CAPACITY, notice)
    }

    fn start(
        output: impl Write + Send + 'static,
        capacity: usize,
        notice: impl Fn(u64) -> String + Send + 'static,
    ) -> io::Result<Self> {
        let shared = Arc::new(Shared {
            queue: Mutex::default(),
            capacity,
            queued: Condvar::new(),
            written: Condvar::new(),
            dropped: AtomicU64::new(0),
        });
        let output = Output {
            output,
            inside_line: false,
        };
        let thread = shared.clone();
        std::thread::Builder::new()
            .name("storybus-output".to_owned())
            .spawn(move || thread.write(output, notice))?;
        Ok(Self(shared))
    }

    /// Queues a line, which ends with a line break. Drops it when too much is waiting for the reader already.
    pub fn line(&self, line: &[u8]) {
        let mut queue = self.0.queue();
        if queue.bytes.saturating_add(line.len()) > self.0.capacity {
            self.0.dropped.fetch_add(1, Ordering::Relaxed);
            match queue.entries.back_mut() {
                Some(Entry::Gap(lines)) => *lines += 1,
                _ => queue.entries.push_back(Entry::Gap(1)),
            }
        } else {
            queue.bytes += line.len();
            queue.entries.push_back(Entry::Line(line.into()));
        }
        drop(queue);
        self.0.queued.notify_one();
    }

    /// How many lines were dropped so far.
    #[must_use]
    pub fn dropped(&self) -> u64 {
        self.0.dropped.load(Ordering::Relaxed)
    }

    /// Waits until everything is written, or until it is clear that nothing reads the output: for use at exit. Says
    /// whether everything was written.
    #[must_use = "it may give up"]
    pub fn finish(&self) -> bool {
        let end = Instant::now() + FINISH;
        let mut queue = self.0.queue();
        while queue.busy || !queue.entries.is_empty() {
            let left = end.saturating_duration_since(Instant::now()).min(STALLED);
            let (woken, waited) = self
                .0
                .written
                .wait_timeout(queue, left)
                .unwrap_or_else(PoisonError::into_inner);
            if waited.timed_out() {
                return false;
            }
            queue = woken;
        }
        true
    }
}

impl Shared {
    /// The thread. It lives as long as the program.
    fn write(&self, mut output: Output<impl Write>, notice: impl Fn(u64) -> String) {
        let mut missing = 0;
        loop {
            let entry = self.next();
            let line = match entry {
                Entry::Line(line) => Some(line),
                Entry::Gap(lines) => {
                    missing += lines;
                    None
                }
            };
            if missing > 0 && output.write(notice(missing).as_bytes()).is_ok() {
                missing = 0;
            }
            let bytes = line.as_ref().map_or(0, |line| line.len());
            if line.is_some_and(|line| output.write(&line).is_err()) {
                // The disk that the log is on may be full. The next line that can be written follows the notice.
                self.dropped.fetch_add(1, Ordering::Relaxed);
                missing += 1;
            }
            let mut queue = self.queue();
            queue.bytes -= bytes;
            queue.busy = false;
            drop(queue);
            self.written.notify_all();
        }
    }

    fn next(&self) -> Entry {
        let mut queue = self.queue();
        loop {
            if let Some(entry) = queue.entries.pop_front() {
                queue.busy = true;
                return entry;
            }
            queue = self.queued.wait(queue).unwrap_or_else(PoisonError::into_inner);
        }
    }
}

struct Output<W> {
    output: W,
    /// Whether a line was broken off.
    inside_line: bool,
}

impl<W: Write> Output<W> {
    fn write(&mut self, line: &[u8]) -> io::Result<()> {
        if line.is_empty() {
            return Ok(());
        }
        if self.inside_line {
            self.write_all(b"\n")?;
        }
        self.write_all(line)
    }

    fn write_all(&mut self, mut rest: &[u8]) -> io::Result<()> {
        while !rest.is_empty() {
            match self.output.write(rest) {
                Ok(0) => return Err(ErrorKind::WriteZero.into()),
                Ok(written) => {
                    self.inside_line = rest.get(written - 1) != Some(&b'\n');
                    rest = rest.get(written..).unwrap_or_default();
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                // Programs that share a pipe share this setting of it. Node.js makes its pipes non-blocking.
                Err(error) if error.kind() == ErrorKind::WouldBlock => std::thread::park_timeout(RETRY),
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{Receiver, Sender, channel};

    use super::*;

    /// Takes a write for each answer that the test gives.
    struct Stepped {
        answers: Receiver<io::Result<usize>>,
        written: Sender<String>,
    }

    impl Write for Stepped {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            // A test that is over lets everything go.
            let taken = self.answers.recv().unwrap_or(Ok(usize::MAX))?.min(bytes.len());
            let _ = self
                .written
                .send(String::from_utf8_lossy(&bytes[..taken]).into_owned());
            Ok(taken)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    fn stepped(
        capacity: usize,
    ) -> (
        NonBlockingWriter,
        Sender<io::Result<usize>>,
        impl Fn(NonBlockingWriter) -> String,
    ) {
        let ((answer, answers), (written, texts)) = (channel(), channel());
        let output = Stepped { answers, written };
        let writer =
            NonBlockingWriter::start(output, capacity, |lines| format!("{lines} missing\n")).unwrap();
        (writer, answer, move |writer| {
            assert!(writer.finish(), "the reader takes everything");
            texts.try_iter().collect()
        })
    }

    #[test]
    fn lines_beyond_the_capacity_are_missing_where_they_were_dropped() {
        let (writer, answer, read) = stepped(6);
        for line in ["1\n", "2\n", "3\n", "4\n", "5\n"] {
            writer.line(line.as_bytes());
        }
        assert_eq!(writer.dropped(), 2);
        assert!(!writer.finish(), "nothing reads");
        answer.send(Ok(usize::MAX)).unwrap();
        while writer.0.queue().bytes > 4 {
            std::thread::yield_now();
        }
        writer.line(b"6\n");
        writer.line(b"7\n");
        drop(answer);
        assert_eq!(read(writer), "1\n2\n3\n2 missing\n6\n1 missing\n");
    }

    #[test]
    fn a_line_that_cannot_be_written_is_missing_and_breaks_no_other() {
        let (writer, answer, read) = stepped(100);
        for result in [
            Ok(3),
            Err(ErrorKind::StorageFull.into()),
            Err(ErrorKind::StorageFull.into()),
            Err(ErrorKind::StorageFull.into()),
            Err(ErrorKind::WouldBlock.into()),
            Err(ErrorKind::Interrupted.into()),
        ] {
            answer.send(result).unwrap();
        }
        drop(answer);
        for line in ["first\n", "second\n", "third\n"] {
            writer.line(line.as_bytes());
        }
        let dropped = writer.clone();
        assert_eq!(read(writer), "fir\n2 missing\nthird\n");
        assert_eq!(dropped.dropped(), 2);
    }
}
