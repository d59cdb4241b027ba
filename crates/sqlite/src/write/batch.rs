//! Changes that are in the commit log and not yet in the database. Only the last value of each row is kept.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use indexmap::IndexMap;
use storybus_core::domain::time::Millis;

use crate::ports::ledger::record::RecordRow;
use crate::ports::ledger::story::StoryRow;
use crate::ports::queues::row::{AttemptRow, Counters, DeadRow, Place, QueueRow};
use crate::write::log::change::{Change, Key, Message, Opening};

/// What a row of a queue weighs, in bytes of the log. It bounds how long a batch with many consumers takes to apply.
const ROW_WEIGHT: u64 = 128;

#[derive(Default)]
pub(crate) struct Batch {
    /// In the order of their first change, which becomes the order of their rows.
    pub(crate) records: IndexMap<Key, Option<RecordRow>>,
    pub(crate) stories: IndexMap<Key, Option<StoryRow>>,
    pub(crate) takedowns: IndexMap<Key, Opening>,
    /// By position.
    pub(crate) messages: Vec<Arc<Message>>,
    pub(crate) queued: BTreeMap<Place, Option<QueueRow>>,
    pub(crate) dead: Vec<(Place, DeadRow)>,
    pub(crate) attempts: HashMap<(i64, Arc<str>), AttemptRow>,
    /// How the counters of each queue change.
    pub(crate) counters: HashMap<i64, Counters>,
    /// The position behind its last frame, and the time of that frame. `None` while it has no frame.
    pub(crate) end: Option<(u64, Millis)>,
    /// Its share of the log, and more for the rows of its messages.
    pub(crate) weight: u64,
}

impl Batch {
    pub(crate) fn add(&mut self, change: Change) {
        match change {
            Change::Record(key, row) => drop(self.records.insert(key, row)),
            Change::Story(key, mut row) => {
                match (self.stories.get_mut(&key), &mut row) {
                    (Some(Some(before)), Some(row)) => {
                        row.begun_at = before.begun_at;
                        row.story_id = before.story_id.take().or(row.story_id.take());
                    }
                    // It begins again, behind the others.
                    (Some(None), _) => drop(self.stories.shift_remove(&key)),
                    _ => {}
                }
                self.stories.insert(key, row);
            }
            Change::Published(message) => {
                for queue in &message.queues {
                    self.counters.entry(*queue).or_default().visible += 1;
                    self.weight += ROW_WEIGHT;
                }
                self.messages.push(message);
            }
            Change::Queued(place, was, row) => {
                let counters = self.counters.entry(place.0).or_default();
                *counters += Counters::of(was, -1);
                row.iter().for_each(|row| *counters += Counters::of(row.state, 1));
                self.queued.insert(place, row);
            }
            Change::Dead(place, row) => {
                self.counters.entry(place.0).or_default().dead_lettered += 1;
                self.dead.push((place, row));
            }
            Change::Takedown(key, mut opening) => {
                let before = self.takedowns.get(&key).map_or(0, |it| it.unexamined);
                opening.unexamined = opening.unexamined.max(before);
                self.takedowns.insert(key, opening);
            }
            Change::Attempt(queue, name, row) => drop(self.attempts.insert((queue, name), row)),
        }
    }

    /// Notes the frame of the changes that were added last.
    pub(crate) fn ends(&mut self, position: u64, at: Millis) {
        self.end = Some((position, at));
    }

    /// Whether a database that has applied the log up to this position has it.
    pub(crate) fn is_before(&self, applied: u64) -> bool {
        self.end.is_some_and(|(end, _)| end <= applied)
    }

    /// Its messages from a position on.
    pub(crate) fn messages_from(&self, seq: i64) -> &[Arc<Message>] {
        &self.messages[self.messages.partition_point(|message| message.seq < seq)..]
    }
}
