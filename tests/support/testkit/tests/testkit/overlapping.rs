//! Attempts at one message or one story that overlap.

use std::sync::Arc;
use std::time::Duration;

use storybus_core::ops::Caller;
use storybus_core::ops::publish::PublishRequest;
use storybus_core::ports::{Ledger, Topic};
use storybus_core::{Bus, Settings};
use storybus_testkit::executor::{run_alone, yield_now};
use storybus_testkit::faulty::{Call, Fault, Faulty, Plan};
use storybus_testkit::simulation::{Message, Reply};
use storybus_testkit::suite::sample;
use storybus_testkit::{FakeClock, Memory, SeededRandom};

const WINDOW: Duration = Duration::from_secs(30);

struct World {
    clock: FakeClock,
    memory: Memory,
    bus: Bus,
    caller: Caller,
}

impl World {
    fn new() -> Self {
        Self::on(FakeClock::new())
    }

    fn on(clock: FakeClock) -> Self {
        let memory = Memory::new(Arc::new(clock.clone()));
        let stores = memory.stores();
        let ports = storybus_testkit::ports(
            &stores,
            Arc::new(clock.clone()),
            Arc::new(SeededRandom::default()),
        );
        let workspace = sample::workspace("w1", clock.now());
        let connection = sample::producer("p1", &workspace.id, &["ncs"], clock.now());
        let caller = Caller::new(workspace, connection);
        Self {
            clock,
            memory,
            bus: Bus::new(ports, Settings::with_window(WINDOW)),
            caller,
        }
    }

    /// Publishes snapshot `n` on ports that follow a plan; `None` when the plan stopped it.
    async fn publish(&self, n: u64, plan: Plan) -> Option<Reply> {
        self.send(&Message::snapshot(n), plan).await
    }

    /// Publishes a message on ports that follow a plan; `None` when the plan stopped it.
    async fn send(&self, message: &Message, plan: Plan) -> Option<Reply> {
        let bus = self.bus.with_ports(|ports| {
            ports.ledger = Arc::new(Faulty::<dyn Ledger>::new(
                ports.ledger.clone(),
                Arc::new(plan.clone()),
            ));
            ports.topic = Arc::new(Faulty::<dyn Topic>::new(
                ports.topic.clone(),
                Arc::new(plan.clone()),
            ));
        });
        let deadline = self.clock.now().plus(Duration::from_secs(3600));
        let request = PublishRequest {
            body: message.body.clone().into(),
            idempotency_key: None,
            trace: None,
            known_restore: None,
            story_epochs: Vec::new(),
            deadline,
        };
        plan.run(bus.publish(&self.caller, &request))
            .await
            .map(|answer| Reply::of(&answer))
    }

    fn last_accepted(&self) -> Option<String> {
        self.memory
            .stories()
            .into_values()
            .next()?
            .state
            .sequence_number()
            .map(str::to_owned)
    }
}

/// What a retry is told that comes while the first attempt is held at a call and then goes on.
fn retry_during(message: &Message, first: &Plan, held: Call) -> (Option<Reply>, Option<Reply>) {
    let world = World::new();
    let hold = first.hold(held);
    run_alone(async {
        let retry = async {
            hold.reached().await;
            world.send(message, Plan::new()).await
        };
        let scheduler = async {
            // the retry has found the first attempt at work and waits for it
            world.clock.until_asleep(1).await;
            hold.release();
            yield_now().await;
            while world.clock.advance_to_next() {
                yield_now().await;
            }
        };
        let (first, retry, ()) = futures::join!(world.send(message, first.clone()), retry, scheduler);
        (first, retry)
    })
}

