//! Control numbers.

use std::collections::BTreeSet;

use storybus_sender::Target;
use storybus_sender::outbox::Conn;
use storybus_sender::outbox::extension::Arg;

use super::Store;
use super::references::{keep_if_ok, savepoint, spellings};
use crate::error::Error;
use crate::interchange::Interchange;
use crate::rule;
use crate::store::own_tables::require_own_tables;

/// `ISA13` has nine digits.
const LAST: i64 = 999_999_999;

/// Allocates the partner's next control number in the caller's transaction, so a rollback leaves no
/// gap. Other transactions that need a number for this partner wait until it ends.
///
/// `at_least` continues the numbers of an earlier system; otherwise pass 1. Numbers that
/// interchanges to this partner have reserved are skipped.
pub async fn next_number<'c>(
    transaction: impl Into<Conn<'c>>,
    target: &Target,
    at_least: u32,
) -> Result<u32, Error> {
    let conn = &mut transaction.into().in_transaction();
    require_own_tables(conn).await?;
    let is_used = sql!(
        "SELECT 1 FROM {rows} CROSS JOIN edi_references WHERE reference = value ->> 'reference'
            AND name IN ('UNB.0020', 'ISA13', 'GS06') AND target = $2 LIMIT 1"
    );
    let all_used = sql!(
        "SELECT reference FROM edi_references WHERE name IN ('UNB.0020', 'ISA13', 'GS06') AND target = $1"
    );
    let (mut number, partner) = (
        count_up(conn, target, at_least).await?,
        Arg::Text(target.as_str()),
    );
    if conn
        .row(is_used, &[Arg::Text(&spellings(&number.to_string())), partner])
        .await?
        .is_none()
    {
        return Ok(number);
    }
    let rows = conn.rows(all_used, &[partner]).await?;
    let used: BTreeSet<u32> = rows
        .iter()
        .filter_map(|row| row.text(0).ok()?.parse().ok())
        .collect();
    while used.contains(&number) {
        number += 1;
    }
    count_up(conn, target, number).await
}

/// The number after those of the latest plain `INSERT`s, which no relay has reserved yet.
async fn after_unreserved(conn: &mut Conn<'_>, target: &Target) -> Result<u32, Error> {
    let select = sql!(
        "SELECT payload FROM sender_log
        WHERE id IN (SELECT id FROM sender_log WHERE state = 'pending' AND target = $1 ORDER BY id DESC LIMIT 8)
            AND NOT EXISTS (SELECT 1 FROM edi_references WHERE message_key = key AND message_id = id)"
);
    savepoint(conn).await?;
    let rows = conn
        .rows(&select.bound(), &[Arg::Text(target.as_str())])
        .await
        .map_err(Error::from);
    let rows = match keep_if_ok(conn, rows).await {
        // A role that only counts may not read the outbox.
        Err(Error::NoTables) => Vec::new(),
        rows => rows?,
    };
    let numbers = rows.iter().filter_map(|row| {
        Interchange::parse(&row.bytes(0).ok()?)
            .ok()?
            .control
            .parse::<u32>()
            .ok()
    });
    Ok(numbers
        .filter(|number| i64::from(*number) < LAST)
        .max()
        .map_or(1, |number| number + 1))
}

async fn count_up(conn: &mut Conn<'_>, target: &Target, at_least: u32) -> Result<u32, Error> {
    let next = sql!(
        "INSERT INTO edi_numbers AS n (target, last_number) SELECT $1, $2 WHERE $2 <= $3
         ON CONFLICT (target) DO UPDATE
             SET last_number = CASE WHEN n.last_number < $2 THEN $2 ELSE n.last_number + 1 END
             WHERE n.last_number < $3
         RETURNING last_number"
    );
    let args = [
        Arg::Text(target.as_str()),
        Arg::Int(at_least.max(1).into()),
        Arg::Int(LAST),
    ];
    let row = conn.row(next, &args).await?;
    let number = row
        .map(|row| row.int(0))
        .transpose()?
        .and_then(|number| u32::try_from(number).ok());
    number.ok_or_else(|| {
        Error::refused(
            rule::NUMBERS_EXHAUSTED,
            format!("{target} has no control number after {LAST}"),
        )
    })
}

impl Store {
    /// [`next_number`] in a transaction of its own.
    pub async fn next_number(&self, target: &Target, at_least: u32) -> Result<u32, Error> {
        let mut turn = self.writer.turn().await?;
        let at_least = at_least.max(after_unreserved(&mut turn.conn(), target).await?);
        let number = next_number(turn.conn(), target, at_least).await?;
        turn.commit().await?;
        Ok(number)
    }
}
