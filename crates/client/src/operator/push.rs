//! A consumer's push endpoint: its signing secrets, its attempts, and the messages that wait for it.

use storybus_protocol::endpoint::{self, NoMembers};
use storybus_protocol::push::{PushAttempt, PushSecret};

use super::{Document, Operator, Pager};
use crate::error::Error;

/// Push delivery.
impl Operator {
    /// Lists the secrets that sign a consumer's webhooks.
    pub fn push_secrets(&self, workspace: &str, consumer: &str) -> Pager<PushSecret> {
        self.list::<endpoint::PushSecretList, _>(&[workspace, consumer], &())
    }

    /// Creates another secret that signs a consumer's webhooks.
    pub async fn create_push_secret(
        &self,
        workspace: &str,
        consumer: &str,
    ) -> Result<Document<PushSecret>, Error> {
        self.call::<endpoint::PushSecretCreate>(&[workspace, consumer], &(), &NoMembers {})
            .await
    }

    /// Stops signing a consumer's webhooks with the secret that has this id.
    pub async fn delete_push_secret(
        &self,
        workspace: &str,
        consumer: &str,
        secret_id: &str,
    ) -> Result<(), Error> {
        self.call::<endpoint::PushSecretDelete>(&[workspace, consumer, secret_id], &(), &())
            .await
            .map(drop)
    }

    /// Lists the latest attempts to push to a consumer, or those at one message. The newest is first.
    pub fn push_attempts(
        &self,
        workspace: &str,
        consumer: &str,
        message_id: Option<&str>,
    ) -> Pager<PushAttempt> {
        self.queue_of(workspace, consumer).push_attempts(message_id)
    }

    /// Has a message whose push has failed sent again, whatever its back-off is.
    pub async fn retry_push(&self, workspace: &str, consumer: &str, message_id: &str) -> Result<(), Error> {
        self.queue_of(workspace, consumer).retry_push(message_id).await
    }

    /// Has a message whose push has failed moved to the dead letters, which frees its story.
    pub async fn dead_letter_push(
        &self,
        workspace: &str,
        consumer: &str,
        message_id: &str,
    ) -> Result<(), Error> {
        self.queue_of(workspace, consumer)
            .dead_letter_push(message_id)
            .await
    }

    /// Sends a signed test request to a consumer's endpoint. A failure of the endpoint is in the answer.
    pub async fn test_push(&self, workspace: &str, consumer: &str) -> Result<Document<PushAttempt>, Error> {
        self.queue_of(workspace, consumer).test_push().await
    }
}
