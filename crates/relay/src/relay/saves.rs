//! Runs the workers for the table `storybus_saves` next to a relay, and reports their results.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;
use serde::Serialize;
use storybus_sender::Relay;
use storybus_sender::outbox::{Outbox, OutboxError, SaveResult, SaveState};
use storybus_sender::ports::{Clock as _, SystemClock};
use storybus_sender::relay::POLL;
use storybus_sender::stories::saves::{ENDED_LAST_SNAPSHOT, SaveStep, SaveWorker};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::REST_AFTER_SWEEP;

/// How long a fault lasts before it is reported. A connection that was idle may fail once.
const REPORT_AFTER: Duration = Duration::from_secs(2);
const LOG_AGAIN: Duration = Duration::from_secs(60);
/// How long a scheduled job tries a database that fails.
const JOB_PATIENCE: Duration = Duration::from_secs(30);
/// The longest rest after a transaction on SQLite, in which the application can write.
const LONGEST_REST: Duration = Duration::from_millis(50);

const OUTBOX_LACKS_TABLES: &str = "the outbox lacks storybus_saves and sender_stories, or this role may not write there, \
    so no row of storybus_saves is sent; the libraries' save does not need that table. To use it, run \
    `storybus outbox migrate`, and on PostgreSQL GRANT SELECT, INSERT, UPDATE, DELETE on both";
const MYSQL_LACKS_TABLE: &str = "MySQL lacks storybus_saves, or this account may not write there, so no saves are taken: \
    run the SQL of `storybus outbox schema --mysql`, and GRANT SELECT, UPDATE, DELETE on that table";

/// The member `saves` of `/healthz`.
#[derive(Debug, Serialize)]
pub(super) struct SaveSummary {
    /// Why saves are not used. All else works without them.
    #[serde(skip_serializing_if = "Option::is_none")]
    unavailable: Option<&'static str>,
    /// Since the relay's start.
    failed: u64,
}

#[derive(Debug)]
struct SaveFault {
    detail: String,
    since: Duration,
    logged_at: Option<Duration>,
}

#[derive(Debug, Default)]
struct SaveCondition {
    outbox_lacks_tables: bool,
    mysql_lacks_table: bool,
    fault: Option<SaveFault>,
}

/// What the log, `/healthz` and `/metrics` say of saves. Clones share their values.
#[derive(Debug, Clone, Default)]
pub(super) struct SaveReport {
    condition: Arc<Mutex<SaveCondition>>,
    results: Family<[(&'static str, &'static str); 1], Counter>,
    ended_last_snapshot: Counter,
}

impl SaveReport {
    pub(super) fn register(&self, registry: &mut Registry) {
        let help = "Saves that this relay has finished or parked, by their state";
        registry.register("saves", help, self.results.clone());
        let help =
            "Kills and spikes that have ended the story's last snapshot, because their own state was invalid";
        registry.register(
            "saves_ended_last_snapshot",
            help,
            self.ended_last_snapshot.clone(),
        );
        // An alert sees the first increase only if the series exists before it.
        self.failed_saves();
    }

    fn condition(&self) -> MutexGuard<'_, SaveCondition> {
        self.condition.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn counter(&self, state: SaveState) -> Counter {
        self.results.get_or_create(&[("state", state.as_str())]).clone()
    }

    pub(super) fn failed_saves(&self) -> u64 {
        let failures = SaveState::ALL.into_iter().filter(|state| state.is_failure());
        failures.map(|state| self.counter(state).get()).sum()
    }

    pub(super) fn set_mysql_table(&self, is_usable: bool) {
        note_tables(
            &mut self.condition().mysql_lacks_table,
            is_usable,
            MYSQL_LACKS_TABLE,
        );
    }

