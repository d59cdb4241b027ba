//! From the table into the outbox.

use std::collections::BTreeMap;

use futures::TryStreamExt as _;
use sqlx::AssertSqlSafe;
use storybus_sender::message::Message;
use storybus_sender::outbox::{EnqueueError, Enqueued, Filter, Outbox, OutboxError};
use storybus_sender::ports::Clock as _;
use storybus_sender::{Key, Target};

use super::results::RowResult;
use super::row::{COLUMNS, TableRow};
use super::server::{BY_ID, BY_STATE, IS_READ_ONLY, TableConnection, column, in_time, list};
use super::{BATCH, TableError, TableReader};
use crate::relay::KEY_REUSED;
use crate::relay::portions::BatchPortions;

/// The rule of a row that no outbox takes.
const INVALID_ROW: &str = "table.invalid_row";
/// A transaction of the outbox ends with the message that passes this size.
const BYTES: usize = 8 * 1024 * 1024;

/// A row to enqueue, and since when its message may have arrived.
pub(super) struct RowToEnqueue {
    pub(super) row: TableRow,
    pub(super) unsure_since: Option<i64>,
}

impl RowToEnqueue {
    fn failed(&self, rule: &str, detail: &str, now: i64) -> (TableRow, RowResult) {
        let result = RowResult::not_enqueued(rule, detail, self.unsure_since.is_some(), now);
        (self.row.clone(), result)
    }
}

/// The messages for one transaction of the outbox, and what came of all so far.
#[derive(Default)]
struct Batch<'a> {
    intakes: Vec<&'a RowToEnqueue>,
    messages: Vec<Message>,
    bytes: usize,
    results: Vec<(TableRow, RowResult)>,
    /// The rows whose messages the outbox had already.
    known: Vec<TableRow>,
}

impl TableReader {
    /// Takes the next new rows. Returns whether more may wait.
    pub(super) async fn take(&mut self, server: &mut TableConnection) -> Result<bool, TableError> {
        let rows = self.next_rows(server).await?;
        if rows.is_empty() {
            return Ok(false);
        }
        // The lost messages must come first, or these would overtake them.
        if !self.outbox_has_latest().await? {
            self.recover(server).await?;
        }
        let has_more = rows.len() == BATCH;
        let free = server
            .begin_locking(rows.iter().map(|row| row.id), "state = 'new'")
            .await?;
        let mut intakes = Vec::new();
        for mut row in rows {
            if self.locked.holds_up(&row) {
                continue;
            }
            if free.binary_search(&row.id).is_err() {
                self.locked.add(&row, self.clock.elapsed());
                continue;
            }
            "taking".clone_into(&mut row.state);
            intakes.push(RowToEnqueue {
                row,
                unsure_since: None,
            });
        }
        let (now, ids) = (
            storybus_edi::now(&self.clock).0,
            list(intakes.iter().map(|it| it.row.id)),
        );
        let mark =
            format!("UPDATE {BY_ID} SET state = 'taking', taken_at = {now} WHERE id IN ({ids}); COMMIT");
        server.query(mark).await?;
        self.report.count("taken", intakes.len());
        self.enqueue(server, &intakes).await?;
        Ok(has_more)
    }

    /// The new rows with the lowest ids. A transaction may commit long after its insert, so this has no cursor.
    async fn next_rows(&mut self, server: &mut TableConnection) -> Result<Vec<TableRow>, TableError> {
        self.locked.refresh(server, self.clock.elapsed()).await?;
        self.report.locked(self.locked.summary());
        let limit = if self.locked.is_full() { 0 } else { BATCH };
        let others = self.locked.other_rows();
        let select = format!(
            "SELECT {COLUMNS} FROM {BY_STATE} WHERE state = 'new' AND {others} ORDER BY id LIMIT {limit}"
        );
        let answer = server.query(format!("SELECT {IS_READ_ONLY}; {select}")).await?;
        match answer.split_first() {
            Some((is_read_only, rows)) if column::<i64>(is_read_only, 0)? == 0 => {
                rows.iter().map(TableRow::read).collect()
            }
            _ => Err(TableError::read_only()),
        }
    }

    /// False after a failover of the outbox that has lost its latest messages.
    async fn outbox_has_latest(&self) -> Result<bool, OutboxError> {
        match &self.latest {
            Some((target, key)) => Ok(!self.context.outbox.show_all(target, &[key]).await?.is_empty()),
            None => Ok(true),
        }
    }

