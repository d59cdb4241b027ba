//! Messages that a worker gets after something newer has happened to their story.

use std::sync::Arc;

use storybus_aws::{Arrived, Moved};
use storybus_core::domain::delivery::QueueKey;
use storybus_core::domain::record::{StoryKey, story_digest};
use storybus_core::ports::eraser::ErasureScope;
use storybus_core::ports::{DeadLetters as _, Eraser as _, Snapshots as _};

use super::{SECOND, World, arrived, engine, message_id, of_story};

fn story(world: &World) -> StoryKey {
    StoryKey {
        workspace: world.workspace.clone(),
        digest: story_digest("s"),
    }
}

#[tokio::test]
async fn a_snapshot_that_comes_again_does_not_replace_a_newer_one() {
    let world = World::new().await;
    for n in [1, 2, 1] {
        let snapshot = of_story(arrived(n, 1, world.now()), "s", &n.to_string());
        world.store(&[snapshot]).await;
    }
    let last = world.archive.message_ids(&[story(&world)]).await.unwrap();
    assert_eq!(last, [Some(message_id(2))]);
}

/// A message stays in a queue for longer than its record, and has a new time in the queue of dead letters.
#[tokio::test]
async fn an_erased_message_whose_record_has_expired_becomes_no_dead_letter() {
    let world = World::new().await;
    let (config, clock) = (world.aws.config(), Arc::new(world.clock.clone()));
    let scope = ErasureScope {
        story: story(&world),
        correlations: Vec::new(),
    };
    world.archive.erase(&scope, None).await.unwrap();
    world.clock.advance(SECOND);
    let queue = QueueKey {
        workspace: world.workspace.clone(),
        consumer: "c1".parse().unwrap(),
    };
    let dead = [(1, "s"), (2, "t")].map(|(n, story)| Arrived {
        source_queue: Some(config.queue_arn(&config.queue_name(&queue.consumer))),
        ..of_story(arrived(n, n, world.now()), story, "1")
    });
    let connections = world.aws.connections(clock.clone(), engine::random());
    let mover = world.aws.mover(Arc::new(connections), clock.clone());
    assert_eq!(mover.accept(&dead).await, Moved::default());
    let (heads, _) = world
        .aws
        .dead_letters(clock)
        .heads(&queue, None, 9)
        .await
        .unwrap();
    assert_eq!(
        Vec::from_iter(heads.iter().map(|it| it.message_id)),
        [message_id(2)]
    );
}
