//! The relay's loop, which runs steps and attempts side by side in one task.
//!
//! Each turn of the loop takes a step (`outbox/step`), which settles the finished attempts and claims messages. The loop
//! begins an attempt for each claim, and waits until attempts have ended, a message is due, or one is enqueued.
//!
//! Attempts go on during a step, and the next step settles all that have ended meanwhile. So a busier relay puts more
//! work into each transaction. For a bus, a step also claims ahead, so that the bus has work during the next step.
//!
//! | file | has |
//! |---|---|
//! | `state` | what the loop keeps between steps, and how a finished request changes it |
//! | `requests` | the running requests, and the claims that wait for a slot |
//! | `claim_requests` | how much the next step may claim for each target |
//! | `database` | a step's connection, and the pauses after a failed step |
//! | `outcome` | what the loop and the observer learn from a step |
//! | `wait` | the wait between two steps |
//! | `probes`, `restores` | the requests that ask whether a target is back, and whether a bus was restored |
//! | `recovery` | the transports' repairs after a failover |
//!
//! A `Duration` that stands for a moment, such as `began`, is the time that has elapsed on the process's steady clock.

mod claim_requests;
mod database;
mod outcome;
mod probes;
mod recovery;
mod requests;
mod restore_watch;
mod restores;
mod state;
mod wait;

use std::future::Future;
use std::pin::{Pin, pin};
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::FutureExt as _;
use futures::StreamExt as _;
use futures::future::FusedFuture;

use self::database::LONGEST_PAUSE;
use self::recovery::RecoveryFailure;
use self::requests::{LoopRequests, a_quarter};
use self::restore_watch::RestoreWatch;
use self::state::LoopState;
use self::wait::{gather_after, rest_after};
use super::Relay;
use super::attempt::{AttemptContext, FinishedAttempt, LoopSignals};
use super::drain::DrainProgress;
use super::observer::StepTaken;
use super::policy::{Policy, Rounds};
use super::scope::Scope;
use super::traffic::Traffic;
use crate::outbox::step::{DatabaseWatch, RecoveryProgress, StepOutcome, StepRequest};
use crate::outbox::{FAR, OutboxError};

/// One run of a relay, from its start until it stops or its selection is sent.
struct Run<'a> {
    relay: &'a Relay,
    scope: &'a mut Scope,
    /// The policy for messages that are only ahead of the selected ones. They keep a running relay's rounds.
    policy_of_others: &'a Policy,
    stop: Pin<&'a mut (dyn FusedFuture<Output = ()> + Send + 'a)>,
    /// Whether the run claims nothing more, and ends when its attempts are settled.
    stopping: bool,
    requests: LoopRequests<'a>,
    state: LoopState,
    watches: DatabaseWatch,
    recovery_failure: Option<RecoveryFailure>,
    drain: DrainProgress,
}

/// When the loop takes its next step.
struct NextStep {
    /// The longest wait. An attempt that ends, or a message that is enqueued, cuts it short.
    wait: Duration,
    /// How long the first attempt that ends waits for others, so that one step settles them all.
    gather: Duration,
    /// No step begins before this moment, so that the application can write to SQLite too.
    rest_until: Duration,
}

