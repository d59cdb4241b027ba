//! A consumer's push endpoint: its signing secrets, its attempts, and the messages that wait for it.

use http::Method;
use storybus_protocol::push::{PushAttempt, PushSecret};

use super::clients::SECRETS;
use super::pager::Paging;
use super::{Document, GATEWAY, Operator, Pager, in_consumer};
use crate::error::Error;

const ATTEMPTS: Paging = Paging::after("attempts").without_size();

/// Push delivery.
impl Operator {
    /// Lists the secrets that sign a consumer's webhooks.
    pub fn push_secrets(&self, workspace: &str, consumer: &str) -> Pager<PushSecret> {
        self.pager(in_consumer(workspace, consumer, &["push-secrets"]), SECRETS)
    }

    /// Creates another secret that signs a consumer's webhooks.
    pub async fn create_push_secret(
        &self,
        workspace: &str,
        consumer: &str,
    ) -> Result<Document<PushSecret>, Error> {
        self.post_empty(&in_consumer(workspace, consumer, &["push-secrets"]), GATEWAY)
            .await
    }

    /// Stops signing a consumer's webhooks with the secret that has this id.
    pub async fn delete_push_secret(
        &self,
        workspace: &str,
        consumer: &str,
        secret_id: &str,
    ) -> Result<(), Error> {
        self.delete(&in_consumer(workspace, consumer, &["push-secrets", secret_id]))
            .await
    }

    /// Lists the latest attempts to push to a consumer, or those at one message. The newest is first.
    pub fn push_attempts(
        &self,
        workspace: &str,
        consumer: &str,
        message_id: Option<&str>,
    ) -> Pager<PushAttempt> {
        self.attempts_at(in_consumer(workspace, consumer, &["push-attempts"]), message_id)
    }

    pub(super) fn attempts_at(&self, path: String, message_id: Option<&str>) -> Pager<PushAttempt> {
        let pager = self.pager(path, ATTEMPTS);
        match message_id {
            Some(id) => pager.filter("message_id", id),
            None => pager,
        }
    }

    /// Has a message whose push has failed sent again, whatever its back-off is.
    pub async fn retry_push(&self, workspace: &str, consumer: &str, message_id: &str) -> Result<(), Error> {
        let path = in_consumer(workspace, consumer, &["pushes", message_id, "retry"]);
        self.order(&path).await
    }

    /// Has a message whose push has failed moved to the dead letters, which frees its story.
    pub async fn dead_letter_push(
        &self,
        workspace: &str,
        consumer: &str,
        message_id: &str,
    ) -> Result<(), Error> {
        let path = in_consumer(workspace, consumer, &["pushes", message_id, "dead-letter"]);
        self.order(&path).await
    }

    pub(super) async fn order(&self, path: &str) -> Result<(), Error> {
        self.send_repeatable(Method::POST, path, b"{}").await.map(drop)
    }

    /// Sends a signed test request to a consumer's endpoint. A failure of the endpoint is in the answer.
    pub async fn test_push(&self, workspace: &str, consumer: &str) -> Result<Document<PushAttempt>, Error> {
        self.post_empty(&in_consumer(workspace, consumer, &["push-tests"]), GATEWAY)
            .await
    }
}
