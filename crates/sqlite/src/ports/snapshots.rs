//! The last snapshot of each story.
//!
//! A publish only points the story's row to its message. A snapshot that stays the last in its block gets
//! [a copy](crate::snapshot_copy), so most reads decompress no block. Lists leave out a damaged snapshot.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use rusqlite::Row;
use storybus_core::domain::archived::{Archived, Position};
use storybus_core::domain::kill_notice::is_kill_notice;
use storybus_core::domain::record::StoryKey;
use storybus_core::ports::snapshots::{SnapshotPart, SnapshotQuery};
use storybus_core::ports::{Snapshots, StoreError};
use storybus_protocol::StoryType;
use storybus_protocol::id::WorkspaceId;

use crate::error::{Damage, Failure};
use crate::inner::Inner;
use crate::messages;
use crate::ports::archive;
use crate::ports::ledger::story::StoryRow;
use crate::reader::View;
use crate::rows::{self, Rows as _};
use crate::write::tx::Tx;

/// [`Snapshots`] on SQLite. A position names the story's row and the message.
#[derive(Clone)]
pub struct SqliteSnapshots {
    inner: Arc<Inner>,
}

impl SqliteSnapshots {
    pub(crate) fn new(inner: Arc<Inner>) -> Self {
        Self { inner }
    }
}

/// A row of `snapshot`.
struct Pointer {
    id: i64,
    message: i64,
    begun_at: i64,
}

impl Pointer {
    fn read(row: &Row<'_>) -> rusqlite::Result<Self> {
        Ok(Self {
            id: row.get(0)?,
            message: row.get(1)?,
            begun_at: row.get(2)?,
        })
    }

    fn find(view: &View<'_>, workspace: i64, story: &[u8; 16]) -> Result<Option<Self>, Failure> {
        let sql = "SELECT id, message, begun_at FROM snapshot WHERE workspace = ?1 AND story = ?2";
        view.find(sql, (workspace, story), Self::read)
    }

    fn load(&self, view: &View<'_>, workspace: i64) -> Result<Archived, Failure> {
        let Self { id, message, .. } = *self;
        let gone = || {
            Failure::Damaged(Damage::of_message(
                message,
                None,
                "a story's last snapshot is not there",
            ))
        };
        let mut snapshot = messages::load(view, workspace, message)?.ok_or_else(gone)?;
        snapshot.head.position = position(id, message);
        Ok(snapshot)
    }
}

fn position(id: i64, message: i64) -> Position {
    Position(format!("s{id}.{message}"))
}

/// The row and the message of a position; `None` for a position of another list.
pub(crate) fn place(position: &Position) -> Option<(i64, i64)> {
    let (id, message) = position.0.strip_prefix('s')?.split_once('.')?;
    Some((id.parse().ok()?, message.parse().ok()?))
}

#[async_trait]
impl Snapshots for SqliteSnapshots {
    async fn get(&self, story: &StoryKey) -> Result<Option<Archived>, StoreError> {
        let workspace = self.inner.registry.number(&story.workspace).unwrap_or_default();
        let digest = story.digest;
        let unapplied = self.inner.status.unapplied_snapshots.get((workspace, digest));
        let found = self.inner.reader.read(move |view| {
            let pointer = Pointer::find(view, workspace, &digest)?;
            let Some(unapplied) = unapplied else {
                return pointer.map(|pointer| pointer.load(view, workspace)).transpose();
            };
            let mut snapshot = unapplied.last.archived.clone();
            let id = pointer.map_or(unapplied.first_seq, |pointer| pointer.id);
            snapshot.head.position = position(id, unapplied.last.seq);
            Ok(Some(snapshot))
        });
        found.await
    }

    async fn read(&self, workspace: &WorkspaceId, query: &SnapshotQuery) -> Result<SnapshotPart, StoreError> {
        let (workspace, query) = (workspace.clone(), query.clone());
        let part =
            move |view: &View<'_>| read(view, view.known_number(&workspace)?.unwrap_or_default(), &query);
        self.inner.history.call(part).await
    }

