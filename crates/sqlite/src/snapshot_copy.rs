//! Copies of the snapshots that were their story's last when they left the table `message`.

use bytes::Bytes;
use rusqlite::Statement;
use storybus_core::domain::archived::{Archived, Head};
use storybus_core::domain::message::MAX_BODY;

use crate::error::Failure;
use crate::rows::{self, Rows, head_columns, read_archived};
use crate::zstd_context;

/// The statement of [`SnapshotCopy::insert`].
pub(crate) const INSERT: &str = rows::insert_message!("snapshot_copy");

/// A copy to be written.
pub(crate) struct SnapshotCopy {
    place: (i64, i64),
    head: Head,
    body: Vec<u8>,
}

impl SnapshotCopy {
    /// The copy of a message, if it is its story's last snapshot.
    pub(crate) fn of(
        rows: &impl Rows,
        workspace: i64,
        seq: i64,
        message: &Archived,
    ) -> Result<Option<Self>, Failure> {
        let head = &message.head;
        let sql = "SELECT 1 FROM snapshot WHERE workspace = ?1 AND story = ?2 AND message = ?3";
        if !head.attributes.is_snapshot()
            || rows
                .find(sql, (workspace, head.about.story, seq), |_| Ok(()))?
                .is_none()
        {
            return Ok(None);
        }
        let body = zstd_context::compress(&message.body);
        Ok(Some(Self {
            place: (workspace, seq),
            head: head.clone(),
            body: body.map_err(|error| Failure::Stored(format!("compression failed: {error}")))?,
        }))
    }

    pub(crate) fn insert(&self, statement: &mut Statement<'_>) -> Result<(), Failure> {
        let head = &self.head;
        let published = (head.message_id, head.published_at);
        Ok(rows::write_message(
            statement,
            self.place,
            published,
            (&head.attributes, &head.about),
            &self.body,
        )?)
    }
}

/// The copy of the message at a position.
pub(crate) fn load(rows: &impl Rows, workspace: i64, seq: i64) -> Result<Option<Archived>, Failure> {
    let sql = concat!(
        "SELECT ",
        head_columns!(),
        ", body FROM snapshot_copy WHERE seq = ?1 AND workspace = ?2"
    );
    let Some((_, mut message)) = rows.find(sql, [seq, workspace], read_archived)? else {
        return Ok(None);
    };
    let damaged = |error| {
        Failure::Stored(format!(
            "the copy of snapshot {seq} is damaged: {error}; restore a backup"
        ))
    };
    message.body = Bytes::from(zstd_context::decompress(&message.body, MAX_BODY).map_err(damaged)?);
    Ok(Some(message))
}
