//! What a message contains, and how it differs from another one.

use storybus_core::domain::archived::Archived;
use storybus_core::domain::connection::Workspace;
use storybus_core::domain::refusal::Refusal;
use storybus_core::ops::lookup::message_not_found;
use storybus_json::Document;
use storybus_protocol::admin::Difference;
use storybus_protocol::id::{MessageId, Parsed};

use crate::reader::Reader;

/// The difference between the payloads of two messages.
pub(super) fn difference(before: &Archived, after: &Archived) -> Option<Difference> {
    let (before, after) = (
        Document::parse(&before.body).ok()?,
        Document::parse(&after.body).ok()?,
    );
    Some(storybus_som::story::difference(
        before.root().get("payload")?,
        after.root().get("payload")?,
    ))
}

impl Reader {
    /// A message from the archive, with the producer's bytes.
    ///
    /// # Errors
    ///
    /// `404 message.not_found`.
    pub(crate) async fn message_get(
        &self,
        tenant: &Workspace,
        message_id: Parsed<MessageId>,
    ) -> Result<Archived, Refusal> {
        let message_id = message_id.map_err(|_| message_not_found())?;
        self.message_find(&tenant.id, message_id)
            .await?
            .ok_or_else(message_not_found)
    }

    /// What changed from the payload of one message to that of another.
    ///
    /// # Errors
    ///
    /// `404 message.not_found`.
    pub(crate) async fn message_difference(
        &self,
        tenant: &Workspace,
        before: Parsed<MessageId>,
        after: Parsed<MessageId>,
    ) -> Result<Difference, Refusal> {
        let (before, after) = (
            self.message_get(tenant, before).await?,
            self.message_get(tenant, after).await?,
        );
        difference(&before, &after).ok_or_else(Refusal::internal)
    }
}
