//! The phases of a run: traffic with late retries, a redrive, a replay. The queue is read to its end after each.

use std::cell::{Cell, RefCell};
use std::pin::pin;
use std::time::Duration;

use futures::TryFutureExt as _;
use futures::future::{select, try_join_all};
use serde_json::{Value, json};
use storybus_client::ports::{Clock as _, SystemClock};
use storybus_protocol::id::MessageId;

use crate::error::VerifyError;
use crate::history::{DeliveryPath, RunHistory};
use crate::producers::StoryProducer;
use crate::readers::{QueueReader, VISIBILITY};
use crate::run_state::RunState;
use crate::workspace::{ARCHIVE_DELAY, ScratchClients, ScratchWorkspace};

const POLL: Duration = Duration::from_millis(250);
const HOUR: Duration = Duration::from_secs(3600);
/// On AWS a replay waits for the archive, and then for the stack's `ArchiveSettleSeconds`.
const LONGEST_SETTLING: Duration = Duration::from_secs(300);
const REPLAYING: &str = "replaying";

/// The size of a run.
#[derive(Debug, Clone, Copy)]
pub struct WorkloadSettings {
    duration: Duration,
    rate: u32,
    lost_after: Duration,
}

impl WorkloadSettings {
    /// `rate` messages a second for `duration`. A message is lost if the queue stays empty for
    /// `lost_after` beyond the visibility timeout.
    #[must_use]
    pub fn new(duration: Duration, rate: u32, lost_after: Duration) -> Self {
        Self {
            duration,
            rate: rate.max(1),
            lost_after,
        }
    }

    /// Each has one request at a time, which may take 200 ms without lowering the rate.
    fn producers(&self) -> u32 {
        self.rate.div_ceil(5).clamp(2, 64)
    }

    /// Few: on AWS each takes a function instance, of which a new account has ten.
    fn readers(&self) -> usize {
        (self.producers() as usize / 4).max(3)
    }
}

/// How far a run is.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct WorkloadProgress {
    /// What it does now, for people.
    pub phase: &'static str,
    /// Messages sent so far.
    pub sent: usize,
    /// Deliveries so far, on all paths.
    pub deliveries: usize,
}

/// One run. Its history stays when the future of [`run`](Self::run) fails or is dropped.
pub struct VerifyWorkload<'a> {
    workspace: &'a ScratchWorkspace,
    clients: &'a ScratchClients,
    settings: WorkloadSettings,
    state: RefCell<RunState>,
    phase: Cell<&'static str>,
}

impl<'a> VerifyWorkload<'a> {
    /// A run that has not begun.
    #[must_use]
    pub fn new(
        workspace: &'a ScratchWorkspace,
        clients: &'a ScratchClients,
        settings: WorkloadSettings,
    ) -> Self {
        let state = RunState {
            answered_at: SystemClock.elapsed(),
            ..RunState::default()
        };
        Self {
            workspace,
            clients,
            settings,
            state: RefCell::new(state),
            phase: Cell::new("starting"),
        }
    }

    /// Runs all phases.
    pub async fn run(&self) -> Result<(), VerifyError> {
        self.workspace.warm_up(self.clients).await?;
        let reader = QueueReader {
            clients: self.clients,
            state: &self.state,
            patience: self.workspace.patience,
        };
        let readers = try_join_all((0..self.settings.readers()).map(|_| reader.run())).map_ok(drop);
        select(pin!(self.phases()), pin!(readers)).await.factor_first().0
    }

    /// How far it is.
    pub fn progress(&self) -> WorkloadProgress {
        let state = self.state.borrow();
        let is_silent = SystemClock.elapsed() > state.answered_at + Duration::from_secs(3);
        WorkloadProgress {
            phase: if is_silent {
                "waiting for the bus"
            } else {
                self.phase.get()
            },
            sent: state.history.published.len(),
            deliveries: state.deliveries,
        }
    }

    /// What it has seen.
    pub fn into_history(self) -> RunHistory {
        RunHistory {
            ended_at: SystemClock.elapsed(),
            ..self.state.into_inner().history
        }
    }