    fn note_result(&self, result: &SaveResult) {
        if result.state != SaveState::Pending {
            self.counter(result.state).inc();
        }
        let (story_id, save_key, state) = (&result.story_id, &result.save_key, result.state.as_str());
        let (key, rule, detail) = (&result.message_id, result.rule.as_deref(), &result.detail);
        let text = match result.state {
            SaveState::NotEnqueued | SaveState::Refused => "a save has failed; the story's later saves go on",
            SaveState::Parked => "a save is parked; the story's later saves wait",
            SaveState::Superseded => "a save is not sent, because the bus has a later one",
            _ if rule == Some(ENDED_LAST_SNAPSHOT) => {
                self.ended_last_snapshot.inc();
                "a story has ended with its last valid snapshot, because the state of its save cannot be sent"
            }
            _ => return tracing::debug!(story_id, save_key, state, key, "a save has a result"),
        };
        tracing::warn!(story_id, save_key, state, key, rule, detail, "{text}");
    }

    /// Returns for how long the steps have been failing.
    fn note_failure(&self, error: &OutboxError) -> Duration {
        let detail = match error {
            OutboxError::Forbidden(_) => format!(
                "{error}; on PostgreSQL, GRANT INSERT ON sender_log and GRANT USAGE ON SEQUENCE sender_log_id to this role"
            ),
            _ => error.to_string(),
        };
        let (now, mut condition) = (SystemClock.elapsed(), self.condition());
        let fault = condition.fault.get_or_insert(SaveFault {
            detail: String::new(),
            since: now,
            logged_at: None,
        });
        fault.detail = detail;
        if now >= fault.since + REPORT_AFTER && fault.logged_at.is_none_or(|at| now >= at + LOG_AGAIN) {
            tracing::error!(
                error = fault.detail,
                "cannot work on the saves; they wait, and the relay tries again"
            );
            fault.logged_at = Some(now);
        }
        now.saturating_sub(fault.since)
    }

    /// Why the saves keep the relay from being well, and since when.
    pub(super) fn fault(&self, now: Duration) -> Option<(String, Duration)> {
        let condition = self.condition();
        let fault = condition
            .fault
            .as_ref()
            .filter(|it| now >= it.since + REPORT_AFTER)?;
        Some((fault.detail.clone(), fault.since))
    }

    pub(super) fn summary(&self) -> SaveSummary {
        let condition = self.condition();
        let in_outbox = condition.outbox_lacks_tables.then_some(OUTBOX_LACKS_TABLES);
        SaveSummary {
            unavailable: in_outbox.or(condition.mysql_lacks_table.then_some(MYSQL_LACKS_TABLE)),
            failed: self.failed_saves(),
        }
    }
}

fn note_tables(lacks_tables: &mut bool, is_usable: bool, advice: &str) {
    match (std::mem::replace(lacks_tables, !is_usable), is_usable) {
        (false, false) => tracing::warn!("{advice}"),
        (true, true) => tracing::info!("the table storybus_saves can be used now"),
        _ => {}
    }
}

/// What the workers of each relay share.
#[derive(Clone)]
pub(super) struct SaveContext {
    pub(super) outbox: Outbox,
    pub(super) report: SaveReport,
    /// Gets the key of each save with a result, for the table in MySQL.
    pub(super) table: Option<mpsc::Sender<String>>,
}

/// Runs the relay and the workers for its saves, until the relay ends.
pub(super) async fn run_relay(
    relay: Relay,
    context: SaveContext,
    stop: impl Future<Output = ()> + Send,
) -> Result<(), OutboxError> {
    let mut task = SaveTask {
        workers: relay.save_workers(),
        context,
        has_tables: false,
        next_upkeep_at: Duration::ZERO,
    };
    if task.workers.is_empty() {
        return relay.run(stop).await;
    }
    if !relay.ends_when_empty() {
        // Dropping the set cancels the task. The next start settles what that has left.
        let mut running = JoinSet::new();
        running.spawn(task.run());
        return tokio::select! {
            ran = relay.run(stop) => ran,
            Some(Err(error)) = running.join_next() => std::panic::resume_unwind(error.into_panic()),
        };
    }
    let ran = task.run_job(&relay, stop).await;
    for worker in task.workers {
        worker.close().await;
    }
    ran
}

struct SaveTask {
    workers: Vec<SaveWorker>,
    context: SaveContext,
    has_tables: bool,
    /// When it next looks for the tables and deletes old rows, by the steady clock.
    next_upkeep_at: Duration,
}

