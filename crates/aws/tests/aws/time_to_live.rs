//! How long AWS keeps things. The emulator deletes nothing, so these tests read what the bus has told it.

use std::collections::BTreeMap;

use aws_sdk_sqs::types::QueueAttributeName::MessageRetentionPeriod;
use storybus_core::domain::job::{Job, JobState};
use storybus_testkit::suite::activity::refused;
use storybus_testkit::suite::sample::Letter;
use storybus_testkit::suite::{SUITES, check};

use crate::engine::{self, AwsFactory, Deployed};

const DAY_SECONDS: i64 = 86_400;

/// The whole days that each kind of item has left. The kind is the partition without its ids and numbers.
async fn days_left(deployed: &Deployed, table: &str) -> BTreeMap<String, Option<i64>> {
    let scan = aws_sdk_dynamodb::Client::new(&engine::shared()).scan();
    let items = scan.table_name(table).send().await.unwrap().items.unwrap();
    let mut kinds = BTreeMap::new();
    for item in items {
        let parts = item["pk"].as_s().unwrap().split('#');
        let kind: String = parts
            .filter(|part| !part.contains(|c: char| c.is_ascii_digit()))
            .collect();
        let days = item.get("expires_at").map(|at| {
            let at: i64 = at.as_n().unwrap().parse().unwrap();
            (at - deployed.clock.now().0 / 1000) / DAY_SECONDS
        });
        let earlier = kinds.insert(kind.clone(), days);
        assert!(kind == "MEMO" || earlier.is_none_or(|it| it == days), "{kind}");
    }
    kinds
}

#[tokio::test]
async fn each_item_and_queue_has_its_promised_lifetime() {
    let deployed = Deployed::new().await;
    let (world, config) = (deployed.instance().await, deployed.aws.config());
    let queue = world.queue().await;
    world
        .send(&queue.workspace, &Letter::new(1, 1).snapshot("s", 1))
        .await;
    let held = world.receive(&queue, 1).await;
    world.reject(&queue, &held, "no").await;
    let turn = world.job(&queue, "j1").await;
    let job = world.jobs().get(&turn.job).await.unwrap().unwrap();
    let over = Job {
        state: JobState::Done,
        finished_at: Some(world.now()),
        version: job.version + 1,
        ..job
    };
    world.jobs().update(&over, None).await.unwrap();
    world.activity().note(refused(&queue.workspace, 1, world.now()));
    world.settle().await;

    let kinds = days_left(&deployed, &config.table).await;
    for (kind, days) in [
        ("REC", 7),
        ("DEAD", 14),
        ("DIED", 14),
        ("JOB", 30),
        ("JOBS", 30),
        ("REFUSED", 30),
    ] {
        assert_eq!(kinds[kind], Some(days), "{kind}");
    }
    for kind in ["CONN", "WORKSPACES", "SEAL"] {
        assert_eq!(kinds[kind], None, "{kind}");
    }
    // The messages' partitions have only numbers, and their list outlives them.
    let kinds = days_left(&deployed, &config.archive_table).await;
    assert_eq!(
        [kinds[""], kinds["snapshots"], kinds["buckets"]],
        [30, 30, 31].map(Some)
    );

    let sqs = aws_sdk_sqs::Client::new(&engine::shared());
    for name in [
        config.queue_name(&queue.consumer),
        config.undelivered_name(&queue.consumer),
    ] {
        let get = sqs.get_queue_attributes().queue_url(config.queue_url(&name));
        let got = get.attribute_names(MessageRetentionPeriod).send().await.unwrap();
        assert_eq!(
            got.attributes.unwrap()[&MessageRetentionPeriod],
            (14 * DAY_SECONDS).to_string()
        );
    }
}

/// The shared suite skips these for AWS, with all that move the clock. But here only the bus's own clock decides.
#[tokio::test]
async fn what_the_table_keeps_is_shown_until_its_time_is_over() {
    for name in [
        "a_refusal_is_kept_for_thirty_days",
        "what_is_over_is_kept_for_thirty_days",
        "what_is_not_over_is_kept",
        "a_taken_one_is_kept_longer",
        "a_released_one_goes_when_its_time_is_over",
    ] {
        let mut behaviours = SUITES.iter().copied().flatten();
        check(
            &AwsFactory,
            behaviours.find(|it| it.name.ends_with(name)).unwrap(),
        )
        .await;
    }
}
