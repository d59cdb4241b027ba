//! A partner that cannot be reached gets few requests, bad messages hold up no good one, and a partner
//! that does not deduplicate leaves few in doubt.

use std::sync::Arc;
use std::time::Duration;

use storybus_sender::answer::{Answer, Left};
use storybus_sender::outbox::{Cause, MAY_REPEAT, State, cause};
use storybus_sender::ports::Clock as _;
use storybus_sender::transport::connection::prevent_retry;
use tokio::sync::Semaphore;

use crate::relay::{Running, until_due};
use crate::support::partner::{busy, cut_off, sender_refused, yes};
use crate::support::recorder::Told;
use crate::support::{Db, Partner, Recorder, message, of_group, on_both};

async fn enqueue(db: &Db, prefix: &str, count: usize) {
    let messages: Vec<_> = (0..count).map(|n| message(&format!("{prefix}{n}"))).collect();
    db.outbox.enqueue_together(&messages).await.expect("enqueued");
}

async fn paused(recorder: &Recorder, times: usize) {
    recorder
        .until(|told| told.iter().filter(|told| **told == Told::Paused).count() >= times)
        .await;
}

async fn under_way(db: &Db) -> i64 {
    db.caller()
        .await
        .int("SELECT count(lease_owner) FROM sender_log")
        .await
}

fn failed_with(status: u16) -> Answer {
    Answer {
        status: Some(status),
        rule: Some(format!("http.{status}")),
        left: Left::Maybe,
        ..busy()
    }
}

fn bad_gateway() -> Answer {
    failed_with(502)
}

fn no_connection() -> Answer {
    Answer {
        left: Left::Nothing,
        ..cut_off()
    }
}

async fn parked(db: &Db) -> i64 {
    let count = "SELECT count(*) FROM sender_log WHERE state = 'parked'";
    db.caller().await.int(count).await
}

/// A partner that does not deduplicate, behind a gateway that answers 503 to everything.
fn partner_in_maintenance() -> Arc<Partner> {
    let partner = Partner::with(Semaphore::MAX_PERMITS, Duration::ZERO);
    partner.always(Some(prevent_retry(failed_with(503), "acme")));
    partner.fails_probes(Some(failed_with(503)));
    partner
}

