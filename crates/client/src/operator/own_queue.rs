//! The requests about a queue that its consumer may send, and an operator too.

use storybus_protocol::admin::{
    DeadLetter, DeadLetterOrder, Job, Queue, RedriveMembers, RedrivePreview, ReplayMembers, ReplayPreview,
};
use storybus_protocol::endpoint::{self, NoMembers};
use storybus_protocol::health::Health;
use storybus_protocol::push::PushAttempt;

use super::{Document, Operator, Pager};
use crate::connection::Connection;
use crate::error::Error;
use crate::raw_json::RawJson;

/// One consumer's queue, from [`Consumer::own_queue`](crate::Consumer::own_queue) or [`Operator::queue_of`].
///
/// ```no_run
/// # async fn run(consumer: storybus_client::Consumer) -> Result<(), storybus_client::Error> {
/// use storybus_client::protocol::admin::ReplayMembers;
///
/// let latest = ReplayMembers {
///     latest: Some(true),
///     ..Default::default()
/// };
/// consumer.own_queue().replay(&latest).await?; // the last snapshot of every story
/// # Ok(())
/// # }
/// ```
///
/// A consumer that asks itself has one unfinished job at a time. A second start is rejected with `job.limit`.
#[derive(Debug, Clone)]
pub struct OwnQueue {
    caller: Operator,
    /// The ids of the workspace and the consumer. The consumer's own connection has them already.
    place: Vec<String>,
}

impl Operator {
    /// The operations on a consumer's queue that the consumer can also call itself.
    #[must_use]
    pub fn queue_of(&self, workspace: &str, consumer: &str) -> OwnQueue {
        OwnQueue {
            caller: self.clone(),
            place: vec![workspace.to_owned(), consumer.to_owned()],
        }
    }
}

impl OwnQueue {
    pub(crate) fn new(connection: &Connection) -> Self {
        Self {
            caller: connection.below_consumer().into(),
            place: Vec::new(),
        }
    }

    fn ids<'a>(&'a self, message_id: Option<&'a str>) -> Vec<&'a str> {
        self.place.iter().map(String::as_str).chain(message_id).collect()
    }

    /// An operator finds a job below its workspace.
    fn job_ids<'a>(&'a self, job: &'a str) -> Vec<&'a str> {
        self.place
            .iter()
            .take(1)
            .map(String::as_str)
            .chain([job])
            .collect()
    }

    /// Reads how full the queue is.
    pub async fn counts(&self) -> Result<Document<Queue>, Error> {
        self.caller
            .call::<endpoint::QueueShow>(&self.ids(None), &(), &())
            .await
    }

    /// Reads the consumer's problems, with the evidence.
    pub async fn health(&self) -> Result<Document<Health>, Error> {
        self.caller
            .call::<endpoint::HealthGet>(&self.ids(None), &(), &())
            .await
    }

    /// Makes a message that the consumer has received and not settled a dead letter, which frees its story.
    pub async fn dead_letter_message(&self, message_id: &str) -> Result<Document<DeadLetterOrder>, Error> {
        self.caller
            .call::<endpoint::MessageDeadLetter>(&self.ids(Some(message_id)), &(), &NoMembers {})
            .await
    }

    /// Lists the dead letters with their envelopes, oldest first.
    pub fn dead_letters(&self) -> Pager<DeadLetter<RawJson>> {
        self.caller
            .pager::<endpoint::DeadLetterList, DeadLetter<_>>(&self.ids(None), &Default::default())
            .with_envelopes(|it| &mut it.envelope)
    }

    /// Counts what a redrive would find, and the outdated snapshots among it.
    pub async fn preview_redrive(
        &self,
        selection: &RedriveMembers,
    ) -> Result<Document<RedrivePreview>, Error> {
        self.caller
            .call::<endpoint::RedrivePreview>(&self.ids(None), &(), selection)
            .await
    }

    /// Counts what a replay would deliver, and names the stories that it would leave outdated.
    pub async fn preview_replay(&self, selection: &ReplayMembers) -> Result<Document<ReplayPreview>, Error> {
        self.caller
            .call::<endpoint::ReplayPreview>(&self.ids(None), &(), selection)
            .await
    }

    /// Starts a job that moves the selected dead letters back to the queue.
    pub async fn redrive(&self, selection: &RedriveMembers) -> Result<Document<Job>, Error> {
        self.caller
            .call::<endpoint::RedriveCreate>(&self.ids(None), &(), selection)
            .await
    }

    /// Starts a job that delivers the last snapshots, or archived messages. A consumer that asks itself gets
    /// none from before its creation.
    pub async fn replay(&self, selection: &ReplayMembers) -> Result<Document<Job>, Error> {
        self.caller
            .call::<endpoint::ReplayCreate>(&self.ids(None), &(), selection)
            .await
    }

    /// Lists the latest attempts to push to the consumer, or those at one message. The newest is first.
    pub fn push_attempts(&self, message_id: Option<&str>) -> Pager<PushAttempt> {
        let pager = self
            .caller
            .list::<endpoint::PushAttemptList, _>(&self.ids(None), &Default::default());
        match message_id {
            Some(id) => pager.filter("message_id", id),
            None => pager,
        }
    }

    /// Has a message whose push has failed sent again, whatever its back-off is.
    pub async fn retry_push(&self, message_id: &str) -> Result<(), Error> {
        self.caller
            .call::<endpoint::PushRetry>(&self.ids(Some(message_id)), &(), &NoMembers {})
            .await
            .map(drop)
    }

    /// Has a message whose push has failed moved to the dead letters, which frees its story.
    pub async fn dead_letter_push(&self, message_id: &str) -> Result<(), Error> {
        self.caller
            .call::<endpoint::PushDeadLetter>(&self.ids(Some(message_id)), &(), &NoMembers {})
            .await
            .map(drop)
    }

    /// Sends a signed test request to the consumer's endpoint. A failure of the endpoint is in the answer.
    pub async fn test_push(&self) -> Result<Document<PushAttempt>, Error> {
        self.caller
            .call::<endpoint::PushTest>(&self.ids(None), &(), &NoMembers {})
            .await
    }

    /// Reads a job's state and progress.
    pub async fn job(&self, job: &str) -> Result<Document<Job>, Error> {
        self.caller
            .call::<endpoint::JobGet>(&self.job_ids(job), &(), &())
            .await
    }

    /// Asks a job to end after its current step. A consumer can end only one that it has started.
    pub async fn cancel_job(&self, job: &str) -> Result<Document<Job>, Error> {
        self.caller
            .call::<endpoint::JobCancel>(&self.job_ids(job), &(), &())
            .await
    }
}
