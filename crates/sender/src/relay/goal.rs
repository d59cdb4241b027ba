//! What a relay works for: everything, or given messages.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::Serialize;

use crate::outbox::State;
use crate::outbox::step::{Standing, UNTIL_RELEASED};

use super::attempt::millis;

/// How many of the given messages are looked at in one step. The earliest first, so that the first of a line is always among them.
const WINDOW: usize = 256;
/// How many of one line are looked at: the one that is sent, and the one that the same step claims after it.
const WINDOW_OF_LINE: usize = 2;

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

/// What a relay works for.
#[derive(Debug)]
pub(super) enum Goal {
    Everything,
    These(These),
}

/// Given messages.
#[derive(Debug)]
pub(super) struct These {
    left: BTreeSet<i64>,
    /// Those of `left` that steps look at.
    watched: BTreeSet<i64>,
    /// The others, which wait far back in their lines, by target and group.
    behind: BTreeMap<(String, String), BTreeSet<i64>>,
    given: BTreeSet<i64>,
    fates: BTreeMap<i64, Fate>,
}

impl These {
    pub(super) fn new(ids: &[i64]) -> Self {
        Self {
            left: ids.iter().copied().collect(),
            watched: ids.iter().copied().collect(),
            behind: BTreeMap::new(),
            given: ids.iter().copied().collect(),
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
    fn watch_heads(&mut self, standings: &[Standing]) {
        let mut lines: BTreeMap<(&str, &str), Vec<i64>> = BTreeMap::new();
        for standing in standings {
            if let Some(group) = &standing.group {
                let open = lines.entry((&standing.target, group)).or_default();
                open.extend(self.left.get(&standing.id));
            }
        }
        for ((target, group), open) in lines {
            let line = (target.to_owned(), group.to_owned());
            let mut behind = self.behind.remove(&line).unwrap_or_default();
            let count = if open.is_empty() {
                usize::MAX
            } else {
                WINDOW_OF_LINE
            };
            for id in open {
                self.watched.remove(&id);
                behind.insert(id);
            }
            let heads = std::iter::from_fn(|| behind.pop_first());
            self.watched
                .extend(heads.filter(|id| self.left.contains(id)).take(count));
            if !behind.is_empty() {
                self.behind.insert(line, behind);
            }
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
    pub(super) fn learn(
        &mut self,
        asked: &[i64],
        standings: &[Standing],
        busy: &BTreeSet<i64>,
        given_up: &BTreeSet<String>,
        (pause, patience): (Duration, Duration),
    ) {
        let mut missing: BTreeSet<i64> = asked.iter().copied().collect();
        let (pause, patience) = (millis(pause), millis(patience));
        for standing in standings {
            let id = standing.id;
            missing.remove(&id);
            match standing.state {
                State::Delivered => self.end(id, Fate::Delivered),
                State::Refused => self.end(id, Fate::Refused),
                State::Parked => self.end(id, Fate::Parked),
                State::Pending => match standing.holder.as_ref().or(standing.original.as_ref()) {
                    Some(holder) if holder.state == State::Parked => self.end(
                        id,
                        Fate::Held {
                            by: holder.key.clone(),
                            parked: true,
                        },
                    ),
                    // The fate of that one is open, and decides.
                    Some(holder)
                        if (standing.holder.is_none() || holder.due_in == UNTIL_RELEASED)
                            && self.left.contains(&holder.id) => {}
                    Some(original) if standing.holder.is_none() => self.end(
                        id,
                        Fate::Held {
                            by: original.key.clone(),
                            parked: false,
                        },
                    ),
                    // It rests between its rounds, and is not one of those that are to be sent.
                    Some(holder)
                        if !holder.leased && holder.due_in > pause && !self.given.contains(&holder.id) =>
                    {
                        self.end(
                            id,
                            Fate::Held {
                                by: holder.key.clone(),
                                parked: false,
                            },
                        )
                    }
                    _ if given_up.contains(&standing.target) && !busy.contains(&id) => {
                        self.end(id, Fate::Untried)
                    }
                    // The first of its line awaits a receipt.
                    Some(holder) if !holder.leased && holder.due_in > patience => self.end(
                        id,
                        Fate::Held {
                            by: holder.key.clone(),
                            parked: false,
                        },
                    ),
                    // Its partner has put it off for so long.
                    None if !standing.leased && standing.due_in > patience => self.end(id, Fate::Untried),
                    _ => {}
                },
            }
        }
        for id in missing {
            self.end(id, Fate::Unknown);
        }
        self.watch_heads(standings);
    }
}

impl Goal {
    /// The messages to look at in the next step; `None`: all.
    pub(super) fn window(&self) -> Option<Vec<i64>> {
        match self {
            Self::Everything => None,
            Self::These(these) => Some(these.watched.iter().take(WINDOW).copied().collect()),
        }
    }

    /// Whether the next step would look at a message that is not among these, which are sorted.
    pub(super) fn has_others_than(&self, asked: Option<&[i64]>) -> bool {
        let (Some(window), Some(asked @ [_, ..])) = (self.window(), asked) else {
            return false;
        };
        window.iter().any(|id| asked.binary_search(id).is_err())
    }

    /// Whether the message was asked for.
    pub(super) fn wants(&self, id: i64) -> bool {
        match self {
            Self::Everything => true,
            Self::These(these) => these.given.contains(&id),
        }
    }

    pub(super) fn is_over(&self) -> bool {
        match self {
            Self::Everything => false,
            Self::These(these) => these.left.is_empty(),
        }
    }
}
