//! What a publish leaves in the ledger, and how it spends its time. The explorations check only the guarantees.

use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;
use storybus_api::Api;
use storybus_core::domain::record::{RecordKey, StoryKey, story_digest};
use storybus_core::ports::ledger::Reading;
use storybus_testkit::executor::run;
use storybus_testkit::faulty::{Call, Fault, Faulty, Plan};
use storybus_testkit::memory::Claims;
use storybus_testkit::{FakeClock, Memory};

use crate::world::{Answer, Room, USUAL_SEED, World, ask, note, snapshot_of};

const MS: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);

/// A bus whose ledger and topic follow a plan. As on AWS, neither sees the other.
struct Planned {
    world: World,
    room: Room,
    api: Api,
}

impl Planned {
    fn new(plan: &Plan) -> Self {
        let clock = FakeClock::automatic();
        let memory = Memory::with_claims(Arc::new(clock.clone()), Claims::Trusted);
        let world = World::on(memory, clock, USUAL_SEED);
        let api = world.with(|ports| {
            ports.ledger = Arc::new(Faulty::new(ports.ledger.clone(), Arc::new(plan.clone())));
            ports.topic = Arc::new(Faulty::new(ports.topic.clone(), Arc::new(plan.clone())));
        });
        Self {
            room: world.room(),
            world,
            api,
        }
    }

    async fn publish(&self, message: &Value) -> Answer {
        let publish = ask("POST", self.room.publish()).of(&self.room.producer);
        self.world.answer(&self.api, publish.json(message)).await
    }

    /// The message's record, and the story `story-1`.
    fn read(&self, message: &Value) -> Reading {
        let key = RecordKey {
            workspace: self.room.tenant.parse().expect("an id"),
            message_id: serde_json::from_value(message["message_id"].clone()).expect("an id"),
        };
        let story = StoryKey {
            workspace: key.workspace.clone(),
            digest: story_digest("story-1"),
        };
        let ledger = self.world.memory.stores().ledger;
        run(ledger.read(&key, Some(&story), self.world.clock.now())).expect("a read")
    }
}

/// The first call to the topic may have arrived, and the second surely has not. So the record stays.
fn in_doubt() -> Plan {
    Plan::new()
        .next(Call::Publish, Fault::Lost)
        .next(Call::Publish, Fault::Refused)
}

fn count(plan: &Plan, call: Call) -> usize {
    plan.calls().into_iter().filter(|made| *made == call).count()
}

#[test]
fn a_recorded_message_is_in_flight_for_thirty_seconds() {
    let bus = Planned::new(&in_doubt());
    let began = bus.world.clock.now();
    run(bus.publish(&note(1))).is_refused(503, "bus.publish_failed");
    bus.world.clock.set(began.plus(30 * SECOND - MS));
    run(bus.publish(&note(1))).is_refused(503, "message.in_flight");
    bus.world.clock.advance(MS);
    assert_eq!(run(bus.publish(&note(1))).status, 202);
}

/// For five minutes the topic drops a copy, so consumers may have the message of the first attempt.
#[test]
fn a_record_has_the_earliest_time_at_which_its_message_may_have_been_published() {
    for (retry_after, published_after) in [(300 * SECOND - MS, Duration::ZERO), (300 * SECOND, 300 * SECOND)]
    {
        let bus = Planned::new(&in_doubt());
        let began = bus.world.clock.now();
        assert_eq!(run(bus.publish(&note(1))).status, 503);
        bus.world.clock.set(began.plus(retry_after));
        assert_eq!(run(bus.publish(&note(1))).status, 202);
        let record = bus.read(&note(1)).record.expect("a record");
        assert_eq!(record.published_at, Some(began.plus(published_after)));
    }
}

/// The topic takes the message, but the record never says so.
fn never_marked() -> Plan {
    Plan::new().always(Call::Mark, Fault::Refused)
}

#[test]
fn the_archive_is_asked_from_four_minutes_after_the_first_attempt() {
    for (retries, publications) in [
        (vec![240 * SECOND - MS], 2),
        (vec![240 * SECOND], 1),
        (vec![100 * SECOND, 200 * SECOND, 240 * SECOND], 3),
    ] {
        let plan = never_marked();
        let bus = Planned::new(&plan);
        let began = bus.world.clock.now();
        assert_eq!(run(bus.publish(&note(1))).status, 202);
        for after in &retries {
            bus.world.clock.set(began.plus(*after));
            assert_eq!(run(bus.publish(&note(1))).status, 202);
        }
        assert_eq!(count(&plan, Call::Publish), publications, "{retries:?}");
    }
}

#[test]
fn a_late_retry_finds_the_message_of_a_function_whose_clock_was_five_seconds_ahead() {
    let mut bus = Planned::new(&never_marked());
    let ahead = Arc::new(FakeClock::at(bus.world.clock.now().plus(5 * SECOND)));
    bus.api = Api::new(bus.api.bus().with_ports(|ports| ports.clock = ahead));
    assert_eq!(run(bus.publish(&note(1))).status, 202);
    bus.world.clock.advance(400 * SECOND);
    bus.world.accept(&bus.room, &note(1));
    assert_eq!(bus.world.drain(&bus.room), [note(1)]);
}

