//! The blocks that were read last.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use storybus_core::domain::archived::Archived;

use super::block::{Block, Placed};
use crate::error::Failure;
use crate::rows::Rows;

/// About what a head takes in memory.
const HEAD_BYTES: usize = 600;

/// A block that is decompressed.
struct Whole {
    block: Block,
    messages: Vec<Placed>,
}

impl Whole {
    /// With its own copy of the body, so that a slow consumer keeps no block in memory.
    fn message(&self, seq: i64) -> Option<Archived> {
        let index = self.messages.binary_search_by_key(&seq, |(seq, _)| *seq).ok()?;
        let Archived { head, body } = &self.messages[index].1;
        let (head, body) = (head.clone(), Bytes::copy_from_slice(body));
        Some(Archived { head, body })
    }
}

/// No id of a block is used twice, and a block changes only by an erasure, which makes it smaller.
pub(crate) struct BlockCache {
    /// The last one first.
    kept: Mutex<VecDeque<Arc<Whole>>>,
    most_bytes: usize,
}

impl Default for BlockCache {
    /// For reading in the order of publication.
    fn default() -> Self {
        Self::of(2 * 1024 * 1024)
    }
}

impl BlockCache {
    /// Each consumer with a backlog reads its own few blocks.
    pub(crate) fn for_receives() -> Self {
        Self::of(8 * 1024 * 1024)
    }

    fn of(most_bytes: usize) -> Self {
        let kept = Mutex::default();
        Self { kept, most_bytes }
    }

    /// A message that is at hand without a read. It may have been erased since.
    pub(crate) fn recent(&self, workspace: i64, seq: i64) -> Option<Archived> {
        let has =
            |block: &Block| block.workspace == workspace && (block.first_seq..=block.last_seq).contains(&seq);
        self.find(has)?.message(seq)
    }

    /// A message of a block.
    pub(super) fn message(
        &self,
        rows: &impl Rows,
        block: Block,
        seq: i64,
    ) -> Result<Option<Archived>, Failure> {
        if let Some(whole) = self.find(|kept| (kept.id, kept.bodies_bytes) == (block.id, block.bodies_bytes))
        {
            return Ok(whole.message(seq));
        }
        let messages = block.messages(rows)?;
        let (whole, mut bytes) = (Arc::new(Whole { block, messages }), 0);
        let mut kept = self.kept();
        kept.push_front(Arc::clone(&whole));
        kept.retain(|whole| {
            let fits = bytes < self.most_bytes;
            bytes +=
                whole.messages.len() * HEAD_BYTES + usize::try_from(whole.block.bodies_bytes).unwrap_or(0);
            fits
        });
        Ok(whole.message(seq))
    }

    fn find(&self, is_wanted: impl Fn(&Block) -> bool) -> Option<Arc<Whole>> {
        let mut kept = self.kept();
        let index = kept.iter().position(|whole| is_wanted(&whole.block))?;
        let whole = kept.remove(index)?;
        kept.push_front(Arc::clone(&whole));
        Some(whole)
    }

    fn kept(&self) -> MutexGuard<'_, VecDeque<Arc<Whole>>> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
