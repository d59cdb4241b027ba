//! The relay's loop: steps and attempts side by side, in one task.
//!
//! While a step runs, and in a short pause after it, attempts end; the next step settles them together. So the more there is to do, the more a transaction
//! carries.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::pin::{Pin, pin};
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{BoxFuture, FusedFuture};
use futures::stream::{FuturesUnordered, StreamExt as _};

use super::Relay;
use super::attempt::{Made, Standing, millis};
use super::drain::DrainProgress;
use super::goal::Goal;
use super::observer::{Ended, StepTaken};
use super::pause::{TargetFailure, TargetFailureKind};
use super::policy::{Policy, Rounds};
use super::probe::FinishedProbe;
use super::traffic::Traffic;
use crate::outbox::step::{self, Claim, DatabaseWatch, Step, Stepped, Want};
use crate::outbox::{FAR, OutboxError, Own, State, Trouble};
use crate::ports::fraction;

/// How long the first that came back waits for others before it is settled, while more are under way.
const GATHER: Duration = Duration::from_millis(2);
/// The longest rest between two steps on SQLite.
const LONGEST_REST: Duration = Duration::from_millis(50);
/// How long a step may take before its connection is given up.
const STEP: Duration = Duration::from_secs(60);
/// The pause after a step that failed; doubled each time, up to [`LONGEST_PAUSE`].
const PAUSE: Duration = Duration::from_millis(100);
const LONGEST_PAUSE: Duration = Duration::from_secs(5);
/// How long a failing database is waited for when there is an end to wait for.
const PATIENCE: Duration = Duration::from_secs(30);

/// What the loop holds.
struct Work {
    session: Option<Own>,
    traffic: BTreeMap<String, Traffic>,
    /// What came back and is not settled.
    back: Vec<Made>,
    /// The probes that have ended since the last step began.
    probed: Vec<FinishedProbe>,
    /// The ids of what is claimed and not settled.
    busy: BTreeSet<i64>,
    /// Probes, and attempts to targets with their own schedule, which may take minutes.
    slow: usize,
    failures: u32,
    failing_since: Option<Duration>,
    /// Each row for itself, since a step failed for what was written.
    singly: bool,
    /// The ids of what cannot be written, as far as it was told.
    stuck: BTreeSet<i64>,
}

/// A request to a partner that has ended.
enum FinishedRequest {
    Attempt(Box<Made>),
    Probe(FinishedProbe),
}

/// A relay at work.
struct Run<'a> {
    relay: &'a Relay,
    goal: &'a mut Goal,
    /// The policy for messages ahead of the given ones, which this relay must not park.
    foreign: &'a Policy,
    stop: Pin<&'a mut (dyn FusedFuture<Output = ()> + Send + 'a)>,
    stopping: bool,
    /// Attempts and probes under way.
    running: FuturesUnordered<BoxFuture<'a, FinishedRequest>>,
    work: Work,
    watches: DatabaseWatch,
    drain: DrainProgress,
}

