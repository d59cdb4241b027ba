//! The directory that a relay watches: `storybus relay --spool DIR`, for programs that can write a file and nothing more.
//!
//! The steps of a message through the directory, each a rename on one file system:
//!
//! ```text
//! DIR/NAME               renamed there by the program
//! DIR/taking/NAME        taken: from here on the program cannot put another one in its place
//! DIR/sending/KEY/NAME   in the outbox (KEY is the message_id); with NAME.answer.json while it is parked
//! DIR/done/NAME          delivered, with NAME.answer.json
//! DIR/failed/NAME        refused, or no message at all, with NAME.answer.json
//! ```
//!
//! If the relay ends between two steps, the next start finds the file where it was. Files in `taking` are enqueued again, which is
//! safe: the outbox knows the key and the bytes. Files in `sending` are looked up in the outbox. The answer is written before the
//! file is moved, so that a program that sees a file in `done` finds its answer. Only one batch of names is in memory, however
//! many files there are.
//!
//! - `folder`: names, scans, moves. `answer`: the file with the answer.
//! - `intake`: from the directory into the outbox. `settle`: from the outbox to the end.

mod answer;
mod folder;
mod intake;
mod settle;
#[cfg(test)]
mod tests;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, bail};
use storybus_sender::message::Target;
use storybus_sender::outbox::Outbox;
use storybus_sender::ports::{Clock, SystemClock};
use tokio::runtime::Handle;
use tokio::sync::mpsc;

use self::folder::Folder;
use self::settle::Sweep;
use super::BUS;
use super::health::Health;
use super::metrics::Metrics;
use storybus_host::signals::Stop;

/// How many keys of messages that are no longer pending may wait for the spool.
pub(super) const ENDED: usize = 10_000;
/// How often the directory is looked into.
const LOOK: Duration = Duration::from_millis(500);
/// The pause after an outbox that failed.
const TROUBLE: Duration = Duration::from_secs(1);
/// How often the log repeats a fault that lasts.
const WARN_AGAIN: Duration = Duration::from_secs(60);
/// How long a piece of work may still wait for the database after a stop.
const STOP_TIME: Duration = Duration::from_secs(10);

/// A directory that is watched.
pub(super) struct Spool {
    folder: Folder,
    outbox: Outbox,
    target: Target,
    clock: SystemClock,
    metrics: Arc<Metrics>,
    health: Arc<Health>,
    sweep: Sweep,
    /// When the log has last warned, unless a whole round has gone well since.
    warned_at: Option<Duration>,
}

impl Spool {
    /// Makes the directories, and takes the directory for this relay alone.
    pub(super) fn open(
        path: &Path,
        outbox: Outbox,
        clock: SystemClock,
        metrics: Arc<Metrics>,
        health: Arc<Health>,
    ) -> Result<Self> {
        Ok(Self {
            folder: Folder::open(path)?,
            outbox,
            target: Target::new(BUS)?,
            clock,
            metrics,
            health,
            sweep: Sweep::default(),
            warned_at: None,
        })
    }

    /// Runs until it is stopped and `ended` is closed, which has the keys of messages that are no longer pending. It reads and
    /// writes files, so it needs a thread that may block.
    pub(super) fn run(mut self, handle: &Handle, stop: &Stop, mut ended: mpsc::Receiver<String>) {
        tracing::info!(folder = %self.folder.root().display(), "watching for files");
        while !stop.is_requested() {
            let (mut pause, mut has_failed) = (LOOK, false);
            let began = self.clock.elapsed();
            match run_unless_stopped(handle, stop, self.take()) {
                Ok(has_taken) => {
                    self.health.spool_worked();
                    if has_taken {
                        pause = Duration::ZERO;
                    }
                }
                Err(error) => {
                    self.health.spool_failed(&format!("{error:#}"), began);
                    has_failed = true;
                    pause = self.troubled(&error);
                }
            }
            while !stop.is_requested()
                && let Ok(key) = ended.try_recv()
            {
                self.settle_logged(handle, stop, &key);
            }
            if stop.is_requested() {
                break;
            }
            match run_unless_stopped(handle, stop, self.sweep()) {
                Ok(true) => pause = Duration::ZERO,
                Ok(false) => {}
                Err(error) => {
                    has_failed = true;
                    pause = pause.max(self.troubled(&error));
                }
            }
            if !has_failed && self.warned_at.take().is_some() {
                tracing::info!("the spool works again");
            }
            if pause.is_zero() {
                continue;
            }
            let heard = handle.block_on(async {
                tokio::select! {
                    key = ended.recv() => key,
                    () = stop.requested() => None,
                    () = self.clock.sleep(pause) => None,
                }
            });
            if let Some(key) = heard {
                self.settle_logged(handle, stop, &key);
            }
        }
        // What it cannot settle any more is settled by the next start.
        while let Some(key) = handle.block_on(ended.recv()) {
            if !self.settle_logged(handle, stop, &key) {
                break;
            }
        }
    }

    /// Whether it went well.
    fn settle_logged(&mut self, handle: &Handle, stop: &Stop, key: &str) -> bool {
        let settled = run_unless_stopped(handle, stop, self.settle(key));
        if let Err(error) = &settled {
            settle::stays(key, error);
        }
        settled.is_ok()
    }

    /// Logs it; how long to wait.
    fn troubled(&mut self, error: &anyhow::Error) -> Duration {
        let now = self.clock.elapsed();
        if self.warned_at.is_none_or(|at| now >= at + WARN_AGAIN) {
            self.warned_at = Some(now);
            tracing::warn!(
                error = format!("{error:#}"),
                "the spool rests until this fault is corrected; its files wait, and nothing is lost"
            );
        } else {
            tracing::debug!(error = format!("{error:#}"), "the spool has failed again");
        }
        TROUBLE
    }
}

/// The work may end at any point, as in a crash: the next start finds each file where it was.
fn run_unless_stopped<T>(handle: &Handle, stop: &Stop, work: impl Future<Output = Result<T>>) -> Result<T> {
    let late = async {
        stop.requested().await;
        SystemClock.sleep(STOP_TIME).await;
    };
    handle.block_on(async {
        tokio::select! {
            result = work => result,
            () = late => bail!("the relay stops, and the database has not answered; the next start goes on"),
        }
    })
}
