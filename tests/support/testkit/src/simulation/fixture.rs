//! A bus on an engine, for attempts that run call by call.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use storybus_core::domain::delivery::QueueKey;
use storybus_core::domain::filter::Filter;
use storybus_core::domain::record::RecordState;
use storybus_core::domain::refusal::Refusal;
use storybus_core::domain::time::Millis;
use storybus_core::ops::Caller;
use storybus_core::ops::publish::{PublishRequest, Published};
use storybus_core::ports::queues::Receive;
use storybus_core::ports::{Archive, Clock, Ledger, Topic};
use storybus_core::{Bus, Settings};

use super::breakpoint::{Breakpoint, Late, NodeClock, Place, Punctual};
use super::invariants::{Breach, Checker, FUNCTION, Promise, Reply, Spy, WINDOW};
use super::message::Message;
use super::stepped::{Progress, run_to_stop};
use super::{Broken, Choices};
use crate::clock::FakeClock;
use crate::executor::run;
use crate::faulty::{Call, Fault, Faulty};
use crate::memory::{Claims, Memory};
use crate::random::SeededRandom;
use crate::suite::{EngineStores, sample};

/// How much later than it was given up a call may still arrive.
pub(super) const ABANDONED: Duration = Duration::from_secs(5);

/// A bus, its engine, its time, and what was seen.
pub struct Fixture {
    pub(super) clock: FakeClock,
    pub(super) stores: EngineStores,
    pub(super) memory: Option<Memory>,
    claims: Claims,
    random: Arc<SeededRandom>,
    bus: Bus,
    caller: Caller,
    pub(super) queue: QueueKey,
    pub(super) checker: Checker,
    /// What happened, for people.
    pub(super) trace: Vec<String>,
    pub(super) attempts: usize,
}

impl Fixture {
    /// An empty bus on an engine in memory.
    #[must_use]
    pub fn in_memory(claims: Claims) -> Self {
        let clock = FakeClock::new();
        let memory = Memory::with_claims(Arc::new(clock.clone()), claims);
        let stores = memory.stores();
        run(Self::set_up(&stores, &clock));
        Self::assemble(
            clock,
            stores,
            Some(memory),
            claims,
            Arc::new(SeededRandom::default()),
            Checker::default(),
        )
        .with_archive_lag(Duration::ZERO)
    }

    /// From now on the archive in memory has a message only this long after its publication.
    #[must_use]
    pub fn with_archive_lag(mut self, lag: Duration) -> Self {
        if let Some(memory) = &self.memory {
            memory.delay_archive(lag);
            self.checker.archive_lag = Some(lag);
        }
        self
    }

    /// An empty bus on an empty engine that takes its time from this clock.
    pub async fn over(stores: EngineStores, clock: FakeClock, claims: Claims) -> Self {
        Self::set_up(&stores, &clock).await;
        Self::assemble(
            clock,
            stores,
            None,
            claims,
            Arc::new(SeededRandom::default()),
            Checker::default(),
        )
    }

    /// The same bus on other stores: its own engine's, once that was closed and opened again, or none.
    pub(super) fn restock(&mut self, stores: Option<EngineStores>) {
        let (clock, random) = (self.clock.clone(), self.random.clone());
        let stores = stores.unwrap_or_else(|| Memory::new(Arc::new(clock.clone())).stores());
        let (checker, claims) = (std::mem::take(&mut self.checker), self.claims);
        let (trace, attempts) = (std::mem::take(&mut self.trace), self.attempts);
        *self = Self::assemble(clock, stores, None, claims, random, checker);
        (self.trace, self.attempts) = (trace, attempts);
    }

