//! The consumers' dead letters.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use async_trait::async_trait;
use rusqlite::Row;
use storybus_core::domain::archived::Position;
use storybus_core::domain::dead_letter::{Cause, DeadLetter, DeadLetterHead, HANDLER_FAILED};
use storybus_core::domain::delivery::QueueKey;
use storybus_core::domain::job::Turn;
use storybus_core::domain::time::Millis;
use storybus_core::ports::audit::AuditEntry;
use storybus_core::ports::dead_letters::{DeadLetterLimits, Wanted};
use storybus_core::ports::page::PageBudget;
use storybus_core::ports::queue_control::MAX_REDELIVERIES;
use storybus_core::ports::queues::RETENTION;
use storybus_core::ports::{DeadLetters, StoreError};
use storybus_protocol::id::{JobId, MessageId, WorkspaceId};

use crate::error::Failure;
use crate::inner::Inner;
use crate::messages;
use crate::ports::queues::row::Counters;
use crate::ports::{jobs, memo_kinds, memos};
use crate::reader::View;
use crate::rows::{self, Rows as _};
use crate::write::tx::Tx;

/// [`DeadLetters`] on SQLite.
///
/// Bodies are read by the reader. A take therefore reads first what it would get and then marks it in a transaction, which sees
/// whether that is still so. A dead letter whose message is damaged has a head, but is neither listed whole nor taken.
#[derive(Clone)]
pub struct SqliteDeadLetters {
    inner: Arc<Inner>,
}

impl SqliteDeadLetters {
    pub(crate) fn new(inner: Arc<Inner>) -> Self {
        Self { inner }
    }

    fn queue(&self, key: &QueueKey) -> Option<i64> {
        self.inner.registry.queue(key).map(|queue| queue.id())
    }

    /// Reads from a snapshot that has every dead letter.
    async fn read<R: Send + 'static>(
        &self,
        work: impl FnOnce(&View<'_>) -> Result<R, Failure> + Send + 'static,
    ) -> Result<R, StoreError> {
        let logged = &self.inner.status.logged_dead_letter;
        self.inner
            .writer
            .applied_up_to(logged.load(Ordering::Acquire))
            .await?;
        self.inner.history.read(work).await
    }
}

#[async_trait]
impl DeadLetters for SqliteDeadLetters {
    async fn expired_lately(&self, key: &QueueKey) -> Result<u64, StoreError> {
        let memo = memo_kinds::expired_dead_letters(key.consumer.as_str());
        let now = self.inner.clock.now();
        let read = self.inner.history.read(move |view| memos::find(view, &memo, now));
        Ok(read.await?.unwrap_or(0))
    }

    async fn list(
        &self,
        key: &QueueKey,
        message: Option<MessageId>,
        after: Option<&Position>,
        limits: DeadLetterLimits,
    ) -> Result<(Vec<DeadLetter>, bool), StoreError> {
        let Some(queue) = self.queue(key) else {
            return Ok((Vec::new(), false));
        };
        let (workspace, after) = (key.workspace.clone(), behind(after));
        self.read(move |view| {
                let limit = rows::limit(limits.letters.saturating_add(1));
                let page = |after| match message {
                    None => view.all(
                        concat!(
                            "SELECT ",
                            letter_columns!(),
                            " FROM dead_letter WHERE queue = ?1 AND position > ?2 ORDER BY position LIMIT ?3"
                        ),
                        (queue, after, limit),
                        Stone::read,
                    ),
                    Some(message) => view.all(
                        concat!(
                            "SELECT ",
                            letter_columns!(),
                            " FROM dead_letter INDEXED BY dead_letter_message_id
                              WHERE queue = ?1 AND message_id = ?4 AND position > ?2 ORDER BY position LIMIT ?3"
                        ),
                        (queue, after, limit, message.as_bytes()),
                        Stone::read,
                    ),
                };
                let (letters, more) = load(view, &workspace, after, limits, page)?;
                Ok((letters.into_iter().map(|(_, letter)| letter).collect(), more))
            })
            .await
    }

