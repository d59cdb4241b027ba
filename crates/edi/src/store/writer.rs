//! Group commit: tasks that write at the same time take turns in one transaction, and share its sync.
//!
//! Tasks whose [footprints](Footprint) do not collide have their turns side by side, and so share round trips too.

use std::collections::VecDeque;
use std::time::Duration;

use storybus_sender::Outbox;
use storybus_sender::outbox::Conn;
use storybus_sender::outbox::extension::{Member, Session};
use storybus_sender::ports::{Clock as _, SystemClock};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use crate::error::Error;
use crate::store::footprint::Footprint;
use crate::store::own_tables::open_own_tables;

/// For so long a transaction begins further turns. Relays and, on SQLite, applications wait while it lasts.
const TIME_FOR_TURNS: Duration = Duration::from_millis(50);
/// The most turns side by side.
const MAX_SIDE_BY_SIDE: usize = 64;
/// A firewall may forget an idle connection, so it is closed first.
const IDLE: Duration = Duration::from_secs(10);
/// How long a transaction may take before its connection is given up.
const STUCK: Duration = Duration::from_secs(120);
/// What one turn takes of a long list. A distant database reaches the time first.
const ITEMS_PER_TURN: usize = 100;
const TIME_PER_TURN: Duration = Duration::from_secs(3);

#[derive(Debug)]
struct Waiter {
    /// `None`: it needs the transaction for itself.
    footprint: Option<Footprint>,
    turn: oneshot::Sender<Result<Turn, Error>>,
}

type Committed = oneshot::Sender<Result<(), CommitError>>;

#[derive(Debug, Clone)]
pub(crate) enum CommitError {
    /// Another turn has failed, so nothing was written.
    RolledBack,
    /// The database may have committed, without saying so.
    Unknown(Error),
}

impl From<CommitError> for Error {
    fn from(error: CommitError) -> Self {
        match error {
            CommitError::RolledBack => aborted(),
            CommitError::Unknown(error) => error,
        }
    }
}

#[derive(Debug, Clone)]
pub(crate) struct Writer(mpsc::UnboundedSender<Waiter>);

/// Use of the open transaction. Dropping a turn rolls the whole transaction back, and
/// its other users get an error. So a turn that only reads also ends with `commit`.
#[derive(Debug)]
pub(crate) struct Turn {
    /// The database's time in milliseconds.
    pub(crate) now: i64,
    access: Access,
}

#[derive(Debug)]
enum Access {
    Alone(Box<Session>, oneshot::Sender<(Session, Committed)>),
    Shared(Member, oneshot::Sender<Committed>),
}

impl Turn {
    pub(crate) fn conn(&mut self) -> Conn<'_> {
        match &mut self.access {
            Access::Alone(session, _) => session.transaction(),
            Access::Shared(member, _) => member.conn(),
        }
    }

    /// Returns when the transaction is on disk.
    pub(crate) async fn commit(self) -> Result<(), CommitError> {
        let (committed, result) = oneshot::channel();
        let is_back = match self.access {
            Access::Alone(session, back) => back.send((*session, committed)).is_ok(),
            Access::Shared(member, back) => {
                drop(member);
                back.send(committed).is_ok()
            }
        };
        if !is_back {
            return Err(CommitError::RolledBack);
        }
        result.await.map_err(|_| CommitError::Unknown(aborted()))?
    }
}

/// The next items of a long list for a turn that has just begun: at least one. Relays wait for the turn.
pub(crate) fn share_of_turn<I: Iterator>(items: &mut I) -> impl Iterator<Item = I::Item> {
    let end = SystemClock.elapsed() + TIME_PER_TURN;
    let counts = (0..ITEMS_PER_TURN).take_while(move |count| *count == 0 || SystemClock.elapsed() < end);
    counts.map_while(|_| items.next())
}

impl Writer {
    pub(crate) fn start(database: Outbox) -> Self {
        let (writer, waiters) = mpsc::unbounded_channel();
        tokio::spawn(serve(database, waiters));
        Self(writer)
    }

    /// A turn during which nobody else uses the transaction.
    pub(crate) async fn turn(&self) -> Result<Turn, Error> {
        self.turn_with(None).await
    }

    /// With a footprint, others may have their turns at the same time, so this one can have no savepoint.
    pub(crate) async fn turn_with(&self, footprint: Option<Footprint>) -> Result<Turn, Error> {
        let (turn, begun) = oneshot::channel();
        self.0.send(Waiter { footprint, turn }).map_err(|_| aborted())?;
        begun.await.map_err(|_| aborted())?
    }
}

fn aborted() -> Error {
    Error::Database("the transaction was aborted".to_owned())
}

/// The tasks that wait for a turn.
struct Waiters {
    arriving: mpsc::UnboundedReceiver<Waiter>,
    waiting: VecDeque<Waiter>,
}

