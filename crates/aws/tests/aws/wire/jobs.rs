//! Tests the update of a job when DynamoDB's response is lost, and the size of its item.

use std::sync::Arc;

use storybus_core::domain::delivery::QueueKey;
use storybus_core::domain::job::{Doubtful, Work};
use storybus_core::ports::Jobs as _;
use storybus_core::ports::ledger::Written;
use storybus_protocol::admin::MAX_STORY_ID;
use storybus_testaws::Fault;
use storybus_testkit::FakeClock;
use storybus_testkit::suite::sample;

use super::{Wire, engine};

#[tokio::test]
async fn a_repeated_update_tells_its_own_write_from_a_rivals() {
    let (wire, clock) = (Wire::new().await, FakeClock::new());
    let jobs = wire.aws.jobs(Arc::new(clock.clone()), engine::random());
    let queue = QueueKey {
        workspace: "w1".parse().unwrap(),
        consumer: "c1".parse().unwrap(),
    };
    let mut job = sample::job("j1", &queue, clock.now());
    let audit = sample::audit("job.create", &[], clock.now());
    jobs.create(&job, &audit).await.unwrap();
    job.version += 1;
    for expected in [Written::Done, Written::Lost] {
        wire.proxy.script([Fault::AnswerLost]);
        assert_eq!(jobs.update(&job, None).await.unwrap(), expected);
    }
}

/// A second reading can list 500 stories and one more chunk of 500.
#[tokio::test]
async fn a_replay_with_the_longest_lists_fits_into_an_item() {
    let (wire, clock) = (Wire::new().await, FakeClock::new());
    let jobs = wire.aws.jobs(Arc::new(clock.clone()), engine::random());
    let queue = QueueKey {
        workspace: "w1".parse().unwrap(),
        consumer: "c1".parse().unwrap(),
    };
    let mut job = sample::job("j1", &queue, clock.now());
    job.work = Work::Replay {
        from: clock.now(),
        to: clock.now(),
        message_types: Vec::new(),
        story_ids: vec!["s".repeat(MAX_STORY_ID); 100],
        correlation_ids: Vec::from_iter((0..100).map(sample::correlation_id)),
        event_correlations: Vec::from_iter((0..1000).map(sample::correlation_id)),
        chosen: None,
    };
    let doubtful = Doubtful {
        is_due: true,
        ..Doubtful::new([255; 16], Some(sample::message_id(1)), clock.now())
    };
    job.last_phase.doubtful = vec![doubtful; 1000];
    // DynamoDB allows 400 KB.
    let size = serde_json::to_string(&job).unwrap().len();
    assert!(size < 380_000, "{size}");
    let audit = sample::audit("job.create", &[], clock.now());
    jobs.create(&job, &audit).await.unwrap();
    assert_eq!(jobs.get(&job.id).await.unwrap(), Some(job));
}