impl Relay {
    pub(super) async fn work(
        &self,
        scope: &mut Scope,
        stop: impl Future<Output = ()> + Send,
    ) -> Result<(), OutboxError> {
        let policy_of_others = Policy {
            rounds: match self.policy.rounds {
                Rounds::One => Rounds::DAY,
                rounds @ Rounds::For { .. } => rounds,
            },
            ..self.policy.clone()
        };
        let (targets, now) = (self.targets.clone().unwrap_or_default(), self.clock.elapsed());
        let traffic = self.transports.iter().map(|(target, transport)| {
            let dedupes = !transport.memory().is_zero();
            (
                target.clone(),
                Traffic::new(self.concurrency, dedupes, targets.state_of(target), now),
            )
        });
        let signals = LoopSignals::default();
        let mut run = Run {
            relay: self,
            scope,
            policy_of_others: &policy_of_others,
            stop: pin!(stop.fuse()),
            stopping: false,
            watches: DatabaseWatch::default(),
            recovery_failure: None,
            drain: DrainProgress::default(),
            requests: LoopRequests::new(self, &signals),
            state: LoopState {
                traffic: traffic.collect(),
                ..LoopState::default()
            },
        };
        // The process that noticed a failover may have ended before the recovery did.
        if matches!(run.scope, Scope::Everything) {
            run.watches.recovery = RecoveryProgress::AwaitsMarking;
        }
        run.resume_probes().await;
        run.watch_restores().await;
        while !run.is_done() {
            let next = run.step().await?;
            run.wait(next.wait, next.gather).await;
            run.rest(next.rest_until).await;
        }
        if let Some(connection) = run.state.connection {
            connection.close().await;
        }
        Ok(())
    }
}

