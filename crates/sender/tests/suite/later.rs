//! A partner that says "later" slows its target down, and uses up no attempt.

use std::future::pending;
use std::time::Duration;

use storybus_sender::answer::Answer;
use storybus_sender::outbox::{RowChanges, State};
use storybus_sender::relay::Limits;
use storybus_sender::relay::{Fate, Policy, Rounds};

use crate::relay::Running;
use crate::support::partner::{busy, refused};
use crate::support::recorder::Told;
use crate::support::{Partner, Recorder, SOON, key, message, of_group, on_both, target};

const SECOND: Duration = Duration::from_secs(1);

/// A throttle, for so long.
fn later(seconds: u32) -> Answer {
    Answer {
        status: Some(429),
        rule: Some(String::from("rate.exceeded")),
        retry_after: Some(SECOND * seconds),
        ..busy()
    }
}

on_both! {
    async fn what_is_put_off_is_sent_later_however_often(db) {
        let (partner, recorder) = (Partner::new(), Recorder::new());
        partner.says("a0", vec![later(1); 12]);
        for name in ["a0", "a1"] {
            db.enqueue(&of_group("a", name)).await;
        }
        let limits = Limits { max_attempts: 2, ..Limits::default() };
        let relay = Running::start(db.relay(&partner, &recorder).limits(limits).policy(Policy::one_round()));
        for attempts in 1..=12 {
            recorder.attempted(attempts).await;
            crate::relay::until_due(&db, "a0").await;
            db.advance(SECOND * 2);
        }
        recorder.ended(2).await;
        relay.stop().await;
        assert_eq!((db.state("a0").await, db.show("a0").await.attempts), (State::Delivered, 13));
        assert_eq!(db.state("a1").await, State::Delivered);
    }

    async fn the_whole_target_slows_down_and_speeds_up_again(db) {
        let (partner, recorder) = (Partner::new(), Recorder::new());
        partner.always(Some(later(1)));
        for n in 0..100 {
            db.enqueue(&message(&format!("m{n:03}"))).await;
        }
        let relay = Running::start(db.relay(&partner, &recorder).concurrency(16));
        recorder.attempted(16).await;
        // After each pause one tries.
        for tries in 1..=3 {
            recorder.until(|told| told.iter().filter(|told| **told == Told::Paused).count() >= 15 + tries).await;
            db.advance(SECOND * 2);
            recorder.attempted(16 + tries).await;
            assert_eq!(partner.got().len(), 16 + tries);
        }
        partner.always(None);
        recorder.until(|told| told.iter().filter(|told| **told == Told::Paused).count() >= 19).await;
        db.advance(SECOND * 2);
        db.while_time_passes(recorder.ended(100)).await;
        relay.stop().await;
        assert_eq!(partner.got().len(), 119, "nothing is sent in vain");
    }

    async fn a_time_limit_ends_the_wait_of_a_relay(db) {
        let (partner, recorder) = (Partner::new(), Recorder::new());
        partner.always(Some(later(20)));
        db.enqueue(&message("a")).await;
        let policy = Policy { rounds: Rounds::For { span: SECOND * 60, pause: SECOND }, ..Policy::default() };
        let relay = Running::start(db.relay(&partner, &recorder).policy(policy));
        for attempts in 1..=3 {
            recorder.attempted(attempts).await;
            crate::relay::until_due(&db, "a").await;
            db.end_pause(SECOND * 21);
        }
        recorder.ended(1).await;
        relay.stop().await;
        assert_eq!((db.state("a").await, db.show("a").await.attempts), (State::Parked, 4));
    }

    async fn a_restored_bus_parks_nothing_and_the_patience_begins_again(db) {
        // A proxy may drop the header.
        let answers = [("bus.restored", Some(SECOND)), ("bus.restored", None), ("bus.held", Some(SECOND))];
        for (key, (rule, retry_after)) in ["a", "b", "c"].into_iter().zip(answers) {
            let (partner, recorder) = (Partner::new(), Recorder::new());
            let restored = Answer { status: Some(503), rule: Some(rule.to_owned()), retry_after, ..busy() };
            partner.says(key, [restored, later(1)]);
            db.enqueue(&message(key)).await;
            // The bus has been away for longer than the patience. So many attempts end the wait for a rate limit.
            let old = "UPDATE sender_log SET attempts = 100, round_attempts = 9, rounds_since = enqueued_at - 3600000 WHERE state = 'pending'";
            db.caller().await.run(old).await;
            let policy = Policy { rounds: Rounds::For { span: SECOND * 600, pause: SECOND }, ..Policy::default() };
            let relay = Running::start(db.relay(&partner, &recorder).policy(policy));
            db.while_time_passes_by(Duration::from_millis(50), recorder.ended(1)).await;
            relay.stop().await;
            assert_eq!((db.state(key).await, partner.got().len()), (State::Delivered, 3), "{key}");
        }
    }

    async fn while_others_get_through_only_many_attempts_end_the_wait(db) {
        let (partner, recorder) = (Partner::new(), Recorder::new());
        db.enqueue(&message("taken")).await;
        for key in ["unlucky", "blocked"] {
            partner.says(key, [later(1)]);
            db.enqueue(&message(key)).await;
        }
        db.caller().await.run("UPDATE sender_log SET rounds_since = enqueued_at - 25 * 3600000").await;
        db.caller().await.run("UPDATE sender_log SET attempts = 100 WHERE key = 'blocked'").await;
        let relay = db.relay(&partner, &recorder).concurrency(1);
        RowChanges(&db.outbox).confirm(&target(), &key("taken"), None).await.expect("delivered");
        let relay = Running::start(relay);
        db.while_time_passes(recorder.ended(2)).await;
        relay.stop().await;
        assert_eq!((db.state("unlucky").await, db.state("blocked").await), (State::Delivered, State::Parked));
    }

    async fn a_send_ends_when_a_partner_wants_it_to_wait_for_too_long(db) {
        let partner = Partner::waiting(SECOND * 86_400);
        partner.says("a0", [refused()]);
        partner.always(Some(later(3_600)));
        let mut ids = Vec::new();
        for name in ["a0", "a1", "a2"] {
            ids.push(db.enqueue(&of_group("a", name)).await);
        }
        let relay = db.relay(&partner, &Recorder::new()).policy(Policy::one_round());
        let sent = tokio::time::timeout(SOON, relay.send(&ids, pending())).await.expect("it ends").expect("sent");
        let fates: Vec<_> = sent.into_iter().map(|sent| sent.fate).collect();
        assert_eq!(fates, [Fate::Refused, Fate::Untried, Fate::Untried]);
        assert_eq!((db.state("a1").await, partner.got().len()), (State::Pending, 2), "nothing is parked for it");
        // Whoever comes then sends it, and an operator need not wait.
        partner.always(None);
        RowChanges(&db.outbox).resend(&target(), &key("a1"), None).await.expect("due at once");
        let recorder = Recorder::new();
        let relay = Running::start(db.relay(&partner, &recorder));
        recorder.ended(2).await;
        relay.stop().await;
    }

    async fn a_partner_that_asks_for_an_hour_gets_it(db) {
        let (partner, recorder) = (Partner::waiting(SECOND * 86_400), Recorder::new());
        partner.says("a", [later(3_600)]);
        db.enqueue(&message("a")).await;
        let relay = Running::start(db.relay(&partner, &recorder));
        recorder.attempted(1).await;
        crate::relay::until_due(&db, "a").await;
        db.enqueue(&message("b")).await;
        // A bit less than an hour, in pieces that no step of the relay takes for a database that does not answer.
        for _ in 0..118 {
            let stepped = recorder.stepped();
            db.end_pause(SECOND * 30);
            stepped.await;
        }
        assert_eq!(partner.keys(), ["a"]);
        for _ in 0..3 {
            let stepped = recorder.stepped();
            db.end_pause(SECOND * 30);
            stepped.await;
        }
        // A claim of which time has passed is given back, and made again a second later.
        db.while_time_passes(recorder.ended(2)).await;
        relay.stop().await;
    }

    async fn one_message_that_the_bus_is_not_sure_of_slows_no_other_down(db) {
        let (partner, recorder) = (Partner::new(), Recorder::new());
        let in_flight = Answer { status: Some(503), rule: Some(String::from("message.in_flight")), ..later(30) };
        partner.says("a0", vec![in_flight]);
        db.enqueue(&of_group("a", "a0")).await;
        let relay = Running::start(db.relay(&partner, &recorder).concurrency(1));
        recorder.attempted(1).await;
        crate::relay::until_due(&db, "a0").await;
        for n in 0..5 {
            db.enqueue(&message(&format!("b{n}"))).await;
        }
        recorder.ended(5).await;
        relay.stop().await;
        assert_eq!(db.state("a0").await, State::Pending);
    }
}
