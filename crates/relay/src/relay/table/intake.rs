//! From the table into the outbox.

use std::collections::BTreeMap;
use std::time::Duration;

use storybus_sender::message::Message;
use storybus_sender::outbox::{
    ArrivalStatus, EnqueueError, EnqueueOptions, Enqueued, Entry, Filter, OutboxError, State,
};
use storybus_sender::ports::Clock as _;
use storybus_sender::{Key, Target, TraceContext};

use super::pace::Lock;
use super::results::{RowResult, RowUpdate};
use super::row::{COLUMNS, TableRow, text};
use super::server::{BY_ID, BY_STATE, IS_READ_ONLY, TableConnection, column, list};
use super::{TableError, TableReader};
use crate::relay::KEY_REUSED;
use crate::relay::portions::BatchPortions;

/// The rule of a row that no outbox takes.
const INVALID_ROW: &str = "table.invalid_row";
/// How often a relay looks whether the table has got the columns for trace contexts.
const TRACE_CHECK: Duration = Duration::from_secs(10);

/// A row to enqueue, and since when its message may have arrived.
pub(super) struct RowToEnqueue {
    pub(super) row: TableRow,
    pub(super) unsure_since: Option<i64>,
}

/// What the outbox has made of a portion of rows.
#[derive(Default)]
struct Outcomes<'a> {
    /// The results of the rows that are new to it.
    new: Vec<RowUpdate>,
    /// The rows whose messages it had already.
    known: Vec<TableRow>,
    /// The rows that it does not take.
    failed: Vec<FailedRow<'a>>,
}

struct FailedRow<'a> {
    intake: &'a RowToEnqueue,
    size: usize,
    rule: &'static str,
    detail: String,
}

impl TableReader {
    /// Takes the next new rows. Returns whether more may wait.
    pub(super) async fn take(&mut self, server: &mut TableConnection) -> Result<bool, TableError> {
        let most = self.lookahead.rows();
        let (rows, is_turn) = self.next_rows(server, most).await?;
        let taken = self.take_portion(server, &rows).await?;
        let has_more = rows.len() == most || taken < rows.len();
        match is_turn {
            true => self.turns.note_turn(&rows, has_more),
            false => self.turns.note_lowest(&rows, has_more),
        }
        Ok(has_more || is_turn)
    }

