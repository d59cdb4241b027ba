//! A relay to a bus, which claims ahead and sends runs.

mod model_bus;
mod simulation;
mod trace;

use std::sync::Arc;
use std::time::Duration;

use serde_json::json;
use storybus_sender::message::{Group, Message};
use storybus_sender::outbox::State;
use storybus_sender::relay::{Fate, Limits, Relay};
use tokio::sync::{Notify, oneshot};

use self::model_bus::{Fault, ModelBus, id_of};
use super::support::{config, until};
use crate::support::{Db, HandClock, Recorder, Seed, key, on_both, target};

/// The message with this number of a story, in the order group of another one.
fn message_in(group: u32, story: u32, number: u32, is_valid: bool) -> Message {
    let id = id_of(story, number);
    let envelope = json!({"message_id": id, "correlation_id": id_of(story, 0), "is_valid": is_valid});
    Message {
        target: target(),
        key: key(&id),
        group: Some(Group::new(id_of(group, 0)).unwrap()),
        body: envelope.to_string().into_bytes(),
        content_type: None,
    }
}

fn message(story: u32, number: u32) -> Message {
    message_in(story, story, number, true)
}

async fn enqueue(db: &Db, messages: impl IntoIterator<Item = Message>) -> Vec<i64> {
    let (mut caller, mut ids) = (db.caller().await, Vec::new());
    caller.begin().await;
    for message in messages {
        ids.push(caller.enqueue(&message).await.id());
    }
    caller.run("COMMIT").await;
    ids
}

/// A relay on this clock. Its requests have no time limit of their own.
fn relay(db: &Db, bus: &ModelBus, clock: &HandClock) -> Relay {
    let transport = storybus_sender::BusTransport::new(config(&bus.server), Arc::new(clock.clone()));
    Relay::new(db.outbox.clone(), Arc::new(clock.clone()), Arc::new(Seed::new()))
        .transport(target(), Arc::new(transport.unwrap()))
}

async fn count(db: &Db, condition: &str) -> i64 {
    let sql = format!("SELECT count(*) FROM sender_log WHERE {condition}");
    db.caller().await.int(&sql).await
}

/// Runs a relay until the outbox is empty. Its clock stands still.
async fn drain(db: &Db, bus: &ModelBus) {
    let relay = relay(db, bus, &db.clock).until_empty();
    relay.run(std::future::pending()).await.unwrap();
}

