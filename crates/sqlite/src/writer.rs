//! The writer: one thread with one connection does all writes.
//!
//! A port sends a command and waits for its answer. The thread takes all waiting commands, runs
//! them in one transaction, and answers them after the commit. So one commit serves all commands
//! that arrived during the commit before.
//!
//! A command checks its conditions before it writes. If a condition does not hold, that is its
//! answer, and the other commands go on. If SQLite itself fails, most likely because the disk is
//! full, the whole batch is rolled back. Then each command runs again in its own transaction and
//! gets its own answer. So a command may run twice, and everything that it does outside of the
//! database goes into [`Tx::after_commit`].

mod batch;
mod maintenance;
mod positions;
pub(crate) mod tx;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::time::Duration;

use storybus_core::ports::StoreError;
use tokio::sync::oneshot;

pub(crate) use self::batch::{Batches, Sweep};
pub(crate) use self::maintenance::Maintenance;
pub(crate) use self::tx::{Change, Tx};
use crate::error::{Failure, closed};

/// A batch's upper bound: it bounds how long the first of it waits for the last.
const MAX_BATCH: usize = 256;
/// How long the thread is idle before it looks after old rows. Pacing alone: what is due is told by
/// the clock.
const IDLE: Duration = Duration::from_millis(200);
/// How long it waits for a command before it removes the next expired rows, when there are more.
const BETWEEN_SWEEPS: Duration = Duration::from_millis(1);

