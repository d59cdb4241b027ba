//! What the archiver remembers of a story's copies from one batch to the next.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use storybus_core::ports::StoreError;
use storybus_core::ports::queues::RETENTION;
use storybus_protocol::id::{ConnectionId, WorkspaceId};

use crate::clients::Aws;
use crate::dynamodb::item::{Attributes as _, expiry, json};
use crate::dynamodb::keys;
use crate::dynamodb::writes::Action;
use crate::pace;

/// The consumers whose copies of one story are not finished. A story usually has none.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Note(pub(super) BTreeMap<ConnectionId, Entry>);

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Entry {
    /// The newest matching snapshot that is not copied yet, after a kill that it does not replace.
    pub(super) withheld: Vec<Withheld>,
    /// The SQS sequence number of the last copy, if a newer snapshot may be ahead of it in the queue.
    pub(super) last_sent: Option<u128>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Withheld {
    /// Its place in the archive. The note has no text of the story, so an erasure can ignore it.
    pub(super) place: String,
    pub(super) is_takedown: bool,
}

impl Note {
    pub(super) async fn load(
        aws: &Aws,
        workspace: &WorkspaceId,
        story: &[u8; 16],
    ) -> Result<Self, StoreError> {
        let item = aws.item_of(&aws.config.archive_table, keys::copies(workspace, story));
        let note = item.await?.map(|item| item.need_json("doc"));
        Ok(note.transpose()?.unwrap_or_default())
    }

    /// An empty note is written too, so that the archiver needs no right to delete items.
    pub(super) async fn save(
        &self,
        aws: &Aws,
        workspace: &WorkspaceId,
        story: &[u8; 16],
    ) -> Result<(), StoreError> {
        let mut item = keys::copies(workspace, story);
        item.insert("doc".to_owned(), json(self)?);
        item.insert(
            "expires_at".to_owned(),
            expiry(pace::now_millis().plus(RETENTION)),
        );
        let written = aws.write_one(&aws.config.archive_table, Action::put(item));
        written.await.map(drop)
    }
}
