//! A proxy before PostgreSQL that restarts it, or lets a connection go silent, at a chosen request.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream, UnixStream};
use tokio::sync::{oneshot, watch};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Effect {
    /// All connections end, and so many new ones are refused.
    Restart { refusals: u32 },
    /// The client of this connection gets neither an answer nor an end.
    Silence,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Fault {
    /// Only connections that have sent this text count.
    pub(super) connection: &'static str,
    /// Of their requests, only those with this text count.
    pub(super) request: &'static str,
    /// So many of those pass first.
    pub(super) after: u32,
    /// Whether the server still carries the request out.
    pub(super) reaches_server: bool,
    pub(super) effect: Effect,
}

#[derive(Default)]
struct State {
    /// With where the struck request goes.
    armed: Option<(Fault, oneshot::Sender<String>)>,
    refusals: u32,
    requests: Vec<String>,
}

#[derive(Clone)]
pub(super) struct Proxy {
    pub(super) url: String,
    state: Arc<Mutex<State>>,
    restarts: watch::Sender<()>,
}

impl Proxy {
    pub(super) async fn before(database: &str) -> Self {
        let (address, folder) = database.split_once("?host=").unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let host = listener.local_addr().unwrap().to_string();
        let proxy = Self {
            url: address.replace("localhost", &host) + "?sslmode=disable",
            state: Arc::default(),
            restarts: watch::Sender::new(()),
        };
        let (serving, socket) = (proxy.clone(), format!("{folder}/.s.PGSQL.5432"));
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                if !serving.refuses() {
                    client.set_nodelay(true).unwrap();
                    let server = UnixStream::connect(&socket).await.unwrap();
                    tokio::spawn(serving.clone().carry(client, server));
                }
            }
        });
        proxy
    }

    /// The result is the request that the fault has struck.
    pub(super) fn arm(&self, fault: Fault) -> oneshot::Receiver<String> {
        let (struck, request) = oneshot::channel();
        self.state.lock().unwrap().armed = Some((fault, struck));
        request
    }

    /// The requests since the last call.
    pub(super) fn take_requests(&self) -> Vec<String> {
        std::mem::take(&mut self.state.lock().unwrap().requests)
    }

    fn refuses(&self) -> bool {
        let mut state = self.state.lock().unwrap();
        let refuses = state.refusals > 0;
        state.refusals -= u32::from(refuses);
        refuses
    }

    /// A long request is read in several parts.
    fn note(&self, part: &str, is_new: bool) {
        let requests = &mut self.state.lock().unwrap().requests;
        match requests.last_mut() {
            Some(last) if !is_new => last.push_str(part),
            _ => requests.push(part.to_owned()),
        }
    }

    fn strike(&self, sent: &str, request: &str) -> Option<(Fault, oneshot::Sender<String>)> {
        self.state.lock().unwrap().armed.take_if(|(fault, _)| {
            let counts = sent.contains(fault.connection) && request.contains(fault.request);
            let is_due = counts && fault.after == 0;
            fault.after -= u32::from(counts && !is_due);
            is_due
        })
    }

    async fn carry(self, mut client: TcpStream, mut server: UnixStream) -> std::io::Result<()> {
        let (mut up, mut down) = (vec![0; 1 << 16], vec![0; 1 << 16]);
        let (mut restarts, mut sent) = (self.restarts.subscribe(), String::new());
        let mut is_answered = true;
        loop {
            let length = tokio::select! {
                _ = restarts.changed() => return Ok(()),
                length = server.read(&mut down) => match length? {
                    0 => return Ok(()),
                    length => {
                        client.write_all(&down[..length]).await?;
                        is_answered = true;
                        continue;
                    }
                },
                length = client.read(&mut up) => length?,
            };
            if length == 0 {
                return Ok(());
            }
            let request = String::from_utf8_lossy(&up[..length]).into_owned();
            sent += &request;
            self.note(&request, std::mem::take(&mut is_answered));
            let Some((fault, struck)) = self.strike(&sent, &request) else {
                server.write_all(&up[..length]).await?;
                continue;
            };
            if fault.reaches_server {
                server.write_all(&up[..length]).await?;
                let _answer = server.read(&mut down).await?;
            }
            drop(server);
            let Effect::Restart { refusals } = fault.effect else {
                drop(struck.send(request));
                return std::future::pending().await;
            };
            self.state.lock().unwrap().refusals = refusals;
            self.restarts.send_replace(());
            drop(struck.send(request));
            return Ok(());
        }
    }
}

/// Moves the runtime's timers past the time limit of a statement.
pub(super) async fn pass_a_minute() {
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(61)).await;
    tokio::time::resume();
}
