//! Which messages a relay sends: all of them, or a selection.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;

use crate::outbox::State;
use crate::outbox::step::{MessageProgress, WHILE_HELD};

/// How many of the given messages are looked at in one step. The earliest first, so that the first of a line is always among them.
const WINDOW: usize = 256;
/// How many of one line are looked at: the one that is sent, and the one that the same step claims after it.
const WINDOW_OF_GROUP: usize = 2;

/// What became of a message that was to be sent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Sent {
    /// Its number in the outbox.
    pub id: i64,
    /// What became of it.
    pub fate: Fate,
}

/// What became of it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case", tag = "fate")]
pub enum Fate {
    /// The partner has it.
    Delivered,
    /// A final no.
    Refused,
    /// Kept for an operator.
    Parked,
    /// It is still pending: an earlier message of its group, or its original, does not get through.
    Held {
        /// That message's key.
        by: String,
        /// Whether that one is parked, so that an operator has to resend or drop it; else a relay goes on trying.
        parked: bool,
    },
    /// It is still pending: the relay was stopped, or its partner refuses this sender or asks to wait for longer than is waited.
    Untried,
    /// The outbox has no such message, or no longer.
    Unknown,
}

/// Which messages a run of a relay sends.
#[derive(Debug)]
pub(super) enum Scope {
    Everything,
    Selection(Selection),
}

/// The messages that a run was asked to send, and how far each is.
#[derive(Debug)]
pub(super) struct Selection {
    left: BTreeSet<i64>,
    /// Those of `left` that steps look at.
    watched: BTreeSet<i64>,
    /// The others, which wait far back in their lines, by target and group.
    behind: BTreeMap<(String, String), BTreeSet<i64>>,
    given: Arc<BTreeSet<i64>>,
    fates: BTreeMap<i64, Fate>,
}

impl Selection {
    pub(super) fn new(ids: &[i64]) -> Self {
        Self {
            left: ids.iter().copied().collect(),
            watched: ids.iter().copied().collect(),
            behind: BTreeMap::new(),
            given: Arc::new(ids.iter().copied().collect()),
            fates: BTreeMap::new(),
        }
    }

    pub(super) fn sent(&self, ids: &[i64]) -> Vec<Sent> {
        ids.iter()
            .map(|id| Sent {
                id: *id,
                fate: self.fates.get(id).cloned().unwrap_or(Fate::Untried),
            })
            .collect()
    }

    fn end(&mut self, id: i64, fate: Fate) {
        self.left.remove(&id);
        self.watched.remove(&id);
        self.fates.insert(id, fate);
        if self.watched.is_empty() {
            self.watch_all();
        }
    }

    fn watch_all(&mut self) {
        let behind = std::mem::take(&mut self.behind).into_values().flatten();
        self.watched.extend(behind.filter(|id| self.left.contains(id)));
    }

    /// Watches only the first messages of each of these lines. If all that were watched have ended, the line is held
    /// or another relay sends it, so it watches all.
    fn watch_heads(&mut self, progress: &[MessageProgress]) {
        let mut groups: BTreeMap<(&str, &str), Vec<i64>> = BTreeMap::new();
        for message in progress {
            if let Some(group) = &message.group {
                let open = groups.entry((&message.target, group)).or_default();
                open.extend(self.left.get(&message.id));
            }
        }
        for ((target, group), open) in groups {
            let order_group = (target.to_owned(), group.to_owned());
            let mut behind = self.behind.remove(&order_group).unwrap_or_default();
            let count = if open.is_empty() {
                usize::MAX
            } else {
                WINDOW_OF_GROUP
            };
            for id in open {
                self.watched.remove(&id);
                behind.insert(id);
            }
            let heads = std::iter::from_fn(|| behind.pop_first());
            self.watched
                .extend(heads.filter(|id| self.left.contains(id)).take(count));
            if !behind.is_empty() {
                self.behind.insert(order_group, behind);
            }
        }
    }

    /// Ends a message that the relay has just settled as delivered. Steps do not watch the followers of a run.
    pub(super) fn note_delivered(&mut self, id: i64) {
        if self.left.contains(&id) {
            self.end(id, Fate::Delivered);
        }
    }

