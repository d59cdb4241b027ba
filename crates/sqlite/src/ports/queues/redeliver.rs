//! What jobs put into a queue.

use std::sync::Arc;
use std::time::Duration;

use storybus_core::domain::archived::Position;
use storybus_core::domain::delivery::QueueKey;
use storybus_core::domain::job::Turn;
use storybus_core::ports::StoreError;
use storybus_core::ports::queue_control::{Redelivered, Redelivery};
use storybus_protocol::id::{CorrelationId, MessageId, WorkspaceId};

use super::row::{self, Counters, QueueRow};
use crate::error::Failure;
use crate::messages;
use crate::ports::{dead_letters, jobs, snapshots};
use crate::rows::{self, Rows as _};
use crate::write::tx::{Touch, Tx};

/// How long it is remembered how far a job has delivered, from its last delivery on: longer than anything that could be
/// delivered again is kept.
const MEMORY: Duration = Duration::from_secs(30 * 24 * 3600);

/// One message of a job, without its body: that is stored already.
struct Source {
    /// Its place where the job has it from.
    place: i64,
    message: i64,
    message_id: MessageId,
    group: CorrelationId,
    /// Whether it is delivered as the last snapshot of its story.
    is_latest: bool,
}

/// What one call of a job puts in.
pub(crate) struct Redeliver {
    queue: Option<i64>,
    workspace: WorkspaceId,
    turn: Turn,
    mark: Arc<str>,
    sources: Vec<Source>,
}

impl Redeliver {
    /// `kill` is the place of the one message, if its position only counts its deliveries.
    pub(crate) fn new(
        queue: Option<i64>,
        key: &QueueKey,
        turn: &Turn,
        mark: &str,
        messages: &[Redelivery],
        kill: Option<i64>,
    ) -> Result<Self, StoreError> {
        let source = |message: &Redelivery| {
            let (place, seq) = source_of(&message.position).ok_or_else(|| StoreError::Internal {
                reason: format!("{} is no place of this engine", message.position.0),
            })?;
            Ok(Source {
                place,
                message: kill.unwrap_or(seq),
                message_id: message.message_id,
                group: message.correlation_id,
                is_latest: turn.last_phase_step.is_none() && snapshots::place(&message.position).is_some(),
            })
        };
        Ok(Self {
            queue,
            workspace: key.workspace.clone(),
            turn: turn.clone(),
            mark: mark.into(),
            sources: messages.iter().map(source).collect::<Result<_, StoreError>>()?,
        })
    }

    pub(crate) fn run(&self, tx: &mut Tx<'_>) -> Result<Redelivered, Failure> {
        if !jobs::has_turn(tx, &self.turn)? {
            return Ok(Redelivered::Overtaken);
        }
        // the registry is as of the last commit
        let open = "SELECT id FROM queue WHERE id = ?1 AND NOT closed";
        let Some(queue) = tx.find(open, [self.queue], |row| row.get::<_, i64>(0))? else {
            return Ok(Redelivered::NoQueue);
        };
        let job = self.turn.job.as_str();
        let through: i64 = tx
            .find(
                "SELECT through FROM redelivered WHERE job = ?1 AND queue = ?2",
                (job, queue),
                |row| row.get(0),
            )?
            .unwrap_or(i64::MIN);
        let workspace = tx.number(&self.workspace)?;
        let mut last = through;
        for source in &self.sources {
            let message = source.message;
            if let Some(step) = self.turn.last_phase_step {
                let sql =
                    "INSERT OR IGNORE INTO redelivered (job, queue, through, at) VALUES (?1, ?2, ?3, ?4)";
                let key = format!("{job}/{step}/{message}");
                if tx.execute(sql, (key, queue, message, tx.now().0))? == 0 {
                    continue;
                }
            } else if source.place > last {
                last = source.place;
            } else {
                continue;
            }
            // read from the archive just before its time was over
            if !messages::exists(tx, workspace, message)? {
                continue;
            }
            // a newer one was published since, and is in the queue
            if source.is_latest && !snapshots::is_last(tx, source.place, source.message)? {
                continue;
            }
            let row = QueueRow {
                redelivery: Some(Arc::clone(&self.mark)),
                ..QueueRow::new(*source.group.as_bytes(), message, source.message_id, tx.now())
            };
            row.write(&mut *tx.prepare(row::WRITE)?, (queue, tx.next_position()))?;
            tx.count(queue, Counters::of(row.state, 1));
            tx.touch(queue, Touch::Appended);
            let now = tx.now();
            tx.after_commit(move |registry| registry.note_arrival(&[queue], now));
        }
        if last > through {
            tx.execute(
                "INSERT INTO redelivered (job, queue, through, at) VALUES (?1, ?2, ?3, ?4)
                 ON CONFLICT (job, queue) DO UPDATE SET through = excluded.through, at = excluded.at",
                (job, queue, last, tx.now().0),
            )?;
        }
        Ok(Redelivered::Done)
    }
}

/// A place in the archive, among the dead letters or among the snapshots, and the message that is there.
fn source_of(position: &Position) -> Option<(i64, i64)> {
    dead_letters::place(position)
        .or_else(|| snapshots::place(position))
        .or_else(|| rows::place(position).map(|seq| (seq, seq)))
}

/// Forgets jobs that have delivered nothing for long, up to a number; whether there may be more.
pub(crate) fn sweep(tx: &Tx<'_>, budget: usize) -> Result<bool, Failure> {
    let over = tx.all(
        "SELECT job, queue FROM redelivered WHERE at <= ?1 ORDER BY at LIMIT ?2",
        (rows::before(tx.now(), MEMORY).0, rows::limit(budget)),
        |row| Ok((row.get::<_, String>(0)?, row.get::<_, i64>(1)?)),
    )?;
    for (job, queue) in &over {
        tx.execute(
            "DELETE FROM redelivered WHERE job = ?1 AND queue = ?2",
            (job, queue),
        )?;
    }
    Ok(over.len() == budget)
}
