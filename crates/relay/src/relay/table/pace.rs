//! Keeps each statement and transaction small in bytes.
//!
//! A server logs a changed row twice with its payload, and may limit a transaction's size or a statement's time. It reads a
//! whole payload even to tell its length. So the relay measures few rows first, and more while they are small.

use super::server::{BY_ID, TableConnection, column, list};
use super::{BATCH, TableError};

/// The payloads of one statement or transaction. A single row may have more.
const MOST_BYTES: u64 = 8 * 1024 * 1024;
/// A smaller row counts as this, so that halving the bytes comes down to single rows.
const LEAST_ROW_BYTES: u64 = MOST_BYTES / 512;
/// After so many full portions, a halved limit is doubled again.
const PORTIONS_TO_DOUBLE: u32 = 32;
/// By how much the number of measured rows may grow in one step.
const GROWTH: usize = 4;

/// The limit of bytes. A failure halves it, because the server's own limits are not known.
#[derive(Debug)]
pub(super) struct ByteLimit {
    bytes: u64,
    full_portions: u32,
}

impl Default for ByteLimit {
    fn default() -> Self {
        Self {
            bytes: MOST_BYTES,
            full_portions: 0,
        }
    }
}

impl ByteLimit {
    pub(super) fn halve(&mut self) {
        (self.bytes, self.full_portions) = ((self.bytes / 2).max(LEAST_ROW_BYTES), 0);
    }

    /// How many of these rows make the next portion. One always does.
    pub(super) fn portion(&mut self, sizes: impl IntoIterator<Item = u64>) -> usize {
        let (mut rows, mut bytes) = (0, 0);
        for size in sizes {
            bytes += size.max(LEAST_ROW_BYTES);
            if rows == 0 || bytes <= self.bytes {
                rows += 1;
            }
            if bytes >= self.bytes {
                self.count_full_portion();
                break;
            }
        }
        rows
    }

    fn count_full_portion(&mut self) {
        self.full_portions += 1;
        if self.full_portions >= PORTIONS_TO_DOUBLE {
            (self.bytes, self.full_portions) = ((self.bytes * 2).min(MOST_BYTES), 0);
        }
    }
}

/// How many rows of unknown size the next statement may read.
#[derive(Debug)]
pub(super) struct Lookahead(usize);

impl Default for Lookahead {
    fn default() -> Self {
        Self(1)
    }
}

impl Lookahead {
    pub(super) fn rows(&self) -> usize {
        self.0
    }

    /// [`measure_in`](Self::measure_in) for `storybus_outgoing`.
    pub(super) async fn measure(
        &mut self,
        server: &mut TableConnection,
        limit: &mut ByteLimit,
        ids: impl IntoIterator<Item = i64>,
        lock: Lock<'_>,
    ) -> Result<Vec<Option<u64>>, TableError> {
        self.measure_in(BY_ID, server, limit, ids, lock).await
    }

    /// Returns the sizes of the first of these rows, as many as make a portion. A row that is gone has none.
    pub(super) async fn measure_in(
        &mut self,
        table: &str,
        server: &mut TableConnection,
        limit: &mut ByteLimit,
        ids: impl IntoIterator<Item = i64>,
        lock: Lock<'_>,
    ) -> Result<Vec<Option<u64>>, TableError> {
        let ids = Vec::from_iter(ids.into_iter().take(self.0));
        let select = format!(
            "SELECT id, COALESCE(LENGTH(payload), 0) FROM {table} WHERE id IN ({})",
            list(&ids)
        );
        let select = match lock {
            Lock::None => format!("{select} ORDER BY id"),
            Lock::FreeIn(state) => {
                format!(
                    "START TRANSACTION; {select} AND state = '{state}' ORDER BY id FOR UPDATE SKIP LOCKED"
                )
            }
        };
        let mut found = Vec::<(i64, u64)>::new();
        for row in server.query(select).await? {
            found.push((column(&row, 0)?, column::<i64>(&row, 1)?.unsigned_abs()));
        }
        let size_of = |id: &i64| Some(found[found.binary_search_by_key(id, |(id, _)| *id).ok()?].1);
        let mut sizes = Vec::from_iter(ids.iter().map(size_of));

        let bytes: u64 = sizes
            .iter()
            .map(|size| size.unwrap_or(0).max(LEAST_ROW_BYTES))
            .sum();
        let fitting = (limit.bytes * sizes.len() as u64).div_ceil(bytes.max(1));
        // It shrinks while few rows come, so that a later backlog of large ones is not read at once.
        let wanted = (GROWTH * sizes.len()).max(self.0 / 2);
        self.0 = wanted
            .min(usize::try_from(fitting).unwrap_or(BATCH))
            .clamp(1, BATCH);
        sizes.truncate(limit.portion(sizes.iter().map(|size| size.unwrap_or(0))));
        Ok(sizes)
    }
}

/// What [`Lookahead::measure`] does with the rows besides.
#[derive(Debug, Clone, Copy)]
pub(super) enum Lock<'a> {
    None,
    /// It begins a transaction, and locks the rows that are in this state and that no other transaction has locked. The
    /// others get no size.
    FreeIn(&'a str),
}
