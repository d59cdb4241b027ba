//! A takedown reaches every consumer that has the story, or it is reported.

use futures::{StreamExt as _, stream};
use storybus_testkit::FakeClock;
use storybus_testkit::simulation::by_length;
use storybus_testkit::simulation::takedowns::{Schedule, check};
use storybus_testkit::suite::Factory as _;

use crate::engine::AwsFactory;

#[tokio::test]
async fn a_takedown_arrives_or_is_reported() {
    let schedule = async |seed| {
        let clock = FakeClock::automatic();
        clock.set(AwsFactory.begins());
        let engine = AwsFactory.engine(clock.clone()).await;
        // The emulator's queues keep their messages by the real time.
        check(engine.stores(), clock, false, seed, async || {
            engine.settle().await
        })
        .await
    };
    let events = (0..by_length(4, 40, 300)).map(|seed| (Schedule::Events, seed));
    let unsaved = (0..by_length(1, 40, 300)).map(|seed| (Schedule::UnsavedStep, seed));
    let runs = stream::iter(events.chain(unsaved)).map(|seed| Box::pin(schedule(seed)));
    let met: Vec<_> = runs.buffered(4).collect().await;
    assert!(met.iter().any(|it| it.blanks + it.reports > 0));
}