    async fn set_up(stores: &EngineStores, clock: &FakeClock) {
        let (caller, queue) = parties();
        let audit = sample::audit("explore", &[], clock.now());
        let consumer = sample::consumer(
            queue.consumer.as_str(),
            &queue.workspace,
            Filter::default(),
            clock.now(),
        );
        let made = async {
            stores.workspaces.create(&caller.workspace, &audit).await?;
            stores.connections.create(&caller.connection, &audit).await?;
            stores.connections.create(&consumer, &audit).await
        };
        assert!(
            made.await.is_ok(),
            "an empty engine takes a workspace, a producer and a consumer"
        );
    }

    fn assemble(
        clock: FakeClock,
        stores: EngineStores,
        memory: Option<Memory>,
        claims: Claims,
        random: Arc<SeededRandom>,
        checker: Checker,
    ) -> Self {
        let spy = Spy {
            topic: stores.topic.clone(),
            ledger: stores.ledger.clone(),
            clock: clock.clone(),
            observations: checker.observations.clone(),
        };
        let mut ports = crate::ports(&stores, Arc::new(clock.clone()), random.clone());
        ports.topic = Arc::new(spy);
        let bus = Bus::new(ports, Settings::with_window(WINDOW));
        let (caller, queue) = parties();
        Self {
            clock,
            stores,
            memory,
            claims,
            random,
            bus,
            caller,
            queue,
            checker,
            trace: Vec::new(),
            attempts: 0,
        }
    }

    /// The same world once more, to go another way from here. Only an engine in memory can be copied.
    #[must_use]
    pub fn fork(&self) -> Option<Self> {
        let clock = FakeClock::at(self.clock.now());
        let memory = self.memory.as_ref()?.fork(Arc::new(clock.clone()));
        let stores = memory.stores();
        let random = Arc::new(self.random.fork());
        let checker = self.checker.clone();
        let mut fixture = Self::assemble(clock, stores, Some(memory), self.claims, random, checker);
        fixture.trace.clone_from(&self.trace);
        Some(fixture)
    }

    /// From now on a new message is recorded and published in one transaction, as after an upgrade.
    #[must_use]
    pub fn in_one_transaction(mut self) -> Self {
        self.checker.transactional_from = Some(self.checker.sent.len());
        self
    }

    /// Lets time pass.
    pub fn advance(&mut self, span: Duration) {
        self.clock.advance(span);
        if !span.is_zero() {
            self.trace.push(format!("{} s pass", span.as_secs_f64()));
        }
        self.checker.forgetful |= span > Duration::from_secs(24 * 3600);
    }

    /// Lets the nodes' clocks be apart.
    pub(super) fn skewed(&mut self, skew: Duration) {
        self.checker.skew = skew;
    }

    pub(super) fn is_trusting(&self) -> bool {
        self.claims == Claims::Trusted
    }

    /// Makes the future of one attempt; and when its function ends, by its own clock.
    pub(super) fn attempt(
        &self,
        message: &Message,
        breakpoint: &Arc<Breakpoint>,
    ) -> (BoxFuture<'static, Result<Published, Refusal>>, Millis) {
        let deadline = NodeClock(breakpoint.clone()).now().plus(FUNCTION);
        let bus = self.bus.with_ports(|ports| {
            ports.clock = Arc::new(NodeClock(breakpoint.clone()));
            ports.ledger = Arc::new(Faulty::<dyn Ledger>::new(
                ports.ledger.clone(),
                breakpoint.clone(),
            ));
            let archive = ports.archive.clone();
            ports.archive = Arc::new(Faulty::<dyn Archive>::new(archive, breakpoint.clone()));
            let topic = Arc::new(Faulty::<dyn Topic>::new(ports.topic.clone(), breakpoint.clone()));
            ports.topic = Arc::new(Punctual {
                topic,
                transaction: self
                    .checker
                    .transactional_from
                    .map(|_| Faulty::new(self.stores.topic.clone(), breakpoint.clone())),
                breakpoint: breakpoint.clone(),
                deadline,
            });
        });
        let request = PublishRequest {
            body: message.body.clone().into(),
            idempotency_key: None,
            trace: None,
            known_restore: None,
            story_epochs: Vec::new(),
            deadline,
        };
        let caller = self.caller.clone();
        (
            Box::pin(async move { bus.publish(&caller, &request).await }),
            deadline,
        )
    }