on_both! {
    async fn an_outage_gets_one_request_after_each_pause(db) {
        let (partner, recorder) = (Partner::new(), Recorder::new());
        partner.always(Some(no_connection()));
        enqueue(&db, "m", 40).await;
        let relay = Running::start(db.relay(&partner, &recorder).concurrency(1));
        for pauses in 1..=6 {
            paused(&recorder, pauses).await;
            assert_eq!(partner.got().len(), 4 + pauses);
            partner.always((pauses < 6).then(no_connection));
            until_due(&db, partner.keys().last().expect("a key")).await;
            db.end_pause(Duration::from_secs(16));
        }
        db.while_time_passes(recorder.ended(40)).await;
        relay.stop().await;
        assert_eq!(partner.got().len(), 50);
    }

    async fn batches_of_bad_messages_pause_nothing(db) {
        let (partner, recorder) = (Partner::new(), Recorder::new());
        let not_found = Answer { status: Some(404), rule: None, ..sender_refused() };
        let failures = [failed_with(500), failed_with(503), failed_with(408), cut_off(), not_found];
        db.enqueue(&message("before")).await;
        for (batch, failure) in failures.into_iter().enumerate() {
            (0..6).for_each(|n| partner.says(&format!("bad{batch}-{n}"), vec![failure.clone(); 9]));
            enqueue(&db, &format!("bad{batch}-"), 6).await;
        }
        db.enqueue(&message("good")).await;
        let relay = Running::start(db.relay(&partner, &recorder).concurrency(1));
        recorder.until(|told| told.contains(&Told::Paused) || partner.keys().contains(&"good".to_owned())).await;
        relay.stop().await;
        assert!(!recorder.told().contains(&Told::Paused));
    }

    async fn a_new_message_does_not_wait_for_due_retries(db) {
        let (partner, recorder) = (Partner::closed(), Recorder::new());
        let bad: Vec<_> = (0..50).map(|n| of_group(&format!("g{n}"), &format!("bad{n}"))).collect();
        db.outbox.enqueue_together(&bad).await.expect("enqueued");
        db.caller().await.run("UPDATE sender_log SET attempts = 1, turn = 'first', due_at = 1").await;
        // New messages that cannot be sent, because they wait behind the bad ones.
        let behind: Vec<_> = (0..50).map(|n| of_group(&format!("g{n}"), &format!("behind{n}"))).collect();
        db.outbox.enqueue_together(&behind).await.expect("enqueued");
        enqueue(&db, "good", 2).await;
        partner.always(Some(failed_with(500)));
        partner.open(4);
        let relay = Running::start(db.relay(&partner, &recorder).concurrency(1));
        partner.has_got(4).await;
        relay.kill().await;
        assert_eq!(partner.keys()[..4], ["bad0", "good0", "good1", "bad1"]);
    }

    async fn after_a_gateway_has_failed_only_probes_are_sent(db) {
        let (partner, recorder) = (partner_in_maintenance(), Recorder::new());
        enqueue(&db, "m", 10).await;
        let relay = Running::start(db.relay(&partner, &recorder));
        // If time passed between the claim and the attempt, the relay would give the message back and try the next.
        partner.was_probed(1).await;
        db.while_time_passes_by(Duration::from_millis(200), partner.was_probed(3)).await;
        relay.stop().await;
        // The next process goes on with the probes.
        let relay = Running::start(db.relay(&partner, &recorder));
        db.while_time_passes_by(Duration::from_millis(200), partner.was_probed(6)).await;
        assert_eq!(partner.keys(), ["m0"]);
        partner.always(None);
        partner.fails_probes(None);
        db.while_time_passes_by(Duration::from_millis(20), recorder.ended(10)).await;
        relay.stop().await;
        assert_eq!((parked(&db).await, partner.keys().len()), (1, 10));
        assert_eq!(partner.keys()[1], "m1");
    }

    async fn without_a_successful_probe_one_message_is_tried_after_the_longest_pause(db) {
        let (partner, recorder) = (partner_in_maintenance(), Recorder::new());
        enqueue(&db, "m", 3).await;
        let began = db.clock.elapsed();
        let relay = Running::start(db.relay(&partner, &recorder));
        partner.was_probed(1).await;
        partner.always(None);
        while db.clock.elapsed() < began + Duration::from_mins(14) {
            db.outbox.probe().await.expect("the outbox is there");
            db.clock.advance(Duration::from_secs(4));
        }
        assert_eq!(partner.keys(), ["m0"]);
        db.while_time_passes_by(Duration::from_millis(200), partner.has_got(2)).await;
        relay.stop().await;
        assert!(db.clock.elapsed() >= began + Duration::from_mins(15));
    }

    async fn the_next_relay_knows_of_an_outage_behind_a_gateway(db) {
        let (partner, recorder) = (Partner::new(), Recorder::new());
        partner.always(Some(bad_gateway()));
        partner.fails_probes(Some(bad_gateway()));
        enqueue(&db, "m", 40).await;
        let relay = Running::start(db.relay(&partner, &recorder).concurrency(1));
        partner.was_probed(1).await;
        relay.stop().await;
        db.caller().await.run("UPDATE sender_log SET unsure_since = unsure_since - 4 * 3600000").await;
        let outages = db.outbox.gateway_outages().await.expect("the outbox is there");
        assert!(matches!(&outages[..], [it] if it.target == "bus" && it.duration >= Duration::from_hours(4)), "{outages:?}");
        let before = partner.got().len();
        let relay = Running::start(db.relay(&partner, &recorder));
        db.while_time_passes_by(Duration::from_millis(200), partner.was_probed(3)).await;
        assert_eq!(partner.got().len(), before);
        partner.always(None);
        partner.fails_probes(None);
        db.outbox.advance(Duration::from_secs(60));
        db.while_time_passes_by(Duration::from_millis(50), recorder.ended(40)).await;
        relay.stop().await;
        assert_eq!((parked(&db).await, db.outbox.gateway_outages().await.expect("read")), (0, Vec::new()));
    }

    async fn a_partner_that_does_not_deduplicate_gets_one_message_before_many(db) {
        let (partner, recorder) = (Partner::with(0, Duration::ZERO), Recorder::new());
        enqueue(&db, "m", 15).await;
        let relay = Running::start(db.relay(&partner, &recorder));
        for window in [1, 2, 4, 8] {
            partner.has_got(2 * window - 1).await;
            assert_eq!(under_way(&db).await, i64::try_from(window).expect("a few"));
            partner.open(window);
        }
        recorder.ended(15).await;
        // It has begun to fail while nothing was sent.
        partner.always(Some(prevent_retry(failed_with(500), "acme")));
        partner.open(Semaphore::MAX_PERMITS / 2);
        enqueue(&db, "later", 40).await;
        recorder.ended(18).await;
        assert_eq!((under_way(&db).await, partner.got().len()), (0, 18));
        partner.always(Some(yes()));
        db.end_pause(Duration::from_secs(6));
        recorder.ended(55).await;
        relay.stop().await;
        assert_eq!(parked(&db).await, 3);
    }

    async fn each_doubt_has_its_own_cause_and_the_rule_of_earlier_releases(db) {
        let (partner, recorder) = (Partner::with(0, Duration::ZERO), Recorder::new());
        db.enqueue(&message("restored")).await;
        db.outbox.mark_restored().await.expect("marked");
        db.enqueue(&message("killed")).await;
        let relay = Running::start(db.relay(&partner, &recorder));
        partner.has_got(1).await;
        relay.kill().await;
        db.outbox.advance(Duration::from_secs(60));
        for (key, answer) in [("cut", cut_off()), ("gateway", bad_gateway())] {
            partner.says(key, [prevent_retry(answer, "acme")]);
            db.enqueue(&message(key)).await;
        }
        partner.open(2);
        let relay = Running::start(db.relay(&partner, &recorder));
        recorder.ended(4).await;
        relay.stop().await;
        for (key, expected) in [
            ("restored", "sender.database_changed"),
            ("killed", cause::INTERRUPTED),
            ("cut", cause::NO_ANSWER),
            ("gateway", "http.502"),
        ] {
            let entry = db.show(key).await;
            assert_eq!((entry.state, Cause::of(&entry).as_ref().map(Cause::as_str), entry.last.rule.as_deref()), (State::Parked, Some(expected), Some(MAY_REPEAT)));
        }
    }
}
