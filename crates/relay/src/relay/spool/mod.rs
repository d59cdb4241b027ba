//! The directories that a relay watches, for programs that can write a file and nothing more: `--spool DIR` for the bus, and
//! `--partner-spool` with such a directory for each EDI partner.
//!
//! The steps of a message through the directory, each a rename on one file system:
//!
//! ```text
//! DIR/NAME               renamed there by the program
//! DIR/taking/NAME        taken: from here on the program cannot put another one in its place
//! DIR/sending/KEY/NAME   in the outbox (for the bus, KEY is the message_id); with NAME.answer.json while it is parked
//! DIR/done/NAME          delivered, with NAME.answer.json
//! DIR/failed/NAME        refused, or no message at all, with NAME.answer.json
//! ```
//!
//! If the relay ends between two steps, the next start finds the file where it was. Files in `taking` are enqueued again, which is
//! safe: the outbox knows the key and the bytes. Files in `sending` are looked up in the outbox. The answer is written before the
//! file is moved, so that a program that sees a file in `done` finds its answer. Only one batch of names is in memory, however
//! many files there are.
//!
//! - `folder`: names, scans, moves. `key_folder`: a key as a folder's name. `answer`: the file with the answer.
//! - `intake`: from the directory into the outbox. `settle`: from the outbox to the end.
//! - `partner`: what differs for a partner. `arrivals`: when its files are finished. `strays`: the files of no partner.
//! - `unfinished`: the bus's files that wait for more bytes. `formats`, `writers`: the signs of that.
//! - `changes`: files that are written to after they were taken.
//! - `threads`: starts a [`Spool`] for each target.

mod answer;
mod arrivals;
mod changes;
mod folder;
mod formats;
mod intake;
mod key_folder;
mod partner;
mod settle;
mod strays;
#[cfg(test)]
mod tests;
mod threads;
mod unfinished;
mod writers;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, bail};
use storybus_outbox_admin::OutboxAdmin;
use storybus_sender::message::Target;
use storybus_sender::outbox::Outbox;
use storybus_sender::ports::{Clock, SystemClock};
use tokio::runtime::Handle;
use tokio::sync::mpsc;

use self::changes::DoneFiles;
use self::folder::Folder;
use self::partner::PartnerSource;
use self::settle::{SLICE, Sweep};
pub use self::threads::has_partner_folders;
pub(super) use self::threads::{EndedKeys, SpoolContext, Spools};
use self::unfinished::UnfinishedFiles;
use super::health::Health;
use super::metrics::Metrics;
use storybus_host::signals::Stop;

/// How often the directory is looked into.
const LOOK: Duration = Duration::from_millis(500);
/// The same for a partner's folder, of which there may be hundreds.
const PARTNER_LOOK: Duration = Duration::from_secs(1);
/// How often a spool that waits for the database shows that it does not hang in a file call.
const HEARTBEAT: Duration = Duration::from_secs(5);
/// The pause after an outbox that failed.
const TROUBLE: Duration = Duration::from_secs(1);
/// How often the log repeats a fault that lasts.
const WARN_AGAIN: Duration = Duration::from_secs(60);
/// How long a piece of work may still wait for the database after a stop.
const STOP_TIME: Duration = Duration::from_secs(10);

/// A directory that is watched.
struct Spool {
    folder: Folder,
    /// `None` for the bus.
    partner: Option<PartnerSource>,
    outbox: Outbox,
    admin: OutboxAdmin,
    target: Target,
    clock: SystemClock,
    metrics: Arc<Metrics>,
    health: Arc<Health>,
    sweep: Sweep,
    /// Only the bus has these.
    unfinished: UnfinishedFiles,
    done: DoneFiles,
    /// When the log has last warned, unless a whole round has gone well since.
    warned_at: Option<Duration>,
}

