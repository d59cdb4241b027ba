//! Tests that counting dead letters stops at its time limit, and says that there are more.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use storybus_core::domain::time::Millis;
use storybus_core::ports::Clock;
use storybus_testkit::suite::sample::Letter;
use storybus_testkit::{FakeClock, PlainHasher};

use crate::engine::{Deployed, random};

/// A clock that advances by three seconds each time it is read.
struct Racing(FakeClock);

#[async_trait]
impl Clock for Racing {
    fn now(&self) -> Millis {
        self.0.advance(Duration::from_secs(3));
        self.0.now()
    }

    async fn sleep(&self, _: Duration) {}
}

#[tokio::test]
async fn the_count_of_dead_letters_stops_after_two_seconds() {
    let deployed = Deployed::new().await;
    let world = deployed.instance().await;
    let queue = world.queue().await;
    // DynamoDB ends a page at 1 MB, so eight messages of 200 KB need more than one page.
    for n in 1..=8 {
        world
            .send(&queue.workspace, &Letter::new(n, n).of_size(200_000))
            .await;
        let held = world.receive(&queue, 1).await;
        world.reject(&queue, &held, "no").await;
    }
    let in_time = world.counts(&queue).await;
    assert_eq!((in_time.dead_lettered, in_time.has_more_dead_letters), (8, false));

    let clock = Arc::new(Racing(deployed.clock.clone()));
    let slow = deployed.aws.ports(clock, random(), Arc::new(PlainHasher));
    let cut = slow.queues.counts(&queue).await.unwrap();
    assert!(
        cut.has_more_dead_letters && (1..8).contains(&cut.dead_lettered),
        "{cut:?}"
    );
}

/// SQS may take a minute to purge a queue, and a message trace says "not known" during that time.
/// The emulator purges at once, so the test can only check the configured duration.
#[tokio::test]
async fn a_purge_is_taken_to_last_a_minute() {
    let world = crate::engine::Deployed::new().await.instance().await;
    assert_eq!(world.ports().capabilities.purge_lasts.as_secs(), 70);
}