    /// Notes the outbox's newest message as the latest.
    pub(super) async fn note_latest(&mut self) -> Result<(), OutboxError> {
        let filter = Filter {
            newest_first: true,
            ..Filter::default()
        };
        let newest = self.context.outbox.list(&filter, 1).await?.pop();
        self.latest = newest.and_then(|it| Target::new(it.target).ok().zip(Key::new(it.key).ok()));
        Ok(())
    }

    /// Enqueues these rows in the order of their ids, and writes what came of that.
    pub(super) async fn enqueue(
        &mut self,
        server: &mut TableConnection,
        intakes: &[RowToEnqueue],
    ) -> Result<(), TableError> {
        if intakes.is_empty() {
            return Ok(());
        }
        self.has_new_doubts |= intakes.iter().any(|it| it.unsure_since.is_some());
        let by_id = BTreeMap::from_iter(intakes.iter().map(|it| (it.row.id, it)));
        let ids = list(by_id.keys());
        let select = format!("SELECT id, content_type, payload FROM {BY_ID} WHERE id IN ({ids}) ORDER BY id");
        let (mut batch, now) = (Batch::default(), storybus_edi::now(&self.clock).0);
        let mut payloads = sqlx::raw_sql(AssertSqlSafe(select)).fetch(&mut server.0);
        while let Some(found) = in_time(payloads.try_next()).await? {
            let Some(&intake) = by_id.get(&column(&found, 0)?) else {
                continue;
            };
            match intake.row.message(column(&found, 1)?, column(&found, 2)?) {
                Ok(message) => batch.add(intake, message),
                Err(invalid) => batch
                    .results
                    .push(intake.failed(INVALID_ROW, &invalid.to_string(), now)),
            }
            drop(found);
            if batch.bytes >= BYTES {
                batch.commit(&self.context.outbox, &mut self.latest, now).await?;
            }
        }
        drop(payloads);
        batch.commit(&self.context.outbox, &mut self.latest, now).await?;
        for (row, entry) in self.look_up(batch.known).await? {
            // If it was purged just now, a sweep finds its row.
            batch
                .results
                .extend(entry.map(|entry| (row, RowResult::of(&entry))));
        }
        self.write(server, &batch.results).await
    }

    /// Reserves the document numbers of interchanges in doubt, so that a rebuilt copy in a later row is stopped.
    pub(super) async fn reserve_doubts(&mut self) -> Result<(), TableError> {
        if self.has_new_doubts {
            match self.context.store.reserve_lost_attempts(None).await {
                Ok(_) | Err(storybus_edi::Error::NoTables) => self.has_new_doubts = false,
                Err(error) => return Err(TableError::Unavailable(error.to_string())),
            }
        }
        Ok(())
    }
}

impl<'a> Batch<'a> {
    fn add(&mut self, intake: &'a RowToEnqueue, message: Message) {
        self.bytes += message.body.len();
        self.intakes.push(intake);
        self.messages.push(message);
    }

    /// Enqueues its messages. `latest` gets the last one that is new to the outbox.
    async fn commit(
        &mut self,
        outbox: &Outbox,
        latest: &mut Option<(Target, Key)>,
        now: i64,
    ) -> Result<(), TableError> {
        let (intakes, messages) = (
            std::mem::take(&mut self.intakes),
            std::mem::take(&mut self.messages),
        );
        self.bytes = 0;
        let doubts = Vec::from_iter(intakes.iter().map(|it| it.unsure_since));
        let mut portions = BatchPortions::of(messages.len());
        while let Some(portion) = portions.current() {
            match outbox
                .enqueue_in_doubt(&messages[portion.clone()], &doubts[portion.clone()])
                .await
            {
                Ok(enqueued) => {
                    for (at, enqueued) in portion.zip(enqueued) {
                        let row = intakes[at].row.clone();
                        if let Enqueued::New { .. } = enqueued {
                            *latest = Some((messages[at].target.clone(), messages[at].key.clone()));
                            self.results.push((row, RowResult::pending()));
                        } else {
                            self.known.push(row);
                        }
                    }
                    portions.committed();
                }
                Err((0, error @ EnqueueError::KeyReused { .. })) => {
                    self.results
                        .push(intakes[portion.start].failed(KEY_REUSED, &error.to_string(), now));
                    portions.skip_first();
                }
                Err((place, EnqueueError::KeyReused { .. })) => portions.cut_before(place),
                Err((_, EnqueueError::Outbox(error))) => return Err(error.into()),
                Err((_, error)) => return Err(TableError::Unavailable(format!("the outbox: {error}"))),
            }
        }
        Ok(())
    }
}
