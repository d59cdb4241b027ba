//! Publishes the bus's own kill of an erased story.

use std::sync::OnceLock;

use storybus_json::Document;
use storybus_protocol::id::WorkspaceId;

use super::check::Message;
use crate::bus::Bus;
use crate::domain::kill_notice::KillNotice;
use crate::domain::message::About;
use crate::domain::record::{ContentHash, RecordKey};
use crate::ports::StoreError;

impl Bus {
    /// Publishes a kill by the protocol of every message, so the call can be repeated.
    pub(crate) async fn publish_kill(
        &self,
        workspace: &WorkspaceId,
        story_id: &str,
        notice: &KillNotice,
    ) -> Result<(), StoreError> {
        let invalid = || StoreError::Internal {
            reason: "the kill is not a valid message".to_owned(),
        };
        let (body, attributes) = notice.message(story_id).ok_or_else(invalid)?;
        let document = Document::parse(&body).map_err(|_| invalid())?;
        let message_id = notice.message_id.to_string();
        let message = Message {
            key: RecordKey {
                workspace: workspace.clone(),
                message_id: notice.message_id,
            },
            correlation_id: notice.correlation_id,
            content_hash: ContentHash(document.root().content_hash()),
            about: About::of_message(&body, &attributes),
            attributes,
            message_id: &message_id,
            tolerated: Vec::new(),
            // The tombstone refuses snapshots, so the ledger records the kill like an event.
            snapshot: None,
            body: body.clone(),
            expired_head: OnceLock::new(),
        };
        let deadline = self.ports.clock.now().plus(self.settings.publish_limit);
        let published = self.commit(&message, deadline).await;
        published.map(drop).map_err(|refusal| {
            let rules: Vec<_> = refusal.violations.iter().map(|it| &*it.rule).collect();
            StoreError::Unavailable {
                reason: format!("the kill is not published yet: {}", rules.join(", ")),
            }
        })
    }
}