    async fn heads(
        &self,
        key: &QueueKey,
        after: Option<&Position>,
        limit: usize,
    ) -> Result<(Vec<DeadLetterHead>, bool), StoreError> {
        let values = (
            self.queue(key),
            behind(after),
            rows::limit(limit.saturating_add(1)),
        );
        let sql = "SELECT position, message, message_id, receives, dead_at, reason FROM dead_letter
                   WHERE queue = ?1 AND position > ?2 ORDER BY position LIMIT ?3";
        let read = |row: &Row<'_>| {
            Ok(DeadLetterHead {
                position: position(row.get(0)?, row.get(1)?),
                message_id: MessageId::from_bytes(row.get(2)?),
                receive_count: row.get(3)?,
                dead_at: rows::millis(row, 4)?,
                cause: row
                    .get::<_, Option<String>>(5)?
                    .map_or(Cause::MaxReceives, Cause::Rejected),
            })
        };
        let mut heads = self.read(move |view| view.all(sql, values, read)).await?;
        let more = heads.len() > limit;
        heads.truncate(limit);
        Ok((heads, more))
    }

    async fn last_times(&self, key: &QueueKey, limit: usize) -> Result<Vec<Millis>, StoreError> {
        let values = (self.queue(key), rows::limit(limit));
        let sql = "SELECT dead_at FROM dead_letter WHERE queue = ?1 ORDER BY position DESC LIMIT ?2";
        self.read(move |view| view.all(sql, values, |row| rows::millis(row, 0)))
            .await
    }

    async fn take(
        &self,
        key: &QueueKey,
        turn: &Turn,
        wanted: Wanted,
        after: Option<&Position>,
        limits: DeadLetterLimits,
    ) -> Result<Option<Vec<DeadLetter>>, StoreError> {
        let look = Look {
            queue: self.queue(key).unwrap_or_default(),
            workspace: key.workspace.clone(),
            job: turn.job.clone(),
            after: behind(after),
            wanted,
            limits,
        };
        loop {
            let at = look.clone();
            let found = self.read(move |view| at.read(view)).await?;
            let (at, turn, held) = (look.clone(), turn.clone(), found.held);
            let places: Arc<[i64]> = found.letters.iter().map(|(place, _)| *place).collect();
            let marked = self
                .inner
                .writer
                .beside(move |tx| at.mark(tx, &turn, held, &places))
                .await?;
            match marked {
                Marked::Overtaken => return Ok(None),
                Marked::Changed => {}
                Marked::Taken(taken) => {
                    let letters = found.letters.into_iter();
                    let ours = letters.filter(|(place, _)| taken.contains(place));
                    let of_job = |letter| DeadLetter {
                        taken_by: Some(look.job.clone()),
                        ..letter
                    };
                    return Ok(Some(ours.map(|(_, letter)| of_job(letter)).collect()));
                }
            }
        }
    }

    async fn has_damaged(&self, key: &QueueKey, wanted: Wanted) -> Result<bool, StoreError> {
        let (queue, workspace) = (self.queue(key).unwrap_or_default(), key.workspace.clone());
        let found = self.read(move |view| {
            let workspace = view.known_number(&workspace)?.unwrap_or_default();
            for stone in free(view, queue, &wanted, behind(None), MAX_REDELIVERIES)? {
                let loaded = messages::load_known(view, workspace, stone.message, stone.message_id);
                if view.unless_damaged(loaded)?.is_none() {
                    return Ok(true);
                }
            }
            Ok(false)
        });
        found.await
    }

    async fn delete(
        &self,
        queue: &QueueKey,
        positions: &[Position],
        audit: Option<&AuditEntry>,
    ) -> Result<Vec<Position>, StoreError> {
        let Some(queue) = self.queue(queue) else {
            return Ok(Vec::new());
        };
        let (places, entry): (Vec<_>, _) = (positions.iter().filter_map(place).collect(), audit.cloned());
        let deleted = self.inner.writer.beside(move |tx| {
            if let Some(entry) = &entry {
                crate::ports::audit::write(tx, entry)?;
            }
            let mut deleted = Vec::new();
            for (place, message) in &places {
                let sql = "DELETE FROM dead_letter WHERE queue = ?1 AND position = ?2 AND job IS NULL";
                if tx.execute(sql, (queue, place))? > 0 {
                    tx.count(queue, Counters::dead(-1));
                    deleted.push(position(*place, *message));
                }
            }
            Ok(deleted)
        });
        deleted.await
    }

    async fn remove(&self, key: &QueueKey, job: &JobId, positions: &[Position]) -> Result<(), StoreError> {
        let Some(queue) = self.queue(key) else {
            return Ok(());
        };
        let job = job.clone();
        let places: Vec<i64> = positions
            .iter()
            .filter_map(place)
            .map(|(place, _)| place)
            .collect();
        self.inner
            .writer
            .beside(move |tx| {
                for place in &places {
                    let sql = "DELETE FROM dead_letter WHERE queue = ?1 AND position = ?2 AND job = ?3";
                    if tx.execute(sql, (queue, place, job.as_str()))? > 0 {
                        tx.count(queue, Counters::dead(-1));
                    }
                }
                Ok(())
            })
            .await
    }

    async fn release(&self, key: &QueueKey, job: &JobId) -> Result<(), StoreError> {
        let Some(queue) = self.queue(key) else {
            return Ok(());
        };
        let job = job.clone();
        let sql =
            "UPDATE dead_letter INDEXED BY dead_letter_job SET job = NULL WHERE queue = ?1 AND job = ?2";
        self.inner
            .writer
            .beside(move |tx| tx.execute(sql, (queue, job.as_str())).map(drop))
            .await
    }

    fn is_position(&self, position: &Position) -> bool {
        place(position).is_some()
    }
}