on_both! {
    async fn a_story_goes_in_runs_that_end_at_a_refusal_and_at_a_line_break(db) {
        let bus = ModelBus::start().await;
        let mut messages = Vec::from_iter((1..=120).map(|number| message_in(1, 1, number, number != 20)));
        messages[99].body.insert(1, b'\n');
        enqueue(&db, messages).await;
        drain(&db, &bus).await;

        assert_eq!(bus.published(1), Vec::from_iter((1..=120).filter(|it| *it != 20)));
        // The first message fetches the token that offers batches.
        assert_eq!(bus.request_sizes(), [1, 49, 50, 29, 1, 20]);
        assert_eq!(count(&db, "state = 'refused'").await, 1);
        assert_eq!(count(&db, "attempts <> 1 OR first_attempt_at IS NULL OR lease_owner IS NOT NULL").await, 0);
    }

    async fn a_request_ends_where_an_order_group_changes_its_story(db) {
        let bus = ModelBus::start().await;
        enqueue(&db, (1..=9).map(|number| message_in(1, 1 + number / 5, number, true))).await;
        bus.fail_at(id_of(1, 4), Fault::LineFails);
        let relay = relay(&db, &bus, &db.clock).until_empty();
        let passing = async {
            loop {
                db.advance(Duration::from_millis(20));
                db.outbox.probe().await.unwrap();
            }
        };
        tokio::select! {
            ended = relay.run(std::future::pending()) => ended.unwrap(),
            () = passing => {}
        }
        assert_eq!(bus.all_published(), Vec::from_iter((1..=9).map(|number| (1 + number / 5, number))));
    }

    async fn a_run_without_an_answer_is_in_doubt_and_only_its_first_message_has_failed(db) {
        let bus = ModelBus::start().await;
        enqueue(&db, (1..=10).map(|number| message(1, number))).await;
        bus.fail_at(id_of(1, 5), Fault::AnswerIsLost);
        let recorder = Recorder::new();
        let relay = relay(&db, &bus, &db.clock).observer(recorder.clone());
        relay.run(recorder.attempted(2)).await.unwrap();

        assert_eq!(count(&db, "state = 'pending' AND unsure_since IS NOT NULL").await, 9);
        assert_eq!(count(&db, "state = 'pending' AND attempts = 0 AND rounds_since IS NULL").await, 8);
    }

    async fn a_selection_goes_in_runs_and_takes_no_other_message_along(db) {
        let bus = ModelBus::start().await;
        let ids = enqueue(&db, (1..=130).map(|number| message(1, number))).await;
        let sent = relay(&db, &bus, &db.clock).send(&ids[..120], std::future::pending()).await.unwrap();

        assert!(sent.iter().all(|it| it.fate == Fate::Delivered), "{sent:?}");
        assert_eq!(bus.published(1), Vec::from_iter(1..=120));
        assert_eq!(bus.request_sizes(), [1, 49, 50, 20]);
        assert_eq!(db.show(&id_of(1, 121)).await.unsure_since, None);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn claims_that_wait_are_given_back_untouched_at_a_stop_or_a_throttle() {
    let db = Db::postgres().await;
    for (first, is_throttled) in [(1, false), (1001, true)] {
        let bus = ModelBus::start().await;
        enqueue(&db, (first..first + 300).map(|story| message(story, 1))).await;
        let answer = Arc::new(Notify::new());
        let fault = match is_throttled {
            true => Fault::Throttled,
            false => Fault::None,
        };
        bus.fail_at(
            id_of(first + 100, 1),
            Fault::Late(answer.clone(), Box::new(fault)),
        );
        let relay = relay(&db, &bus, &db.clock).concurrency(1);
        let (stop, stopped) = oneshot::channel();
        let watch = async {
            until(|| bus.all_published().len() >= 100 && bus.request_sizes().len() > 100).await;
            while count(&db, "lease_owner IS NOT NULL").await < 10 {
                db.outbox.wake();
            }
            if is_throttled {
                answer.notify_one();
                while count(&db, "lease_owner IS NOT NULL").await > 0 {}
            }
            stop.send(()).unwrap();
            while count(&db, "lease_owner IS NOT NULL").await > 1 {}
            answer.notify_one();
        };
        let (ended, ()) = tokio::join!(relay.run(async { stopped.await.unwrap() }), watch);
        ended.unwrap();

        let is_touched =
            "attempts > 0 OR rounds_since IS NOT NULL OR unsure_since IS NOT NULL OR lease_owner IS NOT NULL";
        let touched = count(&db, &format!("state = 'pending' AND ({is_touched})")).await;
        assert_eq!(
            (touched, bus.request_sizes().len()),
            (i64::from(is_throttled), 101)
        );
        let last = db.show(&id_of(first + 102, 1)).await;
        assert_eq!((last.state, last.last_attempt_at), (State::Pending, None));

        db.end_pause(Duration::from_secs(5));
        drain(&db, &bus).await;
        assert_eq!(bus.all_published().len(), 300);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn claims_that_wait_behind_a_slow_request_go_to_another_relay_after_ten_seconds() {
    let db = Db::postgres().await;
    let bus = ModelBus::start().await;
    enqueue(&db, (1..=60).map(|story| message(story, 1))).await;
    let answer = Arc::new(Notify::new());
    bus.fail_at(id_of(20, 1), Fault::Late(answer.clone(), Box::new(Fault::None)));
    let limits = Limits {
        timeout: Duration::from_secs(60),
        ..Limits::default()
    };
    let slow = relay(&db, &bus, &db.clock).concurrency(1).limits(limits);
    let (stop, stopped) = oneshot::channel();
    let watch = async {
        until(|| bus.all_published().len() == 20).await;
        while count(&db, "lease_owner IS NOT NULL").await < 5 {
            db.advance(Duration::from_millis(10));
        }
        db.advance(Duration::from_secs(10));
        while count(&db, "lease_owner IS NOT NULL").await > 1 {
            db.advance(Duration::from_millis(10));
        }
        drain(&db, &bus).await;
        assert_eq!(bus.all_published().len(), 60);
        stop.send(()).unwrap();
        answer.notify_one();
    };
    tokio::join!(slow.run(async { stopped.await.unwrap() }), watch)
        .0
        .unwrap();
    assert_eq!(count(&db, "state = 'delivered' AND attempts = 1").await, 60);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn on_sqlite_a_relay_claims_ahead_only_if_the_application_is_elsewhere() {
    for is_elsewhere in [false, true] {
        let (db, bus) = (Db::sqlite().await, ModelBus::start().await);
        enqueue(&db, (1..=60).map(|story| message(story, 1))).await;
        let answer = Arc::new(Notify::new());
        bus.fail_at(id_of(20, 1), Fault::Late(answer.clone(), Box::new(Fault::None)));
        let limits = Limits {
            timeout: Duration::from_secs(3_000),
            ..Limits::default()
        };
        let relay = relay(&db, &bus, &db.clock).concurrency(1).limits(limits);
        let relay = relay.application_elsewhere(is_elsewhere);
        let watch = async {
            until(|| bus.all_published().len() == 20).await;
            let claimed = count(&db, "lease_owner IS NOT NULL").await;
            assert_eq!(claimed > 1, is_elsewhere, "{claimed} claims");
            answer.notify_one();
        };
        db.while_time_passes(relay.run(watch)).await.unwrap();
    }
}
