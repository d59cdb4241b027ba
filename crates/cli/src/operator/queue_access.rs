//! One consumer's queue and jobs, as an operator reaches them or as the consumer itself does.

use serde_json::value::RawValue;
use storybus_client::{Document, Error, Named as _, Operator, OwnQueue, Pager};
use storybus_protocol::admin::{
    Consumer, DeadLetter, DeadLetterOrder, Job, JobState, RedriveMembers, RedrivePreview, ReplayMembers,
};
use storybus_protocol::health::Health;

use super::any_job::AnyJob;
use super::api::Api;
use super::findings::Commands;
use super::names::Resource as _;
use crate::exit::Failure;

/// How many of a workspace's newest jobs are searched for unfinished ones: one request.
const JOBS_SEARCHED: usize = 1000;

pub(super) enum QueueAccess<'a> {
    Operator(&'a Operator, Box<Consumer>),
    Own(Box<OwnQueue>, String),
}

impl Api {
    /// The queue of the consumer with this id or name. A consumer that runs the command need not name itself.
    pub(super) fn queue_of(&self, consumer: Option<&str>) -> Result<QueueAccess<'_>, Failure> {
        match (&self.consumer, consumer) {
            (Some(own), Some(named)) if named != own.client_id() => Err(Failure::unusable(format!(
                "a consumer reaches only its own queue, and not by name: give {}, or no consumer",
                own.client_id()
            ))),
            (Some(own), _) => Ok(QueueAccess::Own(Box::new(own.own_queue()), own.client_id())),
            (None, Some(named)) => Ok(QueueAccess::Operator(
                &self.operator,
                Box::new(self.named::<Consumer>(named)?.into_inner()),
            )),
            (None, None) => Err(Failure::unusable(
                "no consumer given: add its ID or name; storybus consumers list shows them",
            )),
        }
    }

    /// The jobs that still deliver into a queue. It serves only a warning, so it hides its failures.
    /// A consumer cannot list jobs, and the bus refuses it a second one of its own.
    pub(super) fn unfinished_jobs(&self, queue: &QueueAccess<'_>) -> Vec<Job> {
        let QueueAccess::Operator(operator, consumer) = queue else {
            return Vec::new();
        };
        let newest = operator.jobs(consumer.tenant.as_str()).limit(JOBS_SEARCHED);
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

impl QueueAccess<'_> {
    pub(super) fn id(&self) -> &str {
        match self {
            Self::Operator(_, consumer) => consumer.id(),
            Self::Own(_, id) => id,
        }
    }

    /// Writes the commands of the next steps for this consumer.
    pub(super) fn commands<'a>(&'a self, api: &'a Api) -> Commands<'a> {
        Commands {
            id: self.id(),
            carried: &api.carried,
            is_own: matches!(self, Self::Own(..)),
        }
    }

    pub(super) fn label(&self) -> String {
        match self {
            Self::Operator(_, consumer) => consumer.label(),
            Self::Own(_, id) => id.clone(),
        }
    }

    pub(super) fn dead_letters(&self) -> Pager<DeadLetter<Box<RawValue>>> {
        match self {
            Self::Operator(operator, it) => operator.dead_letters(it.tenant.as_str(), it.id()),
            Self::Own(own, _) => own.dead_letters(),
        }
    }

    pub(super) async fn health(&self) -> Result<Document<Health>, Error> {
        match self {
            Self::Operator(operator, it) => operator.health(it.tenant.as_str(), it.id()).await,
            Self::Own(own, _) => own.health().await,
        }
    }

    pub(super) async fn dead_letter_message(&self, id: &str) -> Result<Document<DeadLetterOrder>, Error> {
        match self {
            Self::Operator(operator, it) => {
                operator
                    .dead_letter_message(it.tenant.as_str(), it.id(), id)
                    .await
            }
            Self::Own(own, _) => own.dead_letter_message(id).await,
        }
    }

    pub(super) async fn preview_redrive(
        &self,
        selection: &RedriveMembers,
    ) -> Result<Document<RedrivePreview>, Error> {
        match self {
            Self::Operator(operator, it) => {
                operator
                    .preview_redrive(it.tenant.as_str(), it.id(), selection)
                    .await
            }
            Self::Own(own, _) => own.preview_redrive(selection).await,
        }
    }

    pub(super) async fn redrive(&self, selection: &RedriveMembers) -> Result<Document<Job>, Error> {
        match self {
            Self::Operator(operator, it) => operator.redrive(it.tenant.as_str(), it.id(), selection).await,
            Self::Own(own, _) => own.redrive(selection).await,
        }
    }

    pub(super) async fn replay(&self, selection: &ReplayMembers) -> Result<Document<Job>, Error> {
        match self {
            Self::Operator(operator, it) => operator.replay(it.tenant.as_str(), it.id(), selection).await,
            Self::Own(own, _) => own.replay(selection).await,
        }
    }
}
