//! The sizes and times of a relay without settings, just inside and outside.

use std::time::Duration;

use storybus_sender::outbox::State;
use storybus_sender::relay::Limits;

use crate::relay::{Running, until_due};
use crate::support::partner::busy;
use crate::support::{Db, Partner, Recorder, message};

#[tokio::test]
async fn up_to_32_mib_are_in_flight() {
    let db = Db::sqlite().await;
    let mut caller = db.caller().await;
    let insert = "INSERT INTO sender_log (target, key, payload)
        VALUES ('bus', 'a', zeroblob(16777216)), ('bus', 'b', zeroblob(16777216)), ('bus', 'c', 'x')";
    caller.run(insert).await;
    let partner = Partner::closed();
    let relay = Running::start(db.relay(&partner, &Recorder::new()));
    partner.has_got(1).await;
    let claimed = caller
        .texts("SELECT key FROM sender_log WHERE attempts > 0 ORDER BY id")
        .await;
    relay.kill().await;
    assert_eq!(claimed, ["a", "b"]);
}

/// A message's state after the attempt with this number in its round has failed.
async fn state_after(attempt: u32, age: Duration, uptime: Duration) -> State {
    let db = Db::sqlite().await;
    db.enqueue(&message("a")).await;
    let earlier = format!("UPDATE sender_log SET rounds_since = enqueued_at, round_attempts = {attempt} - 1");
    db.caller().await.run(&earlier).await;
    db.outbox.advance(age);
    let partner = Partner::new();
    partner.says("a", [busy()]);
    // No further attempt is due during the test.
    let pause = Duration::from_mins(15);
    let limits = Limits {
        base_delay: pause,
        max_delay: pause,
        ..Limits::default()
    };
    let relay = db.relay(&partner, &Recorder::new()).limits(limits);
    db.clock.advance(uptime);
    let relay = Running::start(relay);
    until_due(&db, "a").await;
    relay.stop().await;
    db.state("a").await
}

#[tokio::test]
async fn a_message_is_parked_when_a_round_of_5_attempts_ends_after_24_hours() {
    for (attempt, minutes, expected) in [
        (5, 24 * 60 - 10, State::Pending),
        (4, 24 * 60 + 1, State::Pending),
        (5, 24 * 60 + 1, State::Parked),
    ] {
        let state = state_after(attempt, Duration::from_mins(minutes), Duration::ZERO).await;
        assert_eq!(state, expected, "attempt {attempt} after {minutes} minutes");
    }
}

#[tokio::test]
async fn for_10_minutes_a_new_relay_retries_what_seems_days_too_old() {
    for (seconds, expected) in [(599, State::Pending), (600, State::Parked)] {
        let state = state_after(5, Duration::from_hours(73), Duration::from_secs(seconds)).await;
        assert_eq!(state, expected, "{seconds}");
    }
}