impl Spool {
    /// Runs until it is stopped and `ended` is closed, which has the keys of messages that are no longer pending. It reads and
    /// writes files, so it needs a thread that may block.
    fn run(mut self, handle: &Handle, stop: &Stop, mut ended: mpsc::Receiver<String>) {
        let runner = Runner {
            handle,
            stop,
            health: self.health.clone(),
            target: self.target.clone(),
        };
        while !stop.is_requested() {
            self.beat();
            let pause = if self.partner.as_mut().is_none_or(PartnerSource::reload) {
                self.round(&runner, &mut ended)
            } else {
                self.health.spool_worked(self.target.as_str());
                self.metrics.spool.set_strays(self.target.as_str(), 0);
                PARTNER_LOOK
            };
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
                self.settle_ended(&runner, key, &mut ended);
            }
        }
        // What it cannot settle any more is settled by the next start.
        while let Some(key) = handle.block_on(ended.recv()) {
            if !self.settle_ended(&runner, key, &mut ended) {
                break;
            }
        }
    }

    /// Takes new files, and moves finished ones. Returns how long to wait.
    fn round(&mut self, runner: &Runner<'_>, ended: &mut mpsc::Receiver<String>) -> Duration {
        let mut pause = if self.partner.is_some() {
            PARTNER_LOOK
        } else {
            LOOK
        };
        let mut has_failed = false;
        let began = self.clock.elapsed();
        match runner.run(self.take()) {
            Ok(has_taken) => {
                match &self.sweep.disk_fault {
                    Some(fault) => self.health.spool_failed(self.target.as_str(), fault, began),
                    None => self.health.spool_worked(self.target.as_str()),
                }
                if has_taken {
                    pause = Duration::ZERO;
                }
            }
            Err(error) => {
                self.health
                    .spool_failed(self.target.as_str(), &format!("{error:#}"), began);
                has_failed = true;
                pause = self.troubled(&error);
            }
        }
        while !runner.stop.is_requested()
            && let Ok(key) = ended.try_recv()
        {
            self.settle_ended(runner, key, ended);
        }
        if runner.stop.is_requested() {
            return Duration::ZERO;
        }
        let swept = runner.run(async {
            let has_more = self.sweep().await?;
            self.fail_changed_files().await.map(|()| has_more)
        });
        match swept {
            Ok(true) => pause = Duration::ZERO,
            Ok(false) => {}
            Err(error) => {
                has_failed = true;
                pause = pause.max(self.troubled(&error));
            }
        }
        if !has_failed && self.warned_at.take().is_some() {
            tracing::info!(target_name = self.target.as_str(), "the spool works again");
        }
        pause
    }

    /// Shows that no file call hangs.
    fn beat(&self) {
        self.health.spool_is_alive(self.target.as_str());
    }

    /// Settles this key, and others that have ended by now. Whether it went well.
    fn settle_ended(&mut self, runner: &Runner<'_>, key: String, ended: &mut mpsc::Receiver<String>) -> bool {
        let others = std::iter::from_fn(|| ended.try_recv().ok());
        let keys = Vec::from_iter(BTreeSet::from_iter(
            std::iter::once(key).chain(others).take(SLICE),
        ));
        runner.run(self.settle(&keys)).unwrap_or_else(|error| {
            self.stays(&keys[0], &error);
            false
        })
    }

    /// Logs it; how long to wait.
    fn troubled(&mut self, error: &anyhow::Error) -> Duration {
        let now = self.clock.elapsed();
        if self.warned_at.is_none_or(|at| now >= at + WARN_AGAIN) {
            self.warned_at = Some(now);
            tracing::warn!(
                target_name = self.target.as_str(),
                error = format!("{error:#}"),
                "the spool rests until this fault is corrected; its files wait, and nothing is lost"
            );
        } else {
            tracing::debug!(error = format!("{error:#}"), "the spool has failed again");
        }
        TROUBLE
    }
}

/// Runs the pieces of a spool's work on its thread.
struct Runner<'a> {
    handle: &'a Handle,
    stop: &'a Stop,
    health: Arc<Health>,
    target: Target,
}

impl Runner<'_> {
    /// After a stop the work may end at any point, as in a crash: the next start finds each file where it was.
    fn run<T>(&self, work: impl Future<Output = Result<T>>) -> Result<T> {
        let late = async {
            self.stop.requested().await;
            SystemClock.sleep(STOP_TIME).await;
        };
        self.handle.block_on(async {
            tokio::select! {
                biased;
                result = work => result,
                () = late => bail!("the relay stops, and the database has not answered; the next start goes on"),
                never = self.keep_beating() => match never {},
            }
        })
    }

    /// A file call blocks the thread, and so stops this too.
    async fn keep_beating(&self) -> std::convert::Infallible {
        loop {
            SystemClock.sleep(HEARTBEAT).await;
            self.health.spool_is_alive(self.target.as_str());
        }
    }
}
