//! The columns `traceparent` and `tracestate` of `sender_log`, which an outbox of an earlier release lacks.
//!
//! Tracing must never fail a transaction. So the columns have no checks, an invalid value is dropped when it is read,
//! and no statement names them before the catalogue has shown them.

use std::sync::LazyLock;

use storybus_protocol::trace_context::{TRACEPARENT, TRACESTATE, TraceContext};

use super::conn::{Conn, Row, Sql};

pub(super) const COLUMNS: [&str; 2] = [TRACEPARENT, TRACESTATE];

/// The names of those columns that are there.
pub(super) const IN_SQLITE: &str =
    "SELECT name FROM pragma_table_info('sender_log') WHERE name IN ('traceparent', 'tracestate')";
pub(super) const IN_POSTGRES: &str = "SELECT CAST(attname AS TEXT) FROM pg_attribute
    WHERE attrelid = to_regclass('sender_log') AND attname IN ('traceparent', 'tracestate')";

/// A role may have its rights on single columns.
fn columns_with_right(right: &str) -> Sql {
    let condition = format!("has_column_privilege(attrelid, attnum, '{right}')");
    Sql::each(IN_SQLITE, &format!("{IN_POSTGRES} AND {condition}"))
}

/// Whether the columns are there, and this role may read them.
pub(crate) async fn can_read(conn: &mut Conn<'_>) -> Result<bool, sqlx::Error> {
    static READABLE: LazyLock<Sql> = LazyLock::new(|| columns_with_right("SELECT"));
    Ok(conn.rows(&READABLE, &[]).await?.len() == COLUMNS.len())
}

/// Whether the columns are there, and this role may fill them.
pub(super) async fn can_write(conn: &mut Conn<'_>) -> Result<bool, sqlx::Error> {
    static WRITABLE: LazyLock<Sql> = LazyLock::new(|| columns_with_right("INSERT"));
    Ok(conn.rows(&WRITABLE, &[]).await?.len() == COLUMNS.len())
}

/// The two expressions that [`read`] expects. They cut a value that is far longer than any valid one.
pub(crate) fn selected(can_read: bool) -> &'static str {
    match can_read {
        true => "substr(traceparent, 1, 4096), substr(tracestate, 1, 4096)",
        false => "CAST(NULL AS TEXT), CAST(NULL AS TEXT)",
    }
}

/// The context in this column and the next one.
pub(crate) fn read(row: &Row, column: usize) -> Result<Option<TraceContext>, sqlx::Error> {
    let Some(parent) = row.text_or_null(column)? else {
        return Ok(None);
    };
    Ok(TraceContext::of_headers(
        &parent,
        row.text_or_null(column + 1)?.as_deref(),
    ))
}
