//! From the outbox back into the rows: what became of each message.

use std::collections::BTreeMap;

use storybus_sender::outbox::{ArrivalStatus, Entry, OutboxError, State};
use storybus_sender::ports::Clock as _;
use storybus_sender::{Key, Target};

use super::row::{COLUMNS, TableRow, text};
use super::server::{BY_ID, HexLiteral, TableConnection, list};
use super::{BATCH, TableError, TableReader};

const NOT_ENQUEUED: &str = "not_enqueued";
/// So that a batch of results fits into one packet, and each into its column.
const MAX_DETAIL_CHARS: usize = 1_000;

/// The columns that the relay writes.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RowResult {
    state: &'static str,
    finished_at: Option<i64>,
    may_have_arrived: Option<bool>,
    status: Option<u16>,
    rule: Option<String>,
    detail: Option<String>,
}

impl RowResult {
    pub(super) fn pending() -> Self {
        Self {
            state: State::Pending.as_str(),
            ..Self::default()
        }
    }

    pub(super) fn of(entry: &Entry) -> Self {
        if entry.state == State::Pending {
            return Self::pending();
        }
        Self {
            state: entry.state.as_str(),
            finished_at: entry.finished_at,
            may_have_arrived: (entry.state != State::Delivered)
                .then(|| entry.arrival() == ArrivalStatus::MayHaveArrived),
            status: entry.last.status,
            rule: entry.last.rule.clone(),
            detail: entry.last.detail.clone(),
        }
    }

    pub(super) fn not_enqueued(rule: &str, detail: &str, may_have_arrived: bool, now: i64) -> Self {
        Self {
            state: NOT_ENQUEUED,
            finished_at: Some(now),
            may_have_arrived: Some(may_have_arrived),
            status: None,
            rule: Some(rule.to_owned()),
            detail: Some(detail.to_owned()),
        }
    }

    pub(super) fn is_in(&self, row: &TableRow) -> bool {
        self.state == row.state && self.finished_at == row.finished_at
    }

    fn assignments(&self) -> String {
        let text = |value: &Option<String>| {
            let short = value
                .as_ref()
                .map(|it| String::from_iter(it.chars().take(MAX_DETAIL_CHARS)));
            list(short.map(|it| format!("_utf8mb4 {}", HexLiteral(it.as_bytes()))))
        };
        format!(
            "state = '{}', finished_at = {}, may_have_arrived = {}, last_status = {}, last_rule = {}, last_detail = {}",
            self.state,
            list(self.finished_at),
            list(self.may_have_arrived),
            list(self.status),
            text(&self.rule),
            text(&self.detail)
        )
    }
}

impl TableReader {
    /// Writes the results of the messages that this relay has ended. Returns whether more may wait.
    pub(super) async fn write_ended(&mut self, server: &mut TableConnection) -> Result<bool, TableError> {
        let ended = Vec::from_iter(std::iter::from_fn(|| self.ended.try_recv().ok()).take(BATCH));
        if ended.is_empty() {
            return Ok(false);
        }
        let mut keys: BTreeMap<&str, Vec<HexLiteral<'_>>> = BTreeMap::new();
        for (target, key) in &ended {
            keys.entry(target).or_default().push(HexLiteral(key.as_bytes()));
        }
        let of_target = |(target, keys): (&str, _)| {
            format!(
                "target = {} AND message_key IN ({})",
                HexLiteral(target.as_bytes()),
                list(keys)
            )
        };
        let select = format!(
            "SELECT {COLUMNS} FROM storybus_outgoing FORCE INDEX (storybus_outgoing_key)
            WHERE state IN ('pending', 'parked') AND ({})",
            Vec::from_iter(keys.into_iter().map(of_target)).join(" OR ")
        );
        let rows = server
            .query(select)
            .await?
            .iter()
            .map(TableRow::read)
            .collect::<Result<_, _>>()?;
        let found = self.look_up(rows).await?.into_iter();
        let results = Vec::from_iter(found.filter_map(|(row, entry)| Some((row, RowResult::of(&entry?)))));
        self.write(server, &results).await?;
        Ok(ended.len() == BATCH)
    }

    /// Each row with the outbox's message of its name. A message that cannot be read is left out with its row.
    pub(super) async fn look_up(
        &self,
        rows: Vec<TableRow>,
    ) -> Result<Vec<(TableRow, Option<Entry>)>, OutboxError> {
        let mut keys: BTreeMap<Target, Vec<Key>> = BTreeMap::new();
        for (target, key) in rows.iter().filter_map(|row| row.name().ok()) {
            keys.entry(target).or_default().push(key);
        }
        let mut entries = BTreeMap::new();
        for (target, keys) in keys {
            let found = self
                .context
                .outbox
                .show_all(&target, &Vec::from_iter(&keys))
                .await?;
            entries.insert(target.to_string(), found);
        }
        let with_entry = |row: TableRow| {
            let of_target = entries.get_mut(&text(&row.target));
            match of_target.and_then(|it| it.remove(&text(&row.key))).transpose() {
                Ok(entry) => Some((row, entry)),
                Err(error) => {
                    tracing::warn!(
                        row = row.id,
                        target_name = text(&row.target),
                        key = text(&row.key),
                        %error,
                        "a row of storybus_outgoing gets no result, because its message in the outbox cannot be \
                         read; correct that message in sender_log"
                    );
                    None
                }
            }
        };
        Ok(rows.into_iter().filter_map(with_entry).collect())
    }

    /// Writes results into their rows. A sweep finds those that another transaction has locked.
    pub(super) async fn write(
        &mut self,
        server: &mut TableConnection,
        results: &[(TableRow, RowResult)],
    ) -> Result<(), TableError> {
        if results.is_empty() {
            return Ok(());
        }
        let ids = results.iter().map(|(row, _)| row.id);
        let free = server
            .begin_locking(ids, "state IN ('taking', 'pending', 'parked')")
            .await?;
        let mut rows: BTreeMap<&RowResult, Vec<&TableRow>> = BTreeMap::new();
        for (row, result) in results {
            match free.binary_search(&row.id) {
                Ok(_) => rows.entry(result).or_default().push(row),
                Err(_) => self.locked.add(row, self.clock.elapsed()),
            }
        }
        let updates = rows.iter().map(|(result, rows)| {
            let ids = list(rows.iter().map(|row| row.id));
            format!("UPDATE {BY_ID} SET {} WHERE id IN ({ids});", result.assignments())
        });
        server
            .query(format!("{}COMMIT", String::from_iter(updates)))
            .await?;
        for (result, rows) in rows {
            self.report.count(result.state, rows.len());
            for row in rows.iter().filter(|_| result.state == NOT_ENQUEUED) {
                tracing::warn!(
                    row = row.id,
                    target_name = text(&row.target),
                    key = text(&row.key),
                    rule = result.rule,
                    why = result.detail,
                    "a row of storybus_outgoing is no message that can be sent"
                );
            }
        }
        Ok(())
    }
}
