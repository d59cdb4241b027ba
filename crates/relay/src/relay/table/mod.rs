//! `--from-table`: moves the rows that an application has inserted into a table of MySQL or MariaDB into the outbox,
//! and writes each result back.
//!
//! The states of a row, and what a relay does that finds it there after a crash:
//!
//! ```text
//! new                   committed by the application; it is taken
//! taking                perhaps in the outbox; it is enqueued, and the outbox recognises a repetition
//! pending, parked       in the outbox; if that lacks it, it may have been sent, and is enqueued in doubt
//! delivered, refused    as in the outbox
//! not_enqueued          no valid message, or the outbox has its key with other bytes
//! ```
//!
//! After any error, the relay connects again and compares every unfinished row with the outbox, before it takes a new one.
//!
//! - `address`, `server`, `row`, `error`: the connection, and what comes back.
//! - `owner`: which outbox has the table. `locked`: rows that wait for another transaction.
//! - `intake`: from the table into the outbox. `results`: back. `sweep`: whatever those two have missed.
//! - `turns`: whose rows come next. `pace`: how many at a time. `deletion`: the old ones.
//! - `saves`: the second table, `storybus_saves`.
//! - `report`: log, health and metrics.

mod address;
mod deletion;
mod error;
mod intake;
mod locked;
mod owner;
mod pace;
mod report;
mod results;
mod row;
mod saves;
mod server;
mod sweep;
mod turns;

use std::time::Duration;

use storybus_edi::Store;
use storybus_host::signals::Stop;
use storybus_sender::ports::{Clock as _, SystemClock};
use storybus_sender::{Key, Outbox, Target};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;

pub use self::address::TableAddress;
use self::deletion::DeletionProgress;
pub use self::error::TableError;
use self::locked::LockedRows;
use self::pace::{ByteLimit, Lookahead};
pub(super) use self::report::TableReport;
use self::report::TableState;
use self::saves::SaveCopier;
use self::server::{BY_STATE, TableConnection};
use self::sweep::{SweepKind, SweepProgress};
use self::turns::Turns;
use super::saves::SaveReport;

/// The SQL that creates the table.
pub const SCHEMA: &str = include_str!("schema.sql");

/// The most rows that a statement names. MariaDB turns a list of 1,000 into a subquery, which may scan the table.
const BATCH: usize = 500;
/// How often an idle relay asks for new rows.
const POLL: Duration = Duration::from_millis(250);
/// The pause before a new connection.
const RECONNECT: Duration = Duration::from_secs(1);
/// How many results may wait to be written. A sweep finds any others.
const ENDED: usize = 10_000;
/// How long a stop waits for the last results. The next start writes the rest.
const STOP_TIME: Duration = Duration::from_secs(10);
/// How long a scheduled job tries a table that fails.
const JOB_PATIENCE: Duration = Duration::from_secs(30);

/// The table that a relay takes rows from.
#[derive(Debug)]
pub struct TableOptions {
    /// Where it is.
    pub address: TableAddress,
    /// Whether the relay ends when nothing is left. It then takes the rows before it sends.
    pub until_empty: bool,
}

/// What a relay that ends by itself has not sent of the table.
#[derive(Debug, Default)]
pub struct UnsentRows {
    /// The rows that are not in the outbox yet.
    pub waiting: u64,
    /// The rows of this run that are no valid messages.
    pub not_enqueued: u64,
    /// Whether a signal has ended the run before the rows were counted.
    pub is_uncounted: bool,
    /// The saves that have failed in this run, in any database.
    pub failed_saves: u64,
}

pub(super) struct TableContext {
    pub(super) outbox: Outbox,
    pub(super) store: Store,
    pub(super) stop: Stop,
    pub(super) saves: SaveReport,
}

/// The task that reads the table.
pub(super) struct TableTask {
    task: JoinHandle<Result<UnsentRows, TableError>>,
    may_send: watch::Receiver<bool>,
    is_ending: watch::Sender<bool>,
    until_empty: bool,
    stop: Stop,
    /// For the target and the key of each message that is no longer pending.
    pub(super) ended: mpsc::Sender<(String, String)>,
    /// For the key of each save that has a result.
    pub(super) finished_saves: mpsc::Sender<String>,
}

impl TableTask {
    /// After an error that waiting does not correct, the task stops the relay.
    pub(super) fn start(options: TableOptions, context: TableContext, report: TableReport) -> Self {
        tracing::info!(table = %options.address, "reading storybus_outgoing");
        report.begin();
        let (ended, ended_keys) = mpsc::channel(ENDED);
        let (finished_saves, save_keys) = mpsc::channel(ENDED);
        let (allow_sending, may_send) = watch::channel(false);
        let (is_ending, until_empty, stop) = (
            watch::Sender::new(false),
            options.until_empty,
            context.stop.clone(),
        );
        let reader = TableReader {
            saves: SaveCopier::new(context.outbox.clone(), context.saves.clone(), save_keys),
            options,
            context,
            report,
            clock: SystemClock,
            ended: ended_keys,
            may_send: allow_sending,
            is_ending: is_ending.subscribe(),
            locked: LockedRows::default(),
            sweep: SweepProgress::default(),
            deletion: DeletionProgress::default(),
            turns: Turns::default(),
            limit: ByteLimit::default(),
            lookahead: Lookahead::default(),
            latest: None,
            has_new_doubts: false,
            trace_check_at: None,
        };
        Self {
            task: tokio::spawn(reader.run()),
            may_send,
            is_ending,
            until_empty,
            stop,
            ended,
            finished_saves,
        }
    }