    /// Returns how many of the first rows it has taken, or found to be held up.
    async fn take_portion(
        &mut self,
        server: &mut TableConnection,
        rows: &[TableRow],
    ) -> Result<usize, TableError> {
        if rows.is_empty() {
            return Ok(0);
        }
        // The lost messages must come first, or these would overtake them.
        if !self.outbox_has_latest().await? {
            self.recover(server).await?;
        }
        let ids = rows.iter().map(|row| row.id);
        let sizes = self
            .lookahead
            .measure(server, &mut self.limit, ids, Lock::FreeIn("new"))
            .await?;
        let mut intakes = Vec::new();
        for (row, size) in rows.iter().zip(&sizes) {
            if self.locked.holds_up(row) {
                continue;
            }
            if size.is_none() {
                self.locked.add(row, self.clock.elapsed());
                continue;
            }
            intakes.push(RowToEnqueue {
                row: TableRow {
                    state: "taking".to_owned(),
                    ..row.clone()
                },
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
        Ok(sizes.len())
    }

    /// The new rows with the lowest ids, and whether they are only those of the targets whose turn it is. A transaction
    /// may commit long after its insert, so this has no cursor.
    async fn next_rows(
        &mut self,
        server: &mut TableConnection,
        most: usize,
    ) -> Result<(Vec<TableRow>, bool), TableError> {
        self.locked.refresh(server, self.clock.elapsed()).await?;
        self.report.locked(self.locked.summary());
        let limit = if self.locked.is_full() { 0 } else { most };
        let (others, began) = (self.locked.other_rows(), self.clock.elapsed());
        let turn = self.turns.condition(began);
        let select = format!(
            "SELECT {COLUMNS} FROM {BY_STATE} WHERE state = 'new' AND {others} AND {} ORDER BY id LIMIT {limit}",
            turn.as_deref().unwrap_or("TRUE")
        );
        let has_saves = self.saves.has_new_rows_sql();
        let poll = format!("SELECT {IS_READ_ONLY}, {has_saves}; {select}");
        let answer = server.query(poll).await;
        if turn.is_some() {
            self.turns.rest(began, self.clock.elapsed());
            // The server has ended a search that took too long. The lowest ids still go on.
            if let Err(TableError::Refused(_)) = answer {
                return Ok((Vec::new(), true));
            }
        }
        match answer?.split_first() {
            Some((flags, rows)) if column::<i64>(flags, 0)? == 0 => {
                self.saves.has_new_rows = column::<i64>(flags, 1)? != 0;
                let rows = rows.iter().map(TableRow::read).collect::<Result<_, _>>()?;
                Ok((rows, turn.is_some()))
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

    /// Enqueues a measured portion of rows in the order of their ids, and writes what came of that.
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
        let trace = self.trace_columns(server).await?;
        let select =
            format!("SELECT id, content_type, payload, {trace} FROM {BY_ID} WHERE id IN ({ids}) ORDER BY id");
        let mut options = Vec::new();
        let (mut outcomes, mut valid, mut messages) = (Outcomes::default(), Vec::new(), Vec::new());
        for found in server.query(select).await? {
            let Some(&intake) = by_id.get(&column(&found, 0)?) else {
                continue;
            };
            let payload: Vec<u8> = column(&found, 2)?;
            let size = payload.len();
            match intake.row.message(column(&found, 1)?, payload) {
                Ok(message) => {
                    valid.push(intake);
                    messages.push(message);
                    let [parent, state] =
                        [column(&found, 3)?, column(&found, 4)?].map(|it: Option<&[u8]>| it.map(text));
                    options.push(EnqueueOptions {
                        unsure_since: intake.unsure_since,
                        trace: parent.and_then(|it| TraceContext::of_headers(&it, state.as_deref())),
                    });
                }
                Err(invalid) => outcomes.failed.push(FailedRow {
                    intake,
                    size,
                    rule: INVALID_ROW,
                    detail: invalid.to_string(),
                }),
            }
        }
        self.commit(&valid, messages, &options, &mut outcomes).await?;
        let mut updates = outcomes.new;
        // If a message was purged just now, a sweep finds its row.
        let known = self.look_up(outcomes.known).await?.into_iter();
        updates.extend(known.filter_map(|(row, entry)| Some(RowUpdate::of(row, &entry?))));
        updates.extend(self.results_of_failed(outcomes.failed).await?);
        self.write(server, &updates).await
    }

    /// The expressions for a row's trace context. A table of an earlier release has no columns for it, and may get them
    /// at any time.
    async fn trace_columns(&mut self, server: &mut TableConnection) -> Result<&'static str, TableError> {
        let now = self.clock.elapsed();
        if self.trace_check_at.is_some_and(|at| at <= now) {
            let are_there = "(SELECT COUNT(*) FROM information_schema.columns WHERE table_schema = DATABASE()
                AND table_name = 'storybus_outgoing' AND column_name IN ('traceparent', 'tracestate')
                AND FIND_IN_SET('select', privileges)) = 2";
            self.trace_check_at = (!server.holds(are_there).await?).then_some(now + TRACE_CHECK);
        }
        Ok(match self.trace_check_at {
            None => "LEFT(traceparent, 4096), LEFT(tracestate, 4096)",
            Some(_) => "NULL, NULL",
        })
    }

    /// Enqueues the message of each of these rows.
    async fn commit<'a>(
        &mut self,
        intakes: &[&'a RowToEnqueue],
        messages: Vec<Message>,
        options: &[EnqueueOptions],
        outcomes: &mut Outcomes<'a>,
    ) -> Result<(), TableError> {
        let mut portions = BatchPortions::of(messages.len());
        while let Some(portion) = portions.current() {
            let outbox = &self.context.outbox;
            match outbox
                .enqueue_with(&messages[portion.clone()], &options[portion.clone()])
                .await
            {
                Ok(enqueued) => {
                    for (at, enqueued) in portion.zip(enqueued) {
                        let (row, message) = (intakes[at].row.clone(), &messages[at]);
                        if let Enqueued::New { .. } = enqueued {
                            self.latest = Some((message.target.clone(), message.key.clone()));
                            outcomes
                                .new
                                .push(RowUpdate::new(row, RowResult::pending(), message.body.len()));
                        } else {
                            outcomes.known.push(row);
                        }
                    }
                    portions.committed();
                }
                Err((0, error @ EnqueueError::KeyReused { .. })) => {
                    outcomes.failed.push(FailedRow {
                        intake: intakes[portion.start],
                        size: messages[portion.start].body.len(),
                        rule: KEY_REUSED,
                        detail: error.to_string(),
                    });
                    portions.skip_first();
                }
                Err((place, EnqueueError::KeyReused { .. })) => portions.cut_before(place),
                Err((_, EnqueueError::Outbox(error))) => return Err(error.into()),
                Err((_, error)) => return Err(TableError::Unavailable(format!("the outbox: {error}"))),
            }
        }
        Ok(())
    }

    /// A program sends a correction unless `may_have_arrived` is set. So that also covers an earlier message of the row's key.
    async fn results_of_failed(&self, failed: Vec<FailedRow<'_>>) -> Result<Vec<RowUpdate>, OutboxError> {
        let rows = Vec::from_iter(failed.iter().map(|it| it.intake.row.clone()));
        let found = self.look_up(rows).await?.into_iter();
        let earlier = BTreeMap::from_iter(found.map(|(row, entry)| (row.id, entry)));
        let now = storybus_edi::now(&self.clock).0;
        let update = |FailedRow {
                          intake,
                          size,
                          rule,
                          detail,
                      }: FailedRow<'_>| {
            let has_nothing = match earlier.get(&intake.row.id) {
                Some(Some(entry)) => has_ended_unprocessed(entry),
                // The message of a reused key was purged just now.
                Some(None) => rule != KEY_REUSED,
                // It cannot be read.
                None => false,
            };
            let result =
                RowResult::not_enqueued(rule, &detail, intake.unsure_since.is_some() || !has_nothing, now);
            RowUpdate::new(intake.row.clone(), result, size)
        };
        Ok(failed.into_iter().map(update).collect())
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

/// Whether the target has certainly not processed a message. An unfinished one may still go out.
fn has_ended_unprocessed(entry: &Entry) -> bool {
    entry.state == State::Refused
        && matches!(
            entry.arrival(),
            ArrivalStatus::NotArrived | ArrivalStatus::Rejected
        )
}
