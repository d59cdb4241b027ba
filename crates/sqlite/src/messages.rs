//! Reads messages by their position, from rows, copies of snapshots and blocks.

use storybus_core::domain::archived::Archived;

use crate::error::Failure;
use crate::reader::View;
use crate::rows::{Rows, head_columns, read_archived};
use crate::{archive, snapshot_copy};

/// The message at a place of a workspace, whole.
pub(crate) fn load(view: &View<'_>, workspace: i64, seq: i64) -> Result<Option<Archived>, Failure> {
    let row = view.find(
        concat!(
            "SELECT ",
            head_columns!(),
            ", body FROM message WHERE seq = ?1 AND workspace = ?2"
        ),
        [seq, workspace],
        read_archived,
    )?;
    match row {
        Some((_, message)) => Ok(Some(message)),
        None => match snapshot_copy::load(view, workspace, seq)? {
            Some(copy) => Ok(Some(copy)),
            None => archive::load(view, workspace, seq),
        },
    }
}

/// Whether there is a message at a place of a workspace.
pub(crate) fn exists(rows: &impl Rows, workspace: i64, seq: i64) -> Result<bool, Failure> {
    let found = rows.find(
        "SELECT 1 FROM message WHERE seq = ?1 AND workspace = ?2
         UNION ALL SELECT 1 FROM snapshot_copy WHERE seq = ?1 AND workspace = ?2",
        [seq, workspace],
        |_| Ok(()),
    )?;
    Ok(found.is_some() || archive::exists(rows, workspace, seq)?)
}
