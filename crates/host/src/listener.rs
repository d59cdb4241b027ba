//! Serves an axum router over HTTP/1.1, with TLS or without: connections, their limits, and an end in good order.
//!
//! hyper reads and writes HTTP. Here is what keeps one client from taking the others' share: every phase of a connection
//! has a time limit, and when there is no room, the connection that is the least use makes room for the next one.

mod certificate;
mod client;
mod connection;
mod refusals;
mod unfold;
mod wire;

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use axum::Router;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until, timeout};
use tokio_rustls::TlsAcceptor;

pub use self::certificate::{Certificate, CertificateError};
pub use self::client::{Client, client_left};
use self::wire::Wire;

/// Where a listener accepts connections.
#[derive(Debug)]
pub struct Socket {
    /// The bound socket.
    pub tcp: TcpListener,
    /// With a certificate the listener serves HTTPS, and nothing else.
    pub certificate: Option<Certificate>,
}

impl From<TcpListener> for Socket {
    fn from(tcp: TcpListener) -> Self {
        Self {
            tcp,
            certificate: None,
        }
    }
}

/// What a connection may take, and for how long.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// Connections at once: 1,024. One more closes another: first one that has not sent a whole request, then the one that
    /// has been idle longest. When all are at work it is answered `503`.
    pub connections: usize,
    /// Bytes of a request's line and headers: 16 KiB, else `431`. Their number: 100, by hyper's own limit.
    pub head_bytes: usize,
    /// How long a head may take to come once its first byte is there: 10 s, else `408`. A TLS handshake has
    /// the same time.
    pub head_time: Duration,
    /// How long a connection may be idle between two requests: 75 s.
    pub idle_time: Duration,
    /// How long a client may take nothing of an answer: 30 s.
    pub write_stall: Duration,
    /// How long a client may take for a whole answer: 120 s.
    pub write_time: Duration,
    /// How long a closing connection still reads what its client sends, so that the last answer arrives: 2 s.
    pub linger: Duration,
    /// How long running requests may take to end when the listener stops: 10 s.
    pub stop_time: Duration,
    /// Whether header lines may be folded: no. If so, a connection serves one request.
    pub folded_headers: bool,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            connections: 1024,
            head_bytes: 16 * 1024,
            head_time: Duration::from_secs(10),
            idle_time: Duration::from_secs(75),
            write_stall: Duration::from_secs(30),
            write_time: Duration::from_secs(120),
            linger: Duration::from_secs(2),
            stop_time: Duration::from_secs(10),
            folded_headers: false,
        }
    }
}

/// What a listener counts.
#[derive(Debug, Clone, Default)]
pub struct Counts {
    /// Open connections.
    pub open: Gauge,
    /// Connections that were closed to make room.
    pub evicted: Counter,
    /// Connections that were answered `503` because there was no room.
    pub refused: Counter,
}

/// How many clients get a `503` at the same time when there is no room. More are closed without an answer.
const REFUSED_AT_ONCE: usize = 32;
/// How long their TLS handshake may take.
const REFUSED_HANDSHAKE: Duration = Duration::from_secs(2);
/// How long to wait when the operating system has no more file descriptors or memory, and how long when a connection is
/// just being closed for that.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
const CLOSING_PAUSE: Duration = Duration::from_millis(1);
/// How often that is logged.
const WARN_AGAIN: Duration = Duration::from_secs(10);

/// A listener that runs.
pub struct Listener {
    connections: Arc<Connections>,
    stopping: watch::Sender<bool>,
    accepting: JoinHandle<()>,
}

/// How a listener ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stopped {
    /// Every request was finished.
    Clean,
    /// Some were not, when the time was up.
    CutOff,
}

impl Listener {
    /// Serves what connects to `socket`. Every request has its [`Client`] as an extension.
    ///
    /// `stopping` is for those who must know early that the listener stops, such as receives that wait.
    #[must_use]
    pub fn start(
        socket: impl Into<Socket>,
        router: Router,
        limits: Limits,
        counts: Counts,
        stopping: watch::Sender<bool>,
    ) -> Self {
        Self::start_on(socket.into(), router, limits, counts, stopping)
    }

    /// Not generic, so that the code of a connection is compiled once, at this crate's level of optimisation.
    fn start_on(
        socket: Socket,
        router: Router,
        limits: Limits,
        counts: Counts,
        stopping: watch::Sender<bool>,
    ) -> Self {
        let connections = Arc::new(Connections {
            open: Mutex::default(),
            tasks: watch::Sender::new(()),
            limits,
            counts,
        });
        let certificate = socket.certificate.clone();
        let accepting = accept(socket, router, connections.clone(), stopping.subscribe());
        let accepting = tokio::spawn(async move {
            let Some(certificate) = certificate else {
                return accepting.await;
            };
            tokio::select! {
                () = accepting => {}
                () = certificate.follow_renewals() => {}
            }
        });
        Self {
            connections,
            stopping,
            accepting,
        }
    }

    /// Stops: no new connection, no new request. Those that run may finish within [`Limits::stop_time`].
    pub async fn stop(self) -> Stopped {
        self.stopping.send_replace(true);
        let _ = self.accepting.await;
        let Connections { tasks, limits, .. } = &*self.connections;
        if timeout(limits.stop_time, tasks.closed()).await.is_ok() {
            return Stopped::Clean;
        }
        self.connections
            .open()
            .by_number
            .values()
            .for_each(|client| client.close());
        Stopped::CutOff
    }
}

