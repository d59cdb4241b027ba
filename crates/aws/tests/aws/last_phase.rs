//! Runs the seeded replays and redrives of the shared simulation on the emulator.

use futures::{StreamExt as _, stream};
use storybus_testkit::FakeClock;
use storybus_testkit::simulation::{by_length, last_phase};
use storybus_testkit::suite::Factory as _;

use crate::engine::AwsFactory;

#[tokio::test]
async fn jobs_leave_no_story_outdated() {
    let schedule = async |seed| {
        // A publish waits for the claim of one that was stopped.
        let clock = FakeClock::automatic();
        clock.set(AwsFactory.begins());
        let engine = AwsFactory.engine(clock.clone()).await;
        last_phase::check(engine.stores(), clock, 3, seed, async || engine.settle().await).await
    };
    let runs = stream::iter(0..by_length(12, 60, 500)).map(|seed| Box::pin(schedule(seed)));
    let further: Vec<u64> = runs.buffered(4).collect().await;
    assert!(
        further.iter().sum::<u64>() > 0,
        "no job has left a story outdated"
    );
}
