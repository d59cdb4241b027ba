//! The operators' requests that a consumer may send about itself.

use http::Method;
use serde_json::value::RawValue;
use storybus_protocol::admin::{
    DeadLetter, DeadLetterOrder, Job, Queue, RedriveMembers, RedrivePreview, ReplayMembers, ReplayPreview,
};
use storybus_protocol::health::Health;
use storybus_protocol::push::PushAttempt;

use super::queues::DEAD_LETTERS;
use super::{Document, GATEWAY, NO_MEMBERS, Operator, Pager, read, write};
use crate::connection::Connection;
use crate::error::Error;
use crate::text::percent_encoded;

/// A consumer's own queue, from [`Consumer::own_queue`](crate::Consumer::own_queue).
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
/// A consumer has one unfinished job at a time. A second start is rejected with `job.limit`.
#[derive(Debug, Clone)]
pub struct OwnQueue(Operator);

impl OwnQueue {
    pub(crate) fn new(connection: &Connection) -> Self {
        Self(connection.below_consumer().into())
    }

    /// Reads how full the queue is.
    pub async fn counts(&self) -> Result<Document<Queue>, Error> {
        self.0.get("queue").await
    }

    /// Reads the consumer's problems, with the evidence.
    pub async fn health(&self) -> Result<Document<Health>, Error> {
        self.0.get("health").await
    }

    /// Makes a message that the consumer has received and not settled a dead letter, which frees its story.
    pub async fn dead_letter_message(&self, message_id: &str) -> Result<Document<DeadLetterOrder>, Error> {
        let path = format!("messages/{}/dead-letter", percent_encoded(message_id));
        read(&self.0.send_repeatable(Method::POST, &path, NO_MEMBERS).await?)
    }

    /// Lists the dead letters with their envelopes, oldest first.
    pub fn dead_letters(&self) -> Pager<DeadLetter<Box<RawValue>>> {
        self.0.pager("dead-letters".to_owned(), DEAD_LETTERS)
    }

    /// Counts what a redrive would find, and the outdated snapshots among it.
    pub async fn preview_redrive(
        &self,
        selection: &RedriveMembers,
    ) -> Result<Document<RedrivePreview>, Error> {
        read(
            &self
                .0
                .send_repeatable(Method::POST, "redrive-previews", &write(selection)?)
                .await?,
        )
    }

    /// Counts what a replay would deliver, and names the stories that it would leave outdated.
    pub async fn preview_replay(&self, selection: &ReplayMembers) -> Result<Document<ReplayPreview>, Error> {
        let body = write(selection)?;
        read(
            &self
                .0
                .send_repeatable(Method::POST, "replay-previews", &body)
                .await?,
        )
    }

    /// Starts a job that moves the selected dead letters back to the queue.
    pub async fn redrive(&self, selection: &RedriveMembers) -> Result<Document<Job>, Error> {
        self.0.post("redrives", selection).await
    }

    /// Starts a job that delivers the last snapshots, or messages since the consumer's creation.
    pub async fn replay(&self, selection: &ReplayMembers) -> Result<Document<Job>, Error> {
        self.0.post("replays", selection).await
    }

    /// Lists the latest attempts to push to the consumer, or those at one message. The newest is first.
    pub fn push_attempts(&self, message_id: Option<&str>) -> Pager<PushAttempt> {
        self.0.attempts_at("push-attempts".to_owned(), message_id)
    }

    /// Has a message whose push has failed sent again, whatever its back-off is.
    pub async fn retry_push(&self, message_id: &str) -> Result<(), Error> {
        self.0
            .order(&format!("pushes/{}/retry", percent_encoded(message_id)))
            .await
    }

    /// Has a message whose push has failed moved to the dead letters, which frees its story.
    pub async fn dead_letter_push(&self, message_id: &str) -> Result<(), Error> {
        self.0
            .order(&format!("pushes/{}/dead-letter", percent_encoded(message_id)))
            .await
    }

    /// Sends a signed test request to the consumer's endpoint. A failure of the endpoint is in the answer.
    pub async fn test_push(&self) -> Result<Document<PushAttempt>, Error> {
        self.0.post_empty("push-tests", GATEWAY).await
    }

    /// Reads a job's state and progress.
    pub async fn job(&self, job: &str) -> Result<Document<Job>, Error> {
        self.0.get(&format!("jobs/{}", percent_encoded(job))).await
    }

    /// Asks a job that the consumer has started to end after its current step.
    pub async fn cancel_job(&self, job: &str) -> Result<Document<Job>, Error> {
        let path = format!("jobs/{}", percent_encoded(job));
        read(&self.0.send_repeatable(Method::DELETE, &path, b"").await?)
    }
}
