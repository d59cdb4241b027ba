//! The consumers' queues.

pub(crate) mod front;
mod handle;
mod offer;
pub(crate) mod open;
pub(crate) mod purge;
mod receive;
pub(crate) mod redeliver;
pub(crate) mod row;
mod settle;
pub(crate) mod signal;
mod tickets;
pub(crate) mod trace;
pub(crate) mod window;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use storybus_core::domain::delivery::{Delivery, QueueCounts, QueueKey, Settled};
use storybus_core::ports::queues::Receive;
use storybus_core::ports::{Queues, StoreError};

use self::handle::Handle;
use self::offer::Offer;
use self::open::OpenQueue;
use self::receive::{Request, Taken};
use self::settle::Settle;
use self::signal::Attempt;
use self::tickets::{Hidden, Ticket};
use crate::inner::Inner;
use crate::ports::archive;
use crate::reader::View;
use crate::write::writer::State;

/// The reason of a dead letter whose message cannot be read.
const DAMAGED: &str = "the bus found this message damaged on its disk";

/// [`Queues`] on SQLite.
#[derive(Clone)]
pub struct SqliteQueues {
    inner: Arc<Inner>,
}

impl SqliteQueues {
    pub(crate) fn new(inner: Arc<Inner>) -> Self {
        Self { inner }
    }

    /// One look into the queue. A receive that finds nothing and `waits` leaves an offer.
    async fn take(&self, request: &Request, waits: bool) -> Result<(Taken, Option<Offer>), StoreError> {
        let (id, request, writer) = (request.queue, request.clone(), self.inner.writer.clone());
        let look = move |state: &mut State| {
            let taken = receive::take(state, &request, &writer)?;
            let waits = waits && matches!(taken, Taken::Nothing);
            Ok((taken, waits.then(|| Offer::make(state, request, writer))))
        };
        // Whoever leaves before its turn passes on what it may have been woken for.
        self.inner
            .writer
            .decision(false, look, move |state| state.stir(id))
            .await
    }

    /// Reads the messages that were taken. Damaged ones become dead letters, and the others go on.
    async fn deliver(
        &self,
        key: &QueueKey,
        tickets: Vec<Ticket>,
        hidden: Hidden,
    ) -> Result<Vec<Delivery>, StoreError> {
        let workspace = self.inner.registry.number(&key.workspace).unwrap_or_default();
        let at_hand = |ticket: &Ticket| ticket.at_hand(&self.inner.reader.blocks, workspace);
        let deliveries = tickets.iter().map(at_hand).collect();
        if let Some((workspace, end)) = self.inner.reader.blocks.take_ending() {
            self.inner
                .reader
                .leave(move |view| archive::read_ahead(view, workspace, end));
        }
        if let Some(deliveries) = deliveries {
            hidden.handed_out(tickets.len());
            return Ok(deliveries);
        }
        let load = move |view: &View<'_>| {
            let (mut deliveries, mut damaged) = (Vec::with_capacity(tickets.len()), Vec::new());
            for ticket in &tickets {
                match ticket.load(view, workspace) {
                    Ok(delivery) => deliveries.push(delivery),
                    Err(failure) if failure.is_damage() => damaged.push((ticket.handle, failure)),
                    Err(failure) if deliveries.is_empty() => return Err(failure),
                    Err(_) => break,
                }
            }
            Ok((deliveries, damaged))
        };
        let (deliveries, damaged) = match self.inner.reader.read(load).await {
            Ok(loaded) => loaded,
            Err(error) => {
                // A fault of the disk is not the message's. After any other, the first counts as received, so that it
                // cannot block the queue permanently.
                hidden.handed_out((!matches!(error, StoreError::Unavailable { .. })).into());
                return Err(error);
            }
        };
        if let Some((Handle { queue, .. }, _)) = damaged.first() {
            let handles = damaged.iter().map(|(handle, _)| Some(*handle)).collect();
            let settled = self
                .settle_handles(*queue, handles, Settle::Reject(DAMAGED.to_owned()))
                .await?;
            // A handle that is not valid any more is that of a message that was erased meanwhile.
            for ((_, failure), _) in damaged
                .iter()
                .zip(settled)
                .filter(|(_, settled)| *settled == Settled::Done)
            {
                self.inner.status.report_damage(failure);
            }
        }
        hidden.handed_out(deliveries.len() + damaged.len());
        Ok(deliveries)
    }

    async fn settle(
        &self,
        key: &QueueKey,
        handles: &[String],
        how: Settle,
    ) -> Result<Vec<Settled>, StoreError> {
        let Some(queue) = self.inner.registry.queue(key) else {
            return Ok(vec![Settled::Invalid; handles.len()]);
        };
        let handles: Vec<_> = handles
            .iter()
            .map(|handle| Handle::parse(handle, queue.id()))
            .collect();
        if handles.iter().all(Option::is_none) {
            return Ok(vec![Settled::Invalid; handles.len()]);
        }
        self.settle_handles(queue.id(), handles, how).await
    }

    /// `None` is a handle that could not be read.
    async fn settle_handles(
        &self,
        id: i64,
        handles: Vec<Option<Handle>>,
        how: Settle,
    ) -> Result<Vec<Settled>, StoreError> {
        let settle = move |state: &mut State| {
            let mut queue = OpenQueue::new(state, id)?;
            let one = |handle: &Option<Handle>| match (&mut queue, handle) {
                (Some(queue), Some(handle)) => queue.settle(handle, &how),
                _ => Ok(Settled::Invalid),
            };
            handles.iter().map(one).collect()
        };
        self.inner.writer.decide(settle).await
    }
}