    /// What a publish would be answered now.
    pub(super) fn foresee(&self, message: &Message) -> Reply {
        let deadline = self.clock.now().plus(FUNCTION);
        let request = PublishRequest {
            body: message.body.clone().into(),
            idempotency_key: None,
            trace: None,
            known_restore: None,
            story_epochs: Vec::new(),
            deadline,
        };
        Reply::of(&run(self.bus.validate(&self.caller, &request)))
    }

    /// Runs one attempt alone to its end. `fault` is asked at each call.
    pub(super) fn complete(
        &mut self,
        message: &Message,
        mut fault: impl FnMut(Call) -> Fault,
    ) -> Result<Option<Reply>, Breach> {
        let mut attempt = self.enter(message, 0, false);
        loop {
            let fault = match attempt.place() {
                Some(Place::Before(call)) => fault(call),
                Some(Place::After(_) | Place::Sleeping(_) | Place::Running | Place::Stopped) | None => {
                    Fault::None
                }
            };
            let ended = self.step(&mut attempt, fault)?;
            if let Some(reply) = ended {
                let late = attempt.breakpoint.take_late();
                late.into_iter().for_each(|late| self.arrive(late));
                return Ok(reply);
            }
        }
    }

    /// A new attempt, which has not taken its first step.
    pub(super) fn enter(&mut self, message: &Message, skew: i64, stops_after: bool) -> Attempt {
        self.attempts += 1;
        self.checker.sends(message);
        Attempt::new(self, message, skew, stops_after)
    }

    /// One step of an attempt; when it ends by it, its reply (`None` when it was stopped).
    pub(super) fn step(
        &mut self,
        attempt: &mut Attempt,
        fault: Fault,
    ) -> Result<Option<Option<Reply>>, Breach> {
        let name = attempt.message.name.clone();
        if let (Some(Place::Before(call)), true) = (attempt.place(), fault != Fault::None) {
            self.trace.push(format!("{name}: {call:?} meets {fault:?}"));
            if call == Call::ArchiveFind && fault == Fault::Before {
                self.checker.archive_lag = None;
            }
        }
        let step = attempt.step(self, fault);
        if let Some(seen) = attempt.breakpoint.overstepped() {
            return Err((Promise::E, seen));
        }
        match step {
            Step::Paused => Ok(None),
            Step::Stopped => {
                self.trace.push(format!("{name}: stopped"));
                Ok(Some(None))
            }
            Step::Answered(answer) => {
                let reply = Reply::of(&answer);
                self.trace.push(format!("{name}: answered {reply:?}"));
                self.look();
                let last = self.last_accepted();
                let done = attempt.breakpoint.done();
                let answered = self.checker.answered(&attempt.message, reply, &done, last);
                let honest = reply != Reply::Internal
                    || attempt
                        .breakpoint
                        .faults()
                        .iter()
                        .any(|(_, fault)| *fault == Fault::Refused);
                answered?;
                if !honest {
                    return Err((
                        Promise::Honest,
                        format!("{name} met an internal error that nobody made"),
                    ));
                }
                Ok(Some(Some(reply)))
            }
        }
    }

    /// Lets a call that was given up arrive, if it still does.
    pub(super) fn arrive(&mut self, late: Late) {
        if self.clock.now() <= late.since.plus(ABANDONED) {
            self.trace.push(format!("a late {:?} arrives", late.call));
            run(late.work);
        }
    }

