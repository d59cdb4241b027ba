//! What a client's connection is doing, and until when it may.
//!
//! The parts of a connection share one [`Client`]: the socket reports bytes, the service reports requests and answers, and the
//! connection's task looks at the deadline. Each request carries it as an extension.

use std::future::{Future, poll_fn};
use std::net::SocketAddr;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::task::Poll;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinHandle};
use tokio::time::Instant;

use super::Limits;

/// What a connection is doing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// Nothing: it is new, or its last answer is out.
    Idle,
    /// A request's head is coming.
    Head,
    /// A request's body is coming. The router limits how long that may take.
    Body,
    /// A request is complete and has no answer yet.
    Work,
    /// An answer is going out.
    Answer {
        /// Whether some of it is out.
        begun: bool,
    },
    /// The connection closes, and reads what the client still sends.
    Linger,
}

#[derive(Debug)]
struct State {
    phase: Phase,
    /// When the phase began.
    since: Instant,
    /// While an answer should be taken: when the client last took a part of it, or when it was ready.
    taken: Option<Instant>,
    /// Whether the client has had a whole answer.
    served: bool,
    /// Whether the request only reads.
    reads: bool,
    /// Whether the client may still be sending bytes that are not read.
    unread: bool,
    /// Whether the connection has TLS.
    tls: bool,
    /// When the listener began to stop.
    stopped: Option<Instant>,
}

/// The client of one connection.
#[derive(Debug)]
pub struct Client {
    address: SocketAddr,
    limits: Limits,
    state: Mutex<State>,
    /// Whether the client may be gone.
    leaving: watch::Sender<bool>,
    /// The connection's task.
    task: OnceLock<AbortHandle>,
    /// Has a receiver for each task of the listener, which waits for them when it stops.
    tasks: watch::Sender<()>,
}

/// Which connection is closed first when there is no room: the smallest. Of two with the same reason it is the older one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum EvictionPriority {
    /// It has not sent a whole request within [`GRACE`].
    Silent(Instant),
    /// It has had an answer, and nothing to do since.
    Idle(Instant),
    /// It has just come, and sent nothing yet.
    New(Instant),
}

/// How long a new client has to send its first request before it is closed ahead of all others.
const GRACE: Duration = Duration::from_millis(500);
/// How long a request may still take to come when the listener stops. Nothing was done for it yet.
const LAST_REQUEST: Duration = Duration::from_secs(1);

tokio::task_local! {
    /// The client whose request a task works on.
    static CLIENT: Arc<Client>;
}

/// Returns when the client whose request this task works on may be gone: it has stopped sending, or has sent more than is
/// read ahead. A receive must not wait for messages then, since they would be hidden for nothing.
pub async fn client_left() {
    match CLIENT.try_with(Arc::clone) {
        Ok(client) => client.left().await,
        Err(_) => std::future::pending().await,
    }
}

/// What a router may use.
impl Client {
    /// Where it connects from.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Whether it connects with TLS.
    #[must_use]
    pub fn has_tls(&self) -> bool {
        self.state().tls
    }

    /// When its request was complete. Before that: when the request's head was.
    #[must_use]
    pub fn asked_at(&self) -> Instant {
        self.state().since
    }

    /// Since when the client has taken nothing of an answer that it should take.
    #[must_use]
    pub fn stalled_since(&self) -> Option<Instant> {
        self.state().taken
    }

    /// Closes the connection at once.
    pub fn close(&self) {
        if let Some(task) = self.task.get() {
            task.abort();
        }
    }

    /// Runs the work on a request of this client as a task. The task goes on when the connection ends, and the listener
    /// waits for it when it stops.
    pub fn spawn<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<T> {
        let running = self.tasks.subscribe();
        tokio::spawn(CLIENT.scope(self.clone(), async move {
            let _running = running;
            work.await
        }))
    }

    /// Runs the work on a request of this client in the caller's task, which is cheaper than a task of its own. If the
    /// caller is dropped and the work `outlives` it, it goes on as with [`spawn`](Self::spawn). `None` if it panics.
    pub async fn run<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl Future<Output = T> + Send + 'static,
        outlives: bool,
    ) -> Option<T> {
        let mut unfinished = Unfinished {
            work: Some(Box::pin(work)),
            heir: outlives.then_some(self),
        };
        let result = poll_fn(|context| {
            let poll = || {
                unfinished
                    .work
                    .as_mut()
                    .map_or(Poll::Pending, |work| work.as_mut().poll(context))
            };
            catch_unwind(AssertUnwindSafe(poll)).map_or(Poll::Ready(None), |poll| poll.map(Some))
        });
        let result = CLIENT.scope(self.clone(), result).await;
        unfinished.work = None;
        result
    }

    async fn left(&self) {
        // The sender lives as long as this.
        let _ = self.leaving.subscribe().wait_for(|leaving| *leaving).await;
    }
}