impl Run<'_> {
    /// Whether the run claims no more messages.
    fn is_over(&self) -> bool {
        self.stopping || self.scope.is_over()
    }

    fn is_done(&mut self) -> bool {
        // A loop that is always busy never waits, and would otherwise miss the request to stop.
        self.stopping = self.stopping || self.stop.as_mut().now_or_never().is_some();
        self.is_over() && self.requests.is_empty() && self.state.finished.is_empty()
    }

    /// Takes one step, while the running attempts go on.
    async fn step(&mut self) -> Result<NextStep, OutboxError> {
        let relay = self.relay;
        let over = self.is_over();
        // A test may move both clocks in between. In this order, a new claim does not look as if its lease had run.
        let clock_offset = relay.outbox.clock_offset();
        let began = relay.clock.elapsed();
        let finished = std::mem::take(&mut self.state.finished);
        for probe in self.state.finished_probes.drain(..) {
            if let Some(traffic) = self.state.traffic.get_mut(&probe.target) {
                traffic
                    .state()
                    .probed(probe.failure.as_ref(), began, relay.wall_time());
            }
        }
        self.apply_restore_checks(began);
        let selected = if over {
            Some(Vec::new())
        } else {
            self.scope.window()
        };
        if over {
            self.requests.stop(&mut self.state);
        }
        let whole_selection = self.scope.whole_selection();
        let mut connection = self.state.connection.take();
        let outcome = {
            let claim_requests = match over {
                true => Vec::new(),
                false => relay.claim_requests(&self.state, &finished, began),
            };
            let results: Vec<_> = finished.iter().map(|attempt| attempt.result.clone()).collect();
            let horizons = relay.transports.values().map(|it| relay.horizon(&**it));
            let step = StepRequest {
                owner: &relay.owner,
                results: &results,
                claim_requests: &claim_requests,
                selection: selected.as_deref(),
                whole_selection: whole_selection.as_deref(),
                clock_offset,
                is_row_by_row: self.state.is_row_by_row,
                horizon: horizons.fold(FAR, Duration::max),
                // Only the connection tells.
                has_trace_columns: false,
            };
            let mut step = pin!(relay.step(
                &mut connection,
                &step,
                &mut self.watches,
                &mut self.recovery_failure
            ));
            loop {
                tokio::select! {
                    biased;
                    () = &mut self.stop, if !self.stopping => {
                        self.stopping = true;
                        self.requests.stop(&mut self.state);
                    }
                    outcome = &mut step => break outcome,
                    Some(attempt) = self.requests.running.next(), if !self.requests.running.is_empty() => self.requests.note_finished(&mut self.state, self.scope, attempt),
                }
            }
        };
        match outcome {
            Ok(outcome) => {
                self.state.connection = connection;
                let next = self.after_step(outcome, began, selected.as_deref(), &finished);
                if !self.is_over() {
                    self.check_recovery()?;
                    self.begin_probes();
                }
                Ok(next)
            }
            Err(error) => Ok(NextStep {
                wait: self.after_failure(error, finished)?,
                gather: gather_after(Duration::ZERO, false),
                rest_until: began,
            }),
        }
    }

    /// Applies a step's outcome, begins an attempt for each of its claims, and says when the next step follows.
    fn after_step(
        &mut self,
        outcome: StepOutcome,
        began: Duration,
        selected: Option<&[i64]>,
        finished: &[FinishedAttempt],
    ) -> NextStep {
        let (relay, state) = (self.relay, &mut self.state);
        state.failed_steps = 0;
        state.failing_since = None;
        self.requests
            .signals
            .has_given_up_database
            .store(false, Ordering::Relaxed);
        state.is_row_by_row = !outcome.unwritable.is_empty();
        let now = relay.clock.elapsed();
        let took = now.saturating_sub(began);
        state.last_step = took;
        let (due_in, has_database_changed) = (outcome.next_due_in, outcome.has_database_changed);
        let wait = match (outcome.has_more_work, state.is_row_by_row) {
            // An unwritable row stays due, so without a pause the loop would spin.
            (_, true) => LONGEST_PAUSE,
            (true, false) => Duration::ZERO,
            (false, false) => [due_in, state.pause_ends_in(now)]
                .into_iter()
                .flatten()
                .fold(relay.poll, Duration::min),
        };
        let has_more = outcome.has_more_work && !state.is_row_by_row;
        let claims = relay.apply_outcome(state, self.scope, selected, finished, outcome);
        // A step sees only a part of a large selection, and no attempt would wake the loop for the next part.
        let has_unseen =
            claims.is_empty() && state.claimed.is_empty() && self.scope.has_others_than(selected);
        let wait = if has_unseen { Duration::ZERO } else { wait };
        let wait = self
            .begin_restore_checks(now)
            .map_or(wait, |next_in| wait.min(next_in));
        let state = &self.state;
        if relay.ends_when_empty {
            let is_probing = state
                .traffic
                .values()
                .any(|it| it.state().pause.is_probe_under_way())
                || state.restores.values().any(RestoreWatch::is_running);
            let at_once = (has_more || is_probing || !state.claimed.is_empty()).then_some(Duration::ZERO);
            let work_in = [
                at_once,
                due_in.filter(|_| !state.is_row_by_row),
                state.pause_ends_in(began),
            ];
            self.stopping |= self
                .drain
                .is_over(finished, work_in.into_iter().flatten().min(), now);
        }
        for (target, traffic) in &state.traffic {
            let change = traffic.state().time_passed(now);
            change.inspect(|change| relay.observer.target_changed(target, change));
        }
        match &self.recovery_failure {
            Some(failure) => relay.observer.troubled(&failure.error()),
            None => relay.observer.stepped(&StepTaken {
                took,
                under_way: state
                    .claimed
                    .len()
                    .saturating_sub(state.traffic.values().map(|it| it.waiting).sum()),
            }),
        }
        for run in claims {
            let Some(transport) = relay.transports.get(&run.first.target) else {
                continue;
            };
            let context = AttemptContext {
                transport: &**transport,
                policy: match self.scope.includes(run.first.id) {
                    true => &relay.policy,
                    false => self.policy_of_others,
                },
                claimed: began,
                known_restore: self.known_restore(&run.first.target),
                signals: self.requests.signals,
            };
            self.requests.add(&mut self.state, run, context);
        }
        self.requests.give_back_old(&mut self.state, has_database_changed);
        if self.is_over() {
            self.requests.stop(&mut self.state);
        }
        // After a step without results, attempts that hang may be taking most slots.
        let fewest = if finished.is_empty() { |_| 1 } else { a_quarter };
        self.requests.begin_waiting(&mut self.state, fewest);
        NextStep {
            wait,
            gather: gather_after(took, relay.outbox.file().is_some()),
            rest_until: now + rest_after(took, relay.outbox.file().is_some()),
        }
    }
}
