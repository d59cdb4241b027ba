//! One consumer's queue and jobs, as an operator reaches them or as the consumer itself does.

use std::ops::Deref;

use storybus_client::{Document, Named as _, OwnQueue};
use storybus_protocol::admin::{Consumer, Job, JobState};

use super::any_job::AnyJob;
use super::api::Api;
use super::findings::Commands;
use super::names::Resource as _;
use crate::exit::Failure;

/// How many of a workspace's newest jobs are searched for unfinished ones: one request.
const JOBS_SEARCHED: usize = 1000;

/// It dereferences to the queue's operations, which are the same for both.
pub(super) struct QueueAccess {
    queue: OwnQueue,
    id: String,
    /// The consumer's settings. Only an operator can read them.
    pub(super) settings: Option<Consumer>,
}

impl Deref for QueueAccess {
    type Target = OwnQueue;

    fn deref(&self) -> &OwnQueue {
        &self.queue
    }
}

impl Api {
    /// The queue of the consumer with this id or name. A consumer that runs the command need not name itself.
    pub(super) fn queue_of(&self, consumer: Option<&str>) -> Result<QueueAccess, Failure> {
        match (&self.consumer, consumer) {
            (Some(own), Some(named)) if named != own.client_id() => Err(Failure::unusable(format!(
                "a consumer reaches only its own queue, and not by name: give {}, or no consumer",
                own.client_id()
            ))),
            (Some(own), _) => Ok(QueueAccess {
                queue: own.own_queue(),
                id: own.client_id(),
                settings: None,
            }),
            (None, Some(named)) => {
                let consumer = self.named::<Consumer>(named)?.into_inner();
                Ok(QueueAccess {
                    queue: self.operator.queue_of(consumer.tenant.as_str(), consumer.id()),
                    id: consumer.id().to_owned(),
                    settings: Some(consumer),
                })
            }
            (None, None) => Err(Failure::unusable(
                "no consumer given: add its ID or name; storybus consumers list shows them",
            )),
        }
    }

    /// The jobs that still deliver into a queue. It serves only a warning, so it hides its failures.
    /// A consumer cannot list jobs, and the bus refuses it a second one of its own.
    pub(super) fn unfinished_jobs(&self, queue: &QueueAccess) -> Vec<Job> {
        let Some(consumer) = &queue.settings else {
            return Vec::new();
        };
        let newest = self.operator.jobs(consumer.tenant.as_str()).limit(JOBS_SEARCHED);
        let jobs = self.call(newest.all()).into_iter().flatten();
        jobs.map(Document::into_inner)
            .filter(|job| job.consumer == consumer.client_id && job.finished_at.is_none())
            .filter(|job| matches!(job.state, JobState::Queued | JobState::Running))
            .collect()
    }

    /// Reads a job, or with `cancel` asks it to end.
    pub(super) fn job(&self, id: &str, cancel: bool) -> Result<AnyJob, Failure> {
        match (self.consumer.as_ref().map(|own| own.own_queue()), cancel) {
            (Some(own), false) => AnyJob::from_answer(&self.call(own.job(id))?),
            (Some(own), true) => AnyJob::from_answer(&self.call(own.cancel_job(id))?),
            (None, false) => {
                AnyJob::from_answer(&self.call(self.operator.any_job(self.workspace_id()?, id))?)
            }
            (None, true) => {
                AnyJob::from_answer(&self.call(self.operator.cancel_any_job(self.workspace_id()?, id))?)
            }
        }
    }
}

impl QueueAccess {
    pub(super) fn id(&self) -> &str {
        &self.id
    }

    /// Writes the commands of the next steps for this consumer.
    pub(super) fn commands<'a>(&'a self, api: &'a Api) -> Commands<'a> {
        Commands {
            id: &self.id,
            carried: &api.carried,
            is_own: self.settings.is_none(),
        }
    }

    pub(super) fn label(&self) -> String {
        self.settings
            .as_ref()
            .map_or_else(|| self.id.clone(), Consumer::label)
    }
}
