//! A publication that reaches the writer after its caller's time limit.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use storybus_core::domain::time::Millis;
use storybus_core::ports::Clock;
use storybus_core::ports::topic::PublishError;
use storybus_testkit::FakeClock;
use storybus_testkit::executor::run;
use storybus_testkit::suite::sample::Letter;
use tempfile::TempDir;

use crate::engine::{open_with, options, world};

/// Each reading is a millisecond later, so the writer's time is after that of the call.
struct Ticking(FakeClock);

#[async_trait]
impl Clock for Ticking {
    fn now(&self) -> Millis {
        self.0.advance(Duration::from_millis(1));
        self.0.now()
    }

    async fn sleep(&self, span: Duration) {
        Clock::sleep(&self.0, span).await;
    }
}

#[test]
fn a_publication_is_refused_after_the_time_of_its_call_though_its_claim_lasts() {
    run(async {
        let (clock, directory) = (FakeClock::new(), TempDir::new().unwrap());
        let mut options = options(&clock);
        options.clock = Arc::new(Ticking(clock.clone()));
        let store = open_with(directory.path(), &options);
        let world = world(&store, &clock);
        let (queue, letter) = (world.queue().await, Letter::new(1, 1));
        let new = world.record_of(&queue.workspace, &letter);
        world.ledger().record(&new).await.unwrap();
        let publication = world.publication(&queue.workspace, &letter, new.record.attempt);

        let late = world.ports().topic.publish(&publication, Duration::ZERO).await;
        assert!(matches!(late, Err(PublishError::Refused { .. })), "{late:?}");
        assert!(world.drain(&queue).await.is_empty());
        world.publish(&publication).await.unwrap();
        store.close().await;
    });
}