/// Work that becomes a task of its heir if it is dropped before its end.
struct Unfinished<'a, F: Future<Output: Send> + Send + 'static> {
    work: Option<Pin<Box<F>>>,
    heir: Option<&'a Arc<Client>>,
}

impl<F: Future<Output: Send> + Send + 'static> Drop for Unfinished<'_, F> {
    fn drop(&mut self) {
        if let Some((work, client)) = self.work.take().zip(self.heir)
            && Handle::try_current().is_ok()
        {
            client.spawn(work);
        }
    }
}

/// What the connection calls.
impl Client {
    pub(super) fn new(address: SocketAddr, limits: Limits, tasks: watch::Sender<()>) -> Self {
        let state = State {
            phase: Phase::Idle,
            since: Instant::now(),
            taken: None,
            served: false,
            reads: false,
            unread: false,
            tls: false,
            stopped: None,
        };
        Self {
            address,
            limits,
            state: Mutex::new(state),
            leaving: watch::Sender::new(false),
            task: OnceLock::new(),
            tasks,
        }
    }

    /// A client without a connection, for tests of code that watches clients.
    #[doc(hidden)]
    #[must_use]
    pub fn unconnected() -> Arc<Self> {
        let address = SocketAddr::from(([127, 0, 0, 1], 1));
        Arc::new(Self::new(address, Limits::default(), watch::Sender::new(())))
    }