    /// Returns when the relay may send, or must stop. Until then, another outbox may have sent its messages.
    pub(super) async fn ready(&mut self) {
        tokio::select! {
            Ok(_) = self.may_send.wait_for(|may_send| *may_send) => {}
            () = self.stop.requested() => {}
        }
    }

    /// Writes the last results. Call it when the relay has stopped sending.
    pub(super) async fn finish(mut self) -> Result<UnsentRows, TableError> {
        self.is_ending.send_replace(true);
        let late = async {
            if self.until_empty {
                self.stop.requested().await;
            }
            SystemClock.sleep(STOP_TIME).await;
        };
        let unsent = tokio::select! {
            ended = &mut self.task => ended.map_err(|error| TableError::Unavailable(error.to_string()))??,
            () = late => {
                self.task.abort();
                tracing::warn!("the last results are not in the table yet; the next start writes them");
                UnsentRows::default()
            }
        };
        Ok(UnsentRows {
            is_uncounted: self.stop.is_requested(),
            ..unsent
        })
    }
}

/// Reads the table and writes to it.
struct TableReader {
    options: TableOptions,
    context: TableContext,
    report: TableReport,
    saves: SaveCopier,
    clock: SystemClock,
    ended: mpsc::Receiver<(String, String)>,
    may_send: watch::Sender<bool>,
    is_ending: watch::Receiver<bool>,
    locked: LockedRows,
    sweep: SweepProgress,
    deletion: DeletionProgress,
    turns: Turns,
    limit: ByteLimit,
    /// For the rows that are enqueued.
    lookahead: Lookahead,
    /// The last message that has gone into the outbox.
    latest: Option<(Target, Key)>,
    /// Whether messages were enqueued in doubt whose document numbers may not be reserved.
    has_new_doubts: bool,
    /// While the table has no columns for trace contexts, when to look again, by the steady clock.
    trace_check_at: Option<Duration>,
}

/// Stops the relay when the task ends first, even by a panic: without it, the relay would look well and take no row.
struct StopAtEnd(Stop, watch::Receiver<bool>);

impl Drop for StopAtEnd {
    fn drop(&mut self) {
        // A second request would end the process at once.
        if !*self.1.borrow() && !self.0.is_requested() {
            self.0.request();
        }
    }
}

impl TableReader {
    async fn run(mut self) -> Result<UnsentRows, TableError> {
        let _stop = StopAtEnd(self.context.stop.clone(), self.is_ending.clone());
        loop {
            let error = match self.use_one_connection().await {
                Ok(unsent) => return Ok(unsent),
                Err(error @ TableError::Unsafe(_)) => return Err(error),
                Err(error @ TableError::Setup(_)) if !*self.may_send.borrow() => return Err(error),
                Err(error) => error,
            };
            let failing_for = self.report.failed(&error);
            if self.must_count() && failing_for >= JOB_PATIENCE {
                return Err(error);
            }
            if self.is_ending() && !self.must_count() {
                return Ok(UnsentRows::default());
            }
            self.clock.sleep(RECONNECT).await;
        }
    }

    async fn use_one_connection(&mut self) -> Result<UnsentRows, TableError> {
        // A restored table has other rows under the same ids.
        self.locked = LockedRows::default();
        self.trace_check_at = Some(Duration::ZERO);
        let mut server = TableConnection::connect(&self.options.address).await?;
        if self.acquire(&mut server).await? {
            let worked = self.work(&mut server).await;
            if let Err(TableError::Refused(_) | TableError::Unanswered(_)) = worked {
                self.limit.halve();
                self.saves.slow_down();
                (self.lookahead, self.deletion.lookahead) = Default::default();
            }
            worked?;
        }
        let mut unsent = UnsentRows::default();
        if self.must_count() {
            let count = format!("SELECT COUNT(*) FROM {BY_STATE} WHERE state IN ('new', 'taking')");
            unsent.waiting = server.numbers(count).await?.iter().sum::<i64>().unsigned_abs();
            unsent.waiting += self.saves.count_new(&mut server).await?;
            unsent.not_enqueued = self.report.not_enqueued_rows();
        }
        server.close().await;
        Ok(unsent)
    }

    /// Runs until the relay has stopped sending.
    async fn work(&mut self, server: &mut TableConnection) -> Result<(), TableError> {
        self.recover(server).await?;
        while !self.is_ending() {
            let has_results = self.write_ended(server).await? | self.saves.write_finished(server).await?;
            let has_rows = !self.context.stop.is_requested()
                && (self.take(server).await? | self.saves.take(server).await?);
            self.allow_sending_if(!(has_rows && self.options.until_empty));
            let is_sweeping = self.continue_sweep(server).await?;
            self.saves.sweep_if_due(server).await?;
            self.report.state(TableState::Active);
            if !(has_results || has_rows || is_sweeping) {
                self.pause(POLL).await;
            }
        }
        while self.write_ended(server).await? | self.saves.write_finished(server).await? {}
        if self.must_count() {
            self.sweep_all(server, SweepKind::Routine).await?;
            self.saves.sweep(server).await?;
        }
        Ok(())
    }

    /// Whether the exit code must say what is left in the table.
    fn must_count(&self) -> bool {
        self.options.until_empty && !self.context.stop.is_requested()
    }

    fn is_ending(&self) -> bool {
        *self.is_ending.borrow()
    }

    fn allow_sending_if(&self, is_allowed: bool) {
        self.may_send.send_modify(|may_send| *may_send |= is_allowed);
    }

    async fn pause(&mut self, longest: Duration) {
        tokio::select! {
            Ok(_) = self.is_ending.wait_for(|is_ending| *is_ending) => {}
            () = self.clock.sleep(longest) => {}
        }
    }
}
