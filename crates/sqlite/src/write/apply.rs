//! Writes a batch into the database: in normal work, after a crash, and into a backup.
//!
//! No statement here may break a constraint, because a frame that cannot be applied would stop every start.

use std::collections::BTreeMap;

use indexmap::IndexMap;
use rusqlite::Connection;
use storybus_core::domain::time::Millis;

use crate::error::Failure;
use crate::ports::archive::append::append;
use crate::ports::archive::limits::ArchiveLimits;
use crate::ports::ledger::record::{self, RecordRow};
use crate::ports::queues::row::{self, DeadRow};
use crate::write::batch::Batch;
use crate::write::log::change::{Key, Message, Opening};
use crate::write::log::mark;
use crate::write::tx::Tx;

pub(crate) fn apply(tx: &mut Tx<'_>, batch: &Batch, limits: ArchiveLimits) -> Result<(), Failure> {
    let Some((end, at)) = batch.end else {
        return Ok(());
    };
    records(tx, batch)?;
    stories(tx, batch)?;
    for (key, opening) in &batch.takedowns {
        open_takedown(tx, *key, *opening)?;
    }
    let mut workspaces: BTreeMap<i64, Vec<&Message>> = BTreeMap::new();
    for message in &batch.messages {
        workspaces.entry(message.workspace).or_default().push(message);
    }
    for (workspace, messages) in workspaces {
        append(tx, workspace, &messages, limits)?;
        snapshots(tx, workspace, &messages)?;
    }
    queues(tx, batch)?;
    if let Some(last) = batch.messages.last() {
        tx.used_position(last.seq)?;
    }
    tx.save_time(at)?;
    tx.execute(mark::APPLIED, [end.cast_signed()]).map(drop)
}

/// Applies the rest of a log without a running store, and notes that the database is whole.
pub(crate) fn apply_alone(
    connection: &Connection,
    batch: &Batch,
    limits: ArchiveLimits,
) -> Result<(), Failure> {
    Tx::run_alone(connection, batch.end.map_or(Millis(0), |(_, at)| at), |tx| {
        apply(tx, batch, limits)?;
        tx.execute(mark::END, []).map(drop)
    })
}

/// Points each story to its last snapshot.
fn snapshots(tx: &Tx<'_>, workspace: i64, messages: &[&Message]) -> Result<(), Failure> {
    let mut point = tx.prepare(
        "INSERT INTO snapshot (id, workspace, story, begun_at, message, published_at) VALUES (?1, ?2, ?3, ?4, ?5, ?6)
         ON CONFLICT DO UPDATE SET message = ?5, published_at = ?6",
    )?;
    let mut stories = IndexMap::new();
    for Message { seq, archived, .. } in messages {
        let head = &archived.head;
        if let Some(story) = head.about.story.filter(|_| head.attributes.is_snapshot()) {
            let place = (*seq, head.published_at.0);
            stories.entry(story).or_insert([place; 2])[1] = place;
        }
    }
    for (story, [first, last]) in stories {
        point.execute((first.0, workspace, story, first.1, last.0, last.1))?;
    }
    Ok(())
}

/// A record that is written again moves to the end, so that the sweeper finds the expired ones at the front.
fn records(tx: &Tx<'_>, batch: &Batch) -> Result<(), Failure> {
    let mut write = tx.prepare(
        "INSERT OR REPLACE INTO record
         (workspace, message_id, content_hash, state, recorded_at, attempt, story, producer, published_at, expires_at, topic_at)
         VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10, ?11)",
    )?;
    for (key, row) in &batch.records {
        match row {
            Some(RecordRow { record, topic_at }) => write.execute((
                key.0,
                key.1,
                record.content_hash.0,
                record::code(record.state),
                record.recorded_at.0,
                record.attempt.0,
                record.story,
                record.producer.as_str(),
                record.published_at.map(|at| at.0),
                record.expires_at.0,
                topic_at.map(|at| at.0),
            ))?,
            None => tx.execute(
                "DELETE FROM record WHERE workspace = ?1 AND message_id = ?2",
                *key,
            )?,
        };
    }
    Ok(())
}

fn stories(tx: &Tx<'_>, batch: &Batch) -> Result<(), Failure> {
    let mut insert = tx.prepare(
        "INSERT OR REPLACE INTO story (workspace, digest, head, version, state, story_id, begun_at) VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7)",
    )?;
    // A story that was made before the store kept names gets its name.
    let mut update = tx.prepare(
        "UPDATE story SET head = ?3, version = ?4, state = ?5, story_id = coalesce(story_id, ?6) WHERE workspace = ?1 AND digest = ?2",
    )?;
    for ((workspace, digest), row) in &batch.stories {
        let Some(row) = row else {
            tx.execute(
                "DELETE FROM story WHERE workspace = ?1 AND digest = ?2",
                (workspace, digest),
            )?;
            continue;
        };
        let (head, version, state) = (row.head.as_bytes(), row.version.0, &row.state[..]);
        match row.begun_at {
            Some(at) => insert.execute((workspace, digest, head, version, state, &row.story_id, at.0))?,
            None => update.execute((workspace, digest, head, version, state, &row.story_id))?,
        };
    }
    Ok(())
}

fn queues(tx: &mut Tx<'_>, batch: &Batch) -> Result<(), Failure> {
    let mut write = tx.prepare(row::WRITE)?;
    for message in &batch.messages {
        let row = message.row();
        for place in message.queues.iter().map(|queue| (*queue, message.seq)) {
            if !batch.queued.contains_key(&place) {
                row.write(&mut write, place)?;
            }
        }
    }
    for (place, row) in &batch.queued {
        match row {
            Some(row) => row.write(&mut write, *place)?,
            None => tx.execute(row::DELETE, *place)?,
        };
    }
    for ((queue, position), DeadRow { row, reason, dead_at }) in &batch.dead {
        tx.execute(
            "INSERT OR REPLACE INTO dead_letter
             (queue, position, grp, message, message_id, enqueued_at, receives, reason, dead_at, redelivery)
             VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10)",
            (
                queue,
                position,
                row.group,
                row.message,
                row.message_id.as_bytes(),
                row.enqueued_at.0,
                row.receives,
                reason,
                dead_at.0,
                &row.redelivery,
            ),
        )?;
    }
    for ((queue, name), attempt) in &batch.attempts {
        tx.execute(
            "INSERT OR REPLACE INTO receive_attempt (queue, attempt, at, receipt, positions) VALUES (?1, ?2, ?3, ?4, ?5)",
            (queue, name, attempt.at.0, attempt.receipt, serde_json::to_string(&attempt.positions)?),
        )?;
    }
    for (queue, change) in &batch.counters {
        tx.count(*queue, *change);
    }
    Ok(())
}

/// Opens an entry of the list of takedowns, and keeps its progress.
fn open_takedown(tx: &Tx<'_>, (workspace, story): Key, opening: Opening) -> Result<(), Failure> {
    let sql = "INSERT INTO takedown (workspace, story, version, unexamined) VALUES (?1, ?2, ?3, ?4)
               ON CONFLICT DO UPDATE SET version = ?3, unexamined = max(unexamined, ?4)";
    tx.execute(sql, (workspace, story, opening.version.0, opening.unexamined))
        .map(drop)
}
