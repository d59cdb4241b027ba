//! A call without an outbox, as programs of version 0.1 make it.

use std::time::Duration;

use storybus_sender::call::{self, Ending, Limits, Made};

use super::support::{Ones, Still, accepted, answer, bus, outgoing, refusal, transport};

#[tokio::test]
#[expect(deprecated, reason = "it works until the next major version")]
async fn a_call_is_repeated_until_the_bus_has_the_message() {
    let server = bus(vec![answer(503, &refusal("bus.unavailable")), accepted()]).await;
    let (bus, clock) = (transport(&server), Still::default());
    let mut pauses = Vec::new();
    let mut observer = |made: Made<'_>| pauses.push(made.pause);
    let ended = call::send(&bus, outgoing(), Limits::default(), &clock, &Ones, &mut observer).await;
    assert_eq!((ended.ending, ended.attempts), (Ending::Accepted, 2));
    let pause = Duration::from_millis(500);
    assert_eq!(pauses, [Some(pause), None]);
    assert_eq!(*clock.slept.lock().unwrap(), [pause]);
}
