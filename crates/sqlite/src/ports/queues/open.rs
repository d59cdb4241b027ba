//! A queue in the writer's hands: its rows, wherever they are, and its window.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use storybus_core::domain::delivery::QueueCounts;
use storybus_core::domain::time::Millis;

use super::row::{self, Counters, DeadRow, QueueRow, RowState};
use super::window::{ROWS, Window};
use crate::error::Failure;
use crate::registry::Queue;
use crate::rows::{self, Rows as _};
use crate::write::batch::Batch;
use crate::write::log::change::{Change, Message};
use crate::write::writer::State;

/// How many rows one decision shows again or removes, so that it does not hold up the others.
pub(super) const BUDGET: usize = 500;

pub(crate) struct OpenQueue<'a> {
    pub(super) state: &'a mut State,
    pub(super) queue: Arc<Queue>,
    /// Taken from the state, and put back when this is dropped.
    pub(super) window: Window,
}

impl<'a> OpenQueue<'a> {
    /// `None` if its consumer was deleted.
    pub(crate) fn new(state: &'a mut State, id: i64) -> Result<Option<Self>, Failure> {
        let Some(queue) = state.registry().queue_of_id(id) else {
            return Ok(None);
        };
        let window = match state.windows().remove(&id) {
            Some(window) => window,
            None => new_window(state, &queue)?,
        };
        Ok(Some(Self { state, queue, window }))
    }

    pub(super) fn now(&self) -> Millis {
        self.state.now()
    }

    /// A message that is still in memory.
    pub(super) fn unapplied_message(&self, seq: i64) -> Option<&Arc<Message>> {
        self.state.unapplied(|batch| message(batch, seq))
    }

    /// The row at a position. Purged rows are gone, but those that were settled before are not.
    pub(super) fn row(&self, position: i64) -> Result<Option<QueueRow>, Failure> {
        if let Some(row) = self.window.unread(position) {
            return Ok(Some(row.clone()));
        }
        let place = (self.queue.id(), position);
        let unapplied = self.state.unapplied(|batch| {
            let published = || message(batch, position).filter(|it| it.queues.contains(&place.0));
            batch
                .queued
                .get(&place)
                .cloned()
                .or_else(|| Some(Some(published()?.row())))
        });
        let row = match unapplied {
            Some(row) => row,
            None => QueueRow::find(self.state, place)?,
        };
        Ok(row.filter(|row| !row.state.is_live() || position >= self.queue.floor()))
    }

    /// A row that the window has.
    pub(super) fn live_row(&self, position: i64) -> Result<QueueRow, Failure> {
        let gone = || {
            Failure::Stored(format!(
                "row {position} of queue {} is not there",
                self.queue.id()
            ))
        };
        self.row(position)?
            .filter(|row| row.state.is_live())
            .ok_or_else(gone)
    }

    /// Replaces a live row, or removes it.
    pub(super) fn put(&mut self, position: i64, was: &QueueRow, row: Option<QueueRow>) {
        let hidden = [was.hidden_until(), row.as_ref().and_then(QueueRow::hidden_until)];
        let is_live = row.as_ref().is_some_and(|row| row.state.is_live());
        self.window.update(position, was.group, hidden, is_live);
        self.record_flow(position, was, row.as_ref());
        self.state
            .change(Change::Queued((self.queue.id(), position), was.state, row));
    }

    fn record_flow(&self, position: i64, was: &QueueRow, row: Option<&QueueRow>) {
        let place = position.cast_unsigned();
        match row {
            Some(row) if row.state.is_live() => {
                if row.receives > was.receives.max(1) {
                    (self.queue.flow()).note_redelivery(place, row.message_id, self.now());
                }
            }
            _ => {
                let mut flow = self.queue.flow();
                flow.note_exit(place);
                if row.is_some_and(|row| row.state == RowState::Acknowledged) {
                    flow.note_success(self.now());
                }
            }
        }
    }

    /// Copies a row to the dead letters.
    pub(super) fn dead_letter(&mut self, position: i64, row: &QueueRow, reason: Option<String>) {
        let (row, dead_at) = (row.clone(), self.now());
        self.state.change(Change::Dead(
            (self.queue.id(), position),
            DeadRow { row, reason, dead_at },
        ));
    }

    /// Up to so many live rows behind a position, in order.
    fn live_behind(&self, after: i64, most: usize) -> Result<Vec<(i64, QueueRow)>, Failure> {
        let id = self.queue.id();
        let changed = |position| {
            self.state
                .unapplied(|batch| batch.queued.get(&(id, position)))
                .cloned()
        };
        let live = |position, row: Option<QueueRow>| Some((position, row.filter(|row| row.state.is_live())?));
        let (mut found, mut last) = (Vec::with_capacity(most), after.max(self.queue.floor() - 1));
        let mut statement = self.state.prepare(row::LIVE_BEHIND)?;
        let mut stored = statement.query([id, last])?;
        while found.len() < most
            && let Some(row) = stored.next()?
        {
            last = row.get(row::POSITION)?;
            found.extend(live(
                last,
                changed(last).map_or_else(|| QueueRow::read(row).map(Some), Ok)?,
            ));
        }
        let published = self
            .state
            .batches()
            .flat_map(|batch| batch.messages_from(last + 1));
        let queued = published.filter(|it| it.queues.contains(&id));
        let queued = queued.filter_map(|it| live(it.seq, changed(it.seq).unwrap_or_else(|| Some(it.row()))));
        found.extend(queued.take(most - found.len()));
        Ok(found)
    }

