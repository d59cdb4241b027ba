//! Writes rows one at a time, each in a savepoint. A relay does that after the database has refused a step because of
//! some row, which it does not know yet.

use std::collections::{BTreeMap, HashSet};

use super::super::conn::Conn;
use super::super::write::{self, RowUpdate};
use super::super::{OutboxError, Trouble, lock};
use super::UnwritableRow;

/// How much of an answer's texts a write keeps. The database may refuse a row only because of a partner's words.
#[derive(Debug, Clone, Copy)]
enum Texts {
    All,
    /// Each character outside of printable ASCII becomes a question mark.
    Ascii,
    None,
}

/// Returns the ids of the rows that it has written. It adds those that the database refuses to `unwritable`.
pub(super) async fn write(
    conn: &mut Conn<'_>,
    updates: &[RowUpdate],
    unwritable: &mut BTreeMap<i64, UnwritableRow>,
) -> Result<HashSet<i64>, OutboxError> {
    let mut written = HashSet::with_capacity(updates.len());
    for update in updates {
        let mut first_trouble = None;
        for texts in [Texts::All, Texts::Ascii, Texts::None] {
            lock::part(conn).await?;
            let result = write::write(conn, &[with_texts(update, texts)]).await;
            lock::end_part(conn, result.is_ok()).await?;
            match result {
                Ok(ids) => {
                    written.extend(ids);
                    first_trouble = None;
                    break;
                }
                Err(error) => {
                    let trouble = trouble_of_row(error)?;
                    first_trouble.get_or_insert(trouble);
                }
            }
        }
        if let Some(trouble) = first_trouble {
            unwritable.insert(update.id, UnwritableRow { name: None, trouble });
        }
    }
    Ok(written)
}

/// Returns the database's words if they are about one row. Any other error would recur with the next row, so it ends the step.
pub(super) fn trouble_of_row(error: impl Into<OutboxError>) -> Result<Trouble, OutboxError> {
    match error.into() {
        OutboxError::Database(trouble) if trouble.is_of_a_row() => Ok(trouble),
        other => Err(other),
    }
}

fn with_texts(update: &RowUpdate, texts: Texts) -> RowUpdate {
    let mut update = update.clone();
    let last = &mut update.last;
    for text in [&mut last.outcome, &mut last.rule, &mut last.detail] {
        *text = match texts {
            Texts::All => text.take(),
            Texts::Ascii => text.take().map(|text| {
                text.chars()
                    .map(|char| if matches!(char, ' '..='~') { char } else { '?' })
                    .collect()
            }),
            Texts::None => None,
        };
    }
    update
}
