//! Lets the targets take turns, so that one target's backlog does not hold up the rows of the others.
//!
//! The table has no index for that, and the relay has no right to add one. So a round begins with the lowest ids, and each
//! further turn leaves out the target that had most rows in the turn before. Each target's rows still come by id.

use std::collections::BTreeMap;
use std::time::Duration;

use super::row::TableRow;
use super::server::{HexLiteral, list};

/// A turn may read past the whole backlog. The next one waits so many times as long as that took.
const RESTS_PER_SEARCH: u32 = 20;
/// Each turn names the targets that it leaves out.
const MOST_SERVED: usize = 400;

#[derive(Debug, Default)]
pub(super) struct Turns {
    /// The targets that have had their turn in this round, and have more rows.
    served: Vec<Vec<u8>>,
    /// By the steady clock.
    search_at: Duration,
}

impl Turns {
    /// An SQL condition for the rows of the targets that have not had their turn. `None`: take the lowest ids.
    pub(super) fn condition(&self, now: Duration) -> Option<String> {
        let served = self.served.iter().map(|target| HexLiteral(target));
        (!self.served.is_empty() && now >= self.search_at)
            .then(|| format!("target NOT IN ({})", list(served)))
    }

    /// Notes the rows with the lowest ids.
    pub(super) fn note_lowest(&mut self, rows: &[TableRow], has_more: bool) {
        if !has_more || self.served.is_empty() {
            self.served.clear();
            self.note_turn(rows, has_more);
        }
    }

    /// Notes what a [condition](Self::condition) has found.
    pub(super) fn note_turn(&mut self, rows: &[TableRow], has_more: bool) {
        let mut counts = BTreeMap::<&[u8], usize>::new();
        for row in rows {
            *counts.entry(&row.target).or_default() += 1;
        }
        match counts.into_iter().max_by_key(|(_, count)| *count) {
            Some((target, _)) if has_more && self.served.len() < MOST_SERVED => {
                self.served.push(target.to_vec())
            }
            _ => self.served.clear(),
        }
    }

    /// A query with a [condition](Self::condition) has ended, even by a failure.
    pub(super) fn rest(&mut self, began: Duration, now: Duration) {
        self.search_at = now + now.saturating_sub(began) * RESTS_PER_SEARCH;
    }
}
