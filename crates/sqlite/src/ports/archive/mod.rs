//! The archive: published messages, kept for the retention time.
//!
//! Messages lie in **blocks**: up to 64 messages of one workspace, as two compressed parts. One part has the heads, the
//! other the bodies, so that lists read no bodies. A large batch goes straight into blocks ([`append`]). A small one
//! becomes rows of `message`, and a background thread ([`compact`]) moves older rows into blocks. One transaction writes a
//! block and deletes its rows, so a snapshot of the database has each message exactly once.
//!
//! The position of a message is its `seq`. Positions and times are found through the small indexes
//! of the blocks, message ids and stories through sorted runs ([`index`]). Expired messages are
//! deleted block by block ([`retention`]), and SQLite uses the free pages again.
//!
//! Rejected: bodies in separate files, because backup, full disk and crash would need a second
//! solution each; an index row for each id, because it writes a random page for each message and
//! takes half of the archive's space.

pub(crate) mod append;
mod block;
pub(crate) mod cache;
mod compact;
mod copies;
pub(crate) mod erase;
mod fill;
mod heads;
mod holders;
mod index;
pub(crate) mod limits;
mod lookup;
mod read;
pub(crate) mod retention;
pub(crate) mod rewind;
pub(crate) mod salvage;
pub(crate) mod setting;
mod verify;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use storybus_core::domain::archived::{Archived, Head, Order, Part, Position, Selection, TimeRange};
use storybus_core::domain::time::Millis;
use storybus_core::ports::archive::{HeadQuery, PartLimits};
use storybus_core::ports::{Archive, StoreError};
use storybus_protocol::id::{MessageId, WorkspaceId};

use self::block::{Block, NewBlock};
pub(crate) use self::compact::{Compactor, channel};
pub(crate) use self::fill::{fill_checksums, fill_snapshots};
pub use self::limits::ArchiveLimits;
pub(crate) use self::retention::{Retention, RetentionPolicy, is_referred_to};
pub(crate) use self::verify::verify;
use crate::error::Failure;
use crate::inner::Inner;
use crate::reader::View;
use crate::rows::{self, Rows};

/// [`Archive`] on SQLite. The position of a message is its number in the order of publication.
#[derive(Clone)]
pub struct SqliteArchive {
    inner: Arc<Inner>,
    retention: Duration,
}

impl SqliteArchive {
    pub(crate) fn new(inner: Arc<Inner>, retention: Duration) -> Self {
        Self { inner, retention }
    }

    /// Adds messages as one block, as if they had been published, for measurements and tests.
    /// Assigns their positions; their times must not go back.
    #[doc(hidden)]
    pub async fn add(&self, workspace: &WorkspaceId, messages: Vec<Archived>) -> Result<(), StoreError> {
        let workspace = self.inner.number(workspace).await?;
        let add = self.inner.writer.call(move |tx| {
            let mut block = NewBlock::default();
            messages
                .iter()
                .for_each(|message| block.add(tx.next_position(), message));
            block.insert(tx, workspace, None)
        });
        add.await
    }

    /// Looks into the archive of a workspace that has one, in one snapshot.
    async fn look<R: Default + Send + 'static>(
        &self,
        workspace: &WorkspaceId,
        work: impl FnOnce(&Look<'_>) -> Result<R, Failure> + Send + 'static,
    ) -> Result<R, StoreError> {
        let workspace = workspace.clone();
        self.inner
            .history
            .call(move |view| match view.known_number(&workspace)? {
                Some(workspace) => work(&Look { view, workspace }),
                None => Ok(R::default()),
            })
            .await
    }
}

/// A look into one workspace's archive.
struct Look<'a> {
    view: &'a View<'a>,
    workspace: i64,
}

/// The number of a place that must be behind or before others; of none, the default.
fn place(position: Option<&Position>, none: i64) -> Result<i64, StoreError> {
    position.map_or(Ok(none), |position| {
        rows::place(position).ok_or_else(|| StoreError::Internal {
            reason: "not a place in the archive".to_owned(),
        })
    })
}

#[async_trait]
impl Archive for SqliteArchive {
    fn retention(&self) -> Duration {
        self.retention
    }

    async fn deleted_until(&self, workspace: &WorkspaceId) -> Result<Option<Millis>, StoreError> {
        self.look(workspace, |look| look.deleted_until()).await
    }

    async fn read(
        &self,
        workspace: &WorkspaceId,
        range: TimeRange,
        after: Option<&Position>,
        selection: &Selection,
        limits: PartLimits,
    ) -> Result<Part, StoreError> {
        let after = place(after, -1)?;
        let selection = selection.clone();
        let expired = rows::before(self.inner.clock.now(), self.retention);
        let part = self
            .look(workspace, move |look| {
                look.read(range, after, &selection, limits, expired).map(Some)
            })
            .await?;
        Ok(part.unwrap_or_else(|| Part::empty(true)))
    }

    async fn find(&self, workspace: &WorkspaceId, message_id: MessageId) -> Result<Vec<Head>, StoreError> {
        self.look(workspace, move |look| look.find(message_id)).await
    }

    async fn heads(
        &self,
        workspace: &WorkspaceId,
        query: HeadQuery,
        limit: usize,
    ) -> Result<Vec<Head>, StoreError> {
        let start = match &query {
            HeadQuery::Story(_, _, Order::OldestFirst, after) => place(after.as_ref(), -1)?,
            HeadQuery::Story(.., before) | HeadQuery::Newest(before) => place(before.as_ref(), i64::MAX)?,
            HeadQuery::Range(..) => 0,
        };
        self.look(workspace, move |look| match query {
            HeadQuery::Story(story, id, Order::OldestFirst, _) => look.about(story, id, start, limit),
            HeadQuery::Story(story, id, Order::NewestFirst, _) => look.latest_about(story, id, start, limit),
            HeadQuery::Newest(_) => look.latest(start, limit),
            HeadQuery::Range(range, order) => look.between(range, order, limit),
        })
        .await
    }

    async fn get(
        &self,
        workspace: &WorkspaceId,
        position: &Position,
    ) -> Result<Option<Archived>, StoreError> {
        let seq = place(Some(position), -1)?;
        self.look(workspace, move |look| look.get(seq)).await
    }

    fn is_position(&self, position: &Position) -> bool {
        rows::place(position).is_some()
    }
}

/// The block that holds a place.
fn block_of(rows: &impl Rows, workspace: i64, seq: i64) -> Result<Option<Block>, Failure> {
    Ok(Block::at(rows, workspace, seq)?.filter(|block| seq <= block.last_seq))
}

/// The message at a place, from its block.
pub(crate) fn load(view: &View<'_>, workspace: i64, seq: i64) -> Result<Option<Archived>, Failure> {
    let Some(block) = block_of(view, workspace, seq)? else {
        return Ok(None);
    };
    view.blocks().message(view, block, seq)
}

/// Puts the block after a position into the cache. The receive that needs a damaged block reports it.
pub(crate) fn read_ahead(view: &View<'_>, workspace: i64, after: i64) {
    if let Ok(Some(block)) = Block::behind(view, workspace, after) {
        view.blocks().message(view, block, block.first_seq).ok();
    }
}

/// Whether a block holds the place of a message: its bounds and the list of erased messages show
/// this without unpacking it.
pub(crate) fn exists(rows: &impl Rows, workspace: i64, seq: i64) -> Result<bool, Failure> {
    let erased = "SELECT 1 FROM erased_message WHERE seq = ?1";
    Ok(block_of(rows, workspace, seq)?.is_some() && rows.find(erased, [seq], |_| Ok(()))?.is_none())
}