impl Waiters {
    /// Waits for one. Returns false if none can come any more.
    async fn wait(&mut self) -> bool {
        if self.waiting.is_empty() {
            self.waiting.extend(self.arriving.recv().await);
        }
        !self.waiting.is_empty()
    }

    fn fail(&mut self, error: &Error) {
        let arrived = std::iter::from_fn(|| self.arriving.try_recv().ok());
        for waiter in self.waiting.drain(..).chain(arrived) {
            let _ = waiter.turn.send(Err(error.clone()));
        }
    }

    /// The first one, and those that can work at the same time.
    fn next(&mut self) -> Vec<Waiter> {
        self.waiting
            .extend(std::iter::from_fn(|| self.arriving.try_recv().ok()));
        let mut next = Vec::from_iter(self.waiting.pop_front());
        if let Some(mut all) = next.first_mut().and_then(|first| first.footprint.take()) {
            for waiter in std::mem::take(&mut self.waiting) {
                match &waiter.footprint {
                    Some(own) if next.len() < MAX_SIDE_BY_SIDE && all.admit(own) => next.push(waiter),
                    _ => self.waiting.push_back(waiter),
                }
            }
        }
        next
    }
}

async fn serve(database: Outbox, arriving: mpsc::UnboundedReceiver<Waiter>) {
    let (mut session, waiting) = (None, VecDeque::new());
    let mut waiters = Waiters { arriving, waiting };
    loop {
        match timeout(IDLE, waiters.wait()).await {
            Ok(true) => {
                let begun = timeout(STUCK, begin(&database, session)).await;
                session = match begun.unwrap_or_else(|_| Err(aborted())) {
                    Ok((session, now)) => timeout(STUCK, transaction(session, now, &mut waiters))
                        .await
                        .ok()
                        .flatten(),
                    Err(error) => {
                        waiters.fail(&error);
                        None
                    }
                };
            }
            ended_or_idle => {
                if let Some(session) = session.take() {
                    session.close().await;
                }
                if ended_or_idle.is_ok() {
                    return;
                }
            }
        }
    }
}

async fn begin(database: &Outbox, kept: Option<Session>) -> Result<(Session, i64), Error> {
    let mut session = match kept {
        Some(session) => session,
        None => open_own_tables(database).await?,
    };
    let now = session.begin().await?;
    Ok((session, now))
}

/// Returns the session if it can be used again. A waiter that has gone needs no answer.
async fn transaction(mut session: Session, now: i64, waiters: &mut Waiters) -> Option<Session> {
    let mut finished: Vec<Committed> = Vec::new();
    let end = SystemClock.elapsed() + TIME_FOR_TURNS;
    loop {
        let kept = match <[Waiter; 1]>::try_from(waiters.next()) {
            Ok([only]) => turn_alone(session, now, only, &mut finished).await,
            Err(none) if none.is_empty() => break,
            Err(several) => turns_side_by_side(session, now, several, &mut finished).await,
        };
        let Some(kept) = kept else {
            finished
                .into_iter()
                .for_each(|it| drop(it.send(Err(CommitError::RolledBack))));
            return None;
        };
        session = kept;
        if SystemClock.elapsed() >= end {
            break;
        }
    }
    let result = session
        .commit()
        .await
        .map_err(|error| CommitError::Unknown(error.into()));
    for committed in finished {
        let _ = committed.send(result.clone());
    }
    result.is_ok().then_some(session)
}

/// Returns the session, unless the turn has failed.
async fn turn_alone(
    session: Session,
    now: i64,
    waiter: Waiter,
    finished: &mut Vec<Committed>,
) -> Option<Session> {
    let (back, returned) = oneshot::channel();
    let access = Access::Alone(Box::new(session), back);
    match waiter.turn.send(Ok(Turn { now, access })) {
        Err(unused) => match unused.ok()?.access {
            Access::Alone(session, _) => Some(*session),
            Access::Shared(..) => None,
        },
        Ok(()) => {
            let (session, committed) = returned.await.ok()?;
            finished.push(committed);
            Some(session)
        }
    }
}

/// Returns the session, unless one of the turns has failed.
async fn turns_side_by_side(
    mut session: Session,
    now: i64,
    waiters: Vec<Waiter>,
    finished: &mut Vec<Committed>,
) -> Option<Session> {
    let (members, rounds) = session.transaction().share(waiters.len());
    let mut begun = Vec::new();
    for (waiter, member) in waiters.into_iter().zip(members) {
        let (back, returned) = oneshot::channel();
        let access = Access::Shared(member, back);
        if waiter.turn.send(Ok(Turn { now, access })).is_ok() {
            begun.push(returned);
        }
    }
    let mut is_whole = rounds.serve(&mut session.transaction()).await.is_ok();
    for returned in begun {
        match returned.await {
            Ok(committed) => finished.push(committed),
            Err(_) => is_whole = false,
        }
    }
    is_whole.then_some(session)
}
