//! What a producer may ask about its own messages.

use storybus_protocol::admin::Activity;
use storybus_protocol::answer::MessageStatus;
use storybus_protocol::endpoint::{self};

use super::{Document, Operator, Pager};
use crate::connection::Connection;
use crate::error::Error;

/// A producer's own messages, from [`Producer::own_messages`](crate::Producer::own_messages).
#[derive(Debug, Clone)]
pub struct OwnMessages(Operator);

impl OwnMessages {
    pub(crate) fn new(connection: &Connection) -> Self {
        Self(connection.below_workspace().into())
    }

    /// Lists the producer's accepted and rejected publishes, newest first.
    pub fn activity(&self) -> Pager<Activity> {
        self.0.list::<endpoint::ActivityList, _>(&[], &Default::default())
    }

    /// Reads what became of a message of the last 7 days.
    pub async fn status(&self, message_id: &str) -> Result<Document<MessageStatus>, Error> {
        self.0
            .get(&format!("messages/{}", crate::text::percent_encoded(message_id)))
            .await
    }
}
