//! Tests that neither the sweeper nor another request takes over a change that may still be
//! running.

use std::time::Duration;

use storybus_core::ports::workspaces::RegistryError;

use super::gate::{Fate, Gate};
use super::{Answer, World};

const MS: Duration = Duration::from_millis(1);

async fn until_it_dies(gate: &Gate, work: impl Future<Output = Answer>) {
    tokio::select! {
        answer = work => unreachable!("it has ended: {answer:?}"),
        () = gate.died() => {}
    }
}

#[tokio::test]
async fn the_queues_of_a_half_made_consumer_stay_for_15_minutes() {
    let world = World::new().await;
    world.make_workspace(&world.aws, "1").await.unwrap();
    let gate = Gate::new(&world.aws.config().queue_endpoint, 4, Fate::DiesAfter).await;
    until_it_dies(&gate, world.make_consumer(&world.gated(&gate), "1")).await;
    assert_eq!(world.aws.orphans().await.unwrap().count(), 0);
    for (later, queues) in [(Duration::from_mins(15) - MS, 2), (MS, 0)] {
        world.clock.advance(later);
        world.sweep().await;
        assert_eq!(world.resources("c1").await.len(), queues);
    }
}

#[tokio::test]
async fn a_change_of_a_consumer_keeps_others_out_for_two_minutes() {
    let world = World::new().await;
    world.make_workspace(&world.aws, "1").await.unwrap();
    world.make_consumer(&world.aws, "1").await.unwrap();
    let gate = Gate::new(&world.aws.config().queue_endpoint, 4, Fate::DiesAfter).await;
    until_it_dies(&gate, world.change_consumer(&world.gated(&gate), "1")).await;
    world.clock.advance(Duration::from_mins(2) - MS);
    let early = world.change_consumer(&world.aws, "1").await;
    assert!(matches!(early, Err(RegistryError::Changed)), "{early:?}");
    world.clock.advance(MS);
    world.change_consumer(&world.aws, "1").await.unwrap();
}