/// What follows a step.
struct Next {
    /// How long there is nothing to do, unless an attempt ends or a message is enqueued.
    wait: Duration,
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
        let traffic = self.transports.iter().map(|(target, transport)| {
            let dedupes = !transport.memory().is_zero();
            (target.clone(), Traffic::new(self.concurrency, dedupes))
        });
        let mut run = Run {
            relay: self,
            goal,
            foreign: &foreign,
            stop: pin!(stop.fuse()),
            stopping: false,
            watches: DatabaseWatch::default(),
            drain: DrainProgress::default(),
            running: FuturesUnordered::new(),
            work: Work {
                session: None,
                traffic: traffic.collect(),
                back: Vec::new(),
                probed: Vec::new(),
                busy: BTreeSet::new(),
                slow: 0,
                failures: 0,
                failing_since: None,
                singly: false,
                stuck: BTreeSet::new(),
            },
        };
        run.resume_probes().await;
        while !run.is_done() {
            let next = run.step().await?;
            run.wait(next.wait).await;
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

    async fn resume_probes(&mut self) {
        let probes = tokio::select! {
            biased;
            () = &mut self.stop => {
                self.stopping = true;
                return;
            }
            probes = self.relay.unfinished_probes() => probes,
        };
        let now = self.relay.clock.elapsed();
        for (target, left) in probes {
            if let Some(traffic) = self.work.traffic.get_mut(&target) {
                traffic.pause.probe_until(now, now + left);
            }
        }
    }

    fn begin_probes(&mut self) {
        let relay = self.relay;
        let now = relay.clock.elapsed();
        for (target, transport) in &relay.transports {
            if let Some(traffic) = self.work.traffic.get_mut(target)
                && traffic.pause.begin_probe(now)
            {
                self.work.slow += 1;
                let probe = relay.probe(target, &**transport);
                self.running.push(probe.map(FinishedRequest::Probe).boxed());
            }
        }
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
                traffic.pause.probed(probe.has_succeeded, began);
            }
        }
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
            let mut step = pin!(relay.step(&mut session, &step, &mut self.watches));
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
                    self.begin_probes();
                }
                Ok(next)
            }
            Err(error) => Ok(Next {
                wait: self.after_failure(error, settling)?,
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
        if relay.ends_when_empty {
            let is_probing = work.traffic.values().any(|it| it.pause.is_probe_under_way());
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
        relay.observer.stepped(&StepTaken {
            took,
            under_way: work.busy.len(),
        });
        for claim in claims {
            let Some(transport) = relay.transports.get(&claim.target) else {
                continue;
            };
            let policy = if self.goal.wants(claim.id) {
                &relay.policy
            } else {
                self.foreign
            };
            work.slow += usize::from(transport.schedule().is_some());
            let attempt = relay.attempt(claim, &**transport, policy, began);
            self.running.push(
                attempt
                    .map(|made| FinishedRequest::Attempt(Box::new(made)))
                    .boxed(),
            );
        }
        Next {
            wait,
            rest_until: now + rest_after(took, relay.outbox.file().is_some()),
        }
    }

    /// How long to wait after a step that failed, or the error that ends the work.
    fn after_failure(&mut self, error: OutboxError, settling: Vec<Made>) -> Result<Duration, OutboxError> {
        let idle = self.running.is_empty();
        // No waiting mends that.
        if idle && matches!(error, OutboxError::Encoding { .. } | OutboxError::Newer { .. }) {
            return Err(error);
        }
        let work = &mut self.work;
        if let OutboxError::Database(trouble) = &error {
            work.singly = work.singly || trouble.is_of_a_row();
        }
        self.relay.observer.troubled(&error);
        work.back.splice(0..0, settling);
        let now = self.relay.clock.elapsed();
        let since = *work.failing_since.get_or_insert(now);
        let waited_for = self.stopping || self.relay.ends_when_empty || matches!(self.goal, Goal::These(_));
        if waited_for && idle && now.saturating_sub(since) >= PATIENCE {
            return Err(error);
        }
        let pause = (PAUSE * 2_u32.saturating_pow(work.failures.min(10))).min(LONGEST_PAUSE);
        work.failures += 1;
        Ok(pause)
    }

    /// Waits until there is something to do: attempts have ended, a message is due, or one was enqueued.
    async fn wait(&mut self, longest: Duration) {
        let relay = self.relay;
        let failing = self.work.failures > 0;
        let mut timer = relay.clock.sleep(longest);
        let mut gathering = false;
        loop {
            let over = self.is_over();
            let (back, running) = (self.work.back.len(), self.running.len());
            if !failing {
                // The answers of quick targets do not wait for those of slow ones.
                let expected = match self.work.back.last() {
                    Some(made) if made.schedule.is_none() => running.saturating_sub(self.work.slow),
                    _ => running,
                };
                let enough = back * 4 >= expected + back;
                if (over && running == 0) || (back > 0 && enough) || !self.work.probed.is_empty() {
                    return;
                }
                if back > 0 && !gathering {
                    gathering = true;
                    timer = relay.clock.sleep(GATHER);
                }
            }
            tokio::select! {
                biased;
                () = &mut self.stop, if !self.stopping => self.stopping = true,
                Some(made) = self.running.next(), if running > 0 => self.work.came_back(relay, self.goal, made),
                () = &mut timer => return,
                () = relay.outbox.woken(), if !failing && !over => {
                    if running == self.work.slow {
                        return;
                    }
                    if !gathering {
                        gathering = true;
                        timer = relay.clock.sleep(GATHER);
                    }
                }
            }
        }
    }

    /// Leaves the database to others, while attempts end.
    async fn rest(&mut self, until: Duration) {
        let relay = self.relay;
        let mut timer = relay.clock.sleep(until.saturating_sub(relay.clock.elapsed()));
        while !self.stopping && relay.clock.elapsed() < until {
            tokio::select! {
                biased;
                () = &mut self.stop => self.stopping = true,
                Some(made) = self.running.next(), if !self.running.is_empty() => self.work.came_back(relay, self.goal, made),
                () = &mut timer => return,
            }
        }
    }
}

impl Relay {
    /// What is to be claimed of each target.
    fn wants(&self, work: &Work, settling: &[Made], now: Duration, over: bool) -> Vec<Want<'_>> {
        let share = self.bytes / u64::try_from(self.transports.len().max(1)).unwrap_or(1);
        self.transports
            .iter()
            .filter(|_| !over)
            .filter_map(|(target, transport)| {
                let traffic = work.traffic.get(target)?;
                if traffic.pause.paused_until(now).is_some() {
                    return None;
                }
                let schedule = transport.schedule();
                let most = traffic
                    .window()
                    .min(schedule.map_or(usize::MAX, |own| own.concurrency))
                    .min(transport.max_concurrency().unwrap_or(usize::MAX));
                // What the same step settles leaves its slot to what it claims.
                let settled = settling.iter().filter(|made| made.target == **target);
                let (count, bytes) =
                    settled.fold((0, 0), |(count, bytes), made| (count + 1, bytes + made.bytes));
                let under_way = traffic.under_way.saturating_sub(count);
                Some(Want {
                    target,
                    slots: most.saturating_sub(under_way),
                    bytes: if under_way == 0 {
                        share.max(1)
                    } else {
                        share.saturating_sub(traffic.bytes.saturating_sub(bytes))
                    },
                    memory: millis(transport.memory().saturating_sub(self.timeout(&**transport))),
                    lease: millis(self.lease_of_a_claim(&**transport)),
                    far: millis(self.far(&**transport)),
                    deserted_after: i64::from(self.limits.max_attempts) * 2,
                    given_up_after: millis(
                        schedule
                            .and_then(|own| own.patience)
                            .unwrap_or(self.policy.span()),
                    ),
                    parked_turn: self.policy.parked_turn(),
                    prefers_newest: traffic.prefers_newest(),
                })
            })
            .filter(|want| want.slots > 0 && want.bytes > 0)
            .collect()
    }

    async fn step(
        &self,
        session: &mut Option<Own>,
        step: &Step<'_>,
        watches: &mut DatabaseWatch,
    ) -> Result<Stepped, OutboxError> {
        let work = async {
            let mut own = match session.take() {
                Some(own) => own,
                None => {
                    let mut own = self.outbox.connect().await?;
                    watches
                        .failover
                        .connect(&mut own.conn(), self.outbox.file())
                        .await?;
                    own
                }
            };
            let stepped = step::step(own.conn(), step, watches).await?;
            if let Some(messages) = stepped.doubted {
                self.observer.database_changed(messages);
            }
            if stepped.rewound > 0 {
                self.observer.clock_set_back(stepped.rewound);
            }
            *session = Some(own);
            Ok(stepped)
        };
        tokio::select! {
            biased;
            stepped = work => stepped,
            () = self.clock.sleep(STEP) => Err(OutboxError::Unreachable(Trouble::new("the database did not answer within a minute"))),
        }
    }

    /// Takes note of what a step did. What it claimed.
    fn learn(
        &self,
        work: &mut Work,
        goal: &mut Goal,
        asked: Option<&[i64]>,
        settling: &[Made],
        mut stepped: Stepped,
    ) -> Vec<Claim> {
        for made in settling {
            let image = &made.settling.image;
            work.busy.remove(&image.id);
            if let Some(traffic) = work.traffic.get_mut(&made.target) {
                traffic.under_way = traffic.under_way.saturating_sub(1);
                traffic.bytes = traffic.bytes.saturating_sub(made.bytes);
            }
            if let Some(stuck) = stepped.stuck.get_mut(&image.id) {
                stuck.name = Some((made.target.clone(), made.key.clone()));
            } else if !stepped.settled.contains(&image.id) {
                // A receipt often overtakes the answer to its request, and ends the claim.
                if !made.awaits_receipt() {
                    self.observer.taken_over(&made.target, &made.key);
                }
            } else if image.state != State::Pending {
                self.observer.ended(&Ended {
                    id: image.id,
                    target: &made.target,
                    key: &made.key,
                    state: image.state,
                    attempts: u64::try_from(image.attempts).unwrap_or(0),
                    rule: image.last.rule.as_deref(),
                    detail: image.last.detail.as_deref(),
                });
            }
        }
        for parked in &stepped.parked {
            self.observer.ended(&Ended {
                id: parked.id,
                target: &parked.target,
                key: &parked.key,
                state: State::Parked,
                attempts: u64::try_from(parked.attempts).unwrap_or(0),
                rule: parked.last.rule.as_deref(),
                detail: parked.last.detail.as_deref(),
            });
        }
        self.learn_stuck(work, goal, &stepped);
        for claim in &stepped.claims {
            work.busy.insert(claim.id);
            if let Some(traffic) = work.traffic.get_mut(&claim.target) {
                traffic.under_way += 1;
                traffic.bytes += claim.body.len() as u64;
            }
        }
        let idle = work.traffic.values_mut().filter(|traffic| traffic.under_way == 0);
        idle.for_each(Traffic::rests);
        if let (Goal::These(these), Some(asked)) = (goal, asked) {
            for made in settling.iter().filter(|made| made.kept) {
                these.give_up(made.settling.image.id);
            }
            let now = self.clock.elapsed();
            let patience = self.policy.patience(&self.limits);
            let given_up = work
                .traffic
                .iter()
                .filter(|(_, traffic)| traffic.pause.is_given_up(now, patience))
                .map(|(target, _)| target.clone())
                .collect();
            let waits = (self.limits.max_delay, patience);
            these.learn(asked, &stepped.standings, &work.busy, &given_up, waits);
        }
        stepped.claims
    }
}