impl SaveTask {
    async fn run(mut self) {
        loop {
            match self.step().await {
                Ok(step) if step.has_more => {}
                Ok(_) => tokio::select! {
                    () = self.context.outbox.saves_woken() => {}
                    () = SystemClock.sleep(POLL) => {}
                },
                Err(error) => {
                    self.context.report.note_failure(&error);
                    SystemClock.sleep(POLL).await;
                }
            }
        }
    }

    /// For `--until-empty`: the workers and the relay take turns, as long as each gives the other work.
    async fn run_job(
        &mut self,
        relay: &Relay,
        stop: impl Future<Output = ()> + Send,
    ) -> Result<(), OutboxError> {
        let (mut stop, mut is_stopped, mut has_run) = (std::pin::pin!(stop), false, false);
        while !is_stopped {
            let (enqueued, settled) = tokio::select! {
                counts = self.catch_up() => counts?,
                () = &mut stop => break,
            };
            if std::mem::replace(&mut has_run, true) && (enqueued == 0 || settled == 0) {
                break;
            }
            let stopped = async {
                stop.as_mut().await;
                is_stopped = true;
            };
            relay.run(stopped).await?;
        }
        Ok(())
    }

    /// Takes steps until the workers must wait for the relay. Returns how many saves were enqueued and settled.
    async fn catch_up(&mut self) -> Result<(usize, usize), OutboxError> {
        let (mut enqueued, mut settled, mut awaits_snapshot) = (0, 0, false);
        loop {
            match self.step().await {
                Ok(step) => {
                    enqueued += step.enqueued;
                    settled += step.settled;
                    awaits_snapshot |= step.awaits_snapshot;
                    if step.has_more {
                        continue;
                    }
                    if !std::mem::take(&mut awaits_snapshot) {
                        return Ok((enqueued, settled));
                    }
                }
                // Other messages still go out, and the exit code counts the saves that wait.
                Err(error) => {
                    let is_lasting = matches!(error, OutboxError::Forbidden(_));
                    let patience = if is_lasting { REPORT_AFTER } else { JOB_PATIENCE };
                    if self.context.report.note_failure(&error) >= patience || !self.has_tables {
                        return Ok((enqueued, settled));
                    }
                }
            }
            SystemClock.sleep(POLL).await;
        }
    }

    /// Takes a step of each worker, and returns their sum without the results.
    async fn step(&mut self) -> Result<SaveStep, OutboxError> {
        let SaveContext {
            outbox,
            report,
            table,
        } = &self.context;
        let mut sum = SaveStep::default();
        if SystemClock.elapsed() >= self.next_upkeep_at {
            self.has_tables = outbox.has_save_tables().await?;
            note_tables(
                &mut report.condition().outbox_lacks_tables,
                self.has_tables,
                OUTBOX_LACKS_TABLES,
            );
            // A row that cannot be deleted must not stop the saves, so the pause is set first.
            self.next_upkeep_at = SystemClock.elapsed() + REST_AFTER_SWEEP;
            if self.has_tables && outbox.purge_saves().await? {
                (self.next_upkeep_at, sum.has_more) = (Duration::ZERO, true);
            }
        }
        for worker in self.workers.iter_mut().filter(|_| self.has_tables) {
            let step = worker.step().await?;
            for result in &step.results {
                report.note_result(result);
                // If the channel is full, the table's next sweep finds the result.
                drop(
                    table
                        .as_ref()
                        .map(|table| table.try_send(result.save_key.clone())),
                );
            }
            sum.enqueued += step.enqueued;
            sum.settled += step.settled;
            sum.awaits_snapshot |= step.awaits_snapshot;
            sum.has_more |= step.has_more;
            // SQLite has no queue for its write lock.
            if outbox.file().is_some() && !step.transaction_time.is_zero() {
                SystemClock
                    .sleep((step.transaction_time / 3).min(LONGEST_REST))
                    .await;
            }
        }
        report.condition().fault = None;
        Ok(sum)
    }
}
