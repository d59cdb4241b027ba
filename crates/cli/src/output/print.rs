//! Prints text and documents, and asks questions. Nothing that a terminal would obey comes through.

use std::io::{self, ErrorKind, IsTerminal, StdoutLock, Write};
use std::time::Duration;

use anyhow::Context;
use clap::Args;
use serde_json::Value;

use super::json::{Document, Layout, layout, plain};
use crate::exit::Failure;

/// How long to wait before writing again to an output that another program has made non-blocking.
const RETRY: Duration = Duration::from_millis(10);

/// Stdout. It waits for a slow reader even if another program has made the output non-blocking. Node.js
/// does so with its pipes, and the programs that share a pipe share this setting.
pub(crate) struct Stdout(StdoutLock<'static>);

/// Locks stdout.
pub(crate) fn stdout() -> Stdout {
    Stdout(io::stdout().lock())
}

impl Write for Stdout {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        when_ready(|| self.0.write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        when_ready(|| self.0.flush())
    }
}

fn when_ready<T>(mut write: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    loop {
        match write() {
            Err(error) if error.kind() == ErrorKind::WouldBlock => std::thread::park_timeout(RETRY),
            done => return done,
        }
    }
}

/// Prints text. A reader that has gone is no failure.
pub(crate) fn text(text: &str) -> Result<(), Failure> {
    let mut out = stdout();
    match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
            Err(anyhow::Error::new(error).context("cannot write").into())
        }
        _ => Ok(()),
    }
}

/// Writes a line to stdout. Returns false when the reader has closed the pipe.
pub(crate) fn read_on(line: &str) -> Result<bool, Failure> {
    let mut out = stdout();
    match writeln!(out, "{line}").and_then(|()| out.flush()) {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(false),
        Err(error) => Err(anyhow::Error::new(error).context("cannot write").into()),
    }
}

/// Prints a document.
pub(crate) fn document(document: &Document) -> Result<(), Failure> {
    answer(&document.0)
}

/// Prints the JSON text of an answer, indented.
pub(crate) fn answer(json: &str) -> Result<(), Failure> {
    if json.trim().is_empty() {
        return Ok(());
    }
    text(&format!("{}\n", layout(json.trim(), Layout::Indented)))
}

/// Prints a value that the bus did not write itself.
pub(crate) fn value(value: &Value) -> Result<(), Failure> {
    answer(&value.to_string())
}

/// One line of JSON, with nothing in it that a terminal would obey.
pub(crate) fn line(json: &str) -> String {
    layout(&layout(json, Layout::Indented), Layout::Line)
}

/// Prints a note to stderr.
pub(crate) fn note(text: &str) {
    // A closed stderr is no reason to fail.
    let _ = writeln!(io::stderr(), "{text}");
}

/// Says that a request is retried after a pause.
pub(crate) fn again(reason: &str, pause: Duration) {
    let again = if reason.ends_with('?') {
        " Trying again"
    } else {
        "; again"
    };
    note(&format!(
        "{}{again} in {:.1} s",
        plain(reason),
        pause.as_secs_f64()
    ));
}

/// For commands that delete data.
#[derive(Debug, Clone, Args)]
pub struct Yes {
    /// Skip the confirmation; required without a terminal
    #[arg(long, short = 'y')]
    pub(crate) yes: bool,
}

/// Asks on a terminal whether to go on; elsewhere `--yes` is needed.
pub(crate) fn confirm(what: &str, yes: bool) -> Result<(), Failure> {
    if yes {
        return Ok(());
    }
    if !io::stdin().is_terminal() || !io::stderr().is_terminal() {
        return Err(Failure::unusable(format!(
            "{}: confirm with --yes, since there is no terminal to ask on",
            plain(what)
        )));
    }
    let _ = write!(io::stderr(), "{}? [y/N] ", plain(what));
    let mut answer = String::new();
    io::stdin()
        .read_line(&mut answer)
        .context("cannot read the answer")?;
    if matches!(answer.trim(), "y" | "Y" | "yes") {
        return Ok(());
    }
    Err(Failure::unusable("nothing was done"))
}

/// A word for a shell.
pub(crate) fn quoted(word: &str) -> String {
    let bare = |b: u8| b.is_ascii_alphanumeric() || b"-_./:@%+,=".contains(&b);
    if !word.is_empty() && word.bytes().all(bare) {
        return word.to_owned();
    }
    format!("'{}'", word.replace('\'', "'\\''"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_word_stays_one_word_in_a_shell() {
        assert_eq!(quoted("c-1_x"), "c-1_x");
        assert_eq!(quoted("Harbour News"), "'Harbour News'");
        assert_eq!(quoted("it's; rm"), "'it'\\''s; rm'");
        assert_eq!(quoted(""), "''");
    }
}
