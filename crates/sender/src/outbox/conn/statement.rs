//! Statements that both databases understand, their parameters and their rows.
//!
//! A statement names the things that are written differently by a word in braces:
//!
//! - `{now}` is the time of the database in milliseconds.
//! - `{rows}` turns the parameter `$1`, a JSON array, into rows with one column `value`. A list as one parameter keeps
//!   a statement's text the same whatever its length.
//! - `{by INDEX}` names an index.
//! - `{in} QUERY {end}` means `IN (QUERY)`, and runs the query first. PostgreSQL would make a join of it, and may then
//!   run it again for each row of a small table.

use std::sync::Arc;

use sqlx::Row as _;
#[cfg(feature = "postgres")]
use sqlx::postgres::PgRow;
#[cfg(feature = "sqlite")]
use sqlx::sqlite::SqliteRow;

/// A statement in both spellings.
#[derive(Debug, Clone)]
pub struct Sql {
    pub(super) sqlite: Arc<str>,
    pub(super) postgres: Arc<str>,
    pub(super) is_bound: bool,
    /// What its text has that no statement may have.
    forbidden: Option<&'static str>,
}

/// The time, where the inserting program's SQLite may be old, and everywhere alike.
pub(crate) const SQLITE_NOW: &str = "CAST((julianday('now') - 2440587.5) * 86400000 AS INTEGER)";
pub(crate) const POSTGRES_NOW: &str = "CAST(extract(epoch FROM clock_timestamp()) * 1000 AS BIGINT)";

/// Indexes that SQLite has to be told to use: it knows nothing of how many rows they hold.
const TOLD: [&str; 3] = ["sender_log_new", "sender_log_due", "sender_log_line"];

impl Sql {
    /// `{now}`, `{rows}`, `{by INDEX}` and `{in} QUERY {end}` are spelled as each database wants them.
    ///
    /// A text with a comment, a dollar quote or an `E'…'` string is refused: each use of it fails, on both databases.
    #[must_use]
    pub fn new(text: &str) -> Self {
        let mut sqlite = text
            .replace("{now}", SQLITE_NOW)
            .replace("{rows}", "json_each($1)")
            .replace("{in}", "IN (")
            .replace("{end}", ")");
        let mut postgres = text
            .replace("{now}", POSTGRES_NOW)
            .replace("{rows}", "jsonb_array_elements(CAST($1 AS jsonb))")
            .replace("{in}", "= ANY (ARRAY(")
            .replace("{end}", "))");
        for index in TOLD {
            let by = format!("{{by {index}}}");
            sqlite = sqlite.replace(&by, &format!("INDEXED BY {index}"));
            postgres = postgres.replace(&by, "");
        }
        Self {
            sqlite: sqlite.into(),
            postgres: postgres.into(),
            is_bound: false,
            forbidden: forbidden_syntax(text),
        }
    }

    /// Fails if its text was refused.
    pub(super) fn check(&self) -> Result<(), sqlx::Error> {
        self.forbidden.map_or(Ok(()), |what| {
            Err(sqlx::Error::InvalidArgument(format!(
                "a statement must not have {what}, in which its parameters cannot be found: remove it"
            )))
        })
    }

    /// A statement that only one of them needs.
    pub(crate) fn each(sqlite: &str, postgres: &str) -> Self {
        let (sqlite, postgres) = (Self::new(sqlite), Self::new(postgres));
        Self {
            sqlite: sqlite.sqlite,
            forbidden: sqlite.forbidden.or(postgres.forbidden),
            ..postgres
        }
    }

    /// The same statement, whose parameters and rows never travel as text. That costs PostgreSQL two round trips.
    /// Use it to read large payloads, and to write a text that may quote one.
    #[must_use]
    pub fn bound(&self) -> Self {
        Self {
            is_bound: true,
            ..self.clone()
        }
    }
}

