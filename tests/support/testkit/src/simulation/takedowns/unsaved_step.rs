//! A job's step that delivers and is not saved, and a change that makes its next try deliver something else.
//! Events that are drawn one by one hardly ever meet like this.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{Either, select};
use storybus_core::domain::job::Job;
use storybus_core::ops::jobs::{RedriveMembers, ReplayMembers};
use storybus_protocol::rights::{CancelJob, Redeliver};

use super::{LONG_WAIT, Message, Newsroom, STORIES, TOPICS};
use crate::faulty::{Call, Fault, Plan};

const CONSUMER: &str = "c0";
const SECOND: Duration = Duration::from_secs(1);

impl<A: AsyncFn()> Newsroom<A> {
    pub(super) async fn around_an_unsaved_step(&mut self, has_weeks: bool) {
        for _ in 0..2 + self.choices.pick(8) {
            self.publish_any().await;
            let rejects = [0, 0, 2, 4][self.choices.pick(4)];
            self.handle(CONSUMER, 10, rejects).await;
            if self.choices.pick(2) == 0 {
                self.event(has_weeks).await;
            }
        }
        if self.choices.pick(3) > 0 {
            self.come_to_rest(&[CONSUMER.to_owned()]).await;
        }
        if self.choices.pick(3) == 0 {
            self.change_filter(CONSUMER).await;
        }
        self.clock.advance(SECOND);
        let Some(job) = self.start_any_job().await else {
            return;
        };
        self.clock.advance(10 * SECOND);
        let saved_deliveries = [0, 0, 1][self.choices.pick(3)];
        for delivery in 0..=saved_deliveries {
            self.step_until_a_delivery(&job, delivery == saved_deliveries)
                .await;
        }
        for _ in 0..=self.choices.pick(3) {
            self.clock.advance(2 * SECOND);
            match self.choices.pick(8) {
                0..=2 => self.change_filter(CONSUMER).await,
                3 | 4 => self.cancel(&job).await,
                5 => self.publish_any().await,
                6 => _ = self.handle(CONSUMER, 10, 0).await,
                _ => self.event(has_weeks).await,
            }
        }
        self.clock.advance(2 * SECOND);
    }

    /// A third of these publishes end after their record.
    async fn publish_any(&mut self) {
        let (story, topic) = (self.choices.pick(STORIES), self.choices.pick(5));
        let plan = match self.choices.pick(3) {
            0 => Plan::new().always(Call::Publish, Fault::StopBefore),
            _ => Plan::new(),
        };
        self.publish(story, TOPICS[[0, 0, 0, 1, 2][topic]], plan).await;
        self.clock.advance([SECOND, 40 * SECOND][self.choices.pick(2)]);
    }

    /// `None` if the bus refuses it.
    async fn start_any_job(&mut self) -> Option<Job> {
        let host = self.plain_bus().as_host();
        let jobs = host.queue("w1", CONSUMER, Redeliver).await.unwrap();
        let (mut replay, mut redrive) = (ReplayMembers::default(), RedriveMembers::default());
        let now = self.clock.now();
        match self.choices.pick(6) {
            0 | 1 => redrive.skip_outdated = Some(self.choices.pick(3) > 0),
            2 | 3 => replay.latest = Some(true),
            4 => {
                let number = 1 + self.choices.pick(self.sent.len());
                let chosen = Message::snapshot_of(0, number as u64).id;
                replay.message_ids = Some(vec![chosen.to_string()]);
            }
            _ => {
                replay.from = Some(now.minus(LONG_WAIT * 10).to_rfc3339());
                replay.to = Some(now.to_rfc3339());
            }
        }
        let job = match redrive.skip_outdated {
            Some(_) => jobs.redrive_start(&redrive).await.ok()?,
            None => jobs.replay_start(&replay).await.ok()?,
        };
        self.log.push(format!("{CONSUMER} has the job {:?}", job.work));
        Some(job)
    }

    /// Takes steps until one delivers, if one does soon. A publish may come between that step's reading and its delivery.
    async fn step_until_a_delivery(&mut self, job: &Job, is_unsaved: bool) {
        for _ in 0..4 {
            (self.archive)().await;
            let plan = Arc::new(Plan::new());
            let (delivery, saving) = (plan.hold(Call::Redeliver), plan.hold(Call::JobUpdate));
            let (bus, delivered) = (self.bus(&plan), plan.hold_answer(Call::Redeliver));
            let mut step = pin!(bus.job_step(&job.id));
            let next_write = select(Box::pin(delivery.reached()), Box::pin(saving.reached()));
            match select(&mut step, next_write).await {
                Either::Left(_) => return,
                Either::Right((Either::Right(_), _)) => {
                    saving.release();
                    step.await.unwrap();
                    self.clock.advance(10 * SECOND);
                }
                Either::Right((Either::Left(_), _)) => {
                    if self.choices.pick(3) == 0 {
                        self.publish_any().await;
                    }
                    delivery.release();
                    let end = match (is_unsaved, self.choices.pick(2)) {
                        (true, 0) => {
                            select(step, pin!(delivered.reached())).await;
                            "ends at once"
                        }
                        (true, _) => {
                            delivered.release();
                            select(step, pin!(saving.reached())).await;
                            "ends before it is saved"
                        }
                        (false, _) => {
                            delivered.release();
                            saving.release();
                            step.await.unwrap();
                            "is saved"
                        }
                    };
                    self.log.push(format!("a step delivers, and {end}"));
                    return;
                }
            }
        }
    }

    async fn cancel(&mut self, job: &Job) {
        let host = self.plain_bus().as_host();
        let jobs = host.workspace("w1", CancelJob).await.unwrap();
        if jobs.job_cancel(job.id.as_str().parse()).await.is_ok() {
            self.log.push("the job is cancelled".to_owned());
        }
    }
}
