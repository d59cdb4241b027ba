//! The connection to MySQL. Values are written into the statements as numbers or hexadecimal digits, so several
//! statements share a round trip, and no text can change their meaning.

use std::fmt::{self, Display};
use std::time::Duration;

use sqlx::mysql::{MySqlConnection, MySqlRow};
use sqlx::{AssertSqlSafe, Connection as _, Row as _};
use storybus_sender::ports::{Clock as _, SystemClock};

use super::{TableAddress, TableError};

/// The server ends a silent session after so long, which frees the locks of a relay whose machine has gone.
pub(super) const SESSION_TIMEOUT: Duration = Duration::from_secs(30);
/// How long the server has for an answer.
const ANSWER_TIME: Duration = Duration::from_secs(20);
/// The server itself ends a statement after so long. One that the relay has given up would keep the session's locks.
const STATEMENT_TIME: Duration = Duration::from_secs(18);
/// So that a batch of results fits into one packet, and each into its column.
const MAX_TEXT_CHARS: usize = 1_000;
/// The table, for a statement that names ids. A scan would wait for rows that the application is inserting.
pub(super) const BY_ID: &str = "storybus_outgoing FORCE INDEX (PRIMARY)";
/// The table, for a query by state in the order of the ids.
pub(super) const BY_STATE: &str = "storybus_outgoing FORCE INDEX (storybus_outgoing_state)";
/// A read-only server looks like an idle one, and even grants locks.
pub(super) const IS_READ_ONLY: &str =
    "CONCAT(@@read_only) NOT IN ('0', 'OFF') OR CONCAT(@@innodb_read_only) NOT IN ('0', 'OFF')";

/// Drop it after an error: that rolls back, and frees its locks.
pub(super) struct TableConnection(MySqlConnection);

impl TableConnection {
    pub(super) async fn connect(address: &TableAddress) -> Result<Self, TableError> {
        let options = address.current_options().map_err(TableError::Unavailable)?;
        let mut server = Self(in_time(MySqlConnection::connect_with(&options)).await?);
        // READ COMMITTED locks no gaps between rows, so no INSERT waits for the relay. Only MariaDB runs the first
        // comment, and only MySQL the second.
        let settings = format!(
            "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED;
            SET SESSION autocommit = 1, completion_type = 0, wait_timeout = {}, innodb_lock_wait_timeout = 1, lock_wait_timeout = 1
            /*M! , max_statement_time = {} */ /*!80000 , max_execution_time = {} */",
            SESSION_TIMEOUT.as_secs(),
            STATEMENT_TIME.as_secs(),
            STATEMENT_TIME.as_millis()
        );
        server.query(settings).await?;
        Ok(server)
    }

    /// The rows of all statements.
    pub(super) async fn query(&mut self, sql: String) -> Result<Vec<MySqlRow>, TableError> {
        in_time(sqlx::raw_sql(AssertSqlSafe(sql)).fetch_all(&mut self.0)).await
    }

    /// The first column of each row.
    pub(super) async fn numbers(&mut self, sql: String) -> Result<Vec<i64>, TableError> {
        self.query(sql).await?.iter().map(|row| column(row, 0)).collect()
    }

    /// Whether a condition holds. NULL is false.
    pub(super) async fn holds(&mut self, condition: &str) -> Result<bool, TableError> {
        Ok(self.numbers(format!("SELECT COALESCE({condition}, 0)")).await? == [1])
    }

    /// Ends the session in good order. The server logs a warning for any other end.
    pub(super) async fn close(self) {
        drop(in_time(self.0.close()).await);
    }
}

async fn in_time<T>(answer: impl Future<Output = Result<T, sqlx::Error>>) -> Result<T, TableError> {
    tokio::select! {
        biased;
        answer = answer => Ok(answer?),
        () = SystemClock.sleep(ANSWER_TIME) => Err(TableError::Unanswered(format!(
            "the server has not answered within {} s; check it and the network", ANSWER_TIME.as_secs()
        ))),
    }
}

/// The type is not checked, because the two servers give expressions different ones.
pub(super) fn column<'r, T: sqlx::Decode<'r, sqlx::MySql>>(
    row: &'r MySqlRow,
    index: usize,
) -> Result<T, TableError> {
    Ok(row.try_get_unchecked(index)?)
}

/// The items with commas. `NULL` for none, which nothing equals.
pub(super) fn list(items: impl IntoIterator<Item = impl Display>) -> String {
    let items = Vec::from_iter(items.into_iter().map(|item| item.to_string()));
    if items.is_empty() {
        "NULL".to_owned()
    } else {
        items.join(",")
    }
}

/// The beginning of a text as a literal, or `NULL`.
pub(super) fn text_literal(text: Option<&str>) -> String {
    let short = text.map(|it| String::from_iter(it.chars().take(MAX_TEXT_CHARS)));
    list(short.map(|it| format!("_utf8mb4 {}", HexLiteral(it.as_bytes()))))
}

/// Bytes as a literal.
pub(super) struct HexLiteral<'a>(pub(super) &'a [u8]);

impl Display for HexLiteral<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("x'")?;
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))?;
        f.write_str("'")
    }
}