/// The first construct outside of quotes that the scanner in `literal` does not know. That scanner would take a `$1`
/// in it for a parameter, or a quote in it for the start of a text, and so write a value into the wrong place.
fn forbidden_syntax(text: &str) -> Option<&'static str> {
    let (mut quote, mut is_in_word) = (None, false);
    let following = text.chars().skip(1).chain([' ']);
    for (this, next) in text.chars().zip(following) {
        match (quote, this, next) {
            (Some(open), ..) => quote = quote.filter(|_| this != open),
            (None, '\'' | '"', _) => quote = Some(this),
            (None, '-', '-') | (None, '/', '*') => return Some("a comment"),
            (None, '$', _) if !is_in_word && !next.is_ascii_digit() => return Some("a dollar quote"),
            (None, 'E' | 'e', '\'') if !is_in_word => return Some("an E'…' string"),
            _ => {}
        }
        is_in_word = this.is_alphanumeric() || this == '_' || this == '$';
    }
    None
}

/// A parameter.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub enum Arg<'a> {
    /// `BIGINT`.
    Int(i64),
    /// `BIGINT` or `NULL`.
    IntOrNull(Option<i64>),
    /// `TEXT`.
    Text(&'a str),
    /// `TEXT` or `NULL`.
    TextOrNull(Option<&'a str>),
    /// `BYTEA` or `BLOB`. It never becomes part of a query's text, which a server may log.
    Bytes(&'a [u8]),
}

/// A statement with its parameters.
pub type Statement<'a> = (&'a Sql, &'a [Arg<'a>]);

/// What the database has answered to a statement.
#[derive(Default)]
pub struct Reply {
    /// Its rows.
    pub rows: Vec<Row>,
    /// How many rows it has written, if it is one that writes.
    pub written: u64,
}

/// A row of an answer.
#[non_exhaustive]
pub enum Row {
    /// From SQLite.
    #[cfg(feature = "sqlite")]
    Sqlite(SqliteRow),
    /// From PostgreSQL.
    #[cfg(feature = "postgres")]
    Postgres(PgRow),
}

// On SQLite a value of any type can stand in any column, whatever was declared, and is read as the type that is asked for: an odd row, which the
// table's checks keep out, must not stop all others.
macro_rules! column {
    ($name:ident, $type:ty) => {
        /// The value of a column, counted from 0.
        pub fn $name(&self, column: usize) -> Result<$type, sqlx::Error> {
            match self {
                #[cfg(feature = "sqlite")]
                Self::Sqlite(row) => row.try_get_unchecked(column),
                #[cfg(feature = "postgres")]
                Self::Postgres(row) => row.try_get(column),
            }
        }
    };
}

impl Row {
    column!(int, i64);
    column!(int_or_null, Option<i64>);
    // A payload that was inserted into SQLite as text is kept as text, and its bytes are the payload.
    column!(bytes, Vec<u8>);
    column!(bytes_or_null, Option<Vec<u8>>);

    /// The text of a column, counted from 0.
    pub fn text(&self, column: usize) -> Result<String, sqlx::Error> {
        match self {
            #[cfg(feature = "sqlite")]
            Self::Sqlite(_) => self.bytes(column).map(as_text),
            #[cfg(feature = "postgres")]
            Self::Postgres(row) => row.try_get(column),
        }
    }

    /// The same of a column that may be `NULL`.
    pub fn text_or_null(&self, column: usize) -> Result<Option<String>, sqlx::Error> {
        match self {
            #[cfg(feature = "sqlite")]
            Self::Sqlite(_) => Ok(self.bytes_or_null(column)?.map(as_text)),
            #[cfg(feature = "postgres")]
            Self::Postgres(row) => row.try_get(column),
        }
    }
}

fn as_text(bytes: Vec<u8>) -> String {
    String::from_utf8(bytes).unwrap_or_else(|odd| String::from_utf8_lossy(odd.as_bytes()).into_owned())
}
