//! A proxy in front of the emulator that counts calls, and injects a fault at a chosen one.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use storybus_testkit::simulation::by_length;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;
use tokio::task::JoinHandle;

/// The fault that is injected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fate {
    /// The service answers with `AccessDeniedException`.
    Refused,
    /// The caller crashes before the request reaches the service.
    DiesBefore,
    /// The service carries out the request, but the caller crashes before it gets the response.
    DiesAfter,
    /// The request reaches the service only after [`Gate::during`] has done its work.
    Held,
}

impl Fate {
    /// The indexes of the calls at which a test injects this fault. In a short test run, each of
    /// the three faults gets every third call.
    pub(crate) fn calls(self) -> impl Iterator<Item = usize> {
        let step = by_length(3, 1, 1);
        (self as usize % step..).step_by(step)
    }
}

#[derive(Debug)]
struct State {
    calls: AtomicUsize,
    at: usize,
    /// Only calls with this text in their request are counted.
    action: &'static str,
    fate: Fate,
    died: Notify,
    released: Notify,
    /// Host and port of the emulator.
    target: String,
}

/// The proxy. It simulates a crash by never answering the call; the test then drops the caller.
#[derive(Debug)]
pub(crate) struct Gate {
    address: String,
    state: Arc<State>,
    task: JoinHandle<()>,
}

impl Drop for Gate {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Gate {
    /// Starts a proxy that injects `fate` at the call with the index `at`, counted from 0.
    pub(crate) async fn new(target: &str, at: usize, fate: Fate) -> Self {
        Self::counting("", target, at, fate).await
    }

    /// Starts a proxy that refuses the first call of this API action.
    pub(crate) async fn refusing(target: &str, action: &'static str) -> Self {
        Self::counting(action, target, 0, Fate::Refused).await
    }

    /// Starts a proxy that holds the first call with this text in its request.
    pub(crate) async fn holding(target: &str, text: &'static str) -> Self {
        Self::counting(text, target, 0, Fate::Held).await
    }

    /// Waits for the held call, does `work`, and then lets the call go on.
    pub(crate) async fn during<T>(&self, work: impl Future<Output = T>) -> T {
        self.state.died.notified().await;
        let result = work.await;
        self.release();
        result
    }

    /// Lets the held call go on.
    pub(crate) fn release(&self) {
        self.state.released.notify_one();
    }

    async fn counting(action: &'static str, target: &str, at: usize, fate: Fate) -> Self {
        let state = Arc::new(State {
            calls: AtomicUsize::new(0),
            at,
            action,
            fate,
            died: Notify::new(),
            released: Notify::new(),
            target: target.trim_start_matches("http://").to_owned(),
        });
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = format!("http://{}", listener.local_addr().unwrap());
        let task = tokio::spawn({
            let state = state.clone();
            async move {
                while let Ok((stream, _)) = listener.accept().await {
                    tokio::spawn(serve(stream, state.clone()));
                }
            }
        });
        Self { address, state, task }
    }

    pub(crate) fn address(&self) -> &str {
        &self.address
    }

    /// How many calls have been counted.
    pub(crate) fn calls(&self) -> usize {
        self.state.calls.load(Ordering::SeqCst)
    }

    /// Waits until the simulated crash has happened, or the call is held.
    pub(crate) async fn died(&self) {
        self.state.died.notified().await;
    }
}

/// Serves one call, and closes the connection.
async fn serve(mut stream: TcpStream, state: Arc<State>) {
    let Some((head, body)) = request(&mut stream).await else {
        return;
    };
    let is_counted = head.contains(state.action) || String::from_utf8_lossy(&body).contains(state.action);
    let mut fate =
        (is_counted && state.calls.fetch_add(1, Ordering::SeqCst) == state.at).then_some(state.fate);
    if fate.take_if(|fate| *fate == Fate::Held).is_some() {
        state.died.notify_one();
        state.released.notified().await;
    }
    if fate == Some(Fate::Refused) {
        let body = r#"{"__type":"AccessDeniedException","message":"on purpose"}"#;
        let head = format!(
            "HTTP/1.1 403 Forbidden\r\ncontent-length: {}\r\nconnection: close\r\n\r\n",
            body.len()
        );
        stream.write_all(format!("{head}{body}").as_bytes()).await.ok();
        return;
    }
    let mut answer = Vec::new();
    if fate != Some(Fate::DiesBefore) {
        let mut onward = TcpStream::connect(&state.target).await.unwrap();
        let head = head.replacen("\r\n", "\r\nconnection: close\r\n", 1);
        onward.write_all(head.as_bytes()).await.unwrap();
        onward.write_all(&body).await.unwrap();
        onward.read_to_end(&mut answer).await.ok();
    }
    if fate.is_some() {
        state.died.notify_one();
        return std::future::pending().await;
    }
    stream.write_all(&answer).await.ok();
}

/// Reads an HTTP request, and returns its request line and headers, and its body.
async fn request(stream: &mut TcpStream) -> Option<(String, Vec<u8>)> {
    let mut bytes = Vec::new();
    let end = loop {
        if let Some(at) = bytes.windows(4).position(|four| four == b"\r\n\r\n") {
            break at + 4;
        }
        if stream.read_buf(&mut bytes).await.ok()? == 0 {
            return None;
        }
    };
    let head = String::from_utf8(bytes[..end].to_vec()).ok()?;
    let length = head
        .lines()
        .filter_map(|line| line.split_once(':'))
        .find(|(name, _)| name.eq_ignore_ascii_case("content-length"))
        .map_or(0, |(_, value)| value.trim().parse().unwrap());
    while bytes.len() < end + length {
        if stream.read_buf(&mut bytes).await.ok()? == 0 {
            return None;
        }
    }
    Some((head, bytes[end..].to_vec()))
}
