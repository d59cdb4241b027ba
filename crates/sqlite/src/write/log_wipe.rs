//! The request to overwrite deleted messages in the commit log and the write-ahead log.
//!
//! It is a row of `meta`, written in the transaction of the deletion, so that a crash cannot lose it. Its value
//! counts the requests, so that one which comes during a wipe gets another wipe.

use crate::error::Failure;
use crate::rows::Rows;
use crate::write::tx::Tx;

/// Asks for a wipe after this transaction.
pub(crate) fn request(tx: &Tx<'_>) -> Result<(), Failure> {
    let sql = "INSERT INTO meta (name, value) VALUES ('wipe_requests', 1)
               ON CONFLICT (name) DO UPDATE SET value = value + 1";
    tx.execute(sql, []).map(drop)
}

/// The number of open requests, if there are any.
pub(crate) fn open_requests(rows: &impl Rows) -> Result<Option<i64>, Failure> {
    let sql = "SELECT value FROM meta WHERE name = 'wipe_requests'";
    rows.find(sql, [], |row| row.get(0))
}

/// Ends the requests that were open before a wipe, unless another one has come since.
pub(crate) fn finish(tx: &Tx<'_>, requests: i64) -> Result<(), Failure> {
    let sql = "DELETE FROM meta WHERE name = 'wipe_requests' AND value = ?1";
    tx.execute(sql, [requests]).map(drop)
}