/// The place of a dead letter: its position in the queue, and the message, so that whoever gets it back finds that too.
fn position(place: i64, message: i64) -> Position {
    Position(format!("{place}.{message}"))
}

/// The two numbers of such a place; `None` for a text that is none.
pub(crate) fn place(text: &Position) -> Option<(i64, i64)> {
    let (place, message) = text.0.split_once('.')?;
    let (place, message) = (place.parse().ok()?, message.parse().ok()?);
    (place >= 0 && message >= 0 && *text == position(place, message)).then_some((place, message))
}

fn behind(after: Option<&Position>) -> i64 {
    after.and_then(place).map_or(i64::MIN, |(place, _)| place)
}

/// The columns of a dead letter, in the order [`Stone::read`] wants them.
macro_rules! letter_columns {
    () => {
        "position, message, receives, enqueued_at, dead_at, reason, redelivery, job, message_id"
    };
}
use letter_columns;

/// A dead letter without its message.
struct Stone {
    place: i64,
    message: i64,
    message_id: MessageId,
    receives: u32,
    enqueued_at: Millis,
    dead_at: Millis,
    reason: Option<String>,
    redelivery: Option<String>,
    job: Option<JobId>,
}

impl Stone {
    fn read(row: &Row<'_>) -> rusqlite::Result<Self> {
        let job: Option<String> = row.get(7)?;
        Ok(Self {
            place: row.get(0)?,
            message: row.get(1)?,
            message_id: MessageId::from_bytes(row.get(8)?),
            receives: row.get(2)?,
            enqueued_at: rows::millis(row, 3)?,
            dead_at: rows::millis(row, 4)?,
            reason: row.get(5)?,
            redelivery: row.get(6)?,
            job: job.map(|_| rows::parsed(row, 7)).transpose()?,
        })
    }
}

