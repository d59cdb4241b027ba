//! The program `storybus` as a child process, for tests and benchmarks.

use std::ffi::OsStr;
use std::io;
use std::ops::{Deref, DerefMut};
use std::path::Path;
use std::process::{Child, Command};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

/// A command without the variables that could lead it to the developer's own bus, database or AWS account.
/// Start `storybus`, and each shell that runs it, only through this.
pub fn isolated_command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if ["STORYBUS_", "AWS_", "PG"]
            .iter()
            .any(|prefix| text.starts_with(prefix))
        {
            command.env_remove(&name);
        }
    }
    command
}

/// A child process that is killed when this value is dropped.
#[derive(Debug)]
pub struct Process(Child);

impl Process {
    /// Starts a command.
    pub fn spawn(command: &mut Command) -> io::Result<Self> {
        command.spawn().map(Self)
    }

    /// Sends it a signal.
    pub fn signal(&self, signal: Signal) -> io::Result<()> {
        Ok(kill_process(Pid::from_child(&self.0), signal)?)
    }

    /// Ends it as a power cut does. It does not matter if it is stopped, or has ended.
    pub fn kill_and_wait(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }

    /// What a bus has written to its `--credentials-file`, which it does once it listens. `None`
    /// while it starts, and an error if it has ended.
    pub fn credentials(&mut self, file: &Path) -> io::Result<Option<Value>> {
        if let Some(status) = self.0.try_wait()? {
            return Err(io::Error::other(format!("the bus ended with {status}")));
        }
        let text = std::fs::read(file).unwrap_or_default();
        Ok(serde_json::from_slice(&text).ok())
    }
}

impl From<Child> for Process {
    fn from(child: Child) -> Self {
        Self(child)
    }
}

impl Deref for Process {
    type Target = Child;

    fn deref(&self) -> &Child {
        &self.0
    }
}

impl DerefMut for Process {
    fn deref_mut(&mut self) -> &mut Child {
        &mut self.0
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill_and_wait();
    }
}