#[test]
fn a_retry_waits_for_the_running_attempt() {
    for message in [Message::event(), Message::snapshot(1)] {
        for held in [Call::Publish, Call::Mark] {
            let told = retry_during(&message, &Plan::new(), held);
            assert_eq!(
                told,
                (Some(Reply::Accepted), Some(Reply::Duplicate)),
                "{} held at {held:?}",
                message.name
            );
        }
        // the first attempt surely fails and takes its record back: the retry is a first attempt
        let failing = Plan::new().always(Call::Publish, Fault::Refused);
        let (first, retry) = retry_during(&message, &failing, Call::Remove);
        assert!(matches!(first, Some(Reply::PublishFailed(_))), "{first:?}");
        assert_eq!(retry, Some(Reply::Accepted), "{}", message.name);
    }
}

/// The wait is short, and there is none for an attempt that can no longer publish.
#[test]
fn a_retry_does_not_wait_long_for_an_attempt_that_was_stopped() {
    for message in [Message::event(), Message::snapshot(1)] {
        let world = World::on(FakeClock::automatic());
        run_alone(async {
            let stopped = Plan::new().next(Call::Record, Fault::StopAfter);
            assert_eq!(world.send(&message, stopped).await, None);
            let began = world.clock.now();
            assert_eq!(world.send(&message, Plan::new()).await, Some(Reply::InFlight(29)));
            let waited = began.until(world.clock.now());
            assert_eq!(waited, Settings::default().contention_wait);
            world.clock.set(began.plus(Settings::default().publish_limit));
            let began = world.clock.now();
            assert_eq!(world.send(&message, Plan::new()).await, Some(Reply::InFlight(20)));
            assert_eq!(world.clock.now(), began);
        });
    }
}

/// Held up for longer than a window, as on a laptop that slept. Snapshot 1 is left over; 2 is recorded, surely fails, and is held up before it takes its record back. Meanwhile 1 is
/// given up for 2, which must then stay.
#[test]
fn a_removal_past_its_window_does_not_bring_back_what_was_given_up() {
    let world = World::new();
    run_alone(async {
        let stopped = world
            .publish(1, Plan::new().next(Call::Record, Fault::StopAfter))
            .await;
        assert_eq!(stopped, None);
        world.clock.advance(WINDOW);
        let failing = Plan::new().always(Call::Publish, Fault::Refused);
        let removal = failing.hold(Call::Remove);
        let second = world.publish(2, failing);
        let meanwhile = async {
            removal.reached().await;
            world.clock.advance(WINDOW);
            assert_eq!(world.publish(1, Plan::new()).await, Some(Reply::Superseded));
            removal.release();
        };
        let (answer, ()) = futures::join!(second, meanwhile);
        assert!(matches!(answer, Some(Reply::PublishFailed(_))), "{answer:?}");
        assert_eq!(world.last_accepted().as_deref(), Some("2"));
        assert_eq!(world.publish(2, Plan::new()).await, Some(Reply::Accepted));
    });
}

/// Snapshot 2 reads while 3 is in flight, and is held up before it sees the answer. Meanwhile 3 surely fails and is
/// taken back, so that nothing speaks against 2.
#[test]
fn a_snapshot_is_not_refused_against_one_that_was_taken_back() {
    let world = World::new();
    run_alone(async {
        assert_eq!(world.publish(1, Plan::new()).await, Some(Reply::Accepted));
        let failing = Plan::new().always(Call::Publish, Fault::Refused);
        let removal = failing.hold(Call::Remove);
        let reading = Plan::new();
        // The first read is of the story alone, and refuses nothing.
        reading.hold_answer(Call::Read).release();
        let answer = reading.hold_answer(Call::Read);
        let third = world.publish(3, failing);
        let second = world.publish(2, reading);
        let meanwhile = async {
            removal.reached().await;
            answer.reached().await;
            removal.release();
            while world.last_accepted().as_deref() == Some("3") {
                yield_now().await;
            }
            world.clock.advance(WINDOW);
            answer.release();
        };
        let (third, second, ()) = futures::join!(third, second, meanwhile);
        assert!(matches!(third, Some(Reply::PublishFailed(_))), "{third:?}");
        assert_eq!(second, Some(Reply::Contended), "judged by the time of its read");
        assert_eq!(world.publish(2, Plan::new()).await, Some(Reply::Accepted));
    });
}
