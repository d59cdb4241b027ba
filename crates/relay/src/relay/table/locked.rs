//! The rows that another transaction has locked. Only they and the later rows of their order groups wait.

use std::collections::BTreeMap;
use std::time::Duration;

use super::TableError;
use super::row::{TableRow, text};
use super::server::{BY_ID, HexLiteral, TableConnection, list};

/// Each poll names the new ones, so there is a limit. Above it, no row is taken.
const MOST: usize = 400;
/// A shorter lock is ordinary work.
const LOGGED_AFTER: Duration = Duration::from_secs(3);

struct LockedRow {
    row: TableRow,
    since: Duration,
    is_logged: bool,
}

/// By id.
#[derive(Default)]
pub(super) struct LockedRows(BTreeMap<i64, LockedRow>);

impl LockedRows {
    /// Notes a row that could not be locked.
    pub(super) fn add(&mut self, row: &TableRow, now: Duration) {
        // A row that waits for its result holds up nothing, and a sweep finds it again.
        if row.state == "new" || self.0.len() < MOST {
            self.0.entry(row.id).or_insert_with(|| LockedRow {
                row: row.clone(),
                since: now,
                is_logged: false,
            });
        }
    }

    fn new_rows(&self) -> impl Iterator<Item = &TableRow> {
        self.0.values().map(|it| &it.row).filter(|row| row.state == "new")
    }

    pub(super) fn is_full(&self) -> bool {
        self.new_rows().count() >= MOST
    }

    /// Whether an earlier row of its group is locked. A row for the bus without a group may be of any story.
    pub(super) fn holds_up(&self, row: &TableRow) -> bool {
        let may_be_same_group = |it: &TableRow| match (&it.group, &row.group) {
            (Some(locked), Some(own)) => locked == own,
            _ => row.is_for_bus(),
        };
        self.new_rows()
            .any(|it| it.target == row.target && may_be_same_group(it))
    }

    /// An SQL condition that leaves out these rows and those that they hold up, which could otherwise fill each batch.
    pub(super) fn other_rows(&self) -> String {
        let conditions = self.new_rows().map(|row| {
            let target = HexLiteral(&row.target);
            match (row.group.as_deref().map(HexLiteral), row.is_for_bus()) {
                (Some(group), true) => {
                    format!(" AND NOT (target = {target} AND COALESCE(order_group = {group}, TRUE))")
                }
                (Some(group), false) => format!(" AND NOT (target = {target} AND order_group <=> {group})"),
                (None, true) => format!(" AND target <> {target}"),
                (None, false) => format!(" AND id <> {}", row.id),
            }
        });
        format!("TRUE{}", String::from_iter(conditions))
    }

    /// Forgets the rows that are free or gone, and logs those that stay locked.
    pub(super) async fn refresh(
        &mut self,
        server: &mut TableConnection,
        now: Duration,
    ) -> Result<(), TableError> {
        if self.0.is_empty() {
            return Ok(());
        }
        let select = format!("SELECT id FROM {BY_ID} WHERE id IN ({})", list(self.0.keys()));
        let existing = server.numbers(select.clone()).await?;
        let free = server.numbers(format!("{select} FOR UPDATE SKIP LOCKED")).await?;
        self.0.retain(|id, _| existing.contains(id) && !free.contains(id));
        for locked in self.0.values_mut().filter(|it| now >= it.since + LOGGED_AFTER) {
            if !std::mem::replace(&mut locked.is_logged, true) {
                tracing::warn!(
                    row = locked.row.id,
                    target_name = text(&locked.row.target),
                    key = text(&locked.row.key),
                    "another transaction has locked this row of storybus_outgoing, so it waits, and so do the rows \
                     that may be of its order group; information_schema.INNODB_TRX lists the open transactions"
                );
            }
        }
        Ok(())
    }

    /// How many there are, and the id of the one that has been locked longest, with the beginning of that.
    pub(super) fn summary(&self) -> (usize, Option<(i64, Duration)>) {
        let oldest = self.0.values().min_by_key(|it| it.since);
        (self.0.len(), oldest.map(|it| (it.row.id, it.since)))
    }
}