/// Takes connections until the listener stops.
async fn accept(
    socket: Socket,
    router: Router,
    connections: Arc<Connections>,
    mut stopping: watch::Receiver<bool>,
) {
    let http1 = connection::protocol(&connections.limits);
    let refused = Arc::new(Semaphore::new(REFUSED_AT_ONCE));
    let stopped = stopping.clone();
    let mut warned = None;
    loop {
        let accepted = tokio::select! {
            biased;
            _ = stopping.wait_for(|stopping| *stopping) => return,
            accepted = socket.tcp.accept() => accepted,
        };
        let (stream, address) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                // The client is gone again, or the system is out of something that a connection less may give back.
                tracing::debug!(%error, "no connection");
                if is_shortage(&error) {
                    let now = Instant::now();
                    if warned.is_none_or(|at: Instant| now >= at + WARN_AGAIN) {
                        warned = Some(now);
                        tracing::warn!(%error, "the system has no room for one more connection; others are closed");
                    }
                    let pause = match connections.evict() {
                        true => CLOSING_PAUSE,
                        false => ACCEPT_PAUSE,
                    };
                    sleep_until(Instant::now() + pause).await;
                }
                continue;
            }
        };
        // Answers are written at once and whole: nothing is gained by waiting for more.
        let _ = stream.set_nodelay(true);
        let tls = socket.certificate.as_ref().map(Certificate::acceptor);
        if !connections.make_room() {
            refuse(stream, tls, &refused);
            continue;
        }
        let client = Client::new(address, connections.limits, connections.tasks.clone());
        let client = Arc::new(client);
        let serve = connection::serve(
            stream,
            tls,
            http1.clone(),
            connections.limits,
            client.clone(),
            router.clone(),
            stopped.clone(),
        );
        connections.spawn(client, serve);
    }
}

/// Whether the operating system is out of something.
fn is_shortage(error: &std::io::Error) -> bool {
    use rustix::io::Errno;
    matches!(
        Errno::from_io_error(error),
        Some(Errno::MFILE | Errno::NFILE | Errno::NOBUFS | Errno::NOMEM)
    )
}

/// Answers that there is no room, unless too many clients are just getting that answer.
fn refuse(stream: TcpStream, tls: Option<TlsAcceptor>, refused: &Arc<Semaphore>) {
    if let Ok(permit) = refused.clone().try_acquire_owned() {
        tokio::spawn(async move {
            if let Some(wire) = Wire::open(stream, tls, REFUSED_HANDSHAKE).await {
                wire::last_answer(wire, refusals::too_many_connections()).await;
            }
            drop(permit);
        });
    }
}

/// The connections that are open.
struct Connections {
    open: Mutex<Open>,
    /// Has a receiver for each connection, and for each request that is worked on, whether or not its client is still there.
    tasks: watch::Sender<()>,
    limits: Limits,
    counts: Counts,
}

#[derive(Default)]
struct Open {
    next: u64,
    by_number: HashMap<u64, Arc<Client>>,
}

impl Open {
    fn remove(&mut self, number: u64, counts: &Counts) -> Option<Arc<Client>> {
        let client = self.by_number.remove(&number)?;
        counts.open.dec();
        Some(client)
    }
}

/// Takes a connection from the list when its task ends, however it ends.
struct Listed {
    connections: Arc<Connections>,
    number: u64,
}

impl Drop for Listed {
    fn drop(&mut self) {
        self.connections
            .open()
            .remove(self.number, &self.connections.counts);
    }
}

impl Connections {
    fn open(&self) -> MutexGuard<'_, Open> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Makes room for one more connection, if need be by closing another. Whether there is room.
    fn make_room(&self) -> bool {
        let is_full = self.open().by_number.len() >= self.limits.connections;
        if !is_full {
            return true;
        }
        let evicted = self.evict();
        match evicted {
            true => self.counts.evicted.inc(),
            false => self.counts.refused.inc(),
        };
        evicted
    }

    /// Closes the connection that is the least use, if there is one that may be closed.
    fn evict(&self) -> bool {
        let now = Instant::now();
        let mut open = self.open();
        let first = open
            .by_number
            .iter()
            .filter_map(|(number, client)| Some((client.eviction_priority(now)?, *number)))
            .min();
        let client = first.and_then(|(_, number)| open.remove(number, &self.counts));
        if let Some(client) = &client {
            client.close();
        }
        client.is_some()
    }

    /// Runs a connection as a task.
    fn spawn(self: &Arc<Self>, client: Arc<Client>, connection: impl Future<Output = ()> + Send + 'static) {
        let number = {
            let mut open = self.open();
            open.next += 1;
            let number = open.next;
            open.by_number.insert(number, client.clone());
            self.counts.open.inc();
            number
        };
        let ends = (
            Listed {
                connections: self.clone(),
                number,
            },
            self.tasks.subscribe(),
        );
        let task = tokio::spawn(async move {
            let _ends = ends;
            connection.await;
        });
        client.set_task(task.abort_handle());
    }
}
