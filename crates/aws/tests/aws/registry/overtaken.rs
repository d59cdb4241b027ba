//! Tests that a consumer's resources end with the operator's settings, if the operator changes them
//! while the sweep writes the former ones.

use std::sync::Arc;
use std::time::Duration;

use storybus_core::domain::connection::Role;
use storybus_core::ports::Connections as _;
use storybus_core::ports::workspaces::RegistryError;

use super::gate::{Fate, Gate};
use super::{LATER, World, engine, sample};

/// After this time, the lock of a change counts as abandoned.
const LOCK: Duration = Duration::from_mins(2);

impl World {
    /// The consumer `c1`, whose change was interrupted some time ago.
    async fn with_interrupted_change() -> Self {
        let world = Self::new().await;
        world.make_workspace(&world.aws, "1").await.unwrap();
        world.make_consumer(&world.aws, "1").await.unwrap();
        world.follow_stack().await.unwrap();
        let gate = Gate::new(&world.aws.config().queue_endpoint, 4, Fate::DiesAfter).await;
        let aws = world.gated(&gate);
        tokio::select! {
            answer = world.change_consumer(&aws, "1") => unreachable!("it has ended: {answer:?}"),
            () = gate.died() => {}
        }
        world.clock.advance(LATER);
        world
    }

    /// That of the subscription of `c1`.
    async fn filter_policy(&self) -> String {
        let sns = aws_sdk_sns::Client::new(&engine::shared());
        let topic = self.aws.config().topic_arn(&self.workspace("1").id);
        let list = sns.list_subscriptions_by_topic().topic_arn(topic);
        let list = list.into_paginator().items().send().try_collect().await.unwrap();
        let own = list
            .iter()
            .find(|it| it.endpoint().unwrap().ends_with("-c1.fifo"));
        let read = sns
            .get_subscription_attributes()
            .subscription_arn(own.unwrap().subscription_arn().unwrap());
        let mut attributes = read.send().await.unwrap().attributes.unwrap();
        attributes.remove("FilterPolicy").unwrap_or_default()
    }

    async fn holding(&self, text: &'static str) -> Gate {
        Gate::holding(&self.aws.config().queue_endpoint, text).await
    }

    async fn sweep_through(&self, gate: &Gate) -> usize {
        let (aws, clock) = (self.gated(gate), Arc::new(self.clock.clone()));
        let sweeper = aws.sweeper(clock, self.random.clone());
        Box::pin(sweeper.sweep()).await.unwrap().unsettled
    }
}

#[tokio::test]
async fn a_change_waits_while_the_sweep_settles_an_earlier_one() {
    let world = World::with_interrupted_change().await;
    let gate = world.holding("SetQueueAttributes").await;
    let changing = gate.during(world.change_consumer(&world.aws, "1"));
    let (unsettled, answer) = futures::join!(world.sweep_through(&gate), changing);
    assert!(
        unsettled == 0 && matches!(answer, Err(RegistryError::Changed)),
        "{answer:?}"
    );
    world.change_consumer(&world.aws, "1").await.unwrap();
    assert_eq!(world.visibility("1").await, "77");
}

#[tokio::test]
async fn a_change_removes_the_filter_that_an_abandoned_one_has_left() {
    let world = World::new().await;
    world.make_workspace(&world.aws, "1").await.unwrap();
    world.make_consumer(&world.aws, "1").await.unwrap();
    let gate = world.holding("PutMetricAlarm").await;
    let aws = world.gated(&gate);
    tokio::select! {
        answer = world.change_consumer(&aws, "1") => unreachable!("it has ended: {answer:?}"),
        () = gate.died() => world.clock.advance(LATER),
    }
    assert!(world.filter_policy().await.contains("a.b"));

    let mut consumer = world.consumer("1");
    consumer.version = 2;
    if let Role::Consumer(role) = &mut consumer.role {
        role.visibility_seconds = 88;
    }
    let audit = sample::audit("consumer.update", &["1"], world.clock.now());
    world
        .connections(&world.aws)
        .update(&consumer, &audit)
        .await
        .unwrap();
    assert!(!world.filter_policy().await.contains("a.b"));
}

#[tokio::test]
async fn a_sweep_that_has_lost_its_lock_applies_the_new_settings() {
    let world = World::with_interrupted_change().await;
    let gate = world.holding("SetQueueAttributes").await;
    let changing = gate.during(async {
        world.clock.advance(LOCK);
        world.change_consumer(&world.aws, "1").await.unwrap();
    });
    futures::join!(world.sweep_through(&gate), changing);
    assert_eq!(world.visibility("1").await, "77");
}

#[tokio::test]
async fn a_change_that_was_overwritten_before_its_end_is_applied_by_a_later_sweep() {
    let world = World::with_interrupted_change().await;
    let (sweep_gate, change_gate) = (
        world.holding("SetQueueAttributes").await,
        world.holding("PutMetricAlarm").await,
    );
    let aws = world.gated(&change_gate);
    let mut sweeping = Box::pin(world.sweep_through(&sweep_gate));
    tokio::select! {
        _ = &mut sweeping => unreachable!("its call is held"),
        () = sweep_gate.died() => world.clock.advance(LOCK),
    }
    let meanwhile = change_gate.during(async {
        sweep_gate.release();
        sweeping.await;
        // This sweep still finds the change at work.
        world.follow_stack().await.unwrap();
    });
    futures::join!(world.change_consumer(&aws, "1"), meanwhile)
        .0
        .unwrap();
    assert_eq!(world.visibility("1").await, "60");
    world.follow_stack().await.unwrap();
    assert_eq!(world.visibility("1").await, "77");
}

#[tokio::test]
async fn a_repair_that_fails_does_not_lock_the_operator_out() {
    let world = World::with_interrupted_change().await;
    let gate = Gate::refusing(&world.aws.config().queue_endpoint, "SetQueueAttributes").await;
    assert_eq!(world.sweep_through(&gate).await, 1);
    world.change_consumer(&world.aws, "1").await.unwrap();
    assert_eq!(world.visibility("1").await, "77");
}

#[tokio::test]
async fn the_repair_of_a_topic_ends_with_the_new_filter() {
    let world = World::new().await;
    world.make_workspace(&world.aws, "1").await.unwrap();
    world.make_consumer(&world.aws, "1").await.unwrap();
    world.clock.advance(LATER);
    world.remove_topic("1").await;
    // The sweep has read the consumer, and has not subscribed its queue yet.
    let gate = world.holding("CreateQueue").await;
    let changing = gate.during(world.change_consumer(&world.aws, "1"));
    futures::join!(world.sweep_through(&gate), changing).1.unwrap();
    world.publish("1", 1).await.unwrap();
    let queue = world.aws.config().queue_name(&world.consumer("1").id);
    assert_eq!(world.drain(&queue).await, [0; 0]);
}
