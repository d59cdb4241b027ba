//! The relay's loop: steps and attempts side by side, in one task.
//!
//! While a step runs, and in a short pause after it, attempts end; the next step settles them together. So the more there is to do, the more a transaction
//! carries.

mod database;
mod learn;
mod probes;
mod recovery;
mod restore_watch;
mod restores;
mod state;
mod wait;
mod wants;

use std::future::Future;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{BoxFuture, FusedFuture};
use futures::stream::{FuturesUnordered, StreamExt as _};

use self::database::LONGEST_PAUSE;
use self::recovery::RecoveryFailure;
use self::restore_watch::RestoreWatch;
use self::state::{FinishedRequest, Work};
use self::wait::{gather_after, rest_after};
use super::Relay;
use super::attempt::{Made, millis};
use super::drain::DrainProgress;
use super::goal::Goal;
use super::observer::StepTaken;
use super::policy::{Policy, Rounds};
use super::traffic::Traffic;
use crate::outbox::step::{DatabaseWatch, RecoveryProgress, Step, Stepped};
use crate::outbox::{FAR, OutboxError};

/// A relay at work.
struct Run<'a> {
    relay: &'a Relay,
    goal: &'a mut Goal,
    /// The policy for messages ahead of the given ones, which this relay must not park.
    foreign: &'a Policy,
    stop: Pin<&'a mut (dyn FusedFuture<Output = ()> + Send + 'a)>,
    stopping: bool,
    /// Tells the attempts under way that the run is about to end over a database that fails.
    has_given_up_database: &'a AtomicBool,
    /// Attempts and probes under way.
    running: FuturesUnordered<BoxFuture<'a, FinishedRequest>>,
    work: Work,
    watches: DatabaseWatch,
    recovery_failure: Option<RecoveryFailure>,
    drain: DrainProgress,
}

/// What follows a step.
struct Next {
    /// How long there is nothing to do, unless an attempt ends or a message is enqueued.
    wait: Duration,
    /// How long the first attempt that ends waits for others.
    gather: Duration,
    /// Until when the database is left to others.
    rest_until: Duration,
}

impl Relay {
    pub(super) async fn work(
        &self,
        goal: &mut Goal,
        stop: impl Future<Output = ()> + Send,
    ) -> Result<(), OutboxError> {
        let foreign = Policy {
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
        let has_given_up_database = AtomicBool::new(false);
        let mut run = Run {
            relay: self,
            goal,
            foreign: &foreign,
            stop: pin!(stop.fuse()),
            stopping: false,
            has_given_up_database: &has_given_up_database,
            watches: DatabaseWatch::default(),
            recovery_failure: None,
            drain: DrainProgress::default(),
            running: FuturesUnordered::new(),
            work: Work {
                traffic: traffic.collect(),
                ..Work::default()
            },
        };
        // The process that noticed a failover may have ended before the recovery did.
        if matches!(run.goal, Goal::Everything) {
            run.watches.recovery = RecoveryProgress::AwaitsMarking;
        }
        run.resume_probes().await;
        run.watch_restores().await;
        while !run.is_done() {
            let next = run.step().await?;
            run.wait(next.wait, next.gather).await;
            run.rest(next.rest_until).await;
        }
        if let Some(session) = run.work.session {
            session.close().await;
        }
        Ok(())
    }
}

impl Run<'_> {
    /// Whether nothing more is to be claimed.
    fn is_over(&self) -> bool {
        self.stopping || self.goal.is_over()
    }

    fn is_done(&mut self) -> bool {
        // Also when the loop never had to wait since.
        self.stopping = self.stopping || self.stop.as_mut().now_or_never().is_some();
        self.is_over() && self.running.is_empty() && self.work.back.is_empty()
    }

