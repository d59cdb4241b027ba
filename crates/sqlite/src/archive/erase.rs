//! Takes a story's messages out of blocks.

use storybus_core::ports::eraser::ErasureScope;
use storybus_protocol::id::MessageId;

use super::block::{Block, NewBlock};
use super::index::{self, Kind, hash};
use crate::error::Failure;
use crate::reader::View;
use crate::tx::Tx;

/// The ids of the blocks from `from` on that may hold messages of the story, in order.
pub(crate) fn candidates(
    view: &View<'_>,
    workspace: i64,
    scope: &ErasureScope,
    from: i64,
) -> Result<Vec<i64>, Failure> {
    let correlations = scope.correlations.iter();
    let mut keys: Vec<_> = correlations
        .map(|id| hash(Kind::Correlation, workspace, id.as_bytes()))
        .collect();
    keys.push(hash(Kind::Story, workspace, &scope.story.digest));
    index::blocks(view, workspace, &keys, from)
}

/// Writes a block again without the story's messages, and returns these.
pub(crate) fn from_block(
    tx: &Tx<'_>,
    workspace: i64,
    id: i64,
    scope: &ErasureScope,
) -> Result<Vec<(i64, MessageId)>, Failure> {
    let Some(block) = Block::find(tx, "WHERE id = ?1 AND workspace = ?2", [id, workspace])? else {
        return Ok(Vec::new());
    };
    let messages = block.messages(tx)?.into_iter();
    let (erased, kept): (Vec<_>, Vec<_>) =
        messages.partition(|(_, it)| scope.covers(&it.head.attributes, &it.head.about));
    if erased.is_empty() {
        return Ok(Vec::new());
    }
    let mut rest = NewBlock::default();
    kept.iter().for_each(|(seq, message)| rest.add(*seq, message));
    tx.execute("DELETE FROM archive_block WHERE id = ?1", [id])?;
    rest.insert(tx, workspace, Some(id))?;
    for (seq, _) in &erased {
        tx.execute("INSERT OR IGNORE INTO erased_message (seq) VALUES (?1)", [seq])?;
    }
    Ok(erased
        .into_iter()
        .map(|(seq, it)| (seq, it.head.message_id))
        .collect())
}