    /// Looks into the consumer's queue.
    pub(super) fn look(&mut self) {
        if let Some(memory) = &self.memory {
            let taken = memory.taken();
            let known = self.checker.log.len();
            self.checker
                .log
                .extend(taken[known..].iter().map(|t| (t.message_id, t.at)));
            return;
        }
        let receive = Receive {
            max: 10,
            wait: Duration::ZERO,
            visibility: Duration::from_secs(60),
            max_receives: 5,
            attempt: None,
        };
        let (queues, queue) = (self.stores.queues.clone(), self.queue.clone());
        let drained = run(async move {
            let mut drained = Vec::new();
            loop {
                let received = queues.receive(&queue, &receive).await?;
                if received.is_empty() {
                    return Ok::<_, storybus_core::ports::StoreError>(drained);
                }
                let handles: Vec<String> = received.iter().map(|d| d.receipt_handle.clone()).collect();
                queues.acknowledge(&queue, &handles).await?;
                drained.extend(received);
            }
        });
        if let Ok(drained) = drained {
            self.checker
                .log
                .extend(drained.iter().map(|d| (d.message_id, d.enqueued_at)));
        }
    }

    /// Holds everything seen so far against the promises.
    pub(super) fn check(&mut self) -> Result<(), Breach> {
        self.look();
        self.checker.check(self.last_accepted())?;
        let Some(memory) = &self.memory else { return Ok(()) };
        for (key, record) in memory.records() {
            let since = record.first_attempt_at().minus(self.checker.skew);
            let is_own = |(id, at): &(_, Millis)| *id == key.message_id && *at >= since;
            if record.state == RecordState::Published && !self.checker.log.iter().any(is_own) {
                return Err((Promise::A, format!("a record is marked published: {record:?}")));
            }
        }
        Ok(())
    }

    /// Lets every message be sent again until it has a final answer, and looks whether all is well then.
    pub(super) fn heal(&mut self) -> Result<(), Breach> {
        self.trace.push("from here on nothing fails".to_owned());
        let mut open = self.checker.sent.clone();
        for _ in 0..4 {
            let mut left = Vec::new();
            for message in open {
                let reply = self.complete(&message, |_| Fault::None)?;
                if !reply.is_some_and(Reply::is_final) {
                    left.push(message);
                }
            }
            open = left;
            if open.is_empty() {
                break;
            }
            self.advance(WINDOW);
        }
        if !open.is_empty() {
            let names: Vec<&str> = open.iter().map(|m| m.name.as_str()).collect();
            return Err((Promise::Final, format!("{} still open", names.join(" "))));
        }
        let newest = self.checker.sent.iter().filter_map(|m| m.snapshot).max();
        if let Some(newest) = newest {
            let (accepted, seen) = (self.last_accepted(), self.checker.last_seen());
            if accepted != seen && !self.checker.forgetful {
                return Err((
                    Promise::Kept,
                    format!("the story is at {accepted:?}, the consumer saw {seen:?}"),
                ));
            }
            let reply = self.complete(&Message::snapshot(newest + 1), |_| Fault::None)?;
            if reply != Some(Reply::Accepted) {
                return Err((Promise::Final, format!("the next snapshot got {reply:?}")));
            }
        }
        self.check()
    }

    /// What a breach was, with how it came to it.
    pub(super) fn broken(&self, (promise, seen): Breach) -> Broken {
        Broken {
            promise,
            seen,
            schedule: self.trace.clone(),
        }
    }

    /// Runs attempts in a row, each stopped after so many calls that were done (or run to its end), to make a place to
    /// start from.
    ///
    /// # Panics
    ///
    /// When a promise is broken on the way.
    #[must_use]
    pub fn after(mut self, attempts: &[(Message, Option<Call>)]) -> Self {
        for (message, stop) in attempts {
            let fault = |call| {
                if Some(call) == *stop {
                    Fault::StopAfter
                } else {
                    Fault::None
                }
            };
            let completed = self.complete(message, fault);
            assert!(completed.is_ok(), "{completed:?}");
        }
        self
    }
}