    /// Settles the attempts that have ended, and claims and begins others.
    async fn step(&mut self) -> Result<Next, OutboxError> {
        let relay = self.relay;
        let over = self.is_over();
        // In this order: a claim must not look older than the time that the database was asked about.
        let offset = relay.outbox.offset();
        let began = relay.clock.elapsed();
        let settling = std::mem::take(&mut self.work.back);
        for probe in self.work.probed.drain(..) {
            if let Some(traffic) = self.work.traffic.get_mut(&probe.target) {
                traffic
                    .state()
                    .probed(probe.failure.as_ref(), began, relay.wall_time());
            }
        }
        self.apply_restore_checks(began);
        let asked = if over {
            Some(Vec::new())
        } else {
            self.goal.window()
        };
        let mut session = self.work.session.take();
        let stepped = {
            let wants = relay.wants(&self.work, &settling, began, over);
            let settle: Vec<_> = settling.iter().map(|made| made.settling.clone()).collect();
            let step = Step {
                owner: &relay.owner,
                settle: &settle,
                wants: &wants,
                only: asked.as_deref(),
                offset,
                singly: self.work.singly,
                far: relay
                    .transports
                    .values()
                    .map(|it| millis(relay.far(&**it)))
                    .fold(millis(FAR), i64::max),
            };
            let mut step =
                pin!(relay.step(&mut session, &step, &mut self.watches, &mut self.recovery_failure));
            loop {
                tokio::select! {
                    biased;
                    () = &mut self.stop, if !self.stopping => self.stopping = true,
                    stepped = &mut step => break stepped,
                    Some(made) = self.running.next(), if !self.running.is_empty() => self.work.came_back(relay, self.goal, made),
                }
            }
        };
        match stepped {
            Ok(stepped) => {
                self.work.session = session;
                let next = self.after_step(stepped, began, asked.as_deref(), &settling);
                if !self.is_over() {
                    self.check_recovery()?;
                    self.begin_probes();
                }
                Ok(next)
            }
            Err(error) => Ok(Next {
                wait: self.after_failure(error, settling)?,
                gather: gather_after(Duration::ZERO, false),
                rest_until: began,
            }),
        }
    }

    /// Begins the attempts that a step has claimed.
    fn after_step(
        &mut self,
        stepped: Stepped,
        began: Duration,
        asked: Option<&[i64]>,
        settling: &[Made],
    ) -> Next {
        let (relay, work) = (self.relay, &mut self.work);
        work.failures = 0;
        work.failing_since = None;
        self.has_given_up_database.store(false, Ordering::Relaxed);
        work.singly = !stepped.stuck.is_empty();
        let now = relay.clock.elapsed();
        let took = now.saturating_sub(began);
        let due_in = stepped
            .due_in
            .map(|due_in| Duration::from_millis(due_in.max(0).unsigned_abs()));
        let wait = match (stepped.more, work.singly) {
            // What is stuck is due, and stays so.
            (_, true) => LONGEST_PAUSE,
            (true, false) => Duration::ZERO,
            (false, false) => [due_in, work.pause_ends_in(now)]
                .into_iter()
                .flatten()
                .fold(relay.poll, Duration::min),
        };
        let has_more = stepped.more && !work.singly;
        let claims = relay.learn(work, self.goal, asked, settling, stepped);
        // No attempt will wake it for the given messages that it has not looked at yet.
        let has_unseen = claims.is_empty() && work.busy.is_empty() && self.goal.has_others_than(asked);
        let wait = if has_unseen { Duration::ZERO } else { wait };
        let wait = self
            .begin_restore_checks(now)
            .map_or(wait, |next_in| wait.min(next_in));
        let work = &self.work;
        if relay.ends_when_empty {
            let is_probing = work
                .traffic
                .values()
                .any(|it| it.state().pause.is_probe_under_way())
                || work.restores.values().any(RestoreWatch::is_running);
            let at_once = (has_more || is_probing || !work.busy.is_empty()).then_some(Duration::ZERO);
            let work_in = [
                at_once,
                due_in.filter(|_| !work.singly),
                work.pause_ends_in(began),
            ];
            self.stopping |= self
                .drain
                .is_over(settling, work_in.into_iter().flatten().min(), now);
        }
        for (target, traffic) in &work.traffic {
            let change = traffic.state().time_passed(now);
            change.inspect(|change| relay.observer.target_changed(target, change));
        }
        match &self.recovery_failure {
            Some(failure) => relay.observer.troubled(&failure.error()),
            None => relay.observer.stepped(&StepTaken {
                took,
                under_way: work.busy.len(),
            }),
        }
        for claim in claims {
            let Some(transport) = relay.transports.get(&claim.target) else {
                continue;
            };
            let policy = if self.goal.wants(claim.id) {
                &relay.policy
            } else {
                self.foreign
            };
            self.work.slow += usize::from(transport.schedule().is_some());
            let known_restore = self.known_restore(&claim.target);
            let attempt = relay.attempt(
                claim,
                &**transport,
                policy,
                began,
                known_restore,
                self.has_given_up_database,
            );
            self.running.push(
                attempt
                    .map(|made| FinishedRequest::Attempt(Box::new(made)))
                    .boxed(),
            );
        }
        Next {
            wait,
            gather: gather_after(took, relay.outbox.file().is_some()),
            rest_until: now + rest_after(took, relay.outbox.file().is_some()),
        }
    }
}