/// What a port wants done, with whoever waits for it.
pub(crate) trait Command: Send {
    /// Whether it adds messages, and so is refused when there is no room for more.
    fn grows(&self) -> bool;
    /// Runs within a transaction. Keeps its result for [`Command::answer`].
    fn run(&mut self, tx: &mut Tx<'_>) -> Result<(), Failure>;
    /// Tells whoever waits.
    fn answer(self: Box<Self>, outcome: Result<(), StoreError>);
}

struct Job<W, A, R> {
    grows: bool,
    work: W,
    abandoned: A,
    result: Option<R>,
    reply: oneshot::Sender<Result<R, StoreError>>,
}

impl<W, A, R> Command for Job<W, A, R>
where
    W: FnMut(&mut Tx<'_>) -> Result<R, Failure> + Send,
    A: FnMut(&mut Tx<'_>) + Send,
    R: Send,
{
    fn grows(&self) -> bool {
        self.grows
    }

    fn run(&mut self, tx: &mut Tx<'_>) -> Result<(), Failure> {
        if self.reply.is_closed() {
            (self.abandoned)(tx);
        } else {
            self.result = Some((self.work)(tx)?);
        }
        Ok(())
    }

    fn answer(self: Box<Self>, outcome: Result<(), StoreError>) {
        let Self { result, reply, .. } = *self;
        let answer = outcome.and_then(|()| result.ok_or_else(closed));
        // whoever waited may have gone
        reply.send(answer).ok();
    }
}

/// A command that nobody waits for.
struct Errand<W>(W);

impl<W> Command for Errand<W>
where
    W: FnMut(&mut Tx<'_>) -> Result<(), Failure> + Send,
{
    fn grows(&self) -> bool {
        false
    }

    fn run(&mut self, tx: &mut Tx<'_>) -> Result<(), Failure> {
        (self.0)(tx)
    }

    fn answer(self: Box<Self>, outcome: Result<(), StoreError>) {
        if let Err(error) = outcome {
            tracing::debug!(%error, "a command that nobody waits for failed");
        }
    }
}

enum Order {
    Run(Box<dyn Command>),
    Maintain(Maintenance, oneshot::Sender<Result<(), StoreError>>),
    Close(oneshot::Sender<()>),
}

/// The way to the writer.
#[derive(Clone)]
pub(crate) struct Writer {
    orders: Sender<Order>,
}

impl Writer {
    /// Runs the command in a transaction and returns when that is committed.
    ///
    /// Dropping the future before the command's turn leaves it undone.
    pub(crate) async fn call<R, W>(&self, work: W) -> Result<R, StoreError>
    where
        R: Send + 'static,
        W: FnMut(&mut Tx<'_>) -> Result<R, Failure> + Send + 'static,
    {
        self.call_or(work, |_| {}).await
    }

    /// The same for a command that adds messages.
    pub(crate) async fn grow<R, W>(&self, work: W) -> Result<R, StoreError>
    where
        R: Send + 'static,
        W: FnMut(&mut Tx<'_>) -> Result<R, Failure> + Send + 'static,
    {
        self.send(true, work, |_| {})?.await.map_err(|_| ended())?
    }

    /// The same; `abandoned` runs in the command's place when nobody waits for it any more.
    pub(crate) async fn call_or<R, W, A>(&self, work: W, abandoned: A) -> Result<R, StoreError>
    where
        R: Send + 'static,
        W: FnMut(&mut Tx<'_>) -> Result<R, Failure> + Send + 'static,
        A: FnMut(&mut Tx<'_>) + Send + 'static,
    {
        self.send(false, work, abandoned)?.await.map_err(|_| ended())?
    }

    /// Runs the command some time soon; what it would come to is nobody's business.
    pub(crate) fn leave(&self, work: impl FnMut(&mut Tx<'_>) -> Result<(), Failure> + Send + 'static) {
        // a store that is closed does nothing more
        self.orders.send(Order::Run(Box::new(Errand(work)))).ok();
    }

    /// The same as [`call`](Self::call), from a thread that waits itself.
    pub(crate) fn call_blocking<R, W>(&self, work: W) -> Result<R, StoreError>
    where
        R: Send + 'static,
        W: FnMut(&mut Tx<'_>) -> Result<R, Failure> + Send + 'static,
    {
        self.send(false, work, |_| {})?
            .blocking_recv()
            .map_err(|_| ended())?
    }

    fn send<R, W, A>(
        &self,
        grows: bool,
        work: W,
        abandoned: A,
    ) -> Result<oneshot::Receiver<Result<R, StoreError>>, StoreError>
    where
        R: Send + 'static,
        W: FnMut(&mut Tx<'_>) -> Result<R, Failure> + Send + 'static,
        A: FnMut(&mut Tx<'_>) + Send + 'static,
    {
        let (reply, answer) = oneshot::channel();
        let job = Box::new(Job {
            grows,
            work,
            abandoned,
            result: None,
            reply,
        });
        self.orders.send(Order::Run(job)).map_err(|_| closed())?;
        Ok(answer)
    }

    /// Does the work after the commands that were sent before.
    pub(crate) async fn maintain(&self, work: Maintenance) -> Result<(), StoreError> {
        let (reply, answer) = oneshot::channel();
        self.orders
            .send(Order::Maintain(work, reply))
            .map_err(|_| closed())?;
        answer.await.map_err(|_| ended())?
    }

    /// Finishes what was sent before and ends the thread; returns when the database is closed.
    pub(crate) async fn close(&self) {
        let (done, closed) = oneshot::channel();
        if self.orders.send(Order::Close(done)).is_ok() {
            closed.await.ok();
        }
    }
}

/// A command that the thread took and did not answer: it died on the way.
fn ended() -> StoreError {
    StoreError::Unknown {
        reason: "the writer ended".to_owned(),
    }
}

/// The thread's end of the way.
pub(crate) struct Orders {
    orders: Receiver<Order>,
}

pub(crate) fn channel() -> (Writer, Orders) {
    let (sender, receiver) = mpsc::channel();
    (Writer { orders: sender }, Orders { orders: receiver })
}

impl Orders {
    /// Works until the store is closed or dropped; then `shut` ends the rest of the store.
    pub(crate) fn serve(self, mut batches: Batches, mut sweeper: impl Sweep, shut: impl FnOnce(Batches)) {
        let mut waiting: Vec<Box<dyn Command>> = Vec::with_capacity(MAX_BATCH);
        let mut closing = Vec::new();
        let mut open = true;
        while open {
            let idle = if sweeper.has_more() { BETWEEN_SWEEPS } else { IDLE };
            let mut next = match self.orders.recv_timeout(idle) {
                Ok(order) => Some(order),
                Err(RecvTimeoutError::Timeout) => None,
                Err(RecvTimeoutError::Disconnected) => break,
            };
            let mut maintenance = None;
            while let Some(order) = next {
                match order {
                    Order::Run(command) => waiting.push(command),
                    Order::Maintain(work, reply) => {
                        maintenance = Some((work, reply));
                        break;
                    }
                    Order::Close(done) => {
                        closing.push(done);
                        open = false;
                        break;
                    }
                }
                next = if waiting.len() < MAX_BATCH {
                    self.orders.try_recv().ok()
                } else {
                    None
                };
            }
            // a panic outside of a command would leave callers waiting: they get an error as their
            // replies drop
            let work = || {
                batches.run(&mut waiting);
                if let Some((work, reply)) = maintenance {
                    reply.send(batches.maintain(work)).ok();
                }
                batches.sweep(&mut sweeper);
            };
            if catch_unwind(AssertUnwindSafe(work)).is_err() {
                batches.fail("the writer panicked");
                break;
            }
        }
        while let Ok(order) = self.orders.try_recv() {
            match order {
                Order::Run(command) => command.answer(Err(closed())),
                Order::Maintain(_, reply) => drop(reply.send(Err(closed()))),
                Order::Close(done) => closing.push(done),
            }
        }
        drop(self.orders);
        shut(batches);
        for done in closing {
            // whoever closed may have gone
            done.send(()).ok();
        }
    }
}
