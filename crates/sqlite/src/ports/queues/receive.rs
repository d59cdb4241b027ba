//! Out of a queue: what one look takes.

use std::sync::Arc;

use storybus_core::domain::time::Millis;
use storybus_core::ports::queues::{MAX_VISIBILITY, RECEIVE_ATTEMPT_LIFETIME, Receive};

use super::handle::Handle;
use super::open::{BUDGET, OpenQueue};
use super::row::{AttemptRow, Group, QueueRow};
use super::tickets::{Hidden, Ticket};
use crate::error::Failure;
use crate::write::log::change::Change;
use crate::write::writer::{State, Writer};

/// How often one look loads more rows to pass blocked groups.
const LOADS: usize = 16;

/// What a look into the queue found.
pub(crate) enum Taken {
    Some(Vec<Ticket>, Hidden),
    Nothing,
    /// Nothing was found among what one decision looks at: look again.
    Again,
}

/// A receive at a queue.
#[derive(Clone)]
pub(crate) struct Request {
    pub(crate) queue: i64,
    pub(crate) receive: Receive,
    /// The queue's count of revocations when the receive began.
    pub(crate) revocations: u64,
}

/// Takes up to `receive.max` messages.
pub(crate) fn take(state: &mut State, request: &Request, writer: &Writer) -> Result<Taken, Failure> {
    let (id, receive) = (request.queue, &request.receive);
    // It may have been changed since the receive looked.
    let is_open =
        |open: &OpenQueue<'_>| !open.queue.ends_receive(request.revocations) && !open.queue.is_paused();
    let Some(mut queue) = OpenQueue::new(state, id)?.filter(is_open) else {
        return Ok(Taken::Nothing);
    };
    let is_overdue = queue.show_due()?;
    let attempt: Option<Arc<str>> = receive.attempt.as_deref().map(Arc::from);
    if let Some(name) = &attempt
        && let Some(tickets) = repeat(&mut queue, name, receive)?
    {
        return Ok(Taken::Some(tickets, Hidden::default()));
    }
    let mut take = Take {
        token: queue.state.token(),
        queue,
        receive,
        attempt,
        tickets: Vec::new(),
        removed: 0,
    };
    let is_cut_short = match take.groups() {
        // They are hidden and counted already, so they must be handed out.
        Err(_) if !take.tickets.is_empty() => true,
        result => result?,
    };
    let Take {
        queue,
        token,
        attempt,
        tickets,
        ..
    } = take;
    if tickets.is_empty() {
        if is_overdue || is_cut_short {
            return Ok(Taken::Again);
        }
        queue.state.set_timer(id, true);
        return Ok(Taken::Nothing);
    }
    let hidden = Hidden::new(&tickets, writer, attempt.is_some());
    if let Some(name) = attempt {
        let row = AttemptRow {
            at: queue.now(),
            receipt: token,
            positions: tickets.iter().map(|ticket| ticket.handle.position).collect(),
        };
        queue.queue.signal().taken_by(&name);
        queue.state.change(Change::Attempt(id, name, row));
    }
    Ok(Taken::Some(tickets, hidden))
}

/// A receive at work.
struct Take<'a> {
    queue: OpenQueue<'a>,
    receive: &'a Receive,
    attempt: Option<Arc<str>>,
    token: i64,
    tickets: Vec<Ticket>,
    removed: usize,
}

impl Take<'_> {
    fn goes_on(&self) -> bool {
        self.tickets.len() < self.receive.max && self.removed < BUDGET
    }

    /// Takes from the groups that are ready, the oldest first. Returns whether it stopped before the queue's end.
    fn groups(&mut self) -> Result<bool, Failure> {
        if self.queue.window.is_short() {
            self.queue.load()?;
        }
        let mut loads = 0;
        while self.goes_on() && loads < LOADS {
            match self.queue.window.first_ready() {
                Some(group) => self.group(&group)?,
                None if self.queue.load()? => loads += 1,
                None => return Ok(false),
            }
        }
        Ok(true)
    }

    /// Takes the first messages of a group, in order. Those that were received too often become dead letters.
    fn group(&mut self, group: &Group) -> Result<(), Failure> {
        let (now, mut last) = (self.queue.now(), 0);
        while self.goes_on()
            && let Some(position) = self.queue.window.next_of(group, last)
        {
            last = position;
            let row = self.queue.live_row(position)?;
            if row.receives < self.receive.max_receives {
                self.hide(position, &row, now);
                continue;
            }
            self.removed += 1;
            self.queue.dead_letter(position, &row, None);
            self.queue.put(position, &row, None);
        }
        Ok(())
    }

    fn hide(&mut self, position: i64, was: &QueueRow, now: Millis) {
        let row = QueueRow {
            receives: was.receives.saturating_add(1),
            received_at: Some(now),
            receipt: Some(self.token),
            attempt: self.attempt.clone(),
            ..was.hidden(now.plus(self.receive.visibility.min(MAX_VISIBILITY)))
        };
        self.tickets.push(ticket(&self.queue, position, self.token, &row));
        self.queue.put(position, was, Some(row));
    }
}

fn ticket(queue: &OpenQueue<'_>, position: i64, token: i64, row: &QueueRow) -> Ticket {
    Ticket {
        handle: Handle {
            queue: queue.queue.id(),
            position,
            token,
        },
        row: row.clone(),
        unapplied: queue.unapplied_message(row.message).cloned(),
    }
}

/// What the receive of that name took, hidden anew; `None` unless all of it is still as that receive left it.
fn repeat(
    queue: &mut OpenQueue<'_>,
    name: &Arc<str>,
    receive: &Receive,
) -> Result<Option<Vec<Ticket>>, Failure> {
    let (now, key) = (queue.now(), (queue.queue.id(), Arc::clone(name)));
    let attempt = match queue.state.unapplied(|batch| batch.attempts.get(&key)) {
        Some(attempt) => Some(attempt.clone()),
        None => AttemptRow::find(queue.state, key.0, name)?,
    };
    let Some(attempt) = attempt.filter(|attempt| now < attempt.at.plus(RECEIVE_ATTEMPT_LIFETIME)) else {
        return Ok(None);
    };
    let is_untouched = |row: &QueueRow| {
        row.hidden_until() > Some(now)
            && row.receipt == Some(attempt.receipt)
            && row.attempt.as_ref() == Some(name)
    };
    let mut tickets = Vec::with_capacity(attempt.positions.len());
    for position in &attempt.positions {
        let Some(row) = queue.row(*position)?.filter(is_untouched) else {
            return Ok(None);
        };
        tickets.push(ticket(queue, *position, attempt.receipt, &row));
    }
    for Ticket { handle, row, .. } in &tickets {
        let latest = row.received_at.unwrap_or(now).plus(MAX_VISIBILITY);
        queue.put(
            handle.position,
            row,
            Some(row.hidden(now.plus(receive.visibility).min(latest))),
        );
    }
    Ok(Some(tickets))
}