    /// Ends a message that the database does not let be written.
    pub(super) fn give_up(&mut self, id: i64) {
        if self.left.contains(&id) {
            self.end(id, Fate::Untried);
        }
    }

    /// Learns from a step where the messages it asked for stand. What is under way at this relay is not held, whatever its line says. Others that hold
    /// one of them are waited for as long as a `pause`; what is put off itself, as long as `patience`.
    pub(super) fn note_progress(
        &mut self,
        selected: &[i64],
        progress: &[MessageProgress],
        claimed: &BTreeSet<i64>,
        given_up: &BTreeSet<String>,
        (pause, patience): (Duration, Duration),
    ) {
        let mut missing: BTreeSet<i64> = selected.iter().copied().collect();
        for message in progress {
            let id = message.id;
            missing.remove(&id);
            match message.state {
                State::Delivered => self.end(id, Fate::Delivered),
                State::Refused => self.end(id, Fate::Refused),
                State::Parked => self.end(id, Fate::Parked),
                State::Pending => match message.first_of_group.as_ref().or(message.original.as_ref()) {
                    Some(blocker) if blocker.state == State::Parked => self.end(
                        id,
                        Fate::Held {
                            by: blocker.key.clone(),
                            parked: true,
                        },
                    ),
                    // The fate of that one is open, and decides.
                    Some(blocker)
                        if (message.first_of_group.is_none() || blocker.due_in == WHILE_HELD)
                            && self.left.contains(&blocker.id) => {}
                    Some(original) if message.first_of_group.is_none() => self.end(
                        id,
                        Fate::Held {
                            by: original.key.clone(),
                            parked: false,
                        },
                    ),
                    // It rests between its rounds, and is not one of those that are to be sent.
                    Some(blocker)
                        if !blocker.is_claimed
                            && blocker.due_in > pause
                            && !self.given.contains(&blocker.id) =>
                    {
                        self.end(
                            id,
                            Fate::Held {
                                by: blocker.key.clone(),
                                parked: false,
                            },
                        )
                    }
                    _ if given_up.contains(&message.target) && !claimed.contains(&id) => {
                        self.end(id, Fate::Untried)
                    }
                    // The first of its line awaits a receipt.
                    Some(blocker) if !blocker.is_claimed && blocker.due_in > patience => self.end(
                        id,
                        Fate::Held {
                            by: blocker.key.clone(),
                            parked: false,
                        },
                    ),
                    // Its partner has put it off for so long.
                    None if !message.is_claimed && message.due_in > patience => self.end(id, Fate::Untried),
                    _ => {}
                },
            }
        }
        for id in missing {
            self.end(id, Fate::Unknown);
        }
        self.watch_heads(progress);
    }
}

impl Scope {
    /// The messages to look at in the next step; `None`: all.
    pub(super) fn window(&self) -> Option<Vec<i64>> {
        match self {
            Self::Everything => None,
            Self::Selection(selection) => Some(selection.watched.iter().take(WINDOW).copied().collect()),
        }
    }

    /// All messages that were asked for. `None`: every one is.
    pub(super) fn whole_selection(&self) -> Option<Arc<BTreeSet<i64>>> {
        match self {
            Self::Everything => None,
            Self::Selection(selection) => Some(Arc::clone(&selection.given)),
        }
    }

    /// Whether the next step would look at a message that is not among these, which are sorted.
    pub(super) fn has_others_than(&self, selected: Option<&[i64]>) -> bool {
        let (Some(window), Some(selected @ [_, ..])) = (self.window(), selected) else {
            return false;
        };
        window.iter().any(|id| selected.binary_search(id).is_err())
    }

    /// Whether the message was asked for.
    pub(super) fn includes(&self, id: i64) -> bool {
        match self {
            Self::Everything => true,
            Self::Selection(selection) => selection.given.contains(&id),
        }
    }

    pub(super) fn is_over(&self) -> bool {
        match self {
            Self::Everything => false,
            Self::Selection(selection) => selection.left.is_empty(),
        }
    }
}