    async fn newest_first(
        &self,
        workspace: &WorkspaceId,
        after: Option<&Position>,
        limit: usize,
    ) -> Result<Vec<Archived>, StoreError> {
        let workspace = workspace.clone();
        let before = after.map_or(i64::MAX, |it| place(it).map_or(0, |(_, message)| message));
        let found = self.inner.history.call(move |view| {
            let workspace = view.known_number(&workspace)?.unwrap_or_default();
            let sql = "SELECT id, message, begun_at FROM snapshot INDEXED BY snapshot_change
                       WHERE workspace = ?1 AND message < ?2 ORDER BY message DESC";
            let (mut statement, mut snapshots) = (view.prepare(sql)?, Vec::new());
            let mut pointers = statement.query_map((workspace, before), Pointer::read)?;
            while snapshots.len() < limit
                && let Some(pointer) = pointers.next()
            {
                snapshots.extend(view.unless_damaged(pointer?.load(view, workspace))?);
            }
            Ok(snapshots)
        });
        found.await
    }
}

fn read(view: &View<'_>, workspace: i64, query: &SnapshotQuery) -> Result<SnapshotPart, Failure> {
    let after = query.after.as_ref().and_then(place).map_or(0, |(id, _)| id);
    let sql = "SELECT id, message, begun_at FROM snapshot INDEXED BY snapshot_workspace WHERE workspace = ?1 AND id > ?2 ORDER BY id";
    let mut statement = view.prepare(sql)?;
    let all = statement
        .query_map((workspace, after), Pointer::read)?
        .take_while(|_| query.stories.is_empty());
    let mut named = Vec::new();
    for story in &query.stories {
        named.extend(Pointer::find(view, workspace, story)?.filter(|pointer| pointer.id > after));
    }
    named.sort_unstable_by_key(|pointer| pointer.id);
    let (mut part, mut last) = (SnapshotPart::default(), after);
    for pointer in all.chain(named.into_iter().map(Ok)) {
        let pointer = pointer?;
        // Rows are in the order of `begun_at`, so none is missed behind this one.
        if pointer.begun_at > query.begun_by.0 || part.snapshots.len() >= query.limit.max(1) {
            break;
        }
        if !part.add_or_skip(view.unless_damaged(pointer.load(view, workspace))?, query) {
            break;
        }
        last = pointer.id;
    }
    let sql = "SELECT 1000 * (?2 - low) / (high - low) FROM
               (SELECT (SELECT min(id) FROM snapshot WHERE workspace = ?1) AS low,
                       (SELECT max(id) FROM snapshot WHERE workspace = ?1) AS high)";
    let permille = view.find(sql, [workspace, last], |row| row.get::<_, Option<i64>>(0))?;
    part.permille = permille
        .flatten()
        .and_then(|it| u16::try_from(it).ok())
        .unwrap_or(0);
    Ok(part)
}

/// The place of a story's last snapshot, if that is the kill of an erasure.
pub(crate) fn kill(view: &View<'_>, story: &StoryKey) -> Result<Option<i64>, Failure> {
    let workspace = view.known_number(&story.workspace)?.unwrap_or_default();
    let Some(pointer) = Pointer::find(view, workspace, &story.digest)? else {
        return Ok(None);
    };
    let last = view.unless_damaged(pointer.load(view, workspace))?;
    Ok(last
        .is_some_and(|last| is_kill_notice(&last.head.attributes))
        .then_some(pointer.message))
}

/// Whether the row of a position still points to its message.
pub(crate) fn is_last(tx: &Tx<'_>, id: i64, message: i64) -> Result<bool, Failure> {
    let sql = "SELECT 1 FROM snapshot WHERE id = ?1 AND message = ?2";
    Ok(tx.find(sql, [id, message], |_| Ok(()))?.is_some())
}