impl Relay {
    /// Tells once of what cannot be written. It rests until its lease is over, and is tried again then; nobody waits for it.
    fn learn_stuck(&self, work: &mut Work, goal: &mut Goal, stepped: &Stepped) {
        if stepped.stuck.is_empty() {
            work.stuck.clear();
        }
        for (id, stuck) in &stepped.stuck {
            if let Goal::These(these) = goal {
                these.give_up(*id);
            }
            let Some((target, key)) = stuck.name.clone() else {
                continue;
            };
            if work.stuck.insert(*id) {
                let trouble = stuck.trouble.clone();
                self.observer
                    .troubled(&OutboxError::Stuck { target, key, trouble });
            }
        }
    }
}

impl Work {
    fn came_back(&mut self, relay: &Relay, goal: &mut Goal, request: FinishedRequest) {
        let mut made = match request {
            FinishedRequest::Attempt(made) => *made,
            FinishedRequest::Probe(probe) => {
                self.slow = self.slow.saturating_sub(1);
                self.probed.push(probe);
                return;
            }
        };
        self.slow = self.slow.saturating_sub(usize::from(made.schedule.is_some()));
        if let Some(traffic) = self.traffic.get_mut(&made.target) {
            let id = made.settling.image.id;
            match made.sender {
                Some(Standing::Good) => traffic.delivered(),
                Some(Standing::Bad(failure)) => {
                    let failure = failure_for_goal(failure, goal, id);
                    let now = relay.clock.elapsed();
                    match (traffic.failed(id, &failure, now, fraction(&*relay.random)), goal) {
                        (Some(pause), _) => relay.observer.paused(&made.target, pause),
                        // Only this message pauses. A program that sends and ends leaves it due for its next run.
                        (None, Goal::Everything) if made.kept => {
                            made.settling.pause = failure.requested.map_or(0, millis)
                        }
                        (None, Goal::These(these)) if made.kept => these.give_up(id),
                        (None, _) => {}
                    }
                }
                None => {}
            }
        }
        self.back.push(made);
    }

