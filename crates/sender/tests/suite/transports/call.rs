//! A call without an outbox, as programs of version 0.1 make it.

use std::time::Duration;

use storybus_sender::call::{self, Ending, Limits, Made};

use super::support::{Ones, accepted, answer, bus, outgoing, refusal, transport};
use crate::support::HandClock;

#[tokio::test]
#[expect(deprecated, reason = "it works until the next major version")]
async fn a_call_is_repeated_until_the_bus_has_the_message() {
    let server = bus(vec![answer(503, &refusal("bus.unavailable")), accepted()]).await;
    let (bus, clock) = (transport(&server), HandClock::default());
    let mut pauses = Vec::new();
    let mut observer = |made: Made<'_>| pauses.push(made.pause);
    let pause = Duration::from_millis(500);
    let sending = call::send(&bus, outgoing(), Limits::default(), &clock, &Ones, &mut observer);
    let (ended, ()) = tokio::join!(sending, async {
        clock.has_slept(1).await;
        clock.advance(pause);
    });
    assert_eq!((ended.ending, ended.attempts), (Ending::Accepted, 2));
    assert_eq!(pauses, [Some(pause), None]);
    assert_eq!(*clock.sleeps.borrow(), [pause]);
}
