//! From the outbox back into the rows: what became of each message.

use std::collections::BTreeMap;

use storybus_sender::outbox::{ArrivalStatus, Entry, OutboxError, State};
use storybus_sender::ports::Clock as _;
use storybus_sender::{Key, Target};

use super::row::{COLUMNS, TableRow, text};
use super::server::{BY_ID, HexLiteral, TableConnection, column, list, text_literal};
use super::{BATCH, TableError, TableReader};
use crate::relay::KEY_REUSED;

const NOT_ENQUEUED: &str = "not_enqueued";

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

    fn of(entry: &Entry) -> Self {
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

    /// What a row gets in place of this result if its payload is not that of the outbox's message.
    fn for_other_payload(&self) -> Self {
        let (state, is_delivered) = (self.state, self.state == State::Delivered.as_str());
        let detail = format!(
            "the row's present payload was not sent. The outbox had former bytes under this key, and those are {state}"
        );
        Self {
            state: NOT_ENQUEUED,
            may_have_arrived: Some(is_delivered || self.may_have_arrived == Some(true)),
            rule: Some(KEY_REUSED.to_owned()),
            detail: Some(detail),
            ..self.clone()
        }
    }

    fn assignments(&self) -> String {
        format!(
            "state = '{}', finished_at = {}, may_have_arrived = {}, last_status = {}, last_rule = {}, last_detail = {}",
            self.state,
            list(self.finished_at),
            list(self.may_have_arrived),
            list(self.status),
            text_literal(self.rule.as_deref()),
            text_literal(self.detail.as_deref())
        )
    }
}

/// A result for a row.
#[derive(Debug)]
pub(super) struct RowUpdate {
    row: TableRow,
    result: RowResult,
    /// Of its payload.
    size: u64,
    /// The SHA-256 of the bytes that a final result is about. The application may have edited the row since it was taken.
    payload_hash: Option<String>,
}

impl RowUpdate {
    pub(super) fn new(row: TableRow, result: RowResult, size: usize) -> Self {
        Self {
            row,
            result,
            size: size as u64,
            payload_hash: None,
        }
    }

    /// The state of the row's message in the outbox.
    pub(super) fn of(row: TableRow, entry: &Entry) -> Self {
        let is_final = matches!(entry.state, State::Delivered | State::Refused);
        Self {
            row,
            result: RowResult::of(entry),
            size: entry.size,
            payload_hash: entry.payload_hash.clone().filter(|_| is_final),
        }
    }

    pub(super) fn is_change(&self) -> bool {
        self.result.state != self.row.state || self.result.finished_at != self.row.finished_at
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
        let results = Vec::from_iter(found.filter_map(|(row, entry)| Some(RowUpdate::of(row, &entry?))));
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
        mut updates: &[RowUpdate],
    ) -> Result<(), TableError> {
        while !updates.is_empty() {
            let (portion, later) = updates.split_at(self.limit.portion(updates.iter().map(|it| it.size)));
            self.write_portion(server, portion).await?;
            updates = later;
        }
        Ok(())
    }

    async fn write_portion(
        &mut self,
        server: &mut TableConnection,
        updates: &[RowUpdate],
    ) -> Result<(), TableError> {
        let hash = match updates.iter().any(|it| it.payload_hash.is_some()) {
            true => "SHA2(payload, 256)",
            false => "NULL",
        };
        let lock = format!(
            "START TRANSACTION; SELECT id, {hash} FROM {BY_ID}
            WHERE id IN ({}) AND state IN ('taking', 'pending', 'parked') FOR UPDATE SKIP LOCKED",
            list(updates.iter().map(|it| it.row.id))
        );
        let mut free = BTreeMap::<i64, Option<String>>::new();
        for row in server.query(lock).await? {
            free.insert(column(&row, 0)?, column(&row, 1)?);
        }
        let mut rows: BTreeMap<RowResult, Vec<&TableRow>> = BTreeMap::new();
        for RowUpdate {
            row,
            result,
            payload_hash,
            ..
        } in updates
        {
            let Some(present_hash) = free.get(&row.id) else {
                self.locked.add(row, self.clock.elapsed());
                continue;
            };
            let result = match payload_hash.is_none() || payload_hash == present_hash {
                true => result.clone(),
                false => result.for_other_payload(),
            };
            rows.entry(result).or_default().push(row);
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
