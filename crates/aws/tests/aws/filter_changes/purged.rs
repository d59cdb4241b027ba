//! Tests what a consumer gets while SQS goes on purging its queue.

use std::time::Duration;

use storybus_core::ops::jobs::ReplayMembers;
use storybus_protocol::rights::{ControlQueue, Redeliver};

use super::Newsroom;
use crate::engine::wall;

/// Longer than any test, so that only the fake clock ends a purge.
pub(super) const PURGE_LASTS: Duration = Duration::from_secs(3600);

impl Newsroom {
    pub(super) async fn purge(&self, consumer: &str) {
        self.bus
            .as_host()
            .queue("w1", consumer, ControlQueue)
            .await
            .unwrap()
            .purge()
            .await
            .unwrap();
    }

    /// Takes one step of each job. Returns `false` if there is none.
    pub(super) async fn step_jobs(&self) -> bool {
        let jobs = self.bus.jobs_unfinished().await.unwrap();
        for job in &jobs {
            self.bus.job_step(job).await.unwrap();
        }
        !jobs.is_empty()
    }

    /// Lets the purges end, and then the jobs.
    pub(super) async fn outlast_purges(&self) {
        self.archive_all(10).await;
        self.clock
            .advance(self.clock.now().until(wall::now()) + PURGE_LASTS);
        for _ in 0..100 {
            if !self.step_jobs().await {
                return;
            }
            // A job's blank takedown goes through the archiver, and the job may wait for that.
            self.archive_all(10).await;
            self.clock.advance(Duration::from_secs(10));
        }
        unreachable!("a job does not end");
    }
}

#[tokio::test]
async fn jobs_wait_for_the_purge_of_their_own_queue_only() {
    let newsroom = Newsroom::new().await;
    let operator = newsroom.bus.as_host();
    for consumer in ["cpurged", "cother"] {
        newsroom.add_consumer(consumer, &["sport"]).await;
    }
    let story = newsroom.save(1, "sport", "PLANNED").await;
    newsroom.note(1, "sport").await;
    newsroom.archive_all(10).await;
    newsroom.pull("cother").await;
    newsroom.purge("cpurged").await;
    let event = newsroom.note(2, "sport").await;
    newsroom.archive_all(10).await;
    let latest = ReplayMembers {
        latest: Some(true),
        ..ReplayMembers::default()
    };
    for consumer in ["cpurged", "cother"] {
        operator
            .queue("w1", consumer, Redeliver)
            .await
            .unwrap()
            .replay_start(&latest)
            .await
            .unwrap();
    }
    newsroom.clock.advance(PURGE_LASTS / 2);
    for _ in 0..5 {
        newsroom.step_jobs().await;
    }
    assert_eq!(newsroom.read("cother").await, [event, story]);
    // SQS may delete these.
    assert_eq!(newsroom.read("cpurged").await, [event]);

    newsroom.outlast_purges().await;
    let mut got = newsroom.pull("cpurged").await;
    got.sort_unstable();
    assert_eq!(got, [story, event]);
}
