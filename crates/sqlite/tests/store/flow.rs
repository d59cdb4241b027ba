//! A queue records its traffic in memory.

use std::time::Duration;

use storybus_core::domain::flow::RedeliveryTimes;
use storybus_testkit::executor::run;
use storybus_testkit::suite::sample::{self, message_id};

use crate::archive::place::Place;

#[test]
fn a_queue_records_arrivals_successes_and_redeliveries_until_a_purge_or_a_restart() {
    run(async {
        let mut place = Place::new();
        let world = place.world();
        let (queue, control) = (world.queue().await, world.queue_control());
        let sums = async || {
            let slots = control.flow(&queue, world.now()).await.unwrap().slots;
            slots
                .iter()
                .fold((0, 0), |sum, it| (sum.0 + it.arrived, sum.1 + it.succeeded))
        };
        for n in 1..=4 {
            world.send_to(&queue, n, n).await;
        }
        let held = world.receive(&queue, 3).await;
        world.release(&queue, &held, Duration::ZERO).await;
        world.clock.advance(Duration::from_secs(15));
        let (held, redelivered_at) = (world.receive(&queue, 3).await, world.now());
        world.clock.advance(Duration::from_secs(15));
        for _ in 0..2 {
            world.acknowledge(&queue, &held[1..2]).await;
        }
        world.reject(&queue, &held[2..], "no").await;
        let events = control.events(&queue).await.unwrap();
        let times = RedeliveryTimes::after(None, redelivered_at);
        assert_eq!(events.redelivered, [(message_id(1), times)]);
        assert_eq!((events.successes, sums().await), (vec![world.now()], (4, 1)));

        let audit = sample::audit("purge", &[], world.now());
        control.purge(&queue, &audit).await.unwrap();
        assert_eq!(control.events(&queue).await.unwrap().redelivered, []);
        assert_eq!(sums().await, (0, 0));

        place.between(|_| {}).await;
        let world = place.world();
        let events = world.queue_control().events(&queue).await.unwrap();
        assert_eq!(
            (events.successes_since, events.successes),
            (Some(world.now()), vec![])
        );
        place.store.close().await;
    });
}
