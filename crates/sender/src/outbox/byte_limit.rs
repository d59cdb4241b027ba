//! Limits a statement by the bytes of its rows, because a row may have 16 MiB.
//!
//! Deleting a row costs its whole payload. So does each update on SQLite, which writes the row again. A limit
//! of some hundred rows alone would let a statement outlast its time limit, at every try.

use super::conn::Row;

/// A statement takes no further row once it has this many bytes.
pub(super) const MAX_BYTES: u64 = 32 * 1024 * 1024;

/// An SQL expression for a row's bytes, which reads no payload.
pub(super) const SIZE: &str = "CAST(octet_length(payload) AS BIGINT)";

/// A query for the lowest of these ids, as far as [`MAX_BYTES`] allow. It has the first one, however large.
pub(super) fn within_byte_limit(ids: &str) -> String {
    format!(
        "SELECT id FROM (SELECT id, size, sum(size) OVER (ORDER BY id) AS total
            FROM (SELECT id, {SIZE} AS size FROM sender_log WHERE id IN ({ids})) AS sized) AS summed
        WHERE total - size < {MAX_BYTES}"
    )
}

/// Whether a statement may have left rows for the next one. Each of its `rows` begins with its [`SIZE`].
pub(super) fn has_reached_limit(rows: &[Row], max_rows: i64) -> Result<bool, sqlx::Error> {
    let bytes = rows.iter().map(|row| row.int(0)).sum::<Result<i64, _>>()?;
    Ok(rows.len() as u64 >= max_rows.unsigned_abs() || bytes.unsigned_abs() >= MAX_BYTES)
}
