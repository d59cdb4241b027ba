//! What the log, `/healthz` and `/metrics` say of the table.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use serde::Serialize;
use storybus_sender::ports::{Clock as _, SystemClock};

use super::TableError;

/// How often the log repeats a fault that lasts.
const LOG_AGAIN: Duration = Duration::from_secs(60);
/// An application may hold a lock for a while.
const LOCKED_TOO_LONG: Duration = Duration::from_secs(30);

/// What a relay does with the table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum TableState {
    /// It has not found out yet whose the table is, or another outbox has it.
    Waiting,
    /// Another relay of the same outbox takes the rows.
    Standby,
    /// It takes the rows.
    Active,
    /// It connects again.
    Failing,
}

/// The member `table` of `/healthz`.
#[derive(Debug, Serialize)]
pub(in crate::relay) struct TableSummary {
    state: TableState,
    locked_rows: i64,
    /// Since the relay's start.
    not_enqueued_rows: u64,
}

#[derive(Debug)]
struct Condition {
    state: TableState,
    since: Duration,
    /// The last fault, and when the log has last had one.
    fault: Option<(String, Duration)>,
    /// The row that has been locked longest, and since when.
    locked: Option<(i64, Duration)>,
}

/// Clones share their values. It says nothing in a relay without a table.
#[derive(Debug, Clone, Default)]
pub(in crate::relay) struct TableReport {
    condition: Arc<Mutex<Option<Condition>>>,
    rows: Family<[(&'static str, &'static str); 1], Counter>,
    locked_rows: Gauge,
    undeletable_rows: Gauge,
    failures: Counter,
}

impl TableReport {
    pub(in crate::relay) fn register(&self, registry: &mut Registry) {
        let help = "Rows of the table in MySQL, by the state that they have got";
        registry.register("table_rows", help, self.rows.clone());
        let help = "Rows of the table in MySQL that wait for another transaction";
        registry.register("table_locked_rows", help, self.locked_rows.clone());
        let help = "Old rows of the table in MySQL that the server does not delete";
        registry.register("table_undeletable_rows", help, self.undeletable_rows.clone());
        let help = "Times that the relay has failed to use the table in MySQL";
        registry.register("table_failures", help, self.failures.clone());
    }

    fn condition(&self) -> MutexGuard<'_, Option<Condition>> {
        self.condition.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn begin(&self) {
        // An alert sees the first increase only if the series exists before it.
        self.count("not_enqueued", 0);
        *self.condition() = Some(Condition {
            state: TableState::Waiting,
            since: SystemClock.elapsed(),
            fault: None,
            locked: None,
        });
    }

    /// The relay works in this way, without a fault.
    pub(super) fn state(&self, state: TableState) {
        let mut condition = self.condition();
        let Some(condition) = condition.as_mut().filter(|it| it.state != state) else {
            return;
        };
        (condition.state, condition.since, condition.fault) = (state, SystemClock.elapsed(), None);
        match state {
            TableState::Standby => {
                tracing::info!("another relay of this outbox takes the table's rows; standing by")
            }
            TableState::Active => tracing::info!("taking the table's rows"),
            TableState::Waiting | TableState::Failing => {}
        }
    }

    /// Notes a fault. Returns for how long the relay has been failing.
    pub(super) fn failed(&self, error: &TableError) -> Duration {
        self.failures.inc();
        let (now, mut condition) = (SystemClock.elapsed(), self.condition());
        let Some(condition) = condition.as_mut() else {
            return Duration::ZERO;
        };
        if condition.state != TableState::Failing {
            (condition.state, condition.since) = (TableState::Failing, now);
        }
        let error = error.to_string();
        let is_logged = |(last, at): &(String, Duration)| *last == error && now < *at + LOG_AGAIN;
        if !condition.fault.as_ref().is_some_and(is_logged) {
            tracing::error!(
                error,
                "cannot take rows from the table in MySQL; they wait, and the relay tries again"
            );
            condition.fault = Some((error, now));
        }
        now.saturating_sub(condition.since)
    }

    pub(super) fn locked(&self, (count, oldest): (usize, Option<(i64, Duration)>)) {
        self.locked_rows.set(i64::try_from(count).unwrap_or(i64::MAX));
        if let Some(condition) = self.condition().as_mut() {
            condition.locked = oldest;
        }
    }

    pub(super) fn undeletable(&self, rows: u32) {
        self.undeletable_rows.set(rows.into());
    }

    /// So many rows have got this state.
    pub(super) fn count(&self, state: &'static str, rows: usize) {
        self.rows.get_or_create(&[("state", state)]).inc_by(rows as u64);
    }

    pub(super) fn not_enqueued_rows(&self) -> u64 {
        self.rows.get_or_create(&[("state", "not_enqueued")]).get()
    }

    pub(in crate::relay) fn summary(&self) -> Option<TableSummary> {
        let state = self.condition().as_ref()?.state;
        Some(TableSummary {
            state,
            locked_rows: self.locked_rows.get(),
            not_enqueued_rows: self.not_enqueued_rows(),
        })
    }

    /// If the table keeps the relay from being well: the reason, a text for people, and since when.
    pub(in crate::relay) fn fault(&self, now: Duration) -> Option<(&'static str, String, Duration)> {
        let condition = self.condition();
        let condition = condition.as_ref()?;
        match (condition.state, &condition.fault, condition.locked) {
            (_, Some((fault, _)), _) => Some(("table", fault.clone(), condition.since)),
            (TableState::Waiting, ..) => {
                let detail = "the relay makes sure that no other outbox has the table";
                Some(("table", detail.to_owned(), condition.since))
            }
            (TableState::Active, _, Some((id, since))) if now >= since + LOCKED_TOO_LONG => {
                let detail = format!(
                    "another transaction has locked row {id} of storybus_outgoing: end that transaction"
                );
                Some(("table_row_locked", detail, since))
            }
            _ => None,
        }
    }
}
