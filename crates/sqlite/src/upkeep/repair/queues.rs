//! Makes each queue agree with the archive and with its counters.

use std::ops::RangeInclusive;

use storybus_core::domain::archived::Archived;
use storybus_core::domain::connection::{Connection, Role};
use storybus_core::ports::queues::RETENTION;
use storybus_protocol::id::{CorrelationId, MessageId};

use super::copy::DamagedTables;
use crate::error::Failure;
use crate::messages;
use crate::ports::archive::salvage::for_each_message;
use crate::ports::queues::row::{self, QueueRow};
use crate::rows::{self, Rows as _};
use crate::write::tx::Tx;

const LIVE_ROWS: &str =
    "SELECT count(*) FROM queue_message WHERE queue = queue.id AND position >= purged_below AND +state";

struct RepairedQueue {
    id: i64,
    consumer: Connection,
    workspace: i64,
    purged_below: i64,
    /// How many more messages its counters know than its rows.
    missing: i64,
}

pub(super) fn reconcile(
    tx: &Tx<'_>,
    damaged: &DamagedTables,
    losses: &mut Vec<String>,
) -> Result<(), Failure> {
    let sql = format!(
        "SELECT queue.id, entry, coalesce(number, 0), purged_below, visible + in_flight - ({LIVE_ROWS} < 3)
         FROM queue JOIN connection ON connection.id = consumer LEFT JOIN workspace_number USING (workspace)"
    );
    for (id, entry, workspace, purged_below, missing) in
        tx.all(&sql, [], |row| <(_, String, _, _, _)>::try_from(row))?
    {
        let queue = RepairedQueue {
            id,
            consumer: serde_json::from_str(&entry)?,
            workspace,
            purged_below,
            missing,
        };
        if missing > 0 || damaged.contains_key("queue") && damaged.contains_key("queue_message") {
            queue.refill(tx, damaged, losses)?;
        }
        queue.name_lost_messages(tx, losses)?;
    }
    for table in ["queue_message", "dead_letter"] {
        tx.execute(
            &format!("DELETE FROM {table} WHERE queue NOT IN (SELECT id FROM queue)"),
            [],
        )?;
    }
    let sql = format!(
        "UPDATE queue SET visible = ({LIVE_ROWS} < 2), in_flight = ({LIVE_ROWS} = 2),
                          dead_lettered = (SELECT count(*) FROM dead_letter WHERE queue = queue.id)"
    );
    tx.execute(&sql, []).map(drop)
}

impl RepairedQueue {
    /// The positions at which rows may be missing.
    fn gaps(&self, damaged: &DamagedTables) -> Vec<RangeInclusive<i64>> {
        let Some(damage) = damaged.get("queue_message") else {
            let unpurged = self.purged_below..=i64::MAX;
            return vec![unpurged];
        };
        let gaps = damage.gaps.iter().filter_map(|rows| {
            let [before, after] = rows
                .each_ref()
                .map(|row| Some((*row.get("queue")?, *row.get("position")?)));
            let first = before.unwrap_or_default().max((self.id, self.purged_below));
            let last = after.unwrap_or((i64::MAX, 0)).min((self.id, i64::MAX));
            (first <= last).then_some(first.1..=last.1)
        });
        gaps.collect()
    }

    /// Puts the archive's messages back into the gaps if their number is that of the missing ones. If it is not, some
    /// of them were acknowledged, and nothing tells which.
    fn refill(&self, tx: &Tx<'_>, damaged: &DamagedTables, losses: &mut Vec<String>) -> Result<(), Failure> {
        let sql = "SELECT 1 FROM queue_message WHERE queue = ?1 AND position = ?2
                   UNION ALL SELECT 1 FROM dead_letter WHERE queue = ?1 AND position = ?2";
        let since = self.consumer.created_at.max(rows::before(tx.now(), RETENTION));
        let mut found = Vec::new();
        for gap in self.gaps(damaged) {
            for_each_message(tx, self.workspace, &gap, |seq, Archived { head, .. }| {
                if matches!(&self.consumer.role, Role::Consumer(role) if role.filter.matches(&head.attributes))
                    && head.published_at >= since
                    && tx.find(sql, [self.id, seq], |_| Ok(()))?.is_none()
                    && let Ok(group) = head.attributes.correlation_id.parse::<CorrelationId>()
                {
                    found.push(QueueRow::new(
                        *group.as_bytes(),
                        seq,
                        head.message_id,
                        head.published_at,
                    ));
                }
                Ok(())
            })?;
        }
        if rows::limit(found.len()) == self.missing {
            for row in found {
                row.write(&mut *tx.prepare(row::WRITE)?, (self.id, row.message))?;
            }
            return Ok(());
        }
        let id = &self.consumer.id;
        // Its counters may be lost too.
        let count = if self.missing > 0 {
            format!("has lost {}", self.missing)
        } else {
            "may have lost some".to_owned()
        };
        let advice = found.first().zip(found.last()).map_or(
            "the archive does not tell which".to_owned(),
            |(first, last)| {
                let (from, to) = (
                    first.enqueued_at,
                    last.enqueued_at.plus(std::time::Duration::from_millis(1)),
                );
                format!(
                    "run `storybus replay {id} --from {} --to {} --wait`, which can bring outdated snapshots, and then `storybus replay {id} --latest --wait`",
                    from.to_rfc3339(),
                    to.to_rfc3339()
                )
            },
        );
        losses.push(format!(
            "consumer {id}: its queue {count} of its waiting messages; {advice}"
        ));
        Ok(())
    }

    fn name_lost_messages(&self, tx: &Tx<'_>, losses: &mut Vec<String>) -> Result<(), Failure> {
        let id = &self.consumer.id;
        let name = |row: &rusqlite::Row<'_>| MessageId::from_bytes(row.get("message_id").unwrap_or_default());
        let sql = "SELECT message_id FROM indexed_dead_letter AS indexed WHERE queue = ?1
                   AND NOT EXISTS (SELECT 1 FROM dead_letter WHERE queue = ?1 AND position = indexed.position)";
        for message in tx.all(sql, [self.id], |row| Ok(name(row)))? {
            losses.push(format!(
                "consumer {id}: message {message} is no longer among its dead letters; replay it, and then the latest snapshots, because it may be outdated"
            ));
        }
        let waiting = format!("position >= {} AND +state < 3", self.purged_below);
        for (table, condition, what) in [
            ("queue_message", &*waiting, "waiting message"),
            ("dead_letter", "true", "dead letter"),
        ] {
            let sql =
                format!("SELECT position, message, message_id FROM {table} WHERE queue = ?1 AND {condition}");
            for (position, seq, message) in
                tx.all(&sql, [self.id], |row| Ok((row.get(0)?, row.get(1)?, name(row))))?
            {
                if !messages::exists(tx, self.workspace, seq)? {
                    tx.execute(
                        &format!("DELETE FROM {table} WHERE queue = ?1 AND position = ?2"),
                        [self.id, position],
                    )?;
                    losses.push(format!("consumer {id}: {what} {message} is lost. `storybus message show {message}` names its producer, which must send a new message"));
                }
            }
        }
        Ok(())
    }
}