/// Reads the messages of the dead letters that `page` finds behind a place, and says whether some are left.
fn load(
    view: &View<'_>,
    workspace: &WorkspaceId,
    mut after: i64,
    limits: DeadLetterLimits,
    page: impl Fn(i64) -> Result<Vec<Stone>, Failure>,
) -> Result<(Vec<(i64, DeadLetter)>, bool), Failure> {
    let workspace = view.known_number(workspace)?.unwrap_or_default();
    let (mut letters, mut budget) = (Vec::new(), PageBudget::new(limits.letters, limits.bytes));
    let (mut stones, mut has_skipped) = (page(after)?.into_iter(), false);
    loop {
        if stones.len() == 0 && std::mem::take(&mut has_skipped) {
            stones = page(after)?.into_iter();
        }
        let Some(stone) = stones.next() else {
            return Ok((letters, false));
        };
        if budget.is_spent() {
            return Ok((letters, true));
        }
        after = stone.place;
        let loaded = messages::load_known(view, workspace, stone.message, stone.message_id);
        let Some(message) = view.unless_damaged(loaded)? else {
            has_skipped = true;
            continue;
        };
        if !budget.take(message.body.len()) {
            return Ok((letters, true));
        }
        let letter = DeadLetter {
            position: position(stone.place, stone.message),
            message_id: message.head.message_id,
            body: message.body,
            attributes: message.head.attributes,
            receive_count: stone.receives,
            enqueued_at: stone.enqueued_at,
            dead_at: stone.dead_at,
            cause: stone.reason.map_or(Cause::MaxReceives, Cause::Rejected),
            redelivery: stone.redelivery,
            taken_by: stone.job,
        };
        letters.push((stone.place, letter));
    }
}

/// The wanted letters behind a place that no job holds.
fn free(
    view: &View<'_>,
    queue: i64,
    wanted: &Wanted,
    after: i64,
    limit: usize,
) -> Result<Vec<Stone>, Failure> {
    let cause = match wanted {
        Wanted::Caused { cause, .. } => Some(cause),
        Wanted::Exhausted { .. } => Some(&Cause::MaxReceives),
        _ => None,
    };
    match wanted {
        Wanted::Held => Ok(Vec::new()),
        Wanted::All { until } | Wanted::Caused { until, .. } | Wanted::Exhausted { until } => view.all(
            concat!(
                "SELECT ",
                letter_columns!(),
                " FROM dead_letter WHERE queue = ?1 AND position > ?2 AND +job IS NULL AND +dead_at <= ?3
                   AND (?5 OR reason IS ?6 OR instr(reason, ?7) = 1)
                  ORDER BY position LIMIT ?4"
            ),
            (
                queue,
                after,
                until.0,
                rows::limit(limit),
                cause.is_none(),
                cause.and_then(Cause::reason),
                matches!(wanted, Wanted::Exhausted { .. }).then_some(HANDLER_FAILED),
            ),
            Stone::read,
        ),
        Wanted::Messages(ids) => {
            let mut all = Vec::new();
            for id in ids {
                all.extend(view.all(
                    concat!(
                        "SELECT ",
                        letter_columns!(),
                        " FROM dead_letter INDEXED BY dead_letter_message_id
                          WHERE queue = ?1 AND message_id = ?2 AND position > ?3 AND job IS NULL"
                    ),
                    (queue, id.as_bytes(), after),
                    Stone::read,
                )?);
            }
            all.sort_unstable_by_key(|stone| stone.place);
            all.dedup_by_key(|stone| stone.place);
            all.truncate(limit);
            Ok(all)
        }
    }
}

/// What a take looks for.
#[derive(Clone)]
struct Look {
    queue: i64,
    workspace: WorkspaceId,
    job: JobId,
    after: i64,
    wanted: Wanted,
    limits: DeadLetterLimits,
}

/// What it has seen, each with its place.
struct Found {
    /// Whether the job holds them already.
    held: bool,
    letters: Vec<(i64, DeadLetter)>,
}

enum Marked {
    Taken(Vec<i64>),
    /// It is no longer as it was seen.
    Changed,
    Overtaken,
}