    async fn phases(&self) -> Result<(), VerifyError> {
        self.phase.set("publishing");
        self.publish().await?;
        self.phase.set("reading the rest");
        self.drain(DeliveryPath::Live).await?;
        let missing = std::mem::take(&mut self.state.borrow_mut().awaited);
        let has_arrived = |id: &MessageId| !missing.contains(&(*id, DeliveryPath::Live));

        self.phase.set("redriving");
        let rejected = self
            .state
            .borrow()
            .to_reject
            .iter()
            .copied()
            .filter(has_arrived)
            .collect();
        self.run_job("redrive", json!({}), rejected, DeliveryPath::Redrive)
            .await?;

        self.phase.set(REPLAYING);
        // By the bus's clock, which may differ from ours. It takes a future `to` for now.
        let Some(began) = self.state.borrow().first_enqueued_at else {
            return Ok(());
        };
        let range = json!({"from": began.minus(HOUR).to_rfc3339(), "to": began.plus(self.settings.duration + 24 * HOUR).to_rfc3339()});
        let all = self
            .state
            .borrow()
            .history
            .published
            .iter()
            .map(|it| it.message_id)
            .filter(has_arrived)
            .collect();
        self.run_job("replay", range, all, DeliveryPath::Replay).await
    }

    async fn publish(&self) -> Result<(), VerifyError> {
        let producer = StoryProducer {
            clients: self.clients,
            state: &self.state,
            patience: self.workspace.patience,
            planned: self
                .settings
                .duration
                .as_secs()
                .saturating_mul(self.settings.rate.into()),
        };
        let (count, spacing) = (
            self.settings.producers(),
            Duration::from_secs(1) / self.settings.rate,
        );
        let began = SystemClock.elapsed();
        let runs = (0..count).map(|n| {
            producer.run(
                began + spacing * n,
                spacing * count,
                began + self.settings.duration,
            )
        });
        try_join_all(runs).await?;
        self.phase.set("retrying");
        try_join_all((0..count).map(|_| producer.retry_late()))
            .await
            .map(drop)
    }

    async fn run_job(
        &self,
        kind: &str,
        request: Value,
        expected: Vec<MessageId>,
        path: DeliveryPath,
    ) -> Result<(), VerifyError> {
        self.state.borrow_mut().awaited = expected.into_iter().map(|id| (id, path)).collect();
        let (tenant, consumer) = (&self.clients.tenant, self.clients.consumer.client_id());
        let (action, route) = (
            format!("run the {kind}"),
            format!("/{tenant}/consumers/{consumer}/{kind}s"),
        );
        let mut job: Value = self.workspace.post(&action, &route, || request.clone()).await?;
        let route = format!("/{tenant}/jobs/{}", job["job_id"].as_str().unwrap_or_default());
        let mut progress = (usize::MAX, Duration::ZERO);
        while job["state"] != "done" {
            if let Some(state @ ("failed" | "cancelled")) = job["state"].as_str() {
                return Err(VerifyError::Stalled(format!(
                    "the {kind} ended as {state}: look at the bus's log"
                )));
            }
            self.pause(&mut progress).await?;
            job = self.workspace.get(&action, &route).await?;
        }
        self.drain(path).await
    }

    /// Waits until all that is awaited has come, or the queue has stayed empty.
    async fn drain(&self, path: DeliveryPath) -> Result<(), VerifyError> {
        // Each empty receive has waited a second. An outage does not count in this way.
        let quiet_seconds = (VISIBILITY + self.settings.lost_after).as_secs() as usize;
        let is_drained = |state: &RunState| {
            (state.awaited.is_empty() && state.unconfirmed.is_empty())
                || state.empty_receives / self.settings.readers() > quiet_seconds
        };
        self.state.borrow_mut().empty_receives = 0;
        let mut progress = (usize::MAX, Duration::ZERO);
        while !is_drained(&self.state.borrow()) {
            self.pause(&mut progress).await?;
        }
        let mut state = self.state.borrow_mut();
        state.unconfirmed.clear();
        state.history.drained.push(path);
        Ok(())
    }

    /// Waits a moment. Fails if the number of awaited messages has not changed for too long.
    async fn pause(&self, (last_awaited, since): &mut (usize, Duration)) -> Result<(), VerifyError> {
        SystemClock.sleep(POLL).await;
        let (awaited, now) = (self.state.borrow().awaited.len(), SystemClock.elapsed());
        if awaited != *last_awaited {
            (*last_awaited, *since) = (awaited, now);
        }
        let allowance = if self.phase.get() == REPLAYING {
            ARCHIVE_DELAY + LONGEST_SETTLING
        } else {
            Duration::from_secs(90)
        };
        let limit = self.workspace.patience + self.settings.lost_after + allowance;
        if now < *since + limit {
            return Ok(());
        }
        Err(VerifyError::Stalled(format!(
            "no progress for {} s while {}, with {awaited} messages to come: look at the bus's log",
            limit.as_secs(),
            self.phase.get()
        )))
    }
}