    pub(super) fn set_task(&self, task: AbortHandle) {
        // It is set once, right after the task was started.
        let _ = self.task.set(task);
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn enter(&self, phase: Phase) {
        let mut state = self.state();
        state.phase = phase;
        state.since = Instant::now();
    }

    /// The TLS handshake is complete. The time for the first request begins now.
    pub(super) fn shook_hands(&self) {
        self.state().tls = true;
        self.enter(Phase::Idle);
    }

    /// Bytes came.
    pub(super) fn sent(&self) {
        let mut state = self.state();
        if state.phase == Phase::Idle {
            state.phase = Phase::Head;
            state.since = Instant::now();
        }
    }

    /// A request's head is complete. `reads` says whether the request only reads: then nothing is lost if it ends with its
    /// client.
    pub(super) fn sent_head(&self, reads: bool) {
        // A change wakes every waiter, so there is one only when it is needed.
        self.leaving.send_if_modified(std::mem::take);
        let mut state = self.state();
        state.phase = Phase::Body;
        state.since = Instant::now();
        state.reads = reads;
    }

    /// The request's body is complete.
    pub(super) fn sent_body(&self) {
        if self.state().phase == Phase::Body {
            self.enter(Phase::Work);
        }
    }

    /// Whether a request that only reads is worked on.
    pub(super) fn is_reading(&self) -> bool {
        let state = self.state();
        state.phase == Phase::Work && state.reads
    }

    /// The client may be gone.
    pub(super) fn leave(&self) {
        self.leaving.send_replace(true);
    }

    /// An answer is ready. Whether its request was read to the end: otherwise the connection has to close after the answer.
    #[doc(hidden)]
    pub fn answer(&self) -> bool {
        let now = Instant::now();
        let mut state = self.state();
        state.unread |= state.phase == Phase::Body;
        state.phase = Phase::Answer { begun: false };
        state.since = now;
        // The answer before may not be out yet: a client can send requests without reading.
        state.taken.get_or_insert(now);
        !state.unread
    }

    /// The listener stops.
    pub(super) fn stop(&self) {
        self.state().stopped.get_or_insert_with(Instant::now);
    }

    /// The connection closes, and the client may still be sending.
    pub(super) fn leave_unread(&self) {
        self.state().unread = true;
    }

    /// A part of the answer went out.
    #[doc(hidden)]
    pub fn took(&self) {
        let mut state = self.state();
        if let Phase::Answer { begun } = &mut state.phase {
            *begun = true;
        }
        state.taken = state.taken.map(|_| Instant::now());
    }

    /// Nothing is left to write.
    pub(super) fn flushed(&self) {
        let mut state = self.state();
        if state.phase != (Phase::Answer { begun: false }) {
            state.taken = None;
        }
        if state.phase == (Phase::Answer { begun: true }) {
            state.phase = Phase::Idle;
            state.since = Instant::now();
            state.served = true;
        }
    }

    /// The connection ends. Whether it has to read on for a moment: the operating system would answer what still comes with a
    /// reset, and the client would not see the last answer.
    pub(super) fn linger(&self) -> bool {
        let unread = self.state().unread;
        if unread {
            self.enter(Phase::Linger);
        }
        unread
    }

    /// Whether a request's head is awaited or coming. Only hyper itself answers then.
    pub(super) fn is_before_request(&self) -> bool {
        matches!(self.state().phase, Phase::Idle | Phase::Head)
    }

    /// Whether a head has begun and is not complete.
    pub(super) fn is_in_head(&self) -> bool {
        self.state().phase == Phase::Head
    }

    /// Until when the connection may go on like this.
    pub(super) fn deadline(&self) -> Option<Instant> {
        let state = self.state();
        let stalled = state.taken.map(|taken| taken + self.limits.write_stall);
        let stopped = state.stopped.map(|stopped| stopped + LAST_REQUEST);
        match state.phase {
            Phase::Idle => Some(state.since + self.limits.idle_time),
            Phase::Head => {
                let end = state.since + self.limits.head_time;
                Some(stopped.map_or(end, |stopped| stopped.min(end)))
            }
            // The answer before may still be going out.
            Phase::Body => stalled.or(stopped),
            Phase::Work => stalled,
            Phase::Answer { .. } => {
                let end = state.since + self.limits.write_time;
                Some(stalled.map_or(end, |stalled| stalled.min(end)))
            }
            Phase::Linger => Some(state.since + self.limits.linger),
        }
    }

    /// When it is closed to make room, if it may be.
    pub(super) fn eviction_priority(&self, now: Instant) -> Option<EvictionPriority> {
        let state = self.state();
        let since = state.since;
        match (state.phase, state.served) {
            (Phase::Idle | Phase::Linger, true) => Some(EvictionPriority::Idle(since)),
            (Phase::Idle | Phase::Linger | Phase::Head | Phase::Body, false) if now >= since + GRACE => {
                Some(EvictionPriority::Silent(since))
            }
            (Phase::Idle, false) => Some(EvictionPriority::New(since)),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn client() -> Arc<Client> {
        Client::unconnected()
    }

    #[tokio::test(start_paused = true)]
    async fn deadlines_follow_the_phase() {
        let (client, limits) = (client(), Limits::default());
        let start = Instant::now();
        assert_eq!(client.deadline(), Some(start + limits.idle_time));
        tokio::time::advance(Duration::from_secs(60)).await;
        client.sent();
        let head = Instant::now() + limits.head_time;
        assert_eq!(client.deadline(), Some(head));
        tokio::time::advance(Duration::from_secs(9)).await;
        client.sent();
        assert_eq!(client.deadline(), Some(head), "more bytes give no more time");
        client.sent_head(true);
        assert_eq!(client.deadline(), None);
        client.sent_body();
        assert!(client.answer(), "all of the request was read");
        client.flushed();
        assert_eq!(
            client.deadline(),
            Some(Instant::now() + limits.write_stall),
            "nothing is out yet"
        );
        tokio::time::advance(Duration::from_secs(20)).await;
        client.took();
        assert_eq!(client.deadline(), Some(Instant::now() + limits.write_stall));
        for _ in 0..4 {
            tokio::time::advance(Duration::from_secs(20)).await;
            client.took();
        }
        assert_eq!(
            client.deadline(),
            Some(Instant::now() + Duration::from_secs(20)),
            "120 s in all"
        );
        client.flushed();
        assert_eq!(client.deadline(), Some(Instant::now() + limits.idle_time));
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_asks_again_without_reading_gets_no_more_time() {
        let (client, limits) = (client(), Limits::default());
        client.sent_head(false);
        assert!(!client.answer(), "the body was not read");
        let stalled = Some(Instant::now() + limits.write_stall);
        tokio::time::advance(Duration::from_secs(10)).await;
        for _ in 0..2 {
            client.sent_head(false);
            assert_eq!(client.deadline(), stalled);
            client.answer();
            assert_eq!(client.deadline(), stalled);
        }
        client.sent_head(false);
        client.took();
        assert_eq!(client.deadline(), Some(Instant::now() + limits.write_stall));
        client.flushed();
        assert_eq!((client.deadline(), client.stalled_since()), (None, None));
    }

    #[tokio::test(start_paused = true)]
    async fn clients_without_a_request_are_evicted_first_then_the_longest_idle() {
        let answered = |client: &Client| {
            client.answer();
            client.took();
            client.flushed();
        };
        let (silent, old) = (client(), client());
        old.sent_head(false);
        old.sent_body();
        assert_eq!(old.eviction_priority(Instant::now()), None, "at work");
        answered(&old);
        tokio::time::advance(GRACE).await;
        let young = client();
        young.sent_head(false);
        answered(&young);
        let new = client();
        let now = Instant::now();
        let order = [&silent, &old, &young, &new].map(|client| client.eviction_priority(now).unwrap());
        assert!(order.is_sorted(), "{order:?}");
    }
}