impl Look {
    fn read(&self, view: &View<'_>) -> Result<Found, Failure> {
        let limit = rows::limit(self.limits.letters);
        let held = |after| {
            view.all(
                concat!(
                "SELECT ",
                letter_columns!(),
                " FROM dead_letter INDEXED BY dead_letter_job WHERE queue = ?1 AND job = ?2 AND position > ?3
                  ORDER BY position LIMIT ?4"
            ),
                (self.queue, self.job.as_str(), after, limit),
                Stone::read,
            )
        };
        let is_held = !held(self.after)?.is_empty();
        let page = |after| match is_held {
            true if after == self.after => held(after),
            true => Ok(Vec::new()),
            false => free(view, self.queue, &self.wanted, after, self.limits.letters),
        };
        let (letters, _) = load(view, &self.workspace, self.after, self.limits, page)?;
        Ok(Found {
            held: is_held,
            letters,
        })
    }

    /// Makes what was seen the job's own, unless it is not as it was seen.
    fn mark(&self, tx: &Tx<'_>, turn: &Turn, held: bool, places: &[i64]) -> Result<Marked, Failure> {
        if !jobs::has_turn(tx, turn)? {
            return Ok(Marked::Overtaken);
        }
        let holds = tx.all(
            "SELECT position FROM dead_letter INDEXED BY dead_letter_job WHERE queue = ?1 AND job = ?2 AND position > ?3
             ORDER BY position LIMIT ?4",
            (self.queue, self.job.as_str(), self.after, rows::limit(self.limits.letters)),
            |row| row.get::<_, i64>(0),
        )?;
        if held || !holds.is_empty() {
            let same = held && places.iter().all(|place| holds.contains(place));
            return Ok(if same {
                Marked::Taken(holds)
            } else {
                Marked::Changed
            });
        }
        let mut taken = Vec::with_capacity(places.len());
        for place in places {
            let sql = "UPDATE dead_letter SET job = ?3 WHERE queue = ?1 AND position = ?2 AND job IS NULL";
            if tx.execute(sql, (self.queue, place, self.job.as_str()))? > 0 {
                taken.push(*place);
            }
        }
        if taken.is_empty() && !places.is_empty() {
            return Ok(Marked::Changed);
        }
        Ok(Marked::Taken(taken))
    }
}

/// Dead letters past their retention that no job holds, up to a number; whether there may be more.
pub(crate) fn drop_expired(tx: &mut Tx<'_>, budget: usize) -> Result<bool, Failure> {
    let over = tx.all(
        "SELECT queue, position FROM dead_letter INDEXED BY dead_letter_age WHERE job IS NULL AND dead_at <= ?1
         ORDER BY dead_at LIMIT ?2",
        (rows::before(tx.now(), RETENTION).0, rows::limit(budget)),
        |row| Ok((row.get::<_, i64>(0)?, row.get::<_, i64>(1)?)),
    )?;
    let mut by_queue = BTreeMap::<i64, u64>::new();
    for key in &over {
        tx.execute("DELETE FROM dead_letter WHERE queue = ?1 AND position = ?2", *key)?;
        tx.count(key.0, Counters::dead(-1));
        *by_queue.entry(key.0).or_default() += 1;
    }
    for (queue, letters) in by_queue {
        note_expired(tx, queue, letters)?;
    }
    Ok(over.len() == budget)
}

/// Counts in the transaction that deletes, so that a restart loses nothing. Only the first ones are logged.
fn note_expired(tx: &Tx<'_>, queue: i64, letters: u64) -> Result<(), Failure> {
    let sql = "SELECT consumer FROM queue WHERE id = ?1 AND NOT closed";
    let Some(consumer) = tx.find(sql, [queue], |row| row.get::<_, String>(0))? else {
        return Ok(());
    };
    let memo = memo_kinds::expired_dead_letters(&consumer);
    let earlier = memos::find(tx, &memo, tx.now())?;
    if earlier.is_none() {
        tracing::warn!(
            consumer,
            "dead letters have expired, and `storybus status` counts them; replay them while the archive has them"
        );
    }
    let count = earlier.unwrap_or(0) + letters;
    memos::write(tx, memo.key(), &count.to_string(), memo.expires_at(tx.now()))
}
