//! A bus that the tool starts itself.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result};
use rustix::process::Signal;
use storybus_host::credentials::Credentials;
use storybus_testkit::process::{Process, isolated_command};
use tempfile::TempDir;
use tokio::time::Instant;

/// A bus of our own.
pub(crate) struct Served {
    process: Process,
    folder: TempDir,
}

impl Served {
    pub(crate) fn start(program: &Path) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let process = isolated_command(program)
            .args([
                "serve",
                "--demo",
                "--addr",
                "127.0.0.1:0",
                "--log",
                "warn",
                "--data",
            ])
            .arg(folder.path().join("data"))
            .arg("--credentials-file")
            .arg(folder.path().join("demo.json"))
            .stdout(Stdio::null())
            .spawn()
            .with_context(|| format!("cannot start {}", program.display()))?;
        Ok(Self {
            process: process.into(),
            folder,
        })
    }

    pub(crate) async fn credentials(&mut self) -> Result<Credentials> {
        loop {
            if let Some(credentials) = self.process.credentials(&self.folder.path().join("demo.json"))? {
                return Ok(serde_json::from_value(credentials)?);
            }
            tokio::time::sleep_until(Instant::now() + Duration::from_millis(20)).await;
        }
    }

    /// Its process.
    pub(crate) fn id(&self) -> u32 {
        self.process.id()
    }

    pub(crate) fn stop(mut self) -> Result<()> {
        self.process.signal(Signal::TERM)?;
        self.process.wait()?;
        Ok(())
    }
}
