//! The end of a receive.

use std::time::Duration;

use storybus_core::domain::delivery::Settled;
use storybus_core::domain::kill_notice::storable_reason;
use storybus_core::ports::queue_control::MOVED_BY_HAND;
use storybus_core::ports::queues::MAX_VISIBILITY;

use super::front::FoundRow;
use super::handle::Handle;
use super::open::OpenQueue;
use super::row::{QueueRow, RowState};
use crate::error::Failure;

/// How a receive ends.
#[derive(Debug)]
pub(crate) enum Settle {
    Acknowledge,
    Release(Duration),
    Reject(String),
    /// As if it had never been: its client is gone.
    TakeBack,
}

impl OpenQueue<'_> {
    /// Makes a row a dead letter without its handle, and shows the rows that were hidden behind it.
    /// Returns `false` if it has left the queue since it was found.
    pub(crate) fn give_up(&mut self, found: &FoundRow) -> Result<bool, Failure> {
        let Some(row) = self.row(found.position)?.filter(|row| row.state.is_live()) else {
            return Ok(false);
        };
        self.queue.flow().note_given_up(found.position.cast_unsigned());
        self.dead_letter(found.position, &row, Some(MOVED_BY_HAND.to_owned()));
        self.put(found.position, &row, None);
        for &position in &found.hidden_behind {
            if let Some(row) = self.row(position)?.filter(|row| row.state == RowState::Hidden) {
                self.put(position, &row, Some(row.shown()));
            }
        }
        Ok(true)
    }

    pub(super) fn settle(&mut self, handle: &Handle, how: &Settle) -> Result<Settled, Failure> {
        let (now, position) = (self.now(), handle.position);
        let is_held = |row: &QueueRow| row.receipt == Some(handle.token) && row.visible_at > Some(now);
        let Some(row) = self.row(position)?.filter(is_held) else {
            return Ok(Settled::Invalid);
        };
        let ended = |state| QueueRow { state, ..row.clone() };
        let mut settled = match (how, row.state) {
            (Settle::Acknowledge, RowState::Acknowledged) | (Settle::Reject(_), RowState::Rejected) => {
                return Ok(Settled::Done);
            }
            (Settle::Acknowledge, RowState::Hidden) => ended(RowState::Acknowledged),
            (Settle::Reject(reason), RowState::Hidden) => {
                self.dead_letter(
                    position,
                    &row,
                    Some(storable_reason(row.message_id, reason).to_owned()),
                );
                ended(RowState::Rejected)
            }
            (Settle::Release(delay), RowState::Hidden) => {
                let latest = row.received_at.unwrap_or(now).plus(MAX_VISIBILITY);
                let hidden = row.hidden(now.plus(*delay).min(latest));
                if hidden.visible_at > Some(now) {
                    hidden
                } else {
                    row.shown()
                }
            }
            (Settle::TakeBack, RowState::Hidden) => QueueRow {
                receives: row.receives.saturating_sub(1),
                ..row.shown()
            },
            _ => return Ok(Settled::Invalid),
        };
        // Also with more time, the receive is not to be repeated.
        settled.attempt = None;
        self.put(position, &row, Some(settled));
        Ok(Settled::Done)
    }
}