#[test]
fn a_late_retry_is_published_while_the_archive_fails() {
    let mut bus = Planned::new(&in_doubt());
    assert_eq!(run(bus.publish(&note(1))).status, 503);
    bus.world.clock.advance(400 * SECOND);
    let outage = Arc::new(Plan::new().always(Call::ArchiveFind, Fault::Before));
    bus.api = bus
        .world
        .with(|ports| ports.archive = Arc::new(Faulty::new(ports.archive.clone(), outage)));
    assert_eq!(run(bus.publish(&note(1))).status, 202);
    assert_eq!(bus.world.drain(&bus.room), [note(1)]);
}

#[test]
fn each_write_of_a_record_keeps_it_for_seven_days() {
    let mut bus = Planned::new(&in_doubt().next(Call::Mark, Fault::Refused));
    for (last_write, status) in [(Call::Record, 503), (Call::Claim, 202), (Call::Mark, 202)] {
        bus.room.producer = bus
            .world
            .logged_in(&bus.room.producer.id, &bus.room.producer.secret);
        assert_eq!(run(bus.publish(&note(1))).status, status);
        bus.world.clock.advance(Duration::from_hours(7 * 24));
        assert!(bus.read(&note(1)).record.is_some(), "{last_write:?}");
    }
}

/// With its old version, a delayed copy of the failed attempt's RECORD could move the story again.
#[test]
fn a_story_that_is_put_back_has_a_new_version() {
    let bus = Planned::new(&Plan::new().always(Call::Publish, Fault::Refused));
    let (first, second) = (snapshot_of(1, 1), snapshot_of(1, 2));
    bus.world.accept(&bus.room, &first);
    let before = bus.read(&first).story.expect("a story");
    assert_eq!(run(bus.publish(&second)).status, 503);
    let after = bus.read(&first).story.expect("a story");
    assert_eq!((after.head, after.state), (before.head, before.state));
    assert_ne!(after.version, before.version);
}

/// A call may take 5 s, and must end within 10 s of the record.
#[test]
fn no_call_to_the_topic_begins_that_could_end_too_late() {
    for (delay, status, calls) in [(5 * SECOND, 202, 1), (5 * SECOND + MS, 503, 0)] {
        let plan = Plan::new();
        let recorded = plan.hold_answer(Call::Record);
        let (bus, message) = (Planned::new(&plan), note(1));
        let stall = async {
            recorded.reached().await;
            bus.world.clock.advance(delay);
            recorded.release();
        };
        let (answer, ()) = run(futures::future::join(bus.publish(&message), stall));
        assert_eq!((answer.status, count(&plan, Call::Publish)), (status, calls));
    }
}

/// The pauses grow to a quarter of a second, so 10 s have fewer than 100 calls.
#[test]
fn a_call_is_retried_with_pauses_unless_it_was_refused_for_good() {
    for (call, status) in [(Call::Publish, 503), (Call::Mark, 202)] {
        for (fault, calls) in [(Fault::Before, 10..100), (Fault::Refused, 1..2)] {
            let plan = Plan::new().always(call, fault);
            assert_eq!(run(Planned::new(&plan).publish(&note(1))).status, status);
            let made = count(&plan, call);
            assert!(calls.contains(&made), "{call:?} {fault:?}: {made}");
        }
    }
}

#[test]
fn a_publish_reads_only_what_its_record_cannot_find_out() {
    let (record, rest) = ([Call::Record], [Call::Publish, Call::Mark]);
    let plan = Plan::new();
    let bus = Planned::new(&plan);
    for (message, calls) in [
        (note(1), [&record[..], &rest].concat()),
        (note(1), record.to_vec()),
        (snapshot_of(1, 1), [&[Call::Read][..], &record, &rest].concat()),
        (snapshot_of(1, 2), [&[Call::Read][..], &record, &rest].concat()),
    ] {
        let before = plan.calls().len();
        run(bus.publish(&message));
        assert_eq!(plan.calls()[before..], calls, "{message}");
    }
}

#[test]
fn on_one_database_a_new_story_needs_no_read() {
    let (world, plan) = (World::new(), Plan::new());
    let room = world.room();
    let api = world
        .with(|ports| ports.ledger = Arc::new(Faulty::new(ports.ledger.clone(), Arc::new(plan.clone()))));
    let publish = ask("POST", room.publish()).of(&room.producer);
    assert_eq!(world.send_to(&api, publish.json(&snapshot_of(1, 1))).status, 202);
    assert_eq!(plan.calls(), []);
}

/// A snapshot's record does not say what has become of its story, such as its epoch.
#[test]
fn a_snapshot_whose_copy_was_faster_reads_its_story_again() {
    let plan = Plan::new();
    // The first RECORD follows a guess, and the second a whole read.
    let records = [plan.hold(Call::Record), plan.hold(Call::Record)];
    let (bus, message) = (Planned::new(&plan), snapshot_of(1, 2));
    let rivals = async {
        for (record, rival) in records.iter().zip([&snapshot_of(1, 1), &message]) {
            record.reached().await;
            let publish = ask("POST", bus.room.publish()).of(&bus.room.producer);
            assert_eq!(
                bus.world.answer(&bus.world.api, publish.json(rival)).await.status,
                202
            );
            record.release();
        }
    };
    let (answer, ()) = run(futures::future::join(bus.publish(&message), rivals));
    assert_eq!((answer.status, plan.calls().last()), (200, Some(&Call::Read)));
}