    /// How long until a target that pauses may be sent to again, or probed.
    fn pause_ends_in(&self, now: Duration) -> Option<Duration> {
        let changes = self
            .traffic
            .values()
            .map(|traffic| traffic.pause.next_change_in(now));
        changes.flatten().min()
    }
}

/// What the failure of the message `id` means to a relay that may end with its given messages.
fn failure_for_goal(failure: TargetFailure, goal: &Goal, id: i64) -> TargetFailure {
    let kind = match (goal, failure.kind) {
        // The rounds of the messages end an outage.
        (Goal::These(_), TargetFailureKind::Outage { .. }) => TargetFailureKind::MessageFailed,
        // Given messages wait behind this one, so it would be claimed again at once.
        (Goal::These(_), TargetFailureKind::AmbiguouslyRefused | TargetFailureKind::Doubt)
            if !goal.wants(id) && failure.requested.is_some() =>
        {
            TargetFailureKind::Refused
        }
        (_, kind) => kind,
    };
    TargetFailure { kind, ..failure }
}

/// How long a step is followed by none. SQLite has no queue for its write lock: who wants it looks again after a while, and would hardly ever find it
/// free beside a relay at full load. So the producers' own transactions have a quarter of the time for themselves; measured, the longest of a
/// hundred waited 57 and 83 ms instead of 330 and 104. A step of a second or more has waited for others itself, or the process was stopped.
fn rest_after(took: Duration, on_a_file: bool) -> Duration {
    if on_a_file && took < LONGEST_REST * 20 {
        (took / 3).min(LONGEST_REST)
    } else {
        Duration::ZERO
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steps_on_a_file_leave_time_for_the_producers() {
        let millis = Duration::from_millis;
        assert_eq!(rest_after(millis(30), true), millis(10));
        assert_eq!(rest_after(millis(900), true), LONGEST_REST);
        assert_eq!(rest_after(millis(60_000), true), Duration::ZERO);
        assert_eq!(rest_after(Duration::ZERO, true), Duration::ZERO);
        assert_eq!(rest_after(millis(30), false), Duration::ZERO);
    }
}
