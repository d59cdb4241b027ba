//! A server on this machine that answers as a test says, and a clock that skips the pauses between attempts.

use std::future::ready;
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use storybus_client::ports::{Clock, Random};
use storybus_client::{BusConfig, Secret};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;

/// The secret of the client.
pub(crate) const SECRET: &str = "correct-horse-battery-staple";
/// A token of the workspace `w1`, and one of `w2`.
pub(crate) const TOKEN: &str = "e30.eyJ0ZW5hbnQiOiJ3MSJ9.c2lnbmF0dXJl";
pub(crate) const OTHER: &str = "e30.eyJ0ZW5hbnQiOiJ3MiJ9.c2lnbmF0dXJl";

/// What the server does with a request.
#[derive(Debug, Clone)]
pub(crate) enum Turn {
    Answer(u16, String),
    /// `200` with a list of messages, and this `max_receives`.
    Messages(String, u64),
    /// `200` with a body that need not be UTF-8.
    Bytes(Vec<u8>),
    /// `503` with this `Retry-After`.
    Busy(u8),
    /// It reads the request and closes the connection.
    Lose,
    /// It reads the request and does not answer. The client's time limit ends.
    Hang,
    /// It reads the request and does not answer, and no time passes.
    Wait,
}

/// The answer to a login.
pub(crate) fn issued(token: &str) -> Turn {
    Turn::Answer(200, format!(r#"{{"access_token":"{token}","expires_in":3600}}"#))
}

/// A request: its first line without the protocol, and its body.
pub(crate) type Seen = (String, String);

pub(crate) struct Server {
    pub(crate) config: BusConfig,
    pub(crate) clock: Arc<Hasty>,
    seen: Arc<Mutex<Vec<Seen>>>,
}

impl Server {
    /// Takes one turn after the other. There is no answer after the last one. Every login gets [`TOKEN`].
    pub(crate) async fn new(turns: Vec<Turn>) -> Self {
        Self::with_logins(turns, Vec::new()).await
    }

    /// The same with these turns for the first logins.
    pub(crate) async fn with_logins(turns: Vec<Turn>, logins: Vec<Turn>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/v1/", listener.local_addr().unwrap());
        let seen = Arc::new(Mutex::new(Vec::new()));
        let turns = Arc::new(Mutex::new(turns.into_iter()));
        let (logins, log) = (Arc::new(Mutex::new(logins.into_iter())), seen.clone());
        let clock = Arc::new(Hasty::default());
        let for_hanging = clock.clone();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let (turns, logins, log) = (turns.clone(), logins.clone(), log.clone());
                let turn = move |request: Seen| {
                    if request.0.ends_with("/oauth/token") {
                        return logins.lock().unwrap().next().unwrap_or_else(|| issued(TOKEN));
                    }
                    log.lock().unwrap().push(request);
                    turns.lock().unwrap().next().unwrap_or(Turn::Lose)
                };
                tokio::spawn(serve(stream, for_hanging.clone(), move |request| {
                    ready(turn(request))
                }));
            }
        });
        let config = BusConfig::new(url, "p1", Secret::new(SECRET));
        Self { config, clock, seen }
    }

    /// The requests so far, without those for tokens.
    pub(crate) fn seen(&self) -> Vec<Seen> {
        self.seen.lock().unwrap().clone()
    }
}

/// Answers the requests of a connection, each of which has a `Content-Length` or no body.
pub(crate) async fn serve<F: Future<Output = Turn>>(
    mut stream: TcpStream,
    clock: Arc<Hasty>,
    turn: impl Fn(Seen) -> F,
) {
    let mut read = Vec::new();
    loop {
        let text = String::from_utf8_lossy(&read).into_owned();
        let length = |head: &str| {
            let lines = head.lines().filter_map(|line| line.split_once(": "));
            let mut lengths = lines.filter(|(name, _)| name.eq_ignore_ascii_case("content-length"));
            lengths.next().map_or(0, |(_, length)| length.parse().unwrap())
        };
        let whole = text.split_once("\r\n\r\n");
        let Some((head, body)) = whole.filter(|(head, body)| body.len() >= length(head)) else {
            if stream.read_buf(&mut read).await.unwrap_or(0) == 0 {
                return;
            }
            continue;
        };
        read.clear();
        let line = head.lines().next().unwrap_or_default();
        let request = line.trim_end_matches(" HTTP/1.1").to_owned();
        let (status, answer) = match turn((request, body.to_owned())).await {
            Turn::Answer(status, answer) => (format!("{status} X"), answer.into_bytes()),
            Turn::Bytes(answer) => ("200 X".to_owned(), answer),
            Turn::Messages(answer, most) => (
                format!("200 X\r\nstorybus-max-receives: {most}"),
                answer.into_bytes(),
            ),
            Turn::Busy(seconds) => (format!("503 X\r\nretry-after: {seconds}"), b"busy".to_vec()),
            Turn::Lose => return,
            Turn::Wait => return std::future::pending().await,
            Turn::Hang => {
                clock.limit.notify_one();
                // Until the client closes the connection.
                while stream.read_buf(&mut read).await.is_ok_and(|n| n > 0) {}
                return;
            }
        };
        let length = answer.len();
        let head = format!("HTTP/1.1 {status}\r\ncontent-length: {length}\r\n\r\n");
        if stream
            .write_all(&[head.into_bytes(), answer].concat())
            .await
            .is_err()
        {
            return;
        }
    }
}

/// The pauses between attempts are over at once, and a time limit ends only while the server hangs.
#[derive(Debug, Default)]
pub(crate) struct Hasty {
    now: Mutex<Duration>,
    /// Ends one time limit.
    limit: Notify,
}

#[async_trait]
impl Clock for Hasty {
    fn elapsed(&self) -> Duration {
        *self.now.lock().unwrap()
    }

    fn since_epoch(&self) -> Duration {
        Duration::from_secs(1_789_144_860)
    }

    async fn sleep(&self, span: Duration) {
        // The shortest time limit, and longer than the first pauses.
        if span >= Duration::from_secs(15) {
            self.limit.notified().await;
        }
        *self.now.lock().unwrap() += span;
    }
}

/// Every pause is as long as it can be.
#[derive(Debug)]
pub(crate) struct Ones;

impl Random for Ones {
    fn fill(&self, bytes: &mut [u8]) {
        bytes.fill(0xff);
    }
}

/// Other bytes each time, so that a test can tell a new id from a kept one.
#[derive(Debug, Default)]
pub(crate) struct Counting(AtomicU8);

impl Random for Counting {
    fn fill(&self, bytes: &mut [u8]) {
        bytes.fill(self.0.fetch_add(1, Ordering::Relaxed));
    }
}
