//! Group commit: tasks that write at the same time take turns in one transaction, and share its sync.

use std::time::Duration;

use storybus_sender::Outbox;
use storybus_sender::outbox::Conn;
use storybus_sender::outbox::extension::Session;
use storybus_sender::ports::{Clock as _, SystemClock};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use crate::error::Error;
use crate::store::own_tables::open_own_tables;

/// The most turns of a transaction. Relays and, on SQLite, applications wait while it lasts.
const MAX_TURNS: usize = 32;
/// A firewall may forget an idle connection, so it is closed first.
const IDLE: Duration = Duration::from_secs(10);
/// How long a transaction may take before its connection is given up.
const STUCK: Duration = Duration::from_secs(120);
/// What one turn takes of a long list. A distant database reaches the time first.
const ITEMS_PER_TURN: usize = 100;
const TIME_PER_TURN: Duration = Duration::from_secs(3);

type Waiter = oneshot::Sender<Result<Turn, Error>>;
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

/// Exclusive use of the open transaction. Dropping a turn rolls the whole transaction back, and
/// its other users get an error. So a turn that only reads also ends with `commit`.
#[derive(Debug)]
pub(crate) struct Turn {
    /// The database's time in milliseconds.
    pub(crate) now: i64,
    session: Session,
    back: oneshot::Sender<(Session, Committed)>,
}

impl Turn {
    pub(crate) fn conn(&mut self) -> Conn<'_> {
        self.session.transaction()
    }

    /// Returns when the transaction is on disk.
    pub(crate) async fn commit(self) -> Result<(), CommitError> {
        let (committed, result) = oneshot::channel();
        self.back
            .send((self.session, committed))
            .map_err(|_| CommitError::RolledBack)?;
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

    pub(crate) async fn turn(&self) -> Result<Turn, Error> {
        let (waiter, turn) = oneshot::channel();
        self.0.send(waiter).map_err(|_| aborted())?;
        turn.await.map_err(|_| aborted())?
    }
}

fn aborted() -> Error {
    Error::Database("the transaction was aborted".to_owned())
}

async fn serve(database: Outbox, mut waiters: mpsc::UnboundedReceiver<Waiter>) {
    let mut session = None;
    loop {
        match timeout(IDLE, waiters.recv()).await {
            Ok(Some(first)) => {
                let work = transaction(&database, session, first, &mut waiters);
                session = timeout(STUCK, work).await.ok().flatten();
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
async fn transaction(
    database: &Outbox,
    kept: Option<Session>,
    first: Waiter,
    waiters: &mut mpsc::UnboundedReceiver<Waiter>,
) -> Option<Session> {
    let begun = begin(database, kept).await;
    let queue = std::iter::once(first).chain(std::iter::from_fn(|| waiters.try_recv().ok()));
    let (mut session, now) = match begun {
        Ok(begun) => begun,
        Err(error) => {
            queue.for_each(|waiter| drop(waiter.send(Err(error.clone()))));
            return None;
        }
    };
    let mut finished: Vec<Committed> = Vec::new();
    for waiter in queue.take(MAX_TURNS) {
        let (back, returned) = oneshot::channel();
        session = match waiter.send(Ok(Turn { now, session, back })) {
            Err(unused) => unused.ok()?.session,
            Ok(()) => {
                let Ok((session, committed)) = returned.await else {
                    finished
                        .into_iter()
                        .for_each(|it| drop(it.send(Err(CommitError::RolledBack))));
                    return None;
                };
                finished.push(committed);
                session
            }
        };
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