/// The `story_type` of a row's snapshot. The ledger has it without a look into the compressed message.
fn story_type(tx: &Tx<'_>, id: i64) -> Result<Option<StoryType>, Failure> {
    let sql = "SELECT workspace, story FROM snapshot WHERE id = ?1";
    let Some(key) = tx.find(sql, [id], |row| Ok((row.get(0)?, row.get(1)?)))? else {
        return Ok(None);
    };
    let story = StoryRow::find(tx, key)?.and_then(|row| row.decode().ok());
    Ok(story.and_then(|story| story.state.known_type()))
}

/// Removes expired snapshots and unused copies. It goes round both tables, and hurries where it finds
/// some: each workspace has its own retention.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Expiry {
    snapshot: i64,
    copy: i64,
}

impl Expiry {
    pub(crate) fn is_at_start(self) -> bool {
        self.snapshot == 0 && self.copy == 0
    }

    /// Looks at so many rows; whether there may be more to remove. A round is the snapshots, then the copies.
    pub(crate) fn step(&mut self, tx: &Tx<'_>, archive: Duration, budget: usize) -> Result<bool, Failure> {
        let mut more = false;
        if self.copy == 0 {
            more = self.snapshots(tx, archive, budget)?;
        }
        if self.snapshot == 0 {
            more |= self.copies(tx, budget)?;
        }
        Ok(more)
    }

    fn snapshots(&mut self, tx: &Tx<'_>, archive: Duration, budget: usize) -> Result<bool, Failure> {
        let found = tx.all(
            "SELECT id, published_at, workspace_number.workspace FROM snapshot
             CROSS JOIN workspace_number ON number = snapshot.workspace WHERE id > ?1 ORDER BY id LIMIT ?2",
            (self.snapshot, rows::limit(budget)),
            |row| {
                Ok((
                    row.get::<_, i64>(0)?,
                    rows::millis(row, 1)?,
                    rows::parsed(row, 2)?,
                ))
            },
        )?;
        let mut removed = 0;
        for (id, published_at, workspace) in &found {
            let workspace = tx.registry().workspace(workspace);
            let has_expired = |story_type: Option<StoryType>| {
                let kept = workspace
                    .as_ref()
                    .map(|it| it.snapshot_retention(archive, story_type));
                published_at.plus(kept.unwrap_or_default()) <= tx.now()
            };
            if has_expired(None) && has_expired(story_type(tx, *id)?) {
                removed += tx.execute("DELETE FROM snapshot WHERE id = ?1", [id])?;
            }
        }
        self.snapshot = found
            .last()
            .filter(|_| found.len() == budget)
            .map_or(0, |row| row.0);
        Ok(removed > 0)
    }

    fn copies(&mut self, tx: &Tx<'_>, budget: usize) -> Result<bool, Failure> {
        let found = tx.all(
            "SELECT seq, EXISTS (SELECT 1 FROM snapshot WHERE workspace = copy.workspace AND story = copy.story
                                 AND message = copy.seq), length(body)
             FROM snapshot_copy AS copy WHERE seq > ?1 ORDER BY seq LIMIT ?2",
            (self.copy, rows::limit(budget)),
            |row| Ok((row.get::<_, i64>(0)?, row.get::<_, bool>(1)?, row.get::<_, i64>(2)?)),
        )?;
        let (mut removed, mut bytes) = (0, 0);
        for (seq, is_last, size) in &found {
            if !is_last && !archive::is_referred_to(tx, *seq)? {
                removed += tx.execute("DELETE FROM snapshot_copy WHERE seq = ?1", [seq])?;
                bytes += size;
            }
            if bytes >= archive::retention::STEP_BYTES {
                self.copy = *seq;
                return Ok(true);
            }
        }
        self.copy = found
            .last()
            .filter(|_| found.len() == budget)
            .map_or(0, |row| row.0);
        Ok(removed > 0)
    }
}