#[async_trait]
impl Queues for SqliteQueues {
    async fn receive(&self, key: &QueueKey, receive: &Receive) -> Result<Vec<Delivery>, StoreError> {
        let clock = &self.inner.clock;
        let deadline = clock.now().plus(receive.wait);
        let Some(queue) = self.inner.registry.queue(key) else {
            return Ok(Vec::new());
        };
        let request = Request {
            queue: queue.id(),
            receive: receive.clone(),
            revocations: queue.revocations(),
        };
        let signal = queue.signal();
        let _waiting = (!receive.wait.is_zero()).then(|| signal.enter());
        let attempt = receive.attempt.as_deref().map(|name| signal.attempt(name));
        let replaced = || attempt.as_ref().is_some_and(Attempt::is_replaced);
        let (mut leader, mut served) = (None, None);
        loop {
            let ready = signal.listen();
            let paused = queue.is_paused();
            let looked = match served.take() {
                Some(taken) => Result::map(taken, |taken| (taken, None)),
                None if signal.is_closed() || queue.ends_receive(request.revocations) => break,
                None if paused => Ok((Taken::Nothing, None)),
                None => self.take(&request, clock.now() < deadline).await,
            };
            let mut offer = match looked {
                Ok((Taken::Nothing, offer)) => offer,
                Ok((Taken::Again, _)) => continue,
                Ok((Taken::Some(tickets, hidden), _)) => match self.deliver(key, tickets, hidden).await? {
                    all_damaged if all_damaged.is_empty() => continue,
                    deliveries => return Ok(deliveries),
                },
                Err(_) if signal.is_closed() => break,
                Err(error) => return Err(error),
            };
            // A receive that was replaced has looked once all the same: a rival of the same moment, which may have taken
            // what it found just before, cannot make its answer an untrue one.
            let mut looks_again = clock.now() < deadline && !replaced();
            if looks_again {
                let wait = signal.wait(ready, &mut leader, attempt.as_ref(), clock, deadline, paused);
                match &mut offer {
                    Some(offer) => tokio::select! {
                        biased;
                        taken = offer.taken() => served = Some(taken),
                        is_woken = wait => looks_again = is_woken,
                    },
                    None => looks_again = wait.await,
                }
            }
            if let Some(offer) = offer.filter(|_| served.is_none()) {
                served = offer.withdraw().await;
            }
            if served.is_none() && (!looks_again || replaced()) {
                if looks_again {
                    // It may have been woken for a message, which is another's now.
                    signal.wake();
                }
                break;
            }
        }
        Ok(Vec::new())
    }

    async fn acknowledge(&self, queue: &QueueKey, handles: &[String]) -> Result<Vec<Settled>, StoreError> {
        self.settle(queue, handles, Settle::Acknowledge).await
    }

    async fn release(
        &self,
        queue: &QueueKey,
        handles: &[String],
        delay: Duration,
    ) -> Result<Vec<Settled>, StoreError> {
        self.settle(queue, handles, Settle::Release(delay)).await
    }

    async fn reject(
        &self,
        queue: &QueueKey,
        handles: &[String],
        reason: &str,
    ) -> Result<Vec<Settled>, StoreError> {
        self.settle(queue, handles, Settle::Reject(reason.to_owned()))
            .await
    }

    async fn counts(&self, key: &QueueKey) -> Result<QueueCounts, StoreError> {
        while let Some(id) = self.inner.registry.queue(key).map(|queue| queue.id()) {
            let count = move |state: &mut State| {
                OpenQueue::new(state, id)?.map_or(Ok(None), |mut queue| queue.counts())
            };
            if let Some(counts) = self.inner.writer.decide(count).await? {
                return Ok(counts);
            }
        }
        Ok(QueueCounts::default())
    }
}