    /// Loads more rows into the window. Returns `false` if it had all.
    pub(super) fn load(&mut self) -> Result<bool, Failure> {
        let Some(after) = self.window.unloaded() else {
            return Ok(false);
        };
        let rows = self.live_behind(after, ROWS)?;
        if rows.len() < ROWS {
            self.window.catch_up();
        }
        rows.into_iter()
            .for_each(|(position, row)| self.window.load(position, row));
        Ok(true)
    }

    /// Shows rows whose visibility timeout has ended. Returns whether there may be more.
    pub(super) fn show_due(&mut self) -> Result<bool, Failure> {
        for _ in 0..BUDGET {
            let Some((_, position)) = self.window.next_due().filter(|(due, _)| *due <= self.now()) else {
                return Ok(false);
            };
            let row = self.live_row(position)?;
            self.put(position, &row, Some(row.shown()));
        }
        Ok(true)
    }

    /// The oldest live row.
    fn first(&self) -> Result<Option<(i64, QueueRow)>, Failure> {
        let first = self.live_behind(0, 1)?.pop();
        let end = || self.state.status().positions.load(Ordering::Acquire) + 1;
        self.queue
            .raise_floor(first.as_ref().map_or_else(end, |(position, _)| *position));
        Ok(first)
    }

    /// Shows what is due and removes what has expired. Returns whether there may be more of that.
    fn tidy(&mut self) -> Result<bool, Failure> {
        if self.show_due()? {
            return Ok(true);
        }
        let now = self.state.status().deletion_time(self.now());
        for _ in 0..BUDGET {
            let Some((position, row)) = self.first()?.filter(|(_, row)| row.expires_at() <= now) else {
                return Ok(false);
            };
            self.state.status().count_expired(self.queue.id());
            self.put(position, &row, None);
        }
        Ok(true)
    }

    /// Counts, or shows some of what is overdue and returns `None`.
    pub(super) fn counts(&mut self) -> Result<Option<QueueCounts>, Failure> {
        if self.show_due()? {
            return Ok(None);
        }
        let (id, oldest_at) = (self.queue.id(), self.first()?.map(|(_, row)| row.enqueued_at));
        let sql =
            "SELECT visible, in_flight, dead_lettered, (SELECT value FROM meta WHERE name = 'log_applied')
                   FROM queue WHERE id = ?1";
        let stored = self.state.find(sql, [id], |row| {
            let counters = Counters {
                visible: row.get(0)?,
                in_flight: row.get(1)?,
                dead_lettered: row.get(2)?,
            };
            Ok((counters, row.get::<_, i64>(3)?.cast_unsigned()))
        })?;
        let (mut counters, applied) = stored.unwrap_or_default();
        for batch in self.state.batches().filter(|batch| !batch.is_before(applied)) {
            counters += batch.counters.get(&id).copied().unwrap_or_default();
        }
        let whole = |count| u64::try_from(count).unwrap_or(0);
        Ok(Some(QueueCounts {
            visible: whole(counters.visible),
            in_flight: whole(counters.in_flight),
            dead_lettered: whole(counters.dead_lettered),
            has_more_dead_letters: false,
            oldest_at,
        }))
    }
}

impl Drop for OpenQueue<'_> {
    /// Tells the receives that wait.
    fn drop(&mut self) {
        let (id, window) = (self.queue.id(), std::mem::take(&mut self.window));
        self.state.set_timer(id, false);
        if window.may_be_ready() {
            self.state.stir(id);
        }
        self.state.windows().insert(id, window);
    }
}

fn message(batch: &Batch, seq: i64) -> Option<&Arc<Message>> {
    batch
        .messages_from(seq)
        .first()
        .filter(|message| message.seq == seq)
}

/// A window with the hidden rows. The database has them all, because no row changes while its queue has no window.
fn new_window(state: &State, queue: &Queue) -> Result<Window, Failure> {
    let sql = "SELECT position, grp, visible_at FROM queue_message INDEXED BY queue_hidden
               WHERE queue = ?1 AND state = 2 AND position >= ?2";
    let (mut statement, mut window) = (state.prepare(sql)?, Window::default());
    let mut hidden = statement.query([queue.id(), queue.floor()])?;
    while let Some(row) = hidden.next()? {
        window.update(
            row.get(0)?,
            row.get(1)?,
            [None, Some(rows::millis(row, 2)?)],
            true,
        );
    }
    Ok(window)
}

/// The sweeper of the queues: it shows the rows whose visibility timeout has ended, and removes expired ones.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Round {
    /// The last queue that is done.
    queue: i64,
}

impl Round {
    const QUEUES: usize = 16;

    pub(crate) fn is_at_start(self) -> bool {
        self.queue == 0
    }

    /// Tidies the next few queues. Returns whether one of them has more to do.
    pub(crate) fn step(&mut self, state: &mut State) -> Result<bool, Failure> {
        for _ in 0..Self::QUEUES {
            let Some(id) = state.registry().queue_after(self.queue).map(|queue| queue.id()) else {
                self.queue = 0;
                break;
            };
            // A queue that cannot be read does not stop the round.
            self.queue = id;
            if let Some(mut queue) = OpenQueue::new(state, id)?
                && queue.tidy()?
            {
                self.queue = id - 1;
                return Ok(true);
            }
        }
        Ok(false)
    }
}