/// An attempt that has not ended.
pub(super) struct Attempt {
    pub(super) message: Message,
    pub(super) breakpoint: Arc<Breakpoint>,
    future: Option<BoxFuture<'static, Result<Published, Refusal>>>,
    /// When its function ends, by its own clock.
    deadline: Millis,
    started: bool,
    ended: bool,
    /// Whether it waits for an answer that is held back for now.
    pub(super) held: bool,
}

/// How far a step came.
pub(super) type Step = Progress<Result<Published, Refusal>>;

impl Attempt {
    pub(super) fn new(fixture: &Fixture, message: &Message, skew: i64, stops_after: bool) -> Self {
        let breakpoint = Breakpoint::new(fixture.clock.clone(), skew, stops_after);
        Self {
            message: message.clone(),
            breakpoint,
            future: None,
            deadline: Millis(0),
            started: false,
            ended: false,
            held: false,
        }
    }

    /// Whether it can still go on.
    pub(super) fn is_live(&self) -> bool {
        !self.ended
    }

    /// Its stop; `None` before its first step.
    pub(super) fn place(&self) -> Option<Place> {
        self.started.then(|| self.breakpoint.place())
    }

    /// Goes on to the next stop. One that sleeps takes the time to its waking with it.
    pub(super) fn step(&mut self, fixture: &Fixture, fault: Fault) -> Step {
        if self.started {
            if let Place::Sleeping(until) = self.breakpoint.place() {
                fixture.clock.set(self.breakpoint.true_time(until));
            }
            self.breakpoint.resume(fault);
        } else {
            let (future, deadline) = fixture.attempt(&self.message, &self.breakpoint);
            self.future = Some(future);
            self.deadline = deadline;
        }
        self.started = true;
        self.held = false;
        let Some(future) = self.future.as_mut() else {
            return Step::Stopped;
        };
        let progress = run_to_stop(future, &self.breakpoint);
        if !matches!(progress, Progress::Paused) {
            self.kill();
        }
        progress
    }

    /// Ends it at its stop.
    pub(super) fn kill(&mut self) {
        self.ended = true;
        self.future = None;
    }

    /// Whether its function has ended by now.
    pub(super) fn is_overdue(&self, clock: &FakeClock) -> bool {
        clock.now() >= self.breakpoint.true_time(self.deadline)
    }
}

fn parties() -> (Caller, QueueKey) {
    let start = crate::clock::START;
    let workspace = sample::workspace("w1", start);
    let producer = sample::producer("p1", &workspace.id, &["ncs"], start);
    let consumer = sample::consumer("c1", &workspace.id, Filter::default(), start);
    let queue = QueueKey {
        workspace: workspace.id.clone(),
        consumer: consumer.id,
    };
    (Caller::new(workspace, producer), queue)
}

impl Message {
    /// Publishes it without faults, in the workspace `w1`.
    pub async fn publish_on(&self, bus: &Bus) -> Result<Published, Refusal> {
        let request = PublishRequest {
            body: self.body.clone().into(),
            idempotency_key: None,
            trace: None,
            known_restore: None,
            story_epochs: Vec::new(),
            deadline: bus.ports().clock.now().plus(FUNCTION),
        };
        bus.publish(&parties().0, &request).await
    }
}

/// Which faults a call can meet, besides none.
pub(super) fn faults_of(call: Call) -> &'static [Fault] {
    if call.writes() {
        &[
            Fault::Before,
            Fault::Refused,
            Fault::Lost,
            Fault::After,
            Fault::Late,
            Fault::StopAfter,
        ]
    } else {
        &[Fault::Before, Fault::StopAfter]
    }
}

/// Picks a fault for a call, none first.
pub(super) fn pick_fault(choices: &mut Choices, call: Call) -> Fault {
    let faults = faults_of(call);
    match choices.pick(faults.len() + 1) {
        0 => Fault::None,
        n => faults[n - 1],
    }
}
